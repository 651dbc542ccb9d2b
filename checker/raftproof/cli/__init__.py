"""The command line: options, help, reports and exit codes. The lower-level packages do the actual work.

Each command has a directory, with its options in `command` and its output in `report`. A small command is one module.
The `__init__` of such a directory imports nothing, because help for the server commands must work even if the `server`
extra is not installed.

To add a command, write a function, and add a row to `catalogue.USES`. The parameters of the function are the options,
its docstring is the help, and it returns the exit code. `-h` shows only the docstring's first paragraph, its first
examples, and the options in `catalogue.EVERYDAY_OPTIONS`.
"""

from raftproof.cli.main import main

__all__ = ["main"]
