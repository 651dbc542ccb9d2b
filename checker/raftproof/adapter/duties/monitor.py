"""Check the duties during a run: divide the events into turns, apply the rules, and count the results."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from functools import cache
from typing import NamedTuple

from raftproof.adapter.duties.catalogue import DUTIES
from raftproof.adapter.duties.definition import Duty, Turn
from raftproof.adapter.duties.history import VOTE_REQUESTS, RunHistory, RunTime
from raftproof.adapter.duties.memory import ServerMemory
from raftproof.adapter.duties.turns import Input
from raftproof.adapter.duties.views import ReportedServer
from raftproof.adapter.protocol import ClusterEvent
from raftproof.oracle import steps as msg

DutyCounts = Counter[tuple[str, bool, bool]]
"""How often duties fell due, by a duty's name, whether it applied to the run, and whether it was met."""


class Neglect(NamedTuple):
    """A duty that was not met.

    Attributes:
        event: The input of the turn.
        position: The position of the turn's last event in the run.
        since: The position of the earliest event on which the duty rests.
    """

    duty: Duty
    event: ClusterEvent
    peer: str | None
    position: int
    since: int

    def __str__(self) -> str:
        return f"server {self.event.server} {self.duty.neglect.format(peer=self.peer)}"


@cache
def duties_at(input: Input, is_leader: bool) -> list[Duty]:
    subjects = ("any", "leader" if is_leader else "other")
    return [duty for duty in DUTIES.values() if duty.subject in subjects and (input in duty.inputs or not duty.inputs)]


class DutyMonitor:
    """Watches one run. Optional duties that are not promised are counted, too, so that a report can suggest them.

    Attributes:
        counts: How often each duty fell due.
        neglects: The neglects of the duties that apply to the run, in their order.
    """

    def __init__(self, history: RunHistory, promises: Collection[str]) -> None:
        self.history = history
        self.counts: DutyCounts = Counter()
        self.neglects: list[Neglect] = []
        has_options = bool(history.options.library)
        self._applying = {name for name, duty in DUTIES.items() if duty.applies(history.can, promises, has_options)}
        self._position = -1
        self._memories: dict[str, ServerMemory] = {}
        self._ticks: Counter[str] = Counter()
        self._open_turns: dict[str, Turn] = {}
        self._delivered: set[object] = set()
        self._removed: set[str] = set()
        """Some libraries stop for good when they see their own removal, so these servers have no duties."""

    def begin(self, views: Mapping[str, ReportedServer], steps: Sequence[msg.TraceStep]) -> None:
        self.history.views.update(views)
        self._memories = {server: ServerMemory(lease_tick=0, timer_tick=0) for server in views}
        for message in (message for step in steps for message in step.sends):
            self.history.add(message, RunTime(self._position, 0))

    def has_pending_reads(self, leader: str) -> bool:
        leadership = self._memories[leader].leadership
        return leadership is not None and bool(leadership.reads)

    def observe(
        self, event: ClusterEvent, message: msg.Message | None, steps: Sequence[msg.TraceStep], view: ReportedServer
    ) -> list[Neglect]:
        """Add an event with its delivered message, its steps, and its server after them. Return the new neglects."""
        self._position += 1
        server, history = event.server, self.history
        self._ticks[server] += event.do == "tick"
        turn = self._open_turns.pop(server, None)
        if turn is None or event.do not in ("sync", "complete"):
            if turn is not None:
                turn.is_clear = False
                turn.memory.note(turn)
            turn = self._begin_turn(event, message, steps)
        turn.after = history.views[server] = view
        for step in steps:
            turn.sends += step.sends
            turn.refused += step.refused
            history.settled.update(step.refused, (answer.read for answer in step.answers))
            for sent in step.sends:
                history.add(sent, turn.at)
        if view.was_removed(server) and not (view.role == "leader" and view.may_be_voter(server)):
            self._removed.add(server)
            turn.is_clear &= turn.before.role == "leader"
        if turn.begins_campaign or event.do == "timeout":
            history.campaigned[server] = self._position
        if event.do in ("crash", "restart", "fail") or event.crash_after is not None:
            self._forget(turn)
        elif view.pending:
            self._open_turns[server] = turn
        else:
            return self._end_turn(turn)
        return []

    def _begin_turn(self, event: ClusterEvent, message: msg.Message | None, steps: Sequence[msg.TraceStep]) -> Turn:
        server, history = event.server, self.history
        history.has_transfers |= event.do == "transfer"
        if event.do in ("timeout", "check_quorum"):
            history.timed_out[server] = self._position
        view = history.views[server]
        received = history.record_of(message) if message else None
        # A transport with connections drops the messages that were sent before their receiver started.
        may_be_dropped = received is not None and (not steps or received.at.position < history.started[server])
        is_clear = not (may_be_dropped or view.pending or server in history.down or server in self._removed)
        is_repeated = message is not None and message.id in self._delivered
        if message is not None:
            self._delivered.add(message.id)
        at = RunTime(self._position, self._ticks[server])
        return Turn(event, at, received, is_repeated, is_clear, history, view, view, memory=self._memories[server])

    def _forget(self, turn: Turn) -> None:
        """Begin a new memory for a server that crashes, restarts, or may stop because a write has failed."""
        server, history = turn.server, self.history
        self._memories[server] = ServerMemory(lease_tick=turn.at.tick, timer_tick=turn.at.tick)
        history.started[server] = self._position
        if turn.event.do == "restart" and turn.event.crash_after is None:
            history.down.discard(server)
        else:
            history.down.add(server)

    def _end_turn(self, turn: Turn) -> list[Neglect]:
        is_leader = turn.before.role == "leader"
        turn.is_clear &= not is_leader or turn.memory.leadership is not None  # a sole voter may start as a leader
        neglects = []
        for duty in duties_at(turn.input, is_leader) if turn.is_clear else ():
            for is_met, peer, since in duty.rule(turn):
                applies = duty.name in self._applying
                self.counts[duty.name, applies, is_met] += 1
                if applies and not is_met:
                    since = turn.at.position if since is None else since
                    neglects.append(Neglect(duty, turn.event, peer, self._position, since))
        turn.memory.note(turn)
        if turn.is_clear:
            self._explain_messages(turn)
        self.neglects += neglects
        return neglects

    def _explain_messages(self, turn: Turn) -> None:
        """Record where the messages of a clear turn come from."""
        if turn.received:
            turn.received.is_handled = True
        for message in turn.sends:
            sent = self.history.record_of(message)
            sent.is_explained, sent.cause = True, None if turn.is_repeated else turn.received
            if isinstance(message, msg.Other) and turn.before.role != "leader":
                sent.request = turn.request
            elif isinstance(message, VOTE_REQUESTS) and turn.memory.campaign:
                sent.reason = turn.memory.campaign.reason
