"""The safety properties of Raft, checked from observed states and messages alone.

These checks do not depend on the specification's actions, so they also find violations after a deviation.
`raftspec.properties` names and defines the properties.

A vote or an acknowledgement binds a server only once it is sent: until then no other server relies on it, and a crash
may undo it. An acknowledgement must also go to the leader of its term, because no other server can count it.
"""

from collections import OrderedDict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

import msgspec
from msgspec.structs import replace

from raftproof.common.wording import counted
from raftproof.judging.monitors.network import MAX_REMEMBERED
from raftproof.oracle import trace_format as msg
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.safety import violates_election_safety, violates_one_vote_per_term
from raftproof.oracle.server_state import SpecServer, TermIndex
from raftspec import properties


class Vote(msgspec.Struct, frozen=True, gc=False):
    """A vote that a server has sent."""

    term: int
    candidate: str


class Acknowledged(msgspec.Struct, frozen=True, gc=False):
    """The entries that a server has acknowledged, and so must keep."""

    term: int
    """The latest term in which the server has acknowledged entries."""
    last: int
    """The last index that the server has acknowledged in `term`, on which that term's leader may rely."""
    log: SpecLog
    """All entries that the server has acknowledged in any term, except those that a later leader has overwritten."""


class LedTerm(msgspec.Struct, frozen=True, gc=False):
    """A term that a server has led, and its latest log as the leader of this term."""

    term: int
    log: SpecLog


class EntryId(msgspec.Struct, frozen=True, gc=False):
    """The index and the term of an entry. By Log Matching, they determine its content."""

    at: int
    term: int


NOTHING_ACKNOWLEDGED = Acknowledged(term=0, last=0, log=SpecLog())


class SafetyProperties:
    """Checks the safety properties against a cluster's earlier steps. Methods raise StepViolation for a violation."""

    def __init__(self) -> None:
        # By server. Only the latest fact of each kind is kept, so that memory does not grow with the trace.
        self._logs: dict[str, SpecLog] = {}
        self._votes: dict[str, Vote] = {}
        self._acknowledged: dict[str, Acknowledged] = {}
        self._led_terms: dict[str, LedTerm] = {}
        self._in_office: dict[str, int] = {}
        """The servers that still lead, as far as the trace shows, each with its term."""
        self._unbound: dict[tuple[str, str], tuple[int, int, SpecLog]] = {}
        """For each link whose last acknowledgement went to no leader: its term, its index and its sender's log."""
        self._commits: dict[str, TermIndex] = {}
        """Each server's highest commit index, with the term in which the server first reached it."""
        self._must_keep: dict[str, int] = {}
        """For each server, the committed index up to which it must keep its log, even after a restart."""
        self._applied: dict[str, int] = {}
        """For each server, the number of entries that its state machine has applied."""

        # Facts about the whole cluster
        self._leaders: dict[int, str] = {}
        self._last_sent: dict[int, int] = {}
        """For each term, the last index that its leader has sent. Only tracked in traces with pending writes."""
        self._committed = SpecLog()
        """The longest log that any server has committed."""
        self._members: dict[EntryId, msg.TraceConfiguration] = {}
        self._data = OrderedDict[EntryId, str]()
        self._highest_forgotten = 0
        """The highest index whose command was dropped from `_data` to save memory."""
        self.copy_without_data: EntryId | None = None
        """The first entry that the trace showed with its `data` at one point and without it later, or None."""

    @property
    def committed(self) -> SpecLog:
        return self._committed

    @property
    def lacks_data(self) -> bool:
        """Whether entries were committed, but the trace never recorded the `data` (the command) of any entry."""
        return self._committed.last > 0 and not self._data

    def find_caveats(self, silent_servers: Collection[str], initial_entries: int = 0) -> Iterator[str]:
        """Yield warnings that the trace tests very little, such as "no leader was elected"."""
        if not self._leaders:
            yield "no leader was elected"
        elif self._committed.last <= initial_entries:
            yield "no leader committed an entry"
        if silent_servers:
            servers = "servers" if len(silent_servers) > 1 else "server"
            yield f"nothing was recorded for {servers} {', '.join(sorted(silent_servers))}"

    def assume(self, server: str, state: msg.TraceState) -> None:
        """Bind `server` to the vote and the committed entries in `state`, to start checking in the middle of a run."""
        if state.vote:
            self._votes[server] = Vote(state.term, state.vote)
        self._must_keep[server] = state.commit

    def check(
        self,
        server: str,
        before: SpecServer,
        after: SpecServer,
        sends: Sequence[msg.Message] = (),
        starts: bool = False,
    ) -> None:
        """Check one step of `server`. `starts` is true if the step is a start, or a restart after a crash."""
        acknowledges = False
        for message in sends:
            kind = type(message)
            if kind is msg.AppendEntriesResponse or kind is msg.Fetch:
                acknowledges = True
            elif kind is msg.RequestVote and after.voted_for and message.term == after.current_term:
                self._check_vote(server, message.term, after.voted_for)
            elif type(message) is msg.RequestVoteResponse and message.granted:
                self._check_vote(server, message.term, message.to)
        self._check_state(server, before, after, starts)
        if acknowledges:
            for message in sends:
                index = msg.acknowledged_index(message)
                if index is not None:
                    self._check_acknowledgement(message, index, after.log)

    def check_received(
        self, message: msg.Message, before: SpecServer, after: SpecServer, reported: msg.TraceConfiguration | None
    ) -> None:
        """Check a message that a server receives. `reported` is the configuration that the step reports, if any."""
        if type(message) is msg.InstallSnapshot:
            check_installed(message, before, after, reported)
        elif self._unbound and (index := msg.acknowledged_index(message)) is not None and after.leader:
            term, sent_index, log = self._unbound.get((message.sender, message.to), (0, 0, SpecLog()))
            is_countable = (term, sent_index) == (message.term, index) and term == after.current_term
            if is_countable and (mismatch := self._describe_mismatch(term, index, log)):
                reason = f"server {message.sender} has acknowledged entry {index} to this leader, but {mismatch}"
                raise violation(properties.ACKNOWLEDGED_ENTRIES_STAY, reason)

    def _check_state(self, server: str, before: SpecServer, after: SpecServer, starts: bool) -> None:
        term = after.current_term
        commit = after.last_committed
        old_commit = before.last_committed
        if term < before.current_term:
            raise violation(properties.TERMS_NEVER_GO_BACK, f"its term went back from {before.current_term} to {term}")
        vote = self._votes.get(server)
        if vote is not None and vote.term == term and vote.candidate != after.voted_for:
            self._check_vote(server, term, after.voted_for)
        if after.log is not before.log:
            self._check_entries_kept(server, before, after, starts)
            self._check_log_matching(server, after.log)
        if after.commit_index < old_commit and not starts:
            reason = f"its commit index went back from {before.commit_index} to {after.commit_index}"
            raise violation(properties.COMMIT_INDEX_NEVER_GOES_BACK, reason)
        if after.leader:
            self._in_office[server] = term
            led = self._led_terms.get(server)
            if led is None or led.term != term:
                self._check_leader(server, term)
                self._led_terms[server] = LedTerm(term, after.log)
                self._check_complete(server, self._commits)
            elif led.log is not after.log:
                self._led_terms[server] = LedTerm(term, after.log)
        else:
            self._in_office.pop(server, None)
        if commit > old_commit:
            self._check_committed(server, after, old_commit)
            self._must_keep[server] = max(commit, self._must_keep.get(server, 0))

    def lose_unsynced(self, server: str, kept: int = 0) -> None:
        """Stop requiring `server` to keep its committed entries after index `kept`, because it has crashed.

        A server can learn that an entry is committed before the entry reaches its own disk.
        """
        self._must_keep[server] = min(kept, self._must_keep.get(server, 0))

    def lose_pending_writes(self, server: str, before: SpecServer, after: SpecServer) -> SpecServer:
        """Allow for the unfinished disk writes that `server` loses in a crash, so that they cause no false alarm.

        Return the state `before` with a lowered term and commit index, to compare the restarted server against.

        The term may decrease, but not below a term in which the server has voted or acknowledged entries. The commit
        index is reset, because the entries that the server has committed may be stored only on other servers' disks.
        """
        self.lose_unsynced(server)
        vote = self._votes.get(server)
        guaranteed = max(vote.term if vote else 0, self._acknowledged.get(server, NOTHING_ACKNOWLEDGED).term)
        term = min(before.current_term, max(guaranteed, after.current_term))
        kept = after.log.common_with(before.log)
        self.forget_leadership(server, term, kept)
        leads_on = before.leader and after.leader and before.current_term == after.current_term
        if leads_on and self._last_sent.get(term, 0) <= kept < before.log.last:
            # It leads on, but nobody has seen the entries that it has lost, so it may create others in their place.
            for index in range(kept + 1, before.log.last + 1):
                self._data.pop(EntryId(index, term), None)
                self._members.pop(EntryId(index, term), None)
            before = replace(before, leader=False)
        return replace(before, current_term=term, commit_index=0)

    def note_sent(self, message: msg.AppendEntries) -> None:
        """Remember the last index that a leader has sent in its term, because a crash may erase only unsent entries."""
        last = message.prev_index + len(message.entries)
        self._last_sent[message.term] = max(last, self._last_sent.get(message.term, 0))

    def forget_leadership(self, server: str, after_term: int, kept: int) -> None:
        """Forget the entries that `server` created as leader but never sent, in all terms after `after_term`.

        The server crashed before these terms reached its disk, and is back in `after_term`. It may therefore lead them
        again and create different entries, which is harmless if nobody saw the old ones. If it sent no AppendEntries at
        all in a term, we also forget that it led that term. The first `kept` entries are still in its log.
        """
        if server not in self._led_terms or self._led_terms[server].term <= after_term:
            return
        del self._led_terms[server]
        for known in (self._data, self._members):
            for entry in [entry for entry in known if entry.term > after_term]:
                if self._leaders.get(entry.term) == server and entry.at > max(kept, self._last_sent.get(entry.term, 0)):
                    del known[entry]
        for term in [term for term, leader in self._leaders.items() if leader == server and term > after_term]:
            if term not in self._last_sent:
                del self._leaders[term]

    def note_unrecorded_leader(self, server: str, term: int) -> None:
        """Remember that a missing server leads `term`, because it has sent a message that only leaders send."""
        self._in_office[server] = max(term, self._in_office.get(server, 0))

    def leader_of(self, term: int) -> str | None:
        """Return the server whose steps show that it has led `term`, or None."""
        return self._leaders.get(term)

    def log_of_leader(self, term: int) -> SpecLog | None:
        """Return the log of the leader of `term`, or None if that leader is unknown or has since led a later term."""
        led = self._led_terms.get(self._leaders.get(term, ""))
        return led.log if led is not None and led.term == term else None

    # Elections

    def check_elections(self, step: msg.TraceStep) -> None:
        """Check what does not depend on the log of the step's server: its office, and the votes that it sends."""
        if step.state.role == "leader" and step.sends:  # a crash may undo an office that no message has revealed
            self._check_leader(step.server, step.state.term)
        for message in step.sends:
            if type(message) is msg.RequestVoteResponse and message.granted and message.term == step.state.term:
                self._check_vote(step.server, message.term, message.to)

    def _check_vote(self, server: str, term: int, candidate: str | None) -> None:
        """Check that a server votes once in a term, and never forgets its vote."""
        latest = self._votes.get(server)
        if latest is not None and term < latest.term:
            reason = f"it voted in term {latest.term}, and now votes in the earlier term {term}"
            raise violation(properties.TERMS_NEVER_GO_BACK, reason)
        if latest is not None and violates_one_vote_per_term((latest.term, latest.candidate), (term, candidate)):
            reason = f"it voted for server {latest.candidate} in term {term}, but now its vote is {candidate or 'none'}"
            raise violation(properties.ONE_VOTE_PER_TERM, reason)
        if candidate is not None:
            self._votes[server] = Vote(term, candidate)

    def _check_leader(self, server: str, term: int) -> None:
        first = self._leaders.setdefault(term, server)
        if violates_election_safety((term, first), (term, server)):
            raise violation(properties.ELECTION_SAFETY, f"servers {first} and {server} both lead term {term}")

    # Logs

    def _check_entries_kept(self, server: str, before: SpecServer, after: SpecServer, starts: bool) -> None:
        """Check that a changed log keeps its committed and acknowledged entries, and that a leader deletes nothing."""
        log = after.log
        kept = log.common_with(before.log)
        committed = self._must_keep.get(server, 0)
        if kept < committed:
            reason = f"it lost a committed entry: its log was {before.log}, committed up to index {committed}"
            raise violation(properties.APPLIED_ENTRIES_STAY, reason)
        leads_on = before.leader and after.leader and before.current_term == after.current_term
        if leads_on and kept < before.log.last:
            raise violation(properties.LEADER_APPEND_ONLY, f"the leader's log changed from {before.log} to {log}")

        acknowledged = self._acknowledged.get(server, NOTHING_ACKNOWLEDGED)
        kept = log.common_with(acknowledged.log)
        if kept < acknowledged.log.last:
            # Only a later leader may replace acknowledged entries: neither a crash, nor the leader that counts on them.
            if starts or (acknowledged.term == after.current_term and kept < acknowledged.last):
                reason = f"it acknowledged {acknowledged.log}, but its log is now {log}"
                raise violation(properties.ACKNOWLEDGED_ENTRIES_STAY, reason)
            self._acknowledged[server] = replace(acknowledged, log=acknowledged.log.cut(kept))

    def _check_log_matching(self, server: str, log: SpecLog) -> None:
        for other, theirs in self._logs.items():
            if other != server and (index := log.match_after_difference(theirs)):
                reason = f"its log and that of server {other} agree at index {index}, but differ at an earlier index"
                raise violation(properties.LOG_MATCHING, reason)
        self._logs[server] = log

    def _describe_mismatch(self, term: int, index: int, log: SpecLog) -> str:
        """Say how `log` differs at `index` from the log of the leader of `term`, or return "" if it does not."""
        theirs = self.log_of_leader(term) or log
        if index > log.last:
            return f"its log is {log}"
        if index <= theirs.last and log.term_at(index) != theirs.term_at(index):
            return f"its log is {log}, and the leader's entry has term {theirs.term_at(index)}"
        return ""

    def _check_acknowledgement(self, message: msg.Message, index: int, log: SpecLog) -> None:
        """Check that a server stores the entries that it acknowledges, and that they match the log of the leader."""
        server, term = message.sender, message.term
        if self._in_office.get(message.to) != term:  # its receiver may yet be elected, so `check_received` decides
            self._unbound[server, message.to] = term, index, log
            return
        self._unbound.pop((server, message.to), None)
        if mismatch := self._describe_mismatch(term, index, log):
            raise violation(properties.ACKNOWLEDGED_ENTRIES_STAY, f"it acknowledges entry {index}, but {mismatch}")
        earlier = self._acknowledged.get(server, NOTHING_ACKNOWLEDGED)
        if earlier.term == term and index <= earlier.last and index <= earlier.log.last:
            return
        last = max(index, earlier.last) if earlier.term == term else index
        self._acknowledged[server] = Acknowledged(term, last, log.cut(max(index, earlier.log.last)))

    # Committed entries

    def _check_committed(self, server: str, after: SpecServer, old_commit: int) -> None:
        """Check the entries that a server has newly committed against those that any server has committed."""
        log = after.log
        commit = after.last_committed
        common = min(commit, self._committed.last)
        different = log.first_difference(self._committed, old_commit, common)
        if different <= common:
            reason = (
                f"the entry at {different} has term {log.term_at(different)}, but an entry of term "
                f"{self._committed.term_at(different)} was committed there"
            )
            raise violation(properties.STATE_MACHINE_SAFETY, reason)
        if commit > self._committed.last:
            self._committed = log.cut(commit)
        if server not in self._commits or commit > self._commits[server].index:
            self._commits[server] = TermIndex(after.current_term, commit)
            # A deposed leader can still commit after a later one was elected, so the known leaders are checked again.
            for leader in self._led_terms:
                self._check_complete(leader, [server])

    def _check_complete(self, leader: str, servers: Iterable[str]) -> None:
        """Check Leader Completeness: `leader` must have every entry that `servers` committed in earlier terms."""
        led = self._led_terms[leader]
        for server in servers:
            commit = self._commits[server]
            if commit.term < led.term and led.log.common_with(self._committed.cut(commit.index)) < commit.index:
                reason = (
                    f"server {server} committed entry {commit.index} in term {commit.term}, "
                    f"but server {leader}, the leader of term {led.term}, is missing it"
                )
                raise violation(properties.LEADER_COMPLETENESS, reason)

    # The state machine

    def applied_by(self, server: str) -> int:
        return self._applied.get(server, 0)

    def check_applied(
        self, step: msg.TraceStep, after: SpecServer, excuse_missing_data: Callable[[EntryId, str | None], bool]
    ) -> None:
        """Check that a state machine gets committed entries of its server's log, in order and each once.

        `excuse_missing_data` receives an entry and its applied `data`, if either that or the log's `data` is absent.
        """
        starts = step.event == "start"
        if starts:
            self._applied[step.server] = 0
        if step.applied is None:
            return
        had = self.applied_by(step.server)
        keep = step.applied.keep
        last = keep + len(step.applied.entries)
        may_restore = starts or isinstance(step.message, msg.InstallSnapshot)
        if keep < had or (keep > had and not may_restore):
            reason = f"the state machine has {counted(had, 'entry', 'entries')}, but continues after entry {keep}"
            raise violation(properties.APPLIES_COMMITTED_ENTRIES_IN_ORDER, reason)
        if last > after.commit_index:
            reason = f"{has_applied(last)}, but its commit index is {after.commit_index}"
            raise violation(properties.APPLIES_COMMITTED_ENTRIES_IN_ORDER, reason)
        if last > after.log.last:
            reason = f"{has_applied(last)}, but its log ends at {after.log.last}"
            raise violation(properties.STATE_MACHINE_SAFETY, reason)
        for index, entry in enumerate(step.applied.entries, keep + 1):
            if entry.term != after.log.term_at(index) or entry.configuration != after.log.change_at(index):
                logged = after.log.entry(index)
                applied = LogEntry(entry.term, entry.configuration)
                reason = f"it applies {applied} in place of entry {index}, which is {logged}"
                raise violation(properties.STATE_MACHINE_SAFETY, reason)
            entry_id = EntryId(index, entry.term)
            data = self._data_of(entry_id)
            if entry.data != data and not (None in (entry.data, data) and excuse_missing_data(entry_id, entry.data)):
                reason = f"it applies {data_text(entry.data)} in place of entry {index}, which is {data_text(data)}"
                raise violation(properties.STATE_MACHINE_SAFETY, reason)
        self._applied[step.server] = last

    # The content of entries

    def check_entries(self, prev: int, entries: Iterable[msg.TracedEntry]) -> None:
        """Check that each of `entries` has the same content as any entry seen earlier with the same index and term.

        The first entry has the index `prev + 1`. Raises StepViolation if the contents differ, and InconclusiveError if
        the data of the earlier entry may have been forgotten.
        """
        for index, entry in enumerate(entries, prev + 1):
            if not entry.term:  # judging cannot continue, because term 0 stands for a missing entry
                reason = (
                    f"entry {index} has term 0: its leader was never elected, or did not set the entry's term "
                    "(if a sole voter leads term 0 by design, add 1 to every reported term)"
                )
                raise violation(properties.REFINES_THE_SPECIFICATION, reason)
            entry_id = EntryId(index, entry.term)
            if self._members.get(entry_id) != entry.configuration:
                self._check_members(entry_id, entry.configuration)
            if entry.data is not None and self._data.get(entry_id) != entry.data:
                self._check_data(entry_id, entry.data)
            elif entry.data is None and entry_id in self._data:
                self.copy_without_data = self.copy_without_data or entry_id

    def _data_of(self, entry: EntryId) -> str | None:
        if entry not in self._data and entry.at <= self._highest_forgotten:
            raise InconclusiveError(
                f"entry {entry.at} is unknown, or was forgotten after {MAX_REMEMBERED:,} other entries"
            )
        return self._data.get(entry)

    def _check_data(self, entry: EntryId, data: str) -> None:
        known = self._data_of(entry)
        if known is None:
            self._data[entry] = data
        elif known != data:
            reason = f"entry {entry.at} of term {entry.term} is {data!r}, but was {known!r}"
            raise violation(properties.LOG_MATCHING, reason)
        if len(self._data) > MAX_REMEMBERED:
            forgotten, _ = self._data.popitem(last=False)
            self._highest_forgotten = max(self._highest_forgotten, forgotten.at)

    def _check_members(self, entry: EntryId, members: msg.TraceConfiguration | None) -> None:
        known = self._members.get(entry)
        # Ordinary entries are too many to keep in `_members`, so they are looked up in the logs.
        logs = (self._committed, *self._logs.values())
        if known is not None or any(log.term_at(entry.at) == entry.term for log in logs):
            reason = (
                f"entry {entry.at} of term {entry.term} has the members {members or 'none'}, but had {known or 'none'}"
            )
            raise violation(properties.LOG_MATCHING, reason)
        assert members is not None
        self._members[entry] = members


def violation(violated: properties.RaftProperty, reason: str) -> StepViolation:
    return StepViolation(violated.name, reason)


def check_installed(
    snapshot: msg.InstallSnapshot, before: SpecServer, after: SpecServer, reported: msg.TraceConfiguration | None
) -> None:
    """Raise StepViolation if a server installs a snapshot whose voters differ from the committed configuration."""
    members = snapshot.configuration
    # A server that has the last entry of a snapshot may only advance its commit index.
    is_installed = before.log.term_at(snapshot.index) != snapshot.index_term and snapshot.index <= after.commit_index
    if members is None or not is_installed or reported not in (None, members):
        return
    committed = after.configuration_at(after.log.last_change(snapshot.index))
    if committed is not None and not members.has_voters_of(committed):
        reason = f"a snapshot installs the members {members} at {snapshot.index}, but {committed} were committed there"
        raise violation(properties.STATE_MACHINE_SAFETY, reason)


def has_applied(count: int) -> str:
    """Give a number and no index, since the state machine may have got an entry twice."""
    return f"it has applied {counted(count, 'entry', 'entries')}"


def data_text(data: str | None) -> str:
    return "a no-op" if data is None else repr(data)
