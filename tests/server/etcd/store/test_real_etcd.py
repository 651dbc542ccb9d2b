"""The store compared with a real etcd: the same requests must have equal responses."""

from pathlib import Path

import pytest

from raftserver.etcd.store.requests import LeaseGrant, LeaseRevoke, Put, Range
from raftserver.etcd.store.store import Store
from tests.server.etcd.store.helpers import answer, ask
from tests.server.etcd.store.random_requests import RandomRequests
from tests.server.etcd.store.real_etcd import Etcd, running_etcd

pytestmark = pytest.mark.external


REQUESTS = 2000


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_every_response_equals_that_of_etcd(seed: int, tmp_path: Path) -> None:
    store = Store()
    requests = RandomRequests(seed, store)
    with running_etcd(tmp_path) as etcd:
        for number in range(REQUESTS):
            request = requests.request()
            assert ask(store, request) == answer(etcd.ask, request), f"request {number} of seed {seed}: {request}"
        assert leases_of(store) == {id: etcd.lease(id) for id in etcd.leases()}
        assert_equal_events(store, etcd)


def leases_of(store: Store) -> dict[int, tuple[int, list[bytes]]]:
    return {id: (lease.ttl, sorted(lease.keys)) for id in store.leases() if (lease := store.lease(id))}


def assert_equal_events(store: Store, etcd: Etcd) -> None:
    start = max(store.compact_revision, 1) + 1
    ours = [event for _, events in store.changes(start, store.revision) for event in events]
    theirs = list(etcd.events(start, store.revision))
    assert [(event.kv, event.is_deletion) for event in ours] == [(event.kv, event.is_deletion) for event in theirs]
    seen = set()
    for our, their in zip(ours, theirs, strict=True):
        change = (our.kv.key, our.kv.mod_revision)
        if change not in seen:  # for a second change at the same revision etcd reports the version before the first
            assert our.prev_kv == their.prev_kv
        seen.add(change)


@pytest.mark.parametrize("ttl", [-5, 0, 1, 2, 3])
def test_short_leases_get_the_minimum_ttl_of_etcd(ttl: int, tmp_path: Path) -> None:
    store = Store()
    with running_etcd(tmp_path) as etcd:
        for request in (LeaseGrant(1, ttl), Put(b"a", b"1", 1), LeaseRevoke(1), Range(b"a")):
            assert ask(store, request) == answer(etcd.ask, request)
