"""Judge the traces of etcd's raft library, event by event.

These traces omit the terms of entries, the contents of messages, and what is on disk. We infer what we can, and track
every state that a server may be in until an event rules it out: see `possible_states`.

Each kind of event has a handler, which returns the server's possible states after the event, or raises StepViolation if
none is left. After such a deviation from the specification, the server's state is unknown, so the check stops and
rejects the trace.

A trace that lacks a server, or its last events, can still prove a violation. That server may have sent any vote,
acknowledgement or vote request that agrees with its saved term and vote, so we assume these and go on. Its entries have
unknown terms, so after them only the elections are checked.
"""

from collections import Counter
from collections.abc import Callable, Hashable
from itertools import groupby

import msgspec
from msgspec.structs import replace

from raftproof.common.errors import FormatError
from raftproof.common.line_reader import Lines
from raftproof.common.wording import counted, listed
from raftproof.judging.judgement import Deviation, OpenCondition, Violation
from raftproof.judging.trace.etcd.elections import ElectionFacts
from raftproof.judging.trace.etcd.events import (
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
from raftproof.judging.trace.etcd.membership import Configurations, leads_to
from raftproof.judging.trace.etcd.messages import ANSWERED_BY, require_fields, respond, send_request
from raftproof.judging.trace.etcd.possible_states import (
    LOADING,
    Alternative,
    DiskVersion,
    EtcdServer,
    PendingMessage,
    StartPhase,
    apply_to_each,
    distinct,
    require_match,
)
from raftproof.judging.trace.etcd.snapshots import INITIAL_TERM, ApplicationSnapshots, without_snapshot
from raftproof.judging.trace.missing_servers import describe_missing
from raftproof.judging.trace.network import NETWORKS, DuplicatingNetwork
from raftproof.judging.trace.promises import promise_of_disks
from raftproof.judging.trace.properties import SafetyProperties
from raftproof.judging.trace.statistics import EtcdTraceDetails
from raftproof.model import Network
from raftproof.oracle.action_sequence import ActionSequence
from raftproof.oracle.actions import ActionEvaluator, Append, GuardViolation, StepViolation
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.server_state import AppliedConfiguration, SpecServer, TermIndex
from raftproof.oracle.trace_format import TraceConfiguration

STORAGE = "servers fsync their votes and entries before they acknowledge them"
COMPLETE = "no events are missing before a server's last one, and server ids are never reused"
BATCHES = "a membership change comes first among the entries that were appended with it"

REJECTED_CHANGES = "rejected-changes"
UNRECORDED_UPDATES = "unrecorded-updates"
GUESS_NAMES = (REJECTED_CHANGES, UNRECORDED_UPDATES)
"""The guesses that `--allow` can accept. Each describes a legal use of the library that looks exactly like a bug."""

NEEDS_DISK = ("MsgAppResp", "MsgVoteResp")
"""The types of messages that etcd sends only after the vote or entries that they confirm are on disk (see raft.go)."""

FROM_LEADER = ("MsgApp", "MsgHeartbeat", "MsgSnap")

EVENTS_WHILE_STARTING = {
    StartPhase.NEW: (APPLY_CHANGE, BECOME_FOLLOWER),
    StartPhase.BOOTSTRAP: (APPLY_CHANGE,),
    StartPhase.FROM_SNAPSHOT: (APPLY_CHANGE, BECOME_FOLLOWER),
    StartPhase.RESTARTING: (APPLY_CHANGE, BECOME_FOLLOWER),
}
"""The only events that a server may have while it starts."""


WHILE_PROPOSED = ("ChangeConf", "Replicate", "SendAppendEntriesResponse")
"""The only events that may occur after a membership change is proposed and before it is appended."""


class SentContents(msgspec.Struct):
    """What the trace omits about a message in flight: the entries that it carries, and which events sent it."""

    append: Append | None
    numbers: list[int]
    """The numbers of the events that sent this message.

    If a vote or an acknowledgement arrives, the state after at least one of these events must have reached the disk.
    """
    restarts: int
    """How often the sender had restarted when it last sent this message."""


class EtcdTraceValidator:
    """Checks an etcd trace against the specification, event by event. `checked` counts the accepted events.

    `has_ended` is `Recording.has_ended`. By default, every server that has started is assumed to be recorded in full.
    """

    unit = "events"
    against = "the specification (raftspec.raft) and the safety properties in Figure 3 of the Raft paper"

    def __init__(
        self, network: Network = Network.DUPLICATING, has_ended: Callable[[str], bool] = lambda _: False
    ) -> None:
        self._has_ended = has_ended
        self._network = NETWORKS[network]()
        self._actions = ActionEvaluator(leads_to)
        self._properties = SafetyProperties()
        self._nodes: dict[str, EtcdServer] = {}
        self._configurations = Configurations()
        self._snapshots = ApplicationSnapshots()
        self._elections = ElectionFacts()
        self._proposed_servers: set[str] = set()
        self._missing: set[str] = set()
        """The servers without events that must have had some for the trace to be legal."""
        self._first_gap = ""
        """Describes the first event that needs unrecorded events of a server whose recording has ended."""
        self._line = 0
        self.why_unknown = ""
        """Why the states of the servers can no longer be followed, or "" if they can."""
        self._events = 0
        self._has_first_election = False
        self._unrecorded_proposals = 0
        self._has_entries_beyond_term = False
        self._kinds: Counter[str] = Counter()
        self._ever_sent = self._network if network is Network.DUPLICATING else DuplicatingNetwork()
        self.unsent: dict[Hashable, tuple[str, int]] = {}
        """Maps each message that was received without having been sent to the file and line that received it."""
        self.checked = 0
        self.deviations: dict[str, Deviation] = {}  # always empty: a deviation is a violation

    def log_of(self, server: str) -> SpecLog:
        alternatives = self._nodes[server].alternatives if server in self._nodes else []
        return alternatives[0].server.log if alternatives else SpecLog()

    def line(self, lines: Lines, text: str) -> Violation | None:
        """Judge the event in a line. Raises FormatError if it is invalid."""
        event = read_event(lines, text, HANDLERS)
        node = self._nodes.get(event.nid)
        before = node.alternatives[0].server if node else None
        self._events += 1
        self._line = lines.number
        try:
            if not self.why_unknown:
                self._follow(event, node)
            self._elections.check(event)
        except StepViolation as violation:
            is_unexpected = violation.action == "Network" and event.name.startswith("Receive")
            if is_unexpected and event.msg and not self._ever_sent.latest(without_snapshot(event.msg)):
                self.unsent[without_snapshot(event.msg)] = (lines.name, lines.number)
            where = self._where
            known = before.described() if before and not self.why_unknown else {}
            return Violation(
                where, str(event), violation.action, violation.reason, known, event.described(), violation.precondition
            )
        if not self.why_unknown:
            self.checked += 1
            self._kinds[event.name] += 1
        return None

    @property
    def _where(self) -> str:
        return f"event {self._events:,} (line {self._line:,})"

    def _follow(self, event: EtcdEvent, node: EtcdServer | None) -> None:
        try:
            self._judge(self._snapshots.normalize(event), node)
        except InconclusiveError as error:
            self.why_unknown = f"{error} (line {self._line})"

    def messages_sent_in(self, lines: Lines, text: str) -> list[Hashable]:
        """Return the messages that a line sends, without judging it. An invalid line sends none."""
        try:
            event = read_event(lines, text, HANDLERS)
        except FormatError:
            return []
        return [without_snapshot(event.msg)] if event.msg and event.name.startswith("Send") else []

    @property
    def details(self) -> EtcdTraceDetails:
        return EtcdTraceDetails(len(self._nodes), dict(sorted(self._kinds.items())))

    @property
    def assumptions(self) -> tuple[str, ...]:
        index = self._snapshots.initial.last
        same = f"all initial snapshots at index {index} are equal; logs show their entries with term {INITIAL_TERM}"
        batches = [BATCHES] if self._configurations.batch_ends else []
        return (self._network.meaning, STORAGE, COMPLETE, *([same] if index else []), *batches)

    @property
    def caveats(self) -> tuple[str, ...]:
        initial_entries = self._snapshots.initial.last or self._configurations.bootstrap_length
        caveats = list(
            self._properties.find_caveats(self._configurations.first_voters - self._nodes.keys(), initial_entries)
        )
        if self._has_entries_beyond_term:
            caveats.append("the proof does not cover a restart with entries that are newer than the stored term")
        return tuple(caveats)

    @property
    def open_conditions(self) -> tuple[str, ...]:
        conditions = []
        if silent := sorted(self._missing):
            servers = f"server{'s' * (len(silent) > 1)} {listed(silent)}"
            conditions.append(f"the events of {servers} are missing: merge all servers' traces in time order")
        if self._first_gap:
            conditions.append(self._first_gap)
        return (*conditions, self.why_unknown) if self.why_unknown else tuple(conditions)

    @property
    def _silent_servers(self) -> set[str]:
        """The servers that the trace names as members or proposes to add, but of which it has no event so far."""
        return (self._proposed_servers | self._configurations.first_voters) - self._nodes.keys()

    def _find_missing(self) -> set[str]:
        """Return the servers that may have had unrecorded events, because they have none, or no further ones."""
        return self._silent_servers | set(filter(self._has_ended, self._nodes))

    def _excuse(self, missing: set[str]) -> None:
        """Note that the current event is legal only if the `missing` servers have had unrecorded events."""
        self._missing |= missing - self._nodes.keys()
        if not self._first_gap and (ended := missing & self._nodes.keys()):
            self._first_gap = f"{describe_missing(ended, self._nodes)}, so {self._where} cannot be checked"

    @property
    def allowable_conditions(self) -> tuple[OpenCondition, ...]:
        """The guesses about the application that were needed to accept the trace. `--allow` can confirm them.

        An example is that the application rejected a membership change, which the trace cannot show.
        """
        allowable = []
        if self._unrecorded_proposals:
            entries = counted(self._unrecorded_proposals, "entry", "entries")
            text = f"ConfChangeUpdateNode is assumed for {entries} without a recorded proposal"
            allowable.append(OpenCondition(UNRECORDED_UPDATES, text, "if your application proposes such updates"))
        if rejected := len(self._configurations.rejected):
            text = f"the application is assumed to have rejected {counted(rejected, 'unapplied change')}"
            allowable.append(OpenCondition(REJECTED_CHANGES, text, "if it rejects changes by skipping ApplyConfChange"))
        return tuple(allowable)

    def _judge(self, event: EtcdEvent, node: EtcdServer | None) -> None:
        if node is None and event.nid in self._missing:
            raise InconclusiveError(f"server {event.nid} starts only after it has acted")
        if event.name == INIT_STATE:
            self._init(event, node)
            return
        if node is None:
            raise InconclusiveError(f"server {event.nid} has no {INIT_STATE}: the beginning of the trace is missing")
        if node.phase in EVENTS_WHILE_STARTING and event.name not in EVENTS_WHILE_STARTING[node.phase]:
            raise StepViolation(
                "Restart", f"after its start, {' or '.join(EVENTS_WHILE_STARTING[node.phase])} must come first"
            )
        self._note_role(event, node)
        if node.phase is StartPhase.FRESH and event.name != BECOME_FOLLOWER:
            node.phase = StartPhase.RUNNING
        if event.name not in WHILE_PROPOSED:
            node.changes = ()  # the library has rejected them because its log would become too large
        alternatives = list(distinct(HANDLERS[event.name](self, event, node)))
        if node.phase in LOADING:
            return
        server = alternatives[0].server
        if all(one.server.log.common_with(server.log) == server.log.last for one in alternatives[1:]):
            self._properties.check(node.name, node.last_certain, server)
            node.last_certain = server
        if server.leader:
            self._snapshots.note_leader(event, server)
        self._configurations.note_in_force(alternatives)
        node.record(alternatives)

    def _note_role(self, event: EtcdEvent, node: EtcdServer) -> None:
        """Track whether the server is a pre-candidate, and check that it enters and leaves that role legally.

        This needs separate tracking, because the specification treats pre-candidates as followers.
        """
        was_pre_candidate = node.is_pre_candidate
        node.is_pre_candidate = event.role == PRE_CANDIDATE
        is_voter = any(one.server.configuration.is_voter(node.name) for one in node.alternatives)
        if node.is_pre_candidate and not was_pre_candidate and not is_voter:
            raise StepViolation("RequestPreVote", "it is a pre-candidate but not a voter")
        if was_pre_candidate and event.role == FOLLOWER and event.name != BECOME_FOLLOWER:
            raise StepViolation("StepAside", f"a pre-candidate became a follower without {BECOME_FOLLOWER}")

    # Start and restart

    def _init(self, event: EtcdEvent, node: EtcdServer | None) -> None:
        """Handle InitState, the first event after a start or restart. It does not yet show the term or the vote."""
        self._actions.add_server(event.nid)
        if event.state.term or event.state.vote != NO_VOTE or event.role != FOLLOWER or any(event.conf):
            raise StepViolation("Restart", "it reports a state before it has read its disk")
        if event.state.commit > event.log:
            raise StepViolation("Restart", f"entry {event.state.commit} is committed, but the log ends at {event.log}")
        if node is None or node.phase is StartPhase.FROM_SNAPSHOT:
            node = self._nodes[event.nid] = EtcdServer(event.nid, self._actions)
            if event.log:
                is_new = not self._configurations.first_voters
                log = self._snapshots.first_log(event, self._properties.committed, is_cluster_new=is_new)
                node.alternatives = [Alternative(SpecServer(log=log, commit_index=log.last))]
                node.phase = StartPhase.FROM_SNAPSHOT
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
        node.compacted = event.state.commit
        node.restored = None
        node.proposed = 0
        node.changes = ()
        node.bootstrapped = ()

    def _started_from_snapshot(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Finish starting a new server from a snapshot, and return its possible states. Any term is allowed."""
        if event.state.vote != NO_VOTE:
            raise InconclusiveError(f"server {event.nid} has voted before: the beginning of the trace is missing")
        if node.restored not in (None, event.members.voters):
            raise StepViolation("Apply", f"it reports {event.members}, but has loaded other voters from its snapshot")
        self._actions.reached.add(event.state.term)
        server = replace(node.alternatives[0].server, current_term=event.state.term)
        node.alternatives = [Alternative(self._configurations.with_snapshot_members(server, event.members))]
        node.versions = [DiskVersion(node.number, tuple(node.alternatives))]
        node.phase = StartPhase.RUNNING
        return node.after(event)

    def _restarted(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Finish a restart, and return the server's possible states.

        The server may come back with any configuration that it had applied before the crash.
        """

        def after(chosen: tuple[Alternative, AppliedConfiguration]) -> Alternative:
            alternative, start = chosen
            sequence = node.sequence(alternative)
            sequence.restart(event.state.commit, start.index, start.members)
            if not start.index:  # the specification takes the first configuration as that before any change
                sequence.now = replace(sequence.now, configurations=distinct((start, *sequence.now.configurations)))
            now = require_match(sequence, event, alternative)
            if node.restored not in (None, start.members.voters):
                raise StepViolation(
                    "Restart", f"it restarts with configuration {event.conf}, which was never in force there"
                )
            return now

        # Of a series of equal configurations, the first is enough, because changes without an effect may be skipped.
        possible = (
            (one, next(equal))
            for one in node.alternatives
            for _, equal in groupby(one.server.configurations, key=lambda past: past.members)
        )
        found = list(dict.fromkeys(apply_to_each(possible, after)))
        node.delivered = max(node.delivered, event.state.commit)
        is_empty = event.state.term == event.log == 0
        node.phase = StartPhase.FRESH if is_empty else StartPhase.RUNNING
        node.repeatable_changes = max(
            len(one.server.log.part(node.compacted, one.server.applied).changes) for one in found
        )
        if event.log > self._snapshots.initial.last:
            self._has_entries_beyond_term |= all(one.server.log.term_at(event.log) > event.state.term for one in found)
        node.versions = [DiskVersion(node.number, tuple(found))]
        node.has_forgotten = False
        return found

    def _become_follower(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Handle a BecomeFollower event, which etcd logs at a start or bootstrap, in a new term, or to step down."""
        if node.phase is StartPhase.RESTARTING:
            return self._restarted(event, node)
        if node.phase is StartPhase.FROM_SNAPSHOT:
            return self._started_from_snapshot(event, node)
        if node.phase is StartPhase.NEW:
            node.phase = StartPhase.FRESH
            return node.after(event)
        is_new = node.phase is StartPhase.FRESH and node.alternatives[0].server.configuration == TraceConfiguration()
        has_other_cause = self._has_first_election or self._snapshots.initial.last
        if is_new and event.state.term == 1 and not has_other_cause:
            node.phase = StartPhase.BOOTSTRAP
            self._actions.reached.add(1)
            node.alternatives = [one._replace(server=replace(one.server, current_term=1)) for one in node.alternatives]
            return node.after(event)
        node.phase = StartPhase.RUNNING
        if event.state.term not in self._actions.reached and event.state.term and (missing := self._find_missing()):
            # A missing server may have begun this term, and announced it in a message that no trace records.
            self._excuse(missing)
            self._actions.reached.add(event.state.term)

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
        """Start an election. The candidate's own vote is not counted yet, because etcd sends it as a message."""
        self._has_first_election |= event.state.term == 1

        def campaign(sequence: ActionSequence) -> None:
            before = sequence.now
            self._configurations.skip_changes(sequence)
            if len(unapplied := sequence.now.log.changes_after(sequence.now.applied)) > 1:
                indexes = ", ".join(map(str, unapplied))
                raise StepViolation("Timeout", f"it campaigns, but has not applied the membership changes at {indexes}")
            sequence.time_out()
            sequence.now = replace(sequence.now, applied=before.applied, configurations=before.configurations)

        # The skipped changes count as unapplied again afterwards, because their events may still follow.
        begun = node.after(event, campaign, node.all_stages())
        return [one._replace(pending=None, server=replace(one.server, votes_granted=frozenset())) for one in begun]

    def _become_leader(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        won = node.after(event, ActionSequence.become_leader, node.all_stages())
        return [one._replace(pending=None) for one in won]

    # Replication

    def _commit(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Handle a Commit event. A leader needs a quorum, whereas a follower needs a message from its leader."""

        def after(alternative: Alternative) -> Alternative:
            sequence = node.sequence(alternative)
            if sequence.now.leader and event.state.commit > sequence.now.commit_index:
                sequence.commit(event.state.commit)
            return alternative._replace(server=sequence.now)

        node.alternatives = apply_to_each(node.alternatives, after)
        return node.matching(event)

    def _propose(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Handle the proposal of an entry or a membership change: check that the server leads, and remember it."""
        found = node.matching(event)
        changes = event.prop.cc.changes
        if not all(alternative.server.leader for alternative in found):
            if changes:
                raise GuardViolation("ChangeConfiguration", "change-as-follower")
            raise GuardViolation("ClientRequest", "append-as-follower")
        if changes:
            node.changes = (*node.changes, changes)
            self._proposed_servers.update(change.nid for change in changes if change.action != "RemoveServer")
        else:
            node.proposed += 1
        return found

    def _append(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Append the proposed entries to the leader's log. etcd records this as a MsgAppResp to the leader itself."""
        message = event.msg
        assert message is not None

        old = node.alternatives[0].server
        entries = proposed_entries(node, old, event.log - old.log.last)

        def append(sequence: ActionSequence) -> None:
            for entry in entries:
                if entry.change is not None:
                    self._configurations.skip_changes(sequence, rejectable_until=node.delivered)
                sequence.append_entry(entry)
            if message.index > sequence.now.log.last:
                raise StepViolation(
                    "AppendEntries", f"it acknowledges {message.index}, but its log is {sequence.now.log}"
                )

        found = node.after(event, append)
        if 0 < node.proposed < len(entries):
            self._configurations.batch_ends[TermIndex(old.current_term, old.log.last + 1)] = event.log
        if not old.configuration.outgoing:
            self._unrecorded_proposals += sum(entry.change == () for entry in entries)
        node.proposed = 0
        node.changes = ()
        return found

    # Membership

    def _ready(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Handle a Ready event, by noting up to which index the application has been given committed entries."""
        node.delivered = max(node.delivered, event.state.commit)
        return node.matching(event)

    def _apply_change(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        return self._configurations.apply(event, node)

    # Messages

    def _receive(self, event: EtcdEvent, node: EtcdServer) -> list[Alternative]:
        """Handle the arrival of a message, and return the server's possible states.

        Votes and acknowledgements are counted at once. A request is only remembered, because the trace does not show
        when the server handles it.
        """
        message = event.msg
        assert message is not None
        found = node.matching(event)
        if message.to != node.name:
            raise StepViolation("Network", f"the message is for {message.to}")
        append = self._take_from_network(message)
        self._elections.check_arrival(message)
        received = []
        for alternative in found:
            sequence = node.sequence(alternative)
            if message.type == "MsgVoteResp" and not message.reject:
                sequence.count_vote(message.source, message.term)
            if message.type == "MsgAppResp" and not message.reject:
                sequence.count_acknowledgement(message.source, message.term, message.index)
            pending = PendingMessage(message, append)
            received.append(alternative._replace(server=sequence.now, pending=pending))
        return received

    def _take_from_network(self, message: EtcdMessage) -> Append | None:
        """Return the entries of an arriving message. Raises StepViolation if its sender has not sent it."""
        sender = message.source
        try:
            return self._take_recorded(message)
        except StepViolation:
            if not self._may_be_missing(sender):
                raise
        self._require_possible(message)
        self._excuse({sender})
        if message.type in FROM_LEADER:
            raise InconclusiveError(f"the entries that server {sender} sends are unknown")
        self._actions.reached.add(message.term)
        self._has_first_election |= message.term == 1
        return None

    def _require_possible(self, message: EtcdMessage) -> None:
        """Raise StepViolation if a message contradicts a term or vote that its sender is known to have saved.

        The library records a message when it builds it, so no recorded state can explain an unrecorded message.
        """
        sender = self._nodes.get(message.source)
        if sender is None or sender.has_forgotten:
            return
        promise = promise_of_disks([one.server for version in sender.versions for one in version.alternatives])
        if why := promise.contradiction(message.term, vote_behind(message)):
            reason = f"server {sender.name} cannot have sent this message after its last recorded event, because {why}"
            raise StepViolation("Network", reason)

    def _may_be_missing(self, server: str) -> bool:
        if server in self._nodes:
            return self._has_ended(server)
        first_voters = self._configurations.first_voters
        if server in self._silent_servers or not first_voters:
            return True
        return not self._find_missing().isdisjoint({*first_voters, *self._nodes})  # one of them may have added it

    def _take_recorded(self, message: EtcdMessage) -> Append | None:
        sender = message.source
        sent: SentContents = self._network.receive((sender, message.to), without_snapshot(message))
        append = self._snapshots.received(message) if message.type == "MsgSnap" else sent.append
        if message.type in NEEDS_DISK:
            self._mark_sender_durable(message, sent)
        return append

    def _mark_sender_durable(self, message: EtcdMessage, sent: SentContents) -> None:
        """Conclude from the arrival of a vote or acknowledgement that its sender has persisted the vote or entries.

        Raises StepViolation if the sender is known to have lost that state in a crash.
        """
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
        """Check that the specification allows a sent message, and add the message to the network."""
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
        """Return the server's possible states after sending `message`, and the entries that the message carries."""
        sent: dict[Append | None, None] = {}
        match_reported = event.prop.match

        def after(alternative: Alternative) -> Alternative:
            own_match = dict(alternative.server.match_index).get(node.name, 0)
            if match_reported is not None and match_reported > own_match:  # a lower one only permits less
                reason = f"its own match index should be {own_match}, but it is {match_reported}"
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
        """Add a sent message to the network, with the number of the event that sent it.

        When a vote or acknowledgement arrives, that number tells us which state the sender must have persisted. If the
        sender repeats the message without restarting, either copy may be the one that arrives, so the earlier number is
        kept.
        """
        sent = SentContents(append, [node.number + 1], node.restarts)
        if message.type in NEEDS_DISK:
            earlier = self._network.latest(message)
            if earlier is not None and earlier.restarts == node.restarts:
                sent = earlier
            elif earlier is not None:
                sent.numbers = [*earlier.numbers, node.number + 1]
        self._network.send((message.source, message.to), without_snapshot(message), sent)
        self._ever_sent.send((message.source, message.to), without_snapshot(message), sent)


def vote_behind(message: EtcdMessage) -> str | None:
    """Return the candidate for which the sender of a message must have voted in its term, if any."""
    if message.type == "MsgVoteResp":
        return None if message.reject else message.to
    return message.source if message.type in ("MsgVote", *FROM_LEADER) else None


def proposed_entries(node: EtcdServer, leader: SpecServer, grown: int) -> list[LogEntry]:
    """Reconstruct the entries that a leader has just appended, from the proposals that it received.

    `grown` is the number of new entries. Raises StepViolation if the proposals do not add up to it.

    The trace does not show where in a batch a membership change is, so we put it first, which rules out the fewest
    later events.
    """
    term = leader.current_term
    changes = node.changes
    count = grown - node.proposed
    if count == len(changes) + 1 and leader.log.term_at(leader.log.last) == term:
        changes = (*changes, ())  # neither the end of joint consensus nor ConfChangeUpdateNode is recorded
    elif grown and 0 <= count < len(changes):
        changes = changes[len(changes) - count :]  # the library has dropped the earlier proposals for their size
    if count != len(changes):
        proposed = counted(node.proposed + len(changes), "entry", "entries")
        raise StepViolation("ClientRequest", f"the log grows by {grown}, but the proposal has {proposed}")
    return [LogEntry(term, change) for change in changes] + [LogEntry(term)] * node.proposed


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
    "Ready": EtcdTraceValidator._ready,
    "SendAppendEntriesRequest": EtcdTraceValidator._send,
    "SendAppendEntriesResponse": EtcdTraceValidator._send,
    "SendRequestVoteRequest": EtcdTraceValidator._send,
    "SendRequestVoteResponse": EtcdTraceValidator._send,
    "ReceiveAppendEntriesRequest": EtcdTraceValidator._receive,
    "ReceiveAppendEntriesResponse": EtcdTraceValidator._receive,
    "ReceiveRequestVoteRequest": EtcdTraceValidator._receive,
    "ReceiveRequestVoteResponse": EtcdTraceValidator._receive,
}
