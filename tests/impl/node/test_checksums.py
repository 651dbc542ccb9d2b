"""Equal results have equal checksums, however they were built; different ones do not."""

import math
from collections import defaultdict
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from http import HTTPMethod, HTTPStatus
from typing import Any
from uuid import UUID

import pytest

from raftimpl.node.checksums import ResultChecksum
from raftimpl.node.driver.tally import Tally
from raftimpl.node.records import Checksum, ChecksumKind
from tests.impl.node.test_commands import NORMAL, Job

NOON = datetime(2020, 1, 1, 12, tzinfo=UTC)

CYCLE: list[Any] = []
CYCLE += [CYCLE, CYCLE]


@dataclass
class Cached:
    value: int
    hits: int = field(compare=False)


class Markup(str):
    def __str__(self) -> str:
        return self


def checksum_of(result: object) -> int:
    checksum = ResultChecksum(None)
    checksum.add(result)
    checksum.end_batch()
    value = checksum.take()
    assert value is not None
    return value


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ({0, 8}, {8, 0}),
        ({1: "a", "b": None}, defaultdict(list, {"b": None, 1: "a"})),
        ({frozenset({1}): 1, frozenset({2}): 2}, {frozenset({2}): 2, frozenset({1}): 1}),
        ((1, 0.0, math.nan, Decimal("1.5")), [1.0, -0.0, -math.nan, Decimal("1.50")]),
        (HTTPStatus.OK, 200),
        (True, 1),
        ({"ok": True, "text": "x" * 100}, {"ok": 1.0, "text": Markup("x" * 100)}),
        ([10**16, 10**17, False], [1e16, Decimal(10**17), 0]),
        (Markup("x" * 500), "x" * 500),
        (bytes(2 << 20), Decimal("1e999999999")),
        ({"a": 1, "GET": 2}, {HTTPMethod.GET: 2.0, "a": 1}),
        ({"\ud800": 1, "a": 2**70}, {"a": 2**70, "\ud800": 1.0}),
        (NOON, NOON.astimezone(timezone(timedelta(hours=2)))),
        (Job(), Job(NORMAL)),
        (Cached(1, hits=0), Cached(1, hits=7)),
        ([object()], [object()]),
        (CYCLE, CYCLE),
    ],
)
def test_equal_results(one: object, other: object) -> None:
    assert checksum_of(one) == checksum_of(other)


def test_different_results() -> None:
    scalars = [None, 0, 1, 0.5, "", b"", "\ud800", "\ud801", 10**5000, 10**5000 + 1, NOON, UUID(int=1), UUID(int=2)]
    scalars += ["x" * 5_000, "x" * 4_999 + "y", Decimal("0.1"), Decimal("0.1000000000000000000001")]
    containers = [[1, 2], [2, 1], {1: 2}, {2: 1}, {1}, {2**70}, [object(), 1], [object(), 2], Job(), Job("high")]
    assert len(set(map(checksum_of, scalars + containers))) == len(scalars + containers)


def test_servers_that_disagree_among_themselves_outvote_nobody() -> None:
    tally = Tally()
    servers = frozenset(range(3))

    def outvoted() -> list[int]:
        return [server for server in servers if tally.outvoted_at(server, servers, lambda group: len(group) >= 2)]

    for odd, expected in enumerate(([0], [], [])):
        for server in servers:
            tally.add(server, Checksum(odd, ChecksumKind.RESULTS, server == odd))
        assert outvoted() == expected
