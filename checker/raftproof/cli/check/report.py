"""The report of `raftproof check` and `simulate`, and the files of a counterexample."""

import re
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from raftproof.engine import Counterexample, Result, Simulation
from raftproof.files import write_file
from raftproof.raft.bounds import Bounds
from raftproof.raft.coverage import coverage_of
from raftproof.raft.labels import RaftLabels
from raftproof.raft.mutants import MUTANTS, Mutant
from raftproof.raft.rules import split_name, variant_named, variant_options, variant_text
from raftproof.report import itf_document, result_document, result_text
from raftproof.report.counterexample_file import narrated, recorded
from raftproof.report.coverage import coverage_document, coverage_lines, unchecked_rules
from raftproof.report.json_text import json_text
from raftproof.report.narration.records import Narration
from raftproof.report.steps_text import counterexample_text, mermaid
from raftproof.report.svg import svg
from raftproof.report.web.page import Page, html
from raftproof.version import __version__
from raftspec.properties import REFINES_THE_SPECIFICATION

SUITE_BOUNDS = "those of each exploration above (--list has them in full)"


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
    found = result.counterexample
    saved = recorded_and_saved(found, bounds, variant, directory) if found and bounds else None

    document = result_document(result, RaftLabels(), saved.document if saved else None)
    document["mutant"] = variant
    words = bounds.in_words() if bounds else SUITE_BOUNDS
    lines = [result_text(result, words + variant_text(variant))]
    if coverage:
        document["coverage"] = coverage_document(coverage)
        lines += coverage_lines(coverage, "larger bounds, or none for the suite" if bounds else "larger bounds")
    if found and bounds and saved:
        lines += ["", counterexample_text(found, narrated(found, bounds, variant)), ""]
        if mutant := mutant_with_more_to_show(found, variant):
            lines += [f"This mutant goes on to violate {mutant.violates}. To see how:", f"  {command_for(mutant)}", ""]
        lines += next_steps(saved.path, variant)
    return ResultReport(document, "\n".join(lines))


def mutant_with_more_to_show(found: Counterexample | None, variant: str | None) -> Mutant | None:
    """Return the mutant if the counterexample ends at its first forbidden step, before the violation that follows."""
    mutant = MUTANTS.get(variant or "")
    if found is None or mutant is None or found.violated != REFINES_THE_SPECIFICATION.name:
        return None
    return None if mutant.violates in (None, found.violated) else mutant


def command_for(mutant: Mutant) -> str:
    """Return the command that finds the violation for which a mutant is known."""
    only = file_stem(mutant.violates or "")
    return f"raftproof check --mutant {mutant.name} --property {only} {mutant.bounds.as_options()}"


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
