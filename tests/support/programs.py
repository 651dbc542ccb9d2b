"""Our two command-line programs. They share their machinery, so many of its tests use the commands of both."""

from collections.abc import Sequence

from raftproof.cli.catalogue import RAFTPROOF
from raftproof.cli.main import run_program
from raftproof.cli.program import Program
from raftserver.cli.catalogue import RAFTSERVER

PROGRAMS = (RAFTPROOF, RAFTSERVER)

COMMANDS = RAFTPROOF.commands | RAFTSERVER.commands
"""The commands of both programs by name. No name belongs to both."""


def program_of(command: str) -> Program:
    """Return the program that has a command, which is given without the program's name and may have arguments."""
    word = command.partition(" ")[0]
    return RAFTSERVER if word in RAFTSERVER.commands or word in RAFTSERVER.groups else RAFTPROOF


def run_in_its_program(arguments: Sequence[str]) -> int:
    """Run a command of either program, and return its exit code."""
    return run_program(program_of(" ".join(arguments)), arguments)
