"""Decide what a recording still proves if it has no steps of some servers.

A missing server may have taken any legal step, but it knows only what was sent to it, and it changes no rule for the
recorded servers. So it excuses the messages that arrive from it, but not what their receivers do with them.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping

from raftproof.judging.judgement import Deviation
from raftproof.judging.trace.properties import EntryId, violation
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import FROM_LEADER, OF_ANY_TERM, Content, LeaderNotice, content_of
from raftproof.oracle.actions import Append, StepViolation
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer
from raftspec import properties


class UnprovedDeviation(StepViolation):
    """A deviation that unrecorded steps of the servers in `missing` could justify. Without any, it is proved."""

    def __init__(self, action: str, reason: str, guard: str, missing: Collection[str]) -> None:
        super().__init__(action, reason, guard)
        self.missing = frozenset(missing)


class MissingServers:
    """What the recorded steps reveal about the servers that have no steps so far.

    `known` has the names of all servers, and `recorded` has the states of the others. The caller updates both.
    """

    def __init__(self, known: Collection[str], recorded: Mapping[str, SpecServer]) -> None:
        self._known = known
        self._recorded = recorded
        self._excused: dict[tuple[frozenset[str], str], Deviation] = {}
        self._votes: dict[tuple[str, int], str] = {}
        self._leaders: dict[int, str] = {}
        self._relays = defaultdict[str, set[str]](set)
        self._last_shared: dict[int, int] = {}
        """For each term, the last of its entries that a missing server has sent or may have received."""

    @property
    def names(self) -> frozenset[str]:
        return frozenset(self._known).difference(self._recorded)

    def relays_to(self, server: str) -> frozenset[str]:
        """Return the missing servers from which custom messages may have brought `server` the answer for a client."""
        return self.names & self._relays[server]

    def note_custom(self, message: msg.Other) -> None:
        """Remember that the receiver of a custom message may now know whatever its sender knew."""
        self._relays[message.to] |= {message.sender, *self._relays[message.sender]}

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
        return self.names if entry.at <= self._last_shared.get(entry.term, 0) else frozenset()

    def note_shared(self, content: Content) -> None:
        """Remember the entries in a message from or to a missing server."""
        if type(content) is Append:
            entries = content.entries
            for first, term in zip(entries.firsts, entries.terms, strict=True):
                self._last_shared[term] = max(entries.end_of_run(first), self._last_shared.get(term, 0))

    def receive(self, message: msg.Message, logs: Iterable[SpecLog], is_installed: bool) -> Content:
        """Return the content of a missing server's message that demands the least of its receiver.

        `logs` begins with the receiver's log. `is_installed` says that the receiver reports no entries, but has
        committed more. Raises StepViolation for a second vote, and InconclusiveError for an unknown snapshot.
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
                    raise InconclusiveError(
                        f"nothing was recorded for server {message.sender}, so the entries of its snapshot are unknown"
                    )
        content = content_of(message, SpecServer(0 if type(message) in OF_ANY_TERM else message.term, log=log))
        self.note_shared(content)
        return content

    def _check_vote(self, vote: msg.RequestVoteResponse) -> None:
        first = self._votes.setdefault((vote.sender, vote.term), vote.to)
        if first != vote.to:
            reason = f"servers {first} and {vote.to} have both received the vote of {vote.sender} in term {vote.term}"
            raise violation(properties.ONE_VOTE_PER_TERM, reason)

    def excuse(self, deviation: Deviation, missing: frozenset[str]) -> None:
        """Set aside a deviation that steps of the `missing` servers could justify."""
        self._excused.setdefault((missing, deviation.guard), deviation)

    def withdraw_excuses(self, starting: str) -> Iterator[Deviation]:
        """Yield the deviations that lose their excuse, because the last server that they needed starts only now."""
        for missing, guard in list(self._excused):
            if missing <= {*self._recorded, starting}:
                yield self._excused.pop((missing, guard))

    def describe_gap(self) -> str:
        """Say which step cannot be checked without the missing servers, or return "" if there is none."""
        if not self._excused:
            return ""
        missing = sorted({server for servers, _ in self._excused for server in servers} - self._recorded.keys())
        first, *_ = self._excused.values()
        return (
            f"nothing was recorded for {'servers' if missing[1:] else 'server'} {', '.join(missing)}, so "
            f"{first.first.where} cannot be checked: merge the traces of all servers"
        )
