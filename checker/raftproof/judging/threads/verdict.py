"""The verdict of the threads judge: the findings, and how much was tested."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import get_args

from raftproof.common.wording import counted, listed_briefly
from raftproof.judging.findings.deduplication import Finding, merge_findings
from raftproof.judging.findings.suite_judgement import REST_OF_THE_SUITE, SkippedPart, SuiteJudgement
from raftproof.judging.findings.symptoms import FailureClass, Symptom
from raftproof.judging.threads.reproductions import RunReproduction
from raftproof.judging.threads.schedules import LIVENESS_TEST_TIME, SECOND
from raftproof.judging.threads.suite import NOT_REPEATED, SHORT_NARRATION, VIOLATION_NOT_REPEATED, ThreadsSuite

AGAINST = "the properties of Raft that are visible at its interface"

ASSUMPTIONS = (
    "messages may be lost, delayed and reordered, but never arrive twice",
    f"once faults stop, a correct Raft recovers within {LIVENESS_TEST_TIME // SECOND} s of virtual time",
)

ALWAYS_SKIPPED = SkippedPart(
    "data races", "goroutines are interleaved only at locks, channels and sleeps; use `go test -race`"
)


@dataclass(frozen=True)
class ThreadsJudgement(SuiteJudgement[RunReproduction]):
    """The result of `judge_threads` or `judge_lab`. Its `checked` attribute is the number of runs.

    Attributes:
        sampled: The number of runs in each part of the test suite.
        occurrences: For each kind of failure, the number of runs that failed in that way.
        simulated_seconds: The total virtual time of all runs.
        repeated_runs: The number of runs that were executed twice to check that they are reproducible.
        log: If a run was replayed, the log of all its events, together with the output of the program under test.
    """

    sampled: Mapping[str, int] = field(default_factory=dict)
    occurrences: Mapping[Symptom, int] = field(default_factory=dict)
    simulated_seconds: float = 0.0
    repeated_runs: int = 0
    log: bytes = b""

    def _narrations(self) -> str:
        from raftproof.judging.report.text import findings_text
        from raftproof.judging.report.threads import threads_report

        return findings_text(threads_report(self, command=(), is_lab=False))


def findings_of(suite: ThreadsSuite) -> tuple[Finding[RunReproduction], ...]:
    reproductions = [reproduction for found in suite.reproductions.values() for reproduction in found]
    return short_first(merge_findings(reproductions))


def judgement_of(suite: ThreadsSuite, subject: str, skipped: list[SkippedPart], seconds: float) -> ThreadsJudgement:
    totals = suite.totals
    findings = findings_of(suite)
    untested = [part.name for part in (*skipped, *not_observed(suite))]
    is_unconfirmed = VIOLATION_NOT_REPEATED in totals.open_conditions.values() or not all(suite.reproductions.values())
    return ThreadsJudgement(
        subject=subject,
        checked=totals.runs.total(),
        unit="runs",
        against=AGAINST,
        assumptions=ASSUMPTIONS,
        violation=findings[0].main.violation if findings else None,
        open_conditions=tuple(map(str, undecided_parts(suite))),
        seconds=seconds,
        caveats=(f"these runs do not cover {listed_briefly(untested, 'or')}",) if untested else (),
        has_unconfirmed_violation=is_unconfirmed,
        findings=findings,
        skipped=(*skipped, *undecided_parts(suite), *not_observed(suite), ALWAYS_SKIPPED),
        statistics=dict(sorted(totals.statistics.items())),
        cluster_sizes=frozenset(totals.cluster_sizes),
        sampled=dict(sorted(totals.runs.items(), key=lambda part: (-part[1], part[0]))),
        occurrences={symptom: len(candidates) for symptom, candidates in suite.candidates().items()},
        simulated_seconds=totals.microseconds / SECOND,
        repeated_runs=totals.repeated_runs,
    )


def short_first(findings: Sequence[Finding[RunReproduction]]) -> tuple[Finding[RunReproduction], ...]:
    """Sort findings by severity and then by length, but put those with very long reproductions last."""

    def key(finding: Finding[RunReproduction]) -> tuple[bool, int, int]:
        return finding.main.length > SHORT_NARRATION, get_args(FailureClass).index(finding.kind), finding.main.length

    return tuple(sorted(findings, key=key))


def undecided_parts(suite: ThreadsSuite) -> Iterator[SkippedPart]:
    """Yield the reasons why the verdict is inconclusive even if the suite has no findings."""
    if suite.early_end:
        yield SkippedPart(REST_OF_THE_SUITE, suite.early_end)
    for symptom, found in suite.reproductions.items():
        if not found:
            yield SkippedPart(f"{symptom.requirement} was violated, but {NOT_REPEATED}")
    seen = suite.totals.statistics
    if suite.plan.tells_indexes and seen["commits"] and not seen["accepted commands"]:
        yield SkippedPart("commands were applied, but no server ever reported accepting one")
    seeds: dict[str, list[int]] = {}
    for seed, reason in sorted(suite.totals.open_conditions.items()):
        seeds.setdefault(reason, []).append(seed)
    for reason, (first, *others) in seeds.items():
        more = f" and {counted(len(others), 'other')}" if others else ""
        yield SkippedPart(f"seed {first}{more}", reason)


def not_observed(suite: ThreadsSuite) -> Iterator[SkippedPart]:
    """Yield the properties that could not be checked in this library."""
    seen = suite.totals.statistics
    if seen["elections"] and not seen["votes"]:
        yield SkippedPart("One Vote per Term", "no reply was recognized as a vote")
    if seen["commits"] and "crashes" not in suite.plan.fault_kinds:
        yield SkippedPart("Acknowledged Writes Are Never Lost", "it is checked only in runs with crashes")
    elif seen["commits"] and not seen["commits found on disks"]:
        yield SkippedPart("Acknowledged Writes Are Never Lost", "no command was recognized on a disk")
    if "disk-faults" in suite.plan.fault_kinds and not seen["failed writes"]:
        yield SkippedPart("failing writes", "no call of Host.Write failed")
    if "snapshots" in suite.plan.fault_kinds and not seen["restored snapshots"]:
        yield SkippedPart("the transfer of snapshots", "no server restored another server's snapshot")
