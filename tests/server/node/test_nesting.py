"""The limit on nesting is the same on every Python, so that every node can read what another has accepted."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import msgspec
import pytest

from raftserver.common.codec import MAX_DEPTH
from raftserver.node import RequestRefusedError
from raftserver.node.machine import CommandEncoder
from raftserver.node.replica import AppliedRequests


@dataclass
class Link:
    next: "Link | None"


def nested(wrap: Callable[[Any], Any], depth: int, value: Any = None) -> Any:
    for _ in range(depth):
        value = wrap(value)
    return value


COMMANDS = {
    "lists": (Any, lambda depth: nested(lambda inner: [inner], depth - 1, [])),
    "long lists": (Any, lambda depth: nested(lambda inner: [*range(20), inner], depth)),
    "dicts": (Any, lambda depth: nested(lambda inner: {"a": b"\x91" * 200, "b": inner}, depth)),
    "long dicts": (Any, lambda depth: nested(lambda inner: dict.fromkeys(range(20)) | {20: inner}, depth)),
    "a huge dict": (Any, lambda depth: dict.fromkeys(range(2**16)) | {-1: nested(lambda inner: [inner], depth - 1)}),
    "a key": (Any, lambda depth: {nested(lambda inner: (inner,), depth - 1): 0}),
    "records": (Link, lambda depth: nested(Link, depth)),
    "raw bytes": (msgspec.Raw, lambda depth: msgspec.Raw(b"\x91" * depth + b"\0")),
}


@pytest.mark.parametrize(("command_type", "command_of"), COMMANDS.values(), ids=COMMANDS)
def test_a_command_may_be_exactly_as_deep_as_the_limit(command_type: Any, command_of: Callable[[int], Any]) -> None:
    encoder = CommandEncoder(command_type)
    encoder.encode(command_of(MAX_DEPTH))
    for depth in (MAX_DEPTH + 1, 2_000):
        with pytest.raises(RequestRefusedError, match="nested too deeply: expected at most 256 levels"):
            encoder.encode(command_of(depth))


def test_a_deeper_result_is_not_kept_for_a_retry() -> None:
    applied = AppliedRequests(Any)
    for depth in (MAX_DEPTH, MAX_DEPTH + 1):
        applied.add(str(depth), nested(lambda inner: [inner], depth), window=2)
    assert [result is not None for result in applied.results.values()] == [True, False]
