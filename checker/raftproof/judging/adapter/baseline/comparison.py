"""Compare a library's failures with its baseline, the list of its known bugs, to see which are new or fixed."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Literal, NamedTuple

from raftproof.judging.adapter.baseline.file_format import AcceptedDeviation, Baseline, KnownFinding, is_accepted
from raftproof.judging.adapter.liveness import GOALS_OF_A_LEADER
from raftproof.judging.adapter.protocol import Adapter, UnsupportedSetupError
from raftproof.judging.adapter.replay import END_OF_RUN, FinishedRun, Schedule, problem_of_replay, replay
from raftproof.judging.adapter.reproductions.failure_patterns import FailurePattern
from raftproof.judging.adapter.reproductions.reproduction import (
    ObservedFailure,
    Reproduction,
    failures_in,
    shrunk_reproduction,
)

ENTRY_SHRINK_REQUESTS = 10_000


class CheckedEntry(NamedTuple):
    """A known bug from the baseline, with the result of replaying its schedule to see whether it is still there.

    Attributes:
        number: The entry's position in the baseline, counted from 1.
        status: "known" if the schedule still shows the finding, and "fixed" if the symptom is gone. An entry is
            "outdated" if its schedule cannot be replayed or fails in another way, and `remark` then says how. If the
            run has new findings, a gone symptom is "undecided" instead, because a new bug may be preventing it.
        pattern: Recognizes the same bug in other runs. It is None unless the status is "known".
        matches: The number of other runs that have shown the same bug.
    """

    number: int
    entry: KnownFinding
    status: Literal["known", "fixed", "outdated", "undecided"]
    pattern: FailurePattern | None = None
    remark: str = ""
    matches: int = 0


def check_entries(
    adapter: Adapter, entries: Iterable[KnownFinding]
) -> Iterator[tuple[CheckedEntry, FinishedRun | None]]:
    """Replay each known bug of a baseline, and yield its status and its run. Raises what `AdapterCluster()` raises."""
    for number, entry in enumerate(entries, 1):
        schedule = entry.parsed_schedule()
        try:
            run = replay(adapter, schedule)
        except UnsupportedSetupError as error:
            yield CheckedEntry(number, entry, "outdated", remark=error.reason), None
        else:
            yield checked_entry(number, entry, schedule, run), run


def checked_entry(number: int, entry: KnownFinding, schedule: Schedule, run: FinishedRun) -> CheckedEntry:
    alike = [failure for failure in failures_in(run) if str(failure.symptom) == entry.symptom]
    for failure in alike:
        pattern = FailurePattern(failure.symptom.broad, frozenset(entry.cause), frozenset(entry.needs))
        if failure.pattern.find_match([pattern]) and failure.symptom.kind != "adapter":
            return CheckedEntry(number, entry, "known", pattern)
    if alike:
        remark = "its schedule fails with another cause, or without something that the entry needs"
    elif run.cluster.violation:
        remark = f"its schedule now violates {run.cluster.violation.requirement}"
    else:
        remark = problem_of_replay(schedule, run)
    return CheckedEntry(number, entry, "outdated" if remark else "fixed", remark=remark)


def final_entries(entries: Iterable[CheckedEntry], has_new_findings: bool) -> tuple[CheckedEntry, ...]:
    """Return the baseline's entries for the report. "fixed" becomes "undecided" if a new finding may hide the bug."""
    remark = "its schedule passes, but a new finding may be hiding it"
    return tuple(
        checked._replace(status="undecided", remark=remark)
        if has_new_findings and checked.status == "fixed"
        else checked
        for checked in entries
    )


def patterns_of(entries: Iterable[CheckedEntry]) -> list[FailurePattern]:
    return [checked.pattern for checked in entries if checked.pattern]


def new_failures_in(
    run: FinishedRun, accepted: Sequence[AcceptedDeviation], known: Sequence[FailurePattern]
) -> Iterator[ObservedFailure]:
    """Yield the failures of a run that the baseline neither accepts nor lists as known.

    A new bug can resemble a known one by coincidence. Suppose that the known bug needs a restart, and this run happens
    to contain one. We then replay the run without its restarts. If it still fails, the known bug cannot be the reason,
    so the failure of that replay is examined in the same way, and yielded if it is new.
    """
    waiting = list(failures_in(run))
    tried: set[Schedule] = set()
    while waiting:
        failure = waiting.pop(0)
        if failure.symptom.deviation and is_accepted(failure.symptom.deviation, accepted):
            continue
        if not (match := failure.pattern.find_match(known)):
            yield failure
            continue
        tests_leader = failure.symptom.detail in GOALS_OF_A_LEADER
        for schedule in failure.schedules_without(match.needs):
            if schedule not in tried:
                tried.add(schedule)
                with suppress(*END_OF_RUN):
                    plainer = failures_in(replay(run.cluster.adapter, schedule, tests_leader=tests_leader))
                    waiting += (
                        other
                        for other in plainer
                        if other.symptom.broad == match.symptom or not other.symptom.deviation
                    )


def ends_in_known_violation(adapter: Adapter, known: Sequence[FailurePattern], schedule: Schedule) -> bool:
    run = replay(adapter, schedule)
    is_new = any(not failure.symptom.deviation for failure in new_failures_in(run, (), known))
    return run.cluster.violation is not None and not is_new


def new_entries(adapter: Adapter, findings: Iterable[Reproduction], baseline: Baseline) -> list[Reproduction]:
    """Return the shrunk reproductions that must be added to a baseline so that it covers all of `findings`.

    The judge replays every baseline entry each time it runs. If a new entry's schedule also shows a second failure, the
    judge would report that one as new, so it gets an entry too.
    """
    known = patterns_of(checked for checked, _ in check_entries(adapter, baseline.known))
    added: list[Reproduction] = []
    listable = (found for found in findings if found.symptom.kind != "adapter")
    waiting = sorted(listable, key=lambda found: (len(found.pattern.needs), found.length))
    while waiting:
        found = waiting.pop(0)
        for failure in new_failures_in(replay(adapter, found.saved.schedule), baseline.accept, known):
            if failure.symptom.kind == "adapter":
                continue
            entry = failure.reproduction(found.found_by)
            if not (found.is_minimal and entry.pattern == found.pattern):
                entry = shrunk_reproduction(adapter, entry, ENTRY_SHRINK_REQUESTS, lambda: False, keeps_pattern=True)
            if not entry.is_repeated:
                continue
            known.append(entry.pattern)
            waiting.append(entry)  # every run replays it, so it must not show anything new either
            added = [*(other for other in added if not other.pattern.find_match([entry.pattern])), entry]
    return added
