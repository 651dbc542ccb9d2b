"""Snapshots of the store: invalid ones are refused with the reason."""

from collections.abc import Iterable
from contextlib import suppress

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftimpl.core.types import MalformedInputError
from raftserver.etcd.store.requests import Compaction, DeleteRange, LeaseGrant, LeaseRevoke, Put, StoredKeyValue, Txn
from raftserver.etcd.store.snapshots import (
    FORMAT,
    PIECE_BYTES,
    Base,
    End,
    RevisionChanges,
    SnapshotHeader,
    Written,
    encode_frame,
)
from raftserver.etcd.store.store import Store
from tests.server.etcd.store.helpers import from_snapshot, snapshot_of, store_after
from tests.support.sizes import sized

EXAMPLE = snapshot_of(
    store_after(LeaseGrant(1, 60), LeaseGrant(2, 60), *(Put(b"%d" % n, b"x" * n, 1 + n % 2) for n in range(9)),
                LeaseRevoke(2), Compaction(5), Txn(success=(Put(b"a"), DeleteRange(b"1"))))
)  # fmt: skip

HEADER = SnapshotHeader(FORMAT, 5, -1, ((1, 60, 1),), 2)
A = StoredKeyValue(b"a", 2, 4, 2, b"1", 1)
B = StoredKeyValue(b"b", 3, 3, 1, b"1")
BASE = Base((A, B))
PUT = RevisionChanges(((Written(b"c", b"2", 0),),))
END = End(5)

BROKEN: dict[str, tuple[Iterable[msgspec.Struct], str]] = {
    "nothing": ((), "expected a header"),
    "no header": ((BASE, PUT, END), "expected a header"),
    "another format": ((SnapshotHeader("store 0", 5, -1, (), 0), END), "expected a header"),
    "no end": ((HEADER, BASE, PUT), "incomplete after revision 5"),
    "something after the end": ((HEADER, BASE, PUT, END, END), "End at revision 5"),
    "another revision at the end": ((HEADER, BASE, PUT, PUT, END), "End at revision 6"),
    "a second header": ((HEADER, HEADER, PUT, END), "SnapshotHeader at revision 4"),
    "keys out of order": ((HEADER, Base((B, A)), PUT, END), "out of order"),
    "a key twice": ((HEADER, Base((A,)), Base((A,)), PUT, END), "out of order"),
    "a base after changes": ((HEADER, PUT, BASE, END), "out of order"),
    "a revision without changes": ((HEADER, BASE, RevisionChanges(((),)), END), "no changes at revision 5"),
    "a deletion of nothing": ((HEADER, BASE, RevisionChanges(((b"z",),)), END), "KeyError"),
    "a lease twice": (
        (SnapshotHeader(FORMAT, 5, -1, ((1, 60, 1), (1, 60, 2)), 2), BASE, PUT, END),
        "lease already exists",
    ),
    "leases granted at once": (
        (SnapshotHeader(FORMAT, 5, -1, ((1, 60, 1), (2, 60, 1)), 2), BASE, PUT, END),
        "not unique",
    ),
    "a lease renewed in the future": ((SnapshotHeader(FORMAT, 5, -1, ((1, 60, 3),), 2), BASE, PUT, END), "too large"),
    "a lease never granted": ((SnapshotHeader(FORMAT, 5, -1, ((1, 60, 0),), 2), BASE, PUT, END), "too large"),
    "a key with a lease that is not there": (
        (SnapshotHeader(FORMAT, 5, -1, (), 2), BASE, PUT, END),
        "the missing lease 1",
    ),
    "compacted in the future": (
        (SnapshotHeader(FORMAT, 5, 6, ((1, 60, 1),), 2), BASE, PUT, END),
        "compacted at revision 6 of 5",
    ),
    "before the first revision": ((SnapshotHeader(FORMAT, 0, -1, (), 0), End(-1)), "compacted at revision -1 of -1"),
}


@pytest.mark.parametrize("name", BROKEN)
def test_invalid_snapshots_are_refused(name: str) -> None:
    pieces, complaint = BROKEN[name]
    with pytest.raises(MalformedInputError, match=complaint):
        from_snapshot(map(encode_frame, pieces))


def test_the_valid_example_is_accepted() -> None:
    """So the cases above are invalid only for the expected reasons."""
    assert from_snapshot(map(encode_frame, (HEADER, BASE, PUT, END))).revision == 5


def test_every_truncated_snapshot_is_refused() -> None:
    assert from_snapshot([EXAMPLE]).revision > 5
    for length in range(len(EXAMPLE)):
        with pytest.raises(MalformedInputError, match="invalid snapshot"):
            from_snapshot([EXAMPLE[:length]])


@settings(max_examples=sized(75, 300))
@given(st.integers(0, len(EXAMPLE) - 1), st.integers(1, 255))
def test_flipped_bits_never_crash_the_decoder(position: int, flips: int) -> None:
    damaged = bytearray(EXAMPLE)
    damaged[position] ^= flips
    with suppress(MalformedInputError):
        assert from_snapshot([bytes(damaged)]).revision > 0


def test_data_after_the_end_of_a_snapshot_is_refused() -> None:
    with pytest.raises(MalformedInputError, match="incomplete record of 3 bytes at the end"):
        from_snapshot([EXAMPLE, b"\0\0", b"\1"])


def test_pieces_have_a_limited_size() -> None:
    store = Store()
    for number in range(3000):
        store.apply(Put(b"%d" % (number % 1500), b"x" * 1000))
    sizes = [len(piece) for piece in store.to_snapshot().chunks()]
    assert PIECE_BYTES / 2 < max(sizes) < PIECE_BYTES * 1.1
    assert sum(size > PIECE_BYTES / 2 for size in sizes) >= len(sizes) - 4


def test_a_snapshot_does_not_change_with_the_store() -> None:
    """The store has existing and deleted keys, with and without history."""
    store = store_after(Put(b"a"), Put(b"b"), Put(b"c"), Compaction(4), Put(b"d"), Put(b"c"), DeleteRange(b"b"))
    expected = snapshot_of(store)
    snapshot = store.to_snapshot()
    for request in (Put(b"a", b"2"), Put(b"e"), DeleteRange(b"d"), LeaseGrant(1, 60), Compaction(10)):
        store.apply(request)
    assert b"".join(snapshot.chunks()) == expected != snapshot_of(store)
