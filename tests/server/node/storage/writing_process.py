"""A process that writes to a data directory until it is killed, and prints the number of fsynced records.

Each record depends only on the previous ones, so that the test can compute the expected content.
"""

import asyncio
import hashlib
import sys
from pathlib import Path
from random import Random

from raftimpl.core.raft import persisted
from raftimpl.core.types import DurableState, Persist, Snapshot
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.storage.snapshots import snapshot_name
from tests.server.node.storage import directories
from tests.server.node.storage.writes import next_write


def opened(path: Path) -> DataDir:
    return directories.opened(path, segment_bytes=20_000)


def content_of(index: int) -> bytes:
    """Return the content of the snapshot at an index."""
    return b"state machine %d" % index * 100


def write_number(number: int, state: DurableState) -> Persist:
    """Return the write for record `number`, given the state before it."""
    if number % 40 or not state.log.entries:
        return next_write(Random(number), state, snapshots=False)
    index = state.log.last_index - 1 if len(state.log.entries) > 1 else state.log.last_index
    name = snapshot_name(index, hashlib.sha256(content_of(index)).hexdigest())
    snapshot = Snapshot(index, state.log.term_at(index), name)
    return Persist(state.current_term, state.voted_for, state.log.last_index + 1, (), snapshot)


async def write_until_killed(path: Path) -> None:
    directory = opened(path)
    state = directory.durable
    random = Random(directory.incarnation)
    print(directory.records, flush=True)
    while True:
        for _ in range(random.randrange(1, 8)):
            write = write_number(directory.records + 1, state)
            if write.snapshot is not None:
                index = write.snapshot.last_included_index
                await directory.save_snapshot(index, iter([content_of(index)]))
            directory.append(write)
            state = persisted(state, write)
        await directory.sync()
        print(directory.records, flush=True)
        if directory.durable.log.snapshot != state.log.snapshot:
            directory.discard_before(state.log.snapshot.content)


if __name__ == "__main__":
    asyncio.run(write_until_killed(Path(sys.argv[1])))
