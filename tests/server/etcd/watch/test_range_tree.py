"""A range tree finds the same ranges as a comparison with each of them, and faster."""

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftserver.etcd.watch.range_tree import FROM_KEY, RangeTree
from tests.server.etcd.api_server import lines_executed

keys = st.binary(max_size=2)
ranges = st.tuples(keys, st.one_of(st.just(FROM_KEY), keys.filter(bool)))


@given(st.lists(ranges, unique=True), st.data(), keys)
def test_all_ranges_that_contain_a_key_are_found(
    added: list[tuple[bytes, bytes]], data: st.DataObject, key: bytes
) -> None:
    tree: RangeTree[tuple[bytes, bytes]] = RangeTree()
    for each in added:
        tree.add(*each, each)
    left = set(added)
    for each in data.draw(st.lists(st.sampled_from(added), unique=True)) if added else ():
        tree.remove(*each)
        left.remove(each)
    wanted = [(start, end) for start, end in left if start <= key and (end == FROM_KEY or key < end)]
    assert sorted(tree.containing(key)) == sorted(wanted)


@pytest.mark.parametrize(
    "nth_range",
    [lambda n: (b"b%05d" % n, b"c"), lambda n: (b"b", b"b%05d" % n), lambda n: (b"b%05d" % n, b"b%05d~" % n)],
    ids=["common end", "common start", "apart"],
)
def test_ranges_without_the_key_cost_little(nth_range: Callable[[int], tuple[bytes, bytes]]) -> None:
    tree: RangeTree[int] = RangeTree()
    for number in range(5000):
        tree.add(*nth_range(number), number)
    for key in (b"a", b"b00002!", b"b04997!", b"d"):
        matches = len(list(tree.containing(key)))
        if matches < 10:
            assert lines_executed(lambda key=key: list(tree.containing(key))) < 2000  # type: ignore[misc]
    assert lines_executed(lambda: tree.remove(*nth_range(2500))) < 2000
