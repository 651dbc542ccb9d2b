"""Rolling upgrades from the previous release, whose code comes from the repository's history."""

import json
import os
import re
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count, cycle
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from raftserver import launcher as local_cluster
from raftserver.cli.main import main
from raftserver.common.net.tls import TlsFiles
from raftserver.node.storage.layout import DISPUTED, DIVERGED
from tests.conftest import ROOT
from tests.server.certificates import Authority
from tests.server.system.cluster.processes import MAX_WAIT_S, GatewayError, Running, running
from tests.server.system.library.programs import PATIENT, Process, answer, starting
from tests.support.sizes import sized

PREVIOUS_RELEASE = "c58aaeb4"
"""Version 0.4.0, from which a cluster can upgrade node by node. It applied a retry again if it had forgotten the id."""

COMPARISON_S = 3
"""How long each mix of versions takes writes. Nodes compare their checksums about once per second."""

SMALL_LOG = f"{PATIENT}; n.Limits.__new__.__defaults__ = n.Limits(snapshot_entries=10, catch_up_entries=2)"
"""A prelude for programs of the library, after which their nodes take snapshots often."""


@contextmanager
def unused_url() -> Iterator[str]:
    """Yield the URL of a port that refuses connections, and that no other program can take meanwhile."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield local_cluster.local_url(reserved.getsockname()[1])


def metrics_of(cluster: Running, server: int) -> str:
    with urlopen(f"{cluster.servers[server].client_url}/metrics") as response:
        return response.read().decode()


def extract_commit(commit: str, directory: Path) -> str:
    """Write the code of a commit to a directory, and return the PYTHONPATH that selects it."""
    packages = ("spec", "impl", "checker", "server")
    archive = directory / "code.tar"
    command = ["git", "-C", ROOT, "archive", "--output", archive, commit, *packages]
    if not shutil.which("git") or subprocess.run(command, capture_output=True, check=False).returncode:
        pytest.skip(f"this copy of the repository does not have the commit {commit}")
    subprocess.run(["tar", "-xf", archive], cwd=directory, check=True)
    with (directory / "impl/raftimpl/__init__.py").open("a") as package_file:  # for `runs_old_code`
        package_file.write("import os; open(f'{__path__[0]}/imported-by-{os.getpid()}', 'w').close()\n")
    return os.pathsep.join(str(directory / package) for package in packages)


def runs_old_code(pid: int, directory: Path) -> bool:
    return (directory / f"impl/raftimpl/imported-by-{pid}").exists()


def with_peer_tls(files: TlsFiles) -> Callable[..., dict[str, str]]:
    """Return a replacement for `server_options`, whose servers require certificates from each other."""
    plain_options = local_cluster.server_options

    def server_options(*arguments: Any) -> dict[str, str]:
        options = dict(plain_options(*arguments))
        for name in options:
            if "peer" in name or name == "initial-cluster":
                options[name] = options[name].replace("http://", "https://")
        names = ("peer-cert-file", "peer-key-file", "peer-trusted-ca-file")
        return options | dict(zip(names, map(str, files), strict=True))

    return server_options


@contextmanager
def running_commit(commit: str, directory: Path, peer_tls: TlsFiles | None = None) -> Iterator[Running]:
    """Run three servers of a commit. A server that is restarted has the current code."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", extract_commit(commit, directory))
        options = ["--snapshot-count", "20"]
        if peer_tls:
            patch.setattr(local_cluster, "server_options", with_peer_tls(peer_tls))
        with running(directory, options=options) as cluster:
            patch.undo()
            cluster.wait_for_log(0, '"serving"')
            assert runs_old_code(cluster.servers[0].process.pid, directory)
            yield cluster


class Writer[Name]:
    """Writes distinct numbers in the background. `write` takes a node and a number, and returns True on success."""

    def __init__(self, write: Callable[[Name, int], bool]) -> None:
        self.acknowledged: set[int] = set()
        self._write = write
        self._numbers = count()

    @contextmanager
    def writing_to(self, nodes: Sequence[Name]) -> Iterator[None]:
        stop = threading.Event()
        with ThreadPoolExecutor(1) as thread:
            writing = thread.submit(self._write_until, stop, nodes)
            try:
                yield
            finally:
                stop.set()
                writing.result()

    def _write_until(self, stop: threading.Event, nodes: Sequence[Name]) -> None:
        turns = cycle(nodes)
        while not stop.wait(0.02):
            number = next(self._numbers)
            if self._write(next(turns), number):
                self.acknowledged.add(number)

    def wait_for_writes(self) -> None:
        """Wait for enough further writes that the nodes take a snapshot."""
        goal = len(self.acknowledged) + 30
        deadline = time.monotonic() + MAX_WAIT_S
        while len(self.acknowledged) < goal:
            assert time.monotonic() < deadline, "the cluster has stopped accepting writes"
            time.sleep(0.05)

    def write_until_compared(self, nodes: Sequence[Name]) -> None:
        with self.writing_to(nodes):
            self.wait_for_writes()
            time.sleep(COMPARISON_S)


def alarms_in(directory: Path) -> list[Path]:
    return [*directory.rglob(DIVERGED), *directory.rglob(DISPUTED)]


@pytest.mark.slow
@pytest.mark.parametrize("leader_first", sized([True], plus=[False]))
def test_a_rolling_upgrade_keeps_serving(tmp_path: Path, leader_first: bool) -> None:
    def put(server: int, number: int) -> bool:
        try:
            cluster.client(server).put(str(number), "x")
        except GatewayError:  # a change of the leader may lose a request
            return False
        return True

    writer = Writer(put)
    peer_tls = Authority(tmp_path).issue("peer")
    with running_commit(PREVIOUS_RELEASE, tmp_path, peer_tls) as cluster, unused_url() as learner_url:
        writer.write_until_compared(range(3))
        lease = {"ID": cluster.client(0).call("lease/grant", {"TTL": 10_000})["ID"]}
        cluster_id = cluster.client(0).status()["header"]["cluster_id"]
        cluster.client(0).call("cluster/member/add", {"peerURLs": [learner_url]})
        backed_up = cluster.client(0).all_keys()
        (tmp_path / "backup.db").write_bytes(cluster.client(0).snapshot())
        leader = cluster.leader()
        for server in sorted(range(3), key=leader.__eq__, reverse=leader_first):
            last_key = str(max(writer.acknowledged))
            assert cluster.client(server).get(last_key) == "x"
            with writer.writing_to(sorted({0, 1, 2} - {server})):
                assert cluster.terminate(server) == 0
                writer.wait_for_writes()
                cluster.servers[server].log.unlink()
                cluster.restart(server)
                cluster.wait_for_log(server, '"serving"')
                assert cluster.client(server).get(last_key, serializable=True) == "x"
            assert not runs_old_code(cluster.servers[server].process.pid, tmp_path)
            writer.write_until_compared(range(3))
            assert not alarms_in(tmp_path)
            for reader in range(3):
                assert put(reader, -1)
                assert int(cluster.client(reader).call("lease/timetolive", lease)["TTL"]) > 0
                assert set(map(int, cluster.client(reader).all_keys())) >= writer.acknowledged
        assert {cluster.client(server).status()["header"]["cluster_id"] for server in range(3)} == {cluster_id}
        for server in range(3):
            assert "raftproof_server_differing_members 0" in metrics_of(cluster, server)
        members = cluster.client(0).call("cluster/member/list", {})["members"]
        assert sorted(member.get("isLearner", False) for member in members) == [False, False, False, True]
    restored = tmp_path / "restored"
    assert main(["snapshot", "restore", str(tmp_path / "backup.db"), "--data-dir", str(restored / "s0")]) == 0
    with running(restored, servers=1) as cluster:
        assert cluster.client(0).all_keys() == backed_up


@pytest.mark.slow
def test_a_rolling_upgrade_of_the_sqlite_example_keeps_serving(tmp_path: Path) -> None:
    def insert(name: str, number: int) -> bool:
        assert answer(nodes[name], f"insert into t values ({number})") == "[]"
        return True

    writer = Writer(insert)
    old_path = extract_commit(PREVIOUS_RELEASE, tmp_path)
    example = "examples/replicated_sqlite.py"
    old = subprocess.check_output(["git", "-C", ROOT, "show", f"{PREVIOUS_RELEASE}:{example}"], text=True)
    with starting(old, tmp_path, SMALL_LOG) as start:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PYTHONPATH", old_path)
            nodes = {name: start(name) for name in "abc"}
        answer(nodes["a"], "create table t (n)")
        writer.write_until_compared("abc")
        program = tmp_path / "program.py"
        [peers] = re.findall("PEERS = .*", program.read_text())
        program.write_text(f"{SMALL_LOG}\n{re.sub('PEERS = .*', peers, (ROOT / example).read_text())}")
        for name in "abc":
            assert runs_old_code(nodes[name].pid, tmp_path)
            with writer.writing_to(sorted(nodes.keys() - {name})):
                nodes[name].communicate()
                writer.wait_for_writes()
                nodes[name] = start(name)
                assert answer(nodes[name], "select min(n) from t") == "[(0,)]"
            assert not runs_old_code(nodes[name].pid, tmp_path)
            writer.write_until_compared("abc")
            assert not alarms_in(tmp_path)
            rows = [(number,) for number in sorted(writer.acknowledged)]
            for node in nodes.values():
                assert answer(node, "select n from t order by n") == str(rows)


class LedgerNodes:
    """Three processes of `ledger_node.py`, which begin with old code."""

    def __init__(self, start: Callable[[str], Process], directory: Path) -> None:
        self._start = start
        self._directory = directory
        self._old_path = extract_commit(PREVIOUS_RELEASE, directory)
        self._nodes: dict[str, Process] = {}
        self._request_ids: list[str] = []  # by the number of the command
        self._upgraded: list[str] = []
        for name in "abc":
            self.start(name, is_old=True)

    def start(self, name: str, is_old: bool) -> None:
        with pytest.MonkeyPatch.context() as patch:
            if is_old:
                patch.setenv("PYTHONPATH", self._old_path)
            self._nodes[name] = self._start(name)
        self._upgraded += [] if is_old else [name]

    def is_old(self, name: str) -> bool:
        return runs_old_code(self._nodes[name].pid, self._directory)

    def ask(self, name: str, line: str) -> Any:
        deadline = time.monotonic() + MAX_WAIT_S
        while (found := json.loads(answer(self._nodes[name], line))) in ("TIMED_OUT", "TRANSFER_TIMED_OUT"):
            assert time.monotonic() < deadline
        return found

    def lead(self, leader: str) -> None:
        deadline = time.monotonic() + MAX_WAIT_S
        while {self.ask(name, f"lead {leader}") for name in self._nodes} != {leader}:
            assert time.monotonic() < deadline

    def write(self) -> None:
        """Write at all nodes at once, and retry each command at the next node. Reuse ids of many ages, too."""

        def write_at(name: str, number: int) -> int:
            return self.ask(name, f"propose {self._request_ids[number]} c{number}")

        names = sorted(self._nodes)
        with ThreadPoolExecutor(len(names)) as threads:
            for age in range(0, 120, 8):
                numbers = [self._new_command() for _ in names]
                positions = list(threads.map(write_at, names, numbers))
                assert all(isinstance(position, int) for position in positions), positions
                assert list(threads.map(write_at, names[1:] + names[:1], numbers)) == positions
                self.ask(names[age // 8 % len(names)], f"propose {self._request_ids[max(0, numbers[0] - age)]} reused")

    def _new_command(self) -> int:
        """Return the number of a new command. Once a node is upgraded, every other command has an issued id."""
        number = len(self._request_ids)
        self._request_ids.append(
            self.ask(self._upgraded[-1], "issue") if self._upgraded and number % 2 else f"k{number}"
        )
        return number

    def write_until_forgotten(self, request_id: str) -> None:
        deadline = time.monotonic() + MAX_WAIT_S
        while request_id in self.ask("a", "state")[1]:
            assert time.monotonic() < deadline
            time.sleep(0.2)
            number = self._new_command()
            self.ask("a", f"propose {self._request_ids[number]} c{number}")

    def restart(self, name: str, is_old: bool) -> None:
        """Stop a node until it needs a snapshot."""
        self._nodes.pop(name).communicate()
        self.write()
        self.start(name, is_old)

    def assert_equal(self) -> None:
        first, *others = (self.ask(name, "state") for name in self._nodes)
        assert others == [first, first]
        written = [command for command in first[0] if command.startswith("c")]
        assert sorted(written) == sorted(f"c{number}" for number in range(len(self._request_ids)))
        assert not alarms_in(self._directory)


@pytest.mark.slow
def test_old_and_new_nodes_apply_and_forget_the_same_request_ids(tmp_path: Path) -> None:
    """Each version leads, follows, and installs snapshots of the other."""
    with starting(Path(__file__).with_name("ledger_node.py").read_text(), tmp_path, prelude="") as start:
        nodes = LedgerNodes(start, tmp_path)
        nodes.write()

        def replace(leader: str, restarted: str, is_old: bool) -> None:
            nodes.lead(leader)
            nodes.restart(restarted, is_old)
            nodes.assert_equal()
            assert nodes.is_old(restarted) == is_old
            nodes.write()
            nodes.assert_equal()

        replace(leader="c", restarted="a", is_old=False)
        replace(leader="a", restarted="c", is_old=True)
        deposit, repeated = (nodes.ask("a", "issue") for _ in range(2))
        nodes.ask("a", f"propose {deposit} deposit")
        position = nodes.ask("a", f"propose {repeated} repeated")
        replace(leader="c", restarted="b", is_old=False)
        nodes.write_until_forgotten(repeated)
        assert [nodes.ask(name, f"propose {deposit} deposit") for name in "ab"] == ["EXPIRED_REQUEST_ID"] * 2
        assert nodes.ask("c", f"propose {repeated} repeated") > position  # the new replicas must apply it, too
        assert [nodes.ask(name, "horizon") for name in "ab"] == [False, False]

        replace(leader="b", restarted="c", is_old=False)
        for name in "abc":
            assert nodes.ask(name, "horizon") is True
            assert nodes.ask(name, f"propose {deposit} deposit") == "EXPIRED_REQUEST_ID"
            assert nodes.ask(name, "state")[0].count("deposit") == 1
