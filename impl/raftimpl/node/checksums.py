"""Checksums of a replica's results and state, which `raftimpl.node.driver.comparison` compares between nodes.

Equal values must produce equal checksums in every process, or the nodes would raise a false alarm. Values without a
canonical encoding are therefore excluded from the checksum.
"""

import dataclasses
import hashlib
import math
import zlib
from collections.abc import Callable, Generator
from contextlib import closing
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from functools import cache
from typing import Any
from uuid import UUID

import msgspec

SORTING_ENCODER = msgspec.msgpack.Encoder(order="deterministic")
"""Sorts the keys of dicts. That alone is not canonical: it tells 1 from 1.0, and cannot order sets of sets."""

SCALARS = frozenset({type(None), int})
"""The types whose values are always canonical. A bool is not, because a snapshot may turn True into 1."""

MAX_COMPARED_VALUES = 10_000
"""A result with more values is not compared. A machine may return its whole state from each command."""

MAX_COMPARED_DEPTH = 32

SHORT_TEXT = 100
"""A longer string or bytes object is replaced by its CRC, and counts as one value for each part of this length."""

SMALL_RESULT_VALUES = 32
"""A larger result is replaced by its CRC, so that the results of a batch need little memory."""

NOT_COMPARED = None

MAX_DECIMAL_EXPONENT = 1_000


class ResultTooLargeError(Exception):
    """A result exceeds MAX_COMPARED_VALUES or MAX_COMPARED_DEPTH, possibly because it is cyclic."""


class ResultChecksum:
    """A running CRC-32 of the results since the last comparison point. `select` picks the compared part of a result."""

    def __init__(self, select: Callable[[Any], Any] | None) -> None:
        self._select = select
        self.plain_types = frozenset() if select else SCALARS
        """The types of results that a caller may append to `batch` itself, which saves a call for each command."""
        self.batch: list[Any] = []  # encoded together, which is much faster than one by one
        self._checksum: int | None = None  # None until there is a result
        self._is_complete = True
        self._remaining_values = 0  # of MAX_COMPARED_VALUES, for the current result

    def add(self, result: Any) -> None:
        """Add a result to the checksum immediately, because it may refer to state that the next command modifies."""
        try:
            value = self._select(result) if self._select else result
            kind = type(value)
            if kind in SCALARS or (kind is str and len(value) <= SHORT_TEXT):
                self.batch.append(value)
            elif kind is bool:
                self.batch.append(int(value))
            elif kind is dict and (record := flat_record(value)):
                self.batch.append(record)
            else:
                self._remaining_values = MAX_COMPARED_VALUES
                canonical = self._canonical(value, 0)
                is_small = MAX_COMPARED_VALUES - self._remaining_values <= SMALL_RESULT_VALUES
                self.batch.append(canonical if is_small else zlib.crc32(encode_canonical(canonical)))
        except ResultTooLargeError:
            self.batch.append(NOT_COMPARED)
        except Exception:  # a result may be any object, and the comparison must never stop a node
            self.skip()

    def skip(self) -> None:
        """Note that this replica does not know some results, so it has no checksum at the next comparison point."""
        self._is_complete = False

    def end_batch(self) -> None:
        try:
            if self.batch:
                self._checksum = zlib.crc32(encode_canonical(self.batch), self._checksum or 0)
        except Exception:  # as in `add`
            self.skip()
        self.batch.clear()

    def take(self) -> int | None:
        """Return the checksum and reset it. Return None if there were no results, or if some results were unknown."""
        checksum = self._checksum if self._is_complete else None
        self._checksum = None
        self._is_complete = True
        return checksum

    def _canonical(self, value: Any, depth: int) -> Any:
        """Return a value as scalars, lists, and dicts with string keys. The order in sets and dicts does not count."""
        if isinstance(value, (str, bytes, bytearray, memoryview)):
            return self._canonical_text(value, depth)
        if isinstance(value, dict):
            return self._canonical_dict(value, depth)
        if isinstance(value, (list, tuple)):
            return self._canonical_items(value, depth)
        if isinstance(value, (set, frozenset)):
            return sorted(map(encode_canonical, self._canonical_items(value, depth)))
        if isinstance(value, Enum):
            return self._canonical(value.value if isinstance(value.value, (int, str)) else value.name, depth)
        kind: Any = type(value)
        fields = compared_fields(kind)
        if fields is None:
            return canonical_scalar(value)
        return [kind.__name__, self._canonical_items([getattr(value, name) for name in fields], depth)]

    def _canonical_text(self, text: Any, depth: int) -> Any:
        if len(text) <= SHORT_TEXT:
            return str.__str__(text) if isinstance(text, str) else bytes(text)  # `str` could return a subclass
        self._count(len(text) // SHORT_TEXT, depth)
        return zlib.crc32(text.encode(errors="surrogatepass") if isinstance(text, str) else text)

    def _count(self, values: int, depth: int) -> None:
        self._remaining_values -= values
        if self._remaining_values < 0 or depth >= MAX_COMPARED_DEPTH:
            raise ResultTooLargeError

    def _canonical_dict(self, mapping: dict[Any, Any], depth: int) -> Any:
        items = self._canonical_items(mapping.values(), depth)
        if all(isinstance(key, str) and len(key) <= SHORT_TEXT for key in mapping):
            return dict(zip(map(str.__str__, mapping), items, strict=True))  # also a plain string for a subclass
        keys = self._canonical_items(mapping, depth)
        return sorted(encode_canonical([key, item]) for key, item in zip(keys, items, strict=True))

    def _canonical_items(self, items: Any, depth: int) -> list[Any]:
        self._count(len(items), depth)
        return [item if type(item) in SCALARS else self._canonical(item, depth + 1) for item in items]


def flat_record(mapping: dict[Any, Any]) -> dict[str, Any] | None:
    """Return the canonical form of a small dict of scalars, quickly; None for any other dict."""
    if len(mapping) > SMALL_RESULT_VALUES:
        return None
    record = mapping.copy()
    for key, item in mapping.items():
        kind = type(item)
        if type(key) is not str or len(key) > SHORT_TEXT:
            return None
        if kind is bool:
            record[key] = int(item)
        elif not (kind in SCALARS or (kind is str and len(item) <= SHORT_TEXT)):
            return None
    return record


@cache
def compared_fields(kind: type) -> tuple[str, ...] | None:
    """Return the fields of a Struct or a dataclass that count for its equality; None for other classes."""
    if issubclass(kind, msgspec.Struct):
        return kind.__struct_fields__
    if dataclasses.is_dataclass(kind):
        return tuple(field.name for field in dataclasses.fields(kind) if field.compare)
    return None


def canonical_scalar(value: object) -> object:
    """Return a canonical form for values that a snapshot round trip may interchange, such as 1 and 1.0."""
    match value:
        case int():
            return int(value)
        case Decimal() if value and abs(value.adjusted()) > MAX_DECIMAL_EXPONENT:  # its ratio could be enormous
            return NOT_COMPARED
        case float() | Decimal() if not math.isfinite(value):
            return str(float(value))
        case float() | Decimal():
            numerator, denominator = value.as_integer_ratio()
            return numerator if denominator == 1 else [numerator, "/", denominator]
        case datetime() if value.utcoffset() is not None:
            return value.astimezone(UTC).isoformat()
        case date() | UUID():
            return str(value)
    return NOT_COMPARED


def encode_canonical(value: Any) -> bytes:
    try:
        return SORTING_ENCODER.encode(value)
    except (OverflowError, UnicodeError):  # MessagePack has no integers beyond 64 bits, and no lone surrogates
        if isinstance(value, dict):
            value = [[key, value[key]] for key in sorted(value)]
        if isinstance(value, list):
            return SORTING_ENCODER.encode(list(map(encode_canonical, value)))
        return (hex(value) if isinstance(value, int) else ascii(value)).encode()


class StateHash:
    """One call of a machine's `state_hash`, computed piece by piece in the machine's thread.

    Attributes:
        steps: Hashes one piece at each step. The first step fixes the state.
        checksum: The result; None until the last step, and after an error.
        error: The machine's exception, if any.
        seconds: The time spent so far, by the given clock.
    """

    def __init__(self, state_hash: Callable[[], Any], now: Callable[[], float]) -> None:
        self.steps = self._hash(state_hash)
        self.checksum: int | None = None
        self.error: Exception | None = None
        self.seconds = 0.0
        self._now = now

    @property
    def is_done(self) -> bool:
        return self.checksum is not None or self.error is not None

    def advance(self) -> None:
        began = self._now()
        try:
            next(self.steps, None)
        except Exception as error:
            self.error = error
        self.seconds += self._now() - began

    def _hash(self, state_hash: Callable[[], Any]) -> Generator[bytes, None, None]:
        digest = hashlib.sha256()
        with closing(pieces_of_hash(state_hash())) as pieces:
            for piece in pieces:
                digest.update(piece)
                yield piece
        self.checksum = int.from_bytes(digest.digest()[:8])


def pieces_of_hash(result: Any) -> Generator[bytes, None, None]:
    """Yield the result of a machine's `state_hash` as bytes. Raises TypeError for a result of another type."""
    try:
        for piece in [result] if isinstance(result, bytes | bytearray | str | int) else result:
            yield str(piece).encode() if isinstance(piece, str | int) else bytes(memoryview(piece))
    finally:
        if isinstance(result, Generator):
            result.close()
