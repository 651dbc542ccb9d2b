"""Reports of `raftproof check`, `simulate` and `mutants`, with their counterexamples."""

import re
import shlex
import textwrap
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import typer

from raftproof.cli.output import json_text, write_json
from raftproof.engine import Counterexample, Result, Simulation
from raftproof.files import write_file
from raftproof.raft.bounds import Bounds
from raftproof.raft.coverage import DIFFERS, Coverage, coverage_of
from raftproof.raft.labels import RaftLabels
from raftproof.raft.rules import split_name, variant_named, variant_options, variant_text
from raftproof.report import counterexample_text, itf_document, mermaid, result_document, result_text
from raftproof.report.counterexample_file import recorded
from raftproof.report.web.page import html
from raftproof.report.web.raft import RaftNarrator
from raftproof.version import __version__

LABELS = RaftLabels()

MAX_LINE_LENGTH = 110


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
    document, saved = recorded_and_saved(found, bounds, mutant, save) if found and bounds else (None, None)
    fields = {**result_document(result, LABELS, document), "mutant": mutant, **(more_fields or {})}
    words = bounds.in_words() if bounds else "those of each exploration above (--list has them in full)"
    lines = [result_text(result, words + variant_text(mutant))]
    if coverage:
        fields["coverage"] = coverage._asdict() | {"gaps": [gap._asdict() for gap in coverage.gaps]}
        lines += coverage_lines(coverage, "larger bounds, or none for the suite" if bounds else "larger bounds")
    write_json(fields, json)
    if json == "-":
        return
    typer.echo("\n".join(lines))
    if found:
        _, rules = split_name(mutant)
        command = ["raftproof", "replay", str(saved), *variant_options(rules)]
        repeat = shlex.join(command) if saved else "give --save DIR for a file to replay"
        see = f"To see it: open {saved.with_suffix('.html')}\n" if saved else ""
        typer.echo(f"\n{counterexample_text(found, LABELS)}\n\n{see}To repeat it: {repeat}")


def unchecked_rules(result: Result, coverage: Coverage | None) -> str | None:
    """Return a warning if the verdict says nothing about the changed rules, or about a part of them."""
    if any(each.name == DIFFERS and each.verdict == "missing" for each in result.properties):
        return "no explored step differs from Raft's: the changed rules were not checked"
    own = dict.fromkeys(gap.rule for gap in (coverage.gaps if coverage else ()) if gap.is_own)
    return f"changed code never ran, and was not checked, in {', '.join(own)}" if own else None


def coverage_lines(coverage: Coverage, other_advice: str) -> Iterator[str]:
    """Yield the parts that never ran, grouped by the options that lead there."""
    yield (
        f"  coverage  {coverage.rules_run} of {coverage.rules} rules ran, "
        f"{coverage.statements_run} of {coverage.statements} statements"
        + ("; these rules and branches (rule:line) never did:" if coverage.gaps else ", and every branch")
    )
    for options in sorted({gap.options for gap in coverage.gaps}, key=lambda options: (not options, options)):
        gaps = [gap for gap in coverage.gaps if gap.options == options]
        names = ", ".join(gap.rule if gap.is_whole_rule else f"{gap.rule}:{gap.line}" for gap in gaps)
        yield f"    try {options or other_advice}"
        yield textwrap.fill(names, MAX_LINE_LENGTH, initial_indent=" " * 6, subsequent_indent=" " * 6)


def recorded_and_saved(
    found: Counterexample, bounds: Bounds, mutant: str | None, folder: Path | None
) -> tuple[dict[str, Any], Path | None]:
    """Return a counterexample as JSON values, and its file.

    In the folder, if there is one, write NAME.json (to replay), NAME.html, NAME.itf.json and NAME.mmd.
    """
    document = recorded(found, bounds, mutant, __version__)
    if folder is None:
        return document, None
    name = re.sub(r"[^a-z0-9]+", "-", f"{mutant or ''} {found.violated}".lower()).strip("-")
    path = folder / f"{name}.json"
    write_file(path, json_text(document))
    write_file(folder / f"{name}.itf.json", json_text(itf_document(found, LABELS)))
    write_file(folder / f"{name}.mmd", mermaid(found, LABELS))
    write_file(folder / f"{name}.html", html(RaftNarrator(bounds, mutant, found.violated).report(found)))
    return document, path
