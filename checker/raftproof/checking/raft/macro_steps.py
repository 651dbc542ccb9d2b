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
from raftimpl.timed_design import TimerExpired, timers_in
from raftproof.checking.engine import Event
from raftproof.checking.engine.execution import Execution, TakenEvent
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.state_machine import command
from raftproof.model import Envelope
from raftproof.model.networks import QueuesNetwork

Group = Collection[int]

MAX_DELIVERIES = 200
"""The most messages that one macro step delivers, because wrong rules may answer each other without end."""

MAX_TIMEOUTS = 10
"""The most election timeouts that a server may let pass before it campaigns, as with leader priorities."""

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
