"""Keep control characters away from the terminal. Everything that a command prints passes through this module.

Reports and errors quote input files, which may be untrusted. An escape sequence or a carriage return in such a
file could overwrite the verdict on the screen, and a bidirectional override could reorder it.

A stream cannot tell a quoted newline from the end of a line. A report that quotes an input therefore joins its lines
with `wording.join_lines`, or passes the quotation through `wording.printable` before wrapping it.
"""

import codecs
import io
import json
import sys
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from typing import Any, TextIO

from raftimpl.escapes import escape_unprintable

ASCII_SIGNS = {
    "✓": "+",
    "✗": "x",
    "→": "->",
    "⇒": "=>",
    "≠": "!=",
    "≤": "<=",
    "∀": "\\A ",
    "∧": "/\\",
    "∨": "\\/",
    "¬": "~",
    "±": "+/-",
    "…": "...",
    "·": ".",
    "▪": "*",
    "─": "-",
    "│": "|",
    **dict.fromkeys("┌┬┐├┼┤└┴┘", "+"),
    **dict.fromkeys("“”", '"'),
}
"""ASCII substitutes for symbols such as ✓, used if the output's encoding lacks them.

Python would otherwise print "?", which our reports use for an inconclusive result.
"""


def substitute_ascii(error: UnicodeError) -> tuple[str, int]:
    """A codec error handler that replaces unencodable symbols with ASCII substitutes, and escapes other characters."""
    assert isinstance(error, UnicodeEncodeError)
    missing = error.object[error.start : error.end]
    return "".join(ASCII_SIGNS.get(character) or json.dumps(character)[1:-1] for character in missing), error.end


class EscapingStream:
    """A text stream that escapes unprintable characters except newlines, and turns tabs into spaces."""

    def __init__(self, stream: TextIO) -> None:
        self.unescaped = stream
        self.buffer = EscapingBuffer(self)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.unescaped, name)

    def write(self, text: str) -> int:
        self.unescaped.write("\n".join(map(escape_unprintable, text.expandtabs().split("\n"))))
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        self.write("".join(lines))


class EscapingBuffer(io.RawIOBase):
    """The binary side of an `EscapingStream`, to which typer and a user's model may write directly."""

    def __init__(self, text: EscapingStream) -> None:
        self._text = text

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self._text.write(str(data, "utf-8", "replace"))
        self._text.flush()
        return len(data)


@contextmanager
def escaping_output() -> Iterator[None]:
    """Escape the control characters in everything that the block writes to stdout and stderr.

    Pipes and files are escaped too, because their contents may be displayed later.
    """
    codecs.register_error("raftproof", substitute_ascii)
    with ExitStack() as undo:
        for stream, redirect in ((sys.stdout, redirect_stdout), (sys.stderr, redirect_stderr)):
            if isinstance(stream, io.TextIOWrapper):
                stream.reconfigure(errors="raftproof")
            if stream is not None:  # Python has no stream for a closed descriptor
                escaping: Any = EscapingStream(stream)
                undo.enter_context(redirect(escaping))
        yield


def unescaped(stream: TextIO) -> TextIO:
    """Return the underlying stream, which does not escape control characters, so a status line can move the cursor."""
    return getattr(stream, "unescaped", stream)  # other wrappers around an EscapingStream pass the attribute on
