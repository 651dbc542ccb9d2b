"""Read files that contain one value per line. Errors include the line number, and files need not fit in memory."""

import gzip
import json
import reprlib
import sys
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from io import BufferedReader, BytesIO
from itertools import chain
from pathlib import Path
from typing import IO, Any

from raftproof.common.errors import RECORDS, FormatError

MAX_LINE_BYTES = 16 * 2**20
"""The maximum length of an input line, so that an invalid file cannot fill the memory."""

GZIP_MAGIC = b"\x1f\x8b"

INVALID_BYTE = "\N{REPLACEMENT CHARACTER}"


class Lines:
    """The lines of a file without their line ends. `number` is that of the latest line, from 1.

    A line that is not UTF-8 raises FormatError, unless `tolerates_invalid_bytes` is set. In that case, INVALID_BYTE
    replaces the bytes, and `decoding_error` contains the error until the next line is read.
    """

    def __init__(self, name: str, stream: IO[bytes]) -> None:
        self.name = name
        self._stream = stream
        self.number = 0
        self.tolerates_invalid_bytes = False
        self.decoding_error: FormatError | None = None
        self._lines = self._read()
        self._peeked: list[str] = []

    def peek(self) -> str:
        """Return the next non-empty line without consuming it."""
        self._peeked = [next(filter(str.strip, self), "")]
        return self._peeked[0]

    def __iter__(self) -> Iterator[str]:
        peeked = self._peeked
        self._peeked = []
        return chain(peeked, self._lines)

    def _read(self) -> Iterator[str]:
        try:
            while line := self._stream.readline(MAX_LINE_BYTES + 1):
                self.number += 1
                if len(line) > MAX_LINE_BYTES:
                    raise self.error(f"longer than {MAX_LINE_BYTES:,} bytes")
                yield self._decode(line).rstrip("\r\n")
        except (gzip.BadGzipFile, zlib.error, EOFError) as error:
            raise self.error(f"invalid gzip: {error}") from error
        except OSError as error:
            raise self.error(f"cannot be read: {error.strerror}") from error

    def _decode(self, line: bytes) -> str:
        encoding = "utf-8-sig" if self.number == 1 else "utf-8"
        self.decoding_error = None
        try:
            return line.decode(encoding)
        except UnicodeDecodeError as error:
            self.decoding_error = self.error(f"invalid UTF-8: {error.reason} at byte {error.start + 1}")
            if not self.tolerates_invalid_bytes:
                raise self.decoding_error from error
            return line.decode(encoding, errors="replace")

    def error(self, what: str, line: int | None = None) -> FormatError:
        """Return a FormatError that points to the line last read, or to `line` if it is given."""
        return FormatError(self.name, self.number if line is None else line, what)


Record = Mapping[str, Any]
"""One line of a JSON history or trace, as a Python dict."""


class RecordLines(Lines):
    """Records as the lines of a JSON file, so that they are read and checked exactly as that file would be."""

    def __init__(self, records: Iterable[object]) -> None:
        self._records = records
        super().__init__(RECORDS, BytesIO())

    def _read(self) -> Iterator[str]:
        for record in self._records:
            self.number += 1
            if not isinstance(record, Mapping):
                raise self.error(f"expected a dict, not {reprlib.repr(record)}")
            try:
                line = json.dumps(dict(record), allow_nan=False)
            except (TypeError, ValueError, RecursionError) as error:
                raise self.error(f"expected only JSON values: {error}") from error
            yield line


@contextmanager
def open_lines(name: str) -> Iterator[Lines]:
    """Open a file, or stdin for "-", compressed with gzip or not. Raises FormatError if that fails."""
    with ExitStack() as files:
        try:
            stream: Any = sys.stdin.buffer if name == "-" else files.enter_context(Path(name).open("rb"))
            # The content decides, not the name: stdin has none. A replaced stdin may be unable to peek.
            if isinstance(stream, BufferedReader) and stream.peek(2).startswith(GZIP_MAGIC):
                stream = files.enter_context(gzip.open(stream))
        except OSError as error:
            raise FormatError(name, 0, f"cannot be read: {error.strerror}") from error
        yield Lines("stdin" if name == "-" else name, stream)
