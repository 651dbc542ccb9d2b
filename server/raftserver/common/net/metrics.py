"""The metric of certificate expiry. It is kept apart so that a node without metrics never imports prometheus_client."""

from collections.abc import Iterable
from math import inf

from prometheus_client.metrics_core import GaugeMetricFamily

from raftimpl.escapes import escape_unprintable
from raftserver.common.net.certificates import Certificate


def expiry_metric(name: str, certificates: Iterable[Certificate]) -> GaugeMetricFamily:
    """Return a gauge with the earliest expiry for each file and subject, because Prometheus refuses repeated labels."""
    earliest: dict[tuple[str, str], float] = {}
    for certificate in certificates:
        labels = (escape_unprintable(certificate.file), escape_unprintable(certificate.subject))
        earliest[labels] = min(certificate.expires_at, earliest.get(labels, inf))
    metric = GaugeMetricFamily(name, "When a certificate or an authority in use expires.", labels=["file", "subject"])
    for labels, expires_at in earliest.items():
        metric.add_metric(labels, expires_at)
    return metric
