"""Read from the layout of source code what coverage tools do not report, in the same way for all languages.

These guesses decide only where a report places code. Whether code has run is always taken from the tool.
"""

import re
from collections.abc import Sequence
from pathlib import Path

NO_CODE = re.compile(r"\s*(//|#|/\*|\*( |/|$)|[\s(){}\[\];,]*$)")
"""Matches a comment, a directive, or a line that has only brackets."""

CONTINUATION = re.compile(r"\s*($|//|#|/\*|[){>:]|[}\]].*[{(,]\s*$|where\b|\w+:\s*$)")
"""Matches a line that belongs to a function although it is not indented, such as the end of a signature or a label."""

FAILURE = re.compile(
    r"\s*(raise\b|throw\b|assert\W+(false|0)\b|(unreachable|unimplemented|todo)!|[\w.:()]*\b(abort|panic|fatal)\w*!?\()",
    re.IGNORECASE,
)
"""Matches the start of a statement that only ends the program or raises an exception."""


def read_source(path: Path) -> list[str]:
    """Return the lines of a source file, or [] if it cannot be read."""
    try:
        return path.read_text(encoding="utf-8-sig", errors="replace").split("\n") if path.is_file() else []
    except OSError:
        return []


def text_of(source: Sequence[str], line: int) -> str:
    """Return the text of a line, counted from 1, or "" if the source does not have that line."""
    return source[line - 1] if 0 < line <= len(source) else ""


def indentation(text: str) -> int:
    text = text.expandtabs()
    return len(text) - len(text.lstrip())


def last_line_of_function(source: Sequence[str], line: int) -> int:
    """Return the last line of the function that is declared in `line`, judging by indentation."""
    depth = indentation(text_of(source, line))
    for number in range(line + 1, len(source) + 1):
        text = source[number - 1]
        if indentation(text) <= depth and not CONTINUATION.match(text):
            return number if indentation(text) == depth and text.lstrip().startswith("}") else number - 1
    return len(source)


def declaration_line(source: Sequence[str], name: str, line: int) -> int:
    """Return the line that declares a function, for a tool that may report the first line of its body instead."""
    identifier = re.split(r"[.: ]", name)[-1]
    declaration = re.compile(rf"(?<![\w.]){re.escape(identifier)}\s*[(\[<]")
    depth = indentation(text_of(source, line))
    if not declaration.search(text_of(source, line)):
        for number in range(min(line, len(source)), 0, -1):
            text = source[number - 1]
            if indentation(text) < depth and not CONTINUATION.match(text):
                return number if declaration.search(text) else line
    return line
