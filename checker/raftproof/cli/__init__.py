"""The command line: options, help, progress and exit codes. The other packages do the work, and word most reports.

Read `catalogue` first, which lists the commands, and then `main`, which runs one. The commands are in `check`, `prove`
and `judge`, grouped as in the help. The `__init__` of those packages imports nothing, so that a command loads
only what it needs.

To add a command, write a function, and add a row to `catalogue.USES`. The function's docstring is the help, and it
returns the exit code. Its parameters declare the options; a command with many options takes one record instead (see
`option_records`). `-h` shows only the docstring's first paragraph, its first examples, and
`catalogue.EVERYDAY_OPTIONS`.
"""

from raftproof.cli.main import main

__all__ = ["main"]
