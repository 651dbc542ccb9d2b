"""Replicas of the store."""

from collections.abc import Iterable

from raftserver.common.codec import ENCODER
from raftserver.etcd.store.machine import StoreMachine
from raftserver.node import replica
from raftserver.node.driver import snapshotter
from raftserver.node.replica import Replica

encode_batch = ENCODER.encode


def new_replica() -> Replica:
    return Replica(StoreMachine)


def from_snapshot(pieces: Iterable[bytes]) -> Replica:
    return replica.from_snapshot(pieces, StoreMachine)


def load_replica(name: bytes, pieces: Iterable[bytes]) -> Replica:
    return snapshotter.load_replica(name, pieces, StoreMachine)
