"""A replica: applies each batch once, in the order of the log."""

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftimpl.core.types import InvariantViolationError, MalformedInputError
from raftserver.etcd.store import errors
from raftserver.etcd.store.requests import Put, PutResponse, Range
from raftserver.node.records import Batch
from raftserver.node.replica import Applied, Replica
from tests.server.etcd.store.helpers import snapshot_of, store_after
from tests.server.etcd.store.strategies import WRITES
from tests.server.node.replicas import encode_batch, from_snapshot, new_replica
from tests.support.sizes import sized

decode_batch = new_replica().decode_batch

BATCHES = st.builds(
    Batch, st.integers(1, 3), st.integers(1, 2), st.integers(1, 5), st.lists(WRITES, max_size=3).map(tuple)
)
COMMANDS = st.lists(st.one_of(BATCHES.map(encode_batch), st.none(), st.binary(max_size=5)), max_size=20)


def batch(origin: int, incarnation: int, sequence: int) -> bytes:
    return encode_batch(Batch(origin, incarnation, sequence, (Put(b"a", b"%d" % sequence),)))


def replica_after(*commands: bytes | None) -> Replica:
    replica = new_replica()
    for index, command in enumerate(commands, 1):
        replica.apply(index, command)
    return replica


NUMBERS: dict[str, tuple[list[tuple[int, int, int]], list[bool]]] = {
    "in order": ([(1, 1, 1), (1, 1, 2), (1, 1, 3)], [False, False, False]),
    "repeated": ([(1, 1, 1), (1, 1, 1)], [False, True]),
    "overtaken": ([(1, 1, 2), (1, 1, 1), (1, 1, 3)], [False, True, False]),
    "lost": ([(1, 1, 1), (1, 1, 5)], [False, False]),
    "a new start": ([(1, 1, 7), (1, 2, 1), (1, 2, 2)], [False, False, False]),
    "from before a new start": ([(1, 2, 1), (1, 1, 8), (1, 2, 2)], [False, True, False]),
    "of another server": ([(1, 1, 1), (2, 1, 1), (1, 1, 1), (2, 1, 2)], [False, False, True, False]),
    "of server 0, numbered from 0": ([(0, 0, 0), (0, 0, 0)], [False, True]),
}


@pytest.mark.parametrize("name", NUMBERS)
def test_a_batch_is_applied_once(name: str) -> None:
    numbers, repeated = NUMBERS[name]
    replica = new_replica()
    revision = 1
    for index, (number, is_repeated) in enumerate(zip(numbers, repeated, strict=True), 1):
        revision += not is_repeated
        answers = () if is_repeated else (PutResponse(revision),)
        assert replica.apply(index, batch(*number)) == Applied(*number, answers, is_repeated)
        assert replica.machine.store.revision == revision


def test_a_refused_request_does_not_affect_the_rest_of_its_batch() -> None:
    requests = (Put(b"a"), Put(b""), Put(b"b", lease=1), Put(b"b"))
    applied = new_replica().apply(1, encode_batch(Batch(1, 1, 1, requests)))
    assert applied is not None
    assert applied.results == (PutResponse(2), errors.empty_key(), errors.lease_not_found(), PutResponse(3))


NESTED = encode_batch(Batch(1, 1, 1, ())).replace(b"\x95", b"\x96", 1) + b"\x91" * 200_000
"""A batch with an additional field: a deeply nested list."""


@pytest.mark.parametrize(
    "command",
    [None, b"", b"\xc1", b"\x90", encode_batch(Batch(1, 1, 1, ()))[:-1], pytest.param(NESTED, id="nested too deeply")],
)
def test_no_ops_and_invalid_batches_are_skipped(command: bytes | None) -> None:
    replica = new_replica()
    assert replica.apply(1, command) is None
    assert (replica.applied_index, replica.machine.store.revision, replica.sessions) == (1, 1, {})


@pytest.mark.parametrize("index", [0, 1, 3])
def test_entries_must_be_applied_in_order(index: int) -> None:
    replica = replica_after(batch(1, 1, 1))
    with pytest.raises(InvariantViolationError, match=f"cannot apply entry {index} after entry 1"):
        replica.apply(index, batch(1, 1, 2))
    assert (replica.applied_index, replica.machine.store.revision) == (1, 2)


@given(BATCHES)
def test_batches_are_decoded_unchanged(batch: Batch) -> None:
    assert decode_batch(encode_batch(batch)).as_sent() == batch


@given(st.binary(max_size=40))
def test_invalid_batches_are_refused(encoded: bytes) -> None:
    with suppress(MalformedInputError):
        assert isinstance(decode_batch(encoded), Batch)


def test_a_batch_with_a_range_is_refused() -> None:
    with pytest.raises(MalformedInputError, match="invalid batch"):
        decode_batch(encode_batch(Batch(1, 1, 1, (Range(b"a"),))))


@settings(max_examples=sized(25, 100), deadline=None)
@given(COMMANDS, COMMANDS)
def test_a_machine_equals_its_decoded_snapshot(commands: list[bytes | None], later: list[bytes | None]) -> None:
    replica = replica_after(*commands)
    again = replica_after(*commands)
    decoded = from_snapshot(replica.to_snapshot())
    assert b"".join(decoded.to_snapshot()) == b"".join(again.to_snapshot())
    for index, command in enumerate(later, len(commands) + 1):
        assert decoded.apply(index, command) == again.apply(index, command)
    assert (decoded.sessions, decoded.applied_index) == (again.sessions, again.applied_index)
    assert snapshot_of(decoded.machine.store) == snapshot_of(again.machine.store)


def test_a_snapshot_without_sessions_is_refused() -> None:
    with pytest.raises(MalformedInputError, match="expected a Sessions record"):
        from_snapshot([snapshot_of(store_after())])
