"""Builds behaviours of the Raft model from whole elections, writes and similar exchanges.

Each *macro step* gives one input, and delivers the messages that follow within a group of servers. Messages to other
servers are not delivered, as in a network partition. An event that the rules or the bounds make impossible is skipped,
so the same macro steps can be given to any rules.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable
from itertools import takewhile
from types import UnionType
from typing import Any

from raftimpl.additions import is_own_message
from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.timed_design import TimerExpired, timers_in
from raftproof.checking.engine import Event
from raftproof.checking.engine.execution import Execution, TakenEvent
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.own_timers import LateExpiry
from raftproof.checking.raft.process import Resume
from raftproof.checking.raft.state_machine import command
from raftproof.common.randomness import Rng
from raftproof.model import Envelope
from raftproof.model.networks import QueuesNetwork
from raftproof.model.properties import RAISED
from raftspec.quorum import majority

Group = Collection[int]

MAX_DELIVERIES = 200
"""The most messages that one macro step delivers, because wrong rules may answer each other without end."""

MAX_TIMEOUTS = 10
"""The most election timeouts that a server may let pass before it campaigns, as with leader priorities."""

EXPIRY_CHANCE = 0.2

VOTING = core.VoteRequest | core.VoteResponse | core.TimeoutNow


class MacroStepRun:
    """One behaviour of the model, which the methods extend by one macro step after another.

    In all methods, `among` lists the servers that receive messages. If it is empty, no message is delivered.
    """

    def __init__(self, semantics: Semantics, bounds: Bounds) -> None:
        self.bounds = bounds
        self.execution = Execution(semantics)
        self.events: list[Event] = []
        self.sent: dict[Envelope, None] = {}
        """All messages sent so far, in the order in which each was first sent."""

    def server(self, pid: int) -> core.ServerState:
        node: Any = self.execution.processes[pid]
        return node.server  # type: ignore[no-any-return]

    def messages(self, kind: type, sender: int, to: int) -> list[Envelope]:
        """Return the messages of a type that were sent on a link, the oldest first."""
        return [
            envelope for envelope in self.sent if envelope.link == (to, sender) and isinstance(envelope.message, kind)
        ]

    def take(self, event: Event) -> TakenEvent | None:
        """Take one event; return None if it is impossible. An event that raises is not recorded."""
        taken = self.execution.take(event)
        if taken and taken.move.error is None:
            self.events.append(event)
            self.sent.update(dict.fromkeys(taken.move.envelopes))
        return taken

    def give(
        self,
        pid: int,
        input: Any,
        among: Group = (),
        only: type | UnionType = core.Message,
        until: Callable[[], bool] = lambda: False,
    ) -> bool:
        """Give an input, and deliver the messages of the types `only` in order. Return whether it has sent any.

        A variant's own messages are always delivered, because they may be part of any exchange.
        """
        taken = self.take(Event(pid, input))
        first = taken.move.envelopes if taken else ()
        queue = deque(first)
        for _ in range(MAX_DELIVERIES):
            if not queue or until():
                break
            envelope = queue.popleft()
            arrives = envelope.to in among and (isinstance(envelope.message, only) or is_own_message(envelope.message))
            self._lose_earlier(envelope)
            if taken := self.take(Event.delivery(envelope, lost=not arrives)):
                queue += taken.move.envelopes
        return bool(first)

    def _lose_earlier(self, envelope: Envelope) -> None:
        """On a FIFO network, lose the messages queued ahead of `envelope`, which would block its delivery."""
        network = self.execution.network
        if isinstance(network, QueuesNetwork):
            for message in takewhile(lambda queued: queued != envelope.message, network.get(envelope.link, ())):
                self.take(Event.delivery(envelope._replace(message=message), lost=True))

    def deliver(self, envelopes: Iterable[Envelope], among: Group = ()) -> None:
        """Deliver messages that were sent earlier, each in a macro step of its own."""
        for envelope in list(envelopes):
            self.give(envelope.to, Event.delivery(envelope).input, among)

    def campaign(self, pid: int, among: Group = (), only: type | UnionType = VOTING) -> None:
        """Let a server ask for votes. A leader steps down first. If it wins, its first entry is not delivered yet."""
        self.give(pid, core.CheckQuorum())
        self.wait_for_timers({pid, *among})
        for _ in range(MAX_TIMEOUTS):
            if self.give(pid, core.ElectionTimeout(), among, only):
                return

    def wait_for_timers(self, servers: Group) -> None:
        """Let the timers that are running at some servers expire, if the rules have any. No message is delivered.

        A timer of another server expires only if it has to end first, so that a lease lasts as long as it can.
        """
        pids = sorted(range(len(self.execution.processes)), key=lambda pid: pid not in servers)
        running = [
            Event(pid, TimerExpired(timer.name, timer.key)) for pid in pids for timer in timers_in(self.server(pid))
        ]
        while any(event.pid in servers for event in running):
            expired = next((event for event in running if self.take(event)), None)
            if expired is None:
                return
            running.remove(expired)

    def elect(self, pid: int, among: Group) -> None:
        self.campaign(pid, among, core.Message)

    def heartbeat(self, pid: int, among: Group = ()) -> None:
        self.give(pid, core.HeartbeatTimeout(), among)

    def write(self, pid: int, among: Group = ()) -> None:
        history: Any = self.execution.ghost
        self.give(pid, core.ClientRequest(command(history.writes + 1)), among)

    def read(self, pid: int, among: Group = ()) -> None:
        history: Any = self.execution.ghost
        self.give(pid, core.ReadRequest(len(history.reads) + 1), among)

    def compact(self, pid: int) -> None:
        self.give(pid, core.Compact(self.server(pid).commit_index, b""))

    def change(self, pid: int, change: core.Change | core.JointChange, among: Group = ()) -> None:
        self.give(pid, core.ClientRequest(None, change), among)


def kind_of_input(input: object) -> type:
    """Return the class of an input. A membership change is a kind of its own, although a client requests it."""
    return core.Change if isinstance(input, core.ClientRequest) and input.change else type(input)


class RandomRun(MacroStepRun):
    """A run of random macro steps, which checks the properties after every event and stops at the first violation."""

    def __init__(self, semantics: Semantics, bounds: Bounds, monitor: Monitor, rng: Rng) -> None:
        super().__init__(semantics, bounds)
        self.violated: str | None = None
        self._monitor = monitor
        self._rng = rng
        self._servers = range(bounds.all_servers)

    def take(self, event: Event) -> TakenEvent | None:
        taken = None if self.violated else super().take(event)
        if taken and taken.move.error:
            self.events.append(event)
            self.violated = RAISED
        elif taken and taken.move.step:
            by_step = self._monitor.broken_by_step(event.pid, taken.before, event.input, taken.move.step, 0)
            self.violated = self._monitor.broken_by_state(self.execution.without_network(), 0) or by_step
        return taken

    def _win(self, pid: int, voters: Group) -> None:
        self.campaign(pid, voters)
        if not leads(self.server(pid)):  # its term may have been too old
            self.campaign(pid, voters)

    def _give_random(self, pid: int, kind: type, among: Group) -> None:
        """Give a random input of a kind. If the server takes no such input, an old message arrives instead.

        One of the server's own timers may expire first, or its pause may end.
        """
        node: Any = self.execution.processes[pid]
        if (timers_in(node.server) or node.held is not None) and self._rng.chance(EXPIRY_CHANCE):
            self.give(pid, self._rng.one_of(self._inputs(pid, TimerExpired, LateExpiry, Resume)), among)
        if kind is core.ClientRequest:
            self.write(pid, among)
        elif kind is core.ReadRequest:
            self.read(pid, among)
        elif inputs := self._inputs(pid, kind):
            self.give(pid, self._rng.one_of(inputs), among)
        elif inbox := [envelope for envelope in self.sent if envelope.to == pid]:
            self.deliver([self._rng.one_of(inbox)], among)

    def _inputs(self, pid: int, *kinds: type) -> list[Any]:
        inputs = self.execution.semantics.inputs(pid, self.execution.processes[pid])
        return [input for input in inputs if kind_of_input(input) in kinds]

    def _group(self, pid: int) -> list[int]:
        """Draw the servers on the same side of a partition as `pid`. Half of the time, they are a bare majority."""
        rng = self._rng
        others = [other for other in self._servers if other != pid]
        if leads(self.server(pid)) and rng.chance(0.7):  # the others would only depose it
            others = [other for other in others if self.server(other).current_term <= self.server(pid).current_term]
        count = majority(self.bounds.servers) - 1 if rng.chance(0.5) else rng.below(len(others) + 1)
        return [pid, *(others.pop(rng.below(len(others))) for _ in range(min(count, len(others))))]
