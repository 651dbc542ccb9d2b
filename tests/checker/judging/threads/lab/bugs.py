"""Our Raft behind the lab's interface, and the bugs that tests plant in copies of it."""

import shutil
from pathlib import Path
from typing import NamedTuple

from tests.conftest import ROOT

LAB = ROOT / "tests/data/go/lab"

STATE_MACHINE_SAFETY = "State Machine Safety"
NEVER_LOST = "Acknowledged Writes Are Never Lost"
IN_ORDER = "Applies Committed Entries in Order"
LIVENESS = "Liveness Under Synchrony"


class PlantedBug(NamedTuple):
    """Replacements in raft.go; a property that they violate; and the name of the cause, if it is always the same."""

    changes: dict[str, str]
    requirement: str
    cause: str | None = None


CALL = '\tif !r.peers[to].Call("Raft.RequestVote", args, &reply) {\n\t\treturn\n\t}\n'
LOCK = "\tr.mu.Lock()\n\tdefer r.mu.Unlock()\n"
INSTALLED = "\t\tr.commit(args.LastIncludedIndex)\n"

BUGS = {
    "figure-8": PlantedBug({" && r.termAt(index) == r.CurrentTerm": ""}, STATE_MACHINE_SAFETY, "commit-of-old-terms"),
    "acknowledgement-of-an-earlier-term": PlantedBug(
        {'"leader" || r.CurrentTerm != args.Term': '"leader"'}, NEVER_LOST, "commit-without-a-quorum"
    ),
    "two-goroutines-race-at-applych": PlantedBug(
        {"\tgo r.applyCommitted()\n": "\tgo r.applyCommitted()\n" * 2}, IN_ORDER, "unordered-applies"
    ),
    "a-snapshot-races-at-applych": PlantedBug(
        {INSTALLED: INSTALLED + "if r.lastApplied < r.Base { m := r.nextToApply(); go func() { r.applyCh <- m }() }\n"},
        IN_ORDER,
    ),
    "send-under-the-lock": PlantedBug({"r.mu.Unlock()\n\t\tr.applyCh <- m": "r.applyCh <- m; r.mu.Unlock()"}, LIVENESS),
    "call-under-the-lock": PlantedBug({CALL + LOCK: LOCK + CALL}, LIVENESS),
    "reply-before-the-save": PlantedBug(
        {"r.persist()\n\t\t\tbreak": "go func() { r.mu.Lock(); r.persist(); r.mu.Unlock() }(); break"},
        NEVER_LOST,
        "acknowledge-before-the-write",
    ),
    "vote-is-not-saved": PlantedBug({"true\n\t\tr.persist()\n": "true\n"}, "One Vote per Term", "Restart.vote"),
    "vote-of-an-earlier-term": PlantedBug(
        {'"candidate" && r.CurrentTerm == args.Term': '"candidate"'}, "Election Safety", "lead-without-a-quorum"
    ),
    "unlock-between-check-and-append": PlantedBug(
        {"r.Log = append(r.Log, Entry{": "r.mu.Unlock(); r.mu.Lock(); r.Log = append(r.Log, Entry{"}, "Election Safety"
    ),
    "always-truncate": PlantedBug(
        {"!r.has(index, entry.Term)": "index > r.Base && entry.Term > 0"}, NEVER_LOST, "wrong-log-after-entries"
    ),
    "commit-beyond-the-new-entries": PlantedBug(
        {
            "args.PrevLogIndex+len(args.Entries)))\n\treply": "r.lastIndex()))\n\treply",
            "r.Log[previous+1-r.Base:]": "r.Log[previous+1-r.Base : min(len(r.Log), previous+2-r.Base)]",
        },
        STATE_MACHINE_SAFETY,
        "HandleAppendEntries.commit-index",
    ),
    "state-and-snapshot-in-two-saves": PlantedBug(
        {"r.persister.Save(": "_, old := r.persister.Read(); r.persister.Save(state.Bytes(), old); r.persister.Save("},
        IN_ORDER,
        "log-saved-without-snapshot",
    ),
    "restart-applies-from-the-start": PlantedBug(
        {
            "snapshot, r.Base, r.Base,": "snapshot, r.Base, max(0, r.Base-1),",
            "lastApplied < r.Base {": "lastApplied < r.Base-1 {",
        },
        IN_ORDER,
        "restart-ignores-snapshot",
    ),
    "snapshot-is-not-restored": PlantedBug(
        {"= snapshot, r.Base, r.Base,": "= snapshot[:0], r.Base, r.Base,"}, IN_ORDER, "save-drops-snapshot"
    ),
    "old-snapshot-is-applied": PlantedBug(
        {INSTALLED: INSTALLED + "if args.LastIncludedIndex == r.Base { r.lastApplied = 0 }\n"},
        "Snapshots Only Advance",
        "install-stale-snapshot",
    ),
    "lost-wakeup": PlantedBug(
        {"r.committed.Signal()": "if r.lastApplied >= r.Base { r.committed.Signal() }"}, LIVENESS
    ),
    "index-before-the-snapshot": PlantedBug({"return index <= r.Base || index": "return index"}, "No Panic"),
}


def lab_with(directory: Path, changes: dict[str, str]) -> Path:
    """Return the folder of a changed copy."""
    source = Path(shutil.copytree(LAB, directory / "lab"), "raft/raft.go")
    text = source.read_text()
    for old, new in changes.items():
        assert text.count(old) == 1, old
        text = text.replace(old, new)
    source.write_text(text)
    return source.parent
