"""The report of `raftproof check` and `simulate`, and the files of a counterexample."""

import re
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from raftproof.engine import Counterexample, Result, Simulation
from raftproof.files import write_file
from raftproof.raft.bounds import Bounds
from raftproof.raft.coverage.situations import count_situations
from raftproof.raft.coverage.source import coverage_of
from raftproof.raft.labels import RaftLabels
from raftproof.raft.process import has_fixed_members
from raftproof.raft.properties.continuations import lifted_restrictions, lifting_text
from raftproof.raft.recovery.chain import MAX_EXACT_SERVERS, MAX_TERM_GAP
from raftproof.raft.recovery.survey import (
    CHAIN_TICKS_PER_TIMEOUT,
    MAX_EXPECTED_TIMEOUTS,
    MAX_EXPECTED_TIMEOUTS_WITH_PAUSES,
    SurveyCounts,
)
from raftproof.raft.rules import split_name, variant_named, variant_options, variant_text
from raftproof.report import itf_document, result_document, result_text
from raftproof.report.counterexample_file import narrated, recorded
from raftproof.report.coverage import coverage_document, coverage_lines, situation_lines, unchecked_rules
from raftproof.report.json_text import json_text
from raftproof.report.narration.records import Narration
from raftproof.report.steps_text import counterexample_text, mermaid
from raftproof.report.svg import svg
from raftproof.report.text import row
from raftproof.report.web.page import Page, html
from raftproof.report.wrapping import wrapped
from raftproof.version import __version__
from raftproof.wording import counted

SUITE_BOUNDS = "those of each exploration above (--list has them in full)"

FIXED_MEMBERS = "fixed: these rules refuse to change the voters, so no change was explored"

NOT_PROVED = (
    "The proof does not cover these rules: it is about the specification, which they leave. They may be safe, or "
    "violate a property in a behaviour that was not tried."
)


class SavedCounterexample(NamedTuple):
    """A counterexample as JSON values, and the file to replay, if it was saved."""

    document: dict[str, Any]
    path: Path | None


class ResultReport(NamedTuple):
    """The report of a result, as JSON values and as text."""

    document: dict[str, Any]
    text: str


def result_report(
    result: Result | Simulation, bounds: Bounds | None, variant: str | None, directory: Path | None
) -> ResultReport:
    """Return the report of a result, and save its counterexample in `directory`. Without bounds, it is the suite's."""
    coverage = None
    if isinstance(result, Result):
        if result.complete and result.arcs:  # after an early end, a rule that never ran would mean nothing
            coverage = coverage_of(result.arcs, variant_named(variant), bounds)
        # The coverage of the source says more than the unused inputs.
        result = replace(result, unused=None, warning=unchecked_rules(result, coverage) or result.warning)
    if result.counterexample:  # the search may have left the bounds after a deviation
        bounds = Bounds.from_dict(result.bounds)
    rows = row("members", FIXED_MEMBERS) if has_fixed_members(variant_named(variant)) else []
    # A counterexample stays within the exact bounds, which replay needs.
    by_terms = isinstance(result, Result) and result.by_rounds and not result.counterexample
    words = bounds.in_words(by_terms) if bounds else SUITE_BOUNDS
    checked = [result.counterexample.violated] if result.counterexample else [each.name for each in result.properties]
    lifted = lifted_restrictions(bounds, checked) if bounds else None
    rows += row("note", lifting_text(bounds, checked)) if bounds else []
    counts = SurveyCounts(**result.counts) if isinstance(result, Result) and result.counts else None
    rows += row("recovery", recovery_text(counts)) if counts and not result.counterexample else []
    has_tour = isinstance(result, Result) and result.has_tour  # that verdict does not claim every behaviour anyway
    condition = "but Recovery was partly sampled" if counts and not has_tour else ""
    if lifted and "cut" in lifted["bounds"]:
        condition = "provided that the cut links heal"
    lines = [result_text(result, words + variant_text(variant), rows, condition)]
    document = result_document(replace(result, counterexample=None), RaftLabels()) | {"mutant": variant}
    if lifted:
        document["lifted"] = lifted
    if coverage and isinstance(result, Result):
        situations = [] if bounds else count_situations(result.covered)
        document["coverage"] = coverage_document(coverage, situations)
        lines += coverage_lines(coverage, "larger bounds, or none for the suite" if bounds else "larger bounds")
        lines += situation_lines(situations)
    if found := result.counterexample or result.deviation:
        within = Bounds.from_dict(result.bounds)
        saved = recorded_and_saved(found, within, variant, directory)
        document["deviation" if result.deviation else "counterexample"] = saved.document
        lines += ["", counterexample_text(found, narrated(found, within, variant)), ""]
        if result.deviation:
            lines += [*wrapped(NOT_PROVED), ""]
        lines += next_steps(saved.path, variant)
    return ResultReport(document, "\n".join(lines))


def recovery_text(counts: SurveyCounts) -> str:
    """Return the limits of the property Recovery, and how many of its cases were exact or only sampled."""
    lines = [
        f"writes must resume under lasting faults within {MAX_EXPECTED_TIMEOUTS} election timeouts on average "
        f"({MAX_EXPECTED_TIMEOUTS_WITH_PAUSES} if processes pause). Faults began in "
        f"{counted(counts.start_states, 'state')}, one of each kind:"
    ]
    if counts.exact_cases:
        lines.append(
            f"{counted(counts.exact_cases, 'case')} with up to {MAX_EXACT_SERVERS} servers decided exactly, for "
            f"{CHAIN_TICKS_PER_TIMEOUT} heartbeats per timeout and terms at most {MAX_TERM_GAP} apart;"
        )
    oversized = f", including {counts.oversized_chains:,} too large to decide" if counts.oversized_chains else ""
    return "\n".join([*lines, f"{counted(counts.sampled_cases, 'case')} only sampled by random runs{oversized}"])


def next_steps(path: Path | None, variant: str | None) -> list[str]:
    """Return what to do with the file of a counterexample. Paths and commands are not wrapped: they get copied."""
    if path is None:
        return ["For a picture, and a file to replay with all details, give --save DIR."]
    _, rules = split_name(variant)
    replay = shlex.join(["raftproof", "replay", str(path), *variant_options(rules)])
    return [f"To see it: open {path.with_suffix('.html')}", f"To repeat it: {replay}"]


def recorded_and_saved(
    found: Counterexample, bounds: Bounds, variant: str | None, directory: Path | None
) -> SavedCounterexample:
    """Record a counterexample. With a directory, write NAME.json (to replay), .html, .svg, .itf.json and .mmd there."""
    document = recorded(found, bounds, variant, __version__)
    if directory is None:
        return SavedCounterexample(document, None)
    stem = directory / file_stem(f"{variant or ''} {found.violated}")
    path = Path(f"{stem}.json")
    write_file(path, json_text(document))
    save_pictures(found, narrated(found, bounds, variant), stem)
    return SavedCounterexample(document, path)


def file_stem(title: str) -> str:
    return re.sub(r"[^a-z0-9]+", "-", title.lower()).strip("-") or "counterexample"


def save_pictures(found: Counterexample, narration: Narration, stem: Path) -> None:
    """Write a counterexample as STEM.html, .svg, .itf.json and .mmd."""
    write_file(Path(f"{stem}.html"), html(Page(narration)))
    write_file(Path(f"{stem}.svg"), svg(narration))
    write_file(Path(f"{stem}.itf.json"), json_text(itf_document(found, narration)))
    write_file(Path(f"{stem}.mmd"), mermaid(found, narration))
