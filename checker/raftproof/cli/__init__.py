"""The command line: raftproof."""

from raftproof.cli.main import main

__all__ = ["main"]
