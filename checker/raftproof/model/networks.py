"""The three kinds of network, each in an immutable form and in a mutable form for long behaviours."""

from collections.abc import Iterable
from typing import Any

from raftproof.model.system import Envelope, Network

Contents = frozenset[Any]
"""The messages in a network as an immutable value, which `raftproof.checking.engine.result.GlobalState` stores."""


class SetNetwork(set[Envelope]):
    """DUPLICATING: a set, in which a message stays after its delivery."""

    def deliverable(self) -> Iterable[Envelope]:
        return self

    def consume(self, _: Envelope) -> bool:
        """Remove a delivered message, and return whether the network has changed. A set never removes any."""
        return False

    def lose(self, envelope: Envelope) -> bool:
        """Remove a lost message, and return whether the network has changed."""
        self.remove(envelope)
        return True

    def send(self, envelopes: tuple[Envelope, ...]) -> bool:
        """Add messages; return whether the network has changed."""
        before = len(self)
        self.update(envelopes)
        return len(self) > before

    def contents(self) -> Contents:
        return frozenset(self)


class MultisetNetwork(dict[Envelope, int]):
    """UNORDERED: the number of copies of each message."""

    def deliverable(self) -> Iterable[Envelope]:
        return self.keys()

    def consume(self, envelope: Envelope) -> bool:
        self[envelope] -= 1
        if not self[envelope]:
            del self[envelope]
        return True

    lose = consume

    def send(self, envelopes: tuple[Envelope, ...]) -> bool:
        for envelope in envelopes:
            self[envelope] = self.get(envelope, 0) + 1
        return bool(envelopes)

    def contents(self) -> Contents:
        return frozenset(self.items())


class QueuesNetwork(dict[tuple[int, int], tuple[Any, ...]]):
    """FIFO: maps each link (receiver, sender) to its queue of messages. Links without messages have no entry."""

    def deliverable(self) -> Iterable[Envelope]:
        return [Envelope(to, sender, messages[0]) for (to, sender), messages in self.items()]

    def consume(self, envelope: Envelope) -> bool:
        _, *rest = self.pop(envelope.link)
        if rest:
            self[envelope.link] = tuple(rest)
        return True

    lose = consume

    def send(self, envelopes: tuple[Envelope, ...]) -> bool:
        for to, sender, message in envelopes:
            self[to, sender] = (*self.get((to, sender), ()), message)
        return bool(envelopes)

    def contents(self) -> Contents:
        return frozenset(self.items())


NetworkClass = type[SetNetwork] | type[MultisetNetwork] | type[QueuesNetwork]

NETWORKS: dict[Network, NetworkClass] = {
    Network.DUPLICATING: SetNetwork,
    Network.UNORDERED: MultisetNetwork,
    Network.FIFO: QueuesNetwork,
}


def in_flight(network: Network, contents: Contents) -> list[Envelope]:
    """Return all messages in a reproducible order. On a FIFO network, the messages of each queue keep their order."""
    items = sorted(contents, key=repr)
    if network is Network.FIFO:
        return [Envelope(to, sender, message) for (to, sender), messages in items for message in messages]
    if network is Network.UNORDERED:
        return [envelope for envelope, count in items for _ in range(count)]
    return items


def size(network: Network, contents: Contents) -> int:
    if network is Network.DUPLICATING:
        return len(contents)
    if network is Network.UNORDERED:
        return sum(count for _, count in contents)
    return sum(len(messages) for _, messages in contents)


# The same operations on immutable `Contents`. The contents of a `SetNetwork` are already a set, and need no conversion.


def deliverable(network: NetworkClass, contents: Contents) -> Iterable[Envelope]:
    return contents if network is SetNetwork else network(contents).deliverable()


def after_consuming(network: NetworkClass, contents: Contents, envelope: Envelope) -> Contents:
    if network is SetNetwork:
        return contents
    changed = network(contents)
    changed.consume(envelope)
    return changed.contents()


def after_send(network: NetworkClass, contents: Contents, envelopes: Iterable[Envelope]) -> Contents:
    if network is SetNetwork:
        return contents.union(envelopes)
    changed = network(contents)
    changed.send(tuple(envelopes))
    return changed.contents()
