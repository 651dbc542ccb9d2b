"""Check watches: a client that watches all keys must receive every change of the store once, in order."""

import sys
from collections.abc import AsyncIterator, Sequence
from itertools import zip_longest
from typing import NamedTuple

from raftimpl.etcd.proto import mvcc_pb2 as mvcc
from raftimpl.etcd.proto import rpc_pb2 as rpc
from raftimpl.etcd.watch.hub import WatchHub
from raftimpl.etcd.watch.range_tree import FROM_KEY
from raftimpl.etcd.watch.service import WatchService
from raftimpl.server.backend import NodeBackend
from raftimpl.store.store import Store
from raftproof.torture.checks import TortureViolation

FIRST_REVISION = 1
"""Watches start at the first revision, which still exists: clients of torture compact nothing."""


class KeyChange(NamedTuple):
    """A change of a key at a revision; the value is None for a deletion."""

    revision: int
    key: bytes
    value: bytes | None


class WatchClient:
    """Watches all keys of one server process from the first revision on. `received` has the received changes."""

    def __init__(self, backend: NodeBackend) -> None:
        self.received: list[KeyChange] = []
        self._backend = backend

    async def receive(self) -> None:
        hub = WatchHub(self._backend)
        responses = WatchService(self._backend, hub).watch(all_keys())
        try:
            async for response in responses:
                self.received += map(change_of, response.events)
        finally:
            await responses.aclose()
            await hub.stop()

    async def violations(self, name: str) -> Sequence[TortureViolation]:
        return watch_differences(name, self.received, store_changes(self._backend.store))


async def all_keys() -> AsyncIterator[rpc.WatchRequest]:
    """Create a watch on all keys from the first revision on."""
    create = rpc.WatchCreateRequest(key=FROM_KEY, range_end=FROM_KEY, start_revision=FIRST_REVISION)
    yield rpc.WatchRequest(create_request=create)


def change_of(event: mvcc.Event) -> KeyChange:
    value = None if event.type == mvcc.Event.DELETE else event.kv.value
    return KeyChange(event.kv.mod_revision, event.kv.key, value)


def store_changes(store: Store) -> list[KeyChange]:
    changes: list[KeyChange] = []
    for revision, events in store.changes(FIRST_REVISION, sys.maxsize):
        changes += [
            KeyChange(revision, event.kv.key, None if event.is_deletion else event.kv.value) for event in events
        ]
    return changes


def watch_differences(
    name: str, received: Sequence[KeyChange], stored: Sequence[KeyChange]
) -> Sequence[TortureViolation]:
    """Return the first difference between the received changes and the store's."""
    for number, (got, expected) in enumerate(zip_longest(received, stored), 1):
        if got != expected:
            return [
                TortureViolation(
                    "watches", f"event {number} of a watch of {name} is {got}; in the store it is {expected}"
                )
            ]
    return []
