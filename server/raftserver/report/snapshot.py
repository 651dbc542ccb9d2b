"""The reports of `raftserver snapshot`. The status has the columns and JSON keys of etcd's command."""

from pathlib import Path

from rich import box
from rich.filesize import decimal
from rich.table import Table

from raftproof.server_support.reports import table_text
from raftserver.etcd.store.store import Store
from raftserver.node.storage.identity import Members


def backup_document(store: Store, size: int) -> dict[str, int]:
    """Return the status of a backup that has this store, and `size` bytes."""
    keys = len(store.to_snapshot().keys)
    return {"hash": store.hash(), "revision": store.revision, "totalKey": keys, "totalSize": size}


def backup_table(status: dict[str, int]) -> str:
    table = Table("HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", box=box.ASCII2)
    table.add_row(f"{status['hash']:x}", str(status["revision"]), str(status["totalKey"]), decimal(status["totalSize"]))
    return table_text(table)


def restore_text(revision: int, bump_revision: int | None, members: Members, directory: Path) -> str:
    """Describe the restore of a backup that has this revision."""
    lines = [f"restored revision {revision} for server {members.me.name} into the directory {directory}"]
    if bump_revision is None:
        lines.append("the cluster will skip to an unused revision, so clients read everything again")
    elif bump_revision:
        lines.append(f"raised the revision to {revision + bump_revision} and compacted all earlier ones")
    names = ", ".join(server.name for server in members.servers)
    lines.append(f"cluster {members.cluster_id:x} of {names}: every server must print the same")
    return "\n".join(lines)
