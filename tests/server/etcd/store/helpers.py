"""Helpers that send requests to a store, and return errors as values."""

from collections.abc import Callable, Iterable
from typing import Any

from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import Range, StoredKeyValue, Txn, Write
from raftserver.etcd.store.snapshots import decode_frames, from_records
from raftserver.etcd.store.store import Store
from raftserver.etcd.store.validation import is_read_only

EVERYTHING = (b"\0", b"\0")
"""The key and `range_end` of the range of all keys."""


def answer(ask: Callable[[Any], Any], request: object) -> object:
    """Return the response, or the RequestError."""
    try:
        return ask(request)
    except RequestError as error:
        return error


def ask(store: Store, request: Write | Range) -> object:
    """Apply or read, depending on the request; return the response or the RequestError."""
    is_read = isinstance(request, Range) or (isinstance(request, Txn) and is_read_only(request))
    return answer(store.read if is_read else store.apply, request)


def store_after(*requests: Write) -> Store:
    """Return a store after some requests, valid or not."""
    store = Store()
    for request in requests:
        answer(store.apply, request)
    return store


def all_at(store: Store, revision: int = 0) -> tuple[StoredKeyValue, ...]:
    """Return all keys at a revision."""
    return tuple(store.read(Range(*EVERYTHING, revision=revision)).kvs)


def snapshot_of(store: Store) -> bytes:
    """Return the encoded store."""
    return b"".join(store.to_snapshot().chunks())


def from_snapshot(chunks: Iterable[bytes]) -> Store:
    """Return the store for an encoded snapshot."""
    return Store(from_records(decode_frames(chunks)))
