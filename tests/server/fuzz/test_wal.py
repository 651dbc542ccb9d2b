"""Segments of the write-ahead log: damaged or false ones load or are refused."""

from contextlib import suppress
from functools import partial
from random import Random

from raftimpl.core.types import DurableState
from raftserver.node.errors import DiskError
from raftserver.node.storage.files import Files
from raftserver.node.storage.wal import (
    RECORD_HEADER_BYTES,
    RecordKind,
    WriteAheadLog,
    encode_record,
    record_at,
)
from raftserver.torture.simulated.power_loss_filesystem import MemoryFileSystem
from tests.server.node.storage.test_wal import DIRECTORY, IDENTITY, SYNCED, empty_log
from tests.server.node.storage.writes import some_writes
from tests.support.extreme_numbers import with_extreme_numbers
from tests.support.fuzzing import fuzz

SEGMENT = str(DIRECTORY / "0001.wal")


def synced_log(writes: int) -> MemoryFileSystem:
    """Return a log of one segment, all of which is synced."""
    system = empty_log()
    log = opened(system)
    log.repair()
    for write in some_writes(Random(writes), writes):
        log.append(write)
        log.write(log.take_batch())
    log.close()
    return system


def opened(system: MemoryFileSystem) -> WriteAheadLog:
    return WriteAheadLog(Files(system), DIRECTORY, SYNCED, IDENTITY)


def load(system: MemoryFileSystem, segment: bytes) -> DurableState:
    system.put(SEGMENT, segment)
    return opened(system).recovered.durable


def load_the_same(system: MemoryFileSystem, expected: DurableState, segment: bytes) -> None:
    assert load(system, segment) == expected


def test_damage() -> None:
    system = synced_log(12)
    fuzz(partial(load_the_same, system, opened(system).recovered.durable), [system.content(SEGMENT)], (DiskError,))


def test_extreme_numbers_with_valid_checksums() -> None:
    """The records are intact but false: an earlier version accepted them from faulty servers."""
    system = synced_log(4)
    content = system.content(SEGMENT)
    records = []
    offset = 0
    checksum = 0
    while offset < len(content):
        record = record_at(memoryview(content), offset, checksum)
        assert not record.fault
        records.append((RecordKind(record.kind), bytes(record.payload)))
        offset = record.end
        checksum = 0 if record.kind == RecordKind.SEGMENT_HEADER else record.checksum
    assert sum(RECORD_HEADER_BYTES + len(payload) for _, payload in records) == len(content)
    for position, (kind, payload) in enumerate(records):
        for changed in with_extreme_numbers(payload):
            with suppress(DiskError):
                load(system, chained([*records[:position], (kind, changed), *records[position + 1 :]]))


def chained(records: list[tuple[RecordKind, bytes]]) -> bytes:
    segment = b""
    previous = 0
    for kind, payload in records:
        record, checksum = encode_record(kind, payload, previous)
        segment = segment + record
        previous = 0 if kind == RecordKind.SEGMENT_HEADER else checksum
    return segment
