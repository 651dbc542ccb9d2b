"""The checksums of every kind of result and state. Add new samples under new names, and never change a sample."""

from collections import OrderedDict
from contextlib import closing
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum, IntEnum, StrEnum
from fractions import Fraction
from pathlib import Path
from typing import Any, NamedTuple
from uuid import UUID

import msgspec

from examples.replicated_sqlite import Database
from raftserver.common.codec import ENCODER
from raftserver.etcd.store import requests
from raftserver.etcd.store.machine import StoreMachine
from raftserver.etcd.store.requests import Compare, CompareResult, CompareTarget, Put, Range, Txn
from raftserver.node.checksums import StateHash
from raftserver.node.records import Batch, BatchWithIds, ComparisonPoint
from raftserver.node.replica import Replica
from tests.server.node.simulated import Items

Plain = Enum("Plain", {"NUMBER": 1, "TEXT": "text", "OTHER": (1, 2)})
Mixed = Enum("Mixed", {"RED": "red"}, type=str)
Level = IntEnum("Level", {"HIGH": 3})
Colour = StrEnum("Colour", {"RED": "red"})


class Pair(NamedTuple):
    left: int
    right: str


class Point(msgspec.Struct):
    x: int
    y: float


@dataclass
class Order:
    amount: int
    note: str = field(compare=False)


RESULTS: dict[str, list[Any]] = {
    "None": [None],
    "bool": [True, False],
    "int": [0, -1, 2**40, 2**64 - 1, 2**70, -(2**70)],
    "float": [2.0, -0.0, 0.1, 1e300, float("inf"), float("-inf"), float("nan")],
    "Decimal": [Decimal(2), Decimal("1.50"), Decimal("Infinity"), Decimal("NaN")],
    "Fraction": [Fraction(4, 2), Fraction(1, 3)],
    "str": ["", "Zürich", "x" * 100, "x" * 101, "\ud800", "\ud800" * 101],
    "bytes": [b"", b"\xff" * 100, b"\xff" * 101, bytearray(b"x")],
    "date": [date(2020, 2, 29)],
    "datetime": [datetime(2020, 2, 29, 1, 2, 3, 4, zone) for zone in (None, timezone(timedelta(hours=2)))],
    "UUID": [UUID(int=7)],
    "sequence": [[], [1, [2, "x"]], (1, 2), Pair(1, "x"), list(range(32)), list(range(33))],
    "set": [set(), {"b", "a", 1}, frozenset({frozenset({1}), frozenset({2})})],
    "dict": [{}, {"b": True, "a": "x"}, {2: 1, (1,): None}, {"x" * 101: 1}, {Colour.RED: 1}, OrderedDict(b=1, a=2)],
    "large dict": [dict.fromkeys(map(str, range(size))) for size in (32, 33)],
    "enum": [*Plain, Mixed.RED, Level.HIGH, Colour.RED],
    "exception": [ValueError("overdrawn")],
    "record": [Point(1, 0.5), Order(1, "ignored")],
    "incomparable": [object(), 1j, timedelta(1), Decimal("1e1001"), [0] * 10_001],
}

STATE_HASHES: dict[str, list[Any]] = {
    "bytes": [b"", b"x", bytearray(b"x"), memoryview(b"x")],
    "str": ["Zürich"],
    "int": [-1, 2**70],
    "bool": [True, False],
    "enum": [Mixed.RED, Level.HIGH, Colour.RED],
    "sequence": [[], [b"x", "y", 1], (b"x", "y", 1)],
}

STORE_WRITES = (
    requests.LeaseGrant(1, 60),
    requests.LeaseGrant(2, 60),
    requests.LeaseGrant(3, 60),
    Put(b"a", b"1", lease=1),
    Put(b"b", b"2"),
    Put(b"b", b"3"),
    requests.Compaction(4),
    Txn((Compare(CompareResult.EQUAL, CompareTarget.VALUE, b"b", b"3"),), (Put(b"c", b"4", lease=2), Range(b"a"))),
    requests.DeleteRange(b"b"),
    requests.LeaseKeepAlive(1),
    requests.LeaseRevoke(2),
    requests.LeaseExpire(3, 3),
    # The wording of a refusal is part of its checksum.
    Put(b""),
    Put(b"a", b"1", ignore_value=True),
    Put(b"a", lease=1, ignore_lease=True),
    Put(b"missing", ignore_value=True),
    Put(b"a", lease=9),
    Txn(success=(Put(b"a"), Put(b"a"))),
    requests.Compaction(2),
    requests.Compaction(99),
    requests.LeaseGrant(1, 60),
    requests.LeaseGrant(4, 2**62),
    requests.Alarm(7, True),
    Put(b"a"),
    requests.RevisionBase(99),
)


class Lookup(Items):
    def apply(self, position: int) -> Any:
        return self.items[position]


def apply_batches(replica: Replica, *batches: tuple[Any, ...]) -> str:
    """Apply batches of commands and a comparison point, and return the checksum of the results."""
    for commands in batches:
        index = replica.applied_index + 1
        replica.apply(index, ENCODER.encode(Batch(0, 1, index, commands)), is_awaited=False)
    replica.apply(replica.applied_index + 1, ENCODER.encode(ComparisonPoint(hashes_state=False)))
    return next((f"{checksum.value:08x}" for checksum in replica.take_checksums()), "none")


def checksum_result(result: Any) -> str:
    """Checksum a result alone, in a list and in a dict, which take different paths, and in more than one batch."""
    replica = Replica(Lookup)
    replica.machine.items = [result, [result], {"key": result}]
    return apply_batches(replica, (0, 1), (2,))


def checksum_retries() -> str:
    """Checksum a batch that arrives twice, and then a retry of its request in another batch."""
    replica = Replica(Lookup)
    replica.machine.items = ["result"]
    for index, sequence in enumerate((1, 1, 2), 1):
        replica.apply(index, ENCODER.encode(BatchWithIds(0, 1, sequence, (0,), {0: "request"}, 10)))
    return apply_batches(replica)


def checksum_state(pieces: Any) -> str:
    state_hash = StateHash(lambda: pieces, now=lambda: 0)
    list(state_hash.steps)
    return f"{state_hash.checksum:016x}"


def record_checksums(_: Path) -> dict[str, str]:
    found = {f"result: {name}": " ".join(map(checksum_result, values)) for name, values in RESULTS.items()}
    found |= {f"state: {name}": " ".join(map(checksum_state, values)) for name, values in STATE_HASHES.items()}
    found["retries"] = checksum_retries()
    replica = Replica(StoreMachine)
    for number, write in enumerate(STORE_WRITES):
        result = apply_batches(replica, (write,))
        found[f"store: write {number:02}"] = f"{result} {checksum_state(replica.machine.state_hash())}"
    large = Replica(StoreMachine)
    apply_batches(large, tuple(Put(b"%d" % key, bytes(1000)) for key in range(600)))
    found["store: several pieces"] = checksum_state(large.machine.state_hash())
    return found


def record_sqlite_example(directory: Path) -> dict[str, str]:
    """Record what the example gives the node to checksum. The example has its own `comparison_version`."""
    statements = (
        "create table t (n)",
        "insert into t values (1), (0.5), ('x'), (x'ff'), (null)",
        "select * from t",
        "?",
    )
    with closing(Database(directory)) as database:
        results = [database.apply(statement, index) for index, statement in enumerate(statements, 1)]
        compared = list(map(database.compared_result, results))
        return {"results": repr(compared), "state": repr(b"".join(database.state_hash()))}
