"""Let any message of a run arrive again, at any later time, as far as the adapter's network allows that.

Most late messages are alike, and delivering them all would use up the budget. But a library decides what to do with a
message by comparing it with its own term, role and indexes. So whenever a server's state changes, the server gets those
of its old messages for which the outcome of these comparisons is new.
"""

from collections import Counter
from collections.abc import Callable, Hashable

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import ClusterEvent
from raftproof.judging.adapter.record import RunRecord
from raftproof.oracle.trace_format import (
    AppendEntries,
    AppendEntriesResponse,
    Heartbeat,
    InstallSnapshot,
    Message,
)

MAX_PER_RUN = 8
"""The most late messages that one run gets in this way. Each may disturb what the run was about to set up."""

FIRST_ARRIVAL_CHANCE = 0.25
"""The chance that a message which has never arrived does so in a new situation. Otherwise it waits for a later one."""

Content = tuple[Hashable, int, int, int]
"""What a receiver compares with its state: the kind of a message, its term, and the first and last index in it."""


class LateMessages:
    """An `EventHook` that delivers old messages in situations that no earlier run has tried.

    `tried` has the situations in which a late message has arrived. The runs of a batch share it.
    """

    def __init__(self, tried: Counter[Hashable], rng: Rng) -> None:
        self._tried = tried
        self._rng = rng
        self._inboxes: dict[str, dict[Content, Message]] = {}
        self._sorted = 0
        self._left = MAX_PER_RUN

    def __call__(self, cluster: AdapterCluster, event: ClusterEvent, is_executed: bool) -> None:
        record = cluster.record
        if not (is_executed and self._left) or event.server in record.crashed:
            return
        if record.executed[-1].before == record.states[event.server] and event.do not in ("compact", "restart"):
            return
        situation_of = situations_at(record, event.server)
        term = record.states[event.server].term
        for content, message in self._inbox(cluster, event.server).items():
            # A message of a newer term is not late. It would only depose the server.
            is_new = message.term <= term and (situation := situation_of(content)) not in self._tried
            if is_new and self._is_due(cluster, message):
                self._tried[situation] += 1
                self._left -= 1
                deliver_late(cluster, message)
                return

    def _is_due(self, cluster: AdapterCluster, message: Message) -> bool:
        is_repeated = message.id in cluster.messages.delivered
        return cluster.messages.may_arrive(message) and (is_repeated or self._rng.chance(FIRST_ARRIVAL_CHANCE))

    def _inbox(self, cluster: AdapterCluster, server: str) -> dict[Content, Message]:
        """Return the latest message with each content that was ever sent to a server."""
        sent = cluster.messages.sent
        for message in sent[self._sorted :]:
            self._inboxes.setdefault(message.to, {})[content_of(message)] = message
        self._sorted = len(sent)
        return self._inboxes.get(server, {})


def deliver_late(cluster: AdapterCluster, message: Message) -> None:
    """Deliver a message. The answers to a repetition are left behind, since they may reveal what the run has hidden."""
    messages = cluster.messages
    known, is_repeated = len(messages.sent), message.id in messages.delivered
    cluster.deliver(message)
    for answer in messages.sent[known:] if is_repeated else ():
        messages.set_aside(answer)


def content_of(message: Message) -> Content:
    kind = type(message), getattr(message, "what", None) or getattr(message, "granted", None)
    match message:
        case AppendEntries():
            return kind, message.term, message.prev_index, message.prev_index + len(message.entries)
        case AppendEntriesResponse():
            return (kind, message.success), message.term, message.index, message.index
        case InstallSnapshot():
            return kind, message.term, message.index, message.index
        case Heartbeat():
            return kind, message.term, message.commit, message.commit
    index = getattr(message, "last_index", 0)
    return kind, message.term, index, index


def situations_at(record: RunRecord, server: str) -> Callable[[Content], Hashable]:
    """Return a function that tells how a message compares with the present state of a server."""
    state, snapshot, log = record.states[server], record.snapshots[server], record.logs[server]
    last_change = max((index for index, entry in enumerate(log, 1) if entry.configuration), default=0)
    is_busy = record.pending[server] > 0, record.has_unapplied_entries(server)

    def situation_of(content: Content) -> Hashable:
        kind, term, first, last = content
        if term < state.term or not last:
            return kind, state.role, term < state.term
        position = (last > snapshot) + (last >= state.commit) + (last > state.commit) + (last >= state.last)
        return kind, state.role, is_busy, first < snapshot, last > snapshot, position, last < last_change

    return situation_of
