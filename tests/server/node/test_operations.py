"""Status, metrics, backup and restore, and the words of errors."""

import asyncio
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
from prometheus_client import CollectorRegistry

from examples.replicated_sqlite import Database
from raftserver.etcd.server.process import in_etcd_words
from raftserver.node import (
    ConfigurationError,
    DiskError,
    Node,
    OutcomeUnknownError,
    RequestRefusedError,
    restore_backup,
)
from raftserver.node.metrics import NodeCollector
from tests.conftest import ROOT
from tests.server.node.test_api import Add, Cluster, Superstitious, until, with_cluster
from tests.server.node.test_disk_machine import fill, rows


def peers_of(node: Node[Any]) -> dict[str, tuple[bool, int | None]]:
    return {peer.name: (peer.is_reachable, peer.lag) for peer in node.status().peers}


@with_cluster()
async def test_the_status_and_the_metrics_show_a_peer_that_is_down(cluster: Cluster) -> None:
    for name in "abc":
        await cluster.start(name)
    leader = await cluster.leader()
    up, down = (name for name in "abc" if cluster[name] is not leader)
    await leader.propose(Add(1))
    await until(lambda: peers_of(leader) == {up: (True, 0), down: (True, 0)})
    await cluster[down].stop()
    for _ in range(3):
        await leader.propose(Add(1))
    await until(lambda: peers_of(leader)[up] == (True, 0) and not peers_of(leader)[down][0])
    await until(lambda: peers_of(cluster[up])[down] == (False, None))

    registry = CollectorRegistry()
    registry.register(NodeCollector(leader.status))
    labels = next({"peer": down, "id": f"{peer.id:x}"} for peer in leader.status().peers if peer.name == down)
    # If the test takes long enough, the leader also appends comparison points.
    assert registry.get_sample_value("raft_peer_lag_entries", labels) == peers_of(leader)[down][1] >= 3
    assert registry.get_sample_value("raft_peer_is_reachable", labels) == 0
    assert registry.get_sample_value("raft_commit_index") == leader.status().commit_index
    assert registry.get_sample_value("raft_is_running") == 1


@with_cluster("a")
async def test_the_status_says_that_the_node_has_stopped_and_why(cluster: Cluster) -> None:
    node = await cluster.start("a", Superstitious)
    await node.propose(Add(1))
    assert (node.status().role, node.status().is_ready, node.status().error) == ("leader", True, None)
    with pytest.raises(OutcomeUnknownError):
        await node.propose(Add(12))
    status = node.status()
    assert (status.role, status.is_stopped, status.is_ready) == ("stopped", True, False)
    assert "bad luck" in str(status.error)


def restore_as(cluster: Cluster, names: str, file: Path) -> None:
    cluster.peers = {name: cluster.urls[name] for name in names}
    for name in names:
        restore_backup(file, name, cluster.peers, cluster.directory / name)


@with_cluster("ab")
async def test_a_backup_begins_a_new_cluster_that_knows_the_request_ids(cluster: Cluster) -> None:
    a, b = [await cluster.start(name) for name in "ab"]
    five = await a.new_request_id()
    assert await a.propose(Add(5), request_id=five) == 5
    await b.backup(cluster.directory / "backup")
    await a.propose(Add(100))
    restore_as(cluster, "cde", cluster.directory / "backup")
    c, d = [await cluster.start(name) for name in "cd"]
    assert await c.propose(Add(5), request_id=five) == 5
    with pytest.raises(RequestRefusedError, match="another command was applied with this request id"):
        await c.propose(Add(6), request_id=five)
    assert await d.propose(Add(1)) == 6
    assert c.cluster_id != a.cluster_id


@with_cluster("a")
async def test_backups_of_a_disk_machine_while_commands_continue(cluster: Cluster) -> None:
    a = await cluster.start("a", Database)
    await fill(a, range(12))
    with pytest.raises(DiskError, match="cannot create"):
        await a.backup(cluster.directory / "missing/backup")
    backups = [a.backup(cluster.directory / "backup") for _ in range(3)]
    await asyncio.gather(fill(a, range(12, 30)), *backups)
    restore_as(cluster, "b", cluster.directory / "backup")
    b = await cluster.start("b", Database)
    restored = await rows(b)
    assert restored == list(range(max(12, len(restored))))
    await fill(b, range(100, 101))
    assert await rows(b) == [*restored, 100]


@with_cluster("a")
async def test_a_wrong_restore_creates_nothing(cluster: Cluster) -> None:
    a = await cluster.start("a")
    file = cluster.directory / "backup"
    await a.backup(file)
    whole = file.read_bytes()
    with pytest.raises(DiskError, match="already contains the data"):
        restore_as(cluster, "a", file)
    with pytest.raises(ConfigurationError, match="invalid name"):
        restore_backup(file, "b", cluster.peers, cluster.directory / "b")
    (cluster.directory / "c/machine").mkdir(parents=True)
    (cluster.directory / "c/machine/database").write_bytes(b"of another cluster")
    with pytest.raises(DiskError, match="contains data"):
        restore_as(cluster, "c", file)
    for content in (b"", whole[:20], whole[:-1], whole[:30] + b"?" + whole[31:]):
        file.write_bytes(content)
        with pytest.raises(DiskError, match=r"is not a backup|is damaged or incomplete"):
            restore_as(cluster, "b", file)
    assert not (cluster.directory / "b").exists()


@with_cluster("ab")
async def test_a_wiped_node_is_told_the_calls_of_the_library(cluster: Cluster) -> None:
    _, b = [await cluster.start(name) for name in "ab"]
    await b.propose(Add(1))
    await b.stop()
    shutil.rmtree(cluster.directory / "b")
    with pytest.raises(ConfigurationError, match="`remove_member`, `add_member`, `join=True`") as refused:
        await cluster.start("b")
    in_server = in_etcd_words(str(refused.value))
    assert "`etcdctl member remove`, `etcdctl member add`, --initial-cluster-state existing" in in_server


def test_no_text_of_the_library_names_an_option_of_the_server() -> None:
    for file in (ROOT / "server/raftserver/node").rglob("*.py"):
        assert not re.search(r"etcdctl|--initial-|--force-", file.read_text(encoding="utf-8")), file
