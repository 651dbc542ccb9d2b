"""Replicas of the store."""

from collections.abc import Iterable

from raftimpl.common.codec import ENCODER
from raftimpl.etcd.store.machine import StoreMachine
from raftimpl.node import replica
from raftimpl.node.driver import snapshotter
from raftimpl.node.replica import Replica

encode_batch = ENCODER.encode


def new_replica() -> Replica:
    return Replica(StoreMachine)


def from_snapshot(pieces: Iterable[bytes]) -> Replica:
    return replica.from_snapshot(pieces, StoreMachine)


def load_replica(name: bytes, pieces: Iterable[bytes]) -> Replica:
    return snapshotter.load_replica(name, pieces, StoreMachine)
