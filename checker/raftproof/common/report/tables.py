"""Tables as text."""

from rich.console import Console
from rich.table import Column, Table

from raftproof.common.report.wrapping import terminal_columns


def plain_table(*columns: Column | str) -> Table:
    return Table(*columns, box=None, pad_edge=False)


def number_column(title: str) -> Column:
    return Column(title, justify="right")


def table_text(table: Table) -> str:
    # A cell may contain a name from a file, such as [fd00::2], which is not markup.
    console = Console(width=terminal_columns(), color_system=None, markup=False, emoji=False)
    with console.capture() as captured:
        console.print(table)
    return "\n".join(line.rstrip() for line in captured.get().splitlines())
