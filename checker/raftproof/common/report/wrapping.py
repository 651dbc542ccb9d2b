"""Wrap text to the width of the terminal."""

import math
import os
import re
import sys
import textwrap
from collections.abc import Iterable, Sequence
from contextlib import suppress

from raftproof.common.wording import listed

DEFAULT_COLUMNS = 80
"""The output width to use if there is no terminal, as in a CI job."""

SCREEN_LINES = 24
"""The height of a standard terminal, including the line for the next prompt."""

MIN_COLUMNS = 40
"""The minimum width at which text is wrapped. With less, a report's indentation would leave no room for its text."""

MAX_COLUMNS = 100
"""The maximum width at which prose is wrapped, because longer lines are hard to read even in a wide window."""


PATH_PART = r"[/\\][^\s:/\\]+(?: [^\s:/\\]+){0,4}"
"""Matches one component of a file path, of up to five words. More words are probably prose that follows the path."""

SOURCE_LOCATION = re.compile(rf"(?<!\S)\(?(?:[A-Za-z]:)?(?:{PATH_PART})+:\d+\S*")
"""Matches FILE:LINE with an absolute path, which may contain spaces, together with the punctuation around it."""

COMMAND = r"(?<!\S)\(?`raftproof [^`]* --[^`]*`\S*|^raftproof [a-z-]+ --.*"
"""Matches a command with options, in backticks or as a whole line. Its first part alone would check something else."""

UNBREAKABLE = re.compile(f"{SOURCE_LOCATION.pattern}|{COMMAND}")

DURATION = r"(?<!\S)\(?[\d.]+ s\b\S*"


class PathKeepingWrapper(textwrap.TextWrapper):
    """Treats FILE:LINE and a command as one word, so that users can open or copy it. A duration is one word, too."""

    wordsep_simple_re = re.compile(f"({UNBREAKABLE.pattern}|{DURATION}| +)")


def terminal_columns() -> int:
    """Return the width of the terminal in characters. The environment variable COLUMNS overrides it."""
    with suppress(KeyError, ValueError):
        if (columns := int(os.environ["COLUMNS"])) > 0:
            return max(columns, MIN_COLUMNS)
    # In `raftproof ... | less`, only stderr is still connected to the window that will show the text.
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError, OSError, ValueError):
            if columns := os.get_terminal_size(stream.fileno()).columns:
                return max(columns, MIN_COLUMNS)
    return DEFAULT_COLUMNS


def text_columns() -> int:
    return min(terminal_columns(), MAX_COLUMNS)


def wrapped(text: str, first: str = "", rest: str | None = None, columns: int | None = None) -> list[str]:
    """Wrap text at spaces, by default to the width of the terminal, and return its lines.

    The first line starts with `first`. Later lines start with `rest`, which defaults to the same number of spaces.
    An indented line of the text, such as a list item with a dash, keeps its indentation when it is wrapped.
    Give `columns` for text that goes into a file, so that the file does not depend on the terminal.
    """
    rest = " " * len(first) if rest is None else rest
    columns = columns or text_columns()
    lines: list[str] = []
    for paragraph in text.split("\n"):  # `splitlines` would also begin a line at a quoted control character
        prefix = rest if lines else first
        indentation = re.match(r" {1,16}(- )?", paragraph)
        hanging = rest + " " * (indentation.end() if indentation else 0)
        wrapper = PathKeepingWrapper(columns, prefix, hanging, break_on_hyphens=False)
        wrapper.break_long_words = not UNBREAKABLE.search(paragraph)
        lines += wrapper.wrap(paragraph)
    return lines


def wrapped_list(items: Iterable[str], separator: str, first: str, columns: int | None = None) -> list[str]:
    """Join items with a separator such as ",", and return the lines. An item is split only if it fits on no line."""
    columns = columns or text_columns()
    rows: list[str] = []
    for item in items:
        if rows and len(f"{first}{rows[-1]}{separator} {item}{separator}") <= columns:
            rows[-1] += f"{separator} {item}"
        else:
            rows.append(item)
    return wrapped(f"{separator}\n".join(rows), first, columns=columns)


def abridged(items: Sequence[str], first: str, end: str = "") -> list[str]:
    """List as many items as fit on one line between `first` and `end`, and count the rest: "a, b and 5 more".

    The first item is always shown, on several lines if necessary.
    """
    text = listed(items)
    for shown in range(len(items) - 1, 0, -1):
        if len(first + text + end) <= text_columns():
            break
        text = f"{', '.join(items[:shown])} and {len(items) - shown} more"
    return wrapped(text + end, first)


def keep_verdict_on_screen(report: str) -> str:
    """Repeat the verdict, which is the report's first paragraph, at the end if it would otherwise scroll away."""
    columns = terminal_columns()
    height = sum(math.ceil(len(line) / columns) or 1 for line in report.splitlines())
    if height < SCREEN_LINES:
        return report
    verdict, _, _ = report.partition("\n\n")
    return f"{report}\n\n{verdict}"
