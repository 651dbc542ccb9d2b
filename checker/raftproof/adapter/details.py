"""The details of a judgement in lockstep: of random runs, of the suite, or of a repeated schedule."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from raftproof.judgement import Details, Judgement, Violation, titled
from raftproof.wording import counted

# The numbers of requests that a report shows at the two ends of a long schedule.
SHOWN_FIRST = 10
SHOWN_LAST = 30


@dataclass(frozen=True)
class ScheduleDetails(Details):
    """A schedule in words.

    Attributes:
        requests: A description of each request.
        effect: The end of the sentence "N requests that".
        found_in: The run that was shrunk to this schedule; "" if it was not shrunk.
        shrink_runs: The number of runs that shrinking took.
        is_repeatable: False if the same requests did not break the rule again.
    """

    requests: tuple[str, ...]
    effect: str
    found_in: str = ""
    shrink_runs: int = 0
    is_repeatable: bool = True

    def lines(self) -> Iterator[str]:
        if self.found_in:
            yield f"found: {self.found_in}; shrunk in {counted(self.shrink_runs, 'run')}"
        if not self.is_repeatable:
            yield "repeated: no, the same requests did not break the rule again: the adapter is not deterministic"
        verb, rest = self.effect.split(" ", 1)
        ending = "s" if len(self.requests) == 1 else ""
        yield f"schedule: {counted(len(self.requests), 'request')} that {verb}{ending} {rest}"
        lines = [f"  {number}: {request}" for number, request in enumerate(self.requests, 1)]
        if len(lines) > SHOWN_FIRST + 1 + SHOWN_LAST:
            numbers = f"{SHOWN_FIRST + 1} to {len(lines) - SHOWN_LAST}"
            lines[SHOWN_FIRST:-SHOWN_LAST] = [f"  {numbers}: not shown; the file of --save has all requests"]
        yield from lines


@dataclass(frozen=True)
class FindingDetails:
    """A finding, with the false guards that caused it, and the kinds of events that it needs."""

    violation: Violation
    causes: tuple[str, ...]
    needs: tuple[str, ...]
    schedule: ScheduleDetails

    def kind_lines(self) -> Iterator[str]:
        if self.causes:
            yield f"cause: {', '.join(self.causes)}"
        if self.needs:
            yield f"with: {', '.join(self.needs)}"

    def summary(self) -> Iterator[str]:
        found = self.violation
        yield from (found.event, f"breaks {found.rule}: {found.reason}", f"found by {found.where}")
        yield from self.kind_lines()


@dataclass(frozen=True)
class RequestCounts:
    """The requests of all random runs: the random ones, and those that let the cluster recover."""

    runs: int
    random: int
    recovery: int


@dataclass(frozen=True)
class ComparedCount:
    """How often something happened in the implementation, and in the reference."""

    count: int
    reference: int


@dataclass(frozen=True)
class LockstepDetails(Details):
    """The findings of `judge lockstep`, and the extent of the test.

    Attributes:
        requests: The numbers of requests; None for the suite.
        unsupported: The kinds of requests that the adapter has refused in random runs, with its reasons.
        statistics: Counts such as `elections_won`, for random runs without a violation.
        search_requests: The requests of the search for a violation after a deviation; None if there was no search.
        findings: The distinct violations, the shortest first. Without any, the first deviation.
        saved: The file with the schedule of each finding.
        replay_command: The command that repeats the first of them.
        parts: A summary for each part of the suite.
        lacking: The capabilities without which the suite has tested less.
        unfollowed: The parts of the suite that the implementation cannot follow.
        not_covered: Why the answer would be inconclusive if there were no deviations.
        seeds: With several seeds, the number of those with each verdict.
    """

    requests: RequestCounts | None = None
    unsupported: Mapping[str, str] = field(default_factory=dict)
    statistics: Mapping[str, ComparedCount] = field(default_factory=dict)
    search_requests: int | None = None
    findings: tuple[FindingDetails, ...] = ()
    saved: tuple[str, ...] = ()
    replay_command: str = ""
    parts: tuple[str, ...] = ()
    lacking: tuple[str, ...] = ()
    unfollowed: tuple[str, ...] = ()
    not_covered: str = ""
    seeds: Mapping[str, int] = field(default_factory=dict)

    def lines(self) -> Iterator[str]:
        yield from self._lines_of_runs()
        yield from self._lines_of_findings()
        if self.parts:
            yield from titled("parts", self.parts)
        if self.lacking:
            yield f"left out, because the adapter lacks them: {', '.join(self.lacking)}"
        if self.unfollowed:
            yield f"not covered, because the library cannot follow them: {'; '.join(self.unfollowed)}"
        if self.not_covered:
            yield f"not covered: {self.not_covered}"
        if self.seeds:
            yield "seeds: " + ", ".join(f"{count} {verdict}" for verdict, count in self.seeds.items())

    def _lines_of_runs(self) -> Iterator[str]:
        if requests := self.requests:
            runs = counted(requests.runs, "run")
            yield f"requests: {requests.random:,} in {runs}, and {requests.recovery:,} more to recover"
        for kind, reason in self.unsupported.items():
            yield f"left out, because it is not supported: {kind}: {reason}"
        for name, compared in self.statistics.items():
            yield f"{name.replace('_', ' ')}: {compared.count:,} (the reference: {compared.reference:,})"
        if self.search_requests is not None:
            yield f"search for a violation: {counted(self.search_requests, 'further request')}"

    def _lines_of_findings(self) -> Iterator[str]:
        if not self.findings:
            return
        first, *others = self.findings
        if others:
            yield from first.kind_lines()
        yield from first.schedule.lines()
        for number, finding in enumerate(others, 2):
            yield from titled(f"finding {number} of {len(self.findings)}", finding.summary())
        if self.saved:
            more = f", and the others as {Path(self.saved[1]).name} and so on" if others else ""
            again = f"to run it again: {self.replay_command}" if self.replay_command else "repeat it with --replay"
            yield f"saved: {self.saved[0]}{more}; {again}"
        elif others:
            yield "their schedules: --save FILE writes and draws them"


def details_of(judgement: Judgement) -> LockstepDetails:
    """Return the details of a judgement in lockstep. They are empty if the adapter has not begun a run."""
    return judgement.details if isinstance(judgement.details, LockstepDetails) else LockstepDetails()
