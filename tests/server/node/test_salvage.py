"""Damaged data directories: the damage, the data that is saved, and the new cluster that begins with it."""

from pathlib import Path

import pytest

from raftserver.node import ConfigurationError, DiskError
from raftserver.node.salvage import salvage
from raftserver.node.storage.inspection import Inspection, inspected
from tests.server.node.storage.histories import COPY, PATH, Life, commands_in
from tests.server.node.test_api import Add, Cluster, with_cluster
from tests.support.sizes import sized

SEGMENT = "/data/wal/0001.wal"


def life_with(entries: int, segment_bytes: int = 1 << 20) -> Life:
    """Return a server with one record for each entry, all committed."""
    life = Life(segment_bytes)
    grow(life, entries)
    life.commit(entries)
    return life


def grow(life: Life, entries: int) -> None:
    for _ in range(entries):
        life.append(1)


def end_of(life: Life) -> int:
    """Return the offset at which the next record will begin."""
    return len(life.system.content(SEGMENT))


def overwrite(life: Life, offset: int, data: bytes, path: str = SEGMENT) -> None:
    old = life.system.content(path)
    life.system.put(path, old[:offset] + data + old[offset + len(data) :])


def truncate(life: Life, size: int) -> None:
    life.system.put(SEGMENT, life.system.content(SEGMENT)[:size])


def salvaged(life: Life) -> tuple[Inspection, list[int]]:
    life.close()
    with inspected(PATH, life.system) as found:
        salvage(found, COPY, "alone", life.system)
    return found, commands_in(life.system, COPY)


def up_to(last: int) -> list[int]:
    return list(range(1, last + 1))


def test_a_torn_log_keeps_its_whole_records() -> None:
    life = life_with(9)
    truncate(life, end_of(life) - 1)
    found, saved = salvaged(life)
    assert saved == up_to(8)
    assert (found.commit_index, found.highest_index, found.knows_end) == (9, 9, False)


def test_an_incomplete_write_that_was_never_fsynced_is_no_damage() -> None:
    life = life_with(3)
    overwrite(life, end_of(life), b"half a record")
    found, _ = salvaged(life)
    assert (found.damage, found.is_complete) == ([], True)


@pytest.mark.parametrize("damage", [b"\xff", bytes(300)])
def test_damage_that_a_snapshot_covers_loses_nothing(damage: bytes) -> None:
    life = life_with(2)
    offset = end_of(life)
    grow(life, 10)
    life.commit(10)
    life.take_snapshot()
    life.compact()
    overwrite(life, offset, damage)
    found, saved = salvaged(life)
    assert (saved, found.is_complete) == (up_to(12), True)
    assert found.damage[0].startswith(f"{SEGMENT} is damaged at offset {offset}:")


def test_a_damaged_header_loses_nothing() -> None:
    life = life_with(5)
    overwrite(life, 0, bytes(40))
    found, saved = salvaged(life)
    assert (saved, found.is_complete) == (up_to(5), True)


def test_entries_after_a_missing_segment_are_lost() -> None:
    life = life_with(12, segment_bytes=400)
    life.system.remove("/data/wal/0002.wal")
    found, saved = salvaged(life)
    assert found.damage == ["/data/wal/0002.wal is missing"]
    assert 0 < len(saved) < found.highest_index == 12
    assert not found.may_have_replaced_entries  # all records have the same term


def test_a_damaged_snapshot_is_not_needed_while_the_log_has_all_entries() -> None:
    life = life_with(6)
    life.take_snapshot()
    life.compact()
    grow(life, 2)
    [name] = life.system.listing("/data/snapshots")
    overwrite(life, 5, b"!", f"/data/snapshots/{name}")
    found, saved = salvaged(life)
    assert (saved, found.is_complete) == (up_to(8), True)
    assert "the SHA-256 does not match" in found.damage[0]


def test_nothing_is_saved_without_the_snapshot_and_the_first_entries() -> None:
    life = life_with(12, segment_bytes=400)
    life.take_snapshot()
    life.compact()
    [name] = life.system.listing("/data/snapshots")
    life.system.remove(f"/data/snapshots/{name}")
    with pytest.raises(DiskError, match="nothing in /data can be saved"):
        salvaged(life)
    assert not life.system.isdir(str(COPY))


def test_a_snapshot_is_saved_without_any_log() -> None:
    life = life_with(6)
    life.take_snapshot()
    life.system.remove(SEGMENT)
    found, saved = salvaged(life)
    assert (saved, found.knows_last_term) == (up_to(6), False)


def replaced_after_two() -> tuple[Life, int]:
    """Return a server whose commands 3 and 4 were replaced by 5, and the offset of that record."""
    life = life_with(2)
    grow(life, 2)
    life.elect()
    offset = end_of(life)
    life.append(1, after=2)
    return life, offset


def test_replaced_entries_that_return_are_reported() -> None:
    life, offset = replaced_after_two()
    truncate(life, offset)
    found, saved = salvaged(life)
    assert (saved, found.may_have_replaced_entries, found.is_complete) == (up_to(4), True, False)


def test_entries_that_a_later_record_contradicts_are_omitted() -> None:
    life, offset = replaced_after_two()
    grow(life, 1)
    overwrite(life, offset + 20, b"\xff")
    found, saved = salvaged(life)
    assert (saved, found.may_have_replaced_entries) == (up_to(3), True)


def test_a_log_of_the_right_length_is_not_called_complete() -> None:
    life = life_with(2)
    grow(life, 1)
    life.elect()
    offset = end_of(life)
    life.append(1, after=2)
    life.elect()
    overwrite(life, offset + 20, b"\xff")
    found, _ = salvaged(life)
    assert (found.log.last_index, found.highest_index, found.is_complete) == (3, 3, False)


@pytest.mark.parametrize("name", ["synced", "committed", "epochs", "peers", "identity"])
def test_a_damaged_small_file_loses_no_entry(name: str) -> None:
    life = life_with(5)
    overwrite(life, 3, b"!", f"/data/{name}")
    found, saved = salvaged(life)
    assert saved == up_to(5)
    assert [description.split()[0] for description in found.damage] == [f"/data/{name}"]


# Nodes of the library


async def stop_and_salvage(cluster: Cluster, lost: list[str]) -> None:
    """Count to 15 in a cluster that d has joined, and replace the directory of a by a copy without some files."""
    for name in "ab":
        await cluster.start(name)
    await cluster["a"].add_member(cluster.urls["d"])
    await (await cluster.start("d")).wait_joined()
    await cluster["a"].stop()
    await cluster.start("a")  # a second incarnation
    for _ in range(15):
        await cluster["a"].propose(Add(1))
    for node in cluster.values():
        await node.stop(transfer=False)
    damaged = (cluster.directory / "a").rename(cluster.directory / "damaged")
    for path in (damaged / name for name in lost):
        path.rename(cluster.directory / f"lost {path.name}")
    with inspected(damaged) as found:
        if "identity" in lost:
            with pytest.raises(ConfigurationError, match="expected the name of the server"):
                salvage(found, cluster.directory / "a")
        salvage(found, cluster.directory / "a", "a")


@pytest.mark.slow
@pytest.mark.parametrize("lost", sized([["epochs"]], plus=[["identity", "synced"], ["wal"]]), ids=" and ".join)
def test_a_salvaged_directory_only_begins_a_new_cluster(tmp_path: Path, lost: list[str]) -> None:
    @with_cluster("ab")
    async def scenario(cluster: Cluster) -> None:
        await stop_and_salvage(cluster, lost)
        with pytest.raises(DiskError, match="is a salvaged copy"):
            await cluster.start("a")
        node = await cluster.start("a", force_new_cluster=True)
        value = await node.propose(Add(100))
        assert value == 115 or "wal" in lost
        await node.stop()
        node = await cluster.start("a")
        await node.add_member(cluster.urls["e"])
        joined = await cluster.start("e")
        await joined.wait_joined()
        assert await joined.propose(Add(1)) == value + 1
        assert {member.name: member.peer_urls for member in joined.members()} == {
            name: (cluster.urls[name],) for name in "ae"
        }

    scenario(tmp_path)
