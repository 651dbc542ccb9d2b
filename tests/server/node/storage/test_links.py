"""A server never writes through a symbolic link in place of a file, and only its user can read what it stores."""

import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftserver.node.driver.trace_recorder import open_recorder
from raftserver.node.errors import DiskError
from raftserver.node.storage.files import Files
from raftserver.node.storage.new_directory import clear_unfinished
from raftserver.node.storage.snapshots import Snapshots
from tests.server.node.storage.directories import opened

PRECIOUS = b"another file of the same user"


@pytest.fixture
def victim(tmp_path: Path) -> Iterator[Path]:
    """Give a file outside the data directory, and check afterwards that it is unchanged."""
    path = tmp_path / "outside" / "victim"
    path.parent.mkdir()
    path.write_bytes(PRECIOUS)
    yield path
    assert path.read_bytes() == PRECIOUS


@pytest.mark.parametrize("name", ["lock", "identity.new", "epochs.new", "peers.new", "synced.new", "wal/0001.wal.new"])
def test_a_link_in_a_new_directory(name: str, victim: Path, tmp_path: Path) -> None:
    link = tmp_path / "data" / name
    link.parent.mkdir(parents=True)
    link.symlink_to(victim)
    with pytest.raises(DiskError, match=f"{name}: .*must not be a symbolic link"):
        opened(tmp_path / "data")


def test_a_dangling_lock_creates_no_file(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "lock").symlink_to(tmp_path / "created")
    with pytest.raises(DiskError):
        opened(tmp_path / "data")
    assert not (tmp_path / "created").exists()


@pytest.mark.parametrize("name", ["lock", "synced", "committed", "wal/0001.wal"])
def test_a_link_to_a_valid_file_that_is_written_in_place(name: str, tmp_path: Path) -> None:
    path = tmp_path / "data"
    opened(path).close()
    (path / name).rename(tmp_path / "moved")
    (path / name).symlink_to(tmp_path / "moved")
    with pytest.raises(DiskError, match="must not be a symbolic link"):
        opened(path)


def test_directories_may_be_links(tmp_path: Path) -> None:
    opened(tmp_path / "data").close()
    for directory in (tmp_path / "data" / "wal", tmp_path / "data" / "snapshots", tmp_path / "data"):
        directory.symlink_to(directory.rename(tmp_path / f"moved-{directory.name}"))
    opened(tmp_path / "data").close()


def test_an_old_snapshot_that_is_a_link_loses_only_the_link(victim: Path, tmp_path: Path) -> None:
    snapshots = Snapshots(Files(), tmp_path)
    old = snapshots.path(snapshots.save(1, iter([b"old"])))
    old.unlink()
    old.symlink_to(victim)
    snapshots.remove_before(snapshots.save(2, iter([b"new"])))
    assert not old.is_symlink()


def test_a_repeated_restore_keeps_foreign_files_in_a_linked_directory(victim: Path, tmp_path: Path) -> None:
    path = tmp_path / "data"
    path.mkdir()
    (path / "wal").symlink_to(victim.parent)
    (path / "snapshots").symlink_to(victim.parent)
    clear_unfinished(Files(), path)


def test_a_trace_must_not_be_a_link(victim: Path, tmp_path: Path) -> None:
    (tmp_path / "trace").symlink_to(victim)
    with pytest.raises(OSError, match="symbolic link"):
        open_recorder(tmp_path / "trace", ["s0"])


@pytest.mark.parametrize("exists", [False, True])
def test_only_the_owner_can_read_a_trace(exists: bool, tmp_path: Path) -> None:
    trace = tmp_path / "trace"
    if exists:
        trace.touch()
        trace.chmod(0o644)
    open_recorder(trace, ["s0"]).close()
    assert stat.S_IMODE(trace.stat().st_mode) == 0o600
