"""The promises of Raft, checked from observed states and messages alone.

They do not depend on the actions of the specification. So they also find harm after a step that no action explains.
"""

from collections import OrderedDict
from collections.abc import Iterable, Sequence

from raftproof.conformance.trace.network import MAX_REMEMBERED, InconclusiveError
from raftproof.refinement import steps as msg
from raftproof.refinement.actions import Refused
from raftproof.refinement.log import Log
from raftproof.refinement.server import Server
from raftspec import properties

NO_ENTRIES = (0, 0, Log())


class SafetyProperties:
    """Remembers what each server has shown and promised. Methods raise Refused if a promise is broken.

    `_votes`: the latest term in which a server has sent a vote, and its candidate. `_acknowledged`: the latest term in
    which it has acknowledged entries, the last index of them, and its log up to the last entry that it has ever
    acknowledged. `_commits`: the term in which it last advanced its commit index, and that index. `_led`: the latest
    term that it has led, and its log then. `_held`: the highest commit index that it has ever had; a restart may lower
    the commit index, but must keep these entries. `_changes`: the members in the entry with an index and a term.
    """

    def __init__(self) -> None:
        self._leaders: dict[int, str] = {}
        self._logs: dict[str, Log] = {}
        self._votes: dict[str, tuple[int, str]] = {}
        self._acknowledged: dict[str, tuple[int, int, Log]] = {}
        self._commits: dict[str, tuple[int, int]] = {}
        self._led: dict[str, tuple[int, Log]] = {}
        self._held: dict[str, int] = {}
        self._committed = Log()
        self._changes: dict[tuple[int, int], msg.TraceConfiguration] = {}
        self._data = OrderedDict[tuple[int, int], str]()
        self._highest_forgotten = 0

    def check(
        self, n: str, before: Server, after: Server, sends: Sequence[msg.Message] = (), *, starts: bool = False
    ) -> None:
        """Check a step of a server. `starts`: it has crashed and starts again."""
        for message in sends:
            if isinstance(message, msg.RequestVoteResponse) and message.granted:
                self._check_vote(n, message.term, message.to)
            if isinstance(message, msg.RequestVote) and after.voted_for and message.term == after.current_term:
                self._check_vote(n, message.term, after.voted_for)
            if isinstance(message, msg.AppendEntries | msg.Heartbeat | msg.InstallSnapshot):
                self._check_leader(n, message.term)
        self._check_state(n, before, after, starts)
        for message in sends:
            if isinstance(message, msg.AppendEntriesResponse) and message.success:
                self._check_acknowledgement(n, message.term, message.index, after.log)

    def _check_state(self, n: str, before: Server, after: Server, starts: bool) -> None:
        term, commit = after.current_term, after.commit_index
        if term < before.current_term:
            raise Refused(properties.TERMS_NEVER_GO_BACK.name, f"the term was {before.current_term}, but is {term}")
        if n in self._votes and self._votes[n][0] == term:
            self._check_vote(n, term, after.voted_for)
        if after.log is not before.log:
            self._check_log(n, before, after, starts)
        if commit < before.commit_index and not starts:
            raise Refused(
                properties.COMMIT_INDEX_NEVER_GOES_BACK.name, f"it was {before.commit_index}, but is {commit}"
            )
        if after.leader:
            self._check_leader(n, term)
            is_elected = self.log_of_leader(term) is None
            self._led[n] = (term, after.log)
            if is_elected:
                self._check_complete(n, self._commits)
        if commit > before.commit_index:
            self._check_committed(n, after, before.commit_index)
            self._held[n] = max(commit, self._held.get(n, 0))

    def lose_unsynced(self, n: str) -> None:
        """Let a server restart from an earlier state, for traces in which a step need not be durable."""
        self._held.pop(n, None)

    def log_of_leader(self, term: int) -> Log | None:
        """Return the log of the leader of a term, None if it is unknown or has led a later term."""
        led, log = self._led.get(self._leaders.get(term, ""), (0, None))
        return log if led == term else None

    def _check_vote(self, n: str, term: int, candidate: str | None) -> None:
        """Check that a server votes once in a term, and never forgets its vote."""
        latest, known = self._votes.get(n, (term, candidate))
        if term < latest:
            raise Refused(properties.TERMS_NEVER_GO_BACK.name, f"it has voted in term {latest}, and now in term {term}")
        if candidate is None or (term == latest and known != candidate):
            reason = f"it has voted for {known} in term {term}, but now its vote is {candidate or 'none'}"
            raise Refused(properties.ONE_VOTE_A_TERM.name, reason)
        self._votes[n] = (term, candidate)

    def _check_leader(self, n: str, term: int) -> None:
        other = self._leaders.setdefault(term, n)
        if other != n:
            raise Refused(properties.ELECTION_SAFETY.name, f"{other} and {n} both lead term {term}")

    # Logs

    def _check_log(self, n: str, before: Server, after: Server, starts: bool) -> None:
        """Check that a changed log keeps the promised entries, and matches the logs of the others."""
        log, known = after.log, before.log
        kept = log.common_with(known)
        held = self._held.get(n, 0)
        if kept < held:
            raise Refused(properties.APPLIED_ENTRIES_STAY.name, f"the log was {known} and committed up to {held}")
        if kept < known.last and before.leader and after.leader and before.current_term == after.current_term:
            raise Refused(properties.LEADER_APPEND_ONLY.name, f"the leader's log was {known}, and is {log}")
        term, index, acknowledged = self._acknowledged.get(n, NO_ENTRIES)
        kept = log.common_with(acknowledged)
        if kept < acknowledged.last:
            if starts or (term == after.current_term and kept < index):
                raise Refused(
                    properties.ACKNOWLEDGED_ENTRIES_STAY.name,
                    f"it has acknowledged {acknowledged}, but its log is {log}",
                )
            self._acknowledged[n] = (term, index, acknowledged.cut(kept))  # a later leader has replaced the others
        for other, theirs in self._logs.items():
            index = log.match_after_difference(theirs)
            if index and other != n:
                reason = f"entry {index} is the same as that of {other}, but those before it are not"
                raise Refused(properties.LOG_MATCHING.name, reason)
        self._logs[n] = log

    def _check_acknowledgement(self, n: str, term: int, index: int, log: Log) -> None:
        """Check that a server has the entries that it acknowledges: those of the leader of this term."""
        theirs = self.log_of_leader(term) or log
        if index > log.last or (index <= theirs.last and log.term_at(index) != theirs.term_at(index)):
            raise Refused(
                properties.ACKNOWLEDGED_ENTRIES_STAY.name, f"it acknowledges entry {index}, but its log is {log}"
            )
        latest, known, acknowledged = self._acknowledged.get(n, NO_ENTRIES)
        known = max(index, known) if latest == term else index
        self._acknowledged[n] = (term, known, log.cut(max(index, acknowledged.last)))

    # Committed entries

    def _check_committed(self, n: str, after: Server, start: int) -> None:
        known, log, commit = self._committed, after.log, after.commit_index
        if commit > log.last:
            raise Refused(
                properties.STATE_MACHINE_SAFETY.name, f"entry {commit} is committed, but the log ends at {log.last}"
            )
        common = min(commit, known.last)
        different = log.first_difference(known, start, common)
        if different <= common:
            raise Refused(
                properties.STATE_MACHINE_SAFETY.name,
                f"the entry at {different} has term {log.term_at(different)}, but one of term "
                f"{known.term_at(different)} was committed there",
            )
        if commit > known.last:
            self._committed = log.cut(commit)
        if commit > self._commits.get(n, (0, 0))[1]:
            self._commits[n] = (after.current_term, commit)
            for leader in self._led:
                self._check_complete(leader, [n])

    def _check_complete(self, leader: str, servers: Iterable[str]) -> None:
        """Check that a leader has the entries that were known to be committed in earlier terms."""
        led, log = self._led[leader]
        for server in servers:
            term, commit = self._commits[server]
            if term < led and log.common_with(self._committed.cut(commit)) < commit:
                reason = (
                    f"{server} has committed {commit} entries in term {term}, but {leader} leads term {led} with {log}"
                )
                raise Refused(properties.LEADER_COMPLETENESS.name, reason)

    # The content of entries

    def check_entries(self, prev: int, entries: Iterable[msg.TracedEntry]) -> None:
        """Check that the entries after an index have the same content wherever their index and term appear.

        Raises Refused if one does not, InconclusiveError if its data may be forgotten.
        """
        for index, entry in enumerate(entries, prev + 1):
            self._check_members(index, entry)
            if entry.data is None:
                continue
            place = (index, entry.term)
            if place not in self._data and index <= self._highest_forgotten:
                raise InconclusiveError(
                    f"entry {index} is unknown, or was forgotten after {MAX_REMEMBERED:,} other entries"
                )
            known = self._data.setdefault(place, entry.data)
            if known != entry.data:
                reason = f"entry {index} of term {entry.term} is {entry.data!r}, but was {known!r}"
                raise Refused(properties.LOG_MATCHING.name, reason)
            if len(self._data) > MAX_REMEMBERED:
                (forgotten, _), _ = self._data.popitem(last=False)
                self._highest_forgotten = max(self._highest_forgotten, forgotten)

    def _check_members(self, index: int, entry: msg.TracedEntry) -> None:
        place = (index, entry.term)
        known = self._changes.get(place)
        if known == entry.configuration:
            return
        # Entries without members are too many to remember, but the logs have them.
        logs = (self._committed, *self._logs.values())
        if known is not None or any(log.term_at(index) == entry.term for log in logs):
            members = entry.configuration or "none"
            reason = f"entry {index} of term {entry.term} has the members {members}, but had {known or 'none'}"
            raise Refused(properties.LOG_MATCHING.name, reason)
        assert entry.configuration is not None
        self._changes[place] = entry.configuration


def check_installed(
    snapshot: msg.InstallSnapshot, before: Server, after: Server, reported: msg.TraceConfiguration | None
) -> None:
    """Raise Refused if a server takes other voters from a snapshot than the committed entries have."""
    members = snapshot.configuration
    # A server that has the last entry of a snapshot may only advance its commit index.
    is_installed = before.log.term_at(snapshot.index) != snapshot.index_term and snapshot.index <= after.commit_index
    if members is None or not is_installed or reported not in (None, members):
        return
    committed = after.configuration_at(after.log.last_change(snapshot.index))
    if committed is not None and not members.has_voters_of(committed):
        reason = f"it installs the members {members} at {snapshot.index}, but {committed} were committed there"
        raise Refused(properties.STATE_MACHINE_SAFETY.name, reason)
