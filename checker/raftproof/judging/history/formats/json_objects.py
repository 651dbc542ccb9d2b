"""Read the JSON objects of a history in any layout: one on each line, pretty-printed, or in an array."""

import json
import re
from collections.abc import Iterator
from itertools import islice
from typing import Any

from raftproof.common.errors import describe_parse_error
from raftproof.common.line_reader import Lines, polled
from raftproof.common.wording import counted
from raftproof.judging.history.events import ClientHistory
from raftproof.judging.history.formats.edn import Located
from raftproof.judging.history.formats.skipped_lines import SkippedLines
from raftproof.judging.history.values import TOO_DEEP, Name, json_object, number_of

DECODER = json.JSONDecoder(
    object_pairs_hook=json_object,
    parse_float=number_of,
    parse_constant=lambda text: Name(f"##{text}".removesuffix("inity")),  # as in EDN; a float NaN never equals itself
)

EXPECTED = "a JSON object for each event"

MIN_EXTENSION = 4096
"""How many characters to read at once if an object has several lines, so that few objects are decoded twice."""

START_OF_ITEM = re.compile(r"[^\s,]")
START_OF_ARRAY = re.compile(r"\[\s*+(?:[{\]]|$)")
FRAGMENT = re.compile(r'[^{]*(?:"\s*:|\})')
"""Matches what is left of an object whose start is lost."""


def json_objects(lines: Lines, history: ClientHistory) -> Iterator[Located]:
    """Yield each object with the number of its first line. Raises FormatError for invalid JSON.

    Other lines outside of an array, such as a title, are recorded in `history`.
    """
    is_one_line = len(list(islice(lines.ahead(), 2))) == 1
    skipped = SkippedLines(lines, history)
    count = 0
    for count, found in enumerate(polled(ObjectReader(lines, skipped).objects(), lines.poll), 1):
        yield Located(count, found.item) if is_one_line else found
    if is_one_line and count > 1:
        history.assumptions.append("line numbers count events, because the whole file is one line")
    skipped.finish(count > 0, EXPECTED)


class ObjectReader:
    """Splits a file into objects, while it keeps only the lines of the latest ones in memory."""

    def __init__(self, lines: Lines, skipped: SkippedLines) -> None:
        self._lines = lines
        self._skipped = skipped
        self._text = ""

    def objects(self) -> Iterator[Located]:
        lines = self._lines
        is_in_array = False
        for self._text in lines:
            line = lines.number
            start = 0
            end = 0
            while found := START_OF_ITEM.search(self._text, end):
                line += self._text.count("\n", start, found.start())
                start = found.start()
                end = found.end()
                if found[0] == "{":
                    item, start, end = self._decode(start, line)
                    self._skipped.pass_event()
                    yield Located(line, item)
                elif found[0] == "]" if is_in_array else START_OF_ARRAY.match(self._text, start):
                    is_in_array = not is_in_array
                elif is_in_array:
                    raise lines.error(
                        f"expected an object for each event, not {self._text[start : start + 20]!r}", line
                    )
                else:
                    end = self._skip(start, line)
        if is_in_array:
            raise lines.error("the file ends without ]")

    def _skip(self, start: int, line: int) -> int:
        end = self._text.find("\n", start)
        text = self._text[start : None if end < 0 else end]
        self._skipped.add(text, line, is_fragment=bool(FRAGMENT.match(text)))
        return start + len(text)

    def _decode(self, start: int, line: int) -> tuple[Any, int, int]:
        """Decode the object at `start`, reading more lines if it needs them. Return it, its start and its end."""
        lines = self._lines
        while True:
            if lines.decoding_error:
                raise lines.decoding_error
            try:
                item, end = DECODER.raw_decode(self._text, start)
            except json.JSONDecodeError as error:
                if error.pos < len(self._text):
                    raise lines.error(self._describe(error, start), line) from error
                self._text = self._extended(self._text[start:], line)
                start = 0
            except RecursionError as error:
                raise lines.error(TOO_DEEP, line) from error
            except ValueError as error:
                raise lines.error(f"invalid JSON: {describe_parse_error(error)}", line) from error
            else:
                return item, start, end

    def _describe(self, error: json.JSONDecodeError, start: int) -> str:
        later_lines = self._text.count("\n", start, error.pos)
        place = f", {counted(later_lines, 'line')} further on" if later_lines else ""
        return f"invalid JSON: {error.msg.removesuffix(' at').lower()} at column {error.colno}{place}"

    def _extended(self, text: str, line: int) -> str:
        """Return `text` with further lines. Doubling it keeps the time for a long object linear."""
        parts = [text]
        missing = max(len(text), MIN_EXTENSION)
        for more in self._lines.with_blank_lines():
            parts.append(more)
            missing -= len(more) + 1
            if missing < 0 or self._lines.decoding_error:
                break
        if len(parts) == 1:
            raise self._lines.error("the file ends within this object: it was cut off", line)
        return "\n".join(parts)
