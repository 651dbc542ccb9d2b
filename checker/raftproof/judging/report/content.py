"""The content of a findings report, independent of the judge and the output format."""

import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from string import ascii_lowercase
from typing import Any, NamedTuple

import msgspec

from raftproof.common.report.junit import JunitCase
from raftproof.common.report.model import ReportRow
from raftproof.common.wording import span
from raftproof.judging.findings.merging import AnyReproduction, Finding, R
from raftproof.judging.findings.suite_judgement import SkippedPart, SuiteJudgement
from raftproof.narration.records import Narration

PAGE_NAME = "report.html"

MAX_NAMED_PARTS = 4
MAX_BRIEF_REASON_LENGTH = 26


class SourceExcerpt(NamedTuple):
    """Source lines by their numbers. The lines before `first_marked` are only context."""

    caption: str
    lines: Mapping[int, str]
    first_marked: int


class SourceListing(NamedTuple):
    """The details about one source file. They are too long for the terminal, so only the HTML page shows them."""

    summary: str
    facts: Sequence[ReportRow]
    excerpts: Sequence[SourceExcerpt]


class CoverageSection(NamedTuple):
    """A part of the answer to "what was tested?"."""

    title: str
    facts: list[ReportRow]
    remark: str = ""
    listings: Sequence[SourceListing] = ()


@dataclass(frozen=True)
class ShownReproduction:
    """One way to a finding.

    Attributes:
        title: Its symptom, in a few words.
        summary: One line, for a reproduction that is only a variant.
        size: Such as "12 steps".
        narration: Its steps, which the terminal and the page both show, with the same numbers.
        traceback: For a failure, the lines of its traceback.
        saved: The content of its file, which `--replay` takes.
        command: Repeats it, if it has no file.
        details: Its fields in JSON, besides those that all judges have.
    """

    found: AnyReproduction
    title: str
    reason: str
    summary: str
    size: str
    rows: Sequence[ReportRow]
    narration: Narration | None = None
    traceback: Sequence[str] = ()
    saved: msgspec.Struct | None = None
    command: str = ""
    details: Mapping[str, Any] = field(default_factory=dict)

    @property
    def sentences(self) -> list[str]:
        """The steps in words. The first `narration.skipped` steps of a very long narration are missing."""
        return [self.narration.sentence(step) for step in self.narration.steps] if self.narration else []

    @property
    def outline(self) -> str:
        """The cause and the size, for a list of findings."""
        guards = ", ".join(sorted(self.found.guards)) if self.found.symptom.kind == "safety" else ""
        return f"cause: {guards}; {self.size}" if guards else self.size

    def file_name(self, label: str) -> str:
        requirement = re.sub(r"[^a-z0-9]+", "-", self.found.symptom.requirement.lower()).strip("-")
        return f"finding-{label}-{requirement[:60]}.json"


class ShownFinding(NamedTuple):
    """A finding. Its reproductions have names: "1" for the main one, then "1b", "1c"."""

    number: int
    reproductions: dict[str, ShownReproduction]

    @property
    def main(self) -> ShownReproduction:
        return self.reproductions[str(self.number)]

    @property
    def variants(self) -> list[tuple[str, ShownReproduction]]:
        return list(self.reproductions.items())[1:]

    @property
    def kind(self) -> str:
        return self.main.found.symptom.kind


def shown_findings(findings: Sequence[Finding[R]], show: Callable[[R], ShownReproduction]) -> list[ShownFinding]:
    suffixes = ["", *ascii_lowercase[1:]]
    return [
        ShownFinding(number, {f"{number}{s}": show(r) for s, r in zip(suffixes, each.reproductions, strict=False)})
        for number, each in enumerate(findings, 1)
    ]


@dataclass(frozen=True)
class FindingsReport:
    """A judgement in words.

    Attributes:
        command: The command line that has given it, without options.
        overview: A few sentences that replace the `sections` in a brief report.
        self_check: A sentence on the self-check, and rows on the questions that it has not passed.
        notes: What has become of the known and the saved findings. Even a brief report shows these sections.
        obsolete_files: The saved findings of earlier runs that may be deleted. None for a judge that does not replay
            them, whose report replaces the earlier one.
        checks: The tests for JUnit XML, besides the verdict, the findings and the things skipped.
        details: Its fields in JSON, besides those that all judges have.
    """

    judgement: SuiteJudgement[Any]
    command: Sequence[str]
    findings: Sequence[ShownFinding]
    sections: Sequence[CoverageSection]
    overview: Sequence[str] = ()
    self_check: tuple[str, Sequence[ReportRow]] | None = None
    notes: Sequence[CoverageSection] = ()
    obsolete_files: Sequence[Path] | None = None
    checks: Sequence[JunitCase] = ()
    details: Mapping[str, Any] = field(default_factory=dict)

    def replay_command(self, file: Path | str) -> str:
        return shlex.join([*self.command, "--replay", str(file)])


def describe_cluster_sizes(judgement: SuiteJudgement[Any]) -> str:
    """Return a phrase such as "3-5 servers". The judgement must have at least one cluster size."""
    smallest, largest = min(judgement.cluster_sizes), max(judgement.cluster_sizes)
    return f"{span(smallest, largest)} {'servers' if largest > 1 else 'server'}"


def statistics_remark(judgement: SuiteJudgement[Any]) -> str:
    labels = {"commits found on disks": "commits checked for durability"}
    statistics = ", ".join(f"{labels.get(name, name)} ({count:,})" for name, count in judgement.statistics.items())
    return statistics and f"Totals for these runs: {statistics}."


def brief_name(part: SkippedPart) -> str:
    """Return the name of a skipped part, with its reason if that is short, such as "interrupted"."""
    return f"{part.name} ({part.detail})" if 0 < len(part.detail) <= MAX_BRIEF_REASON_LENGTH else part.name


def not_covered_summary(judgement: SuiteJudgement[Any], *others: str) -> list[str]:
    """Return the lines that list the first few skipped parts and the `others`; none if nothing was skipped."""
    names = list(dict.fromkeys(map(brief_name, judgement.skipped)))
    if len(names) > MAX_NAMED_PARTS:
        names[MAX_NAMED_PARTS - 1 :] = [f"{len(names) - MAX_NAMED_PARTS + 1} other items, which --verbose lists"]
    names += others
    if len(names) > 1:
        return ["Not covered:", *(f"  - {name}" for name in names)]
    return [f"Not covered: {name}." for name in names]


def skipped_sections(judgement: SuiteJudgement[Any]) -> list[CoverageSection]:
    rows = [ReportRow("", str(part)) for part in judgement.skipped]
    return [CoverageSection("Not covered", rows)] if rows else []
