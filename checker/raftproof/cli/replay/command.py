"""`raftproof replay`: execute a saved counterexample again."""

from pathlib import Path
from typing import Annotated

import typer

from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.replay.report import replay_report

FILE = typer.Argument(metavar="FILE", help="A counterexample that check, simulate or mutants has written with --save.")


def replay(file: Annotated[Path, FILE], rules: o.RulesOption = None) -> int:
    """Execute a saved counterexample again, for example to see whether a change has fixed it.

    A schedule that a judge has saved needs the program under test: pass the file to that judge's --replay instead.

    Exit codes:
      0  this behaviour no longer violates the property
      1  it still does
      2  invalid file
      3  inconclusive: the behaviour is no longer possible
      5  the file has only a deviation, and the specification still forbids its step

    Examples:
      raftproof replay found/count-old-votes-election-safety.json
      raftproof replay found/my-rules-myraft-election-safety.json --rules my_rules:MyRaft
    """
    verdict, text = replay_report(file, rules)
    typer.echo(text)
    return EXIT_CODES[verdict]
