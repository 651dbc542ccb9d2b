"""Decoding of untrusted MessagePack, from the network and from snapshots."""

from collections.abc import Callable
from typing import TypeVar

import msgspec

from raftimpl.core.types import MalformedInputError

T = TypeVar("T")

ENCODER = msgspec.msgpack.Encoder()


def decoder(kind: type[T], error_text: str) -> Callable[[bytes | bytearray], T]:
    """Return a function that decodes a value. It raises MalformedInputError for any invalid bytes."""
    decode = msgspec.msgpack.Decoder(kind).decode

    def decode_untrusted(encoded: bytes | bytearray) -> T:
        try:
            return decode(encoded)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise MalformedInputError(f"{error_text}: {error}") from error

    return decode_untrusted
