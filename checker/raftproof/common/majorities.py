"""The size of a majority, and the failures that it tolerates, with a check of the argument."""

from numbers import Integral

import raftspec
from raftproof.common.errors import UsageError


def _require_integer(servers: object) -> None:
    """Raise UsageError unless `servers` is an integer. This is no decorator, because `prove_code` cannot read those."""
    if not isinstance(servers, Integral):
        raise UsageError(f"invalid servers {servers!r}: expected the number of servers, as an integer")


def majority(servers: int) -> int:
    """Return the size of a majority of `servers`: the smallest integer greater than half of them.

    Args:
        servers: The number of voters.

    Raises:
        UsageError: `servers` is not an integer.

    Examples:
        >>> [majority(servers) for servers in (3, 4, 5)]
        [2, 3, 3]
    """
    if not isinstance(servers, int):
        _require_integer(servers)
    return raftspec.majority(servers)


def fault_tolerance(servers: int) -> int:
    """Return how many of `servers` may fail while a majority remains: k of 2k+1 servers, and k-1 of 2k.

    Args:
        servers: The number of voters.

    Raises:
        UsageError: `servers` is not an integer.

    Examples:
        >>> [fault_tolerance(servers) for servers in (3, 4, 5)]
        [1, 1, 2]
    """
    if not isinstance(servers, int):
        _require_integer(servers)
    return raftspec.fault_tolerance(servers)
