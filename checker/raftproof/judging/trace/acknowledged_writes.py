"""Check what clients are told: a write that a server acknowledges must be committed, and must never be lost.

A write is committed once the logs ensure that every later leader has it (section 5.4 of the paper). A leader may know
that, and answer, before it raises its commit index.
"""

import re
from collections import OrderedDict
from collections.abc import Mapping
from itertools import islice

from raftproof.judging.trace.guards import ANSWER_WRITE, UNCOMMITTED_WRITE
from raftproof.judging.trace.network import MAX_REMEMBERED
from raftproof.judging.trace.properties import EntryId, violation
from raftproof.oracle import trace_format as msg
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer
from raftspec import properties

VALUE = re.compile(r"w\d+")
"""Matches the values that random runs propose, such as "w3". A library may wrap them, as in "SET key w3"."""

MAX_OPEN_WRITES = 1_000
MAX_COPIES = 100


class AcknowledgedWrites:
    """Finds the entries of each write by their data, and follows the acknowledged writes until they are committed."""

    def __init__(self) -> None:
        self._entries = OrderedDict[str, tuple[EntryId, ...]]()
        self._disks: dict[str, SpecLog] = {}
        self._open: dict[str, str] = {}
        """The acknowledged writes that no commit index has reached, each with the server that has answered."""

    def note_logs(self, step: msg.TraceStep) -> None:
        if step.disk and (change := step.disk.log):
            disk = self._disks.get(step.server, SpecLog())
            self._disks[step.server] = disk.cut(change.keep).followed_by(map(msg.term_and_change, change.entries))
        for index, entry in enumerate(step.log.entries, step.log.keep + 1) if step.log else ():
            for value in (entry.data, *VALUE.findall(entry.data)) if entry.data else ():
                known = self._entries.get(value, ())
                if EntryId(index, entry.term) not in known:
                    self._entries[value] = (*known[-MAX_COPIES:], EntryId(index, entry.term))
        while len(self._entries) > MAX_REMEMBERED:
            self._entries.popitem(last=False)

    def acknowledge(
        self, value: str, server: str, servers: Mapping[str, SpecServer], committed: SpecLog, uses_disks: bool
    ) -> StepViolation | None:
        """Note that `server` has acknowledged a write. Return the deviation if the write is not committed yet."""
        if value not in self._entries:  # a script may propose any value
            word = re.compile(rf"(?<![^\W_]){re.escape(value)}(?![^\W_])")
            recent = islice(reversed(self._entries.items()), MAX_OPEN_WRITES)
            self._entries[value] = tuple(entry for data, known in recent if word.search(data) for entry in known)
        entries = self._entries[value]
        if any(committed.contains(entry.at, entry.term) for entry in entries):
            return None
        if len(self._open) >= MAX_OPEN_WRITES or (not entries and len(self._entries) >= MAX_REMEMBERED):
            raise InconclusiveError(f"the acknowledged write {value!r} is beyond those that can be remembered")
        self._open[value] = server
        logs = {name: self._disks.get(name, SpecLog()) if uses_disks else state.log for name, state in servers.items()}
        if any(is_committed(entry, server, servers, logs) for entry in entries):
            return None
        why = "a leader without it can still be elected" if entries else "no entry's data contains that value"
        return StepViolation(
            ANSWER_WRITE, f"it tells a client that write {value} is committed, but {why}", UNCOMMITTED_WRITE
        )

    def check_losses(self, committed: SpecLog) -> None:
        """Raise StepViolation if the `committed` log leaves no room for an acknowledged write."""
        for value, server in list(self._open.items()):
            entries = self._entries.get(value, ())
            if any(committed.contains(entry.at, entry.term) for entry in entries):
                del self._open[value]
            elif entries and all(is_displaced(entry, committed) for entry in entries):
                index = min(entries[-1].at, committed.last)
                reason = (
                    f"server {server} told a client that write {value} is committed, but its entry {entries[-1].at} of "
                    f"term {entries[-1].term} is lost: entry {index} of term {committed.term_at(index)} is committed"
                )
                raise violation(properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST, reason)


def is_displaced(entry: EntryId, committed: SpecLog) -> bool:
    return entry.at <= committed.last or entry.term < committed.term_at(committed.last)


def is_committed(entry: EntryId, server: str, servers: Mapping[str, SpecServer], logs: Mapping[str, SpecLog]) -> bool:
    """Return whether a quorum stores an entry, and would refuse to follow any server that lacks it."""
    positions = {name: (log.term_at(log.last), log.last) for name, log in logs.items()}
    holders = {name for name, log in logs.items() if log.contains(entry.at, entry.term)}
    rivals = [
        (state.current_term + 1, 0) if state.leader else positions[name]  # a leader may append any number of entries
        for name, state in servers.items()
        if name not in holders and not state.log.contains(entry.at, entry.term)
    ]
    ahead = frozenset(name for name in holders if all(positions[name] > rival for rival in rivals))
    # A trace need not show when a change takes effect, so any configuration that the server may be using counts.
    own = servers[server]
    changes = [own.log.last_change(own.commit_index), *own.log.changes_after(own.commit_index)]
    return any(
        members.is_quorum(ahead) for members in filter(None, [own.configuration, *map(own.configuration_at, changes)])
    )
