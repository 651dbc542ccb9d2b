"""`raftproof spec`: print the specification of Raft, or export it for TLC."""

from collections.abc import Callable
from pathlib import Path
from typing import Annotated

from raftproof.cli import options as o
from raftproof.cli.output import write_or_print
from raftproof.prove.export import specification_text, tla_config, tla_module

WRITERS: dict[str, Callable[[str], str]] = {
    "text": lambda _: specification_text(),
    "markdown": lambda _: specification_text(),
    "tla": lambda name: tla_module(name=name),
    "tla-config": lambda name: tla_config(name=name),
}
"""Functions that return the document; the argument is the name of the TLA+ module."""


def spec(
    format: Annotated[
        str,
        o.option(
            "text or markdown: to read; tla: a TLA+ module; tla-config: a small model of it for TLC.", "|".join(WRITERS)
        ),
    ] = "text",
    output: Annotated[Path | None, o.option("File, instead of stdout. It also names the TLA+ module.", "FILE")] = None,
) -> int:
    """Print the specification of Raft, also as TLA+.

    It has the state, the actions, the safety properties and the invariants, for clusters, terms and logs of any size.
    The checker and the proofs use the same specification. TLC explores a small model of the TLA+ module.

    \b
    Examples:
      raftproof spec | less
      raftproof spec --format tla --output Raft.tla
      raftproof spec --format tla-config --output Raft.cfg
      java -cp tla2tools.jar tlc2.TLC -config Raft.cfg Raft.tla
    """
    write_or_print(WRITERS[o.one_of("--format", format, WRITERS)](output.stem if output else "Raft"), output)
    return 0
