"""Tasks that need a new process run in forks of a worker, where that is safe."""

import os
import signal
import subprocess
from contextlib import closing
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from raftproof.checking.raft.suite import SUITE, runner
from raftproof.common.resource_limits import LimitKind, SearchLimits
from raftproof.common.safe_imports import interpreter_command
from raftproof.common.worker_pool import LocalTasks
from raftproof.common.worker_process import ANSWERED_STATUS
from raftproof.proving.code.theorems import prove_theorem
from tests.support.systems import needs_linux

pytestmark = needs_linux

# The tasks are source text, because a fork that imported this module would also have to import pytest.
PRELUDE = """
import os, pathlib, signal, sys, threading
from raftproof.common.capacity import peak_memory, used_memory
from raftproof.common.worker_process import BEFORE_WORKER_EXITS
"""


def task(statements: str) -> str:
    """Return an expression that executes statements, and evaluates to their variable `result`."""
    return f"(lambda names: exec({PRELUDE + statements!r}, names) or names.get('result'))({{}})"


def run_isolated(*programs: str) -> list[Any]:
    with closing(LocalTasks(1)) as tasks:
        return [result for _, result in tasks.completed(eval, map(task, programs), 1)]


def test_tasks_share_a_parent_but_no_variables() -> None:
    program = "result = (os.getppid(), hasattr(sys, 'is_changed')); sys.is_changed = True"
    ((parent, is_changed),) = set(run_isolated(program, program, program))
    assert parent != os.getpid()
    assert not is_changed


@pytest.mark.slow
def test_only_our_own_modules_are_imported_before_the_fork(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "forked_rules.py").write_text(
        "import os, sys\n"
        "importer = os.getpid()\n"
        "preloaded = set(sys.modules)\n"
        "def describe(_): return importer == os.getpid(), os.getppid(), preloaded\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    describe = import_module("forked_rules").describe
    for is_imported_anew, parent, preloaded in LocalTasks(1).map(describe, [runner.run_task] * 2, in_new_process=True):
        assert is_imported_anew
        assert parent != os.getpid(), "an import has started a thread"
        assert {runner.__name__, "raftproof.checking.engine.abstraction.search", "coverage"} <= preloaded


def test_numpy_starts_no_threads_in_a_fork_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OPENBLAS_NUM_THREADS", "2")
    program = "import numpy; result = len(os.listdir('/proc/self/task')) - threading.active_count()"
    assert run_isolated(program) == [0]


def test_abstraction_mode_does_not_import_numpy() -> None:
    assert run_isolated("import raftproof.checking.engine.abstraction.search; result = 'numpy' in sys.modules") == [
        False
    ]


def test_the_memory_of_a_task_does_not_count_for_the_next() -> None:
    size = 50 * 2**20
    measure = "result = (used_memory(), peak_memory())"
    large, small = run_isolated(f"sys.table = b'x' * {size}; {measure}", measure)
    assert 0 < min(small) <= max(small) < size < min(large)


@pytest.mark.slow
def test_a_fork_obeys_the_memory_limit() -> None:
    with closing(LocalTasks(1)) as tasks:
        ((_, result),) = runner.run_suite(SUITE[:1], tasks, limits=SearchLimits(max_memory=2**20))
    assert result is not None
    assert result.has_reached(LimitKind.MEMORY)


@pytest.mark.slow
def test_z3_does_not_prevent_forking() -> None:
    program = "(__import__('os').getppid(), 'z3' in __import__('sys').modules)"
    ((parent, has_z3),) = LocalTasks(1).map(partial(eval, program), [{"prove": prove_theorem}], in_new_process=True)
    assert has_z3
    assert parent != os.getpid()


def test_a_fork_cleans_up_before_its_result_arrives(tmp_path: Path) -> None:
    marker = tmp_path / "cleaned"
    program = f"BEFORE_WORKER_EXITS.append(pathlib.Path({str(marker)!r}).touch)"
    with closing(LocalTasks(1)) as tasks:
        assert [marker.exists() for _ in tasks.completed(eval, [task(program)], 1)] == [True]


@pytest.mark.slow
@pytest.mark.parametrize("victim", ["os.getpid()", "os.getppid()"])
def test_a_task_is_repeated_if_its_fork_or_its_server_is_killed(victim: str, tmp_path: Path) -> None:
    program = f"""
marker = pathlib.Path({str(tmp_path / "killed")!r})
if not marker.exists() and {victim} != {os.getpid()}:
    marker.touch()
    os.kill({victim}, signal.SIGKILL)
    threading.Event().wait()
result = marker.exists()
"""
    assert run_isolated(program, "result = 'next'") == [True, "next"]


@pytest.mark.slow
@pytest.mark.parametrize("status", [0, ANSWERED_STATUS])
def test_a_fork_that_exits_without_an_answer_is_lost(status: int) -> None:
    assert run_isolated(f"os._exit({status})", "result = 'next'") == [None, "next"]


@pytest.mark.slow
@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGKILL])
def test_forks_and_servers_end_with_the_main_process(signal_number: int, tmp_path: Path) -> None:
    endless = task(
        "BEFORE_WORKER_EXITS.append(lambda: os.write(2, b'cleaned up'))\n"
        "os.write(2, b'started\\n')\n"
        "threading.Event().wait()"
    )
    program = f"""
import contextlib, signal
from raftproof.common.worker_pool import tasks_on
signal.signal(signal.SIGINT, signal.default_int_handler)
with contextlib.suppress(KeyboardInterrupt), tasks_on(2) as tasks:
    list(tasks.completed(abs, [1, 2], 2))  # one of these servers stays idle
    list(tasks.completed(eval, [{endless!r}], 1))
"""
    command = interpreter_command("-c", program)
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, stderr=subprocess.PIPE, env=environment, process_group=0) as main:
        assert main.stderr
        assert main.stderr.readline() == b"started\n"
        os.killpg(main.pid, signal_number)
        assert main.stderr.read() == b"cleaned up"  # the pipe ends only when all processes have closed it


@pytest.mark.slow
@pytest.mark.parametrize(
    "start_up",
    [
        pytest.param("import sys, raftproof.common.worker_pool; sys.platform = 'darwin'", id="macOS"),
        pytest.param("import _thread, signal; _thread.start_new_thread(signal.pause, ())", id="another thread"),
    ],
)
def test_each_task_starts_python_where_forking_is_unsafe(
    start_up: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "sitecustomize.py").write_text(start_up)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr("raftproof.common.worker_pool.MAX_RETRIES", 0)
    program = "result = (os.getppid(), hasattr(sys, 'is_changed')); sys.is_changed = True"
    assert run_isolated(program, program) == [(os.getpid(), False)] * 2
