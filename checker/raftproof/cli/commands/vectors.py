"""`raftproof vectors`: a small set of server steps that covers the core, for tests of other programs."""

from pathlib import Path
from typing import Annotated, Any

import typer

from raftproof.cli import options as o
from raftproof.cli.bounds import parse_bounds, with_bounds
from raftproof.cli.exits import SUCCESS
from raftproof.cli.output import write_or_print
from raftproof.cli.progress import progress_on_stderr
from raftproof.conformance.vectors.document import lines
from raftproof.conformance.vectors.selection import select
from raftproof.conformance.vectors.transitions import transitions
from raftproof.files import require_writable
from raftproof.report.commands.json_text import json_lines
from raftproof.version import __version__


@with_bounds({"batch": 1}, without=("torn_steps", "network", "lossy", "election_rule", "commit_rule"))
def vectors(
    candidates: o.CandidatesOption = None,
    output: Annotated[Path | None, o.OUTPUT.option("FILE", "Write to this file, not to stdout.")] = None,
    **bound_options: Any,
) -> int:
    """Write test vectors: a few steps of a server that cover the core.

    Each vector is a line of JSON: the state before, the input, the state after, and the outputs in order. Use them in
    the unit tests of your implementation; see docs/guides/vectors.md.

    All steps within the bounds are executed. The chosen ones cover every branch, every combination of branches in a
    function, every kind of input in every role, and every known bug of `raftproof mutants`, as far as any step does.
    The set is small, but not always the smallest. The first line lists the parts of the core that no step reaches.

    Exit codes:
      0  done
      2  invalid options, such as bounds that are too large to explore

    Examples:
      raftproof vectors > vectors.jsonl
      raftproof vectors --servers 2 --crashes 1 --reads 1 --heartbeats 1 --output vectors.jsonl
    """
    require_writable(output)
    bounds = parse_bounds(bound_options, candidates=o.parse_candidates(candidates))
    with progress_on_stderr("vectors") as progress:
        taken = transitions(bounds, progress)
    selection = select(bounds, taken)
    source = f"raftproof {__version__} vectors: {bounds.in_words()}"
    header, *found = lines(selection, bounds, len(taken), source)
    write_or_print(json_lines([header, *found]), output)
    covered = "{branches_reached} branches, {paths} paths, {situations} situations".format(**header)
    known_bugs = f"{len(selection.bugs)} known bugs of {len(taken):,} transitions"
    typer.echo(f"{len(found)} vectors cover the {covered} and {known_bugs}", err=True)
    return SUCCESS
