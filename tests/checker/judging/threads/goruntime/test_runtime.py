"""The promises of the deterministic runtime. The first build compiles Go's standard library, so these are slow.

With GOTOOLCHAIN, they test another release.
"""

from collections.abc import Callable

import pytest

from raftproof.judging.threads.goruntime.overlay import Overlay
from raftproof.judging.threads.goruntime.process import ProcessResult, run_program
from tests.conftest import ROOT
from tests.support.sizes import sized
from tests.support.toolchains import supported_go

pytestmark = pytest.mark.slow

Racy = Callable[..., ProcessResult]


@pytest.fixture(scope="module")
def racy(tmp_path_factory: pytest.TempPathFactory) -> Racy:
    program = str(tmp_path_factory.mktemp("racy") / "racy")
    Overlay(supported_go()).go(ROOT / "tests/data/go/racy", "build", "-o", program)
    return lambda experiment, seed=1: run_program([program, experiment, str(seed)])


@pytest.mark.parametrize(
    "choice", sized(["goroutines"], plus=["select", "timers", "maps", "math/rand", "crypto/rand", "oversleep"])
)
def test_the_seed_decides(racy: Racy, choice: str) -> None:
    first, second = ([racy(choice, seed) for seed in range(8)] for _ in range(2))
    assert first == second
    assert {run.exit_code for run in first} == {0}
    assert len(set(first)) >= 5


def test_real_time_preempts_no_goroutine(racy: Racy) -> None:
    assert racy("no preemption").output == b"100000000"


@pytest.mark.parametrize(
    ("wait", "output"), [("sleep under a lock", b"1h0m0s"), ("global channel", b"1"), ("busy loop", b"done")]
)
def test_the_clock_moves_during_every_wait(racy: Racy, wait: str, output: bytes) -> None:
    assert racy(wait).output == output


def test_points_have_the_context_and_the_held_locks(racy: Racy) -> None:
    """They are before Lock, before the send, after Unlock, and after the receive in the goroutine of AfterFunc."""
    assert racy("points").output == b"p0 p1 p0 p0 "


def test_waiters_are_listed(racy: Racy) -> None:
    assert racy("waiters").output == b"sync.Mutex.Lock 1m0s 1"


@pytest.mark.parametrize("failure", ["panic", "exit", "unlock"])
def test_a_failure_calls_the_hook(racy: Racy, failure: str) -> None:
    run = racy(failure)
    assert run.output.startswith(b"fails in main\n")
    assert run.exit_code > 0
    assert not run.limit


def test_memory_is_limited(racy: Racy) -> None:
    assert racy("memory").limit == "the run exceeds its memory limit"
