"""Prints and saves the results of `raftproof check`, `simulate` and `mutants`."""

import re
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

import typer

from raftproof.cli.output import json_text, write_json
from raftproof.engine import Counterexample, Result, Simulation
from raftproof.files import write_file
from raftproof.raft.bounds import Bounds
from raftproof.raft.coverage import coverage_of
from raftproof.raft.labels import RaftLabels
from raftproof.raft.rules import split_name, variant_named, variant_options, variant_text
from raftproof.report import itf_document, result_document, result_text
from raftproof.report.counterexample_file import narrated, recorded
from raftproof.report.coverage import coverage_document, coverage_lines, unchecked_rules
from raftproof.report.steps_text import counterexample_text, mermaid
from raftproof.report.svg import svg
from raftproof.report.web.page import Page, html
from raftproof.version import __version__

LABELS = RaftLabels()


class SavedCounterexample(NamedTuple):
    """A counterexample as JSON values, and the file to replay, if it was saved."""

    document: dict[str, Any]
    path: Path | None


def report(
    result: Result | Simulation,
    bounds: Bounds | None,
    mutant: str | None,
    json: str | None,
    save: Path | None,
    more_fields: dict[str, Any] | None = None,
) -> None:
    """Save the counterexample, write the JSON document, and print the result. Without bounds, it is the suite's."""
    coverage = None
    if isinstance(result, Result):
        if result.complete and result.arcs:
            coverage = coverage_of(result.arcs, variant_named(mutant), bounds)
        # The coverage of the source says more than the unused inputs.
        result = replace(result, unused=None, warning=unchecked_rules(result, coverage) or result.warning)
    found = result.counterexample
    saved = recorded_and_saved(found, bounds, mutant, save) if found and bounds else None

    fields = result_document(result, LABELS, saved.document if saved else None)
    fields |= {"mutant": mutant, **(more_fields or {})}
    if coverage:
        fields["coverage"] = coverage_document(coverage)
    write_json(fields, json)
    if json == "-":
        return

    words = bounds.in_words() if bounds else "those of each exploration above (--list has them in full)"
    typer.echo(result_text(result, words + variant_text(mutant)))
    if coverage:
        advice = "larger bounds, or none for the suite" if bounds else "larger bounds"
        typer.echo("\n".join(coverage_lines(coverage, advice)))
    if found and bounds and saved:
        print_counterexample(found, bounds, mutant, saved.path)


def print_counterexample(found: Counterexample, bounds: Bounds, mutant: str | None, path: Path | None) -> None:
    """Print a counterexample, and what to do with its file. Paths and commands are not wrapped: they get copied."""
    typer.echo(f"\n{counterexample_text(found, narrated(found, bounds, mutant))}\n")
    if path is None:
        typer.echo("For a picture, and a file to replay with all details, give --save DIR.")
        return
    _, rules = split_name(mutant)
    typer.echo(f"To see it: open {path.with_suffix('.html')}")
    typer.echo(f"To repeat it: {shlex.join(['raftproof', 'replay', str(path), *variant_options(rules)])}")


def recorded_and_saved(
    found: Counterexample, bounds: Bounds, mutant: str | None, folder: Path | None
) -> SavedCounterexample:
    """Record a counterexample. With a folder, write NAME.json (to replay), .html, .svg, .itf.json and .mmd there."""
    document = recorded(found, bounds, mutant, __version__)
    if folder is None:
        return SavedCounterexample(document, None)
    name = re.sub(r"[^a-z0-9]+", "-", f"{mutant or ''} {found.violated}".lower()).strip("-")
    narration = narrated(found, bounds, mutant)
    path = folder / f"{name}.json"
    write_file(path, json_text(document))
    write_file(folder / f"{name}.html", html(Page(narration)))
    write_file(folder / f"{name}.svg", svg(narration))
    write_file(folder / f"{name}.itf.json", json_text(itf_document(found, narration)))
    write_file(folder / f"{name}.mmd", mermaid(found, narration))
    return SavedCounterexample(document, path)
