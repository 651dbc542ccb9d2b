"""A state machine on disk: the example's SQLite database, on real ports and disks."""

import asyncio
import shutil
import sqlite3
import threading
from collections.abc import Iterator
from functools import wraps
from pathlib import Path
from typing import Any, ClassVar

import pytest

from examples.replicated_sqlite import Database, Rows
from raftserver.node import (
    AlreadyAppliedError,
    ConfigurationError,
    DiskError,
    Limits,
    Node,
    RequestRefusedError,
    StateMachineError,
)
from raftserver.node.storage.commit_file import encode_index
from tests.server.node.test_api import Cluster, with_cluster

NO_SNAPSHOTS = Limits()


class Watched(Database):
    """Notes each call with its thread."""

    def __init__(self, directory: Path) -> None:
        self.calls = [("__init__", threading.get_ident())]
        super().__init__(directory)

    def __getattribute__(self, name: str) -> Any:
        found = super().__getattribute__(name)
        if name not in ("applied_index", "apply", "snapshot", "restore", "query", "close"):
            return found

        @wraps(found)
        def noted(*arguments: Any) -> Any:
            self.calls.append((name, threading.get_ident()))
            return found(*arguments)

        return noted


def watched(node: Node[Any]) -> Watched:
    return node.driver.replica.machine


def calls_of(node: Node[Any], name: str) -> int:
    return sum(called == name for called, _ in watched(node).calls)


async def fill(node: Node[Any], numbers: range) -> None:
    await node.propose("create table if not exists t (n)")
    for number in numbers:
        assert await node.propose(f"insert into t values ({number})") == []


async def compact(*nodes: Node[Any]) -> None:
    while not all(node.driver.state.log.snapshot.last_included_index for node in nodes):
        await nodes[0].propose("select 1")


async def rows(node: Node[Any]) -> list[int]:
    return [number for (number,) in await node.read(lambda database: database.query("select n from t"))]


@with_cluster("a")
async def test_a_restart_applies_nothing_again(cluster: Cluster) -> None:
    await fill(await cluster.start("a", Watched), range(25))
    for _ in range(2):
        await cluster["a"].stop()
        node = await cluster.start("a", Watched)
        assert await rows(node) == list(range(25))
        assert calls_of(node, "apply") == calls_of(node, "restore") == 0


@pytest.mark.slow
@with_cluster()
async def test_a_late_node_gets_a_snapshot_and_all_calls_come_from_one_thread(cluster: Cluster) -> None:
    a, b = [await cluster.start(name, Watched) for name in "ab"]
    await fill(a, range(30))
    await compact(a, b)
    c = await cluster.start("c", Watched)
    await fill(c, range(30, 45))
    assert await rows(c) == list(range(45))
    await c.stop()
    names, threads = map(set, zip(*watched(c).calls, strict=True))
    assert names == {"__init__", "applied_index", "apply", "snapshot", "restore", "query", "close"}
    assert len(threads) == 1
    assert threads != {threading.get_ident()}
    assert watched(c).calls[-1][0] == "close"


@with_cluster("a")
async def test_files_that_are_old_or_lost_are_filled_again(cluster: Cluster) -> None:
    files = cluster.directory / "a/machine"
    await fill(await cluster.start("a", Database), range(3))
    await cluster["a"].stop()
    shutil.copytree(files, cluster.directory / "old")
    await fill(await cluster.start("a", Database), range(3, 30))
    for replacement in (cluster.directory / "old", None):
        await cluster["a"].stop()
        shutil.rmtree(files)
        if replacement:
            shutil.copytree(replacement, files)
        assert await rows(await cluster.start("a", Database)) == list(range(30))


@with_cluster("a")
async def test_a_machine_may_be_ahead_of_the_commit_index_but_not_of_the_log(cluster: Cluster) -> None:
    node = await cluster.start("a", Database, limits=NO_SNAPSHOTS)
    await fill(node, range(15))
    await node.stop()
    (cluster.directory / "a/committed").write_bytes(encode_index(0))  # as after a power failure
    node = await cluster.start("a", Database)  # a snapshot is due while the machine is ahead
    await fill(node, range(15, 20))
    await node.stop()
    shutil.move(cluster.directory / "a/machine", cluster.directory / "files")
    assert await rows(await cluster.start("a", Database)) == list(range(20))

    await cluster["a"].stop()
    shutil.rmtree(cluster.directory / "a")
    with pytest.raises(DiskError, match="has applied 22 commands, but the log has only 0: its files belong to another"):
        await cluster.start("a", lambda _: Database(cluster.directory / "files"))


@with_cluster("a")
async def test_a_retry_after_a_restart_is_not_applied_again(cluster: Cluster) -> None:
    node = await cluster.start("a", Database)
    await fill(node, range(0))
    seven = await node.new_request_id()
    await node.propose("insert into t values (7)", request_id=seven)
    await node.stop()
    node = await cluster.start("a", Database)
    with pytest.raises(AlreadyAppliedError):
        await node.propose("insert into t values (7)", request_id=seven)
    assert await rows(node) == [7]


class Hanging(Database):
    """Its snapshot has empty pieces until the database has 20 rows."""

    def snapshot(self) -> Iterator[bytes]:
        for piece in super().snapshot():
            yield piece
            while len(self.query("select * from t")) < 20:
                yield b""


@with_cluster("a")
async def test_commands_continue_during_a_snapshot_and_are_not_in_it(cluster: Cluster) -> None:
    node = await cluster.start("a", Hanging)
    await fill(node, range(20))
    await compact(node)
    await node.stop()
    shutil.rmtree(cluster.directory / "a/machine")
    assert await rows(await cluster.start("a", Database)) == list(range(20))


class Failing(Database):
    def apply(self, statement: Any, index: int) -> Rows | str:
        if "13" in statement:
            raise ArithmeticError("bad luck")
        return super().apply(statement, index)


@with_cluster("a")
async def test_an_exception_stops_the_node_but_not_that_of_a_read(cluster: Cluster) -> None:
    node = await cluster.start("a", Failing)
    await fill(node, range(2))
    with pytest.raises(sqlite3.OperationalError, match="readonly"):
        await node.read(lambda database: database.query("delete from t"))
    with pytest.raises(TypeError, match=r"use read\(function\)"):
        await node.read()
    assert await node.propose("insert into nowhere values (1)") == "error: no such table: nowhere"
    await asyncio.gather(node.propose("insert into t values (13)"), return_exceptions=True)
    with pytest.raises(StateMachineError, match=r"Failing has failed to apply .*bad luck"):
        await node.wait_stopped()
    with pytest.raises(RequestRefusedError, match="bad luck"):
        await rows(node)
    assert await rows(await cluster.start("a", Database)) == [0, 1, 13]


def test_the_example_refuses_statements_that_are_not_the_same_everywhere(tmp_path: Path) -> None:
    database = Database(tmp_path)
    assert database.apply("create table t (n unique)", 1) == database.apply("alter table t add m", 2) == []
    for index, statement in enumerate(
        (
            "insert into t values (last_insert_rowid(), random())",
            "select current_time",
            "pragma wal_checkpoint",
            "attach '/nowhere/x' as x",
            "drop table applied",
            "create temp table u (n)",
            "rollback",
            "insert or rollback into t values (1, 1), (1, 2)",
            "select 1; select 2",
        ),
        start=3,
    ):
        assert str(database.apply(statement, index)).startswith("error: "), statement
        assert database.applied_index() == index
    database.close()


class WithoutIndex(Database):
    def apply(self, statement: str) -> None: ...  # type: ignore[override]


@with_cluster("a")
async def test_a_wrong_machine_is_explained(cluster: Cluster) -> None:
    opened = Database(cluster.directory)
    for machine, text in (
        (WithoutIndex, "WithoutIndex.apply: expected a command and an index"),
        (lambda _: {}, "dict is not a disk machine: expected a non-async method `applied_index`"),
        (lambda: opened, "Database is a disk machine: expected a class or a function that takes"),
    ):
        with pytest.raises(ConfigurationError, match=text):
            await cluster.start("a", machine)
    opened.close()
    (cluster.directory / "a/machine/database").write_bytes(b"garbage" * 1000)
    with pytest.raises(StateMachineError, match=r"failed to open .*delete that directory"):
        await cluster.start("a", Database)


@with_cluster("ab")
async def test_a_survivor_forces_a_new_cluster(cluster: Cluster) -> None:
    a, b = [await cluster.start(name, Database) for name in "ab"]
    await fill(a, range(15))
    await asyncio.gather(a.stop(transfer=False), b.stop(transfer=False))
    a = await cluster.start("a", Database, force_new_cluster=True)
    await fill(a, range(15, 17))
    assert await rows(a) == list(range(17))


class InMemory:
    """An SQLite connection refuses calls from other threads."""

    connections: ClassVar[list[sqlite3.Connection]] = []

    def __init__(self) -> None:
        self.db = sqlite3.connect(":memory:", isolation_level=None)
        self.connections.append(self.db)

    def apply(self, statement: str) -> Rows:
        return self.db.execute(statement).fetchall()

    query = apply

    def snapshot(self) -> bytes:
        return self.db.serialize()

    def restore(self, snapshot: bytes) -> None:
        self.db.deserialize(snapshot)


@pytest.fixture(autouse=True)
def connections_are_closed() -> Iterator[None]:
    yield
    while InMemory.connections:
        InMemory.connections.pop().close()


@pytest.mark.slow
@with_cluster()
async def test_a_simple_machine_is_made_once_and_restored_in_the_event_loop(cluster: Cluster) -> None:
    a, b = [await cluster.start(name, InMemory) for name in "ab"]
    assert len(InMemory.connections) == 2
    await fill(a, range(30))
    await compact(a, b)
    c = await cluster.start("c", InMemory)
    await fill(c, range(30, 31))
    assert await rows(c) == list(range(31))
    assert len(InMemory.connections) == 4
