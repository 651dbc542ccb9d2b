"""Drives the model of a cluster in *rounds*: one input, and the messages that follow within a group of servers.

Messages to other servers are not delivered, as in a network partition. An event that the rules or the bounds make
impossible is skipped, so the same rounds can be given to any rules.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable
from itertools import takewhile
from types import UnionType
from typing import Any

from raftimpl.core import types as core
from raftproof.engine import Event
from raftproof.engine.behaviour import Execution, TakenEvent
from raftproof.engine.semantics import Semantics
from raftproof.model import Envelope
from raftproof.model.networks import QueuesNetwork
from raftproof.raft.bounds import Bounds
from raftproof.raft.process import command

Group = Collection[int]

MAX_DELIVERIES = 200
"""Messages in one round. Wrong rules may answer each other without end."""

MAX_TIMEOUTS = 10
"""Election timeouts that a server may let pass before it campaigns, as with leader priorities."""

VOTING = core.VoteRequest | core.VoteResponse | core.TimeoutNow


class Rounds:
    """One behaviour. In all methods, `among` are the servers that get messages; without any, none is delivered."""

    def __init__(self, semantics: Semantics, bounds: Bounds) -> None:
        self.bounds = bounds
        self.execution = Execution(semantics)
        self.events: list[Event] = []
        self.sent: dict[Envelope, None] = {}
        """All messages so far, in the order of their first sending."""

    def server(self, pid: int) -> core.ServerState:
        node: Any = self.execution.processes[pid]
        return node.server  # type: ignore[no-any-return]

    def messages(self, kind: type, sender: int, to: int) -> list[Envelope]:
        """Return the messages of a type that were sent on a link, the oldest first."""
        return [each for each in self.sent if each.link == (to, sender) and isinstance(each.message, kind)]

    def take(self, event: Event) -> TakenEvent | None:
        """Take one event; return None if it is impossible. One that raises is not a part of the behaviour."""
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
        """Give an input, and deliver the messages of the types `only` in order. Return whether it has sent any."""
        taken = self.take(Event(pid, input))
        first = taken.move.envelopes if taken else ()
        queue = deque(first)
        for _ in range(MAX_DELIVERIES):
            if not queue or until():
                break
            envelope = queue.popleft()
            arrives = envelope.to in among and isinstance(envelope.message, only)
            self._lose_earlier(envelope)
            if taken := self.take(Event.delivery(envelope, lost=not arrives)):
                queue += taken.move.envelopes
        return bool(first)

    def _lose_earlier(self, envelope: Envelope) -> None:
        """On a FIFO network, the messages that were left behind would block the link."""
        network = self.execution.network
        if isinstance(network, QueuesNetwork):
            for message in takewhile(lambda each: each != envelope.message, network.get(envelope.link, ())):
                self.take(Event.delivery(envelope._replace(message=message), lost=True))

    def deliver(self, envelopes: Iterable[Envelope], among: Group = ()) -> None:
        """Deliver messages that were sent earlier, each in a round of its own."""
        for envelope in list(envelopes):
            self.give(envelope.to, Event.delivery(envelope).input, among)

    def campaign(self, pid: int, among: Group = (), only: type | UnionType = VOTING) -> None:
        """Let a server ask for votes. A leader steps down first. If it wins, its first entry is not delivered yet."""
        self.give(pid, core.CheckQuorum())
        for _ in range(MAX_TIMEOUTS):
            if self.give(pid, core.ElectionTimeout(), among, only):
                return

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
