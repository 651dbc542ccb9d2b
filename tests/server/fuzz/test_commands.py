"""Log entries: applying and saving any command, even from a faulty server, raises nothing."""

import msgspec

from raftserver.etcd.store.requests import (
    Compaction,
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    LeaseExpire,
    LeaseGrant,
    LeaseKeepAlive,
    LeaseRevoke,
    Put,
    Range,
    SortOrder,
    SortTarget,
    Txn,
)
from raftserver.node.records import Batch
from tests.server.node.replicas import encode_batch, from_snapshot, new_replica
from tests.support.extreme_numbers import with_extreme_numbers
from tests.support.fuzzing import fuzz

BEFORE = encode_batch(
    Batch(0, 1, 1, (LeaseGrant(1, 60), Put(b"a", b"1", 1), Put(b"b"), Put(b"a", b"2"), Compaction(3)))
)
EQUAL = CompareResult.EQUAL
COMMANDS = [
    encode_batch(Batch(1, 1, 1, requests))
    for requests in (
        (Put(b"a", b"1", 1, True), DeleteRange(b"a", b"c", True), Compaction(4)),
        (LeaseGrant(2, 60), LeaseKeepAlive(1), LeaseExpire(1, 1), LeaseRevoke(2)),
        (Txn((Compare(EQUAL, CompareTarget.VERSION, b"a", 1, b"c"),), (Range(b"a", b"c", 1, 4),), (Put(b"c"),)),),
        (Txn((Compare(EQUAL, CompareTarget.VALUE, b"a", b"2"),), (Txn((), (Put(b"a", b"3"),)),)),),
        (Txn((), (Range(b"a", b"\0", 0, 0, SortOrder.DESCEND, SortTarget.VALUE, False, True, False, 1, 9, 1, 9),)),),
    )
]


def apply(command: bytes) -> None:
    replica = new_replica()
    replica.apply(1, BEFORE)
    replica.apply(2, command)
    from_snapshot(replica.to_snapshot())


def test_commands() -> None:
    fuzz(apply, COMMANDS, ())


def test_extreme_numbers_and_other_types() -> None:
    for command in COMMANDS:
        for changed in with_extreme_numbers(command):
            apply(changed)
    for value in (b"1", None):
        target = CompareTarget.VERSION if value else CompareTarget.VALUE
        compare = Compare(EQUAL, target, b"a", value or 1)
        apply(msgspec.msgpack.encode(Batch(1, 1, 1, (Txn((compare,)),))))
