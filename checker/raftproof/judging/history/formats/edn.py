"""A reader for EDN (Extensible Data Notation) that reports the line of each value and reads one value at a time.

Keywords, symbols and characters become `Name`s, vectors and lists tuples, maps dicts, sets frozensets. A tagged map,
such as a Clojure record (`#jepsen.history.Op{...}`), becomes a map; within another value, it keeps its tag under the
key `#`. Any other tagged value becomes a pair of tag and value.
"""

import json
import re
from collections.abc import Hashable, Iterator
from fractions import Fraction
from functools import lru_cache
from io import BytesIO
from typing import Any, NamedTuple

from raftproof.common.errors import FormatError
from raftproof.common.line_reader import Lines
from raftproof.judging.history.values import Name, distinct, number_of, to_hashable

TOKEN = re.compile(
    r"""[\s,]*+(?:(?P<atom>[^\s,;"\[\](){}\\#@^`~][^\s,;"\[\](){}\\^`~]*)
      | (?P<space>;.*|$)
      | (?P<open>\#\{|[\[({])
      | (?P<close>[\])}])
      | (?P<discard>\#_)
      | (?P<string>"(?:[^"\\]++|\\.)*+")
      | (?P<unclosed>"(?:[^"\\]|\\.)*\\?$)
      | (?P<symbolic>\#\#(?:NaN|Inf|-Inf)(?![^\s,;"\[\](){}]))
      | (?P<clojure>\#"(?:[^"\\]|\\.)*+"|\#'[^\s,\[\](){}]+|\#<[^>]*>)
      | (?P<tag>\#[A-Za-z:][^\s,;"\[\](){}]*)
      | (?P<character>\\(?:[a-z]+|u[0-9a-fA-F]{4}|\S)))""",
    re.VERBOSE,
)

PLAIN_ATOM = r"(?::[A-Za-z][A-Za-z0-9?_-]*+|-?[1-9][0-9]{0,17}+|0|nil|true|false)(?![^ ,\[\]}])"
# The inner group is atomic, because Python 3.11.2 (Debian 12) otherwise keeps what a failed repetition has consumed.
PLAIN_LINE = re.compile(rf"(?:#jepsen\.history\.Op)?\{{((?>[ ,\[\]]++|{PLAIN_ATOM})*+)\}} *")
PLAIN_TOKEN = re.compile(r"\[[^\[\]]*\]|[\[\]]|[^ ,\[\]]+")
"""Splits a simple line into tokens. A flat vector is a single token, so that its parsed value can be cached."""

STRING_END = re.compile(r'(?:[^"\\]|\\.)*+"')
INTEGER = re.compile(r"[+-]?(?:0|[1-9]\d{0,399})N?")
DECIMAL = re.compile(r"[+-]?\d{1,400}(?:\.\d{0,400})?(?:[eE][+-]?\d{1,3})?M?")
RATIO = re.compile(r"[+-]?\d{1,400}/[1-9]\d{0,399}")
CONSTANTS = {"nil": None, "true": True, "false": False}
CLOSING = {"[": "]", "(": ")", "{": "}", "#{": "}"}
MAX_DEPTH = 64
TAG = Name("#")


class Token(NamedTuple):
    """One token of EDN, whose `kind` names a group in the pattern `TOKEN`.

    A map that `plain_map` has already parsed is a single token, with the map in `value`.
    """

    kind: str
    text: str
    value: Any = None


class PlainMap(dict[Hashable, Hashable]):
    """An EDN map from the fast parser for simple lines. The type tells callers that its values are already hashable."""


keyword = lru_cache(maxsize=1024)(Name)


@lru_cache(maxsize=4096)
def plain_value(token: str) -> Hashable:
    if token[0] == "[":
        return tuple(map(plain_value, token[1:-1].replace(",", " ").split()))
    if token[0] == ":":
        return keyword(token)
    return CONSTANTS[token] if token in CONSTANTS else int(token)


def plain_map(line: str) -> PlainMap | None:
    """Parse a line that holds one simple map, or return None if the line needs the general parser.

    This fast path is five times as fast as parsing token by token.
    """
    found = PLAIN_LINE.fullmatch(line)
    if not found:
        return None
    enclosing: list[list[Hashable]] = []
    items: list[Hashable] = []
    for token in PLAIN_TOKEN.findall(found[1]):
        if token == "[":
            enclosing.append(items)
            items = []
        elif token != "]":
            items.append(plain_value(token))
        elif 0 < len(enclosing) < MAX_DEPTH // 2:
            vector = tuple(items)
            items = enclosing.pop()
            items.append(vector)
        else:
            return None
    plain = PlainMap(zip(items[::2], items[1::2], strict=False))
    return plain if not enclosing and 2 * len(plain) == len(items) else None


class EdnReader:
    """Reads the values of a file one by one. `line` is where the latest value begins."""

    def __init__(self, lines: Lines) -> None:
        self._lines = lines
        self._tokens = self._split()
        self.line = 0

    def items(self) -> Iterator[Any]:
        """Yield the values of the file. If it is a single vector or list, yield the values in it.

        Raises FormatError, with the line, for invalid EDN.
        """
        token = self._next(0)
        closing = ""
        if token is not None and token.kind == "open" and token.text in "[(":
            closing = CLOSING[token.text]
            token = self._next(0)
        while token is not None and token != Token("close", closing):
            self.line = self._lines.number
            yield self._value(token, 0)
            token = self._next(0)
        if closing and token is None:
            raise self._lines.error(f"the file ends without {closing}")
        extra = self._next(0) if closing else None
        if extra is not None:
            raise self._lines.error(f"unexpected {extra.text} after the end of the history")

    def _split(self) -> Iterator[Token]:
        """Yield the tokens; a string may span several lines."""
        lines = iter(self._lines)
        for line in lines:
            if plain := plain_map(line):
                if line[0] == "#":
                    yield Token("tag", line.partition("{")[0])
                yield Token("open", "{", plain)
                continue
            position = 0
            while position < len(line):
                read = TOKEN.match(line, position)
                if not read:
                    raise self._lines.error(f"invalid EDN: {line[position:].lstrip()[:20]!r}")
                kind = str(read.lastgroup)
                if kind == "unclosed":
                    line = self._whole_string(line[read.start(kind) :], lines)
                    position = 0
                    continue
                position = read.end()
                if kind != "space":
                    yield Token(kind, read[kind])

    def _whole_string(self, first: str, lines: Iterator[str]) -> str:
        parts = [first]
        for line in lines:
            parts.append(line)
            if STRING_END.match(line):
                return "\n".join(parts)
        raise self._lines.error("a string is not closed")

    def _next(self, depth: int) -> Token | None:
        """Return the next token, skipping any values that are commented out with `#_`."""
        discarded = 0
        while (token := next(self._tokens, None)) is not None or discarded:
            if token is not None and token.kind == "discard":
                discarded += 1
            elif discarded:
                self._value(token, depth + 1)
                discarded -= 1
            else:
                break
        return token

    def _value(self, token: Token | None, depth: int) -> Any:
        if token is None:
            raise self._lines.error("the file ends within a value")
        if depth > MAX_DEPTH:
            raise self._lines.error(f"more than {MAX_DEPTH} nested values")
        kind, text, value = token
        match kind:
            case "open":
                return value or self._collection(text, depth + 1)
            case "close":
                raise self._lines.error(f"unexpected {text}")
            case "tag":
                return self._tagged(text, depth)
            case "string" if "\\" not in text:
                return text[1:-1]
            case "string":
                try:
                    return str(json.loads(text, strict=False)).encode().decode()  # an error for lone surrogates
                except ValueError as error:
                    raise self._lines.error(f"the string {text[:40]} has an unknown escape") from error
            case "atom":
                return self._atom(text)
        return Name(text)

    def _tagged(self, tag: str, depth: int) -> Any:
        value = self._value(self._next(depth), depth + 1)
        if not isinstance(value, dict):
            return Name(tag), value
        return {TAG: Name(tag), **value} if depth else value

    def _collection(self, opening: str, depth: int) -> Any:
        items = []
        closing = Token("close", CLOSING[opening])
        while (token := self._next(depth)) != closing:
            items.append(self._value(token, depth))
        if opening in "[(":
            return tuple(items)
        keys = [to_hashable(item) for item in (items if opening == "#{" else items[::2])]
        if len(set(map(distinct, keys))) < len(keys):
            raise self._lines.error("a map or set has a duplicate key")
        if len(set(keys)) < len(keys):
            raise self._lines.error("unsupported map or set: its keys differ only as true and 1, or false and 0")
        if opening == "#{":
            return frozenset(keys)
        if len(items) % 2:
            raise self._lines.error("a map has a key without a value")
        return dict(zip(keys, items[1::2], strict=True))

    def _atom(self, text: str) -> Any:
        if text[0] == ":" and text != ":":
            return keyword(text)
        if text in CONSTANTS:
            return CONSTANTS[text]
        if INTEGER.fullmatch(text):
            return int(text.rstrip("N"))
        if DECIMAL.fullmatch(text):
            return number_of(text.rstrip("M"), may_be_double=not text.endswith("M"))
        if RATIO.fullmatch(text):
            return Fraction(text)
        if (text[0].isdigit() and not text.startswith("0x")) or text == ":":
            raise self._lines.error(f"invalid EDN: {text[:20]!r}")
        return Name(text)


def edn_value(text: str) -> Hashable:
    """Parse a single value. Raises ValueError if the text is invalid or has several."""
    try:
        items = list(EdnReader(Lines("EDN", BytesIO(f"[[{text}\n]]".encode(errors="replace")))).items())
    except FormatError as error:
        raise ValueError(error.what) from error
    if len(items) != 1:
        raise ValueError("unexpected ]")
    (values,) = items
    if len(values) != 1:
        raise ValueError(f"found {len(values)} values instead of one")
    return to_hashable(values[0])
