"""Snapshots: bytes become a state machine that works, or are refused."""

from collections.abc import Iterator
from contextlib import suppress

from raftimpl.core.types import MalformedInputError
from raftserver.etcd.store.requests import Compaction, DeleteRange, LeaseGrant, Put, Range, RangeResponse, Txn
from raftserver.etcd.store.snapshots import LENGTH_BYTES
from raftserver.node.records import Batch
from raftserver.node.replica import Replica
from raftserver.node.storage.snapshots import snapshot_name
from tests.server.node.replicas import encode_batch, from_snapshot, load_replica, new_replica
from tests.support.extreme_numbers import with_extreme_numbers
from tests.support.fuzzing import fuzz

HISTORY = (
    (LeaseGrant(1, 60), LeaseGrant(-(2**63), 60)),
    tuple(Put(b"key %d" % number, b"x" * number, number % 2) for number in range(20)),
    (Compaction(10), DeleteRange(b"key 1", b"key 2"), Txn(success=(Put(b"a"), Put(b"b", b"\xff")))),
)


def replica(batches: int) -> Replica:
    found = new_replica()
    for index, requests in enumerate(HISTORY[:batches], 1):
        found.apply(index, encode_batch(Batch(index % 2, 1, index, requests)))
    return found


def snapshot_of(of: Replica) -> bytes:
    return b"".join(of.to_snapshot())


def load_and_use(snapshot: bytes) -> None:
    """Load a snapshot; require that the machine keeps working, and can be saved again."""
    index = from_snapshot([snapshot]).applied_index
    loaded = load_replica(snapshot_name(index if 0 <= index < 2**62 else 0, "0" * 64), [snapshot])
    again = from_snapshot([snapshot_of(loaded)])
    assert snapshot_of(again) == snapshot_of(loaded)
    before = loaded.machine.store.revision
    applied = loaded.apply(loaded.applied_index + 1, encode_batch(Batch(7, 1, 1, (Put(b"key 1"),))))
    assert applied is not None
    assert loaded.machine.store.revision == before + 1
    found = loaded.machine.store.read(Range(b"\0", b"\0"))
    assert isinstance(found, RangeResponse)
    for kv in found.kvs:
        assert 1 < kv.create_revision <= kv.mod_revision <= found.revision < 2**63
        assert 1 <= kv.version <= kv.mod_revision
    assert all(-(2**63) <= lease < 2**63 for lease in loaded.machine.store.leases())
    numbers = [loaded.applied_index, *(number for session in loaded.sessions.items() for number in session[1])]
    assert all(0 <= number < 2**63 for number in numbers)


def test_snapshots() -> None:
    fuzz(load_and_use, [snapshot_of(replica(batches)) for batches in range(4)], (MalformedInputError,))


def test_extreme_numbers() -> None:
    sample = snapshot_of(replica(len(HISTORY)))
    for start, end in record_bounds(sample):
        for changed in with_extreme_numbers(sample[start + LENGTH_BYTES : end]):
            record = len(changed).to_bytes(LENGTH_BYTES) + changed
            with suppress(MalformedInputError):
                load_and_use(sample[:start] + record + sample[end:])


def record_bounds(snapshot: bytes) -> Iterator[tuple[int, int]]:
    start = 0
    while start < len(snapshot):
        end = start + LENGTH_BYTES + int.from_bytes(snapshot[start : start + LENGTH_BYTES])
        yield start, end
        start = end
