"""The sequential specification of the key-value store.

A store maps keys to JSON documents. Each operation takes a store, and returns the next store and a result. The
replicated store must be linearizable: it must behave as if all operations went through `apply` one at a time.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

Key = str

Document = str
"""A JSON value as canonical text (see `document`), so that documents can be compared as strings."""

Store = Mapping[Key, Document]

EMPTY: Store = {}


def document(value: Any) -> Document:
    """Return the canonical JSON text of a value: sorted keys, no spaces.

    Raises ValueError for values that JSON cannot represent (NaN, sets, non-string keys, ...).
    """
    _require_string_keys(value)
    try:
        text = json.dumps(value, sort_keys=True, separators=(",", ":"), allow_nan=False, ensure_ascii=False)
        text.encode()  # rejects lone surrogates, which json.dumps accepts but UTF-8 cannot encode
        return text
    except (TypeError, ValueError, RecursionError) as error:
        raise ValueError(f"not a JSON document: {error}") from error


def _require_string_keys(value: Any) -> None:
    """Refuse non-string keys, which json.dumps would silently convert to strings."""
    if isinstance(value, dict):
        for key, item in value.items():
            if not isinstance(key, str):
                raise ValueError(f"not a JSON document: the key {key!r} is not a string")
            _require_string_keys(item)
    elif isinstance(value, list | tuple):
        for item in value:
            _require_string_keys(item)


@dataclass(frozen=True)
class PutDocument:
    """Store a document under a key. The result holds the previous document."""

    key: Key
    document: Document


@dataclass(frozen=True)
class DeleteDocument:
    """Remove a key. Succeeds if the key exists; the result holds the removed document."""

    key: Key


@dataclass(frozen=True)
class CompareAndSet:
    """Store `document` under `key` if the current document is `expected`.

    If `expected` is None, the key must be absent. The result holds the previous document, whether or not it was
    replaced.
    """

    key: Key
    expected: Document | None
    document: Document


@dataclass(frozen=True)
class GetDocument:
    """Read one key. Succeeds if the key exists."""

    key: Key


@dataclass(frozen=True)
class ListPrefix:
    """Read all keys that start with `prefix`, in key order."""

    prefix: str = ""


Write = PutDocument | DeleteDocument | CompareAndSet
Read = GetDocument | ListPrefix
Operation = Write | Read


@dataclass(frozen=True)
class OperationResult:
    """The response to a client: whether the operation succeeded, and the documents that it found or replaced."""

    succeeded: bool
    documents: tuple[tuple[Key, Document], ...] = ()


def apply(store: Store, operation: Operation) -> tuple[Store, OperationResult]:
    """Return the next store and the result of the operation. `store` itself is not changed."""
    match operation:
        case GetDocument(key):
            return store, OperationResult(key in store, _found(store, key))
        case ListPrefix(prefix):
            found = sorted((key, stored) for key, stored in store.items() if key.startswith(prefix))
            return store, OperationResult(True, tuple(found))
        case PutDocument(key, new):
            return {**store, key: new}, OperationResult(True, _found(store, key))
        case DeleteDocument(key):
            rest = {other: stored for other, stored in store.items() if other != key}
            return rest, OperationResult(key in store, _found(store, key))
        case CompareAndSet(key, expected, new):
            matches = store.get(key) == expected
            after = {**store, key: new} if matches else store
            return after, OperationResult(matches, _found(store, key))


def _found(store: Store, key: Key) -> tuple[tuple[Key, Document], ...]:
    return ((key, store[key]),) if key in store else ()
