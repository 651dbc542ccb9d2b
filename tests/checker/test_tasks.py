"""Tasks in other processes."""

import os
import sys

import pytest

from raftproof.errors import RaftproofError
from raftproof.tasks import LocalTasks, call


def test_a_worker_refuses_other_code() -> None:
    assert "another version" in str(call(lambda: "old", "new", abs, 1).error)


def test_a_worker_that_always_dies_has_no_result() -> None:
    assert list(LocalTasks(1).completed(os._exit, [9], 1)) == [(9, None)]


def give_up(status: int) -> None:
    sys.exit(status)


@pytest.mark.parametrize("status", [0, 3])
def test_system_exit_in_a_task_is_an_error_with_its_line(status: int) -> None:
    line = give_up.__code__.co_firstlineno + 1
    with pytest.raises(RaftproofError, match=rf"raised SystemExit\({status}\) at .*test_tasks.py:{line}: "):
        list(LocalTasks(1).completed(give_up, [status], 1))
