"""The store compared with a simple model, and with itself after compactions and snapshots."""

from itertools import chain
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import Compaction, KeyEvent, Range, Write
from raftserver.etcd.store.store import Store
from tests.server.etcd.store.helpers import all_at, answer, from_snapshot, snapshot_of, store_after
from tests.server.etcd.store.model import Model
from tests.server.etcd.store.strategies import READS, WRITES
from tests.support.sizes import sized

REQUESTS = st.lists(WRITES, max_size=25)


@pytest.mark.slow
@settings(max_examples=sized(75, 300), deadline=None)
@given(st.lists(st.one_of(WRITES, WRITES, READS), max_size=25))
def test_every_response_equals_that_of_the_model(requests: list[Write]) -> None:
    store = Store()
    model = Model()
    for request in requests:
        is_read = isinstance(request, Range)
        assert answer(store.read if is_read else store.apply, request) == answer(model.apply, request)
        assert (store.revision, store.compact_revision) == (model.revision, model.compacted)
    assert list(store.leases()) == list(model.leases)
    for id in model.leases:
        lease = store.lease(id)
        assert lease is not None
        assert (lease.ttl, lease.renewal, sorted(lease.keys)) == (
            model.leases[id],
            model.renewal(id),
            [kv.key for kv in model.now().values() if kv.lease == id],
        )
    for revision in range(max(1, store.compact_revision), store.revision + 1):
        assert all_at(store, revision) == tuple(model.at(revision).values())


@settings(max_examples=sized(25, 100), deadline=None)
@given(REQUESTS, st.integers(-1, 20))
def test_a_compaction_does_not_change_later_revisions(requests: list[Write], revision: int) -> None:
    store = store_after(*requests)
    compacted = store_after(*requests)
    if isinstance(answer(compacted.apply, Compaction(revision)), RequestError):
        assert snapshot_of(store) == snapshot_of(compacted)
        return
    assert compacted.size <= store.size
    for each in range(max(revision, 1), store.revision + 1):
        assert all_at(store, each) == all_at(compacted, each)
        assert store.changes(each, 100) == compacted.changes(each, 100)
    for each in range(1, revision):
        with pytest.raises(RequestError, match="has been compacted"):
            all_at(compacted, each)


@settings(max_examples=sized(25, 100), deadline=None)
@given(REQUESTS, st.integers(1, 8))
def test_changes_from_any_revision_lead_to_the_current_state(requests: list[Write], most: int) -> None:
    store = store_after(*requests)
    for start in range(max(1, store.compact_revision), store.revision + 1):
        state = {kv.key: kv for kv in all_at(store, start)}
        for revision, events in chain.from_iterable(batches(store, start + 1, most)):
            for event in events:
                repeat(state, revision, event)
            assert tuple(state[key] for key in sorted(state)) == all_at(store, revision)


def batches(store: Store, revision: int, most: int) -> list[list[tuple[int, list[KeyEvent]]]]:
    result = []
    while revision <= store.revision:
        batch = list(store.changes(revision, most))
        assert [each for each, _ in batch] == list(range(revision, revision + len(batch)))
        assert len(batch) == 1 or sum(len(events) for _, events in batch) <= most
        result.append(batch)
        revision += len(batch)
    assert not store.changes(revision, most)
    return result


def repeat(state: dict[bytes, Any], revision: int, event: KeyEvent) -> None:
    key = event.kv.key
    assert event.kv.mod_revision == revision
    assert event.prev_kv == state.get(key)
    if event.is_deletion:
        del state[key]
    else:
        state[key] = event.kv


@settings(max_examples=sized(25, 100), deadline=None)
@given(REQUESTS, REQUESTS, st.integers(1, 50))
def test_a_store_equals_its_decoded_snapshot(requests: list[Write], later: list[Write], size: int) -> None:
    store = store_after(*requests)
    before = store.to_snapshot()
    hashed = store.hash()
    held = store.size
    expected = snapshot_of(store)
    for request in later:
        answer(store.apply, request)
    encoded = b"".join(before.chunks())
    assert encoded == expected
    decoded = from_snapshot(encoded[start : start + size] for start in range(0, len(encoded), size))
    assert (snapshot_of(decoded), decoded.hash(), decoded.size) == (expected, hashed, held)
    again = store_after(*requests)
    for request in later:
        assert answer(decoded.apply, request) == answer(again.apply, request)
    assert snapshot_of(decoded) == snapshot_of(again) == snapshot_of(store)


@settings(max_examples=sized(25, 100), deadline=None)
@given(REQUESTS, REQUESTS)
def test_the_hash_up_to_a_revision_equals_that_of_the_store_at_that_time(
    requests: list[Write], later: list[Write]
) -> None:
    store = store_after(*requests)
    revision = store.revision
    hashed = store.hash()
    for request in later:
        if not isinstance(request, Compaction):
            answer(store.apply, request)
    if revision > store.compact_revision:
        assert store.hash(revision) == hashed
    if store.revision > revision:
        assert store.hash() != hashed
