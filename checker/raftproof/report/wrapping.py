"""Fits lines into the width of a terminal."""

import re
import textwrap
from collections.abc import Iterable

MAX_COLUMNS = 100
"""Fixed, not the width of the terminal: output is pasted into issues and compared with documents."""


def wrapped(text: str, first: str = "", rest: str | None = None, columns: int = MAX_COLUMNS) -> list[str]:
    """Return text as lines. The first begins with `first`; the others with `rest`, or with as many spaces.

    An indented line of the text, which may be a list item with a dash, keeps its indentation when it is wrapped.
    """
    rest = " " * len(first) if rest is None else rest
    lines: list[str] = []
    for paragraph in text.splitlines():
        prefix = rest if lines else first
        indentation = re.match(r" {1,16}(- )?", paragraph)
        hanging = rest + " " * (indentation.end() if indentation else 0)
        lines += textwrap.wrap(
            paragraph, columns, initial_indent=prefix, subsequent_indent=hanging, break_on_hyphens=False
        )
    return lines


def wrapped_list(items: Iterable[str], separator: str, first: str) -> list[str]:
    """Return items as lines, with a separator such as ",". Only an item that is too long for any line is split."""
    rows: list[str] = []
    for item in items:
        if rows and len(f"{first}{rows[-1]}{separator} {item}{separator}") <= MAX_COLUMNS:
            rows[-1] += f"{separator} {item}"
        else:
            rows.append(item)
    return wrapped(f"{separator}\n".join(rows), first)
