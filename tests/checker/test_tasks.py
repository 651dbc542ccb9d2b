"""Tasks in other processes."""

import os
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

import pytest

from raftproof.errors import RaftproofError
from raftproof.tasks import LocalTasks, call


def test_a_worker_refuses_other_code() -> None:
    assert "another version" in str(call(lambda: "old", "new", abs, 1).error)


def test_a_worker_that_always_dies_has_no_result() -> None:
    with closing(LocalTasks(1)) as tasks:
        assert list(tasks.completed(os._exit, [9], 1)) == [(9, None)]


def process_id(_: int) -> int:
    return os.getpid()


def test_workers_are_reused_unless_a_task_needs_a_new_process() -> None:
    reused = set(LocalTasks(2).map(process_id, range(10)))
    assert len(reused) <= 2
    assert os.getpid() not in reused
    assert len(set(LocalTasks(1).map(process_id, range(2), in_new_process=True)) - {os.getpid()}) == 2


@pytest.mark.parametrize(("width", "count"), [(1, 3), (2, 1)])
def test_no_worker_starts_if_nothing_could_run_in_parallel(width: int, count: int) -> None:
    assert list(LocalTasks(width).map(process_id, range(count))) == [os.getpid()] * count


def die_once(marker: Path) -> str:
    if not marker.exists():
        marker.touch()
        os._exit(9)
    return marker.name


def test_the_task_of_a_dead_worker_is_repeated(tmp_path: Path) -> None:
    assert list(LocalTasks(2).map(die_once, [tmp_path / "a", tmp_path / "b"])) == ["a", "b"]


def leave_a_directory(seconds: float) -> str:
    directory = tempfile.mkdtemp()
    time.sleep(seconds)
    return directory


def test_cancelled_workers_leave_no_temporary_files() -> None:
    tasks = LocalTasks(2)
    results = tasks.map(leave_a_directory, [0, 3600])
    directory = Path(next(results))
    assert directory.exists()
    tasks.close()
    assert not directory.parent.exists()


def give_up(status: int) -> None:
    sys.exit(status)


@pytest.mark.parametrize("status", [0, 3])
def test_system_exit_in_a_task_is_an_error_with_its_line(status: int) -> None:
    line = give_up.__code__.co_firstlineno + 1
    with pytest.raises(RaftproofError, match=rf"raised SystemExit\({status}\) at .*test_tasks.py:{line}: "):
        list(LocalTasks(1).completed(give_up, [status], 1))
