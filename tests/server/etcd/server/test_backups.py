"""Backups: a restored directory contains exactly the store of the backup, and invalid files are refused."""

import asyncio
import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from io import BytesIO
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from raftimpl.core.types import DurableState, Log, MalformedInputError, Snapshot
from raftserver.cli.main import main
from raftserver.etcd.server.backups import read_backup, restore
from raftserver.etcd.server.config.options import ServerOptions, configuration_of
from raftserver.etcd.services.cluster_and_maintenance import snapshot_of
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import Compaction, DeleteRange, LeaseGrant, Put
from raftserver.etcd.store.store import Store
from raftserver.node.errors import ConfigurationError, DiskError
from raftserver.node.replica import Replica
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.storage.new_directory import restore_directory
from raftserver.torture.simulated.power_loss_filesystem import MemoryFileSystem, SimulatedCrash
from tests.server.etcd.store import helpers
from tests.server.etcd.store.helpers import ask, store_after
from tests.server.etcd.store.random_requests import RandomRequests
from tests.server.node.replicas import load_replica
from tests.server.node.storage.directories import members, opened

EXAMPLE = store_after(
    Put(b"a", b"1"), Put(b"a", b"2"), Put(b"b"), DeleteRange(b"b"), Compaction(3), LeaseGrant(7, 60), Put(b"c", b"3", 7)
)
THREE = "s1=http://127.0.0.1:1,s2=http://127.0.0.1:2,s3=http://127.0.0.1:3"


def saved(store: Store) -> bytes:
    """Return the file that etcdctl saves."""

    async def pieces() -> bytes:
        return b"".join([piece.blob async for piece in snapshot_of(store.to_snapshot())])

    return asyncio.run(pieces())


BACKUP = saved(EXAMPLE)


@pytest.fixture
def backup(tmp_path: Path) -> Path:
    path = tmp_path / "backup.db"
    path.write_bytes(BACKUP)
    return path


def restored(backup: Path, options: ServerOptions, bump_revision: int = 0) -> Replica:
    """Restore a backup; return the state machine with which the server starts."""
    with backup.open("rb") as file:
        restore(file, options, bump_revision=bump_revision)
    configuration = configuration_of(options)
    directory = DataDir.create_or_open(configuration.data_dir, configuration.members)
    try:
        name = directory.durable.log.snapshot.content
        assert directory.durable == DurableState(1, None, Log((), Snapshot(1, 1, name)))
        return load_replica(name, directory.read_snapshot(name))
    finally:
        directory.close()


def options_for(directory: Path, name: str = "s1", **others: str) -> ServerOptions:
    return ServerOptions(name=name, data_dir=str(directory / name), initial_cluster=THREE, **others)  # type: ignore[arg-type]


@pytest.mark.parametrize("seed", range(5))
def test_a_restored_server_has_the_same_store_and_no_sessions(tmp_path: Path, seed: int) -> None:
    store = Store()
    requests = RandomRequests(seed, store)
    for _ in range(300):
        ask(store, requests.request())
    (tmp_path / "backup").write_bytes(saved(store))
    replica = restored(tmp_path / "backup", options_for(tmp_path))
    assert helpers.snapshot_of(replica.machine.store) == helpers.snapshot_of(store)
    assert (replica.applied_index, replica.sessions) == (1, {})


def test_the_ids_differ_from_those_of_the_old_cluster(backup: Path, tmp_path: Path) -> None:
    """They are equal on all restored servers, and depend on the content and on the token."""
    old = configuration_of(options_for(tmp_path))
    for name in ("s1", "s2"):
        restored(backup, options_for(tmp_path, name))
    first, second = (configuration_of(options_for(tmp_path, name)) for name in ("s1", "s2"))
    assert replace(first.members, number=1) == second.members
    restored(backup, options_for(tmp_path / "bumped"), bump_revision=1)
    restored(backup, options_for(tmp_path / "token", initial_cluster_token="new"))
    others = [options_for(tmp_path / "bumped"), options_for(tmp_path / "token", initial_cluster_token="new")]
    clusters = [old, first, *map(configuration_of, others)]
    assert len({each.members.cluster_id for each in clusters}) == len({each.me.id for each in clusters}) == 4


def test_a_later_revision_hides_the_old_ones(backup: Path, tmp_path: Path) -> None:
    store = restored(backup, options_for(tmp_path), bump_revision=1000).machine.store
    assert store.revision == store.compact_revision == EXAMPLE.revision + 1000
    assert helpers.all_at(store) == helpers.all_at(EXAMPLE)
    assert store.lease(7) == EXAMPLE.lease(7)
    with pytest.raises(RequestError, match="compacted"):
        store.changes(EXAMPLE.revision + 1, 1)
    store.apply(Put(b"a"))
    assert [revision for revision, _ in store.changes(store.compact_revision, 9)] == [EXAMPLE.revision + 1001]


@pytest.mark.parametrize("increase", [-1, 2**62])
def test_an_invalid_later_revision(backup: Path, tmp_path: Path, increase: int) -> None:
    with pytest.raises(ConfigurationError, match=f"invalid --bump-revision {increase}: expected 0 to 46116"):
        restored(backup, options_for(tmp_path), bump_revision=increase)
    assert not (tmp_path / "s1").exists()


class File(BytesIO):
    """A file in memory."""

    name = "backup.db"


def refused(content: bytes, skip_hash_check: bool = False) -> str:
    with pytest.raises(MalformedInputError, match=r"^backup\.db ") as error:
        read_backup(File(content), skip_hash_check)
    return str(error.value)


@pytest.mark.slow
def test_every_flipped_bit_is_detected() -> None:
    """Without the hash, the error must still be a clear one, if there is any."""
    for bit in range(8 * len(BACKUP)):
        damaged = bytearray(BACKUP)
        damaged[bit // 8] ^= 1 << bit % 8
        refused(damaged)
        with contextlib.suppress(MalformedInputError):
            read_backup(File(damaged), skip_hash_check=True)


def test_every_truncated_file_is_detected() -> None:
    end = len(BACKUP[:-32].rstrip(b"\0"))
    for size in range(len(BACKUP)):
        refused(BACKUP[:size])
        if size < end:
            refused(BACKUP[:size], skip_hash_check=True)


def test_a_file_without_hash_is_accepted_on_request() -> None:
    assert "expected a SHA-256 at the end; --skip-hash-check accepts" in refused(BACKUP[:-32])
    store = read_backup(File(BACKUP[:-32]), skip_hash_check=True)
    assert helpers.snapshot_of(store) == helpers.snapshot_of(EXAMPLE)


PATH = Path("/data/server")


def restored_in_memory(system: MemoryFileSystem) -> None:
    restore_directory(PATH, iter([b"some ", b"content"]), lambda _: members(), system)


@pytest.mark.slow
def test_stop_before_every_system_call() -> None:
    """With or without a power failure, the directory is then complete, or refused, or still empty."""
    system = MemoryFileSystem()
    restored_in_memory(system)
    endings = set()
    for stop_at in range(1, system.calls + 2):
        for chance in range(10):
            system = MemoryFileSystem()
            system.stop_at = stop_at
            with contextlib.suppress(SimulatedCrash):
                restored_in_memory(system)
            after = system.unplugged(Random(chance)) if chance else system.killed()
            endings.add(ending := opened_after_crash(after))
            if stop_at > len(system.names):
                assert ending == "complete"
            if system.names.count("rename") > 1:  # the first one names the durable snapshot
                assert ending != "empty"
    assert endings == {"complete", "refused", "empty"}


def opened_after_crash(system: MemoryFileSystem) -> str:
    try:
        directory = opened(PATH, system=system)
    except DiskError as error:
        return "refused" if "was interrupted: run it again" in str(error) else str(error)
    snapshot = directory.durable.log.snapshot
    if not snapshot.last_included_index:
        assert directory.durable == DurableState()
        return "empty"
    assert b"".join(directory.read_snapshot(snapshot.content)) == b"some content"
    return "complete"


# The command


def run(capsys: pytest.CaptureFixture[str], *arguments: str | Path) -> str:
    """Run a command that fails; return its only line."""
    assert main(["snapshot", *map(str, arguments)]) == 2
    out, error = capsys.readouterr()
    assert (out, error.count("\n")) == ("", 1)
    return error


def make_bbolt(path: Path) -> None:
    path.write_bytes(bytes(16) + (0xED0CDAED).to_bytes(4, "little") + bytes(4076))


def make_huge(path: Path) -> None:
    path.write_bytes(BACKUP)
    os.truncate(path, (8 << 30) + 1)


FILES: dict[str, tuple[Callable[[Path], object], str]] = {
    "missing": (lambda path: None, "cannot read {}: No such file or directory"),
    "empty": (Path.touch, "{} is empty: expected a file from `etcdctl snapshot save`"),
    "a directory": (Path.mkdir, "cannot read {}: Is a directory"),
    "a FIFO": (os.mkfifo, "cannot read {}: Illegal seek"),
    "a device": (lambda path: path.symlink_to("/dev/zero"), "{} is not a snapshot, or is damaged"),
    "too large": (make_huge, "{} has 8589934593 bytes: expected at most 8589934592"),
    "of etcd": (make_bbolt, "{} is a database of etcd (bbolt): expected a snapshot of a raftproof server"),
    "text": (lambda path: path.write_text("hello\n" * 1000), "{} is not a snapshot, or is damaged at the beginning"),
    "without hash": (lambda path: path.write_bytes(BACKUP[:-32]), "{} is incomplete: expected a SHA-256 at the end"),
    "damaged": (lambda path: path.write_bytes(BACKUP[:-1] + b"?"), "{} is damaged: its content does not match the SHA"),
}


@pytest.mark.parametrize("kind", FILES)
def test_invalid_files_are_refused_in_one_line(kind: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    make, text = FILES[kind]
    path = tmp_path / "file"
    make(path)
    for command in (["status", path], ["restore", path, "--data-dir", tmp_path / "data"]):
        assert run(capsys, *command).startswith(f"raftserver: {text.format(path)}")
    assert not (tmp_path / "data").exists()


@pytest.mark.slow
@pytest.mark.skipif(os.getuid() != 0, reason="only root can become another user")
def test_a_file_without_permission(backup: Path) -> None:
    code = f"""
import os; from raftserver.cli.main import main
main(["snapshot", "status", ""])  # loads all modules: the other user may not read them
os.setuid(65534)
main(["snapshot", "status", {str(backup)!r}])
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stderr.splitlines()[1:] == [f"raftserver: cannot read {backup}: Permission denied"]


@pytest.mark.parametrize(
    ("options", "revisions", "awaits_base"),
    [
        ([], (6, 6), True),
        (["--mark-compacted", "--initial-memory-map-size", "1000000"], (6, 6), True),
        (["--bump-revision", "5", "--mark-compacted"], (11, 11), False),
        (["--bump-revision", "0"], (6, 3), False),
    ],
)
def test_only_an_explicit_bump_decides_the_revision_at_the_restore(
    backup: Path,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    options: list[str],
    revisions: tuple[int, int],
    awaits_base: bool,
) -> None:
    assert main(["snapshot", "restore", str(backup), "--data-dir", str(tmp_path / "data"), *options]) == 0
    output = capsys.readouterr().out
    assert ("raised the revision to 11 and compacted" in output) == ("5" in options)
    assert ("will skip to an unused revision" in output) == awaits_base
    [snapshot] = (tmp_path / "data/snapshots").iterdir()
    store = load_replica(snapshot.name.encode(), [snapshot.read_bytes()]).machine.store
    assert (store.revision, store.compact_revision, store.awaits_base) == (*revisions, awaits_base)


@pytest.mark.parametrize(
    "difference",
    [
        ["--initial-cluster-token", "other"],
        ["--bump-revision", "0"],
        ["--bump-revision", "7"],
        ["--initial-cluster", THREE.replace("s3", "s4")],
    ],
)
def test_servers_print_the_same_cluster_only_if_they_can_form_one(
    backup: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], difference: list[str]
) -> None:
    def last_line(directory: str, name: str, *options: str) -> str:
        member = ["--name", name, "--data-dir", str(tmp_path / directory / name), "--initial-cluster", THREE]
        assert main(["snapshot", "restore", str(backup), *member, *options]) == 0
        return capsys.readouterr().out.splitlines()[-1]

    first = last_line("same", "s1")
    cluster_id = configuration_of(options_for(tmp_path / "same")).members.cluster_id
    assert first.startswith(f"cluster {cluster_id:x} of s1, s2, s3")
    assert last_line("same", "s2") == first
    assert f"{cluster_id:x}" not in last_line("other", "s2", *difference)


def test_a_restore_does_not_make_a_lone_server_of_a_member_in_the_variables(
    backup: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ETCD_INITIAL_CLUSTER", THREE)
    command = ["restore", str(backup), "--name", "s1", "--data-dir", str(tmp_path / "data")]
    assert "ETCD_INITIAL_CLUSTER: pass --initial-cluster" in run(capsys, *command)
    assert main(["snapshot", *command, "--initial-cluster", THREE]) == 0


def test_restore_refuses_a_directory_with_data(
    backup: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    command = ["restore", backup, "--data-dir", tmp_path / "data"]
    assert main(["snapshot", *map(str, command)]) == 0
    assert capsys.readouterr().out.startswith(
        f"restored revision 6 for server default into the directory {tmp_path}/data\n"
    )
    before = (tmp_path / "data" / "identity").read_bytes()
    assert "data already contains the data of a server: expected an empty or a new directory" in run(capsys, *command)
    assert (tmp_path / "data" / "identity").read_bytes() == before
    shutil.rmtree(tmp_path / "data")
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "notes").touch()
    assert "data is not a data directory, because it contains 'notes'" in run(capsys, *command)


@pytest.mark.parametrize(
    ("options", "text"),
    [
        (["--name", "s4", "--initial-cluster", THREE], "invalid --name s4: expected a server in --initial-cluster"),
        (["--bump-revision", "0", "--mark-compacted"], "--mark-compacted contradicts --bump-revision 0"),
    ],
)
def test_invalid_options(
    backup: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], options: list[str], text: str
) -> None:
    command = ["restore", backup, "--data-dir", tmp_path / "data", *options]
    assert run(capsys, *command).startswith(f"raftserver: {text}")
    assert not (tmp_path / "data").exists()


def test_the_status_has_the_columns_of_etcdctl(backup: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["snapshot", "status", str(backup)]) == 0
    cells = [line.replace("|", " ").split() for line in capsys.readouterr().out.splitlines() if "|" in line]
    assert cells == [
        ["HASH", "REVISION", "TOTAL", "KEYS", "TOTAL", "SIZE"],
        [f"{EXAMPLE.hash():x}", "6", "2", str(len(BACKUP)), "bytes"],
    ]
