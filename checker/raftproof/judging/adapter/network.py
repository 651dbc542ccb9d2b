"""The messages of a run: their origins, and which of them the network may still deliver.

The simulator's `MessagePool` looks similar, but serves a different purpose. There a message is a value, and an old one
may be forgotten, because the model holds the real network. Here this class is the network: it must find any message
again by its origin when a schedule is replayed or shrunk, and decide whether that delivery is still legal.
"""

from collections.abc import Iterable
from typing import NamedTuple

from raftproof.judging.adapter.protocol import ClusterEvent
from raftproof.model import Network
from raftproof.oracle.errors import MalformedStepError
from raftproof.oracle.steps import Message

MessageId = str | int | None
Link = tuple[str, str]
"""A sender and a receiver."""


class Origin(NamedTuple):
    """The identity of a message. Unlike the adapter's id, it stays the same when other events are removed."""

    source: int
    """The number of the event during which it was sent."""
    to: str
    position: int
    """Its position among the messages that this event sent to this receiver."""


class SentMessages:
    """All messages of a run.

    Attributes:
        sent: All messages, in the order of sending.
        waiting: The messages that were neither delivered nor set aside as late or lost, in the order of sending.
        latest: The last message on each link.
        last_arrived: The last delivered message on each link.
        delivered: The ids of the messages that have arrived.
    """

    def __init__(self, network: Network) -> None:
        self.network = network
        self.sent: list[Message] = []
        self.waiting: list[Message] = []
        self.latest: dict[Link, Message] = {}
        self.last_arrived: dict[Link, Message] = {}
        self.delivered: set[MessageId] = set()
        self._by_origin: dict[tuple[int, str, int], Message] = {}
        self._origins: dict[MessageId, Origin] = {}

    def send(self, source: int, messages: Iterable[Message]) -> None:
        """Add the messages that were sent during the event `source`. Raises MalformedStepError."""
        for message in messages:
            if message.id is None:
                raise MalformedStepError("a sent message has no id")
            if message.id in self._origins:
                raise MalformedStepError(f"duplicate message id {message.id!r}")
            position = 0
            while (source, message.to, position) in self._by_origin:
                position += 1
            origin = Origin(source, message.to, position)
            self._by_origin[origin] = message
            self._origins[message.id] = origin
            self.latest[message.sender, message.to] = message
            self.sent.append(message)
            self.waiting.append(message)

    def origin_of(self, message: Message) -> Origin:
        return self._origins[message.id]

    def delivery(self, message: Message, number: int) -> ClusterEvent:
        """Return the event with this number that delivers a message."""
        source, to, position = self._origins[message.id]
        return ClusterEvent(number, "deliver", to, message.sender, source, position, type(message).__name__)

    def find(self, event: ClusterEvent) -> Message | None:
        """Return the message of a delivery, None if it does not exist or the network may not deliver it now."""
        message = self._by_origin.get((event.source, event.server, event.position))
        return message if message is not None and self.may_arrive(message) else None

    def may_arrive(self, message: Message) -> bool:
        if self.network is Network.DUPLICATING:
            return True
        if self.network is Network.UNORDERED:
            return message.id not in self.delivered
        last = self.last_arrived.get((message.sender, message.to))
        return last is None or self._origins[message.id] > self._origins[last.id]

    def arrive(self, message: Message) -> None:
        """Record the delivery of a message."""
        self.delivered.add(message.id)
        self.last_arrived[message.sender, message.to] = message
        if self.network is Network.DUPLICATING:
            self.set_aside(message)
        else:
            self.waiting[:] = filter(self.may_arrive, self.waiting)

    def set_aside(self, message: Message) -> None:
        """Remove a message from `waiting`. It may still arrive: on a fifo network, until a later one does."""
        for position, waiting in enumerate(self.waiting):
            if waiting is message:
                del self.waiting[position]
                return

    def set_all_aside(self) -> None:
        self.waiting.clear()
