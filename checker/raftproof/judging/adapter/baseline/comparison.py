"""Compare a library's failures with its baseline, the list of its known bugs, to see which are new or fixed."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Literal, NamedTuple

from msgspec.structs import replace

from raftproof.judging.adapter.baseline.file_format import (
    AcceptedDeviation,
    Baseline,
    BaselineUpdate,
    KnownFinding,
    is_accepted,
)
from raftproof.judging.adapter.liveness import GOALS_OF_A_LEADER
from raftproof.judging.adapter.protocol import Adapter, UnsupportedSetupError
from raftproof.judging.adapter.replay import END_OF_RUN, FinishedRun, Schedule, missed_steps, problem_of_replay, replay
from raftproof.judging.adapter.reproductions.failure_patterns import ANY_CAUSE, FailurePattern, need_of
from raftproof.judging.adapter.reproductions.reproduction import (
    ObservedFailure,
    Reproduction,
    failures_in,
    shrunk_reproduction,
)
from raftproof.judging.findings.symptoms import Symptom

ENTRY_SHRINK_REQUESTS = 10_000

OTHER_CAUSE = "its schedule fails with another cause, or without something that the entry needs"


class CheckedEntry(NamedTuple):
    """A known bug from the baseline, with the result of replaying its schedule to see whether it is still there.

    Attributes:
        number: The entry's position in the baseline, counted from 1.
        status: "known" if the schedule still shows the finding, and "fixed" if it was replayed in full and has passed.
            It is "merged" if its deviating step only repeats a wrong state, which is reported at an earlier step.
            In all other cases, the replay proves nothing, so the entry is "undecided", and `remark` says why.
        pattern: Recognizes the same bug in other runs. It is None unless the status is "known".
        matches: The number of other runs that have shown the same bug.
        is_found_again: Whether the entry is undecided, but describes one of the run's new findings.
    """

    number: int
    entry: KnownFinding
    status: Literal["known", "merged", "fixed", "undecided"]
    pattern: FailurePattern | None = None
    remark: str = ""
    matches: int = 0
    is_found_again: bool = False


def check_entries(
    adapter: Adapter, entries: Iterable[KnownFinding]
) -> Iterator[tuple[CheckedEntry, FinishedRun | None]]:
    """Replay each known bug of a baseline, and yield its status and its run. Raises what `AdapterCluster()` raises."""
    for number, entry in enumerate(entries, 1):
        schedule = entry.parsed_schedule()
        try:
            run = replay(adapter, schedule)
        except UnsupportedSetupError as error:
            yield CheckedEntry(number, entry, "undecided", remark=error.reason), None
        else:
            yield checked_entry(number, entry, schedule, run), run


def checked_entry(number: int, entry: KnownFinding, schedule: Schedule, run: FinishedRun) -> CheckedEntry:
    repeated = {guard.name for guard in run.cluster.checker.validator.cluster.deviations.repeated}
    alike = [failure for failure in failures_in(run) if str(failure.symptom) == entry.symptom]
    for failure in alike:
        for form in (entry, without_repetitions(entry, repeated, failure.pattern)):
            if form.describes(failure.pattern):
                return CheckedEntry(number, entry, "known", form.pattern_for(failure.pattern))
    if entry.symptom in repeated and set(entry.cause) == ANY_CAUSE:  # the user has chosen to cover other steps too
        pattern = FailurePattern(Symptom("deviation", entry.symptom), ANY_CAUSE, frozenset(entry.needs))
        return CheckedEntry(number, entry, "known", pattern)
    if entry.symptom in repeated:
        return CheckedEntry(number, entry, "merged", remark="an earlier step of its schedule makes the state wrong")
    remark = OTHER_CAUSE if alike else doubt_about_fix(entry, schedule, run)
    return CheckedEntry(number, entry, "undecided" if remark else "fixed", remark=remark)


def doubt_about_fix(entry: KnownFinding, schedule: Schedule, run: FinishedRun) -> str:
    """Say why a replay without the entry's symptom does not show that its bug is fixed, or return "" if it does."""
    if run.record.violation:
        return f"its schedule now violates {run.record.violation.requirement}"
    if any(neglect.duty.name == entry.symptom for neglect in run.record.neglects):
        return "the duty is still neglected, but no longer promised"
    return problem_of_replay(schedule, run) or missed_steps(schedule, run)


def without_repetitions(entry: KnownFinding, repeated: Collection[str], failure: FailurePattern) -> KnownFinding:
    """Adapt an entry that blames steps which only repeat a wrong state, as those of version 0.3.0 may.

    `repeated` names the guards of such steps in the entry's schedule, and `failure` is what that schedule shows.
    """
    obsolete = set(map(need_of, repeated)) - failure.needs
    needs = tuple(need for need in entry.needs if need not in obsolete)
    is_traced = failure.mistakes is not None and any(guard in repeated for guard in entry.cause)
    return replace(entry, needs=needs, cause=tuple(failure.cause) if is_traced else entry.cause)


def final_entries(entries: Iterable[CheckedEntry], new: Sequence[Reproduction]) -> Iterator[CheckedEntry]:
    """Yield the baseline's entries for the report of a run whose new findings have the reproductions `new`."""
    for checked in entries:
        if checked.status in ("known", "merged") or not new:
            yield checked
            continue
        is_found_again = any(found.is_repeated and checked.entry.describes(found.pattern) for found in new)
        doubt = "another one shows the bug" if is_found_again else "a new finding may be hiding the bug"
        remark = checked.remark or f"its schedule passes, but {doubt}"
        yield checked._replace(status="undecided", remark=remark, is_found_again=is_found_again)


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
        if failure.is_waived or (failure.symptom.deviation and is_accepted(failure.symptom.deviation, accepted)):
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
    return run.record.violation is not None and not is_new


def baseline_update(adapter: Adapter, findings: Iterable[Reproduction], baseline: Baseline) -> BaselineUpdate:
    """Return the changes with which a baseline covers all of `findings`.

    If an entry describes a finding, but its own schedule no longer shows it, the entry gets a new schedule. All other
    findings get new entries.

    The judge replays every baseline entry each time it runs. If a new entry's schedule also shows a second failure, the
    judge would report that one as new, so it gets an entry too.
    """
    entries = [checked for checked, _ in check_entries(adapter, baseline.known)]
    known = patterns_of(entries)
    unconfirmed = {checked.number: checked.entry for checked in entries if checked.status != "known"}
    renewed: dict[int, Reproduction] = {}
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
            waiting.append(entry)  # every run replays it, so it must not show anything new either
            if numbers := [number for number, old in unconfirmed.items() if old.describes(entry.pattern)]:
                renewed.update(dict.fromkeys(numbers, entry))
                known += [unconfirmed.pop(number).pattern_for(entry.pattern) for number in numbers]
            else:
                known.append(entry.pattern._replace(mistakes=None))  # as the file will store it
                added = [*(other for other in added if not other.pattern.find_match(known[-1:])), entry]
    return BaselineUpdate(added, renewed)
