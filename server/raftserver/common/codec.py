"""Decoding of untrusted MessagePack, from the network and from snapshots."""

from collections.abc import Callable
from itertools import chain
from typing import TypeVar

import msgspec

from raftimpl.core.types import MalformedInputError

T = TypeVar("T")

ENCODER = msgspec.msgpack.Encoder()

MAX_DEPTH = 256
"""How deeply lists, dicts and records may be nested in a value that every node must be able to decode. A decoder's own
limit depends on the version of Python and on its caller's stack."""

# The first bytes of containers; see https://github.com/msgpack/msgpack/blob/master/spec.md#formats.
FIXMAP = range(0x80, 0x90)
FIXARRAY = range(0x90, 0xA0)
ARRAY_16 = 0xDC
ARRAY_32 = 0xDD
MAP_16 = 0xDE
MAP_32 = 0xDF
OTHER_BYTES = bytes(set(range(256)) - {*FIXMAP, *FIXARRAY, ARRAY_16, ARRAY_32, MAP_16, MAP_32})

split_array = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode


def decoder(kind: type[T], error_text: str) -> Callable[[bytes | bytearray], T]:
    """Return a function that decodes a value. It raises MalformedInputError for any invalid bytes."""
    decode = msgspec.msgpack.Decoder(kind).decode

    def decode_untrusted(encoded: bytes | bytearray) -> T:
        try:
            return decode(encoded)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise MalformedInputError(f"{error_text}: {error}") from error

    return decode_untrusted


def require_shallow(encoded: bytes) -> None:
    """Raise RecursionError if valid MessagePack has containers that are nested more than MAX_DEPTH deep."""
    if len(encoded.translate(None, delete=OTHER_BYTES)) <= MAX_DEPTH:  # too few bytes could begin a container
        return
    values = [msgspec.Raw(encoded)]
    for levels_left in range(MAX_DEPTH, -1, -1):
        # Each level takes at least one byte, so short values need not be opened.
        opened = [items_of(memoryview(value)) for value in values if len(value) > levels_left]
        containers = [items for items in opened if items is not None]
        if not containers:
            return
        values = list(chain.from_iterable(containers))
    raise RecursionError(f"more than {MAX_DEPTH} levels")


def items_of(encoded: memoryview) -> list[msgspec.Raw] | None:
    """Return the encoded items of an array, the keys and values of a map, or None for any other value."""
    kind = encoded[0]
    if kind in FIXARRAY or kind in (ARRAY_16, ARRAY_32):
        return split_array(encoded)
    if kind in FIXMAP:
        start = 1
        pairs = kind - FIXMAP.start
    elif kind in (MAP_16, MAP_32):
        start = 3 if kind == MAP_16 else 5
        pairs = int.from_bytes(encoded[1:start])
    else:
        return None
    # A dict cannot have encoded keys, so the map is read as an array of twice its length.
    return split_array(bytes([ARRAY_32]) + (2 * pairs).to_bytes(4) + encoded[start:])
