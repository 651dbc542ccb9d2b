"""The reports of `raftproof data inspect` and `raftproof data salvage`."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec

from raftimpl.core.types import MalformedInputError
from raftimpl.node.salvage import MACHINE_ADVICE, salvaged_replica
from raftimpl.node.storage.inspection import Inspection
from raftimpl.store.machine import StoreMachine
from raftproof.wording import counted

MAX_SHOWN_DAMAGE = 10
"""For each directory in the text. The JSON document has all."""


class StoreReport(msgspec.Struct, frozen=True):
    """The key-value store after all entries that can be saved."""

    revision: int
    keys: int


class DirectoryReport(msgspec.Struct, frozen=True):
    """The result of an `Inspection`, which describes most fields. None means unknown.

    The snapshot up to `snapshot_index` and the entries up to `last_index` can be saved.
    """

    path: str
    damage: list[str]
    is_salvaged: bool
    is_diverged: bool
    has_machine_files: bool
    server: str | None
    cluster_id: str | None
    generation: int | None
    current_term: int
    voted_for: int | None
    snapshot_index: int
    last_index: int
    last_term: int | None
    commit_index: int | None
    highest_index: int
    knows_end: bool
    is_complete: bool
    may_have_replaced_entries: bool
    store: StoreReport | None


def report_of(found: Inspection) -> DirectoryReport:
    return DirectoryReport(
        path=str(found.path),
        damage=found.damage,
        is_salvaged=found.is_salvaged,
        is_diverged=found.is_diverged,
        has_machine_files=found.has_machine_files,
        server=found.members.me.name if found.members else None,
        cluster_id=f"{found.identity.cluster:x}" if found.identity else None,
        generation=found.members.generation if found.members else None,
        current_term=found.current_term,
        voted_for=found.voted_for,
        snapshot_index=found.log.snapshot.last_included_index,
        last_index=found.log.last_index,
        last_term=found.log.last_term if found.knows_last_term else None,
        commit_index=found.commit_index,
        highest_index=found.highest_index,
        knows_end=found.knows_end,
        is_complete=found.is_complete,
        may_have_replaced_entries=found.may_have_replaced_entries,
        store=store_in(found),
    )


def store_in(found: Inspection) -> StoreReport | None:
    """Return the store that would be saved; None for another state machine, and for a store without any write."""
    try:
        store = salvaged_replica(found, StoreMachine).machine.store
    except MalformedInputError:
        return None
    if store.revision == StoreMachine().store.revision:  # it skips the commands of other machines
        return None
    return StoreReport(store.revision, len(store.to_snapshot().keys))


def best_of(reports: Sequence[DirectoryReport]) -> DirectoryReport | None:
    """Return the directory with the most up-to-date log (section 5.4.1); None if all are empty, or clusters differ."""
    usable = [report for report in reports if report.last_index]
    clusters = {report.cluster_id for report in usable} - {None}
    generations = {report.generation for report in usable} - {None}
    if not usable or len(clusters) > 1 or len(generations) > 1:
        return None
    latest = max(usable, key=lambda report: (report.last_term or 0, report.last_index, not report.damage))
    # A snapshot is committed, so it is ahead of every shorter log, even if its term is unknown.
    ahead = [report for report in usable if report.snapshot_index > latest.last_index]
    return max(ahead, key=lambda report: report.last_index, default=latest)


def inspection_document(reports: Sequence[DirectoryReport]) -> dict[str, Any]:
    best = best_of(reports)
    return {"directories": msgspec.to_builtins(reports), "best": best.path if best else None}


def salvage_document(report: DirectoryReport, target: Path) -> dict[str, Any]:
    return {"directories": msgspec.to_builtins([report]), "copy": str(target)}


def inspection_text(reports: Sequence[DirectoryReport]) -> str:
    return "\n\n".join(filter(None, [*map(directory_text, reports), "\n".join(conclusion(reports))]))


def salvage_text(report: DirectoryReport, target: Path, server: str) -> str:
    return (
        f"{directory_text(report)}\n\n"
        f"Saved entries 1 to {report.last_index} in {target}. Keep all old servers off.\n"
        f"Start server {server} with this directory, once with --force-new-cluster (force_new_cluster=True).\n"
        "Then add the other servers as new members."
    )


def conclusion(reports: Sequence[DirectoryReport]) -> list[str]:
    best = best_of(reports)
    lines = []
    if best and len(reports) > 1:
        lines.append(f"The latest log is in {best.path}.")
        committed = max(report.commit_index or 0 for report in reports)
        if committed > best.last_index:
            lines.append(f"It lacks the committed {entries(best.last_index + 1, committed)}.")
    elif not best and any(report.last_index for report in reports):
        lines.append("The directories belong to different clusters, so their logs cannot be compared.")
    if any(report.damage for report in reports):
        lines.append("If a majority of the servers is intact, replace the damaged ones: then nothing is lost.")
        lines.append(f"Otherwise, {last_resort(best)}")
    return lines


def last_resort(best: DirectoryReport | None) -> str:
    if best is None:
        return "inspect the other directories of the cluster, or restore a backup."
    if best.damage:
        return f"run: raftproof data salvage {best.path} NEW_DIR"
    return f"start {best.path} with --force-new-cluster (force_new_cluster=True)."


def directory_text(report: DirectoryReport) -> str:
    rows = [("server", f"{report.server or 'unknown'}, of cluster {report.cluster_id or 'unknown'}")]
    rows += [("damage", description) for description in report.damage[:MAX_SHOWN_DAMAGE]]
    if len(report.damage) > MAX_SHOWN_DAMAGE:
        rows.append(("damage", f"and {counted(len(report.damage) - MAX_SHOWN_DAMAGE, 'more place')}"))
    vote = "no vote" if report.voted_for is None else f"voted for server number {report.voted_for}"
    rows.append(("term", f"{report.current_term}, {vote}" + ("" if report.knows_end else "; later ones may be lost")))
    rows.append(("readable", readable_text(report)))
    if report.store:
        rows.append(("store", f"revision {report.store.revision}, keys: {report.store.keys}"))
    if report.damage:
        rows += [("lost", loss) for loss in losses(report)]
    if report.may_have_replaced_entries:
        rows.append(("warning", "lost records may have replaced the last readable entries; a salvage applies them"))
    if report.has_machine_files and not report.is_complete:
        rows.append(("warning", MACHINE_ADVICE))
    if report.is_diverged:
        rows.append(("warning", "this server's state has diverged from the majority: prefer another directory"))
    if report.is_salvaged:
        rows.append(("warning", "this is a salvaged copy: it can only begin a new cluster"))
    heading = f"{report.path}: {'DAMAGED' if report.damage else 'intact'}"
    return "\n".join([heading, *(f"  {label:<9} {text}" for label, text in rows)])


def readable_text(report: DirectoryReport) -> str:
    if not report.last_index:
        return "no entry" + (": nothing can be saved" if report.damage else "")
    snapshot = f" (up to {report.snapshot_index} in a snapshot)" if report.snapshot_index else ""
    return f"{entries(1, report.last_index)}{snapshot}, last term {report.last_term or 'unknown'}"


def losses(report: DirectoryReport) -> list[str]:
    if report.is_complete:
        return ["no entry"]
    committed = max(report.commit_index or 0, report.last_index)
    lines = []
    if committed > report.last_index:
        lines.append(f"{entries(report.last_index + 1, committed)}: committed, so clients may have seen the result")
    if report.highest_index > committed:
        lines.append(f"{entries(committed + 1, report.highest_index)}: perhaps committed")
    if not report.knows_end:
        lines.append(f"any entries after {report.highest_index}: the end of the log is unknown")
    return lines


def entries(first: int, last: int) -> str:
    return f"entry {first}" if first == last else f"entries {first} to {last}"
