"""Infer a leader's volatile state: its followers' progress, its pending reads and any leadership transfer."""

from dataclasses import dataclass, field
from typing import Literal

from raftproof.judging.adapter.duties.reported_state import ReportedServer
from raftproof.judging.adapter.duties.run_history import (
    FROM_LEADER,
    TO_LEADER,
    RunTime,
    TrackedRequest,
)
from raftproof.judging.adapter.duties.turns import ObservedTurn
from raftproof.oracle import trace_format as msg

READ_ROUNDS = 2
"""How many heartbeat rounds a quorum must answer before a read is overdue. The first round may predate the read."""

TRANSFER_TIMEOUTS = 2
"""How many election timeouts a leadership transfer may last. The thesis suggests about one (section 3.10)."""


@dataclass
class MemberLink:
    """A leader's replication state for one follower or learner, like etcd's `Progress`, inferred from their messages.

    Attributes:
        sent_tick: When the leader last sent the member entries or a heartbeat.
        heard_tick: The last tick at which the leader may have counted the member as active.
        answered: When the leader sent the latest message that the member has accepted.
        acknowledged: The highest index that the member has acknowledged in a response to `last_request`.
        confirmed: The highest index that the member has acknowledged in any response.
        last_request: The latest AppendEntries or snapshot sent. A leader may ignore answers to earlier requests.
        is_waiting: Whether the answer to `last_request` may be outstanding.
        rejected: The `prev_index` of `last_request`, if the member has rejected it.
        has_snapshot: Whether the member was sent a snapshot. The leader may then probe without backing off.
        round_start: When the leader's heartbeat timer last fired, as an index into the run's events.
        progress: The state of the member's replication at the leader's last heartbeat.
        stuck_rounds: The number of consecutive rounds in which no message was lost and `progress` did not change.
    """

    sent_tick: int
    heard_tick: int
    answered: RunTime | None = None
    acknowledged: int = 0
    confirmed: int = 0
    last_request: msg.Message | None = None
    is_waiting: bool = True
    rejected: int | None = None
    has_snapshot: bool = False
    round_start: int | None = None
    progress: object = None
    stuck_rounds: int = 0

    def note_response(self, turn: ObservedTurn) -> None:
        response, request = turn.message, turn.answered_request
        is_accepted = not isinstance(response, msg.AppendEntriesResponse) or response.success
        if is_accepted and request:
            self.answered = max(self.answered or request.at, request.at)
        self.acknowledged, self.rejected = self.acknowledged_after(turn), self.rejected_after(turn)
        self.is_waiting &= self._awaited_response(turn) is None

    def _awaited_response(self, turn: ObservedTurn) -> msg.AppendEntriesResponse | None:
        """Return the message just delivered if it answers the latest AppendEntries or snapshot sent to this member.

        Returns None for any other message, and for a duplicate.
        """
        request = turn.answered_request
        if request and request.message is self.last_request:
            response = turn.message
            if isinstance(response, msg.AppendEntriesResponse) and response.term == request.message.term:
                return response
        return None

    def acknowledged_after(self, turn: ObservedTurn) -> int:
        response = self._awaited_response(turn)
        if response and response.success:
            return max(self.acknowledged, response.index)
        return self.acknowledged

    def rejected_after(self, turn: ObservedTurn) -> int | None:
        if turn.input is not msg.AppendEntriesResponse or not self.last_request or turn.sender != self.last_request.to:
            return self.rejected
        response = self._awaited_response(turn)
        if response and not response.success and isinstance(self.last_request, msg.AppendEntries):
            return self.last_request.prev_index
        return None  # any other response may change where the leader continues

    def is_up_to_date(self, turn: ObservedTurn) -> bool:
        """Return whether the member has acknowledged the leader's whole log, and no request to it is in flight."""
        has_answered = not self.is_waiting or self._awaited_response(turn) is not None
        return has_answered and self.acknowledged_after(turn) == turn.before.state.last

    def note_sent(self, message: msg.Message, turn: ObservedTurn) -> None:
        self.sent_tick = turn.at.tick
        self.has_snapshot |= isinstance(message, msg.InstallSnapshot)
        if not isinstance(message, msg.Heartbeat):
            self.last_request, self.is_waiting, self.rejected = message, True, None

    def was_lossless(self, turn: ObservedTurn, peer: str) -> bool:
        """Return whether the member has answered since the last heartbeat, and no message was lost on this link."""
        if self.round_start is None:
            return False
        requests = turn.history.sent_since(self.round_start, turn.server, peer)
        earlier = [sent for sent in requests if sent.at.position < turn.at.position]
        responses = list(turn.history.sent_since(self.round_start, peer, turn.server))
        return bool(responses) and all(sent.is_handled for sent in (*earlier, *responses))

    def progress_of(self, turn: ObservedTurn, peer: str) -> object:
        """Summarize how far `peer` has caught up, so that two heartbeats can be compared to see whether it is stuck.

        Returns None if no progress is expected, because the member is up to date, busy or removed.
        """
        leader, follower = turn.before, turn.history.views[peer]
        is_behind = follower.log_position < leader.log_position or follower.state.commit < leader.state.commit
        is_busy = follower.pending or follower.applied < follower.state.commit or follower.was_removed(peer)
        if is_busy or not is_behind:
            return None
        probed = getattr(self.last_request, "prev_index", None)
        known = self.acknowledged, (leader.state.match or {}).get(peer)
        return follower.state, follower.last_term, turn.history.started[peer], known, probed


@dataclass
class OwedRead:
    """A read that a leader has received, and has yet to answer or refuse.

    Attributes:
        arrival: When the read reached the leader, as an index into the run's events.
        kind: "early" if the leader had not committed an entry of its term, "late" if the read is from an older term.
        round_start: When the current heartbeat round began, also as an index into the run's events.
        rounds: The number of earlier rounds that a quorum has answered.
    """

    request: TrackedRequest
    arrival: int
    kind: Literal["usual", "early", "late"]
    round_start: int | None = None
    rounds: int = 0

    def is_settled(self, turn: ObservedTurn) -> bool:
        return self.request.event.value in turn.history.settled

    def ends_round(self, answered: RunTime | None) -> bool:
        """Return whether a quorum has answered the latest heartbeats, which brings this read closer to its deadline.

        `answered` is the time of the leader's last contact with a quorum.
        """
        return self.round_start is not None and answered is not None and answered.position >= self.round_start

    def is_overdue(self, turn: ObservedTurn, answered: RunTime | None) -> bool:
        is_last_round = turn.is_heartbeat and self.rounds >= READ_ROUNDS - 1
        if not (is_last_round and self.ends_round(answered) and turn.before.is_idle):
            return False
        reader = self.request.event.server
        return (
            reader == turn.server if self.request.position == self.arrival else self._must_have_answered(turn, reader)
        )

    def _must_have_answered(self, turn: ObservedTurn, reader: str) -> bool:
        """Return whether the follower `reader`, which forwarded this read, should have answered its client by now.

        That is the case once the follower has received the leader's replies and applied all committed entries. A
        follower that has since restarted or campaigned may have dropped the read, so it owes no answer.
        """
        history = turn.history
        view = history.views[reader]
        is_undisturbed = history.started[reader] < self.request.position and history.campaigned[reader] < self.arrival
        is_following = view.term == turn.before.term and turn.before.is_member(reader) and reader not in history.down
        is_ready = view.applied >= turn.before.state.commit and not view.pending
        told = history.sent_since(self.arrival, turn.server, reader)
        is_told = all(sent.is_handled for sent in told if isinstance(sent.message, msg.Other))
        return is_undisturbed and is_following and is_ready and is_told and not view.was_removed(reader)


@dataclass
class OngoingTransfer:
    """A leadership transfer that was requested. `target` is None if the leader may have refused or abandoned it."""

    target: str | None
    tick: int


@dataclass
class TermInOffice:
    """A leader's state during one term: its followers' progress, its pending reads and any leadership transfer.

    Attributes:
        inherited: The leader's last log index before its election. All later entries belong to its term.
        was_asked_to_transfer: Whether a transfer may have begun in this term, even if it is over.
        targets: The servers to which the leader may have been asked to transfer leadership.
    """

    inherited: int
    links: dict[str, MemberLink] = field(default_factory=dict)
    reads: list[OwedRead] = field(default_factory=list)
    transfer: OngoingTransfer | None = None
    was_asked_to_transfer: bool = False
    targets: set[str] = field(default_factory=set)

    def has_committed(self, leader: ReportedServer) -> bool:
        """Return whether the leader has committed an entry of its own term."""
        return leader.state.commit > self.inherited

    def match_index(self, leader: ReportedServer, peer: str) -> int:
        link = self.links.get(peer)
        return max(link.acknowledged if link else 0, (leader.state.match or {}).get(peer, 0))

    def answered_by_quorum(self, turn: ObservedTurn) -> RunTime | None:
        """Return when the leader was last in contact with a quorum, or None if it has not been yet.

        This is the latest time T such that each server of some quorum has accepted a message sent at T or later.
        """
        answers = [(link.answered, peer) for peer, link in self.links.items() if link.answered]
        servers = set()
        for moment, server in [(turn.at, turn.server), *sorted(answers, reverse=True)]:
            servers.add(server)
            if turn.before.is_quorum(servers) and (turn.after is turn.before or turn.after.is_quorum(servers)):
                return moment
        return None

    def answered_without_loss(self, turn: ObservedTurn) -> RunTime | None:
        """Return when the leader was last in contact with a quorum, if their last heartbeat round lost no message.

        A leader must answer a read within a few heartbeat rounds. But any lost message might be the one that confirms
        the read, so only rounds without loss count. Returns None unless such a round has just ended.
        """
        if not turn.is_heartbeat:
            return None
        reached = [peer for peer, link in self.links.items() if link.was_lossless(turn, peer)]
        return self.answered_by_quorum(turn) if turn.before.is_quorum([turn.server, *reached]) else None

    def hears_quorum(self, turn: ObservedTurn) -> bool:
        """Return whether a quorum has answered so recently that the leader has no reason to step down.

        Some correct leaders step down before a whole election timeout has passed. So "recently" means within half of
        the shortest election timeout, or within one heartbeat interval if that is longer.
        """
        clock, answered = turn.history.clock, self.answered_by_quorum(turn)
        if answered is None or turn.input in ("timeout", "check_quorum"):
            return False
        return turn.at.tick - answered.tick <= max(clock.heartbeat_ticks, clock.min_election_ticks // 2)

    def note(self, turn: ObservedTurn) -> None:
        if turn.stays_leader:
            self._note_rounds(turn)
            self._note_input(turn)
        self._note_members(turn)
        for message in turn.sends:
            if isinstance(message, FROM_LEADER) and message.term == turn.after.term and message.to in self.links:
                self.links[message.to].note_sent(message, turn)
        if not turn.is_unambiguous:
            self._restart_deadlines(turn)

    def _note_rounds(self, turn: ObservedTurn) -> None:
        answered = self.answered_without_loss(turn) if self.reads else None
        self.reads = [read for read in self.reads if not (read.is_settled(turn) or read.is_overdue(turn, answered))]
        if not turn.is_heartbeat:
            return
        for read in self.reads:
            read.rounds += read.ends_round(answered)
            read.round_start = turn.at.position
        for peer, link in self.links.items():
            if turn.begins_round_for(peer):
                progress = link.progress_of(turn, peer)
                is_stuck = progress is not None and progress == link.progress and link.was_lossless(turn, peer)
                link.stuck_rounds = link.stuck_rounds + 1 if is_stuck else 0
                link.round_start, link.progress = turn.at.position, progress

    def _note_input(self, turn: ObservedTurn) -> None:
        if link := self.links.get(turn.sender or ""):
            link.heard_tick = turn.at.tick
            if isinstance(turn.message, TO_LEADER) and turn.message.term == turn.after.term:
                link.confirmed = max(link.confirmed, msg.acknowledged_index(turn.message) or 0)
                if turn.is_unambiguous:
                    link.note_response(turn)
        if turn.input in ("timeout", "check_quorum"):  # these inputs need not fire the leader's other timers
            for link in self.links.values():
                link.sent_tick = link.heard_tick = turn.at.tick
        request = turn.request
        if request and request.event.do == "read" and turn.has_arrived and not turn.is_repeated:
            self._note_read(turn, request)
        if turn.history.has_transfers:
            self._note_transfer(turn)

    def _note_read(self, turn: ObservedTurn, request: TrackedRequest) -> None:
        if turn.is_steady_voter(turn.server) and turn.before.is_member(request.event.server) and not self.transfer:
            read = OwedRead(request, turn.at.position, "usual" if self.has_committed(turn.before) else "early")
            if request.term < turn.before.term:
                read.kind = "late"
            if read.kind != "late" or self.has_committed(turn.before):
                self.reads.append(read)

    def _note_transfer(self, turn: ObservedTurn) -> None:
        clock, targets = turn.history.clock, turn.transfer_targets
        if transfer := self.transfer:
            elapsed = turn.at.tick - transfer.tick
            has_expired = turn.input == "tick" and elapsed > TRANSFER_TIMEOUTS * clock.max_election_ticks
            if turn.is_unambiguous and (has_expired or turn.event.do == "timeout"):
                self.transfer = None
            elif elapsed >= clock.min_election_ticks - 1 or not turn.after.is_voter(transfer.target or ""):
                transfer.target = None
        if any(map(turn.before.may_be_voter, targets)) or (targets and not turn.is_unambiguous):
            is_certain = turn.is_unambiguous and turn.event.do == "transfer" and not (self.transfer or turn.refused)
            is_possible = targets[0] != turn.server and turn.before.is_voter(targets[0])
            self.transfer = OngoingTransfer(targets[0] if is_certain and is_possible else None, turn.at.tick)
            self.was_asked_to_transfer = True
            for link in self.links.values():  # a transfer may restart the timer of the quorum check
                link.heard_tick = turn.at.tick
        self.targets.update(targets)

    def _note_members(self, turn: ObservedTurn) -> None:
        leader = turn.after
        if not self.links or leader.configurations != turn.before.configurations:
            members = filter(leader.is_member, turn.others)
            self.links = {peer: self.links.get(peer) or MemberLink(turn.at.tick, turn.at.tick) for peer in members}
            for link in self.links.values():  # a library may count the members of a new configuration as active
                link.heard_tick = turn.at.tick

    def _restart_deadlines(self, turn: ObservedTurn) -> None:
        """Give the leader its full time again to send heartbeats, replicate, answer reads and finish a transfer.

        This is called when the leader may have been blocked on its disk, a delay that must not be blamed on it.
        """
        for link in self.links.values():
            link.sent_tick = link.heard_tick = turn.at.tick
            link.is_waiting = True
            link.last_request = link.rejected = link.round_start = None
            link.stuck_rounds = 0
        for read in self.reads:
            read.round_start, read.rounds = None, 0
        if self.transfer:
            self.transfer = OngoingTransfer(None, turn.at.tick)
