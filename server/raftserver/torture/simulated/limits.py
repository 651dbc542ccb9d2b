"""The limits of simulated nodes.

As in FoundationDB's simulation, each seed draws its own limits. Tiny limits make a node take the paths that it would
otherwise take only under heavy load.
"""

from random import Random
from typing import Any, NamedTuple

from raftserver.node.limits import Limits
from raftserver.node.storage.files import CHUNK_BYTES
from raftserver.node.storage.wal import WriteAheadLog

LIMITS = Limits(batch_requests=8, append_entries=4, inputs=16, snapshot_entries=12, catch_up_entries=4, request_ids=4)
"""The usual limits of simulated nodes. They are small, so that logs are compacted, snapshots sent and ids forgotten."""

TINY_COUNTS = (1, 1, 2, 3)
TINY_BYTES = (1, 100, 1_000)

TINY_USUAL_DEFAULT_WEIGHTS = (3, 16, 1)
"""The odds that a limit is tiny, usual, or the production default. A run with only tiny limits would do little."""


class FileSizes(NamedTuple):
    """The size of a log segment, and the most that one read returns, which also sets the chunks of a sent snapshot."""

    segment_bytes: int = WriteAheadLog.segment_bytes
    read_bytes: int = CHUNK_BYTES


def draw_limits(random: Random) -> Limits:
    drawn: dict[str, Any] = {}
    for name, usual, default in zip(Limits._fields, LIMITS, Limits(), strict=True):
        if default is not None:  # the lifetime of keys is a program's choice, not a size
            tiny = random.choice(TINY_BYTES if name.endswith("_bytes") else TINY_COUNTS)
            [drawn[name]] = random.choices((tiny, usual, default), TINY_USUAL_DEFAULT_WEIGHTS)
    return Limits(**drawn)


def draw_file_sizes(random: Random) -> FileSizes:
    return FileSizes(random.choice((1, 600, 1_500, 1_500, 4_000, 4_000, 20_000)), random.choice((2_000, CHUNK_BYTES)))
