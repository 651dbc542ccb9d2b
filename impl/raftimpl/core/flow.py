"""Pipelining with flow control (thesis 10.2.2), with the states of etcd's `Progress`: see `Flow`.

A leader does not wait for an acknowledgement before it sends more entries: sending advances next_index. The entries
after match_index and before next_index are *in flight*, and are limited by a window. A lost message leaves a gap, so
the follower rejects the next one, at the latest a heartbeat; only then are entries sent again.

Safety depends on none of this: a leader may send any part of its log at any time.
"""

from collections.abc import Collection
from itertools import accumulate

from msgspec.structs import replace

from raftimpl.core.types import (
    AppendEntries,
    Entries,
    Flow,
    InstallSnapshot,
    Output,
    Role,
    Send,
    ServerState,
    with_item,
)

WINDOW = 2
"""The number of full messages that may be in flight to a follower: one is on the link while one is written to disk."""


class FlowControl:
    """The rules of `Raft` that decide how much a leader sends."""

    max_append_entries: int
    max_append_bytes: int

    def entries_allowed(self, leader: ServerState, follower: int) -> int:
        """The number of entries that the next message to a follower may have (thesis 10.2.2)."""
        flow = leader.flow[follower]
        last_sent = leader.next_index[follower] - 1
        acknowledged = leader.match_index[follower] if flow is Flow.REPLICATE else last_sent
        if flow in (Flow.PROBE_SENT, Flow.SNAPSHOT) or acknowledged < leader.log.snapshot.last_included_index:
            return 0  # the size of compacted entries is unknown, so they fill the window
        window = leader.log.after(acknowledged, WINDOW * self.max_append_entries)
        last_allowed = acknowledged + count_within(window, WINDOW * self.max_append_bytes)
        return max(0, min(last_allowed - last_sent, self.max_append_entries))

    def awaits_response(self, leader: ServerState, follower: int) -> bool:
        """Whether a follower gets only heartbeats until it answers a probe or a snapshot (thesis 10.2.2)."""
        flow = leader.flow[follower]
        is_compacted = leader.next_index[follower] < leader.log.first_index  # the snapshot replaces the probe
        return flow is Flow.SNAPSHOT or (flow is Flow.PROBE_SENT and not is_compacted)

    def after_sending(self, state: ServerState, outputs: tuple[Output, ...]) -> ServerState:
        """Remember the entries that a leader has sent, so that it does not send them again (thesis 10.2.2)."""
        if state.role is not Role.LEADER or not outputs:
            return state
        sends = [output for output in outputs if isinstance(output, Send)]
        servers = range(len(state.flow))
        return replace(
            state,
            next_index=tuple([next_index_after(state, server, sends) for server in servers]),
            flow=tuple([flow_after(state.flow[server], server, sends) for server in servers]),
        )

    def replicating_to(self, leader: ServerState, follower: int) -> ServerState:
        """After an acknowledgement, the logs are known to match, so entries are sent without waiting (thesis 10.2.2).

        A follower that still needs the snapshot has only answered an older message.
        """
        next_index = max(leader.next_index[follower], leader.match_index[follower] + 1)
        awaits_snapshot = leader.flow[follower] is Flow.SNAPSHOT and next_index < leader.log.first_index
        return with_flow(leader, follower, Flow.SNAPSHOT if awaits_snapshot else Flow.REPLICATE, next_index)

    def probing_from(self, leader: ServerState, follower: int, next_index: int) -> ServerState:
        """After a rejection, try one message with an earlier next_index, but no acknowledged entry (section 5.3)."""
        return with_flow(leader, follower, Flow.PROBE, max(next_index, leader.match_index[follower] + 1))

    def retrying_snapshots(self, state: ServerState, under_way: Collection[int]) -> ServerState:
        """A snapshot is sent again if it is not acknowledged, and the driver has stopped sending it (section 7)."""
        flows = enumerate(state.flow)
        retried = [Flow.PROBE if flow is Flow.SNAPSHOT and server not in under_way else flow for server, flow in flows]
        return replace(state, flow=tuple(retried)) if state.role is Role.LEADER else state


def next_index_after(leader: ServerState, server: int, sends: list[Send]) -> int:
    """Return the index after the entries that a server was sent. A probe does not count: it may be rejected."""
    next_index = leader.next_index[server]
    if leader.flow[server] is Flow.REPLICATE:
        for send in sends:
            if send.to == server and isinstance(send.message, AppendEntries):
                return max(next_index, send.message.prev_log_index + len(send.message.entries) + 1)
    return next_index


def flow_after(flow: Flow, server: int, sends: list[Send]) -> Flow:
    """Return the flow to a server after some messages were sent."""
    for send in sends:
        if send.to == server and isinstance(send.message, InstallSnapshot):
            return Flow.SNAPSHOT
        if send.to == server and isinstance(send.message, AppendEntries) and flow is Flow.PROBE:
            return Flow.PROBE_SENT
    return flow


def with_flow(leader: ServerState, follower: int, flow: Flow, next_index: int) -> ServerState:
    return replace(
        leader,
        next_index=with_item(leader.next_index, follower, next_index),
        flow=with_item(leader.flow, follower, flow),
    )


def count_within(entries: Entries, max_bytes: int) -> int:
    """Return how many of the first entries have at most `max_bytes` bytes of commands. A single one always fits."""
    if len(entries) < 2:
        return len(entries)
    sizes = accumulate(len(entry.command or b"") for entry in entries)
    return max(1, next((count for count, size in enumerate(sizes) if size > max_bytes), len(entries)))
