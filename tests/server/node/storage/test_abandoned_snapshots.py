"""Snapshots that are received twice, or not to their end, leave the data directory usable and hold no file."""

import asyncio
import errno
from collections.abc import AsyncIterator
from contextlib import closing

import pytest

from raftserver.node import DiskError
from raftserver.node.storage.snapshots import snapshot_name
from raftserver.torture.simulated.power_loss_filesystem import MemoryFileSystem
from tests.server.node.storage.directories import opened
from tests.server.node.storage.histories import PATH


@pytest.mark.parametrize("ending", [DiskError, asyncio.CancelledError])
def test_a_partial_snapshot_is_closed_and_removed(ending: type[BaseException]) -> None:
    system = MemoryFileSystem()

    async def chunks() -> AsyncIterator[bytes]:
        yield b"first"
        if ending is DiskError:
            system.fail_at[system.calls + 1] = errno.ENOSPC
        else:
            asyncio.current_task().cancel()
        yield b"second"

    with closing(opened(PATH, system=system)) as directory, pytest.raises(ending):
        asyncio.run(directory.receive_snapshot(snapshot_name(1, "0" * 64), chunks(), list))
    assert (system._open, system.listing("/data/snapshots")) == ({}, [])


def test_closing_the_directory_closes_a_snapshot_that_is_being_read() -> None:
    system = MemoryFileSystem()
    with closing(opened(PATH, system=system)) as directory:
        _reader = directory.open_snapshot(asyncio.run(directory.save_snapshot(1, iter([b"state"]))))
    assert not system._open


def test_a_snapshot_that_is_removed_while_its_second_copy_is_stored() -> None:
    system = MemoryFileSystem()
    with closing(opened(PATH, system=system)) as directory:
        snapshots = directory._snapshots
        _, second, third = (snapshots.save(index, iter([b"state"])) for index in (1, 2, 3))

        def rename_and_compact(old: str, new: str) -> None:
            MemoryFileSystem.rename(system, old, new)
            snapshots.remove_before(second)

        system.rename = rename_and_compact
        snapshots.save(1, iter([b"state"]))
        snapshots.remove_before(third)
        assert system.listing("/data/snapshots") == [third.decode()]
