"""A pytest plugin: the fixture `judge` runs any of the judges, and fails the test unless that judge accepts.

    def test_the_store(judge):
        judge.history("history.jsonl", format="json", model="etcd")
        judge.trace("trace.ndjson", format="etcd")
        judge.adapter("./adapter", effort=0.1)
        judge.threads("simulation", runs=100)
        judge.lab("src/raft1", part="B")

Every run of pytest imports this module, so it imports the judges only when a test needs them.
"""

from __future__ import annotations

import sys
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence
    from pathlib import Path

    from raftproof import AdapterJudgement, CourseJudgement, ThreadsJudgement
    from raftproof.common.line_reader import Record
    from raftproof.judging.api.adapter import Judged
    from raftproof.judging.api.judgement import Judgement
    from raftproof.judging.history import ClientEvent


CAVEATS_PROPERTY = "raftproof_caveats"

unreported_caveats: list[str] = []
"""The caveats with which the running test has passed so far, one line each, for pytest's final summary."""


class Judge:
    """The `judge` fixture, which checks a history, a trace or a Raft library from within a pytest test.

    The test fails with a report if the judge rejects the input, finds a deviation from the specification, or is given
    an invalid file. An inconclusive verdict also fails the test, unless you pass `allow_inconclusive=True`. That
    argument tolerates only open conditions: the test still fails if the judge has seen a deviation that you did not
    allow, or a violation that it could not confirm.
    """

    def history(
        self, source: str | Path | Iterable[Record | ClientEvent], *, allow_inconclusive: bool = False, **options: Any
    ) -> Judgement:
        """Check a history of client operations.

        Args:
            source: A history file, or an iterable of records such as `{"type": "invoke", "process": 1, "f": "read"}`.
            allow_inconclusive: If true, an inconclusive verdict does not fail your test.
            **options: Keyword arguments for `raftproof.judge_history`.

        Returns:
            The judgement, if its verdict is acceptable. Otherwise this method fails the test that called it.
        """
        __tracebackhide__ = True
        from raftproof.judging.history import judge_history

        return judged(lambda: judge_history(source, **options), allow_inconclusive)

    def trace(
        self,
        source: str | Path | Sequence[str | Path] | Iterable[Record],
        *,
        allow_inconclusive: bool = False,
        **options: Any,
    ) -> Judgement:
        """Check a cluster's recorded trace against the Raft specification.

        Args:
            source: A trace file, an iterable of records, or a list of the files of `raftserver serve --trace`.
            allow_inconclusive: If true, an inconclusive verdict does not fail your test.
            **options: Keyword arguments for `raftproof.judge_trace`.

        Returns:
            The judgement, if its verdict is acceptable. Otherwise this method fails the test that called it.
        """
        __tracebackhide__ = True
        from raftproof.judging.api.traces import judge_trace

        return judged(lambda: judge_trace(source, **options), allow_inconclusive)

    def adapter(self, command: Judged, *, allow_inconclusive: bool = False, **options: Any) -> AdapterJudgement:
        """Test a Raft library through its adapter, the small program that lets raftproof control the library.

        Your test fails if the judge finds a bug in the library, or if the adapter violates the adapter protocol.

        Args:
            command: The command that starts the adapter, your subclass of `raftproof.kit.Server`, or a design.
            allow_inconclusive: If true, an inconclusive verdict does not fail your test.
            **options: Keyword arguments for `raftproof.judge_adapter`.

        Returns:
            The judgement, if its verdict is acceptable. Otherwise this method fails the test that called it.
        """
        __tracebackhide__ = True
        from raftproof import judge_adapter

        judgement = judged(lambda: judge_adapter(command, **options), allow_inconclusive)
        if judgement.adapter_errors:  # invalid input, as on the command line, so `allow_inconclusive` does not apply
            pytest.fail(str(judgement), pytrace=False)
        return judgement

    def threads(self, folder: str | Path, *, allow_inconclusive: bool = False, **options: Any) -> ThreadsJudgement:
        """Test a goroutine-based Go implementation of Raft under reproducible random faults.

        Args:
            folder: The folder of a Go main package that calls simulation.Main.
            allow_inconclusive: If true, an inconclusive verdict does not fail your test.
            **options: Keyword arguments for `raftproof.judge_threads`.

        Returns:
            The judgement, if its verdict is acceptable. Otherwise this method fails the test that called it.
        """
        __tracebackhide__ = True
        from raftproof import judge_threads

        return judged(lambda: judge_threads(folder, **options), allow_inconclusive)

    def lab(self, folder: str | Path, *, allow_inconclusive: bool = False, **options: Any) -> ThreadsJudgement:
        """Test a solution of the MIT 6.824 / 6.5840 Raft lab under reproducible random faults.

        Args:
            folder: The folder that contains raft.go, or the root of the course's repository.
            allow_inconclusive: If true, an inconclusive verdict does not fail your test.
            **options: Keyword arguments for `raftproof.judge_lab`.

        Returns:
            The judgement, if its verdict is acceptable. Otherwise this method fails the test that called it.
        """
        __tracebackhide__ = True
        from raftproof import judge_lab

        return judged(lambda: judge_lab(folder, **options), allow_inconclusive)

    def course(self, folder: str | Path, *, allow_inconclusive: bool = False, **options: Any) -> CourseJudgement:
        """Run the official tests of the MIT 6.824 / 6.5840 Raft lab on a solution, with many random seeds.

        Args:
            folder: The folder that contains raft.go, or the root of the course's repository.
            allow_inconclusive: If true, an inconclusive verdict does not fail your test.
            **options: Keyword arguments for `raftproof.run_course_tests`.

        Returns:
            The judgement, if its verdict is acceptable. Otherwise this method fails the test that called it.
        """
        __tracebackhide__ = True
        from raftproof import run_course_tests

        return judged(lambda: run_course_tests(folder, **options), allow_inconclusive)


def judged[J: "Judgement"](judge: Callable[[], J], allow_inconclusive: bool) -> J:
    """Call a judge and return its judgement. If the verdict is not acceptable, fail the test with the report."""
    __tracebackhide__ = True
    from raftproof.common.errors import RaftproofError

    try:
        judgement = judge()
    except RaftproofError as error:
        pytest.fail(str(error), pytrace=False)
    conclusion = judgement.conclusion
    if allow_inconclusive and not judgement.has_unconfirmed_violation:
        conclusion = replace(conclusion, open_conditions=())
    if not conclusion.is_positive:
        pytest.fail(str(judgement), pytrace=False)
    if judgement.caveats or not judgement.is_accepted:
        unreported_caveats.append(str(judgement).partition("\n")[0])
    return judgement


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Switch off Hypothesis's deadline for a test that draws from the strategies of `raftproof.testing`."""
    if "raftproof.testing" in sys.modules:  # other projects must not pay for the import
        from raftproof.testing.integration import adjust_settings

        adjust_settings(getattr(item, "function", None))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item) -> None:
    """Attach a test's caveats to its report, so that they reach JUnit XML and the main process of pytest-xdist."""
    if testing := sys.modules.get("raftproof.testing.integration"):
        unreported_caveats.extend(testing.CAVEATS)
        testing.CAVEATS.clear()
        testing.UNREPORTED_FAILURE.clear()
    item.user_properties.extend((CAVEATS_PROPERTY, line) for line in unreported_caveats)
    unreported_caveats.clear()


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """List each caveat of the passed tests once, because pytest shows no report for a test that passes."""
    tests_with: dict[str, list[str]] = {}
    for report in terminalreporter.stats.get("passed", ()):
        for name, caveat in report.user_properties:
            if name == CAVEATS_PROPERTY:
                tests_with.setdefault(caveat, []).append(report.nodeid)
    if tests_with:
        terminalreporter.section("raftproof: passed with caveats")
    for caveat, (first, *others) in tests_with.items():
        tests = f"{first} and {len(others)} more" if others else first
        terminalreporter.line(f"{tests}: {caveat}")


@pytest.fixture(name="judge", scope="session")
def judge_fixture() -> Judge:
    """Run a judge: `judge.history`, `judge.trace`, `judge.adapter`, `judge.threads`, `judge.lab` or `judge.course`."""
    return Judge()
