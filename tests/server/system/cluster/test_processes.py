"""Clusters of real server processes."""

import json
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from raftserver.cli.main import main
from raftserver.torture.processes.ports import free_ports
from tests.server.system.cluster.processes import GatewayError, encoded, running
from tests.support.sizes import sized


@pytest.mark.slow
def test_a_write_through_any_server_is_read_from_every_server(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        for writer in range(3):
            cluster.client(writer).put("name", f"by {writer}")
            assert [cluster.client(reader).get("name") for reader in range(3)] == [f"by {writer}"] * 3


@pytest.mark.slow
def test_concurrent_writes_have_one_order(tmp_path: Path) -> None:
    with running(tmp_path) as cluster, ThreadPoolExecutor() as threads:
        for _ in range(10):
            names = ("John", "Joe")
            revisions = list(threads.map(lambda at, name: cluster.client(at).put("name", name), (0, 1), names))
            last = names[revisions.index(max(revisions))]
            assert abs(revisions[0] - revisions[1]) == 1
            assert [cluster.client(reader).get("name") for reader in range(3)] == [last] * 3


@pytest.mark.slow
def test_killing_the_leader_loses_no_write_and_writes_continue(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        leader = cluster.leader()
        other = (leader + 1) % 3
        written = {f"key-{number}": str(number) for number in range(50)}
        for number, (key, value) in enumerate(written.items()):
            cluster.client(number % 3).put(key, value)
        cluster.kill(leader)
        began = time.monotonic()
        cluster.client(other).put("after", "x")
        seconds = time.monotonic() - began
        assert cluster.client(other).all_keys() == {**written, "after": "x"}
        cluster.restart(leader)
        cluster.wait_until_ready()
        assert cluster.client(leader).all_keys() == {**written, "after": "x"}
        print(f"writes went on after {seconds:.2f} s")  # how soon is measured by benchmarks.cluster


@pytest.mark.slow
def test_without_a_quorum_writes_fail_and_serializable_reads_succeed(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        cluster.client(0).put("name", "kept")
        assert cluster.client(0).get("name") == "kept"
        cluster.kill(1)
        cluster.kill(2)
        client = cluster.client(0)
        with ThreadPoolExecutor() as threads:
            refused = [threads.submit(client.put, "name", "lost"), threads.submit(client.get, "name")]
        for error in (each.exception() for each in refused):
            assert isinstance(error, GatewayError)
            assert (error.error, error.code) == ("etcdserver: request timed out", 14)
        assert client.get("name", serializable=True) == "kept"
        assert client.status()["errors"] == ["etcdserver: no leader"]
        cluster.restart(1)
        client.put("name", "again")
        assert client.get("name") == "again"


@pytest.mark.slow
def test_a_stopping_leader_transfers_leadership_and_exits_with_0(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        leader = cluster.leader()
        cluster.client(leader).put("name", "x")
        assert cluster.terminate(leader) == 0
        said = [record["msg"] for record in cluster.logs(leader) if record["msg"] != "status"]
        assert said[-3:] == ["stopping", "the node stops, as requested", "stopped"]
        assert cluster.client((leader + 1) % 3).get("name") == "x"


@pytest.mark.slow
def test_a_directory_in_use_or_of_another_server_is_refused(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    with running(tmp_path, servers=1) as cluster:
        assert main(["serve", *cluster.servers[0].options]) == 2
        assert "is in use by process" in last_message(capfd)
        cluster.terminate(0)
        options = [option if option != "s0" else "s1" for option in cluster.servers[0].options]
        assert main(["serve", *options, "--initial-cluster", ""]) == 2
        assert "belongs to server s0, not s1" in capfd.readouterr().err


@pytest.mark.slow
def test_one_server_that_distrusts_the_others_does_not_stop_them(tmp_path: Path) -> None:
    """Two of three servers have new data directories. They bootstrap another cluster, which the third one refuses."""
    with running(tmp_path) as cluster:
        cluster.client(0).put("name", "x")
        for server in range(3):
            cluster.terminate(server)
        for server in range(2):
            shutil.rmtree(tmp_path / cluster.servers[server].name)
            cluster.restart(server)
        cluster.client(cluster.leader()).put("name", "y")
        cluster.restart(2)
        cluster.wait_for_log(2, "but to another one with the same names")
        time.sleep(3)
        cluster.client(0).put("name", "z")
        assert cluster.client(1).get("name") == "z"


@pytest.mark.slow
@pytest.mark.parametrize("directory", sized(["new"], plus=["older"]))
def test_a_server_with_lost_state_stops(tmp_path: Path, directory: str) -> None:
    with running(tmp_path) as cluster:
        cluster.client(0).put("name", "x")
        data = tmp_path / cluster.servers[1].name
        copy = tmp_path / "copy"
        cluster.terminate(1)
        if directory == "older":
            shutil.copytree(data, copy)
            cluster.restart(1)
            cluster.wait_until_ready()
            cluster.client(1).put("name", "y")
            cluster.terminate(1)
        data.rename(tmp_path / "kept")
        if directory == "older":
            shutil.copytree(copy, data)
        for _ in range(2):
            cluster.restart(1)
            assert cluster.exit_code(1) == 2
            reason = (
                "s1 has already been bootstrapped" if directory == "new" else "has seen s1 with another data directory"
            )
            assert reason in str(cluster.logs(1)[-1]["msg"])
        shutil.rmtree(data, ignore_errors=True)
        (tmp_path / "kept").rename(data)
        cluster.restart(1)
        cluster.wait_until_ready()
        cluster.client(1).put("name", "z")


@pytest.mark.slow
def test_the_error_for_a_used_port_contains_its_option(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    with running(tmp_path, servers=1) as cluster:
        url = cluster.servers[0].client_url
        assert main(["serve", "--data-dir", str(tmp_path / "other"), "--listen-peer-urls", url]) == 2
        said = last_message(capfd)
        assert "address already in use" in said
        assert said.startswith(f"cannot listen on --listen-peer-urls {url}: ")


def test_the_error_for_an_unwritable_trace_contains_its_path(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    [port] = free_ports(1)
    serve = ["serve", "--data-dir", str(tmp_path / "s0"), "--listen-peer-urls", f"http://127.0.0.1:{port}"]
    assert main([*serve, "--trace", str(tmp_path / "nowhere" / "trace")]) == 2
    assert last_message(capfd) == f"cannot write --trace {tmp_path}/nowhere/trace: No such file or directory"
    (tmp_path / "notes").write_text("a line\na line without an end")
    assert main([*serve, "--trace", str(tmp_path / "notes")]) == 2
    assert last_message(capfd).startswith(f"invalid --trace {tmp_path}/notes: expected a trace or a new file: ")
    assert (tmp_path / "notes").read_text() == "a line\na line without an end"


def test_the_error_for_an_impossible_directory_contains_its_name(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["cluster", "--data-dir", "/dev/null/x"]) == 2
    assert capsys.readouterr().err == "raftserver: --data-dir: cannot write to /dev/null/x: Not a directory\n"


def last_message(capfd: pytest.CaptureFixture[str]) -> str:
    line = capfd.readouterr().err.splitlines()[-1]
    return str(json.loads(line)["msg"])


BAD_OPTIONS: list[tuple[list[str], str]] = [
    (["--name", "a,b"], "expected name=http://host:port"),
    (["--heartbeat-interval", "0"], "invalid --heartbeat-interval 0: expected at least 1"),
    (["--log-level", "loud"], "invalid --log-level 'loud': expected one of"),
    (["--config-file", "/nowhere.yaml"], "/nowhere.yaml"),
    (["--client-cert-auth"], "TLS requires both --cert-file and --key-file"),
    (["--listen-client-urls", "http://127.0.0.1:99999"], "--listen-client-urls"),
    (["--listen-peer-urls", "http://a..b:1"], "invalid --listen-peer-urls 'http://a..b:1': expected an IP address"),
    (["--listen-peer-urls", "https://127.0.0.1:1"], "requires --peer-cert-file"),
    (["--initial-cluster", "other=http://127.0.0.1:1"], "expected a server in --initial-cluster"),
    (["--initial-cluster-state", "old"], "invalid --initial-cluster-state 'old': expected new or existing"),
    (["--colour", "1"], "unknown option '--colour'"),
]


@pytest.mark.parametrize(("options", "text"), BAD_OPTIONS, ids=lambda value: str(value)[:40])
def test_invalid_options_are_named(
    options: list[str], text: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["serve", "--data-dir", str(tmp_path / "data"), *options]) == 2
    [line] = capsys.readouterr().err.splitlines()
    assert line.startswith("raftserver: ")
    assert text in line


@pytest.mark.slow
def test_a_cluster_is_restored_from_a_backup(tmp_path: Path) -> None:
    """Revisions, leases and writes continue as in the backup. A server of the old cluster is refused."""
    backup = tmp_path / "backup.db"
    old = tmp_path / "old"
    new = tmp_path / "new"
    with running(old) as cluster:
        client = cluster.client(0)
        client.call("lease/grant", {"ID": 7, "TTL": 1000})
        client.call("kv/put", {"key": encoded("leased"), "value": encoded("x"), "lease": 7})
        revisions = [client.put("name", value) for value in ("a", "b", "c")]
        everything = {"key": encoded("\0"), "range_end": encoded("\0")}
        before = client.call("kv/range", everything)
        backup.write_bytes(cluster.client(1).snapshot())
        client.put("name", "after the backup")
    initial = ",".join(f"s{number}=http://127.0.0.1:{number + 1}" for number in range(3))
    for name in ("s0", "s1", "s2"):
        options = ["--name", name, "--data-dir", str(new / name), "--initial-cluster", initial]
        assert main(["snapshot", "restore", str(backup), *options, "--bump-revision", "0"]) == 0
    (new / "s2").rename(tmp_path / "restored")
    (old / "s2").rename(new / "s2")
    with running(new, absent=1) as cluster:
        cluster.restart(2)
        for server in (0, 2):
            cluster.wait_for_log(server, "the same backup or all be new; all restores need the same --bump-revision")
        cluster.kill(2)
        shutil.rmtree(new / "s2")
        (tmp_path / "restored").rename(new / "s2")
        cluster.restart(2)
        cluster.wait_until_ready()
        client = cluster.client(2)
        after = client.call("kv/range", everything)
        assert after["kvs"] == before["kvs"]
        assert after["header"]["revision"] == before["header"]["revision"]
        assert client.call("kv/range", {"key": encoded("name"), "revision": revisions[0]})["kvs"][0]["version"] == "1"
        lease = client.call("lease/timetolive", {"ID": 7, "keys": True})
        assert (lease["grantedTTL"], lease["keys"]) == ("1000", [encoded("leased")])
        assert client.put("name", "d") == revisions[-1] + 1
