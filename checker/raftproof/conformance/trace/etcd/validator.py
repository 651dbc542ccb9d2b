"""Judges the traces of etcd's raft library, event by event.

These traces omit some state, which is inferred: the terms of entries from the leaders that append them, the contents of
messages from the sender's log, the durable state from the restart after a crash. While several states are possible, all
are kept until an event excludes them: see `raftproof.conformance.trace.etcd.node`.
"""

from collections import Counter
from collections.abc import Callable
from itertools import combinations, product
from typing import Any

import msgspec
from msgspec.structs import replace

from raftproof.conformance.trace.etcd.events import (
    APPLY_CHANGE,
    BECOME_FOLLOWER,
    FOLLOWER,
    INIT_STATE,
    NO_VOTE,
    PRE_CANDIDATE,
    EtcdEvent,
    EtcdMessage,
    SingleChange,
    read_event,
)
from raftproof.conformance.trace.etcd.messages import ANSWERED_BY, require_fields, respond, send_request
from raftproof.conformance.trace.etcd.node import Alternative, EtcdServer, PendingMessage, apply_to_each, require_match
from raftproof.conformance.trace.network import NETWORKS, InconclusiveError
from raftproof.conformance.trace.properties import SafetyProperties
from raftproof.judgement import Difference, Rejection
from raftproof.lines import Lines
from raftproof.model import Network
from raftproof.refinement.actions import Actions, ActionSequence, Append, Refused
from raftproof.refinement.log import Log, LogEntry
from raftproof.refinement.server import Server
from raftproof.refinement.steps import TraceConfiguration
from raftspec import properties

STORAGE = "a vote or an acknowledgement is fsynced before anybody receives it"
COMPLETE = "the trace has every event that etcd's raft can record; an id always belongs to the same server"

NEEDS_DISK = ("MsgAppResp", "MsgVoteResp")
"""Messages that leave only after the state that they confirm is durable (raft.go, send)."""

MAX_ORDERS = 32

PHASES = {
    "new": (APPLY_CHANGE, BECOME_FOLLOWER),
    "bootstrap": (APPLY_CHANGE,),
    "restarting": (APPLY_CHANGE, BECOME_FOLLOWER),
}
"""Events that may follow the start of a server. Then it is "fresh" until its next event, then "running"."""


WHILE_PROPOSED = ("ChangeConf", "Replicate", "SendAppendEntriesResponse")
"""Events between the proposal of a membership change and its entry in the log."""


class SentContents(msgspec.Struct):
    """The contents of a message. `numbers`: the sender's versions that it confirms to be durable, if any."""

    append: Append | None
    numbers: list[int]
    restarts: int


def leads_to(changes: tuple[SingleChange, ...], one: TraceConfiguration, other: TraceConfiguration) -> bool:
    """Return whether a membership change may lead to a configuration: directly, or by joint consensus."""
    if not one.may_lead_to(other):
        return False
    if not changes:  # the end of joint consensus
        return bool(one.outgoing) and other == TraceConfiguration(one.voters)
    voters = one.voters
    for change in changes:  # learners do not vote
        voters = voters | {change.nid} if change.action == "AddNewServer" else voters - {change.nid}
    is_simple = len(changes) == 1 and other == TraceConfiguration(voters)
    return not one.outgoing and (is_simple or other == TraceConfiguration(voters, one.voters))


class EtcdTraceValidator:
    """Judges the events of a trace of etcd's raft. `checked` counts the allowed ones."""

    unit = "events"
    against = "the actions of the specification (raftspec.raft) and the safety properties of Raft (Figure 3)"

    def __init__(self, network: Network = Network.DUPLICATING) -> None:
        self._network = NETWORKS[network]()
        self.assumptions = (self._network.meaning, STORAGE, COMPLETE)
        self._actions, self._properties = Actions(leads_to), SafetyProperties()
        self._nodes: dict[str, EtcdServer] = {}
        self._bootstrap: list[str] = []
        self._has_first_election = False
        self._in_force: dict[int, TraceConfiguration] = {}
        self._kinds: Counter[str] = Counter()
        self.checked = 0
        self.differences: dict[str, Difference] = {}

    def log_of(self, server: str) -> Log:
        """Return the log of a server; the first one, if the trace allows several."""
        alternatives = self._nodes[server].alternatives if server in self._nodes else []
        return alternatives[0].server.log if alternatives else Log()

    def line(self, lines: Lines, text: str) -> Rejection | None:
        """Judge the event in a line. Raises FormatError if it is invalid, InconclusiveError if it cannot be judged."""
        event = read_event(lines, text, HANDLERS)
        node = self._nodes.get(event.nid)
        before = node.alternatives[0].server if node else None
        try:
            self._judge(event, node)
        except Refused as refusal:
            where = f"event {self.checked + 1:,} (line {lines.number:,})"
            known = before.described() if before else {}
            return Rejection(where, str(event), refusal.action, refusal.reason, known, event.described())
        self.checked += 1
        self._kinds[event.name] += 1
        return None

    @property
    def details(self) -> dict[str, Any]:
        kinds = ", ".join(f"{name} {count:,}" for name, count in sorted(self._kinds.items()))
        return {"servers": len(self._nodes), "events": kinds}

    def _judge(self, event: EtcdEvent, node: EtcdServer | None) -> None:
        if event.name == INIT_STATE:
            self._init(event, node)
            return
        if node is None and not self._nodes:
            raise InconclusiveError(f"server {event.nid} has no {INIT_STATE}: the beginning of the trace is missing")
        if node is None:
            raise Refused("Restart", f"the first event of a server must be {INIT_STATE}")
        if event.name not in PHASES.get(node.phase, HANDLERS):
            raise Refused("Restart", f"after its start, {' or '.join(PHASES[node.phase])} must come first")
        self._note_role(event, node)
        if node.phase == "fresh" and event.name != BECOME_FOLLOWER:
            node.phase = "running"
        if event.name not in WHILE_PROPOSED:
            node.changes = ()  # the library has rejected them because its log would become too large
        alternatives = HANDLERS[event.name](self, event, node)
        if len(alternatives) == 1 and node.phase != "restarting":  # else the state is that before the crash
            self._properties.check(node.name, node.last_certain, alternatives[0].server)
            node.last_certain = alternatives[0].server
            self._note_in_force(node.last_certain)
        node.record(alternatives)

    def _note_role(self, event: EtcdEvent, node: EtcdServer) -> None:
        """Track pre-candidates, which are followers in the specification. Only the end of a pre-vote is an event."""
        was_pre_candidate, node.is_pre_candidate = node.is_pre_candidate, event.role == PRE_CANDIDATE
        is_voter = any(one.server.configuration.is_voter(node.name) for one in node.alternatives)
        if node.is_pre_candidate and not was_pre_candidate and not is_voter:
            raise Refused("RequestPreVote", "it is a pre-candidate but not a voter")
        if was_pre_candidate and event.role == FOLLOWER and event.name != BECOME_FOLLOWER:
            raise Refused("StepAside", f"a pre-candidate became a follower without {BECOME_FOLLOWER}")

    # Start and restart

    def _init(self, event: EtcdEvent, node: EtcdServer | None) -> None:
        """Start a server. The event only shows the last index on its disk."""
        self._actions.add_server(event.nid)
        if (event.state.term, event.state.vote, event.role, event.conf) != (0, NO_VOTE, FOLLOWER, ((), ())):
            raise Refused("Restart", "it has a state before it has read its disk")
        if event.state.commit > event.log:
            raise Refused("Restart", f"entry {event.state.commit} is committed, but the log ends at {event.log}")
        if node is None:
            if event.log or event.state.commit:
                raise InconclusiveError(f"server {event.nid} starts with a log of {event.log} entries of unknown terms")
            self._nodes[event.nid] = EtcdServer(event.nid, self._actions)
            return
        on_disk = node.on_disk(event.log)
        if not on_disk and node.has_forgotten:
            raise InconclusiveError(f"server {event.nid} restarts from a state that is too old to be remembered")
        if not on_disk:
            ends = sorted({one.server.log.last for _, possible in node.versions for one in possible})
            known = ", ".join(map(str, ends[:5])) + (", ..." if len(ends) > 5 else "")
            raise Refused("Restart", f"its log ends at {event.log}; the log on its disk may end at {known}")
        node.alternatives = on_disk
        self._properties.lose_unsynced(node.name)
        has_run = any(one.server != Server() for one in on_disk)
        node.phase, node.restarts = "restarting" if has_run else "new", node.restarts + 1
        node.last_certain, node.is_pre_candidate, node.restored = Server(), False, None
        node.proposed, node.changes, node.bootstrapped = 0, (), ()

    def _restarted(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:

        def after(chosen: tuple[Alternative, tuple[int, TraceConfiguration]]) -> Alternative:
            alternative, (index, members) = chosen
            sequence = node.sequence(alternative)
            sequence.restart(event.state.commit, index, members)
            now = require_match(sequence, event, alternative)
            if node.restored not in (None, members.voters):
                raise Refused("Restart", f"it restarts with configuration {event.conf}, which was never in force there")
            return now

        possible = ((one, past) for one in node.alternatives for past in dict.fromkeys(one.server.configurations))
        found = list(dict.fromkeys(apply_to_each(possible, after)))
        node.phase, node.versions = "running", [(node.number, tuple(found))]
        return found

    def _become_follower(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Become a follower: at the start, at the bootstrap, after a newer term, or by stepping down."""
        if node.phase == "restarting":
            return self._restarted(event, node)
        if node.phase == "new":
            node.phase = "fresh"
            return node.after(event)
        is_new = node.phase == "fresh" and node.alternatives[0].server.configuration == TraceConfiguration()
        if is_new and event.state.term == 1 and not self._has_first_election:  # no election can have led to term 1
            node.phase = "bootstrap"
            self._actions.reached.add(1)
            node.alternatives = [one._replace(server=replace(one.server, current_term=1)) for one in node.alternatives]
            return node.after(event)
        node.phase = "running"

        def follow(sequence: ActionSequence) -> None:
            """Become a follower for a reason that is not in the trace: an unrecorded message, or a lost quorum."""
            if event.state.term > sequence.now.current_term:
                sequence.take("UpdateTerm", t=event.state.term)
            elif sequence.now.candidate or sequence.now.leader:
                sequence.take("StepAside")

        try:
            return node.matching(event)
        except Refused:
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
        def after(alternative: Alternative) -> Alternative:
            sequence = node.sequence(alternative)
            if sequence.now.leader and event.state.commit > sequence.now.commit_index:
                sequence.commit(event.state.commit)
            return alternative._replace(server=sequence.now)

        node.alternatives = apply_to_each(node.alternatives, after)
        return node.matching(event)

    def _propose(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Propose an entry or a membership change, which a leader will append next."""
        found, changes = node.matching(event), event.prop.cc.changes
        if not all(alternative.server.leader for alternative in found):
            raise Refused("ChangeConfiguration" if changes else "ClientRequest", 'the condition "it leads" is false')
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
                raise Refused("AppendEntries", f"it acknowledges {message.index}, but its log is {sequence.now.log}")
            return require_match(sequence, event, alternative)

        possible = (
            (one, entries)
            for one in node.alternatives
            for entries in self._orders(node, one.server, event.log - one.server.log.last)
        )
        found = apply_to_each(possible, after)
        node.proposed, node.changes = 0, ()
        return found

    def _orders(self, node: EtcdServer, server: Server, grown: int) -> list[list[LogEntry]]:
        """Return the possible orders of the proposed entries in the log."""
        term = server.current_term
        changes = [LogEntry(term, change) for change in node.changes]
        if grown == node.proposed + len(changes) + 1 and server.configuration.outgoing:
            changes.append(LogEntry(term, ()))  # the end of joint consensus is not recorded
        proposed = node.proposed + len(changes)
        if grown != proposed:
            raise Refused("ClientRequest", f"the log grows by {grown}, but {proposed} entries were proposed")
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
        """Put a configuration in force: the event shows the state before, and the voters after."""
        new = frozenset(event.prop.cc.newconf)
        if node.phase == "restarting":
            node.restored = new
            return node.alternatives
        if node.phase == "new":
            found, members = node.after(event), TraceConfiguration(new)
            if new:
                self._require_first(members)
            first = {"configuration": members, "configurations": ((0, members),)}
            return [one._replace(server=replace(one.server, **first)) for one in found]
        if node.phase == "bootstrap":
            return [self._bootstrap_member(event, node)]
        snapshots = [a.pending for a in node.alternatives if a.pending and a.pending.message.type == "MsgSnap"]
        is_restored = bool(snapshots) and not any(event.conf)
        found = node.matching(event, with_configuration=not is_restored)
        if is_restored:
            return apply_to_each(
                found, lambda one: one._replace(server=self._of_snapshot(one.server, new), pending=snapshots[0])
            )

        def after(chosen: tuple[Alternative, TraceConfiguration]) -> Alternative:
            alternative, members = chosen
            sequence = node.sequence(alternative)
            if not sequence.next_change():
                raise Refused("Apply", f"no change in its log leads to {members}")
            sequence.apply_change(sequence.next_change(), members)
            return alternative._replace(server=sequence.now)

        joint = (TraceConfiguration(new, one.server.configuration.voters) for one in found)
        return apply_to_each(product(found, dict.fromkeys((TraceConfiguration(new), *joint))), after)

    def _require_first(self, members: TraceConfiguration) -> None:
        """Raise Refused if other servers began with other members."""
        if self._in_force.setdefault(0, members) != members:
            raise Refused("Bootstrap", f"its first members are {members}, but others began with {self._in_force[0]}")

    def _bootstrap_member(self, event: EtcdEvent, node: EtcdServer) -> Alternative:
        """Bootstrap a server with a log that adds its first members: one committed entry for each, in term 1."""
        new, old = frozenset(event.prop.cc.newconf), frozenset(node.bootstrapped)
        added = new - old
        count, position = event.log, len(node.bootstrapped)
        shown = (event.state.term, event.state.vote, event.state.commit, event.role, *map(set, event.conf))
        if shown != (1, NO_VOTE, count, FOLLOWER, old, set()) or len(added) != 1 or not old < new or position >= count:
            raise Refused("Bootstrap", f"{sorted(new)} follow {list(node.bootstrapped)} in a log of {count} entries")
        (server_added,) = added
        if position == len(self._bootstrap):
            self._bootstrap.append(server_added)
        if self._bootstrap[position] != server_added:
            raise Refused("Bootstrap", f"member {position + 1} is {server_added}, but was {self._bootstrap[position]}")
        node.bootstrapped = (*node.bootstrapped, server_added)
        members = TraceConfiguration(frozenset(node.bootstrapped))
        entries = [LogEntry(1, (SingleChange(name, "AddNewServer"),)) for name in node.bootstrapped]
        log = Log().followed_by([*entries, *[LogEntry(1)] * (count - len(entries))])
        if position + 1 == count:
            node.phase = "running"
            if len(self._bootstrap) != count:
                raise Refused("Bootstrap", f"there are {count} first members, but others have {self._bootstrap}")
            self._require_first(members)
            self._in_force[count] = members
        alternative, past = node.alternatives[0], ((0, TraceConfiguration()), (0, members))
        return alternative._replace(
            server=replace(alternative.server, log=log, commit_index=count, configuration=members, configurations=past)
        )

    def _of_snapshot(self, server: Server, new: frozenset[str]) -> Server:
        """Return a server with the configuration of its snapshot: the one that other servers had at that index."""
        index = max((at for at, _ in server.log.changes if at <= server.commit_index), default=0)
        members = self._in_force.get(index, TraceConfiguration())
        if members.voters != new:
            raise Refused("Apply", f"the members at {index} were {members}, not {sorted(new)}")
        past = (*server.configurations, (index, members))
        return replace(server, configuration=members, applied=index, configurations=past)

    def _note_in_force(self, server: Server) -> None:
        """Record the configuration after each change. It must be the same on all servers.

        The first members are excluded: only servers that join later add them one by one.
        """
        index, members = server.applied, server.configuration
        if index >= max(1, len(self._bootstrap)) and self._in_force.setdefault(index, members) != members:
            reason = f"the change at {index} leads to {members}, but led to {self._in_force[index]} elsewhere"
            raise Refused(properties.STATE_MACHINE_SAFETY.name, reason)

    # Messages

    def _receive(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Receive a message. Votes and acknowledgements are counted at once, others stay pending."""
        message = event.msg
        assert message is not None
        found = node.matching(event)
        if message.to != node.name:
            raise Refused("Network", f"the message is for {message.to}")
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
        remembering = [a for a in sender.alternatives if any(not a.has_lost(number) for number in sent.numbers)]
        if not remembering:
            raise Refused("Restart", f"{message.source} has crashed and lost the state that this message confirms")
        if len(remembering) < len(sender.alternatives):
            sender.keep_only(remembering)
        survived = (n for n in sent.numbers if any(not alternative.has_lost(n) for alternative in remembering))
        sender.mark_durable(min(survived))

    def _send(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Send a message: an action must allow it."""
        message = event.msg
        assert message is not None
        if message.source != node.name:
            raise Refused("Network", f"the message is from {message.source}")
        if message.to == node.name and message.type not in NEEDS_DISK:
            raise Refused("Network", "the message is for its sender")
        require_fields(message, event.state.commit)
        if message.to != node.name or message.type != "MsgAppResp":
            found, append = self._send_alternatives(event, node, message)
        elif message.reject:
            raise Refused("AppendEntries", "it rejects its own entries")
        else:
            found, append = self._append(event, node), None
        if message.term != event.state.term:
            raise Refused("UpdateTerm", f"it sends a message of term {message.term} in term {event.state.term}")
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
                raise Refused("HandleAcknowledgement", reason)
            sequence = node.sequence(alternative)
            if message.type == "MsgVoteResp":  # sent before the vote is recorded
                require_match(sequence, event, alternative)
            append, pending = None, alternative.pending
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
                raise Refused("Network", "it responds, but has received no request")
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
    INIT_STATE: lambda judge, event, node: node.alternatives,  # never called: `_judge` handles the start of a server
    "BecomeFollower": EtcdTraceValidator._become_follower,
    "BecomeCandidate": EtcdTraceValidator._become_candidate,
    "BecomeLeader": EtcdTraceValidator._become_leader,
    "Commit": EtcdTraceValidator._commit,
    "Replicate": EtcdTraceValidator._propose,
    "ChangeConf": EtcdTraceValidator._propose,
    "ApplyConfChange": EtcdTraceValidator._apply_change,
    "Ready": lambda judge, event, node: node.matching(event),  # it only shows the state
    **{
        f"{verb}{what}{kind}": handler
        for verb, handler in (("Send", EtcdTraceValidator._send), ("Receive", EtcdTraceValidator._receive))
        for what in ("AppendEntries", "RequestVote")
        for kind in ("Request", "Response")
    },
}
