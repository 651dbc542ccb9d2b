"""The command line. It has options, help, reports and exit codes; the work is done in the packages below it.

Each command has a directory, with its options in `command` and its output in `report`. A small command is one module.
The `__init__` of such a directory imports nothing: the help of a server's command must work without the extra `server`.

To add a command, write a function, and add a row to `catalogue.USES`. The parameters of the function are the options,
its docstring is the help, and it returns the exit code.
"""

from raftproof.cli.main import main

__all__ = ["main"]
