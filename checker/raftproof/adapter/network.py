"""The messages of a run: their origins, and which of them the network may still deliver.

The simulator's `MessagePool` looks similar, but does another job. There a message is a value, and an old one may be
forgotten, because the model holds the real network. Here this class is the network: it must find any message again by
its origin when a schedule is replayed or shrunk, and decide whether that delivery is still legal.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from raftproof.adapter.protocol import LockstepEvent
from raftproof.model import Network
from raftproof.oracle.steps import Message


class Origin(NamedTuple):
    """The identity of a message. Unlike the adapter's id, it stays the same when other events are removed."""

    source: int
    """The number of the event during which it was sent."""
    to: str
    position: int
    """Its position among the messages that this event sent to this receiver."""


class SentMessage(NamedTuple):
    """A message that a server has sent."""

    origin: Origin
    serial: int
    """Its position among all messages of the run."""
    message: Message

    @property
    def link(self) -> tuple[str, str]:
        return self.message.sender, self.message.to

    def delivery(self, number: int) -> LockstepEvent:
        """Return the event with this number that delivers the message."""
        source, to, position = self.origin
        return LockstepEvent(number, "deliver", to, self.message.sender, source, position)


def with_origins(source: int, messages: Iterable[Message], first_serial: int) -> Iterator[SentMessage]:
    """Yield the messages that were sent during the event `source`, with their origins."""
    count: Counter[str] = Counter()
    for serial, message in enumerate(messages, first_serial):
        yield SentMessage(Origin(source, message.to, count[message.to]), serial, message)
        count[message.to] += 1


class SentMessages:
    """All messages of a run.

    `waiting` has the messages that were not delivered yet, in the order of sending. Messages that are set aside (late
    or lost) move to `old`, as do delivered ones if the network may duplicate them.
    """

    def __init__(self, network: Network) -> None:
        self.network = network
        self.waiting: list[SentMessage] = []
        self.old: list[SentMessage] = []
        self._sent: dict[Origin, SentMessage] = {}
        self._delivered: set[Origin] = set()
        self._next_serial: dict[tuple[str, str], int] = {}
        """The lowest serial that may still arrive on each link of a FIFO network."""

    def send(self, source: int, messages: tuple[Message, ...]) -> None:
        """Add the messages that were sent during the event `source`."""
        for sent in with_origins(source, messages, len(self._sent)):
            self._sent[sent.origin] = sent
            self.waiting.append(sent)

    def find(self, event: LockstepEvent) -> SentMessage | None:
        """Return the message of a delivery, None if it does not exist or the network may not deliver it now."""
        sent = self._sent.get(Origin(event.source, event.server, event.position))
        return sent if sent is not None and self.may_arrive(sent) else None

    def may_arrive(self, sent: SentMessage) -> bool:
        if self.network is Network.DUPLICATING:
            return True
        if self.network is Network.FIFO:
            return sent.serial >= self._next_serial.get(sent.link, 0)
        return sent.origin not in self._delivered

    def delivered(self, sent: SentMessage) -> None:
        self._delivered.add(sent.origin)
        self._next_serial[sent.link] = sent.serial + 1
        if self.network is Network.FIFO:
            self.waiting[:] = filter(self.may_arrive, self.waiting)
            self.old[:] = filter(self.may_arrive, self.old)
        else:
            self.set_aside(sent)
            if self.network is Network.UNORDERED:
                self.old.remove(sent)

    def set_aside(self, sent: SentMessage) -> None:
        """Remove a message from `waiting`. It may still arrive: on a fifo network, until a later one does."""
        if sent in self.waiting:
            self.waiting.remove(sent)
            self.old.append(sent)
