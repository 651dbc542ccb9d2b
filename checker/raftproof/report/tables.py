"""Tables as text."""

import sys

from rich.console import Console
from rich.table import Column, Table

WIDTH_IN_FILES = 160
"""The maximum width of a table if stdout is not a terminal. Wrapped cells would break `grep`."""


def plain_table(*columns: Column | str) -> Table:
    """Return an empty table without borders."""
    return Table(*columns, box=None, pad_edge=False)


def number_column(title: str) -> Column:
    return Column(title, justify="right")


def table_text(table: Table) -> str:
    """Return a table as text for stdout, without the last newline. On a terminal, it fits the window."""
    console = Console() if sys.stdout.isatty() else Console(width=WIDTH_IN_FILES)
    with console.capture() as captured:
        console.print(table)
    return "\n".join(line.rstrip() for line in captured.get().splitlines())
