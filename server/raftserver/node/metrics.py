"""The status of a node as Prometheus metrics."""

from collections.abc import Callable, Iterator

from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, InfoMetricFamily, Metric
from prometheus_client.registry import Collector

from raftserver.common.net.metrics import expiry_metric
from raftserver.node.status import NodeStatus


class NodeCollector(Collector):
    """Exports a node's status to prometheus_client. Usage: `REGISTRY.register(NodeCollector(node.status))`."""

    def __init__(self, status: Callable[[], NodeStatus]) -> None:
        self._status = status

    def collect(self) -> Iterator[Metric]:
        """Yield the metrics. Their names begin with `raft_`."""
        status = self._status()
        for name, text, value in (
            ("raft_is_running", "Whether the node has not stopped.", not status.is_stopped),
            ("raft_is_leader", "Whether it is the leader.", status.role == "leader"),
            ("raft_is_ready", "Whether the node can serve requests.", status.is_ready),
            ("raft_is_diverged", "Whether a majority has another copy of the state.", status.is_diverged),
            ("raft_is_disputed", "Whether copies differ, and no majority has decided.", status.is_disputed),
            ("raft_has_warning", "Whether snapshots or state hashes fail, or entries must wait.", bool(status.warning)),
            ("raft_term", "The latest term that it knows.", status.term),
            ("raft_last_index", "The last entry of its log.", status.last_index),
            ("raft_commit_index", "The last entry that it knows to be committed.", status.commit_index),
            ("raft_applied_index", "The last entry that its state machine has.", status.applied_index),
            ("raft_pending_commands", "Its commands that wait for their result.", status.pending_commands),
        ):
            yield GaugeMetricFamily(name, text, int(value))
        yield InfoMetricFamily("raft_rules", "The rules that it runs.", {"name": status.rules})
        yield CounterMetricFamily("raft_leader_changes", "The new leaders since its start.", status.leader_changes)
        yield expiry_metric("raft_certificate_expiry_timestamp_seconds", status.certificates)
        yield CounterMetricFamily(
            "raft_throttled_seconds", "Time that writes waited for a learner.", status.throttled_s
        )
        reachable = GaugeMetricFamily("raft_peer_is_reachable", "Whether it reaches a member.", labels=["peer", "id"])
        lag = GaugeMetricFamily(
            "raft_peer_lag_entries", "At the leader: the entries that a member lacks.", labels=["peer", "id"]
        )
        differs = GaugeMetricFamily("raft_peer_differs", "Whether a member has another copy.", labels=["peer", "id"])
        for peer in status.peers:
            labels = [peer.name, f"{peer.id:x}"]
            differs.add_metric(labels, int(peer.differs))
            reachable.add_metric(labels, int(peer.is_reachable))
            if peer.lag is not None:
                lag.add_metric(labels, peer.lag)
        yield from (reachable, lag, differs)
