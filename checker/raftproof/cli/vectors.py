"""`raftproof vectors`: a small set of server steps that covers the core, for tests of other programs."""

from pathlib import Path
from typing import Annotated, Any

import typer

from raftproof.cli import options as o
from raftproof.cli.bounds import with_bounds
from raftproof.cli.output import json_lines, progress_on_stderr, require_writable, write_or_print
from raftproof.conformance.vectors.document import lines
from raftproof.conformance.vectors.selection import select
from raftproof.conformance.vectors.transitions import transitions
from raftproof.raft.bounds import Bounds
from raftproof.version import __version__


@with_bounds({"batch": 1}, without=("torn_steps", "network", "lossy"))
def vectors(
    candidates: o.CandidatesOption = None,
    output: Annotated[Path | None, o.option("File for the vectors, instead of stdout.", "FILE")] = None,
    **limits: Any,
) -> int:
    """Write test vectors: a few steps of a server that cover the core.

    They cover every branch, every combination of branches in a function, every kind of input in every role, and every
    known bug (see raftproof mutants), as far as any step within the bounds does.

    All steps within the bounds are executed. Each vector is a line of JSON: the state before, the input, the state
    after, and the outputs in order (docs/guides/vectors.md). The set is small, but not always the smallest. The first
    line lists the parts of the core that no step reaches.

    Exit codes: 0 done, 2 invalid arguments, such as bounds that are too large to explore.

    \b
    Examples:
      raftproof vectors > vectors.jsonl
      raftproof vectors --servers 2 --crashes 1 --reads 1 --heartbeats 1 --forwarding --output vectors.jsonl
    """
    require_writable(output)
    bounds = Bounds(**limits, candidates=o.candidates(candidates))
    with progress_on_stderr("vectors") as progress:
        taken = transitions(bounds, progress)
    selection = select(bounds, taken)
    source = f"raftproof {__version__} vectors: {bounds.in_words()}"
    header, *found = lines(selection, bounds, len(taken), source)
    write_or_print(json_lines([header, *found]), output)
    covered = "{branches_reached} branches, {paths} paths, {situations} situations".format(**header)
    known_bugs = f"{len(selection.bugs)} known bugs of {len(taken):,} transitions"
    typer.echo(f"{len(found)} vectors cover the {covered} and {known_bugs}", err=True)
    return 0
