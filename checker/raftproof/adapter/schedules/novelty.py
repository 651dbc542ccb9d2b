"""Find the input that a server has received least often in states similar to its current state.

Many bugs are a missing case: a message or a request in a state that the author did not expect, such as a request to
campaign at a server that was just removed. Such a state is brief, and one of hundreds of old messages fits it, so a
uniform choice rarely combines the two.
"""

from collections import Counter
from collections.abc import Hashable, Iterator
from functools import cache
from typing import Any
from zlib import crc32

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import ClusterEvent, EventKind
from raftproof.engine.simulation.scheduler import Rng
from raftproof.oracle.steps import Message, TraceConfiguration

Features = Counter[int]
"""How often each feature, an abstraction of a state or of an input, has been chosen. The keys are from `number_of`."""

PLAIN_INPUTS: tuple[EventKind, ...] = ("timeout", "propose", "read", "compact", "crash")

MAX_CANDIDATE_MESSAGES = 80
"""Only this many of the latest old messages are compared, which bounds the cost in long runs."""

NOVEL_TRIES = 4
"""After this many tries, the chance of a further one has halved. An abstraction hides details, so one is too few."""


@cache
def number_of(feature: Hashable) -> int:
    """Return a number that stands for a feature in all processes. It is much faster to look up."""
    return crc32(repr(feature).encode())


def status_in(configuration: TraceConfiguration, server: str) -> str:
    if server in configuration.voters:
        return "voter"
    if server in configuration.outgoing:
        return "outgoing"
    return "learner" if server in configuration.learners else "none"


def compared(one: Any, other: Any) -> int:
    return int(one > other) - int(one < other)


def draw_novel_event(cluster: AdapterCluster, tried: Features, rng: Rng) -> ClusterEvent | None:
    """Return the least tried event that is possible now, and count it in `tried`; None if even that one is common."""
    candidates = {number_of(feature): candidate for feature, candidate in describe_candidates(cluster)}
    if not candidates:
        return None
    fewest = min(tried[feature] for feature in candidates)
    if not rng.chance(1 / (1 + (fewest / NOVEL_TRIES) ** 2)):
        return None
    feature = rng.one_of([feature for feature in candidates if tried[feature] == fewest])
    tried[feature] += 1
    chosen = candidates[feature]
    return chosen if isinstance(chosen, ClusterEvent) else cluster.messages.delivery(chosen, cluster.next_number)


def describe_candidates(cluster: AdapterCluster) -> Iterator[tuple[Hashable, ClusterEvent | Message]]:
    """Yield inputs and old messages, each with a feature that combines it with the state of its receiver."""
    number = cluster.next_number
    messages = [*cluster.messages.old[-MAX_CANDIDATE_MESSAGES:], *cluster.messages.waiting]
    for server in cluster.running:
        state = cluster.states[server]
        is_lagging = cluster.has_unapplied_entries(server)
        members, *pending = cluster.configurations(
            cluster.logs[server], cluster.applied[server] if is_lagging else state.commit
        )
        receiver = (state.role, status_in(members, server), is_lagging or cluster.pending[server] > 0)
        changes = (bool(members.outgoing), len(members.voters) == 1, min(len(pending), 2), is_lagging)
        for kind in filter(cluster.supports, PLAIN_INPUTS):
            yield (kind, receiver, changes), ClusterEvent(number, kind, server)
        if state.role == "leader" and cluster.supports("transfer"):
            for member in cluster.servers:
                successor = (status_in(members, member), status_in([members, *pending][-1], member), member == server)
                is_behind = cluster.states[member].last < state.last
                yield (receiver, successor, is_behind), ClusterEvent(number, "transfer", server, member=member)
        for message in messages:
            if message.to == server:
                is_outdated = 0 < message.term < state.term  # a forwarded request may have the term 0
                context = state.role if is_outdated else (receiver, members.is_voter(message.sender))
                yield (describe_message(cluster, message), context), message


def describe_message(cluster: AdapterCluster, message: Message) -> Hashable:
    """Return the type of a message, and how its term and its index relate to its receiver."""
    state = cluster.states[message.to]
    kind = getattr(message, "what", type(message).__name__)
    is_positive = getattr(message, "success", False) or getattr(message, "granted", False)
    index = getattr(message, "index", getattr(message, "prev_index", None))
    position = None
    if index is not None and message.term >= state.term:
        position = (index < cluster.snapshots[message.to], index <= state.commit, compared(index, state.last))
    return kind, is_positive, compared(message.term, state.term), position
