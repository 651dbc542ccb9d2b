"""Samples of everything that a node sends to its peers or writes to its disk."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from unittest.mock import Mock

from msgspec.inspect import type_info

from raftimpl.core.types import Configuration, Entry, InstallSnapshot, Persist, Snapshot
from raftserver.common.codec import ENCODER
from raftserver.etcd.services.cluster_and_maintenance import snapshot_of
from raftserver.etcd.store import snapshots
from raftserver.etcd.store.machine import StoreMachine
from raftserver.etcd.store.requests import Write
from raftserver.node import records
from raftserver.node.backups import write_backup
from raftserver.node.configuration import Url, initial_members
from raftserver.node.disk_machine import MachineThread, OnDisk
from raftserver.node.machine import CommandEncoder
from raftserver.node.records import BatchWithIds, Checksum, ChecksumKind, ReplicaDispute, ReplicaDivergence
from raftserver.node.replica import Replica
from raftserver.node.request_ids import NO_DIGEST
from raftserver.node.storage import layout, wal
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.storage.files import SYSTEM_CALLS, Files, SystemCalls
from raftserver.node.storage.identity import Owner
from raftserver.node.storage.incarnations import Incarnations
from raftserver.node.transport import protocol
from raftserver.node.transport.snapshot_transfer import send_snapshot
from tests.server.encodings.checksums import RESULTS, STORE_WRITES, apply_batches
from tests.server.encodings.records import describe_type, encode_records, records_in, show
from tests.server.node.simulated import Items, StoredItems

MEMBERS = initial_members("peers", {name: [Url("http", name, 1)] for name in "ab"}, "a", "token")
ENTRIES = (Entry(2), Entry(2, b"command"), Entry(2, b"change", Configuration(frozenset({0, 1}), frozenset({2}))))
DISPUTE = ReplicaDispute(Checksum(1, ChecksumKind.RESULTS, 7), "", frozenset({1}), "differs from b")
DIVERGENCE = ReplicaDivergence(1, ChecksumKind.STATE, "outvoted")


def make_replica() -> Replica:
    """Return a replica whose request id has no digest, as after a snapshot of version 0.3.0."""
    replica = Replica(Items)
    replica.apply(1, ENCODER.encode(BatchWithIds(0, 1, 1, ("x", "y"))))
    replica.requests.add("request", NO_DIGEST, None, window=10)
    return replica


def snapshot_digests() -> bytes:
    """Return a snapshot with digests. If they changed, an upgraded node would refuse retries as other commands."""
    replica = Replica(Items)
    commands = ("x", {"b": 1, "a": [2.5]}, {2: "b", 1: ["a"]})
    replica.apply(1, ENCODER.encode(BatchWithIds(0, 1, 1, commands, dict(enumerate("abc")), 10)))
    return b"".join(replica.to_snapshot())


def snapshot_horizon() -> bytes:
    """Return a snapshot of a cluster that has forgotten an issued id. Clients may keep such ids across an upgrade."""
    replica = Replica(Items)
    replica.apply(1, ENCODER.encode(records.ClusterId(7, keeps_horizon=True)))
    request_ids = {position: replica.requests.issue(1, Random(position)) for position in range(2)}
    replica.apply(2, ENCODER.encode(BatchWithIds(0, 1, 1, ("x", "y"), request_ids, window=1)))
    return b"".join(replica.to_snapshot())


def make_store() -> StoreMachine:
    replica = Replica(StoreMachine)
    apply_batches(replica, STORE_WRITES)
    return replica.machine


def snapshot_disk_machine() -> bytes:
    with (
        ThreadPoolExecutor(1) as executor,
        closing(MachineThread(partial(StoredItems, []), Path("unused"), executor)) as thread,
    ):
        replica = Replica(partial(OnDisk, thread))
        apply_batches(replica, ("x", "y"))
        return b"".join(replica.to_snapshot())


def encode_user_commands() -> bytes:
    """Encode commands of the types that MessagePack lacks, so that the encoder must choose their form."""
    commands = (command for name in ("Decimal", "UUID", "date", "datetime", "record") for command in RESULTS[name])
    return b"".join(bytes(CommandEncoder(type(command)).encode(command)) for command in commands)


def record_log_contents() -> dict[str, str]:
    """Record the contents of log entries and snapshot headers, which are both sent and stored."""
    kinds = set(records_in(records)) - {records.NodeRecord, records.ReplicaReport, ReplicaDispute, ReplicaDivergence}
    return {
        **encode_records(*kinds, Write),
        "store commands": describe_type(type_info(Write)),
        "user commands": show(encode_user_commands()),
        "snapshot with digests": show(snapshot_digests()),
        "snapshot with a horizon": show(snapshot_horizon()),
        "snapshot of a disk machine": show(snapshot_disk_machine()),
    }


def record_peer_messages(_: Path) -> dict[str, str]:
    proof = protocol.IncarnationProof(incarnation_id=1, token=2)
    return {
        **encode_records(*records_in(protocol)),
        **record_log_contents(),
        "epoch challenge": proof.challenge.hex(),
        "epoch response": proof.response.hex(),
        "frames of a snapshot": show(asyncio.run(capture_snapshot_transfer())),
    }


async def capture_snapshot_transfer() -> bytes:
    sent = bytearray()
    writer = Mock(asyncio.StreamWriter, write=sent.extend, is_closing=lambda: False)
    reader = asyncio.StreamReader()
    reader.feed_data(bytes(4))  # an empty frame acknowledges the only chunk
    reader.feed_eof()
    message = protocol.ClockedMessage(5, InstallSnapshot(2, Snapshot(1, 1, b"name"), 3))
    await send_snapshot([b"".join(make_replica().to_snapshot())], message, reader, writer, lambda: None)
    return bytes(sent)


def record_data_directory(directory: Path) -> dict[str, str]:
    asyncio.run(fill_data_directory(directory))
    files = [path for path in directory.rglob("*") if path.is_file() and path.name != layout.LOCK]
    return {
        **encode_records(wal.SegmentHeader, Persist, Owner, Incarnations, ReplicaDispute, ReplicaDivergence),
        **record_log_contents(),
        **{f"name {name}": "reserved" for name in layout.NAMES},
        **{f"file {path.relative_to(directory)}": show(path.read_bytes()) for path in files},
    }


async def fill_data_directory(directory: Path) -> None:
    system = SystemCalls()
    system.random = Random(1)
    with closing(DataDir.create_or_open(directory, MEMBERS, system)) as disk:
        await disk.publish_incarnation_ids()
        await disk.accept_peer(1, [42])
        name = await disk.save_snapshot(1, make_replica().to_snapshot())
        disk.append(Persist(1, None, 2, (), Snapshot(1, 1, name)))
        disk.append(Persist(2, 1, 2, ENTRIES))
        await disk.sync()
        disk.record_commit(3)
        disk.record_disputes((DISPUTE,))
        disk.record_divergence(DIVERGENCE)
        disk.record_copy(True)
        disk.record_removal()
        disk.begin_force(4)


def record_library_backup(directory: Path) -> dict[str, str]:
    write_backup(Files(SYSTEM_CALLS), directory / "backup", make_replica().to_snapshot())
    return encode_records(records.Sessions, records.SessionsWithDigests, records.SessionsWithHorizon) | {
        "file backup": show((directory / "backup").read_bytes())
    }


def record_store_snapshot(_: Path) -> dict[str, str]:
    async def download() -> bytes:
        return b"".join([response.blob async for response in snapshot_of(make_store().store.to_snapshot())])

    return {
        **encode_records(snapshots.RECORDS),
        "records": describe_type(type_info(snapshots.RECORDS)),
        "file backup": show(asyncio.run(download())),
    }
