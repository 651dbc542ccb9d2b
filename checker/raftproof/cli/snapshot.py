"""`raftproof snapshot`: inspect a backup of a cluster, and begin a new cluster with it."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, BinaryIO

import typer
from rich import box
from rich.filesize import decimal
from rich.table import Table

from raftimpl.core.types import RaftError
from raftproof.cli.options import JsonOption, option
from raftproof.cli.output import require_writable, stdout, write_document
from raftproof.cli.serve import ADVERTISED, TOKEN, Text, server_modules
from raftproof.errors import UsageError
from raftproof.files import open_without_waiting

HELP = "Check a backup, or begin a new cluster with it."

FileArgument = Annotated[Path, typer.Argument(metavar="FILE", help="A file from `etcdctl snapshot save`.")]


def status(file: FileArgument, json: JsonOption = None) -> int:
    """Verify a backup; print its hash, revision, number of keys, and size.

    The hash is that of `etcdctl endpoint hashkv`, there in decimal.

    Exit codes: 0 valid, 2 invalid or unreadable file.
    """
    require_writable(json)
    (backups,) = server_modules("backups")
    with opened(file) as backup:
        store, size = backups.read_backup(backup), backup.seek(0, os.SEEK_END)
    checksum, keys = store.hash(), len(store.to_snapshot().keys)
    fields = {"hash": checksum, "revision": store.revision, "totalKey": keys, "totalSize": size}
    write_document("snapshot", fields, json)
    if json != "-":
        table = Table("HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", box=box.ASCII2)
        table.add_row(f"{checksum:x}", str(store.revision), str(keys), decimal(size))
        stdout().print(table)
    return 0


def restore(
    file: FileArgument,
    name: Annotated[Text, option("Name of this server. [default: default]", "NAME")] = None,
    data_dir: Annotated[Text, option("New folder for the data. [default: NAME.raftproof]", "DIR")] = None,
    initial_cluster: Annotated[Text, option("All servers, with their URLs for each other.", "NAME=URL,...")] = None,
    initial_cluster_token: Annotated[Text, TOKEN] = None,
    initial_advertise_peer_urls: Annotated[Text, ADVERTISED] = None,
    skip_hash_check: Annotated[bool, typer.Option("--skip-hash-check", help="Accept a file without a hash.")] = False,
    bump_revision: Annotated[
        int,
        typer.Option(min=0, metavar="N", help="Increase the revision, so that clients do not see an old one again."),
    ] = 0,
    mark_compacted: Annotated[
        bool, typer.Option("--mark-compacted", help="Compact the store there; required with --bump-revision.")
    ] = False,
) -> int:
    """Create the data folder of one server of a new cluster that begins with a backup.

    Run it for each server, with the same file and its own --name. Then start the servers with `raftproof serve` and the
    same options. All keys, revisions and leases are those of the backup; the time of each lease starts again.

    Exit codes: 0 restored, 2 invalid options, invalid file, or unusable folder.

    \b
    Example:
      raftproof snapshot restore backup.db --name s1 --data-dir s1 --initial-cluster-token restored \\
        --initial-cluster s1=http://localhost:2380,s2=http://localhost:22380,s3=http://localhost:32380
    """
    given = {
        "name": name,
        "data-dir": data_dir,
        "initial-cluster": initial_cluster,
        "initial-cluster-token": initial_cluster_token,
        "initial-advertise-peer-urls": initial_advertise_peer_urls,
    }
    if mark_compacted != (bump_revision > 0):
        raise UsageError("--bump-revision and --mark-compacted must be given together")
    configuration, backups = server_modules("config.options", "backups")
    with opened(file) as backup:
        options = configuration.options_of({key: value for key, value in given.items() if value is not None}, "options")
        store, members = backups.restore(backup, options, skip_hash_check, bump_revision)
    typer.echo(
        f"restored revision {store.revision} for server {options.name} of cluster {members.cluster_id:x} in"
        f" {configuration.data_dir_of(options)}"
    )
    return 0


@contextmanager
def opened(path: Path) -> Iterator[BinaryIO]:
    """Open a backup. All errors of this program in the block become UsageError."""
    try:
        with open(path, "rb", buffering=0, opener=open_without_waiting) as file:
            yield file
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror}") from error
    except RaftError as error:
        raise UsageError(str(error)) from error
