"""Quorum sizes (Raft paper, sections 2 and 5).

The implementation calls these functions directly, so the theorems about them also hold for the running code.
"""

from collections.abc import Iterable


def majority(servers: int) -> int:
    """Return the size of a majority of `servers`: the smallest integer greater than half of them.

    Any two majorities share a server, which is the only property of quorums that Raft needs.

    Args:
        servers: The number of voters.

    Examples:
        >>> [majority(servers) for servers in (3, 4, 5)]
        [2, 3, 3]
    """
    return servers // 2 + 1


def fault_tolerance(servers: int) -> int:
    """Return how many servers may fail while the others still form a quorum.

    A cluster of 2k+1 servers survives k failures, and a cluster of 2k survives only k-1. Growing a cluster to an even
    size therefore adds no fault tolerance.

    Args:
        servers: The number of voters.

    Examples:
        >>> [fault_tolerance(servers) for servers in (3, 4, 5)]
        [1, 1, 2]
    """
    return servers - majority(servers)


def greatest_index_held_by(quorum: int, indexes: Iterable[int]) -> int:
    """Return the highest log index that at least `quorum` servers store.

    `indexes` contains each voter's matchIndex: the index up to which its log is known to match the leader's. The result
    is the N in the leader's commit rule (paper, Figure 2, "Rules for Servers: Leaders").
    """
    return sorted(indexes, reverse=True)[quorum - 1]
