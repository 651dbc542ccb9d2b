"""The content of a findings report, independent of the judge and the output format."""

import re
import shlex
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from string import ascii_lowercase
from typing import Any, NamedTuple

import msgspec

from raftproof.common.report.junit import JunitCase
from raftproof.common.report.model import ReportRow
from raftproof.common.wording import counted, listed, span
from raftproof.judging.findings.deduplication import AnyReproduction, Finding
from raftproof.judging.findings.suite_judgement import SkippedPart, SuiteData
from raftproof.judging.findings.symptoms import FailureClass
from raftproof.judging.judgement import OUTSIDE_THE_PROOF, with_caveats
from raftproof.narration.records import Narration

PAGE_NAME = "report.html"

FINDING_NOUNS: Mapping[FailureClass, str] = {
    "safety": "safety violation",
    "panic": "failure",
    "stall": "liveness violation",
    "adapter": "adapter fault",
    "deviation": "deviation",
}

UNFINISHED = ReportRow("shrinking", "is unfinished. To go on, pass its saved file to --replay, with --shrink.")

MAX_REPEATING_STEPS = 2
MAX_NAMED_PARTS = 4
MAX_BRIEF_REASON_LENGTH = 26


class SourceExcerpt(NamedTuple):
    """A few lines of source code, keyed by line number. The lines from `first_marked` on are highlighted."""

    caption: str
    lines: Mapping[int, str]
    first_marked: int


class SourceListing(NamedTuple):
    """The code that never ran in one source file. Only the HTML page has room to show it."""

    summary: str
    facts: Sequence[ReportRow]
    excerpts: Sequence[SourceExcerpt]


class CoverageSection(NamedTuple):
    """A titled section of a report, which usually says what was or was not tested."""

    title: str
    facts: list[ReportRow]
    remark: str = ""
    listings: Sequence[SourceListing] = ()


@dataclass(frozen=True)
class ShownReproduction:
    """Everything that a report shows about one run that reproduces a finding.

    Attributes:
        title: What goes wrong, in a few words.
        summary: The line that represents this run in a list of variants.
        size: The length of the run, such as "12 steps".
        loop: For a stall, the rows that say what the cluster keeps doing. They precede the other `rows`.
        narration: The numbered steps, which both the terminal and the page show.
        traceback: The lines of the traceback, if the run ended with an exception.
        saved: The schedule to save, which `--replay` can read.
        command: The command that repeats the run, if there is no schedule to save.
        details: Additional JSON fields that are specific to this judge.
        was_shrunk: Whether the judge has tried to shrink the schedule.
        is_unfinished: Whether shrinking has stopped, or not begun, although a shorter schedule may exist.
    """

    found: AnyReproduction
    title: str
    reason: str
    summary: str
    size: str
    rows: Sequence[ReportRow]
    loop: Sequence[ReportRow] = ()
    narration: Narration | None = None
    traceback: Sequence[str] = ()
    saved: msgspec.Struct | None = None
    command: str = ""
    details: Mapping[str, Any] = field(default_factory=dict)
    was_shrunk: bool = False
    is_unfinished: bool = False

    @property
    def sentences(self) -> list[str]:
        """One sentence for each step."""
        return [self.narration.sentence(step) for step in self.narration.steps] if self.narration else []

    def file_name(self, label: str) -> str:
        requirement = re.sub(r"[^a-z0-9]+", "-", self.found.symptom.requirement.lower()).strip("-")
        return f"finding-{label}-{requirement[:60]}.json"


class ShownFinding(NamedTuple):
    """A numbered finding, with the runs that reproduce it.

    The main reproduction of finding 1 is labelled "1", and its variants are labelled "1b", "1c" and so on.
    `places` names the kinds of step that distinguish the finding from others that break the same guards.
    """

    number: int
    reproductions: dict[str, ShownReproduction]
    places: Sequence[str] = ()

    @property
    def main(self) -> ShownReproduction:
        return self.reproductions[str(self.number)]

    @property
    def variants(self) -> list[tuple[str, ShownReproduction]]:
        return list(self.reproductions.items())[1:]

    @property
    def kind(self) -> str:
        return self.main.found.symptom.kind

    @property
    def outline(self) -> str:
        """A short remark for the list of findings: the cause of a safety violation, and the length of the run."""
        guards = ", ".join(sorted(self.main.found.guards)) if self.kind == "safety" else ""
        return "; ".join(filter(None, [guards and f"cause: {guards}", listed(self.places), self.main.size]))


def shown_findings[R: AnyReproduction](
    findings: Sequence[Finding[R]], show: Callable[[R], ShownReproduction]
) -> list[ShownFinding]:
    suffixes = ["", *ascii_lowercase[1:]]
    mistakes = {mistake for finding in findings for mistake in finding.mistakes}
    kinds_of_steps = Counter(mistake.guard for mistake in mistakes)
    shown = []
    for number, finding in enumerate(findings, 1):
        labelled = zip(suffixes, finding.reproductions, strict=False)
        reproductions = {f"{number}{suffix}": show(found) for suffix, found in labelled}
        places = {mistake.place for mistake in finding.mistakes if mistake.place and kinds_of_steps[mistake.guard] > 1}
        shown.append(ShownFinding(number, reproductions, sorted(places)))
    return shown


@dataclass(frozen=True)
class FindingsReport:
    """The content of a judge's report, ready to be rendered as text, HTML, JSON or JUnit XML.

    Attributes:
        command: The command line that ran the judge, with only those options that a replay needs too.
        overview: A few sentences that replace the `sections` in a brief report.
        self_check: A summary of the adapter's self-check, and rows for the questions that did not pass.
        notes: Sections that say whether known and saved findings still occur. Even a brief report shows them.
        obsolete_files: The saved findings of earlier runs that may be deleted. None means all of them, which
            suits a judge that does not replay earlier findings.
        checks: The tests for JUnit XML, besides the verdict, the findings and the things skipped.
        details: Additional JSON fields that are specific to this judge.
        featured: A reproduction that the user has asked for, and whose steps even a brief report therefore shows.
        has_own_adapter: Whether the user has written the adapter, so that a mistake in it is theirs to fix.
    """

    judgement: SuiteData[Any]
    command: Sequence[str]
    findings: Sequence[ShownFinding]
    sections: Sequence[CoverageSection]
    overview: Sequence[str] = ()
    self_check: tuple[str, Sequence[ReportRow]] | None = None
    notes: Sequence[CoverageSection] = ()
    obsolete_files: Sequence[Path] | None = None
    checks: Sequence[JunitCase] = ()
    details: Mapping[str, Any] = field(default_factory=dict)
    featured: AnyReproduction | None = None
    has_own_adapter: bool = True

    @property
    def reproductions(self) -> list[ShownReproduction]:
        return [shown for finding in self.findings for shown in finding.reproductions.values()]

    def replay_command(self, file: Path | str, *options: str) -> str:
        return shlex.join([*self.command, "--replay", str(file), *options])


def suite_summary(judgement: SuiteData[Any]) -> str:
    """Return the reason for the verdict on a suite."""
    kinds = Counter(finding.kind for finding in judgement.findings)
    new, known = ("new ", f"; {judgement.baseline_summary}") if judgement.baseline_summary else ("", "")
    found = listed([counted(kinds[kind], new + noun) for kind, noun in FINDING_NOUNS.items() if kinds[kind]]) + known
    match judgement.verdict:
        case "reject":
            return found
        case "deviates":
            # The baseline may list a violation, which these steps may have shown again.
            no_violation = "no new violation" if known else "no property is violated"
            return with_caveats(f"{found}; {no_violation} in {counted(judgement.checked, 'step')}", judgement.caveats)
        case "inconclusive":
            return judgement.inconclusive_reason
    guards = ", ".join(judgement.accepted_unsafe_guards)
    accepted = [f"deviations {OUTSIDE_THE_PROOF} are accepted: {guards}"] if guards else []
    caveats = [*accepted, *judgement.caveats]
    return with_caveats(judgement.conclusion.claim if known else "no problems found", caveats)


def repeating_rows(narration: Narration, shorter_texts: Mapping[int, str]) -> list[ReportRow]:
    """Return the report rows that summarise a stall: the key steps of its loop, or else the loop's first deliveries."""
    loop = {number: step for number, step in enumerate(narration.steps, 1) if step.repeats}
    receipts = [number for number, step in loop.items() if step.kind == "receive"]
    telling = [number for number, step in loop.items() if step.is_key] or receipts or list(loop)
    return [
        ReportRow(
            "and" if position else "repeats",
            f"step {number}: {narration.sentence(loop[number], shorter_texts.get(number))}",
        )
        for position, number in enumerate(telling[:MAX_REPEATING_STEPS])
    ]


def describe_cluster_sizes(judgement: SuiteData[Any]) -> str:
    """Return a phrase such as "3-5 servers". The judgement must have at least one cluster size."""
    smallest, largest = min(judgement.cluster_sizes), max(judgement.cluster_sizes)
    return f"{span(smallest, largest)} {'servers' if largest > 1 else 'server'}"


def statistics_remark(judgement: SuiteData[Any]) -> str:
    labels = {"commits found on disks": "commits checked for durability"}
    statistics = ", ".join(f"{labels.get(name, name)} ({count:,})" for name, count in judgement.statistics.items())
    return statistics and f"Totals for these runs: {statistics}."


def brief_name(part: SkippedPart) -> str:
    """Return the name of a skipped part of the test suite, adding the reason if it is short, such as "interrupted"."""
    return f"{part.name} ({part.detail})" if 0 < len(part.detail) <= MAX_BRIEF_REASON_LENGTH else part.name


def not_covered_summary(judgement: SuiteData[Any], *others: str) -> list[str]:
    """Return the "Not covered" lines of a brief report, or no lines if there is nothing to list.

    They name the first few parts of the suite that were skipped, followed by the items in `others`.
    """
    names = list(dict.fromkeys(map(brief_name, judgement.skipped)))
    if len(names) > MAX_NAMED_PARTS:
        names[MAX_NAMED_PARTS - 1 :] = [f"{len(names) - MAX_NAMED_PARTS + 1} other items, which --verbose lists"]
    names += others
    if len(names) > 1:
        return ["Not covered:", *(f"  - {name}" for name in names)]
    return [f"Not covered: {name}." for name in names]


def skipped_sections(judgement: SuiteData[Any]) -> list[CoverageSection]:
    rows = [ReportRow("", str(part)) for part in judgement.skipped]
    return [CoverageSection("Not covered", rows)] if rows else []
