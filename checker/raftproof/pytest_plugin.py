"""A pytest plugin: the fixture `judge` lets a test fail if a recorded history or trace is not allowed.

    def test_the_store(judge):
        judge.history("history.jsonl", format="json", model="etcd")
        judge.trace("trace.ndjson", format="etcd")

The fixture `torture_machine` runs a state machine of your own in a simulated cluster.

Every run of pytest imports this module, so it imports the judges only when a test needs them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from pathlib import Path

    from raftproof.history import ClientEvent
    from raftproof.judgement import Judgement
    from raftproof.torture.state_machine import MachineResult


class Judge:
    """Judges histories and traces. On a reject, a deviation or an invalid file, the test fails with the report.

    It fails on an inconclusive answer, too, unless `allow_inconclusive`.
    """

    def history(
        self, source: str | Path | Iterable[ClientEvent], *, allow_inconclusive: bool = False, **options: Any
    ) -> Judgement:
        """Judge a history of clients.

        Args:
            source: A file, or the events themselves.
            allow_inconclusive: Whether the test continues after an inconclusive answer.
            **options: Those of `raftproof.judge_history`.

        Returns:
            The judgement, unless the test fails.
        """
        __tracebackhide__ = True
        from raftproof.history import judge_history

        return judged(lambda: judge_history(source, **options), allow_inconclusive)

    def trace(self, file: str | Path, *, allow_inconclusive: bool = False, **options: Any) -> Judgement:
        """Judge a trace of a cluster.

        Args:
            file: The trace.
            allow_inconclusive: Whether the test continues after an inconclusive answer.
            **options: Those of `raftproof.judge_trace`.

        Returns:
            The judgement, unless the test fails.
        """
        __tracebackhide__ = True
        from raftproof.oracle.trace.api import judge_trace

        return judged(lambda: judge_trace(file, **options), allow_inconclusive)


def judged(judge: Callable[[], Judgement], allow_inconclusive: bool) -> Judgement:
    """Return a judgement, or let the test fail with the report."""
    __tracebackhide__ = True
    from raftproof.errors import RaftproofError

    try:
        judgement = judge()
    except RaftproofError as error:
        pytest.fail(str(error), pytrace=False)
    passing = ("accept", "inconclusive") if allow_inconclusive else ("accept",)
    if judgement.verdict not in passing:
        pytest.fail(str(judgement), pytrace=False)
    return judgement


@pytest.fixture(name="judge", scope="session")
def judge_fixture() -> Judge:
    """Judge histories and traces: `judge.history(file, format=..., model=...)`."""
    return Judge()


@pytest.fixture(name="torture_machine", scope="session")
def torture_machine_fixture() -> Callable[..., MachineResult]:
    """Test a state machine under faults: `torture_machine(JobQueue, commands)`. A violation lets the test fail.

    The arguments are those of `raftproof.torture.state_machine.torture_machine`.
    """

    def torture(*arguments: Any, **options: Any) -> MachineResult:
        __tracebackhide__ = True
        from raftproof.torture.state_machine import torture_machine

        result = torture_machine(*arguments, **options)
        if result.verdict != "not violated":
            pytest.fail(str(result), pytrace=False)
        return result

    return torture
