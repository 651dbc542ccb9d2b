"""Crash before each system call, with and without power failure: fsynced data is recovered, and the directory opens."""

import asyncio
import contextlib
import errno
from collections.abc import AsyncIterator
from pathlib import Path
from random import Random

import pytest

from raftimpl.core.types import Persist, Snapshot
from raftserver.node.errors import DiskError
from raftserver.node.storage.data_dir import DataDir
from raftserver.torture.simulated.power_loss_filesystem import MemoryFileSystem, SimulatedCrash
from tests.server.node.storage import directories
from tests.server.node.storage.writes import folded, next_write
from tests.support.sizes import sized

PATH = Path("/data/server")


def opened(system: MemoryFileSystem) -> DataDir:
    return directories.opened(PATH, segment_bytes=900, system=system)


class Life:
    """The writes of a server, and how many of them were fsynced."""

    def __init__(self, seed: int = 0) -> None:
        self.random = Random(seed)
        self.writes: list[Persist] = []
        self.synced = 0
        self.incarnation = 0
        self.is_closing = False

    async def live(self, system: MemoryFileSystem, iterations: int = 2) -> None:
        """Use all operations of a disk."""
        directory = opened(system)
        self.check(directory)
        for _ in range(iterations):
            await self.write(directory, 4)
            await self.write(directory, 1)
            await self.take_snapshot(directory)
            await self.write(directory, 3)
        await self.write(directory, 1)
        self.append(directory)  # and never sync
        self.is_closing = True
        directory.close()

    def append(self, directory: DataDir, write: Persist | None = None) -> None:
        write = write or next_write(self.random, folded(self.writes), snapshots=False)
        self.writes.append(write)
        assert directory.append(write) == len(self.writes)

    async def write(self, directory: DataDir, count: int) -> None:
        for _ in range(count):
            self.append(directory)
        await self.sync(directory)

    async def sync(self, directory: DataDir) -> None:
        await directory.sync()
        self.synced = len(self.writes)

    async def take_snapshot(self, directory: DataDir) -> None:
        """Save a snapshot, receive it again, and compact the log."""
        state = folded(self.writes)
        index = self.random.randint(state.log.first_index, state.log.last_index + 3)
        content = [b"state machine ", b"%d" % index]
        name = await directory.save_snapshot(index, iter(content))
        await directory.receive_snapshot(name, each(content), list)
        first = max(state.log.last_index, index) + 1
        snapshot = Snapshot(index, state.current_term, name)
        self.append(directory, Persist(state.current_term, state.voted_for, first, (), snapshot))
        await self.sync(directory)
        directory.discard_before(name)
        await self.sync(directory)

    def check(self, directory: DataDir, is_glimpse: bool = False) -> None:
        """Compare the recovered state with the writes.

        Unless `is_glimpse`, the recovered records count as fsynced from now on.
        """
        assert self.synced <= directory.records <= len(self.writes)
        assert directory.durable == folded(self.writes[: directory.records])
        assert directory.incarnation > self.incarnation
        snapshot = directory.durable.log.snapshot
        if snapshot.last_included_index:
            expected = b"state machine %d" % snapshot.last_included_index
            assert b"".join(directory.read_snapshot(snapshot.content)) == expected
        if not is_glimpse:
            self.writes = self.writes[: directory.records]
            self.incarnation = directory.incarnation
            self.synced = directory.records


async def each(chunks: list[bytes]) -> AsyncIterator[bytes]:
    for chunk in chunks:
        yield chunk


def crashed(life: Life, stop_at: int, system: MemoryFileSystem | None = None) -> MemoryFileSystem | None:
    """Crash before a system call; return the system, None if it needs fewer calls."""
    system = system or MemoryFileSystem()
    system.stop_at = stop_at
    with contextlib.suppress(SimulatedCrash, DiskError):
        asyncio.run(life.live(system))
    return system if system.calls >= stop_at else None


def count_of_calls() -> int:
    system = MemoryFileSystem()
    asyncio.run(Life().live(system))
    return system.calls


@pytest.mark.slow
@pytest.mark.parametrize("part", sized([0], range(11)))
def test_stop_before_every_system_call(part: int) -> None:
    for stop_at in range(1 + part, count_of_calls() + 1, 11):
        for chance in range(5):
            life = Life()
            system = crashed(life, stop_at)
            if system is not None:
                directory = opened(system.unplugged(Random(chance)) if chance else system.killed())
                life.check(directory)
                directory.close()


@pytest.mark.slow
@pytest.mark.parametrize("part", sized([1], range(11)))
def test_kill_before_every_system_call_then_power_loss(part: int) -> None:
    """A restarted process must make the records of the killed one durable before it uses them."""
    for stop_at in range(1 + part, count_of_calls() + 1, 11):
        life = Life()
        system = crashed(life, stop_at)
        if system is not None:
            system = system.killed()
            asyncio.run(life.live(system, iterations=0))
            check_after_power_loss(life, system)


@pytest.mark.slow
@pytest.mark.parametrize("number", sized([errno.ENOSPC], plus=[errno.EIO]))
@pytest.mark.parametrize("part", sized([2], range(11)))
def test_error_in_every_system_call(part: int, number: int) -> None:
    """The error is reported, nothing more is written, and no fsynced data is lost."""
    for fail_at in range(1 + part, count_of_calls() + 1, 11):
        life = Life()
        system = MemoryFileSystem()
        system.fail_at = {fail_at: number}
        with contextlib.suppress(DiskError):
            asyncio.run(life.live(system))
            assert life.is_closing, f"{system.names[fail_at - 1]} failed without an error"
        check_after_power_loss(life, system)
        system = system.killed()
        asyncio.run(life.live(system, iterations=0))
        check_after_power_loss(life, system)


def check_after_power_loss(life: Life, system: MemoryFileSystem) -> None:
    for chance in range(4):
        directory = opened(system.unplugged(Random(chance)))
        life.check(directory, is_glimpse=True)
        directory.close()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(10, 40)))
def test_crash_after_crash(seed: int) -> None:
    """Crashes and power failures, also while the directory is opened and repaired."""
    random = Random(seed)
    life = Life(seed)
    system = MemoryFileSystem()
    for _ in range(8):
        crashed(life, random.randrange(1, 160), system)
        system = system.killed() if random.random() < 0.5 else system.unplugged(random)
    directory = opened(system)
    life.check(directory)
    directory.close()
