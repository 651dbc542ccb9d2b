"""The server's Prometheus metrics, which use etcd's names where the meaning is the same.

A Raft statistic passes through four files on its way to Prometheus. To add a statistic, add a line to each file:

1. `node/driver/driver.py` counts it, and `Node.status` returns it.
2. `server/node_backend.py` copies it, in `measurements`.
3. `etcd/backend_interface.py` declares it, as a field of `Measurements`.
4. This file gives it a name and a help text.
"""

from collections.abc import Iterator, Sequence

from prometheus_client import ProcessCollector
from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from raftserver.common.net.certificate_expiry import ExpiryMonitor
from raftserver.common.net.log_queue import count_lost_lines
from raftserver.common.net.metrics import expiry_metric
from raftserver.etcd.api_methods import ApiMethod, CallKind
from raftserver.etcd.backend_interface import Backend
from raftserver.etcd.services.cluster_and_maintenance import ETCD_VERSION
from raftserver.etcd.watch.service import WatchService
from raftserver.etcd.wire.connections import Connections

METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8"

CODE_NAMES = (
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
)
"""gRPC's codes by number, as etcd names them in its metrics."""


class Metrics(Collector):
    """The metrics of one server, collected on each request."""

    def __init__(
        self,
        backend: Backend,
        methods: Sequence[ApiMethod],
        connections: Connections,
        watch: WatchService,
        expiry: ExpiryMonitor,
    ) -> None:
        self._streams = watch.streams
        self._backend = backend
        self._methods = methods
        self._connections = connections
        self._expiry = expiry
        self._process = ProcessCollector(registry=None)

    def collect(self) -> Iterator[Metric]:
        backend = self._backend
        counts = self._backend.measurements()
        store = self._backend.store
        leader = backend.leader
        connections = self._connections
        slow_watches = sum(stream.slow_watch_count for stream in self._streams)
        for name, text, value in (
            ("etcd_server_has_leader", "Whether a leader is known.", int(leader != 0)),
            ("etcd_server_is_leader", "Whether this server is the leader.", int(leader == backend.member_id)),
            ("etcd_server_proposals_committed_total", "Entries that are committed.", counts.proposals_committed),
            ("etcd_server_proposals_applied_total", "Entries that are applied.", counts.proposals_applied),
            ("etcd_server_proposals_pending", "Proposals that wait for an answer.", counts.proposals_pending),
            ("etcd_mvcc_db_total_size_in_bytes", "Size of the server's files.", store.size),
            ("etcd_debugging_mvcc_current_revision", "The store's revision.", store.revision),
            ("etcd_debugging_mvcc_compact_revision", "The store's compacted revision.", store.compact_revision),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the store.", store.size),
            ("etcd_debugging_mvcc_watch_stream_total", "Streams of watches.", len(self._streams)),
            ("etcd_debugging_mvcc_watcher_total", "Watches.", sum(stream.watch_count for stream in self._streams)),
            ("etcd_debugging_mvcc_slow_watcher_total", "Watches that are behind.", slow_watches),
            ("etcd_server_is_learner", "Whether this server does not vote.", int(backend.is_learner)),
            ("etcd_server_quota_backend_bytes", "Size that raises the alarm NOSPACE.", backend.quota_bytes),
            ("raftproof_server_is_diverged", "Whether a majority has other data.", int(backend.diverged.is_set())),
            (
                "raftproof_server_is_disputed",
                "Whether data differs, and no majority decides.",
                int(backend.is_disputed),
            ),
            ("raftproof_server_differing_members", "Members with other data.", len(counts.differing_members)),
            ("raftproof_client_connections", "Connections of clients that are open.", len(connections)),
        ):
            yield GaugeMetricFamily(name, text, value)
        for name, text, value in (
            ("etcd_server_leader_changes_seen", "How often the leader changed.", counts.leader_changes),
            ("etcd_server_proposals_failed", "Proposals without an answer.", counts.proposals_failed),
            ("raftproof_log_lines_lost", "Log lines that stderr did not accept.", count_lost_lines()),
            (
                "raftproof_client_connections_refused",
                "Connections that were refused because there were too many.",
                connections.refused,
            ),
        ):
            yield CounterMetricFamily(name, text, value)
        yield CounterMetricFamily(
            "raftproof_server_throttled_seconds", "Time that writes waited for a learner.", counts.throttled_s
        )
        yield from counts.fsyncs.collect()
        versions = GaugeMetricFamily("etcd_server_version", "Which version this is.", labels=["server_version"])
        versions.add_metric([ETCD_VERSION], 1)
        yield versions
        rules = GaugeMetricFamily("raftproof_server_rules", "Which rules the server runs.", labels=["name"])
        rules.add_metric([counts.rules], 1)
        yield rules
        certificates = (*self._expiry.certificates, *counts.peer_certificates)
        yield expiry_metric("raftproof_certificate_expiry_timestamp_seconds", certificates)
        yield self._exceeded_budgets()
        yield from self._calls()
        yield from self._process.collect()

    def _exceeded_budgets(self) -> Metric:
        exceeded = CounterMetricFamily(
            "raftproof_client_budget_exceeded",
            "Calls and connections that the server has ended because the client exceeded a budget.",
            labels=["budget"],
        )
        for budget, times in self._connections.budgets.exceeded.items():
            exceeded.add_metric([budget], times)
        return exceeded

    def _calls(self) -> Iterator[Metric]:
        labels = ["grpc_type", "grpc_service", "grpc_method"]
        started = CounterMetricFamily("grpc_server_started", "Calls over gRPC and as JSON.", labels=labels)
        ended = CounterMetricFamily("grpc_server_handled", "Calls that have ended.", labels=[*labels, "grpc_code"])
        for method in self._methods:
            names = [method.kind.value, method.service, method.name]
            started.add_metric(names, method.started)
            for code, count in sorted(method.ended.items()):
                ended.add_metric([*names, CODE_NAMES[code]], count)
        requests = CounterMetricFamily("etcd_server_client_requests", "Calls of clients.", labels=["type"])
        for kind, is_unary in (("unary", True), ("stream", False)):
            methods = [method for method in self._methods if (method.kind is CallKind.UNARY) == is_unary]
            requests.add_metric([kind], sum(method.started for method in methods))
        yield from (started, ended, requests)
