"""Decide how many request ids the replicas keep, so that none is forgotten while a client may still retry it.

Replicas have no common clock, so each batch states a `window`: the number of ids to keep. Only the leader knows how
many ids precede a batch in the log, so it sets the window when it appends the batch. The table stays bounded because
each node holds back its own new ids while there is no room for them. Other nodes' batches may be on their way, so the
table can exceed its limit by those batches.

The window is large enough for the ids that the leader has applied within the last five request timeouts plus the
lifetime of keys, and for those that it has yet to apply. After a restart or a snapshot, a node does not know the ages
of its ids, so they all count as young again.
"""

from collections import deque
from collections.abc import Iterable

from msgspec.structs import replace

from raftimpl.core import types as core
from raftserver.common.codec import ENCODER
from raftserver.node.driver.applier import Applier
from raftserver.node.limits import Limits, Timing
from raftserver.node.records import KEEP_ALL, ReplicaReport, decode_envelope_with_ids

RETENTION_REQUEST_TIMEOUTS = 5
"""For how many request timeouts an id is young. A client learns of an unknown outcome only after the first one."""

MAX_FORGOTTEN_IDS = 10_000
"""About how many ids one batch may forget. Forgetting millions at the end of a burst would block every node."""


def reported_timeout(timing: Timing, limits: Limits) -> float:
    """Return the time for which a node needs ids to be kept, as the request timeout that would have this effect.

    In this form, a leader of version 0.4.0 honours the lifetime of keys, too.
    """
    return timing.request_timeout + (limits.request_key_lifetime or 0) / RETENTION_REQUEST_TIMEOUTS


def ids_in(entry: core.Entry) -> int:
    try:
        return decode_envelope_with_ids(entry.command or b"").id_count
    except core.MalformedInputError:  # another kind of record
        return 0


class RequestWindow:
    """One server's part in choosing the window."""

    def __init__(self, applier: Applier, timing: Timing, limits: Limits) -> None:
        self._applier = applier
        self._timeout = reported_timeout(timing, limits)
        self._limits = limits
        self._term = 0  # the following counts describe the log of this term's leader, which only grows
        self._counted_index = 0
        self._unapplied: deque[tuple[int, int]] = deque()  # the index of each entry with ids, and their number
        self._unapplied_ids = 0

    def on_tick(self, now: float, reports: Iterable[ReplicaReport]) -> None:
        """Let the ids age. The longest time that this server or any member's report asks for counts."""
        timeouts = [self._timeout, *(report.request_timeout for report in reports)]
        self._applier.replica.requests.age(now, RETENTION_REQUEST_TIMEOUTS * max(timeouts))

    def adjusted(self, input: core.Input, state: core.ServerState) -> core.Input:
        """Return an input with the right window in its batch, if this server is about to append that batch."""
        if state.role is core.Role.LEADER:
            match input:
                case core.ClientRequest(command=bytes(content), change=None):
                    return replace(input, command=self._with_window(content, state))
                case core.Receive(message=core.ForwardedRequest(command=bytes(content), change=None) as message):
                    return replace(input, message=replace(message, command=self._with_window(content, state)))
        return input

    def _with_window(self, content: bytes, state: core.ServerState) -> bytes:
        try:
            batch = decode_envelope_with_ids(content)
        except core.MalformedInputError:  # another kind of record
            return content
        if not batch.request_ids:
            return content
        replica = self._applier.replica
        if replica.applied_index < state.log.first_index - 1:  # a snapshot with any number of ids is being installed
            return ENCODER.encode(replace(batch, window=KEEP_ALL))
        # A disk machine's thread may be adding ids meanwhile, but their entry still counts as unapplied.
        needed = replica.requests.young + self._count_unapplied_ids(state, replica.applied_index) + batch.id_count
        window = max(needed, self._limits.request_ids, len(replica.requests.records) - MAX_FORGOTTEN_IDS)
        return ENCODER.encode(replace(batch, window=window))

    def _count_unapplied_ids(self, state: core.ServerState, applied_index: int) -> int:
        if self._term != state.current_term:
            self._term = state.current_term
            self._counted_index = 0
            self._unapplied.clear()
            self._unapplied_ids = 0
        for index in range(max(self._counted_index, applied_index) + 1, state.log.last_index + 1):
            if count := ids_in(state.log.entry_at(index)):
                self._unapplied.append((index, count))
                self._unapplied_ids += count
        self._counted_index = state.log.last_index
        while self._unapplied and self._unapplied[0][0] <= applied_index:
            self._unapplied_ids -= self._unapplied.popleft()[1]
        return self._unapplied_ids
