"""Reports of `raftproof check`, `simulate` and `mutants`, with their counterexamples."""

import re
import shlex
from pathlib import Path
from typing import Any

import typer

from raftcheck.cli.output import json_text, write_file, write_json
from raftcheck.explore import Counterexample, Result, Simulation
from raftcheck.pages.page import html
from raftcheck.pages.raft import RaftNarrator
from raftcheck.raft.bounds import Bounds
from raftcheck.raft.counterexample import recorded
from raftcheck.raft.labels import RaftLabels
from raftcheck.raft.rules import split_name, variant_options, variant_text
from raftcheck.report import counterexample_text, itf_document, mermaid, result_document, result_text
from raftcheck.version import __version__

LABELS = RaftLabels()


def report(
    result: Result | Simulation, bounds: Bounds, mutant: str | None, json: str | None, save: Path | None
) -> None:
    """Save the counterexample, write the JSON document, and print the result, as the options say."""
    found = result.counterexample
    document, saved = recorded_and_saved(found, bounds, mutant, save) if found else (None, None)
    write_json({**result_document(result, LABELS, document), "mutant": mutant}, json)
    if json == "-":
        return
    typer.echo(result_text(result, bounds.in_words() + variant_text(mutant)))
    if found:
        _, rules = split_name(mutant)
        command = ["raftproof", "replay", str(saved), *variant_options(rules)]
        repeat = shlex.join(command) if saved else "give --save DIR for a file to replay"
        see = f"To see it: open {saved.with_suffix('.html')}\n" if saved else ""
        typer.echo(f"\n{counterexample_text(found, LABELS)}\n\n{see}To repeat it: {repeat}")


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
