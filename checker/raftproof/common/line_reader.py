"""The one reader of the text files that users bring. Errors include the line number, and files need not fit in memory.

A file may be UTF-8, UTF-16 or UTF-32, with or without a byte order mark, with any line ends, and compressed with gzip.
"""

import gzip
import json
import re
import reprlib
import sys
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from copy import copy
from io import BufferedReader, StringIO, TextIOWrapper
from itertools import tee
from pathlib import Path
from typing import IO, Any

from raftproof.common.errors import RECORDS, FormatError
from raftproof.common.files import MAX_FILE_BYTES, reading

MAX_CHARACTERS = MAX_FILE_BYTES
"""The maximum length of a line, and of a file that is read as a whole, so that no invalid file can fill the memory."""

MAX_EXTRA_BLANK_CHARACTERS = 2**20
"""By how many characters the blank lines so far may exceed the other lines. No other limit ends an endless stream of
blank lines, because readers skip them."""

CHARACTERS_PER_POLL = 2**17
ITEMS_PER_POLL = 2**11

GZIP_MAGIC = b"\x1f\x8b"

PACKED_FILES = {
    GZIP_MAGIC: "the file is compressed twice",
    rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18": "the file is compressed with zstd",
    rb"\xfd7zXZ\0": "the file is compressed with xz",
    rb"\x5d\0\0[^\0]|\x5d\0\0\0[\x01\x02\x04]\xff{8}": "the file is compressed with lzma",
    rb"BZh[1-9](1AY&SY|\x17rE8P)": "the file is compressed with bzip2",
    rb"\x04\x22\x4d\x18": "the file is compressed with lz4",
    rb"PK(\x03\x04|\x05\x06)": "the file is a zip archive",
    rb"7z\xbc\xaf\x27\x1c": "the file is a 7z archive",
    rb"Rar!\x1a\x07": "the file is a RAR archive",
    rb".{257}ustar( {2})?\0": "the file is a tar archive",
}
"""Patterns for the first bytes of files that a parser would refuse for a misleading reason."""

SIGNATURE_BYTES = 512

BYTE_ORDER_MARK = "\ufeff"

INVALID_BYTE = "\N{REPLACEMENT CHARACTER}"

ESCAPED_BYTE = re.compile("[\udc80-\udcff]")

ANSI_SEQUENCE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
"""Matches a colour code, which a file contains if it was recorded from a terminal."""

Poll = Callable[[], None]
"""A function that long work calls regularly, and that ends the work at a limit by raising an exception."""


def without_limits() -> None:
    """The `Poll` for work that has no limits."""


def polled[T](items: Iterable[T], poll: Poll) -> Iterator[T]:
    """Yield the items, and call `poll` after every ITEMS_PER_POLL of them."""
    for count, item in enumerate(items, 1):
        if not count % ITEMS_PER_POLL:
            poll()
        yield item


class Lines:
    """The lines of a file without their line ends. Iteration skips blank lines, and goes on where the last one ended.

    A line with invalid bytes raises FormatError, unless `tolerates_invalid_bytes` is set. In that case, INVALID_BYTE
    replaces the bytes, and `decoding_error` contains the error until the next line is read.

    Attributes:
        name: The name of the file, for errors.
        number: The number of the latest line, from 1.
        encoding: The encoding of the file.
        poll: The function that a reader calls while it works on a long line, or on what it has read.
    """

    def __init__(self, name: str, source: Iterable[str], encoding: str = "utf-8", poll: Poll = without_limits) -> None:
        self.name = name
        self.number = 0
        self.encoding = encoding
        self.poll = poll
        self.tolerates_invalid_bytes = False
        self.decoding_error: FormatError | None = None
        self._source = iter(source)
        self._latest = ""

    def __iter__(self) -> Iterator[str]:
        return filter(str.strip, self.with_blank_lines())

    def with_blank_lines(self) -> Iterator[str]:
        """Yield the remaining lines, for a format in which a blank line may be part of a value."""
        for line in self._source:
            self.number += 1
            self.decoding_error = None
            self._latest = line = line.removesuffix("\n")
            yield line if line.isascii() else self._checked(line)

    def ahead(self) -> Lines:
        """Return a second reader of the remaining lines. What it reads stays in memory until this reader gets there."""
        other = copy(self)
        self._source, other._source = tee(self._source)
        return other

    def peek(self) -> str:
        """Return the next line that is not blank without consuming it, or "" at the end of the file."""
        return next(iter(self.ahead()), "")

    def _checked(self, line: str) -> str:
        line = line.removeprefix(BYTE_ORDER_MARK)  # where files were concatenated, each has brought its own
        if invalid := ESCAPED_BYTE.search(line):
            self.decoding_error = FormatError(
                self.name, self.number, f"invalid UTF-8 in column {invalid.end()}: expected text in UTF-8 or UTF-16"
            )
            if not self.tolerates_invalid_bytes:
                raise self.decoding_error
            return ESCAPED_BYTE.sub(INVALID_BYTE, line)
        return line

    def error(self, what: str, line: int | None = None) -> FormatError:
        """Return a FormatError that points to the line last read, or to `line` if it is given."""
        line = self.number if line is None else line
        if line == self.number and self._latest.count("\0") > len(self._latest) // 4:
            # Whatever a parser makes of such a line is not the cause.
            what = "the line is full of NUL bytes, as when UTF-16 is appended to UTF-8: expected text in one encoding"
        elif line == self.number and ANSI_SEQUENCE.search(self._latest):
            what += "; the line has colour codes"
        return FormatError(self.name, line, what)


@contextmanager
def decoded(name: str, stream: IO[bytes]) -> Iterator[TextIOWrapper]:
    """Decompress and decode a binary stream, which stays open. Its content decides how, because stdin has no name."""
    with ExitStack() as wrappers:
        binary: Any = BufferedReader(stream)
        wrappers.callback(binary.detach)
        with reporting_read_errors(name):
            if binary.peek(2).startswith(GZIP_MAGIC):
                binary = wrappers.enter_context(gzip.open(binary))
            start = binary.peek(SIGNATURE_BYTES)[:SIGNATURE_BYTES]
        for signature, problem in PACKED_FILES.items():
            if re.match(signature, start, re.DOTALL):
                raise FormatError(name, 0, f"{problem}: expected text, plain or compressed with gzip; unpack it first")
        text = TextIOWrapper(binary, json.detect_encoding(start[:4]), errors="surrogateescape")
        wrappers.callback(text.detach)
        yield text


def bounded_lines(name: str, text: IO[str], poll: Poll) -> Iterator[str]:
    number = 0
    unpolled = 0
    blank_allowance = MAX_EXTRA_BLANK_CHARACTERS
    with reporting_read_errors(name):
        while line := text.readline(MAX_CHARACTERS + 1):
            number += 1
            size = len(line)
            unpolled += size
            if unpolled > CHARACTERS_PER_POLL:
                unpolled = 0
                poll()
                if size > MAX_CHARACTERS:
                    raise FormatError(name, number, f"the line is longer than {MAX_CHARACTERS:,} characters")
            if line.removeprefix(BYTE_ORDER_MARK).isspace():
                blank_allowance -= size
                if blank_allowance < 0:
                    excess = f"more than {MAX_EXTRA_BLANK_CHARACTERS:,} characters"
                    raise FormatError(name, number, f"too many blank lines: they exceed the other lines by {excess}")
                line = sys.intern(line)  # a reader that looks ahead keeps every line
            else:
                blank_allowance += size
            yield line


@contextmanager
def reporting_read_errors(name: str) -> Iterator[None]:
    try:
        yield
    except (gzip.BadGzipFile, zlib.error, EOFError) as error:
        raise FormatError(name, 0, f"invalid gzip: {error}") from error
    except UnicodeDecodeError as error:
        problem = f"the file begins as {error.encoding.upper()}, but a later part is cut off or in another encoding"
        raise FormatError(name, 0, problem) from error
    except OSError as error:
        raise FormatError(name, 0, f"cannot be read: {error.strerror}") from error


@contextmanager
def open_lines(name: str, poll: Poll = without_limits) -> Iterator[Lines]:
    """Open a file, or stdin for "-". Raises FormatError if that fails."""
    with ExitStack() as files:
        if name == "-" and sys.stdin is None:
            raise FormatError("stdin", 0, "cannot be read: it is closed")
        with reporting_read_errors(name):
            stream = sys.stdin.buffer if name == "-" else files.enter_context(Path(name).open("rb", buffering=0))
        name = "stdin" if name == "-" else name
        text = files.enter_context(decoded(name, stream))
        yield Lines(name, bounded_lines(name, text, poll), text.encoding, poll)


def read_text(path: Path, tolerates_invalid_bytes: bool = False) -> str:
    """Return the text of a whole file. Raises UsageError if it cannot be opened, and FormatError if it is no text."""
    with reading(path) as stream:
        return text_of(str(path), stream, tolerates_invalid_bytes)


def text_of(name: str, stream: IO[bytes], tolerates_invalid_bytes: bool = False) -> str:
    """Return the text of a whole stream. Raises FormatError if it is no text, or longer than MAX_CHARACTERS."""
    with decoded(name, stream) as text, reporting_read_errors(name):
        content = text.read(MAX_CHARACTERS + 1)  # at once, because millions of short lines would take a minute
    if len(content) > MAX_CHARACTERS:
        raise FormatError(name, 0, f"the file is longer than {MAX_CHARACTERS:,} characters")
    lines = Lines(name, bounded_lines(name, StringIO(content), without_limits))
    lines.tolerates_invalid_bytes = tolerates_invalid_bytes
    return "\n".join(lines.with_blank_lines())


Record = Mapping[str, Any]
"""One line of a JSON history or trace, as a Python dict."""


def record_lines(records: Iterable[object], poll: Poll = without_limits) -> Lines:
    """Return records as the lines of a JSON file, so that they are read and checked exactly as that file would be."""

    def encode(number: int, record: object) -> str:
        if not isinstance(record, Mapping):
            raise FormatError(RECORDS, number, f"expected a dict, not {reprlib.repr(record)}")
        try:
            return json.dumps(dict(record), allow_nan=False)
        except (TypeError, ValueError, RecursionError) as error:
            raise FormatError(RECORDS, number, f"expected only JSON values: {error}") from error

    source = (encode(number, record) for number, record in enumerate(polled(records, poll), 1))
    return Lines(RECORDS, source, poll=poll)
