"""`raftserver snapshot`: verify or restore a backup."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

import typer

from raftproof import UsageError
from raftproof.server_support.commands import (
    JSON,
    SUCCESS,
    OptionGroup,
    argument,
    print_text,
    require_range,
    write_document,
)
from raftproof.server_support.files import open_without_waiting, require_writable
from raftserver.cli.errors import server_errors_as_usage_errors
from raftserver.cli.serve import SERVER, ServeOptions
from raftserver.etcd.server import backups
from raftserver.etcd.server.backups import read_backup
from raftserver.etcd.server.config.options import data_dir_of, options_of
from raftserver.report.snapshot import backup_document, backup_table, restore_text

BACKUP = OptionGroup("The backup")

FILE = argument("FILE", "A backup file from `etcdctl snapshot save`.")


def status(file: Path = FILE, json: str | None = JSON) -> int:
    """Verify a backup, and print its hash, revision, number of keys and size.

    To compare a backup with a running server, use `etcdctl endpoint hashkv`. It computes the same hash, but prints it
    in decimal instead of hexadecimal.

    Exit codes:
      0  the backup is valid
      2  the file is invalid or cannot be read

    Examples:
      raftserver snapshot status backup.db
    """
    require_writable(json)
    with open_backup(file) as backup:
        store = read_backup(backup)
        size = backup.seek(0, os.SEEK_END)
    document = backup_document(store, size)
    write_document("snapshot", document, json)
    print_text(backup_table(document), json)
    return SUCCESS


def restore(
    file: Path = FILE,
    name: str | None = ServeOptions.name,
    data_dir: str | None = SERVER.option("DIR", "The data directory to create. [default: NAME.raftproof]"),
    initial_cluster: str | None = ServeOptions.initial_cluster,
    initial_cluster_token: str | None = ServeOptions.initial_cluster_token,
    initial_advertise_peer_urls: str | None = ServeOptions.initial_advertise_peer_urls,
    skip_hash_check: bool = BACKUP.flag("Accept a backup that has no integrity hash.", "--skip-hash-check"),
    bump_revision: int | None = BACKUP.option(
        "N",
        "Add N to the store's revision, and mark all earlier revisions as compacted, so that clients with a cache read "
        "everything again. 0 keeps the backup's revisions and history, but a resumed watch may then miss writes. "
        "[default: the new cluster takes its revision from the clock]",
    ),
    mark_compacted: bool = BACKUP.flag("Accepted as in etcd: --bump-revision implies it.", "--mark-compacted"),
    initial_memory_map_size: int | None = BACKUP.option("BYTES", "Accepted as in etcd: the store is in memory."),
) -> int:
    """Restore a backup into a new data directory, for one server of a new cluster.

    Run this command once for each server, with the same backup file but a different --name. Then start each server with
    `raftserver serve`, passing the name, data directory and cluster options that you used here. Keys and leases
    come from the backup, and each lease starts again with its full time to live. The new cluster skips the revisions
    that clients may have seen since the backup, also after earlier restores.

    Exit codes:
      0  restored
      2  invalid options, invalid file, or unusable directory

    Examples:
      raftserver snapshot restore backup.db
      raftserver snapshot restore backup.db --name s0 --data-dir s0 --initial-cluster-token restored \\
        --initial-cluster s0=http://a:2380,s1=http://b:2380,s2=http://c:2380
    """
    require_range("--bump-revision", bump_revision, 0)
    require_range("--initial-memory-map-size", initial_memory_map_size, 0)
    if mark_compacted and bump_revision == 0:
        raise UsageError("--mark-compacted contradicts --bump-revision 0, which keeps the history")
    if "," in os.environ.get("ETCD_INITIAL_CLUSTER", "") and not initial_cluster:
        # `serve` reads the variable, but the data directory has priority, so each server would run alone.
        raise UsageError("a restore ignores the variable ETCD_INITIAL_CLUSTER: pass --initial-cluster, or unset it")
    values = {
        "name": name,
        "data-dir": data_dir,
        "initial-cluster": initial_cluster,
        "initial-cluster-token": initial_cluster_token,
        "initial-advertise-peer-urls": initial_advertise_peer_urls,
    }
    given = {option: value for option, value in values.items() if value is not None}
    with open_backup(file) as backup:
        options = options_of(given, "options")
        revision, members = backups.restore(backup, options, skip_hash_check, bump_revision)
    typer.echo(restore_text(revision, bump_revision, members, data_dir_of(options)))
    return SUCCESS


@contextmanager
def open_backup(path: Path) -> Iterator[BinaryIO]:
    """Open a backup. Errors of the file or of the server's code in the block become UsageError."""
    try:
        with server_errors_as_usage_errors(), open(path, "rb", buffering=0, opener=open_without_waiting) as file:
            yield file
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror}") from error
