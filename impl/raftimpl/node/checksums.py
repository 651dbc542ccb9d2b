"""Checksums of a replica's results and state, which `raftimpl.node.driver.comparison` compares between nodes.

Equal values must give equal checksums in every process, or the nodes would raise a false alarm. Whatever has no such
canonical encoding is therefore left out.
"""

import dataclasses
import hashlib
import zlib
from collections.abc import Callable, Generator, Iterable
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from functools import cache
from typing import Any
from uuid import UUID

import msgspec

SORTING_ENCODER = msgspec.msgpack.Encoder(order="deterministic")
"""Sorts the keys of dicts. That alone is not canonical: it tells 1 from 1.0, and cannot order sets of sets."""

SCALARS = frozenset({type(None), bool, int, str, bytes})
"""The types whose values are immutable, and already canonical."""

MAX_COMPARED_VALUES = 10_000
"""A result with more values is not compared. A machine may return its whole state from each command."""

MAX_COMPARED_DEPTH = 32

NOT_COMPARED = None

MAX_EXACT_FLOAT = 2.0**53


class ResultTooLargeError(Exception):
    """A result exceeds MAX_COMPARED_VALUES or MAX_COMPARED_DEPTH; it may contain itself."""


class ResultChecksum:
    """A running CRC-32 of the results since the last comparison point. `select` picks what to compare of each."""

    def __init__(self, select: Callable[[Any], Any] | None) -> None:
        self._select = select
        self.plain_types = frozenset() if select else SCALARS
        """The types of results that a caller may append to `batch` itself, which saves a call for each command."""
        self.batch: list[Any] = []  # encoded together, which is much faster than one by one
        self._checksum: int | None = None  # None until there is a result
        self._is_complete = True
        self._remaining_values = 0  # of MAX_COMPARED_VALUES, for the current result

    def add(self, result: object) -> None:
        """Add a result now, because it may be a part of the state, which the next command changes."""
        try:
            value = self._select(result) if self._select else result
            if type(value) in SCALARS:
                self.batch.append(value)
            elif type(value) is dict and is_flat_record(value):  # common enough for a shortcut
                self.batch.append(value.copy())
            else:
                self._remaining_values = MAX_COMPARED_VALUES
                self.batch.append(self._canonical(value, 0))
        except ResultTooLargeError:
            self.batch.append(NOT_COMPARED)
        except Exception:  # a result may be any object, and the comparison must never stop a node
            self.skip()

    def skip(self) -> None:
        """Note that this replica does not know some results, so it has no checksum at the next comparison point."""
        self._is_complete = False

    def end_batch(self) -> None:
        if self.batch:
            self._checksum = zlib.crc32(encode_canonical(self.batch), self._checksum or 0)
            self.batch.clear()

    def take(self) -> int | None:
        """Return the checksum, and begin the next one. Return None if there were no results, or unknown ones."""
        checksum = self._checksum if self._is_complete else None
        self._checksum = None
        self._is_complete = True
        return checksum

    def _canonical(self, value: Any, depth: int) -> Any:
        """Return a value as scalars, lists, and dicts with string keys. The order in sets and dicts does not count."""
        if isinstance(value, dict):
            return self._canonical_dict(value, depth)
        if isinstance(value, (list, tuple)):
            return self._canonical_items(value, depth)
        if isinstance(value, (set, frozenset)):
            return sorted(map(encode_canonical, self._canonical_items(value, depth)))
        kind: Any = type(value)
        fields = compared_fields(kind)
        if fields is None:
            return canonical_scalar(value)
        return [kind.__name__, self._canonical_items([getattr(value, name) for name in fields], depth)]

    def _canonical_dict(self, mapping: dict[Any, Any], depth: int) -> Any:
        items = self._canonical_items(mapping.values(), depth)
        if all(isinstance(key, str) for key in mapping):
            return dict(zip(map(str.__str__, mapping), items, strict=True))  # also a plain string for a subclass
        keys = self._canonical_items(mapping, depth)
        return sorted(encode_canonical([key, item]) for key, item in zip(keys, items, strict=True))

    def _canonical_items(self, items: Any, depth: int) -> list[Any]:
        self._remaining_values -= len(items)
        if self._remaining_values < 0 or depth >= MAX_COMPARED_DEPTH:
            raise ResultTooLargeError
        return [item if type(item) in SCALARS else self._canonical(item, depth + 1) for item in items]


def is_flat_record(mapping: dict[Any, Any]) -> bool:
    """Return whether a dict is already canonical."""
    if len(mapping) > MAX_COMPARED_VALUES:
        return False
    for key, item in mapping.items():  # noqa: SIM110 - faster than a generator
        if type(key) is not str or type(item) not in SCALARS:
            return False
    return True


@cache
def compared_fields(kind: type) -> tuple[str, ...] | None:
    """Return the fields of a Struct or a dataclass that count for its equality; None for other classes."""
    if issubclass(kind, msgspec.Struct):
        return kind.__struct_fields__
    if dataclasses.is_dataclass(kind):
        return tuple(field.name for field in dataclasses.fields(kind) if field.compare)
    return None


def canonical_scalar(value: object) -> object:
    """Return one spelling for values that a snapshot may turn into each other, such as 1 and 1.0."""
    match value:
        case Enum():
            return value.value if type(value.value) in SCALARS else value.name
        case float() | Decimal():
            number = float(value)
            return int(number) if number.is_integer() and abs(number) <= MAX_EXACT_FLOAT else number.hex()
        case int():
            return int(value)
        case datetime() if value.utcoffset() is not None:
            return value.astimezone(UTC).isoformat()
        case str() | date() | UUID():
            return str(value)
        case bytes() | bytearray() | memoryview():
            return bytes(value)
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

    def __init__(self, state_hash: Callable[[], bytes | Iterable[bytes]], now: Callable[[], float]) -> None:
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

    def _hash(self, state_hash: Callable[[], bytes | Iterable[bytes]]) -> Generator[bytes, None, None]:
        digest = hashlib.sha256()
        pieces = state_hash()
        try:
            for piece in [pieces] if isinstance(pieces, bytes) else pieces:
                digest.update(piece)
                yield piece
        finally:
            if isinstance(pieces, Generator):
                pieces.close()
        self.checksum = int.from_bytes(digest.digest()[:8])
