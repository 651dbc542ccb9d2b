"""The driver's log behaves like the tuple for which the core is proved, and a commit does not copy it."""

import tracemalloc
from itertools import count, product
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftimpl.core.types import DurableState, Entry, Log
from raftserver.etcd.store.requests import Put
from raftserver.node import Limits
from raftserver.node.driver.shared_entries import SharedEntries
from tests.server.node.driver.cluster import in_virtual_time, nodes

BOUNDS = st.none() | st.integers(-8, 8)
SLICES = st.builds(slice, BOUNDS, BOUNDS, st.sampled_from([None, 1, 2, -1]))


@given(st.lists(st.tuples(st.integers(0), st.integers(-2, 3) | SLICES), max_size=15))
def test_every_version_equals_its_tuple(operations: list[tuple[int, int | slice]]) -> None:
    terms = count()
    versions: list[tuple[Any, Any]] = [(SharedEntries([], 0), ())]
    for choice, operation in operations:
        shared, plain = versions[choice % len(versions)]
        if isinstance(operation, slice):
            versions.append((shared[operation], plain[operation]))
        else:
            new = tuple(Entry(next(terms)) for _ in range(abs(operation)))
            versions.append((shared + new, plain + new) if operation >= 0 else (new + shared, new + plain))
    for shared, plain in versions:
        assert (tuple(shared), len(shared), hash(shared)) == (plain, len(plain), hash(plain))
        assert all(shared[position] is plain[position] for position in range(-len(plain), len(plain)))
        with pytest.raises(IndexError):
            shared[len(plain)]
    for (shared, plain), (other, other_plain) in product(versions, repeat=2):
        assert (shared == other) == (plain == other) == (plain == other_plain) != (shared != other)


@in_virtual_time
async def test_a_commit_does_not_copy_the_log() -> None:
    length = 10_000
    async with nodes(limits=Limits(snapshot_entries=10**6)) as cluster:
        for server, disk in cluster.network.disks.items():
            await cluster.crash(server)
            disk.durable = DurableState(1, None, Log((Entry(1),) * length))
            disk.commit_index = length
            disk._make_durable = lambda _: None  # this test's disk would copy the log itself
            cluster.start(server)
        follower = await cluster.follower()
        await follower.write(Put(b"key"))
        tracemalloc.start()
        try:
            await follower.write(Put(b"key"))
            _, peak_bytes = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert peak_bytes < 8 * length
