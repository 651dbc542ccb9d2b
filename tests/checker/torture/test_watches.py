"""A watch must receive each event of the store once, in order."""

import pytest

pytest.importorskip("google.protobuf")
pytest.importorskip("sortedcontainers")

from raftimpl.store.requests import DeleteRange, Put, Txn
from raftimpl.store.store import Store
from raftproof.torture.simulated.watches import KeyChange, store_changes, watch_differences

PUT = KeyChange(2, b"a", b"x")
OTHER = KeyChange(2, b"b", b"y")
DELETION = KeyChange(3, b"a", None)
SEEN = [PUT, OTHER, DELETION]


def test_the_history_of_a_store() -> None:
    store = Store()
    assert store_changes(store) == []
    store.apply(Txn(success=(Put(b"a", b"x"), Put(b"b", b"y"))))
    store.apply(DeleteRange(b"a"))
    assert store_changes(store) == SEEN


def test_all_of_it_is_right() -> None:
    assert watch_differences("s0", SEEN, SEEN) == []


@pytest.mark.parametrize(
    ("received", "number"),
    [
        ([], 1),
        ([PUT, OTHER], 3),
        ([PUT, DELETION], 2),
        ([PUT, PUT, OTHER, DELETION], 2),
        ([*SEEN, DELETION], 4),
        ([OTHER, PUT, DELETION], 1),
        ([PUT, OTHER, KeyChange(3, b"a", b"")], 3),
    ],
    ids=["nothing", "late", "lost", "twice", "twice at the end", "another order", "a put for a deletion"],
)
def test_the_first_wrong_event_of_a_watch_is_reported(received: list[KeyChange], number: int) -> None:
    [violation] = watch_differences("s0", received, SEEN)
    assert violation.check == "watches"
    assert violation.text.startswith(f"event {number} of a watch of s0 is ")
