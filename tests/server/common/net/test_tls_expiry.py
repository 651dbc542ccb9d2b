"""Warnings and metrics announce the expiry of certificates."""

import ssl
from pathlib import Path

import pytest

from raftserver.common.net import certificate_expiry
from raftserver.common.net.certificate_expiry import EXPIRES_SOON, HAS_EXPIRED, ExpiryMonitor, choose_warning
from raftserver.common.net.certificates import Certificate, lacks_basic_constraints, read_certificates
from raftserver.common.net.metrics import expiry_metric
from raftserver.node.metrics import NodeCollector
from tests.server.certificates import DAY_S, Authority
from tests.server.common.net.tls_faults import SOON, Certificates, Date, Logs, Run, install
from tests.server.etcd.api_server import eventually, served
from tests.server.node.test_api import cluster_in


@pytest.fixture(autouse=True)
def date(monkeypatch: pytest.MonkeyPatch) -> Date:
    date = Date(SOON - 7200)
    monkeypatch.setattr(certificate_expiry, "time", lambda: date.now)
    monkeypatch.setattr(certificate_expiry, "CLOCK_CHECK_S", 0.01)
    return date


@pytest.mark.parametrize(
    ("lifetime_days", "remaining_days", "warning"),
    [(365, 31, None), (365, 30, EXPIRES_SOON), (3, 1, None), (3, 0.5, EXPIRES_SOON), (3, 0, HAS_EXPIRED)],
)
def test_when_the_warnings_begin(lifetime_days: int, remaining_days: float, warning: str | None) -> None:
    certificate = Certificate("file", "subject", 0, lifetime_days * DAY_S)
    assert choose_warning(certificate, certificate.expires_at - remaining_days * DAY_S) == warning


def test_the_warning_is_repeated_until_a_valid_renewal(
    certificates: Certificates, logs: Logs, date: Date, tmp_path: Path
) -> None:
    files = install(certificates["expiring"], tmp_path)
    monitor = ExpiryMonitor("peer", files.context(), files.context())
    files.cert.write_bytes(certificates["valid"].cert.read_bytes())  # without its key
    for remaining_s, count in ((7200, 1), (3601, 1), (3600, 2), (0, 2)):
        date.now = SOON - remaining_s
        monitor.check()
        assert len(logs.of(EXPIRES_SOON)) == count
    install(certificates["valid"], tmp_path)
    date.now += DAY_S
    monitor.check()
    assert len(logs.of(HAS_EXPIRED)) == 1


def test_authorities_in_both_files_are_announced(certificates: Certificates, logs: Logs) -> None:
    files = certificates["expiring intermediate"]
    authority = files.cert.with_name("expiring-intermediate-ca.crt")
    ExpiryMonitor("peer", files._replace(trusted_ca=authority).context()).check()
    assert {line["file"] for line in logs.of(EXPIRES_SOON)} == {str(files.cert), str(authority)}
    assert {line["subject"] for line in logs.of(EXPIRES_SOON)} == {"commonName=expiring-intermediate-ca"}


def test_equal_labels_give_one_sample() -> None:
    metric = expiry_metric("name", [Certificate("file", "subject", 0, end) for end in (2, 1, 3)])
    assert [sample.value for sample in metric.samples] == [1]


def test_an_idle_client_port_follows_its_files(
    certificates: Certificates, run: Run, logs: Logs, tmp_path: Path
) -> None:
    async def scenario() -> None:
        async with served(install(certificates["valid"], tmp_path)) as one:
            install(certificates["expiring"], tmp_path)
            await eventually(lambda: logs.of(EXPIRES_SOON))
            [metric] = [metric for metric in one.server._metrics.collect() if "expiry" in metric.name]
            assert min(sample.value for sample in metric.samples) == SOON

    run(scenario())


def test_a_library_node_announces_the_expiry(certificates: Certificates, run: Run, logs: Logs, tmp_path: Path) -> None:
    async def scenario() -> None:
        async with cluster_in(tmp_path, scheme="https") as cluster:
            await cluster.start("a", tls=certificates["expiring"])
            await eventually(lambda: logs.of(EXPIRES_SOON))
            [metric] = [metric for metric in NodeCollector(cluster["a"].status).collect() if "expiry" in metric.name]
            assert min(sample.value for sample in metric.samples) == SOON

    run(scenario())


def test_a_trusted_certificate_that_is_no_authority_is_announced(certificates: Certificates, logs: Logs) -> None:
    files = certificates["valid"]._replace(trusted_ca=certificates["expiring"].cert)
    ExpiryMonitor("peer", files.context()).check()
    assert [line["subject"] for line in logs.of(EXPIRES_SOON)] == ["commonName=expiring"]


@pytest.mark.parametrize("expires_at", [2_500_000_000, 2_600_000_000], ids=["before 2050", "after 2050"])
def test_a_host_name_that_is_not_utf_8_does_not_hide_the_dates(tmp_path: Path, expires_at: int) -> None:
    files = Authority(tmp_path).issue("odd", names="DER:30:04:82:02:e9:e9", not_before=1, not_after=expires_at)
    assert files.context().certificates[0] == (str(files.cert), "commonName=odd", 1, expires_at)


def test_keys_comments_and_malformed_certificates_are_skipped(certificates: Certificates, tmp_path: Path) -> None:
    files = certificates["expiring"]
    malformed = b"# caf\xe9\n-----BEGIN CERTIFICATE-----\nMAEw\n-----END CERTIFICATE-----\n"
    bundle = tmp_path / "bundle"
    bundle.write_bytes(files.key.read_bytes() + malformed + files.cert.read_bytes().replace(b"\n", b"\r\n"))
    assert [certificate.expires_at for certificate in read_certificates(bundle)] == [SOON]


def test_a_certificate_with_trust_settings_is_read(tmp_path: Path) -> None:
    authority = Authority(tmp_path, not_after=SOON)
    authority.openssl("x509", "-in", "ca.crt", "-addtrust", "clientAuth", "-out", "trusted.crt")
    assert [certificate.expires_at for certificate in read_certificates(tmp_path / "trusted.crt")] == [SOON]


def test_a_root_with_the_serial_number_zero_is_read_without_a_warning(tmp_path: Path) -> None:
    root = tmp_path / "root.crt"
    options = ["-subj", "/C=US/O=a/DC=b/CN=root", "-set_serial", "0", "-out", str(root)]
    Authority(tmp_path).openssl("req", "-x509", "-key", "ca.key", *options)
    [certificate] = read_certificates(root)
    assert certificate.subject == "countryName=US, organizationName=a, b, commonName=root"
    assert not lacks_basic_constraints(ssl.PEM_cert_to_DER_cert(root.read_text()))


def test_labels_are_printable() -> None:
    [sample] = expiry_metric("name", [Certificate("\udce9", "\r\x1b[2J", 0, 1)]).samples
    assert all(label.isprintable() for label in sample.labels.values())
