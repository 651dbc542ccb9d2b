"""Equal results have equal checksums, however they were built; different ones do not."""

import math
from collections import Counter, OrderedDict, UserString, defaultdict, deque
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from http import HTTPMethod, HTTPStatus
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import numpy
import pytest

from raftserver.node.checksums import ResultChecksum, StateHash
from raftserver.node.driver.checksum_tally import Tally
from raftserver.node.records import Checksum, ChecksumKind
from tests.server.node.test_commands import NORMAL, Job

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


class Caseless(str):
    def __eq__(self, other: object) -> bool:
        return self.lower() == str(other).lower()

    def __hash__(self) -> int:
        return hash(self.lower())


@dataclass
class Account:
    id: int
    last_seen: float

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Account) and self.id == other.id


@dataclass(eq=False)
class Traced(Cached):
    trace: str = ""


class Version(msgspec.Struct):
    text: str

    def __eq__(self, other: object) -> bool:
        return self.text.lstrip("v") == str(getattr(other, "text", other)).lstrip("v")


class Rate(float, Enum):
    HALF = 0.5


def checksum_of(result: object) -> int | None:
    checksum = ResultChecksum(None)
    checksum.add(result)
    checksum.end_batch()
    return checksum.take()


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
        ([Decimal("1e999"), Fraction(1, 2), Rate.HALF], [10**999, 0.5, 0.5]),
        (OrderedDict(b=1, a=2), {"a": 2, "b": 1}),
        ({"a": 1, "GET": 2}, {HTTPMethod.GET: 2.0, "a": 1}),
        ({"\ud800": 1, "a": 2**70}, {"a": 2**70, "\ud800": 1.0}),
        (NOON, NOON.astimezone(timezone(timedelta(hours=2)))),
        (Job(), Job(NORMAL)),
        (Cached(1, hits=0), Cached(1, hits=7)),
        (OSError("at 0x1000"), OSError("at 0x2000")),
        (Traced(1, 0, "here"), Traced(1, 0, "there")),
    ],
)
def test_equal_results(one: object, other: object) -> None:
    assert checksum_of(one) == checksum_of(other) is not None


@pytest.mark.parametrize(
    "value",
    [
        *(numpy.int64(6), numpy.float32(0.1), numpy.bool_(True), numpy.array([1, 2]), 1 + 0j),
        *(deque([1]), {1: 2}.keys(), Counter(a=0), memoryview(b"a"), UserString("a"), object()),
        *(Caseless("A"), {Caseless("A"): 1}, Account(1, 0.5), Version("v1")),
        *(bytes(2 << 20), Decimal("1e999999999"), CYCLE),
        datetime(2025, 10, 26, 2, 30, tzinfo=ZoneInfo("Europe/Berlin")),  # the clocks repeat this hour
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_value_that_cannot_be_compared_cancels_only_its_own_checksum(value: object) -> None:
    checksum = ResultChecksum(None)
    for result in (1, {"nested": [value]}, 2):
        checksum.add(result)
    checksum.end_batch()
    assert checksum.take() is None
    assert checksum.first_error.startswith("a result ")
    checksum.add(3)
    checksum.end_batch()
    assert checksum.take() == checksum_of(3)


def hash_of(result: object) -> int | None:
    state_hash = StateHash(lambda: result, lambda: 0.0)
    while not state_hash.is_done:
        state_hash.advance()
    return state_hash.checksum


def test_equal_state_hashes_agree_or_are_not_compared() -> None:
    assert hash_of(True) == hash_of(1) == hash_of(iter([1])) != hash_of(2)
    for result in (numpy.int64(6), iter([numpy.int64(6)]), numpy.array([6]), {"a", "b"}, {"a": 1}, 1.0):
        assert hash_of(result) is None


def test_different_results() -> None:
    scalars = [None, 0, 1, 0.5, "", b"", "\ud800", "\ud801", 10**5000, 10**5000 + 1, NOON, UUID(int=1), UUID(int=2)]
    scalars += ["x" * 5_000, "x" * 4_999 + "y", Decimal("0.1"), Decimal("0.1000000000000000000001")]
    containers = [[1, 2], [2, 1], {1: 2}, {2: 1}, {1}, {2**70}, Job(), Job("high"), KeyError(), OSError()]
    assert len(set(map(checksum_of, scalars + containers)) - {None}) == len(scalars + containers)


def test_servers_that_disagree_among_themselves_outvote_nobody() -> None:
    tally = Tally()
    servers = frozenset(range(3))

    def outvoted() -> list[int]:
        return [server for server in servers if tally.outvoted_at(server, servers, lambda group: len(group) >= 2)]

    for odd, expected in enumerate(([0], [], [])):
        for server in servers:
            tally.add(server, Checksum(odd, ChecksumKind.RESULTS, server == odd))
        assert outvoted() == expected
