"""Replace each number in encoded data by extreme ones, which bit flips rarely find."""

from collections.abc import Iterator
from typing import Any

import msgspec

EXTREMES = (-(2**63), -1, 0, 1, 2**31, 2**32, 2**53, 2**62, 2**63 - 1, 2**63, 2**64 - 1)


def with_extreme_numbers(encoded: bytes) -> Iterator[bytes]:
    """Yield copies of a MessagePack value, each with one number replaced by an extreme one."""
    for changed in changed_values(msgspec.msgpack.decode(encoded)):
        yield msgspec.msgpack.encode(changed)


def changed_values(value: Any) -> Iterator[Any]:
    """Yield a value with one number changed."""
    match value:
        case bool():
            return
        case int():
            yield from (extreme for extreme in EXTREMES if extreme != value)
        case list():
            for position, item in enumerate(value):
                yield from ([*value[:position], changed, *value[position + 1 :]] for changed in changed_values(item))
        case dict():
            for key, item in value.items():
                yield from (value | {key: changed} for changed in changed_values(item))
