"""Judge the traces of etcd's raft library, event by event.

These traces omit some state, which is inferred: the terms of entries from the leaders that append them, the contents of
messages from the sender's log, the durable state from the restart after a crash. While several states are possible, all
are kept until an event excludes them: see `raftproof.oracle.trace.etcd.node`.

Each kind of event has a handler, which returns the alternatives of the server after the event, or raises StepViolation
if none is left. Unlike our own format, an event does not show the whole state, so validation cannot continue from it:
the first deviation from the specification is a violation.
"""

from collections import Counter
from collections.abc import Callable
from itertools import combinations

import msgspec
from msgspec.structs import replace

from raftproof.judgement import Deviation, Violation
from raftproof.lines import Lines
from raftproof.model import Network
from raftproof.oracle.actions import ActionEvaluator, Append, StepViolation
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.sequence import ActionSequence
from raftproof.oracle.server import AppliedConfiguration, SpecServer
from raftproof.oracle.steps import TraceConfiguration
from raftproof.oracle.trace.details import EtcdTraceDetails
from raftproof.oracle.trace.etcd.events import (
    APPLY_CHANGE,
    BECOME_FOLLOWER,
    FOLLOWER,
    INIT_STATE,
    NO_VOTE,
    PRE_CANDIDATE,
    EtcdEvent,
    EtcdMessage,
    read_event,
)
from raftproof.oracle.trace.etcd.membership import Configurations, leads_to
from raftproof.oracle.trace.etcd.messages import ANSWERED_BY, require_fields, respond, send_request
from raftproof.oracle.trace.etcd.node import (
    Alternative,
    EtcdServer,
    PendingMessage,
    StartPhase,
    Version,
    apply_to_each,
    require_match,
)
from raftproof.oracle.trace.network import NETWORKS
from raftproof.oracle.trace.properties import SafetyProperties
from raftproof.wording import counted

STORAGE = "a vote or an acknowledgement is fsynced before anybody receives it"
COMPLETE = "the trace has every event that etcd's raft can record; an id always belongs to the same server"

NEEDS_DISK = ("MsgAppResp", "MsgVoteResp")
"""Messages that leave only after the state that they confirm is durable (raft.go, send)."""

MAX_ORDERS = 32
"""With more possible orders of the entries that a leader appends at once, the answer is inconclusive."""

EVENTS_WHILE_STARTING = {
    StartPhase.NEW: (APPLY_CHANGE, BECOME_FOLLOWER),
    StartPhase.BOOTSTRAP: (APPLY_CHANGE,),
    StartPhase.RESTARTING: (APPLY_CHANGE, BECOME_FOLLOWER),
}
"""The only events that a server may have while it starts."""


WHILE_PROPOSED = ("ChangeConf", "Replicate", "SendAppendEntriesResponse")
"""Events between the proposal of a membership change and its entry in the log."""


class SentContents(msgspec.Struct):
    """The facts about a sent message that its event does not show."""

    append: Append | None
    numbers: list[int]
    """The sender's events that sent it. If a vote or an acknowledgement arrives, one of them was durable."""
    restarts: int
    """The number of the sender's restarts before the last of these events."""


class EtcdTraceValidator:
    """Judges the events of a trace of etcd's raft. `checked` counts the allowed ones."""

    unit = "events"
    against = "the actions of the specification (raftspec.raft) and the safety properties of Raft (Figure 3)"

    def __init__(self, network: Network = Network.DUPLICATING) -> None:
        self._network = NETWORKS[network]()
        self.assumptions = (self._network.meaning, STORAGE, COMPLETE)
        self._actions = ActionEvaluator(leads_to)
        self._properties = SafetyProperties()
        self._nodes: dict[str, EtcdServer] = {}
        self._configurations = Configurations()
        self._has_first_election = False
        self._kinds: Counter[str] = Counter()
        self.checked = 0
        self.deviations: dict[str, Deviation] = {}  # always empty: a deviation is a violation

    def log_of(self, server: str) -> SpecLog:
        """Return the log of a server; the first one, if the trace allows several."""
        alternatives = self._nodes[server].alternatives if server in self._nodes else []
        return alternatives[0].server.log if alternatives else SpecLog()

    def line(self, lines: Lines, text: str) -> Violation | None:
        """Judge the event in a line. Raises FormatError if it is invalid, InconclusiveError if it cannot be judged."""
        event = read_event(lines, text, HANDLERS)
        node = self._nodes.get(event.nid)
        before = node.alternatives[0].server if node else None
        try:
            self._judge(event, node)
        except StepViolation as violation:
            where = f"event {self.checked + 1:,} (line {lines.number:,})"
            known = before.described() if before else {}
            return Violation(where, str(event), violation.action, violation.reason, known, event.described())
        self.checked += 1
        self._kinds[event.name] += 1
        return None

    @property
    def details(self) -> EtcdTraceDetails:
        return EtcdTraceDetails(len(self._nodes), dict(sorted(self._kinds.items())))

    def _judge(self, event: EtcdEvent, node: EtcdServer | None) -> None:
        if event.name == INIT_STATE:
            self._init(event, node)
            return
        if node is None and not self._nodes:
            raise InconclusiveError(f"server {event.nid} has no {INIT_STATE}: the beginning of the trace is missing")
        if node is None:
            raise StepViolation("Restart", f"the first event of a server must be {INIT_STATE}")
        if node.phase in EVENTS_WHILE_STARTING and event.name not in EVENTS_WHILE_STARTING[node.phase]:
            raise StepViolation(
                "Restart", f"after its start, {' or '.join(EVENTS_WHILE_STARTING[node.phase])} must come first"
            )
        self._note_role(event, node)
        if node.phase is StartPhase.FRESH and event.name != BECOME_FOLLOWER:
            node.phase = StartPhase.RUNNING
        if event.name not in WHILE_PROPOSED:
            node.changes = ()  # the library has rejected them because its log would become too large
        alternatives = HANDLERS[event.name](self, event, node)
        if (
            len(alternatives) == 1 and node.phase is not StartPhase.RESTARTING
        ):  # else the state is that before the crash
            self._properties.check(node.name, node.last_certain, alternatives[0].server)
            node.last_certain = alternatives[0].server
            self._configurations.note_in_force(node.last_certain)
        node.record(alternatives)

    def _note_role(self, event: EtcdEvent, node: EtcdServer) -> None:
        """Track pre-candidates, which are followers in the specification. Only the end of a pre-vote is an event."""
        was_pre_candidate = node.is_pre_candidate
        node.is_pre_candidate = event.role == PRE_CANDIDATE
        is_voter = any(one.server.configuration.is_voter(node.name) for one in node.alternatives)
        if node.is_pre_candidate and not was_pre_candidate and not is_voter:
            raise StepViolation("RequestPreVote", "it is a pre-candidate but not a voter")
        if was_pre_candidate and event.role == FOLLOWER and event.name != BECOME_FOLLOWER:
            raise StepViolation("StepAside", f"a pre-candidate became a follower without {BECOME_FOLLOWER}")

    # Start and restart

    def _init(self, event: EtcdEvent, node: EtcdServer | None) -> None:
        """Start a server. The event only shows the last index on its disk."""
        self._actions.add_server(event.nid)
        if event.state.term or event.state.vote != NO_VOTE or event.role != FOLLOWER or any(event.conf):
            raise StepViolation("Restart", "it has a state before it has read its disk")
        if event.state.commit > event.log:
            raise StepViolation("Restart", f"entry {event.state.commit} is committed, but the log ends at {event.log}")
        if node is None:
            if event.log or event.state.commit:
                raise InconclusiveError(
                    f"server {event.nid} starts with a log of {counted(event.log, 'entry', 'entries')} of unknown terms"
                )
            self._nodes[event.nid] = EtcdServer(event.nid, self._actions)
            return
        on_disk = node.on_disk(event.log)
        if not on_disk and node.has_forgotten:
            raise InconclusiveError(f"server {event.nid} restarts from a state that is too old to be remembered")
        if not on_disk:
            ends = sorted({one.server.log.last for version in node.versions for one in version.alternatives})
            known = ", ".join(map(str, ends[:5])) + (", ..." if len(ends) > 5 else "")
            raise StepViolation("Restart", f"its log ends at {event.log}; the log on its disk may end at {known}")
        node.alternatives = on_disk
        self._properties.lose_unsynced(node.name)
        has_run = any(one.server != SpecServer() for one in on_disk)
        node.phase = StartPhase.RESTARTING if has_run else StartPhase.NEW
        node.restarts = node.restarts + 1
        node.last_certain = SpecServer()
        node.is_pre_candidate = False
        node.restored = None
        node.proposed = 0
        node.changes = ()
        node.bootstrapped = ()

    def _restarted(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """End a restart. The server may begin with any configuration that it has applied before."""

        def after(chosen: tuple[Alternative, AppliedConfiguration]) -> Alternative:
            alternative, start = chosen
            sequence = node.sequence(alternative)
            sequence.restart(event.state.commit, start.index, start.members)
            now = require_match(sequence, event, alternative)
            if node.restored not in (None, start.members.voters):
                raise StepViolation(
                    "Restart", f"it restarts with configuration {event.conf}, which was never in force there"
                )
            return now

        possible = ((one, past) for one in node.alternatives for past in dict.fromkeys(one.server.configurations))
        found = list(dict.fromkeys(apply_to_each(possible, after)))
        node.phase = StartPhase.RUNNING
        node.versions = [Version(node.number, tuple(found))]
        return found

    def _become_follower(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Become a follower: at the start, at the bootstrap, after a newer term, or by stepping down."""
        if node.phase is StartPhase.RESTARTING:
            return self._restarted(event, node)
        if node.phase is StartPhase.NEW:
            node.phase = StartPhase.FRESH
            return node.after(event)
        is_new = node.phase is StartPhase.FRESH and node.alternatives[0].server.configuration == TraceConfiguration()
        if is_new and event.state.term == 1 and not self._has_first_election:  # no election can have led to term 1
            node.phase = StartPhase.BOOTSTRAP
            self._actions.reached.add(1)
            node.alternatives = [one._replace(server=replace(one.server, current_term=1)) for one in node.alternatives]
            return node.after(event)
        node.phase = StartPhase.RUNNING

        def follow(sequence: ActionSequence) -> None:
            """Become a follower for a reason that is not in the trace: an unrecorded message, or a lost quorum."""
            if event.state.term > sequence.now.current_term:
                sequence.take("UpdateTerm", t=event.state.term)
            elif sequence.now.candidate or sequence.now.leader:
                sequence.take("StepAside")

        try:
            return node.matching(event)
        except StepViolation:
            return node.after(event, follow)

    # Elections

    def _become_candidate(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Start an election. The trace has the candidate's own vote later, as a message."""
        self._has_first_election |= event.state.term == 1
        begun = node.after(event, lambda sequence: sequence.take("Timeout"), node.all_stages())
        return [one._replace(pending=None, server=replace(one.server, votes_granted=frozenset())) for one in begun]

    def _become_leader(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        won = node.after(event, ActionSequence.become_leader, node.all_stages())
        return [one._replace(pending=None) for one in won]

    # Replication

    def _commit(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Advance the commit index. That of a follower follows from its pending message."""

        def after(alternative: Alternative) -> Alternative:
            sequence = node.sequence(alternative)
            if sequence.now.leader and event.state.commit > sequence.now.commit_index:
                sequence.commit(event.state.commit)
            return alternative._replace(server=sequence.now)

        node.alternatives = apply_to_each(node.alternatives, after)
        return node.matching(event)

    def _propose(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Propose an entry or a membership change, which a leader will append next."""
        found = node.matching(event)
        changes = event.prop.cc.changes
        if not all(alternative.server.leader for alternative in found):
            raise StepViolation("ChangeConfiguration" if changes else "ClientRequest", 'the guard "it leads" is false')
        if changes:
            node.changes = (*node.changes, changes)
        else:
            node.proposed += 1
        return found

    def _append(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Append the proposed entries; the event is the leader's acknowledgement to itself."""
        message = event.msg
        assert message is not None

        def after(chosen: tuple[Alternative, list[LogEntry]]) -> Alternative:
            alternative, entries = chosen
            sequence = node.sequence(alternative)
            for entry in entries:
                sequence.append_entry(entry)
            if message.index > sequence.now.log.last:
                raise StepViolation(
                    "AppendEntries", f"it acknowledges {message.index}, but its log is {sequence.now.log}"
                )
            return require_match(sequence, event, alternative)

        possible = (
            (one, entries)
            for one in node.alternatives
            for entries in self._orders(node, one.server, event.log - one.server.log.last)
        )
        found = apply_to_each(possible, after)
        node.proposed = 0
        node.changes = ()
        return found

    def _orders(self, node: EtcdServer, server: SpecServer, grown: int) -> list[list[LogEntry]]:
        """Return the possible orders of the proposed entries in the log."""
        term = server.current_term
        changes = [LogEntry(term, change) for change in node.changes]
        if grown == node.proposed + len(changes) + 1 and server.configuration.outgoing:
            changes.append(LogEntry(term, ()))  # the end of joint consensus is not recorded
        proposed = node.proposed + len(changes)
        if grown != proposed:
            raise StepViolation(
                "ClientRequest",
                f"the log grows by {grown}, but the proposal has {counted(proposed, 'entry', 'entries')}",
            )
        places = list(combinations(range(grown), len(changes)))
        if len(places) > MAX_ORDERS:
            raise InconclusiveError(f"{len(changes)} membership changes among {grown} entries at once")
        orders = []
        for chosen in places:
            entries = [LogEntry(term)] * grown
            for place, change in zip(chosen, changes, strict=True):
                entries[place] = change
            orders.append(entries)
        return orders

    # Membership

    def _apply_change(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        return self._configurations.apply(event, node)

    # Messages

    def _receive(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Receive a message. Votes and acknowledgements are counted at once, others stay pending."""
        message = event.msg
        assert message is not None
        found = node.matching(event)
        if message.to != node.name:
            raise StepViolation("Network", f"the message is for {message.to}")
        sent: SentContents = self._network.receive((message.source, message.to), message)
        if message.type in NEEDS_DISK:
            self._mark_sender_durable(message, sent)
        received = []
        for alternative in found:
            sequence = node.sequence(alternative)
            if message.type == "MsgVoteResp" and not message.reject:
                sequence.count_vote(message.source, message.term)
            if message.type == "MsgAppResp" and not message.reject:
                sequence.count_acknowledgement(message.source, message.term, message.index)
            pending = PendingMessage(message, sent.append)
            received.append(alternative._replace(server=sequence.now, pending=pending))
        return received

    def _mark_sender_durable(self, message: EtcdMessage, sent: SentContents) -> None:
        """Conclude that the sender's state was durable, because the message confirms it."""
        sender = self._nodes[message.source]
        remembering = [one for one in sender.alternatives if not all(map(one.has_lost, sent.numbers))]
        if not remembering:
            raise StepViolation(
                "Restart", f"{message.source} has crashed and lost the state that this message confirms"
            )
        if len(remembering) < len(sender.alternatives):
            sender.keep_only(remembering)
        survived = (number for one in remembering for number in sent.numbers if not one.has_lost(number))
        sender.mark_durable(min(survived))

    def _send(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Send a message: an action must allow it."""
        message = event.msg
        assert message is not None
        if message.source != node.name:
            raise StepViolation("Network", f"the message is from {message.source}")
        if message.to == node.name and message.type not in NEEDS_DISK:
            raise StepViolation("Network", "the message is for its sender")
        require_fields(message, event.state.commit)
        if message.to != node.name or message.type != "MsgAppResp":
            found, append = self._send_alternatives(event, node, message)
        elif message.reject:
            raise StepViolation("AppendEntries", "it rejects its own entries")
        else:
            found = self._append(event, node)
            append = None
        if message.term != event.state.term:
            raise StepViolation("UpdateTerm", f"it sends a message of term {message.term} in term {event.state.term}")
        self._record_sent(node, message, append)
        return found

    def _send_alternatives(
        self, event: EtcdEvent, node: EtcdServer, message: EtcdMessage
    ) -> tuple[list[Alternative], Append | None]:
        """Return the alternatives that can send the message, and its entries."""
        sent: dict[Append | None, None] = {}
        match_reported = event.prop.match

        def after(alternative: Alternative) -> Alternative:
            own_match = dict(alternative.server.match_index).get(node.name, 0)
            if match_reported is not None and match_reported > own_match:  # a lower one only permits less
                reason = f"its own match index is {own_match}, but {match_reported} is reported"
                raise StepViolation("HandleAcknowledgement", reason)
            sequence = node.sequence(alternative)
            if message.type == "MsgVoteResp":  # sent before the vote is recorded
                require_match(sequence, event, alternative)
            append = None
            pending = alternative.pending
            if message.type in ANSWERED_BY:
                pending = respond(sequence, message, pending)
            else:
                append = send_request(sequence, message)
            if message.type != "MsgVoteResp":
                require_match(sequence, event, alternative)
            sent[append] = None
            return alternative._replace(server=sequence.now, pending=pending)

        if message.type not in ANSWERED_BY or message.to == node.name:
            possible = node.matching(event)
        else:
            term = event.state.term
            possible = [one for one in node.all_stages() if one.pending and one.server.current_term == term]
            if not possible:
                raise StepViolation("Network", "it responds, but has received no request")
        found = apply_to_each(possible, after)
        if len(sent) > 1:
            raise InconclusiveError("the trace does not show which entries are sent")
        return found, next(iter(sent))

    def _record_sent(self, node: EtcdServer, message: EtcdMessage, append: Append | None) -> None:
        """Add a message to the network. One that is repeated without a crash in between counts as the first one."""
        sent = SentContents(append, [node.number + 1], node.restarts)
        if message.type in NEEDS_DISK:
            earlier = self._network.latest(message)
            if earlier is not None and earlier.restarts == node.restarts:
                sent = earlier
            elif earlier is not None:
                sent.numbers = [*earlier.numbers, node.number + 1]
        self._network.send((message.source, message.to), message, sent)


HANDLERS: dict[str, Callable[[EtcdTraceValidator, EtcdEvent, EtcdServer], list[Alternative]]] = {
    INIT_STATE: lambda validator, event, node: (
        node.alternatives
    ),  # never called: `_judge` handles the start of a server
    "BecomeFollower": EtcdTraceValidator._become_follower,
    "BecomeCandidate": EtcdTraceValidator._become_candidate,
    "BecomeLeader": EtcdTraceValidator._become_leader,
    "Commit": EtcdTraceValidator._commit,
    "Replicate": EtcdTraceValidator._propose,
    "ChangeConf": EtcdTraceValidator._propose,
    "ApplyConfChange": EtcdTraceValidator._apply_change,
    "Ready": lambda validator, event, node: node.matching(event),  # it only shows the state
    "SendAppendEntriesRequest": EtcdTraceValidator._send,
    "SendAppendEntriesResponse": EtcdTraceValidator._send,
    "SendRequestVoteRequest": EtcdTraceValidator._send,
    "SendRequestVoteResponse": EtcdTraceValidator._send,
    "ReceiveAppendEntriesRequest": EtcdTraceValidator._receive,
    "ReceiveAppendEntriesResponse": EtcdTraceValidator._receive,
    "ReceiveRequestVoteRequest": EtcdTraceValidator._receive,
    "ReceiveRequestVoteResponse": EtcdTraceValidator._receive,
}
