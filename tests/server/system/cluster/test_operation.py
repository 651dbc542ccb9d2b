"""Operation as for Kubernetes: etcd's options, probes, renewed certificates, compaction and the quota."""

import asyncio
import re
import shutil
import socket
import ssl
import subprocess
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import grpc
import pytest

from raftserver.cli.main import main
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.server import process
from raftserver.etcd.server.auto_compaction import Retention, compact_regularly
from raftserver.etcd.server.config.etcd_options import UNSUPPORTED, WITHOUT_EFFECT, lookup
from raftserver.etcd.server.config.options import ServerConfiguration, ServerOptions
from raftserver.etcd.store import errors
from raftserver.etcd.store.requests import Alarm, DeleteRange, LeaseGrant, Put, Txn
from raftserver.launcher import launch
from raftserver.torture.processes.ports import free_ports
from tests.server.certificates import Authority
from tests.server.node.driver.cluster import in_virtual_time, nodes
from tests.server.node.replicas import from_snapshot, new_replica
from tests.server.node.transport.test_tls import certificates
from tests.server.system.cluster.processes import GatewayError, Running, encoded, running
from tests.support import toolchains

__all__ = ["certificates"]

KUBEADM = """
--advertise-client-urls=https://127.0.0.1:{client} --cert-file={pki}/node.crt --client-cert-auth=true
--data-dir={data} --experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s
--feature-gates=InitialCorruptCheck=true --initial-advertise-peer-urls=https://127.0.0.1:{peer}
--initial-cluster={cluster} --key-file={pki}/node.key --listen-client-urls=https://127.0.0.1:{client}
--listen-metrics-urls=http://127.0.0.1:{metrics} --listen-peer-urls=https://127.0.0.1:{peer} --name={name}
--peer-cert-file={pki}/node.crt --peer-client-cert-auth=true --peer-key-file={pki}/node.key
--peer-trusted-ca-file={pki}/ca.crt --snapshot-count=10000 --trusted-ca-file={pki}/ca.crt
--watch-progress-notify-interval=5s
"""

CONFIG_FILE = """
name: from-file
wal-dir:
proxy: 'off'
log-outputs: [stderr]
auto-compaction-retention: "1"
listen-client-urls: https://localhost:2379
client-transport-security:
  cert-file: {0}
  key-file: {0}
  auto-tls: false
peer-transport-security:
  cert-file:
"""


def get(url: str, data: bytes | None = None) -> tuple[int, str]:
    try:
        response = urlopen(url, data)
    except HTTPError as error:
        response = error
    with response:
        return response.status, response.read().decode()


def test_options_come_from_arguments_variables_and_etcds_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[ServerConfiguration] = []
    monkeypatch.setattr(process, "run", seen.append)
    for name, value in (("NAME", "from-variable"), ("SNAPSHOT_COUNT", "7"), ("COLOUR", "red")):
        monkeypatch.setenv(f"ETCD_{name}", value)
    (tmp_path / "file").write_text(CONFIG_FILE.format(tmp_path / "file"))
    main(["serve", "--pre-vote=false", "--snapshot-count", "9", "--logger", "zap", "--auto-compaction-retention=1m30s"])
    main(["serve", "--config-file", str(tmp_path / "file"), "--no-strict-reconfig-check", "--pre-vote"])
    first, second = seen
    assert (first.me.name, first.options.pre_vote, first.options.snapshot_count) == ("from-variable", False, 9)
    assert list(first.warnings()) == [
        "the variable ETCD_COLOUR is ignored: there is no such option",
        "--logger has no effect: logs are JSON on stderr",
    ]
    assert (second.me.name, second.options.pre_vote, second.options.strict_reconfig_check) == ("from-file", True, False)
    assert (second.client_tls.cert, second.peer_tls) == (tmp_path / "file", None)
    assert (first.retention.seconds, second.retention.seconds) == (90, 3600)


@pytest.mark.external
def test_every_option_of_etcd_is_known() -> None:
    usage = subprocess.run([toolchains.etcd(), "--help"], capture_output=True, text=True, check=False)
    names = set(re.findall(r"(?m)^ +--(?:experimental-)?([\w-]+)", usage.stdout + usage.stderr))
    assert len(names) > 80
    others = names - set(ServerOptions.__struct_encode_fields__)
    assert not [name for name in others if lookup(WITHOUT_EFFECT | UNSUPPORTED, name) is None]


@pytest.mark.slow
def test_kubeadms_options_probes_and_renewed_certificates(certificates: Path, tmp_path: Path) -> None:
    pki = shutil.copytree(certificates, tmp_path / "pki")
    ports = free_ports(6)
    files = Authority(pki).issue("node", "IP:127.0.0.1,DNS:first")
    context = files.load(ssl.PROTOCOL_TLS_CLIENT)
    metrics = f"http://127.0.0.1:{ports[2]}"
    members = f"a=https://127.0.0.1:{ports[1]},b=https://127.0.0.1:{ports[4]}"
    cluster = Running([])

    def start(name: str, *own: int) -> None:
        named = dict(zip(("client", "peer", "metrics"), own, strict=True))
        options = KUBEADM.format(name=name, cluster=members, pki=pki, data=tmp_path / name, **named)
        cluster.servers.append(launch(name, "", tmp_path / f"{name}.log", tuple(options.split())))
        cluster.wait_for_log(-1, "serving")

    def name_at(port: int) -> str:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", port)), server_hostname="127.0.0.1") as secure:
            return dict(secure.getpeercert()["subjectAltName"])["DNS"]

    try:
        start("a", *ports[:3])
        assert get(f"{metrics}/livez?verbose") == (200, "[+]serializable_read ok\nok\n")
        assert get(f"{metrics}/readyz")[0] == 503, "one of two servers has no quorum"
        assert get(f"{metrics}/readyz?exclude=linearizable_read") == (200, "ok\n")
        assert get(f"{metrics}/health?exclude=NOSPACE&serializable=true")[0] == 200
        assert "etcd_debugging_mvcc_watcher_total 0" in get(f"{metrics}/metrics")[1]
        assert get(f"{metrics}/metrics")[1].count("certificate_expiry_timestamp_seconds{") == 2, (
            "both ports share files"
        )
        assert get(f"{metrics}/v3/kv/range", b'{"key": "YQ=="}')[0] == 404
        files.cert.write_text("broken")
        assert set(map(name_at, ports[:2])) == {"first"}
        cluster.wait_for_log(0, "the old ones stay in use")
        Authority(pki).issue("node", "IP:127.0.0.1,DNS:second")
        assert set(map(name_at, ports[:2])) == {"second"}
        start("b", *ports[3:])
        assert any(get(f"{metrics}/readyz")[0] == 200 for _ in range(100))
        assert cluster.servers[0].log.read_text().count("loaded renewed") == 3, "two listeners and the dialer"
    finally:
        for number in range(len(cluster.servers)):
            cluster.kill(number)


@pytest.mark.slow
def test_the_quota_stops_puts_everywhere_until_the_alarm_is_disarmed(tmp_path: Path) -> None:
    with running(tmp_path, 2, ["--quota-backend-bytes", "5000"]) as cluster:
        one = cluster.client(0)
        other = cluster.client(1)
        one.put("a", "x" * 3000)
        for client, value in ((one, "x" * 3000), (other, "small")):
            with pytest.raises(GatewayError, match="mvcc: database space exceeded"):
                client.put("b", value)
        assert other.all_keys() == {"a": "x" * 3000}
        assert (get(f"{one.url}/health")[0], "NOSPACE" in one.status()["errors"][0]) == (503, True)
        revision = other.call("kv/deleterange", {"key": encoded("a")})["header"]["revision"]
        other.call("kv/compaction", {"revision": revision})
        [alarm] = other.call("maintenance/alarm", {})["alarms"]
        one.call("maintenance/alarm", {"action": "DEACTIVATE", **alarm})
        one.put("b", "x" * 3000)
        with grpc.insecure_channel(one.url.removeprefix("http://")) as channel:
            assert channel.unary_unary("/grpc.health.v1.Health/Check")(b"") == b"\x08\x01"


@pytest.mark.slow
def test_the_limits_of_requests_are_options(tmp_path: Path) -> None:
    def puts(count: int) -> bytes:
        return rpc.TxnRequest(
            success=[{"request_put": {"key": b"%d" % n, "value": b"x"}} for n in range(count)]
        ).SerializeToString()

    options = ["--max-request-bytes=33554432", "--max-txn-ops=4000"]
    with running(tmp_path, 2, options) as cluster:
        cluster.wait_for_log(0, "--max-request-bytes is reduced to its maximum, 10485760")
        cluster.client(0).put("json", "x" * 5_000_000)
        with grpc.insecure_channel(cluster.client(1).url.removeprefix("http://")) as channel:
            put, txn = (channel.unary_unary(f"/etcdserverpb.KV/{name}") for name in ("Put", "Txn"))
            put(rpc.PutRequest(key=b"grpc", value=bytes(10_485_000)).SerializeToString())
            with pytest.raises(grpc.RpcError, match="request is too large"):
                put(rpc.PutRequest(key=b"grpc", value=bytes(10_486_000)).SerializeToString())
            txn(puts(4000))
            with pytest.raises(grpc.RpcError, match="too many operations"):
                txn(puts(4001))
        assert len(cluster.client(0).all_keys()) == 4002


@pytest.mark.parametrize("write", [Put(b"a"), LeaseGrant(1, 5), Txn(failure=(Txn(success=(Put(b"a"),)),))])
def test_an_alarm_survives_a_snapshot(write: Any) -> None:
    replica = new_replica()
    replica.machine.store.apply(Alarm(2**64 - 1, is_active=True))
    store = from_snapshot(replica.to_snapshot()).machine.store
    with pytest.raises(errors.RequestError, match="space exceeded"):
        store.apply(write)
    store.apply(Txn(success=(DeleteRange(b"a"),)))
    assert store.hash() != 0


@pytest.mark.parametrize(("retention", "most"), [(Retention(seconds=10), 13), (Retention(revisions=10), 41)])
def test_automatic_compaction_keeps_the_retained_history_and_little_more(
    retention: Retention, most: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftserver.etcd.server.auto_compaction.MAX_INTERVAL_S", 30)

    @in_virtual_time
    async def scenario() -> None:
        async with nodes(1) as world:
            leader = await world.leader()
            compactor = asyncio.create_task(compact_regularly(leader.backend.node, retention))
            store = leader.replica.machine.store
            for _ in range(55):
                await asyncio.sleep(1)
                await leader.write(Put(b"a"))
                assert min(store.revision, 10) <= store.revision - store.compact_revision <= most + 2
            compactor.cancel()

    scenario()
