"""Test a whole cluster: run one schedule, check every step, and explain a failure step by step."""

import io
import sys
import warnings
from collections.abc import Callable, Collection
from contextlib import redirect_stdout
from weakref import WeakSet

from raftimpl.core.raft import Raft
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.wording import listed_briefly
from raftproof.judging.in_process import (
    Explanation,
    JudgedRun,
    RandomSchedule,
    RunFailure,
    WrittenSchedule,
    cluster_of,
    judge_run,
)
from raftproof.kit import Cluster, Host, Server
from raftproof.kit.python.failures import is_interruption
from raftproof.testing.integration import CAVEATS, UNREPORTED_FAILURE, example_lines, is_reported, report_columns

Tested = type[Server] | Callable[[Host], Server] | type[Raft] | Cluster


NO_ANSWERS = "the answers to writes were not checked, because no server called host.acknowledge"

ACKNOWLEDGING_CLUSTERS = WeakSet[Cluster]()


class DeviationWarning(UserWarning):
    """A server takes a step that the specification forbids, although the safety proof does not need that guard."""


class HarmlessDeviationWarning(DeviationWarning):
    """A deviation that leaves nothing behind which could break safety."""


@checks_arguments
def assert_follows_raft(
    server: Tested,
    schedule: RandomSchedule | WrittenSchedule,
    *,
    rules: type[Raft] | None = None,
    allow: Collection[str] = (),
) -> None:
    """Run a cluster of your servers through a schedule, in this process, and fail if the cluster does not follow Raft.

    Every step must be allowed by the specification, keep the safety properties, and meet the promised duties: those
    that the server's `promises` returns, and the common ones in docs/reference/guards.md. After the faults of
    most random schedules, the cluster must recover. A failure shows the shrunk schedule step by step, names its cause,
    and ends with an `@example` that repeats it. Only a deviation outside the proof fails. Any other is a
    `DeviationWarning`, which `pytest -W error` turns into a failure.

    Args:
        server: Your subclass of `raftproof.kit.Server`, `EventLoopServer` or `ThreadedServer`, or a function that takes
            a `Host` and returns such a server. `raftproof.Raft` or a subclass tests the reference with those rules.
        schedule: A schedule from the strategy `schedules`, or from `script`.
        rules: The design that your servers must follow instead of Raft: a subclass of `Raft`. Its quorums, omitted
            features and waivers apply. If `server` is such a class, that class is the default.
        allow: The names of the deviations and neglected duties to accept, as a failure prints them. A violated property
            cannot be accepted.

    Raises:
        AssertionError: The cluster has violated a property, deviated from the specification, or stalled.
        Exception: If your server raises an exception, that exception is raised again, with the steps as a note. So
            `pytest --pdb` stops in your code.
        UsageError: An argument is invalid, a method returns an invalid value, or a server escapes the simulation.

    Examples:
        >>> from raftproof.testing import script
        >>> class QuorumOfOne(Raft):
        ...     def quorum(self, voters):
        ...         return 1
        >>> assert_follows_raft(Raft, script("timeout 1; timeout 2"))
        >>> assert_follows_raft(QuorumOfOne, script("timeout 1; timeout 2"))
        Traceback (most recent call last):
        AssertionError: Election Safety is violated
        ...
    """
    __tracebackhide__ = True
    adapter = cluster_of(server)
    if rules is None and isinstance(server, type) and issubclass(server, Raft) and server is not Raft:
        rules = server
    try:
        with adapter._own_random_state():  # otherwise each request would swap that state, which is slow
            check_schedule(adapter, schedule, allow, rules)
    except BaseException as error:
        if is_interruption(error) and UNREPORTED_FAILURE:
            error.add_note(
                f"\nBefore it was interrupted, the test had found this failure:\n\n{UNREPORTED_FAILURE.pop()}"
            )
        raise


def check_schedule(
    adapter: Cluster, schedule: RandomSchedule | WrittenSchedule, allow: Collection[str], rules: type[Raft] | None
) -> None:
    __tracebackhide__ = True
    judged = judge_run(adapter, schedule, allow, rules)
    if failure := judged.failure():
        report = report_of(failure, schedule)
        # The cluster is not closed, so that a debugger finds the servers as they were. The next run closes it.
        if failure.error is not None:
            failure.error.add_note(report)
            raise failure.error
        raise AssertionError(report)
    if failure := judged.check_features():
        raise AssertionError(f"a declared feature has no effect: {failure.narrate(report_columns())}")
    adapter.close()
    if reason := next(judged.open_conditions(), None):
        raise AssertionError(reason)
    note_caveats(judged)
    warn_of_deviations(judged)


def report_of(failure: RunFailure, schedule: RandomSchedule | WrittenSchedule) -> str:
    __tracebackhide__ = True
    headline = failure.headline()
    remember(Explanation(headline, schedule), type(schedule))
    if isinstance(schedule, RandomSchedule):
        if not is_reported():
            return failure.requirement
        # This line is all that remains if a time limit kills the process.
        print(f"Shrinking {schedule!r}, which fails: {headline}", file=sys.stderr)
    with redirect_stdout(io.StringIO()):  # what the library prints in further runs would bury the report
        if isinstance(schedule, WrittenSchedule):
            report = failure.narrate(report_columns())
        else:
            report = with_example(failure.shrink(schedule, report_columns(), remember))
    UNREPORTED_FAILURE.clear()
    return report


def with_example(explanation: Explanation, drawn: type = RandomSchedule) -> str:
    """Return the text of an explanation, and an `@example` that replaces the test's argument of the type `drawn`."""
    return "\n".join([explanation.text, *example_lines(repr(explanation.example), drawn)])


def remember(explanation: Explanation, drawn: type = RandomSchedule) -> None:
    UNREPORTED_FAILURE[:] = [with_example(explanation, drawn)]


def warn_of_deviations(judged: JudgedRun) -> None:
    """Warn of each kind of deviation. The text is the same in every run, so pytest shows it once."""
    __tracebackhide__ = True
    for deviation in judged.deviations():
        name = deviation.requirement
        kind = "harmless deviation" if deviation.is_harmless else "deviation"
        text = f'{kind} {name}: run with -W error to see the steps, or pass allow=["{name}"]'
        try:
            warnings.warn(text, HarmlessDeviationWarning if deviation.is_harmless else DeviationWarning, stacklevel=5)
        except DeviationWarning as warning:
            warning.add_note(report_of(deviation, judged.schedule))
            raise


def note_caveats(judged: JudgedRun) -> None:
    CAVEATS.update(dict.fromkeys(judged.caveats()))
    if judged.has_acknowledged_write:
        ACKNOWLEDGING_CLUSTERS.add(judged.adapter)
        CAVEATS.pop(NO_ANSWERS, None)
    elif judged.adapter not in ACKNOWLEDGING_CLUSTERS and judged.has_committed_write:
        CAVEATS[NO_ANSWERS] = None
    if skipped := list(map(str, judged.skipped_events)):
        CAVEATS[f"these events of a script were not possible: {listed_briefly(skipped)}"] = None
