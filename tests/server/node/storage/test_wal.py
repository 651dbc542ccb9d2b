"""The write-ahead log: all fsynced writes are recovered, and damage is refused."""

import contextlib
import re
from pathlib import Path
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftimpl.core.types import Entry, InvariantViolationError, Persist, Snapshot
from raftserver.node.errors import DiskError
from raftserver.node.storage.files import Files
from raftserver.node.storage.wal import Identity, LogReplay, WriteAheadLog, create_log, damaged
from raftserver.torture.simulated.power_loss_filesystem import MemoryFileSystem, SimulatedCrash
from tests.server.node.storage.writes import folded, next_write, some_writes

DIRECTORY = Path("/wal")
SYNCED = Path("/synced")
IDENTITY = Identity(7, 1)

randoms = st.integers(0, 1 << 32).map(Random)


def empty_log() -> MemoryFileSystem:
    system = MemoryFileSystem()
    system.mkdir(str(DIRECTORY))
    create_log(Files(system), DIRECTORY, SYNCED, IDENTITY)
    return system


class Opened(WriteAheadLog):
    """An open and repaired log."""

    def __init__(self, system: MemoryFileSystem, segment_bytes: int) -> None:
        super().__init__(Files(system), DIRECTORY, SYNCED, IDENTITY)
        self.segment_bytes = segment_bytes
        self.repaired = self.repair()


def opened(system: MemoryFileSystem, segment_bytes: int = 700) -> Opened:
    return Opened(system, segment_bytes)


def write_all(system: MemoryFileSystem, random: Random, writes: list[Persist], segment_bytes: int = 700) -> int:
    """Write in batches, and crash during the last one. Return the number of fsynced records."""
    log = opened(system, segment_bytes)
    synced = log.records
    for number, write in enumerate(writes, synced + 1):
        assert log.append(write) == number
        if random.random() < 0.4:
            log.write(log.take_batch())
            synced = number
            if random.random() < 0.3:
                log.discard()
    system.stop_at = system.calls + 2  # at most one system call more: the write, or the beginning of another segment
    with contextlib.suppress(SimulatedCrash):
        log.write(log.take_batch())
    return synced


@given(randoms, st.integers(0, 40), st.integers(100, 3000))
def test_all_writes_are_recovered(random: Random, count: int, segment_bytes: int) -> None:
    """For all kinds of writes, in any batches and segments, with discarded segments."""
    writes = some_writes(random, count)
    system = empty_log()
    synced = write_all(system, random, writes, segment_bytes)
    log = opened(system.killed(), segment_bytes)
    assert synced <= log.records <= count
    assert log.recovered.durable == folded(writes[: log.records])
    assert opened(system.killed(), segment_bytes).recovered.durable == log.recovered.durable


@given(randoms, st.integers(0, 30))
def test_writes_continue_after_a_restart(random: Random, count: int) -> None:
    writes = some_writes(random, count)
    system = empty_log()
    for _ in range(3):
        more = random.randrange(1 + count)
        done = opened(system).records
        write_all(system, random, writes[done : done + more])
        system = system.killed()
    log = opened(system)
    assert log.recovered.durable == folded(writes[: log.records])


@given(randoms, st.integers(1, 25), st.data())
def test_damage_is_refused_or_was_never_synced(random: Random, count: int, data: st.DataObject) -> None:
    """After flipped bits and truncated or missing files, all fsynced writes are recovered, or the error names the
    damage.
    """
    writes = some_writes(random, count)
    system = empty_log()
    synced = write_all(system, random, writes)
    system = system.killed()
    damage_something(system, data)
    refusal = r"(/wal/\d{4}\.wal|/synced) is damaged at offset \d+|the file `synced`"
    log = opened_or_refused(system, refusal)
    if log is not None:
        assert synced <= log.records <= count
        assert log.recovered.durable == folded(writes[: log.records])


def opened_or_refused(system: MemoryFileSystem, refusal: str) -> Opened | None:
    """Open the log; return None if it is refused with this error."""
    refused = None
    try:
        return opened(system)
    except DiskError as error:
        refused = error
    assert re.search(refusal, str(refused))
    return None


def damage_something(system: MemoryFileSystem, data: st.DataObject) -> None:
    paths = ["/synced", *(f"/wal/{name}" for name in system.listing("/wal") if name.endswith(".wal"))]
    path = data.draw(st.sampled_from(paths))
    content = bytearray(system.content(path))
    match data.draw(st.sampled_from(["flip", "flip", "cut", "remove", "append"])):
        case "flip":
            content[data.draw(st.integers(0, len(content) - 1))] ^= 1 << data.draw(st.integers(0, 7))
        case "cut":
            del content[data.draw(st.integers(0, len(content))) :]
        case "remove":
            system.remove(path)
            return
        case "append":
            content += data.draw(st.binary(max_size=30))
    system.put(path, bytes(content))


@pytest.mark.slow
def test_every_bit_of_a_small_log() -> None:
    """Every flipped bit in fsynced data is detected."""
    system = empty_log()
    writes = some_writes(Random(3), 3)
    log = opened(system)
    for write in writes:
        log.append(write)
    log.write(log.take_batch())
    for path in ("/synced", "/wal/0001.wal"):
        content = system.content(path)
        for bit in range(len(content) * 8):
            flipped = bytearray(content)
            flipped[bit // 8] ^= 1 << bit % 8
            system.put(path, bytes(flipped))
            with pytest.raises(
                DiskError,
                match=rf"{path} is damaged at offset \d+: (the checksum|the record is incompl)",
            ):
                opened(system.killed())
        system.put(path, content)
    assert opened(system.killed()).recovered.durable == folded(writes)


def test_every_length_of_a_small_log() -> None:
    """A fsynced batch must not be truncated, another one may be, anywhere."""
    system = empty_log()
    writes = some_writes(Random(5), 6, snapshots=False)
    log = opened(system)
    for write in writes[:3]:
        log.append(write)
    log.write(log.take_batch())
    end = log._end.offset
    for write in writes[3:]:
        log.append(write)
    batch = log.take_batch()
    whole = system.content("/wal/0001.wal") + b"".join(batch.records)
    for size in range(len(whole) + 1):
        system.put("/wal/0001.wal", whole[:size])
        found = system.killed()
        if size < end:
            with pytest.raises(DiskError, match=r"/wal/0001.wal is damaged at offset \d+: .* This data was fsynced"):
                opened(found)
        else:
            log = opened(found)
            assert log.recovered.durable == folded(writes[: log.records])
            assert log.records >= 3
            assert len(found.content("/wal/0001.wal")) == log.recovered.end.offset <= size
            cut = size - log.recovered.end.offset
            expected = f"removed {cut} bytes at offset {log.recovered.end.offset} of /wal/0001.wal: an incomplete write"
            assert log.repaired == (expected if cut else "")
            assert opened(found.killed()).repaired == ""


def test_damage_before_a_later_batch_is_refused_with_an_old_synced_position() -> None:
    """The synced position may be old after a power failure. But the second batch proves that the first was fsynced."""
    system = empty_log()
    old_position = system.content("/synced")
    log = opened(system)
    random = Random(1)
    state = folded([])
    offsets = []
    for size in (2, 1):
        for _ in range(size):
            write = next_write(random, state, snapshots=False)
            log.append(write)
        offsets.append(log._end.offset)
        log.write(log.take_batch())
    system.put("/synced", old_position)
    content = bytearray(system.content("/wal/0001.wal"))
    content[offsets[0] + 12] ^= 1
    system.put("/wal/0001.wal", bytes(content))
    with pytest.raises(
        DiskError, match=f"/wal/0001.wal is damaged at offset {offsets[0]}: the checksum does not match"
    ):
        opened(system.killed())
    system.put("/wal/0001.wal", bytes(content[: offsets[1]]))
    assert opened(system.killed()).records == 0, "without a second batch, the first may not have been fsynced"


def three_segments(identity: Identity = IDENTITY, command: bytes = b"x") -> MemoryFileSystem:
    """Return a log with three segments of two batches each."""
    system = MemoryFileSystem()
    system.mkdir(str(DIRECTORY))
    create_log(Files(system), DIRECTORY, SYNCED, identity)
    log = WriteAheadLog(Files(system), DIRECTORY, SYNCED, identity)
    log.segment_bytes = 340
    log.repair()
    for index in range(1, 7):
        log.append(Persist(1, None, index, (Entry(1, command),)))
        log.write(log.take_batch())
    assert system.listing("/wal") == ["0001.wal", "0002.wal", "0003.wal"]
    return system


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda s: s.remove("/wal/0001.wal"), "/wal/0001.wal is damaged at offset 0: the segment is missing, and no"),
        (lambda s: s.remove("/wal/0002.wal"), "/wal/0002.wal is damaged at offset 0: the segment is missing"),
        (lambda s: s.remove("/wal/0003.wal"), "/wal/0003.wal is damaged at offset 0: the segment is missing"),
        (lambda s: s.remove("/synced"), "/synced is damaged at offset 0: the file is missing"),
        (lambda s: s.put("/synced", b""), "/synced is damaged at offset 0: the checksum does not match"),
        (lambda s: s.put("/wal/0002.wal", b""), "/wal/0002.wal is damaged at offset 0: the record is incomplete"),
        (
            lambda s: s.put("/wal/0002.wal", s.content("/wal/0003.wal")),
            "/wal/0002.wal is damaged at offset 0: unexpected segment header: segment is 3, expected 2",
        ),
        (lambda s: s.put("/wal/0002.wal", s.content("/wal/0002.wal")[:-1]), r"/wal/0002.wal is damaged at offset \d+"),
        (lambda s: s.put("/wal/0003.wal", s.content("/wal/0003.wal")[:-1]), r"/wal/0003.wal is damaged at offset \d+"),
        (lambda s: s.rename("/wal/0003.wal", "/wal/03.wal"), "/wal/03.wal is not a log segment"),
    ],
)
def test_missing_and_damaged_files_are_refused(change, reason: str) -> None:  # type: ignore[no-untyped-def]
    system = three_segments()
    assert opened(system.killed()).recovered.segments[2].number == 3
    change(system)
    with pytest.raises(DiskError, match=reason):
        opened(system.killed())


def test_a_segment_of_another_server_is_refused() -> None:
    system = three_segments()
    other = three_segments(Identity(7, 2))
    system.put("/wal/0003.wal", other.content("/wal/0003.wal"))
    with pytest.raises(DiskError, match=r"/wal/0003.wal is damaged at offset 0: .* identity is .*member=2"):
        opened(system.killed())


@pytest.mark.parametrize(
    ("size", "reason"),
    [
        (0, "the record is incomplete"),
        (10, "the record is incomplete"),
        (None, "unexpected segment header: .* 2, expected 4"),
    ],
)
def test_the_error_for_a_segment_after_the_synced_position(size: int | None, reason: str) -> None:
    """It may contain fsynced data, because the synced position may be old. So it is not removed."""
    system = three_segments()
    Files(system).create(Path("/wal/0004.wal")).close()
    system.put("/wal/0004.wal", system.content("/wal/0002.wal")[:size])
    with pytest.raises(
        DiskError, match=f"/wal/0004.wal is damaged at offset 0, or does not belong there: {reason}"
    ) as refusal:
        opened(system.killed())
    assert "up to segment 3. If it was copied there by mistake, move it out of the directory." in str(refusal.value)
    assert "This data was fsynced" not in str(refusal.value)
    system.remove("/wal/0004.wal")
    assert opened(system.killed()).recovered.segments[-1].number == 3


def test_an_old_synced_position_is_refused() -> None:
    system = three_segments()
    other = three_segments(command=b"y")
    system.put("/synced", other.content("/synced"))
    with pytest.raises(DiskError, match=r"the file `synced` .* does not match /wal/0003.wal"):
        opened(system.killed())


def test_a_log_that_begins_after_the_synced_position_is_refused() -> None:
    """Discarded segments are always before the synced position, so others are missing."""
    system = three_segments()
    old_position = empty_log().content("/synced")
    log = opened(system)
    last = log.hard.last_index
    log.append(Persist(9, None, last + 1, (), Snapshot(last, 9, b"x")))
    log.write(log.take_batch())
    log.discard()
    assert system.listing("/wal") == ["0003.wal"]
    assert opened(system.killed()).recovered.durable.log.snapshot.last_included_index == last
    system.put("/synced", old_position)
    with pytest.raises(DiskError, match=r"the file `synced` .* does not match"):
        opened(system.killed())


GAPS = [
    Persist(1, None, 5, (Entry(1),)),
    Persist(1, None, 0, ()),
    Persist(1, None, 2, (), Snapshot(2, 1, b"s")),
    Persist(1, None, 9, (), Snapshot(7, 1, b"s")),
]


@pytest.mark.parametrize("write", GAPS)
def test_a_write_that_leaves_a_gap_is_refused(write: Persist) -> None:
    system = empty_log()
    log = opened(system)
    log.append(Persist(1, None, 1, (Entry(1), Entry(1), Entry(1))))
    with pytest.raises(InvariantViolationError, match="do not follow a log"):
        log.append(write)
    log.append(Persist(1, None, 4, (Entry(1),), Snapshot(3, 1, b"s")))
    with pytest.raises(InvariantViolationError, match="a snapshot up to index 2 must not replace one up to 3"):
        log.append(Persist(1, None, 5, (), Snapshot(2, 1, b"s")))
    log.write(log.take_batch())
    assert opened(system.killed()).records == 2


@given(randoms, st.integers(0, 30))
def test_replay_equals_applying_each_write(random: Random, count: int) -> None:
    """Also, the hard state equals the state without its entries."""
    replay = LogReplay(opened(empty_log()).hard)
    writes = some_writes(random, count)
    for write in writes:
        replay.apply(write)
        if random.random() < 0.2:
            replay.state()
    state = folded(writes)
    hard = replay.hard
    assert replay.state() == state
    assert (hard.current_term, hard.voted_for) == (state.current_term, state.voted_for)
    assert (hard.snapshot, hard.last_index) == (state.log.snapshot, state.log.last_index)


def test_neither_disk_usage_nor_replay_grows_with_history() -> None:
    system = empty_log()
    index = 0
    log = opened(system, 2000)
    for _ in range(300):
        for _ in range(10):
            index += 1
            log.append(Persist(1, 0, index, (Entry(1, b"x" * 50),)))
            log.write(log.take_batch())
        log.append(Persist(1, 0, index + 1, (), Snapshot(index - 5, 1, b"snapshot")))
        log.write(log.take_batch())
        log.discard()
        sizes = [len(system.content(f"/wal/{name}")) for name in system.listing("/wal")]
        assert len(sizes) <= 2
        assert sum(sizes) < 5000
    found = opened(system.killed()).recovered
    assert found.durable.log.first_index == index - 4
    assert found.durable.log.last_index == index


def test_the_error_for_lost_state_warns_against_a_restart() -> None:
    """A restart with the same id but less state could lose acknowledged writes."""
    text = str(damaged(Path("/wal/0002.wal"), 17, "the checksum does not match"))
    assert text.startswith("/wal/0002.wal is damaged at offset 17: the checksum does not match. This data was fsynced")
    for words in (
        "truncated, empty or older data directory",
        "acknowledged writes could be lost",
        "replace this server",
    ):
        assert words in text
