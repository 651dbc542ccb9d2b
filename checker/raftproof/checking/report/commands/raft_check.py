"""The report of `raftproof check` and `simulate`, and the files of a counterexample."""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from raftimpl.description import Description
from raftproof.checking.engine import Counterexample, ResultData, SimulationData
from raftproof.checking.raft.bounds import ANY, UNCOUNTED, Bounds
from raftproof.checking.raft.coverage.core_branches import Coverage
from raftproof.checking.raft.coverage.result import RaftResult, checked_names, features_outside, uncovered_parts
from raftproof.checking.raft.coverage.situations import SituationCount, count_situations
from raftproof.checking.raft.liveness.continuations import lifted_restrictions, lifting_text
from raftproof.checking.raft.liveness.markov_chain import MAX_EXACT_SERVERS, MAX_TERM_GAP
from raftproof.checking.raft.liveness.recovery_survey import (
    CHAIN_TICKS_PER_TIMEOUT,
    MAX_EXPECTED_TIMEOUTS,
    MAX_EXPECTED_TIMEOUTS_WITH_PAUSES,
    SurveyCounts,
)
from raftproof.checking.raft.longer_runs import LongerRun
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.properties import ABOUT_MAJORITIES
from raftproof.checking.raft.rules_loader import command_for, design_of, design_suffix
from raftproof.checking.raft.stages.differences import Differences, first_differences
from raftproof.checking.raft.walk_runner import RaftSimulation
from raftproof.checking.report import itf_document, result_document
from raftproof.checking.report.commands.waivers import declarations_advice, declarations_document, waivers_text
from raftproof.checking.report.counterexample_file import narrated, recorded
from raftproof.checking.report.counterexample_text import counterexample_text, mermaid
from raftproof.checking.report.coverage import (
    coverage_blocks,
    coverage_document,
    coverage_summary,
    situation_blocks,
)
from raftproof.checking.report.raft_model_narrator import RaftNarrator, forbidding_note, forbidding_text
from raftproof.checking.report.text import result_rows, verdict_paragraph
from raftproof.common.files import write_file
from raftproof.common.report.json_text import json_text
from raftproof.common.report.model import Block, Paragraph, Report, ReportRow, render
from raftproof.common.report.wrapping import abridged, wrapped_list
from raftproof.common.version import __version__
from raftproof.common.wording import counted, listed
from raftproof.narration.html_page import Page, html
from raftproof.narration.records import Narration
from raftproof.narration.svg import svg

NOT_PROVED = (
    "The proof does not cover these rules, because they deviate from the specification. They may be safe, or they may "
    "violate a property in a behaviour that was not explored."
)

NOT_COVERED = "Not covered: "


class SavedCounterexample(NamedTuple):
    """A counterexample as JSON values, and the file to replay, if it was saved."""

    document: dict[str, Any]
    path: Path | None


class ReportOptions(NamedTuple):
    """What a report needs to know about the command line."""

    design: Description
    save: Path | None
    verbose: bool
    title_bounds: str = ""
    """The bounds that the command printed when it started. A short report does not repeat them."""
    differences: Differences | None = None
    """The result of a survey, if the command has made one."""


def result_report(
    result: RaftResult | RaftSimulation, bounds: Bounds | None, options: ReportOptions, suite_rows: Sequence[Block] = ()
) -> Report:
    """Return the report of a result, and save its counterexample. For the suite, `suite_rows` replace the bounds."""
    design = options.design
    if result.counterexample:  # the search may have left the bounds after a deviation
        bounds = Bounds.from_dict(result.bounds)
    found = result.counterexample or result.deviation
    saved = recorded_and_saved(found, Bounds.from_dict(result.bounds), design, options.save) if found else None
    replayable = saved.document if saved and result.counterexample else None
    document = result_document(result, RaftLabels(), replayable) | {"mutant": design.name}
    differences = options.differences or first_differences(result, design)
    document |= declarations_document(design, differences)
    if bounds and (lifted := lifted_restrictions(bounds, checked_names(result))):
        document["lifted"] = lifted
    if isinstance(result, RaftResult):
        document |= {"not_covered": list(result.not_covered), "unchecked_rules": list(result.unchecked_rules)}
        if result.coverage:
            document["coverage"] = coverage_document(result.coverage, situations_of(result, bounds))
    rows = evidence_rows(result, bounds, options, suite_rows)
    report = Report(result.conclusion, document, [rows], ending=[verdict_paragraph(result)])
    if found and saved:
        narration = narrated(found, Bounds.from_dict(result.bounds), design)
        report.add_section(
            counterexample_text(found, narration, options.verbose, is_deviation=not result.counterexample)
        )
        if result.deviation:
            report.document["deviation"] = saved.document
        if result.deviation and not result.longer_run:
            report.add_section(Paragraph(NOT_PROVED))
    report.add_section(*declarations_advice(differences, design))
    if saved and (saved.path or not result.longer_run):  # otherwise the same advice follows the longer run
        report.add_section(*next_steps(saved.path, design))
    if result.longer_run:
        add_longer_run(report, result.longer_run, options)
    return report


def add_longer_run(report: Report, run: LongerRun, options: ReportOptions) -> None:
    """Add a longer run to the text and the JSON document, and save it. A short positive report omits its steps."""
    design = options.design
    saved = recorded_and_saved(run.counterexample, run.bounds, design, options.save)
    report.document |= {"longer_run": saved.document, "exceeds": list(map(str, run.excesses))}
    if options.verbose or not report.conclusion.is_positive:
        narration = narrated(run.counterexample, run.bounds, design)
        report.add_section(*longer_run_blocks(run, narration, options.verbose))
        report.add_section(*next_steps(saved.path, design))
    elif saved.path:
        report.add_section(Paragraph(f"A longer run has {excess_text(run)}."), *next_steps(saved.path, design))
    else:
        report.add_section(Paragraph(f"To see the run with {excess_text(run)}, add --verbose or --save DIR."))


def longer_run_blocks(run: LongerRun, narration: Narration, verbose: bool) -> list[Block]:
    return [
        Paragraph(f"The following run exceeds your bounds: it has {excess_text(run)}."),
        counterexample_text(run.counterexample, narration, verbose, run.only_deviates),
    ]


def excess_text(run: LongerRun) -> str:
    return listed([str(excess) for excess in run.excesses])


def raft_result_text(result: RaftResult, ghost: bool) -> str:
    """Return the report for Python: the rows of `raftproof check --verbose`, and the counterexample or deviation."""
    bounds = Bounds.from_dict(result.bounds)
    options = ReportOptions(result.design, save=None, verbose=True)
    sections: list[list[Block]] = [[verdict_paragraph(result), *evidence_rows(result, bounds, options)]]
    if found := result.counterexample or result.deviation:
        source = next((checked.source for checked in result.properties if checked.name == found.violated), "")
        narration = RaftNarrator(bounds, result.design, ghost=ghost).counterexample(found, source)
        sections.append([counterexample_text(found, narration, is_deviation=not result.counterexample)])
    if run := result.longer_run:
        narration = RaftNarrator(run.bounds, result.design, ghost=ghost).counterexample(run.counterexample, "")
        sections.append(longer_run_blocks(run, narration, verbose=False))
    return render(*sections)


def evidence_rows(
    result: RaftResult | SimulationData, bounds: Bounds | None, options: ReportOptions, suite_rows: Sequence[Block] = ()
) -> list[Block]:
    """Return the rows that say what was checked, and what was not."""
    qualifying = [*(() if bounds else suite_rows), *qualifying_rows(result, bounds, options)]
    rows = result_rows(result, bounds_text(result, bounds, options), qualifying, options.verbose)
    if isinstance(result, RaftResult) and result.coverage:
        rows += coverage_rows(result.coverage, situations_of(result, bounds), bounds, options.verbose)
    if not result.counterexample and result.verdict != "inconclusive":
        parts = (
            result.not_covered if isinstance(result, RaftResult) else uncovered_parts(result, bounds, options.design)
        )
        rows += not_covered_lines(parts, options.verbose)
    return rows


def situations_of(result: ResultData, bounds: Bounds | None) -> list[SituationCount]:
    """Count the situations on the coverage checklist. Only the suite, which has no `bounds`, should reach them all."""
    return [] if bounds else count_situations(result.covered)


def deviation_notice(result: ResultData, design: Description) -> str:
    """Return the lines that explain a forbidden step while the check goes on: the step, its guard and its rule."""
    assert result.deviation is not None
    narration = narrated(result.deviation, Bounds.from_dict(result.bounds), design)
    sentences = [
        *(
            f"{forbidding_text(note, len(narration.steps))}: s{step.lane} {step.text}."
            for step in narration.steps[-1:]
            if (note := forbidding_note(step))
        ),
        narration.explanation,
        *(line for line in (narration.cause.changed_rules if narration.cause else ()) if not line.startswith(" ")),
        "The check goes on to look for a violation. Ctrl-C shows all steps.",
    ]
    return render([Paragraph(sentence, " " * 6) for sentence in sentences])


def bounds_text(result: ResultData | SimulationData, bounds: Bounds | None, options: ReportOptions) -> str:
    """Return the bounds of a result in words, or no text if the command's title has just shown them."""
    if bounds is None:
        return ""
    words = bounds.in_words() + design_suffix(options.design)
    has_scrolled = options.verbose or (isinstance(result, ResultData) and result.cases > 1)  # each case prints a line
    return "" if words == options.title_bounds and not has_scrolled else words


def qualifying_rows(
    result: ResultData | SimulationData, bounds: Bounds | None, options: ReportOptions
) -> Iterator[ReportRow]:
    """Yield the rows that change the meaning of the verdict in ways that the bounds do not show."""
    if bounds and isinstance(result, RaftResult):
        yield ReportRow("note", beyond_request_text(result, bounds))
    yield ReportRow("omitted", listed(options.design.omitted_names) if options.design.omits else "")
    if not result.counterexample:
        yield ReportRow("waived", waivers_text(options.design, options.verbose))
    if bounds and bounds.has_custom_quorums:
        yield ReportRow("skipped", f"{listed(sorted(ABOUT_MAJORITIES))}, because these properties assume majorities")
    if bounds and (result.counterexample or not options.title_bounds):  # otherwise the title has just said this
        yield ReportRow("note", lifting_text(bounds, checked_names(result), options.design))
    if isinstance(result, ResultData) and result.counts and not result.counterexample:
        counts = SurveyCounts(**result.counts)
        yield ReportRow("recovery", recovery_text(counts) if options.verbose else recovery_summary(counts))


def beyond_request_text(result: RaftResult, bounds: Bounds) -> str:
    """Return how a verdict goes beyond the numbers that the user has asked for, or no text."""
    events = [nouns[1] for name, nouns in UNCOUNTED.items() if getattr(bounds, name) not in (0, ANY)]
    if events and result.covers_any_number and result.verdict == "holds":
        return f"the verdict also covers any number of {listed(events)}"
    return ""


def coverage_rows(
    coverage: Coverage, situations: Sequence[SituationCount], bounds: Bounds | None, verbose: bool
) -> list[Block]:
    if not verbose:
        return coverage_summary(coverage, situations, omits_features=bool(bounds and features_outside(bounds)))
    advice = "larger bounds or the default suite" if bounds else "larger bounds"
    return [*coverage_blocks(coverage, advice), *situation_blocks(situations)]


def not_covered_lines(parts: Sequence[str], verbose: bool) -> list[str]:
    if verbose:
        return wrapped_list([*parts[:-1], f"{parts[-1]}."], ",", NOT_COVERED)
    return abridged(parts, NOT_COVERED, " (see --verbose).")


def recovery_summary(counts: SurveyCounts) -> str:
    if not counts.exact_cases:
        return f"{counted(counts.sampled_cases, 'fault scenario')} checked by random runs"
    exact = counted(counts.exact_cases, "fault scenario")
    return f"{exact} checked exhaustively, {counts.sampled_cases:,} more by random runs"


def recovery_text(counts: SurveyCounts) -> str:
    """Return the limits of the property Recovery, and how many of its cases were exact or only sampled."""
    lines = [
        f"writes must resume under lasting faults within {MAX_EXPECTED_TIMEOUTS} election timeouts on average "
        f"({MAX_EXPECTED_TIMEOUTS_WITH_PAUSES} if processes pause). The faults began in "
        f"{counted(counts.start_states, 'state')}, one for each kind of state:"
    ]
    if counts.exact_cases:
        lines.append(
            f"{counted(counts.exact_cases, 'case')} with up to {MAX_EXACT_SERVERS} servers decided exactly, for "
            f"{CHAIN_TICKS_PER_TIMEOUT} heartbeats per timeout and terms at most {MAX_TERM_GAP} apart;"
        )
    oversized = f", including {counts.oversized_chains:,} too large to decide" if counts.oversized_chains else ""
    return "\n".join([*lines, f"{counted(counts.sampled_cases, 'case')} only sampled by random runs{oversized}"])


def next_steps(path: Path | None, design: Description) -> list[Block]:
    """Return how to open and replay a counterexample. The lines are not wrapped, because users copy them."""
    if path is None:
        return [Paragraph("Add --save DIR to get a picture, and a file that you can replay.")]
    replay = command_for(design_of(design.location), "replay", str(path))  # the file names the mutant
    return [f"To see it: open {path.with_suffix('.html')}", f"To repeat it: {replay}"]


def recorded_and_saved(
    found: Counterexample, bounds: Bounds, design: Description, directory: Path | None
) -> SavedCounterexample:
    """Record a counterexample. With a directory, write NAME.json (to replay), .html, .svg, .itf.json and .mmd there."""
    document = recorded(found, bounds, design, __version__)
    if directory is None:
        return SavedCounterexample(document, None)
    stem = directory / file_stem(f"{design.name or ''} {found.violated}")
    path = Path(f"{stem}.json")
    write_file(path, json_text(document))
    save_pictures(found, narrated(found, bounds, design), stem)
    return SavedCounterexample(document, path)


def file_stem(title: str) -> str:
    return re.sub(r"[^a-z0-9]+", "-", title.lower()).strip("-") or "counterexample"


def save_pictures(found: Counterexample, narration: Narration, stem: Path) -> None:
    """Write a counterexample as STEM.html, .svg, .itf.json and .mmd."""
    write_file(Path(f"{stem}.html"), html(Page(narration)))
    write_file(Path(f"{stem}.svg"), svg(narration))
    write_file(Path(f"{stem}.itf.json"), json_text(itf_document(found, narration)))
    write_file(Path(f"{stem}.mmd"), mermaid(found, narration))
