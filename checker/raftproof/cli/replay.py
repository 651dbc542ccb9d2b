"""`raftproof replay`: execute a saved counterexample again."""

from pathlib import Path
from typing import Annotated

import typer

from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES
from raftproof.raft.bounds import Bounds
from raftproof.raft.labels import RaftLabels
from raftproof.raft.rules import variant_text
from raftproof.report import counterexample_file, counterexample_text


def replay(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="A counterexample of check, simulate or mutants.")],
    rules: o.RulesOption = None,
) -> int:
    """Execute a saved counterexample again.

    Exit codes: 0 the property is no longer violated, 1 it still is, 2 invalid file, 3 the behaviour is no longer
    possible.
    """
    read = counterexample_file.load(file)
    replayed = counterexample_file.replay(read, rules)
    variant = variant_text(counterexample_file.variant_of(read, rules)).removeprefix(", ") or "the implementation"
    typer.echo(f"Executed {file} on {variant}: {Bounds.from_dict(read.bounds).in_words()}.")
    if replayed.impossible is not None:
        event = read.events[replayed.impossible - 1]
        typer.echo(
            f"INCONCLUSIVE: event {replayed.impossible} of {len(read.events)} ({event.text}) is no longer possible, "
            "so this says nothing about the property; run raftproof check."
        )
        return EXIT_CODES["inconclusive"]
    if replayed.violated is None:
        typer.echo(f"NO LONGER VIOLATED: {read.property}, by this one behaviour of {len(read.events)} events.")
        return EXIT_CODES["holds"]
    typer.echo(f"VIOLATED: it still fails.\n\n{counterexample_text(replayed.found, RaftLabels())}")
    return EXIT_CODES["violated"]
