"""Check what clients are told: a write that a server acknowledges must be committed, and must never be lost.

A write is committed once the logs ensure that every later leader has it (section 5.4 of the paper). A leader may know
that, and answer, before it raises its commit index.

A trace names a write only by its value, which several writes may share. Each acknowledgement needs an entry of its own,
and gets the earliest one that is left. That choice demands the least of the servers, so it accuses no correct one.
"""

import re
from collections import Counter, OrderedDict
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

import msgspec

from raftproof.judging.monitors.contract import Quorums
from raftproof.judging.monitors.missing_servers import MissingServers, UnprovedDeviation
from raftproof.judging.monitors.network import MAX_REMEMBERED
from raftproof.judging.monitors.properties import EntryId, violation
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import FROM_LEADER
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.guards import ANSWER_WRITE, UNCOMMITTED_WRITE
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer
from raftspec import properties

VALUE = re.compile(r"w\d+")
"""Matches the values that random runs propose, such as "w3". A library may wrap them, as in "SET key w3"."""

MAX_OPEN_WRITES = 1_000

MAX_COPIES = 1_000
"""The maximum number of log entries to remember per written value, for acknowledged and for other entries alike."""


def contains_value(data: str | None, value: str) -> bool:
    """Return whether a log entry's `data` equals a written value, or contains that value as a word."""
    if not data or value not in data:
        return False
    return value in VALUE.findall(data) or bool(re.search(rf"(?<![^\W_]){re.escape(value)}(?![^\W_])", data))


class Answer(NamedTuple):
    """An acknowledgement whose entry is not committed yet.

    `entries` are those that it can be about, because they existed when `server` answered. If there were too few, the
    set is empty, and any later entry may be meant.
    """

    server: str
    value: str
    entries: frozenset[EntryId]


class Writes(msgspec.Struct, gc=False):
    """The log entries that contain one written value, and the acknowledgements to clients that they must justify.

    Attributes:
        free: The entries that are not yet matched with an acknowledgement.
        taken: The indexes of the committed entries that are matched with acknowledgements, in ascending order.
        waiting: The acknowledgements whose entries are not yet committed, oldest first.
        has_forgotten: Whether `free` has lost an entry because of MAX_COPIES.
    """

    free: tuple[EntryId, ...] = ()
    taken: tuple[int, ...] = ()
    waiting: tuple[Answer, ...] = ()
    has_forgotten: bool = False

    def add(self, entry: EntryId) -> None:
        if entry not in self.free and not (self.taken and entry.at <= self.taken[-1]):
            self.has_forgotten |= len(self.free) == MAX_COPIES
            self.free = (*self.free[1 - MAX_COPIES :], entry)

    def remove(self, entry: EntryId) -> None:
        self.free = tuple(other for other in self.free if other != entry)

    def take_committed(self, committed: SpecLog) -> list[int]:
        """Match the waiting acknowledgements with the earliest committed entries, and return their indexes."""
        indexes = sorted(entry.at for entry in self.free if committed.contains(entry.at, entry.term))
        if indexes := indexes[: len(self.waiting)]:
            self.waiting = self.waiting[len(indexes) :]
            self.taken = (*self.taken, *indexes)[-MAX_COPIES:]
            self.free = tuple(entry for entry in self.free if entry.at > indexes[-1])
        return indexes

    def possible(self, committed: SpecLog) -> list[EntryId]:
        """Return the entries that no acknowledgement is matched with yet, and that are or may become committed."""
        return [
            entry
            for entry in self.free
            if committed.contains(entry.at, entry.term) or not is_displaced(entry, committed)
        ]


class EntriesWithoutData:
    """Tells the no-ops in a recording from the writes whose `data` was not recorded. Both lack that field.

    The step that first shows an entry decides. What a leader appends at its election is never a write.

    Attributes:
        requested: The entries that are probably writes, because a request has caused them, or may have.
        possible: Those entries, and the other ones that may be writes, such as a no-op that a leader appends late.
    """

    def __init__(self) -> None:
        self.requested = Writes()
        self.possible = Writes()
        self._last_seen: dict[int, int] = {}
        self._last_at_election: dict[int, int] = {}
        self._queued = Counter[int]()  # for each term, the requests for which its leader has no entry yet

    def is_from_election(self, entry: EntryId) -> bool:
        return entry.at <= self._last_at_election.get(entry.term, 0)

    def note_input(self, step: msg.TraceStep) -> None:
        """Count a request that a leader may have accepted, from a client or from a server that forwards it."""
        if step.state.role == "leader" and (step.event == "propose" or type(step.message) is msg.Other):
            self._queued[step.state.term] += not (step.log or step.refused or step.answers)

    def note(self, index: int, entry: msg.TracedEntry, step: msg.TraceStep, before: SpecServer) -> None:
        """Classify an entry that `step` reports. `before` is the state of its server before the step."""
        entry_id = EntryId(index, entry.term)
        state = step.state
        last_seen = self._last_seen.get(entry.term, 0)
        is_own = state.role == "leader" or (state.vote == step.server and type(step.message) not in FROM_LEADER)
        if before.log.contains(index, entry.term) or (index <= last_seen and not is_own):
            if entry.data and entry_id in self.possible.free:
                self.possible.remove(entry_id)
                self.requested.remove(entry_id)
            return
        self._last_seen[entry.term] = index
        is_in_office = before.leader and before.current_term == entry.term
        is_proposal = step.event == "propose" and (is_in_office or index == state.last)  # a sole voter may do both
        if is_own and not is_in_office and not is_proposal:
            self._last_at_election[entry.term] = index
            return
        is_requested = is_proposal or type(step.message) is msg.Other
        if not is_own:  # without the leader's own step, only the first entry of its term looks like a no-op
            is_requested = last_seen > 0
        elif not is_requested and self._queued[entry.term]:
            self._queued[entry.term] -= 1
            is_requested = True
        if not (entry.data or entry.configuration):
            self.possible.add(entry_id)
            if is_requested:
                self.requested.add(entry_id)


class AcknowledgedWrites:
    """Finds the entry of each acknowledged write, and follows it until it is committed.

    `is_recording` is true for a file. Otherwise the judge drives the servers itself, and reports its requests.

    Attributes:
        last_index: A lower bound on the index of the latest acknowledged write, which later reads must include.
        doubts: The reasons why the recording cannot show that each acknowledged write has an entry, by their kind.
        has_repeated_values: Whether some acknowledgement had several entries to choose from.
    """

    def __init__(self, quorums: Quorums, is_recording: bool) -> None:
        self._quorums = quorums
        self.last_index = 0
        self.doubts: dict[str, str] = {}
        self.has_repeated_values = False
        self._is_recording = is_recording
        self._by_value = OrderedDict[str, Writes]()
        self._waiting: dict[str, Writes] = {}  # those with an acknowledgement that no commit index has reached
        self._owners = OrderedDict[int, str]()  # the value whose acknowledgement has taken each index
        self._requests = Counter[str]()
        self._disks: dict[str, SpecLog] = {}
        self._without_data = EntriesWithoutData()

    def note_request(self, value: str) -> None:
        """Count a client's request to write `value`, so that surplus acknowledgements are recognized as repeats."""
        self._requests[value] += 1

    def note_logs(self, step: msg.TraceStep, before: SpecServer) -> None:
        """Remember the entries that a step stores. `before` is the state of its server before the step."""
        if self._is_recording:
            self._without_data.note_input(step)
        if step.disk and (change := step.disk.log):
            disk = self._disks.get(step.server, SpecLog())
            self._disks[step.server] = disk.cut(change.keep).followed_by(map(msg.term_and_change, change.entries))
        for index, entry in enumerate(step.log.entries, step.log.keep + 1) if step.log else ():
            if self._is_recording:
                self._without_data.note(index, entry, step, before)
            for value in (entry.data, *VALUE.findall(entry.data)) if entry.data else ():
                self._by_value.setdefault(value, Writes()).add(EntryId(index, entry.term))
        while len(self._by_value) > MAX_REMEMBERED:
            self._by_value.popitem(last=False)

    def excuse_missing_data(self, entry: EntryId, applied: str | None) -> bool:
        """Return whether a gap in the recording may explain why an entry has `data` either in the logs or when applied.

        If so, the trace is inconclusive, because the state machine may also have received the wrong command.
        """
        if not self._is_recording or (applied is not None and self._without_data.is_from_election(entry)):
            return False
        where = "in the logs" if applied else 'in "applied"'
        self.doubts.setdefault("applied", f'entry {entry.at} has no "data" {where}, so its command cannot be compared')
        return True

    def check(
        self,
        step: msg.TraceStep,
        before: SpecServer,
        servers: Mapping[str, SpecServer],
        committed: SpecLog,
        uses_disks: bool,
        missing: MissingServers,
    ) -> list[UnprovedDeviation]:
        """Note the acknowledgements of a step. Return a deviation for each write that is not committed yet.

        `before` is the state of the step's server before the step, and `servers` are all states after it.
        """
        newly_committed = range(before.last_committed + 1, servers[step.server].last_committed + 1)
        logs = {name: self._disks.get(name, SpecLog()) if uses_disks else each.log for name, each in servers.items()}

        def count_committed(writes: Writes, trusts_missing: bool = False) -> int:
            return sum(
                committed.contains(entry.at, entry.term)
                or is_committed(
                    entry,
                    step.server,
                    servers,
                    logs,
                    missing.possible_holders(entry) if trusts_missing else (),
                    self._quorums,
                )
                for entry in writes.free
            )

        deviations = []
        may_relay = not before.leader and step.state.role != "leader"
        for value, count in Counter(filter(None, step.acknowledged)).items():  # a no-op has no client
            writes = self._writes_of(value, count_committed)
            lacks_entry = may_relay and count_committed(writes) < len(writes.waiting) + count
            if lacks_entry and (relays := missing.relays_to(step.server)):
                # A missing leader may have committed the write in an entry that no recorded server has seen.
                deviations.append(uncommitted_write(value, writes, relays))
                continue
            for _ in range(count - self._count_repetitions(value, count, writes, newly_committed, committed)):
                self._add_acknowledgement(value, step.server, writes, committed)
            if writes.waiting and count_committed(writes) < len(writes.waiting):
                may_be_stored = count_committed(writes, trusts_missing=True) >= len(writes.waiting)
                deviations.append(uncommitted_write(value, writes, missing.names if may_be_stored else ()))
        return deviations

    def _writes_of(self, value: str, count_committed: Callable[[Writes], int]) -> Writes:
        """Return the entries that may contain a value. Raises InconclusiveError if some may have been forgotten."""
        writes = self._by_value.get(value)
        if writes is None or not VALUE.fullmatch(value):  # a script may propose any value, which a library may wrap
            writes = self._with_wrapped_entries(value, writes or Writes())
        if writes.free or writes.taken or writes.waiting:
            # The recording shows this value's data, so only a second request for it can have caused another entry.
            unknown = self._without_data.requested
            is_unjustified = bool(writes.free and unknown.free) and count_committed(writes) <= len(writes.waiting)
            needs_unknown = is_unjustified and count_committed(unknown) > 0
        else:
            unknown = self._without_data.possible
            needs_unknown = bool(unknown.free or unknown.taken)
        if needs_unknown:
            self.doubts.setdefault(
                "data", f'write {value} is acknowledged, but the entry that may contain it has no "data"'
            )
            writes = unknown
        elif not (writes.free or writes.taken) and len(self._by_value) >= MAX_REMEMBERED:
            writes.has_forgotten = True
        if writes.has_forgotten or len(self._waiting) >= MAX_OPEN_WRITES or len(writes.waiting) >= MAX_OPEN_WRITES:
            raise InconclusiveError(f"too many writes to track: cannot check the acknowledged write {value!r}")
        return writes

    def _with_wrapped_entries(self, value: str, writes: Writes) -> Writes:
        if len(writes.free) <= len(writes.waiting):
            for age, (data, others) in enumerate(reversed(self._by_value.items())):
                if age >= MAX_OPEN_WRITES and (writes.free or writes.taken):
                    break
                for entry in others.free if data != value and contains_value(data, value) else ():
                    writes.add(entry)
        self._by_value[value] = writes
        return writes

    def _count_repetitions(
        self, value: str, count: int, writes: Writes, newly_committed: range, committed: SpecLog
    ) -> int:
        """Return how many of a step's `count` acknowledgements of a value repeat an earlier one."""
        answered = len(writes.taken) + len(writes.waiting)
        if not self._is_recording and answered + count > (requested := max(1, self._requests[value])):
            return min(count, answered + count - requested)
        # Many leaders answer for every entry that they commit, even if an earlier leader has done so.
        recommitted = min(count, sum(index in newly_committed for index in writes.taken))
        unanswered = len(writes.possible(committed)) - len(writes.waiting)
        self.has_repeated_values |= unanswered > 0 and (recommitted > 0 or unanswered > count)
        surplus = count - recommitted - max(0, unanswered)
        if self._is_recording and surplus > 0 and (writes.taken or unanswered > 0 or writes.waiting):
            doubt = "so either a write is lost or an answer is repeated"
            self.doubts.setdefault("repetition", f"write {value} has more acknowledgements than entries, {doubt}")
            return recommitted + surplus
        return recommitted

    def _add_acknowledgement(self, value: str, server: str, writes: Writes, committed: SpecLog) -> None:
        has_entry = len(writes.possible(committed)) > len(writes.waiting)
        writes.waiting += (Answer(server, value, frozenset(writes.free if has_entry else ())),)
        self._waiting[value] = writes
        self._settle(value, writes, committed)

    def _settle(self, value: str, writes: Writes, committed: SpecLog) -> None:
        """Match the waiting acknowledgements of a value with the committed entries, and update `last_index`."""
        for index in writes.take_committed(committed):
            self._note_owner(index, value)
        if not writes.waiting:
            del self._waiting[value]
        possible = sorted({entry.at for entry in writes.possible(committed)}) if writes.waiting else []
        self.last_index = max(self.last_index, *writes.taken[-1:], *possible[: len(writes.waiting)], 0)

    def _note_owner(self, index: int, value: str) -> None:
        """Record that entry `index` justifies acknowledging `value`, and note if that match is ambiguous.

        It is ambiguous if the entry also justifies a value that contains this one, or is contained in it.
        """
        other = self._owners.setdefault(index, value)
        if self._is_recording and other != value and (contains_value(other, value) or contains_value(value, other)):
            self.doubts.setdefault("repetition", f"writes {other} and {value} may both be meant by entry {index}")
        if len(self._owners) > MAX_REMEMBERED:
            self._owners.popitem(last=False)

    def check_losses(self, committed: SpecLog) -> None:
        """Raise StepViolation if an acknowledged write is lost, because another entry was committed in its place."""
        for value, writes in list(self._waiting.items()):
            possible = frozenset(writes.possible(committed))
            displaced = [entry for entry in writes.free if entry not in possible]
            for earlier, answer in enumerate(writes.waiting if displaced else ()):
                entries = answer.entries or frozenset(writes.free)
                if len(entries & possible) <= earlier and (lost := [entry for entry in displaced if entry in entries]):
                    raise lost_write(answer, lost[-1], committed)
            self._settle(value, writes, committed)


def lost_write(answer: Answer, entry: EntryId, committed: SpecLog) -> StepViolation:
    index = min(entry.at, committed.last)
    reason = (
        f"server {answer.server} told a client that write {answer.value} is committed, but its entry {entry.at} of "
        f"term {entry.term} is lost: entry {index} of term {committed.term_at(index)} is committed"
    )
    return violation(properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST, reason)


def uncommitted_write(value: str, writes: Writes, missing: Collection[str]) -> UnprovedDeviation:
    why = "a leader without it can still be elected" if writes.free else "no entry's data contains that value"
    reason = f"it tells a client that write {value} is committed, but {why}"
    return UnprovedDeviation(ANSWER_WRITE, reason, UNCOMMITTED_WRITE, missing)


def is_displaced(entry: EntryId, committed: SpecLog) -> bool:
    return entry.at <= committed.last or entry.term < committed.term_at(committed.last)


def is_committed(
    entry: EntryId,
    server: str,
    servers: Mapping[str, SpecServer],
    logs: Mapping[str, SpecLog],
    presumed: Collection[str],
    quorums: Quorums,
) -> bool:
    """Return whether an entry can never be overwritten: a quorum stores it, and would elect no server without it.

    The `presumed` servers may have stored the entry in unrecorded steps, and count as a part of that quorum.
    """
    positions = {name: (log.term_at(log.last), log.last) for name, log in logs.items()}
    holders = {name for name, log in logs.items() if log.contains(entry.at, entry.term)}
    rivals = [
        (state.current_term + 1, 0) if state.leader else positions[name]  # a leader may append any number of entries
        for name, state in servers.items()
        if name not in holders and name not in presumed and not state.log.contains(entry.at, entry.term)
    ]
    ahead = frozenset(name for name in holders if all(positions[name] > rival for rival in rivals)).union(presumed)
    # A trace need not show when a change takes effect, so any configuration that the server may be using counts.
    own = servers[server]
    changes = [own.log.last_change(own.commit_index), *own.log.changes_after(own.commit_index)]
    return any(
        quorums.commits(ahead, members)
        for members in filter(None, [own.configuration, *map(own.configuration_at, changes)])
    )
