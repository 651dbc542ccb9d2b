"""The command line. It has options, help and exit codes; the work is done in the packages below it.

To add a command, write a function in `commands/`, and add a row to `catalogue.USES`. The parameters of the function
are the options, its docstring is the help, and it returns the exit code.
"""

from raftproof.cli.main import main

__all__ = ["main"]
