"""A run replaces the files of an earlier one atomically, and an interrupted run ends without its final checks."""

import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftserver.common.json_logging import logger
from raftserver.torture import runs
from raftserver.torture.checks import FAULTS_FILE, HISTORY_FILE, LOG_FILE, TRACE_FILE
from raftserver.torture.runs import TorturePlan, run_cluster, simulate
from raftserver.torture.simulated import virtual_time

PLAN = TorturePlan(1, servers=1, faults=1)


@pytest.mark.slow
def test_the_files_of_an_earlier_run_are_not_overwritten(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runs, "VIRTUAL_SECONDS", 1.0)
    earlier = tmp_path / "earlier"
    earlier.write_text("earlier")
    files = [tmp_path / name for name in (FAULTS_FILE, HISTORY_FILE, LOG_FILE, TRACE_FILE)]
    for file in files:
        file.hardlink_to(earlier)
    simulate(PLAN, run_cluster(PLAN, tmp_path), tmp_path / LOG_FILE)
    assert earlier.read_text() == "earlier"
    assert all(file.read_text() not in ("", "earlier") for file in files)


@pytest.mark.parametrize(("error", "kept"), [(RuntimeError, "the last words"), (OSError, "earlier")])
def test_a_failed_run_keeps_its_log_unless_a_write_has_failed(tmp_path: Path, error: type, kept: str) -> None:
    async def fail() -> None:
        logger.warning("the last words")
        raise error

    log = tmp_path / LOG_FILE
    log.write_text("earlier")
    with pytest.raises(error):
        simulate(PLAN, fail(), log)
    assert kept in log.read_text()
    assert list(tmp_path.iterdir()) == [log]


def test_an_interrupted_run_stops_its_servers_without_checks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disasters = Mock()
    monkeypatch.setattr("raftserver.torture.etcd.cluster.DisasterChecks", disasters)

    async def interrupt() -> list[bool]:
        with pytest.raises(TimeoutError):  # like Ctrl-C, a timeout cancels the task
            await asyncio.wait_for(run_cluster(PLAN, tmp_path), 1)
        return [process.is_killed for process in asyncio.get_running_loop().processes]

    assert set(simulate(PLAN, interrupt(), tmp_path / LOG_FILE)) == {True}
    disasters.assert_not_called()


def test_ctrl_c_ends_the_processes_that_no_cluster_knows() -> None:
    """Otherwise, the garbage collector would end their tasks without an event loop, and print their errors."""
    tasks = []

    async def interrupt() -> None:
        process = virtual_time.ProcessLoop(virtual_time.HostClock(asyncio.get_running_loop()))
        tasks.append(process.create_task(asyncio.sleep(10)))
        await asyncio.sleep(1)
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        virtual_time.run(interrupt())
    assert tasks[0].cancelled()
