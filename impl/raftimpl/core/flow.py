"""Pipelining and flow control for log replication (thesis 10.2.2), modelled on etcd's `Progress`: see `Flow`.

A leader sends more entries without waiting for an acknowledgement, and advances next_index as it sends. The entries
after match_index and before next_index are in flight, and a window limits how many there can be. If a message is
lost, the follower finds a gap and rejects the next message, which is at the latest the next heartbeat. Only then does
the leader resend entries.

Flow control does not affect safety, because Raft lets a leader send any part of its log at any time.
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
"""Maximum number of full messages in flight to a follower. With two, one travels while the other is being written."""


class FlowControl:
    """The rules that decide how much a leader sends to each follower. `Raft` inherits them."""

    max_append_entries: int
    max_append_bytes: int

    def entries_allowed(self, leader: ServerState, follower: int) -> int:
        """Return the maximum number of entries in the next message to a follower (thesis 10.2.2)."""
        flow = leader.flow[follower]
        last_sent = leader.next_index[follower] - 1
        acknowledged = leader.match_index[follower] if flow is Flow.REPLICATE else last_sent
        if flow in (Flow.PROBE_SENT, Flow.SNAPSHOT) or acknowledged < leader.log.snapshot.last_included_index:
            return 0  # compacted entries that are in flight have an unknown size, so assume that they fill the window
        window = leader.log.after(acknowledged, WINDOW * self.max_append_entries)
        last_allowed = acknowledged + count_within(window, WINDOW * self.max_append_bytes)
        return max(0, min(last_allowed - last_sent, self.max_append_entries))

    def awaits_response(self, leader: ServerState, follower: int) -> bool:
        """Return whether a follower gets only heartbeats until it answers a probe or a snapshot (thesis 10.2.2)."""
        flow = leader.flow[follower]
        is_compacted = leader.next_index[follower] < leader.log.first_index  # then send the snapshot without waiting
        return flow is Flow.SNAPSHOT or (flow is Flow.PROBE_SENT and not is_compacted)

    def after_sending(self, state: ServerState, outputs: tuple[Output, ...]) -> ServerState:
        """Record what the leader sent in `outputs`, so that it does not send the same data again (thesis 10.2.2)."""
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
        """Start pipelining to a follower whose acknowledgement has shown that the logs match (thesis 10.2.2).

        A follower that still needs the snapshot stays in the SNAPSHOT state: it acknowledged only an older message.
        """
        next_index = max(leader.next_index[follower], leader.match_index[follower] + 1)
        awaits_snapshot = leader.flow[follower] is Flow.SNAPSHOT and next_index < leader.log.first_index
        return with_flow(leader, follower, Flow.SNAPSHOT if awaits_snapshot else Flow.REPLICATE, next_index)

    def probing_from(self, leader: ServerState, follower: int, next_index: int) -> ServerState:
        """After a rejection, probe a follower from `next_index`, skipping any acknowledged entries (section 5.3)."""
        return with_flow(leader, follower, Flow.PROBE, max(next_index, leader.match_index[follower] + 1))

    def retrying_snapshots(self, state: ServerState, under_way: Collection[int]) -> ServerState:
        """Allow each unacknowledged snapshot to be resent, unless the driver is still transferring it (section 7)."""
        flows = enumerate(state.flow)
        retried = [Flow.PROBE if flow is Flow.SNAPSHOT and server not in under_way else flow for server, flow in flows]
        return replace(state, flow=tuple(retried)) if state.role is Role.LEADER else state


def next_index_after(leader: ServerState, server: int, sends: list[Send]) -> int:
    """Return a server's next_index after `sends`. A probe does not advance it, because the probe may be rejected."""
    next_index = leader.next_index[server]
    if leader.flow[server] is Flow.REPLICATE:
        for send in sends:
            if send.to == server and isinstance(send.message, AppendEntries):
                return max(next_index, send.message.prev_log_index + len(send.message.entries) + 1)
    return next_index


def flow_after(flow: Flow, server: int, sends: list[Send]) -> Flow:
    """Return a server's flow control state after the leader has sent `sends`."""
    for send in sends:
        if send.to == server and isinstance(send.message, InstallSnapshot):
            return Flow.SNAPSHOT
        if send.to == server and isinstance(send.message, AppendEntries) and flow is Flow.PROBE:
            return Flow.PROBE_SENT
    return flow


def with_flow(leader: ServerState, follower: int, flow: Flow, next_index: int) -> ServerState:
    """Return the leader's state with a new flow control state and next_index for one follower."""
    return replace(
        leader,
        next_index=with_item(leader.next_index, follower, next_index),
        flow=with_item(leader.flow, follower, flow),
    )


def count_within(entries: Entries, max_bytes: int) -> int:
    """Return how many leading entries fit into `max_bytes` of commands.

    The first entry always counts as fitting, because an oversized command could otherwise never be replicated.
    """
    if len(entries) < 2:
        return len(entries)
    sizes = accumulate(len(entry.command or b"") for entry in entries)
    return max(1, next((count for count, size in enumerate(sizes) if size > max_bytes), len(entries)))
