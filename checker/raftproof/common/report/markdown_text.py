"""Fit a Markdown document to the width of the terminal."""

import re
from collections.abc import Iterator

from raftproof.common.report.wrapping import terminal_columns, wrapped

LIST_MARKER = r" *(?:[-*]|\d+\.) "

BLOCK = re.compile(
    r"(?P<verbatim>^ *```(?s:.*?)^ *```$|^<!--(?s:.*?)-->|^(?:#|<|    ).*)"
    r"|(?P<table>^\|.*\n\|[-:| ]+$(?:\n\|.*)*)"
    # A paragraph or list item continues until an empty line or the start of another block.
    rf"|^(?P<marker>{LIST_MARKER}| *)(?P<prose>\S.*(?:\n(?!{LIST_MARKER}| *```|[#|]|<!--) *\S.*)*)",
    re.MULTILINE,
)


def reflow_markdown(document: str) -> str:
    """Rewrap paragraphs and list items, and turn tables that are too wide into lists. Code is left as it is."""
    return BLOCK.sub(reflow_block, document)


def reflow_block(block: re.Match[str]) -> str:
    if block["prose"]:
        prose = re.sub(r" *\n *", " ", block["prose"])
        return "\n".join(wrapped(prose, block["marker"]))
    rows = block[0].splitlines()
    if block["table"] and max(map(len, rows)) > terminal_columns():
        return "\n".join(table_as_list(rows))
    return block[0]


def table_as_list(rows: list[str]) -> Iterator[str]:
    """Yield a list item for each row, in which each cell follows the title of its column."""
    titles, _, *body = ([cell.strip() for cell in re.split(r"(?<!\\)\|", row)[1:-1]] for row in rows)
    for cells in body:
        fields = [f"{title}: {cell}" if title else cell for title, cell in zip(titles, cells, strict=False) if cell]
        for position, field in enumerate(fields):
            yield from wrapped(field, "  " if position else "- ", "    ")
