"""Decide what a recording still proves if it lacks all steps of some servers, or their last steps.

A server is *missing* from the line on after which the trace has none of its steps. It may have taken any legal step
since, but it knows only what it had and what was sent to it, and it changes no rule for the recorded servers. So it
excuses the messages that arrive from it, unless `promises` rules them out, but not what their receivers do with them.

In detail, a missing server excuses its messages, the terms that it may have reached, its copy of an entry that was sent
to it, an answer that it may have relayed, and the input of an interrupted step. It does not excuse a recorded server's
vote for an outdated log, two votes that it sends in one term, a message that contradicts its saved term or vote, or its
entries in another leader's term. If a server installs an unrecorded snapshot of unknown entries, only its votes and its
office are checked from then on.

A term or vote counts as saved once no crash can undo it: when a sent message has revealed it, or when the reported disk
must keep it. In etcd's format and in the files of raftserver, the message must also have arrived. A message that the
server may have queued in an earlier state contradicts nothing.

An entry whose `data` is not recorded excuses an answer to a write that the entry may contain, and a difference between
the log and `applied`. It does not excuse a write that is lost although its own `data` is recorded, unless a request has
caused the other entry. An entry that a leader appends at its election is never taken for a write, and neither is one
that is created after the answer.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping

from raftproof.judging.monitors.contract import Quorums
from raftproof.judging.monitors.properties import EntryId, SafetyProperties, violation
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import FROM_LEADER, OF_ANY_TERM, Content, LeaderNotice, content_of
from raftproof.oracle.actions import Append, StepViolation
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.log import SpecLog
from raftproof.oracle.safety import violates_one_vote_per_term
from raftproof.oracle.server_state import SpecServer
from raftspec import properties


class UnprovedDeviation(StepViolation):
    """A deviation that unrecorded steps of the servers in `missing` could justify. Without any, it is proved."""

    def __init__(self, action: str, reason: str, guard: str, missing: Collection[str]) -> None:
        super().__init__(action, reason, guard)
        self.missing = frozenset(missing)


class UnknownSnapshotError(InconclusiveError):
    """Raised when a server installs a missing server's snapshot, whose entries no recorded log contains."""


class MissingServers:
    """What the recorded steps reveal about the servers that have no further steps.

    `known` has the names of all servers, and `recorded` has the last state of those with steps. The caller updates
    both. `has_ended` is `Recording.has_ended`, or None if the judge drives the servers and so sees all their steps.
    Its first call reads the rest of the trace, so ask which servers are missing only if a step needs an excuse.

    Attributes:
        unknown_logs: The servers that count as missing because they have installed unknown entries, with the reason.
    """

    def __init__(
        self,
        known: Collection[str],
        recorded: Mapping[str, SpecServer],
        safety: SafetyProperties,
        has_ended: Callable[[str], bool] | None,
        quorums: Quorums,
    ) -> None:
        self._quorums = quorums
        self._known = known
        self._recorded = recorded
        self._safety = safety
        self._has_ended = has_ended
        self.unknown_logs: dict[str, str] = {}
        self._first_gap: tuple[str, frozenset[str]] | None = None
        self._votes: dict[tuple[str, int], str] = {}
        self._leaders: dict[int, str] = {}
        self._relays = defaultdict[str, set[str]](set)
        self._last_shared: dict[tuple[str, int], int] = {}
        """For each server and term, the last entry of the term that the server may have received."""

    def __contains__(self, server: str) -> bool:
        return server in self.unknown_logs or (self._has_ended is not None and self._has_ended(server))

    @property
    def names(self) -> frozenset[str]:
        return frozenset(server for server in self._known if server in self)

    def relays_to(self, server: str) -> frozenset[str]:
        """Return the missing servers from which custom messages may have brought `server` the answer for a client."""
        return frozenset(relay for relay in self._relays[server] if relay in self)

    def note_received(self, message: msg.Message) -> None:
        """Remember a vote, and that the receiver of a custom message may now know whatever its sender knew."""
        if type(message) is msg.Other:
            self._relays[message.to] |= {message.sender, *self._relays[message.sender]}
        elif type(message) is msg.RequestVoteResponse and message.granted:
            self._votes.setdefault((message.sender, message.term), message.to)

    def leader_of(self, term: int) -> str | None:
        """Return the first missing server that has acted as the leader of `term`, or None."""
        return self._leaders.get(term)

    def may_have_sent(self, message: msg.Message) -> bool:
        """Return whether a missing server can have known enough to send a message to a recorded one."""
        receiver = self._recorded[message.to]
        is_counted = receiver.leader and receiver.current_term == message.term
        if is_counted and type(message) is msg.AppendEntriesResponse and message.success and message.index:
            return bool(self.possible_holders(EntryId(message.index, receiver.log.term_at(message.index))))
        return True

    def possible_holders(self, entry: EntryId) -> frozenset[str]:
        """Return the missing servers that may store an entry. Once one of them has it, it can pass it on."""
        names = self.names
        was_shared = any(entry.at <= self._last_shared.get((server, entry.term), 0) for server in names)
        logs = (self._recorded[server].log for server in names if server in self._recorded)
        return names if was_shared or any(log.contains(entry.at, entry.term) for log in logs) else frozenset()

    def note_shared(self, server: str, content: Content) -> None:
        """Remember the entries in a message to `server`, or in one that it has sent in an unrecorded step."""
        if type(content) is Append:
            entries = content.entries
            for first, term in zip(entries.firsts, entries.terms, strict=True):
                if (last := entries.end_of_run(first)) > self._last_shared.get((server, term), 0):
                    self._last_shared[server, term] = last

    def receive(self, message: msg.Message, logs: Iterable[SpecLog], is_installed: bool) -> Content:
        """Return the content of a missing server's message that demands the least of its receiver.

        `logs` begins with the receiver's log. `is_installed` says that the receiver reports no entries, but has
        committed more. Raises StepViolation for a second vote, and UnknownSnapshotError for an unknown snapshot.
        """
        own, *others = logs
        log = own
        if type(message) in FROM_LEADER:
            self._leaders.setdefault(message.term, message.sender)
        match message:
            case msg.RequestVoteResponse(granted=True):
                self._check_vote(message)
            case msg.Other(commit=0):
                return LeaderNotice(message.term, SpecLog())
            case msg.InstallSnapshot(index=index, index_term=term):
                log = next((log for log in (own, *others) if log.contains(index, term)), SpecLog())
                if is_installed and log.last < index:
                    gap = self._describe({message.sender})
                    raise UnknownSnapshotError(f"{gap}, so the entries of its snapshot are unknown")
        content = content_of(message, SpecServer(0 if type(message) in OF_ANY_TERM else message.term, log=log))
        self.note_shared(message.sender, content)
        return content

    def _check_vote(self, vote: msg.RequestVoteResponse) -> None:
        first = self._votes.get((vote.sender, vote.term), vote.to)
        if violates_one_vote_per_term((vote.term, first), (vote.term, vote.to)):
            reason = f"servers {first} and {vote.to} have both received the vote of {vote.sender} in term {vote.term}"
            raise violation(properties.ONE_VOTE_PER_TERM, reason)

    def could_justify(self, violation: StepViolation, step: msg.TraceStep) -> frozenset[str]:
        """Return the missing servers whose unrecorded steps could justify a deviation of `step`."""
        if type(violation) is UnprovedDeviation:
            return violation.missing
        if violation.guard == "skip-terms":  # they may have started an election in that term
            return self.names
        if not may_be_interrupted(step):
            return frozenset()
        # The step does not report its input, which may have been their entries or their votes.
        before = self._recorded[step.server]
        missing = self.names
        if violation.guard == "lead-without-a-quorum":
            return (
                missing if self._quorums.elects(before.votes_granted | missing, before.configuration) else frozenset()
            )
        if violation.guard != "log-changes-without-entries":
            return frozenset()
        leader = self._safety.leader_of(step.state.term)
        return missing & {leader} if leader else missing

    def excuse(self, where: str, missing: frozenset[str]) -> None:
        """Note that the step at `where` is legal only if the `missing` servers have taken unrecorded steps."""
        self._first_gap = self._first_gap or (where, missing)

    def describe_gap(self) -> str:
        """Name the first step that cannot be checked without the missing servers, or return "" if there is none."""
        if self._first_gap is None:
            return ""
        where, missing = self._first_gap
        advice = "" if missing <= self._recorded.keys() else ": merge the traces of all servers"
        return f"{self._describe(missing)}, so {where} cannot be checked{advice}"

    def _describe(self, missing: Collection[str]) -> str:
        without_steps = [server for server in missing if server not in self.unknown_logs]
        return describe_missing(without_steps, self._recorded) or f"the log of server {min(missing)} is unknown"


def may_be_interrupted(step: msg.TraceStep) -> bool:
    """Return whether a step looks like the writes that a server has made for an unreported input before a crash."""
    return step.event == "other" and step.log is not None and not step.sends


def describe_missing(missing: Collection[str], recorded: Collection[str]) -> str:
    """Say which of the `missing` servers have no steps, and whose recordings have ended."""
    clauses = []
    if silent := sorted(server for server in missing if server not in recorded):
        clauses.append(f"nothing was recorded for {'servers' if silent[1:] else 'server'} {', '.join(silent)}")
    if ended := sorted(server for server in missing if server in recorded):
        names = ", ".join(ended)
        clauses.append(
            f"the recordings of servers {names} have ended"
            if ended[1:]
            else f"the recording of server {names} has ended"
        )
    return " and ".join(clauses)
