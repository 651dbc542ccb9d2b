"""Simulate the network of an adapter's cluster: store all sent messages, and decide which may still arrive.

Unlike the simulator's `MessagePool`, this network never forgets a message. Replaying or shrinking a schedule must be
able to find any message again, by the event that sent it.
"""

from collections.abc import Iterable
from typing import NamedTuple

from raftproof.judging.adapter.protocol import ClusterEvent
from raftproof.model import Network
from raftproof.oracle.errors import MalformedStepError
from raftproof.oracle.trace_format import Message

MessageId = str | int | None
Link = tuple[str, str]
"""One direction of a network connection, as the names of its sender and its receiver."""


class Origin(NamedTuple):
    """Identifies a message by the event that sent it, so that a replay can find the same message again.

    The adapter's message ids cannot do that, because they change when a failing run is shortened.
    """

    source: int
    """The number of the event during which the message was sent."""
    to: str
    position: int
    """The message's position among those that the same event sent to the same receiver."""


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
        """Return an event that delivers `message`. `number` is the event's sequence number."""
        source, to, position = self._origins[message.id]
        return ClusterEvent(number, "deliver", to, message.sender, source, position, type(message).__name__)

    def find(self, event: ClusterEvent) -> Message | None:
        """Return the message that an event delivers, or None if it was never sent or can no longer arrive."""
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
        self.delivered.add(message.id)
        self.last_arrived[message.sender, message.to] = message
        if self.network is Network.DUPLICATING:
            self.set_aside(message)
        else:
            self.waiting[:] = filter(self.may_arrive, self.waiting)

    def set_aside(self, message: Message) -> None:
        """Treat a message as delayed or lost, by removing it from `waiting`.

        It can still be delivered explicitly, except on a FIFO network after a later message has overtaken it.
        """
        for position, waiting in enumerate(self.waiting):
            if waiting is message:
                del self.waiting[position]
                return

    def set_all_aside(self) -> None:
        self.waiting.clear()
