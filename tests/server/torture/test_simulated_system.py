"""The simulated threads and disks behave like real ones, and the checks of a stopped process notice leftovers."""

import asyncio
import errno
from collections.abc import Awaitable, Callable
from random import Random

import pytest

from raftserver.node import Limits
from raftserver.node.errors import DamageError, DiskError
from raftserver.node.limits import valid
from raftserver.node.storage.files import Files
from raftserver.torture.simulated.host import VirtualHost
from raftserver.torture.simulated.limits import draw_limits
from raftserver.torture.simulated.network import VirtualNetwork
from raftserver.torture.simulated.power_loss_filesystem import Inode, error
from raftserver.torture.simulated.slow_failing_disk import DATA_DIR, ProcessSystem, offline_system
from raftserver.torture.simulated.threads import DeadlockError
from raftserver.torture.simulated.virtual_time import OutOfStepsError, run
from tests.server.etcd.server.machines import until
from tests.server.node.driver.cluster import in_virtual_time

FILE = DATA_DIR / "file"


def new_files() -> Files:
    files = Files(offline_system(Inode(is_directory=True), Random(1)))
    files.make_directory(DATA_DIR)
    return files


def durable_content(files: Files) -> bytes:
    return dict(files.system.root.files())[str(FILE)].durable_content


def started_host(serve: Callable[[ProcessSystem], Awaitable[object]]) -> VirtualHost:
    host = VirtualHost("a", "a", VirtualNetwork(Random(1)), "seed")
    host.serve = serve
    host.start()
    return host


@in_virtual_time
async def test_other_threads_run_during_a_sync_unless_they_need_its_lock() -> None:
    files = new_files()
    file = files.create(FILE)
    lock = files.system.new_lock()
    pool = files.system.threads(3, "test")

    def locked(work: Callable[[], object]) -> None:
        with lock:
            work()

    file.write(b"before", 0)
    files.system.disk.is_hanging = True
    jobs = [pool.submit(locked, file.sync), pool.submit(locked, lambda: None), pool.submit(file.write, b"during", 6)]
    await asyncio.sleep(10)
    assert [job.done() for job in jobs] == [False, False, True]
    files.system.disk.heal()
    await until(jobs[1].done)
    assert durable_content(files) == b"before"


@in_virtual_time
async def test_a_deadlock_of_threads_is_an_error() -> None:
    system = new_files().system
    lock = system.new_lock()
    pool = system.threads(1, "test")
    with lock, pytest.raises(DeadlockError):
        pool.submit(lock.__enter__).result()
    pool.shutdown()


@in_virtual_time
async def test_the_data_of_a_failed_sync_is_readable_but_never_durable() -> None:
    def fail(_call: str) -> None:
        raise error(errno.EIO)

    files = new_files()
    file = files.create(FILE)
    file.write(b"lost", 0)
    files.system.disk.before_write = fail
    with pytest.raises(DiskError):
        file.sync()
    files.system.disk.heal()
    file.sync()
    assert (files.read(FILE), durable_content(files)) == (b"lost", b"")


@in_virtual_time
async def test_damage_excuses_only_an_error_about_the_damaged_file() -> None:
    files = new_files()
    disk = files.system.disk
    files.replace_json(FILE, 1)
    disk.damage[dict(disk.root.files())[str(FILE)]] = 0
    with pytest.raises(DamageError) as raised:
        files.read_json(FILE, int)
    assert disk.explains(raised.value)
    assert not disk.explains(DamageError("/data/other is damaged"))
    with pytest.raises(DiskError) as missing:
        files.read(DATA_DIR / "missing")
    assert not disk.explains(missing.value)


@in_virtual_time
async def test_a_file_that_stays_open_is_a_violation() -> None:
    async def leak(system: ProcessSystem) -> None:
        Files(system).make_directory(DATA_DIR)
        Files(system).create(FILE)

    host = started_host(leak)
    await until(lambda: not host.process)
    assert host.error.check == "open files"


@in_virtual_time
async def test_a_call_that_outlives_its_node_is_a_violation() -> None:
    host = started_host(lambda _: asyncio.sleep(1))
    with pytest.raises(ConnectionResetError):
        await host.process.call(asyncio.Event().wait())
    assert host.error.check == "calls"


def test_a_process_that_spins_reaches_the_step_limit() -> None:
    async def spin(_: ProcessSystem) -> None:
        while True:
            await asyncio.sleep(0)

    async def main() -> None:
        started_host(spin)
        await asyncio.sleep(1)

    with pytest.raises(OutOfStepsError):
        run(main(), max_steps=1_000)


def test_every_limit_is_drawn_from_one_to_its_default() -> None:
    drawn = [valid(draw_limits(Random(seed)), Limits) for seed in range(500)]
    for name, default in Limits()._asdict().items():
        assert default is None or {1, default} <= {getattr(limits, name) for limits in drawn}, name
