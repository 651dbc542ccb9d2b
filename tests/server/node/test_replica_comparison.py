"""Nodes compare their copies: an outvoted one stops serving, and an alarm never stops the cluster."""

import asyncio
import json
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import patch

import numpy
import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from examples.replicated_sqlite import Database
from raftserver.node import DiskError, Limits, Node, Reason, RequestRefusedError
from raftserver.node.driver import replica_comparison
from raftserver.node.metrics import NodeCollector
from raftserver.node.storage.files import Files
from tests.server.etcd.server.machines import until
from tests.server.node.simulated import SMALL, Host, Hosts, Items, StoredItems, on_hosts
from tests.server.node.test_api import Cluster, with_cluster
from tests.support.sizes import sized


class Echo(Items):
    def apply(self, item: Any) -> Any:
        super().apply(item)
        return {"item": item}


class Outdated(Echo):
    def apply(self, item: Any) -> Any:
        return "no such function" if item == "new" else super().apply(item)


class Hashed(Items):
    def state_hash(self) -> str:
        return self.snapshot().hex()


class HashedOnDisk(StoredItems):
    def state_hash(self) -> Iterator[bytes]:
        yield from [json.dumps(item).encode() for item in self.items]


def diverged(hosts: Hosts) -> str:
    return "".join(host.name for host in hosts if host.is_serving and host.status.is_diverged)


def with_error(hosts: Hosts) -> str:
    return "".join(host.name for host in hosts if host.is_serving and host.status.error)


@pytest.mark.slow
@pytest.mark.parametrize("position", [0, 1], ids=["leader", "follower"])
@on_hosts
async def test_a_node_with_other_results_serves_again_only_when_corrected(hosts: Hosts, position: int) -> None:
    await hosts.begin(*(Outdated if number == position else Echo for number in range(3)))
    odd, other, healthy = hosts[position], hosts[1 - position], hosts[2]
    with capture_logs() as logs:
        await healthy.write("old", "new")
        await asyncio.sleep(4)
    assert "this node has diverged, and refuses requests" in [log["event"] for log in logs]
    assert diverged(hosts) == with_error(hosts) == odd.name
    assert (odd.status.role, odd.status.is_ready) == ("follower", False)
    assert [peer.name for peer in healthy.status.peers if peer.differs] == [odd.name]
    metrics = {metric.name: metric.samples for metric in NodeCollector(odd.node.status).collect()}
    assert [sample.value for sample in metrics["raft_is_diverged"] + metrics["raft_peer_differs"]] == [1, 1, 1]
    await odd.restart(force_new_cluster=True)
    assert "has diverged" in str(odd.error)
    await odd.restart(force_new_cluster=False)
    for request in (odd.items(), odd.propose("x"), odd.process.call(odd.node.backup("never written"))):
        with pytest.raises(RequestRefusedError) as refusal:
            await request
        assert refusal.value.reason is Reason.DIVERGED
    other.kill()
    await healthy.write(*range(60))  # the diverged node still counts for the quorum
    assert diverged(hosts) == odd.name
    await odd.restart(Echo)
    await asyncio.sleep(4)
    assert not with_error(hosts)
    assert await odd.items() == await healthy.items()


@on_hosts
async def test_a_node_that_catches_up_much_later_is_compared(hosts: Hosts) -> None:
    a, _, c = await hosts.begin(Echo, Echo, None, limits=Limits())
    for item in ("new", *range(10)):
        await a.write(item)
        await asyncio.sleep(1)
    await c.restart(Outdated)
    await asyncio.sleep(3)
    assert diverged(hosts) == "c"


@pytest.mark.parametrize("victims", sized(["a"], plus=["de"]))
@on_hosts
async def test_damage_is_found_in_an_idle_cluster(hosts: Hosts, victims: str) -> None:
    await hosts.begin(*[Hashed] * (2 * len(victims) + 1))
    await hosts[0].write(1000)
    await asyncio.sleep(3)
    for host in hosts:
        host.node.machine.items[0] = 9000 if host.name in victims else 1000
    await asyncio.sleep(12)
    assert diverged(hosts) == with_error(hosts) == victims


@pytest.mark.slow
@on_hosts
async def test_a_damaged_leader_keeps_its_log_so_that_a_third_node_decides(hosts: Hosts) -> None:
    stored: list[int] = []
    a, _, c = await hosts.begin(partial(HashedOnDisk, stored), partial(HashedOnDisk, []), None)
    await a.write(1000)
    a.kill()
    stored[0] = 9000
    await a.restart()
    await hosts.lead(a)
    await asyncio.sleep(2.5)
    assert (diverged(hosts), with_error(hosts)) == ("", "ab")
    await a.write(*range(60))
    await a.restart()  # must not compact the long log
    await hosts.lead(a)
    await c.restart(partial(HashedOnDisk, []))
    await asyncio.sleep(5)
    assert diverged(hosts) == with_error(hosts) == "a"
    a.kill()
    stored.clear()
    await a.restart()
    await asyncio.sleep(5)
    assert [await host.items() for host in hosts] == [[1000, *range(60)]] * 3


@pytest.mark.slow
@on_hosts
async def test_a_damaged_snapshot_neither_outvotes_the_healthy_node_nor_ends_its_alarm(hosts: Hosts) -> None:
    a, b, c = await hosts.begin(Hashed, Hashed, None, limits=SMALL._replace(retained_entries=50))
    await asyncio.sleep(3)
    await a.write(1000)
    await until(lambda: not a.node.driver.replica.has_unchecked_commands)  # the snapshot precedes the next comparison
    a.node.machine.items[0] = 9000
    await a.write(*range(30))
    await c.restart(Hashed)
    assert (await c.items())[0] == 9000
    await c.restart()
    await asyncio.sleep(5)
    assert (diverged(hosts), with_error(hosts)) == ("", "abc")
    assert (await b.items())[0] == 1000
    await b.restart(force_new_cluster=True)
    assert "delete the file `disputed`" in str(b.error)
    await asyncio.sleep(3)
    await a.write(*range(150))
    for _ in range(2):
        await b.restart(force_new_cluster=False)
        await asyncio.sleep(5)
        assert (await b.items())[0] == 9000
        assert "all copies may be wrong" in str(b.status.error)


@on_hosts
async def test_a_new_member_that_diverges_does_not_wait_for_its_promotion(hosts: Hosts) -> None:
    a, _, _ = await hosts.begin(Echo, Echo, Echo, limits=Limits())
    await a.write("new")
    await asyncio.sleep(3)
    await a.process.call(a.node.add_member("http://d:1"))
    hosts.append(d := Host("d", {"a": "http://a:1", "d": "http://d:1"}, hosts.network))
    await d.restart(Outdated, joins=True)
    await until(lambda: diverged(hosts) == "d")
    with pytest.raises(RequestRefusedError) as refusal:
        await d.process.call(d.node.wait_joined())
    assert refusal.value.reason is Reason.DIVERGED


async def join(hosts: Hosts, name: str, machine: Any, learner: bool = False) -> Host:
    """Add a member through the first host, and wait until it has caught up."""
    first = hosts[0]
    await first.process.call(first.node.add_member(f"http://{name}:1", learner=learner))
    hosts.append(host := Host(name, {first.name: first.peers[first.name], name: f"http://{name}:1"}, hosts.network))
    await host.restart(machine, joins=True)
    await host.process.call(host.node.wait_joined())
    return host


def disputed(hosts: Hosts) -> str:
    return "".join(host.name for host in hosts if host.is_serving and host.status.is_disputed)


class Summing(Items):
    """Has no state hash. Only the result of "sum" shows the state."""

    def apply(self, item: Any) -> Any:
        return sum(self.items) if item == "sum" else super().apply(item)


@pytest.mark.slow
@pytest.mark.parametrize("machine", [Hashed, Summing])
@on_hosts
async def test_a_replacement_decides_a_dispute_after_the_log_is_compacted(hosts: Hosts, machine: Any) -> None:
    a, b, c = await hosts.begin(machine, machine, machine)
    c.kill()
    await asyncio.sleep(3)
    await a.write(*range(50))
    assert a.node.driver.state.log.first_index > 1
    b.node.machine.items[0] = 9000
    await a.write("sum")
    await asyncio.sleep(3)
    await a.process.call(a.node.remove_member("c"))
    await join(hosts, "d", machine)
    await asyncio.sleep(3)
    assert (diverged(hosts), disputed(hosts)) == ("", "abd"), "a copy of the leader's state decides nothing"
    for host in (a, b, hosts[-1]):
        await host.write(1)
        with pytest.raises(RequestRefusedError) as refusal:
            await host.process.call(host.node.backup("/backup"))
        assert (refusal.value.reason, host.status.is_ready) == (Reason.DISPUTED, True)
        await host.process.call(host.node.backup("/backup", allow_disputed=True))
    await a.process.call(a.node.remove_member("b"))
    await join(hosts, "e", machine)
    await asyncio.sleep(3)
    assert not with_error(hosts)
    await a.process.call(a.node.backup("/backup"))


@pytest.mark.slow
@pytest.mark.parametrize("machine", [Hashed, Summing])
@on_hosts
async def test_a_copy_of_a_disputed_state_stays_disputed_without_its_source(hosts: Hosts, machine: Any) -> None:
    a, b, c = await hosts.begin(machine, machine, machine)
    c.kill()
    await asyncio.sleep(3)
    await a.write(*range(50))
    a.node.machine.items[0] = 9000
    await a.write(*range(50), "sum")
    await asyncio.sleep(15)
    b.kill()
    await c.restart()
    await asyncio.sleep(5)
    assert (await c.items())[0] == 9000
    a.kill()
    await c.restart(force_new_cluster=True)
    assert "no majority has decided" in str(c.error)
    await c.restart(force_new_cluster=False)
    assert c.status.is_disputed


class Buggy(Hashed):
    def apply(self, item: Any) -> None:
        super().apply(9000 if item == "x" else item)


@on_hosts
async def test_one_change_removes_wrong_and_dead_members_without_outvoting_the_trusted_one(hosts: Hosts) -> None:
    a, _, c, d, e = await hosts.begin(Buggy, Buggy, Hashed, Hashed, Hashed)
    d.kill()
    e.kill()
    await asyncio.sleep(3)
    await a.write("x")
    await asyncio.wait_for(until(lambda: disputed(hosts) == "abc"), 15)
    await hosts.lead(c)
    await c.process.call(c.node.change_voters(remove=["a", "b", "d", "e"]))
    await asyncio.sleep(5)
    assert (c.status.error, await c.items()) == (None, ["x"])


@on_hosts
async def test_a_restart_that_rebuilds_the_state_ends_a_dispute(hosts: Hosts) -> None:
    a, b = await hosts.begin(Hashed, Hashed)
    await a.write(1)
    await b.items()
    b.node.machine.items[0] = 9000
    await asyncio.wait_for(until(lambda: disputed(hosts) == "ab"), 15)
    await b.restart()
    await asyncio.wait_for(until(lambda: b.status.is_ready and not with_error(hosts)), 5)


@on_hosts
async def test_a_party_that_has_not_seen_the_mismatch_reports_the_dispute(hosts: Hosts) -> None:
    a, b = await hosts.begin(partial(Labelled, "right", []), partial(Labelled, "wrong", []))
    await asyncio.sleep(3)
    b.node.driver.comparison.on_report = lambda *_: None
    await a.write("label")
    await asyncio.wait_for(until(lambda: disputed(hosts) == "a"), 5)
    await b.restart()  # a disk machine does not compute its old results again
    await asyncio.sleep(5)
    assert disputed(hosts) == "ab"


@on_hosts
async def test_a_single_voter_does_not_outvote_a_learner(hosts: Hosts) -> None:
    (a,) = await hosts.begin(Hashed)
    await a.write(1)
    await join(hosts, "b", Hashed, learner=True)
    a.node.machine.items[0] = 9000
    await asyncio.sleep(15)
    assert (diverged(hosts), disputed(hosts)) == ("", "ab")


@on_hosts
async def test_damage_that_spreads_before_a_result_shows_it_outvotes_nobody(hosts: Hosts) -> None:
    a, _, c = await hosts.begin(Summing, Summing, None)
    await asyncio.sleep(3)
    await a.write(1000)
    a.node.machine.items[0] = 9000
    await a.write(*range(30))
    await c.restart(Summing)
    for item in (1, 2, "sum"):
        await c.write(item)
        await asyncio.sleep(3)
    assert (diverged(hosts), disputed(hosts)) == ("", "abc")


@pytest.mark.slow
@on_hosts
async def test_the_voters_do_not_confirm_a_copy_while_a_learner_is_away(hosts: Hosts) -> None:
    a, b = await hosts.begin(Hashed, Hashed)
    await a.write(1000)
    learner = await join(hosts, "c", Hashed, learner=True)
    await a.process.call(a.node.remove_member("b"))
    await asyncio.sleep(3)
    a.node.driver.transport.accepts_report = lambda peer: peer != 2
    learner.node.driver.transport.accepts_report = lambda peer: False
    learner.node.driver.comparison.on_report = lambda *_: None
    a.node.machine.items[0] = 9000
    await a.write(*range(30))
    await join(hosts, "d", Hashed)
    await asyncio.sleep(3)
    del a.node.driver.transport.accepts_report
    await learner.restart()
    await asyncio.sleep(15)
    assert (diverged(hosts), disputed(hosts), b.is_serving) == ("", "acd", False)


@pytest.mark.slow
@on_hosts
async def test_a_learner_that_never_started_does_not_prevent_outvoting(hosts: Hosts) -> None:
    (a,) = await hosts.begin(Hashed)
    await a.write(*range(30))
    await a.process.call(a.node.add_member("http://absent:1", learner=True))
    b = await join(hosts, "b", Hashed)
    await join(hosts, "c", Hashed)
    await asyncio.sleep(3)
    b.node.machine.items[0] = 9000
    await asyncio.sleep(12)
    assert diverged(hosts) == with_error(hosts) == "b"


@on_hosts
async def test_a_learner_that_died_before_it_published_its_name_is_awaited(hosts: Hosts) -> None:
    (a,) = await hosts.begin(Hashed)
    await a.write(1000)
    await a.process.call(a.node.add_member("http://b:1", learner=True))
    hosts.append(learner := Host("b", a.peers | {"b": "http://b:1"}, hosts.network))
    with patch.object(Node, "_complete_join"):
        await learner.restart(Hashed, joins=True)
    assert await learner.items() == [1000]
    learner.kill()
    await a.restart()  # only its disk remembers the learner now
    await asyncio.sleep(5)
    a.node.machine.items[0] = 9000
    await a.write(*range(30))
    copy = await join(hosts, "c", Hashed)
    await asyncio.sleep(3)
    assert copy.node.machine.items[0] == 9000
    assert copy.node.driver.disk.is_copy
    await a.process.call(a.node.remove_member(learner.node.configuration.me.id))
    await asyncio.sleep(3)
    assert not copy.node.driver.disk.is_copy


@on_hosts
async def test_checksums_from_before_the_numbered_formats_are_not_compared(hosts: Hosts) -> None:
    a, _, _ = await hosts.begin(Outdated, Echo, Echo)
    on_report = a.node.driver.comparison.on_report
    a.node.driver.comparison.on_report = lambda peer, report: on_report(peer, replace(report, version=""))
    await a.write("new")
    await asyncio.sleep(4)
    assert not with_error(hosts)


@on_hosts
async def test_a_new_format_keeps_a_dispute_but_not_its_checksum(hosts: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    a, b, c = await hosts.begin(partial(Labelled, "old encoding", []), partial(Labelled, "wrong", []), None)
    await a.write("label")
    await asyncio.sleep(3)
    monkeypatch.setattr(replica_comparison, "CHECKSUM_FORMAT", replica_comparison.CHECKSUM_FORMAT + 1)
    await asyncio.gather(a.restart(), b.restart())
    assert disputed(hosts) == "ab"
    for host in (b, c):  # these two compute the result again, and a does not
        await host.restart(partial(Labelled, "new encoding", []))
    await asyncio.sleep(5)
    assert (diverged(hosts), disputed(hosts)) == ("", "a")


@on_hosts
async def test_the_single_dispute_in_a_file_of_an_earlier_version_is_read(hosts: Hosts) -> None:
    a, b, _ = await hosts.begin(Items, Items, None)
    b.kill()
    earlier = {"checksum": [3, "results", 7], "version": "", "opponents": [0], "description": "differs from a"}
    Files(b.files).replace_json(Path("/data/disputed"), earlier)
    await b.restart()
    await asyncio.sleep(3)
    assert (b.status.error, a.status.is_disputed) == ("differs from a", True)


class Labelled(StoredItems):
    def __init__(self, label: str, items: list[Any], directory: Any) -> None:
        super().__init__(items, directory)
        self.label = label

    def apply(self, item: Any, index: int) -> Any:
        super().apply(item, index)
        return self.label if item == "label" else None


@on_hosts
async def test_a_mismatch_of_results_outlasts_restarts(hosts: Hosts) -> None:
    a, b, c = await hosts.begin(partial(Labelled, "right", []), partial(Labelled, "wrong", []), None)
    await a.write("label")
    await asyncio.sleep(3)
    await asyncio.gather(a.restart(), b.restart())
    await asyncio.sleep(5)
    assert (diverged(hosts), with_error(hosts)) == ("", "ab")
    await c.restart(partial(Labelled, "right", []))
    await asyncio.sleep(5)
    assert diverged(hosts) == with_error(hosts) == "b"


@pytest.mark.slow
@on_hosts
async def test_unrelated_results_do_not_confirm_a_copy_during_a_dispute(hosts: Hosts) -> None:
    a, _, c = await hosts.begin(partial(Labelled, "wrong", []), partial(Labelled, "right", []), None)
    await asyncio.sleep(3)
    await a.write(*range(30), "label")
    await asyncio.sleep(3)
    await c.restart(partial(Labelled, "wrong", []))
    for item in (1, 2, "label"):
        await c.write(item)
        await asyncio.sleep(3)
    assert (diverged(hosts), with_error(hosts)) == ("", "abc")


@pytest.mark.slow
@on_hosts
async def test_a_confirmed_copy_counts(hosts: Hosts) -> None:
    a, b, c = await hosts.begin(Hashed, Hashed, None)
    await asyncio.sleep(3)
    await a.write(*range(30))
    await c.restart(Hashed)
    await until(lambda: "copied" in c.files.listing("/data"))
    await asyncio.sleep(3)
    b.node.machine.items.pop()
    await asyncio.wait_for(until(lambda: diverged(hosts) == "b"), 12)


@on_hosts
async def test_a_diverged_leader_sends_no_snapshot(hosts: Hosts) -> None:
    limits = Limits(snapshot_entries=10, catch_up_entries=2, retained_entries=5)
    a, b, c = await hosts.begin(Echo, Outdated, Echo, limits=limits)
    await a.write("new")
    await until(lambda: diverged(hosts))
    c.kill()
    await a.write(*range(40))
    a.kill()
    await c.restart()
    await until(lambda: b.status.role == "leader")
    await asyncio.sleep(5)
    await a.restart()
    await c.write("x")
    assert (await c.items())[0] == "new"


@pytest.mark.slow
@pytest.mark.parametrize("choices", sized([2], plus=[2**32]))
@on_hosts
async def test_random_results_never_stop_a_majority(hosts: Hosts, choices: int) -> None:
    random = Random(1)

    class Erratic(Items):
        def apply(self, item: Any) -> int:
            return random.randrange(choices)

    await hosts.begin(Erratic, Erratic, Erratic)
    for _ in range(15):
        serving = [host for host in hosts if host.name not in diverged(hosts)]
        assert len(serving) >= 2
        await serving[0].propose("x")
        await asyncio.sleep(2)
    assert with_error(hosts) == "abc"


class NextVersion(Outdated):
    comparison_version = 2


class FailingHash(Echo):
    def state_hash(self) -> bytes:
        raise OSError("cannot read")


class LocalResults(Echo):
    def apply(self, item: Any) -> Any:
        return super().apply(item), id(self)

    def compared_result(self, result: Any) -> Any:
        return result[0]


class NumpyResults(Items):
    def apply(self, item: Any) -> Any:
        super().apply(item)
        return {"item": numpy.str_(item)}


@pytest.mark.slow
@pytest.mark.parametrize("machine", [NextVersion, FailingHash, LocalResults, NumpyResults])
@on_hosts
async def test_what_cannot_be_compared_raises_no_alarm(hosts: Hosts, machine: Any) -> None:
    a, _, _ = await hosts.begin(machine, Echo, Echo)
    await a.write("new")
    await asyncio.sleep(4)
    assert not with_error(hosts)


class HighScore(Items):
    """Its snapshot turns a numpy.int64 into an equal int."""

    def apply(self, points: list[int]) -> Any:
        self.items = [max(*self.items, 0, numpy.sum(points))]
        return self.items[0]

    def snapshot(self) -> bytes:
        return b"[%d]" % self.items[0]


@on_hosts
async def test_a_restart_that_changes_only_the_type_of_a_result_raises_no_alarm(hosts: Hosts) -> None:
    with capture_logs() as logs:
        a, _, c = await hosts.begin(HighScore, HighScore, HighScore)
        await a.write(*[[1, 2, 3]] * 30)
        await c.restart()
        for _ in range(3):
            await a.write([1])
            await asyncio.sleep(2)
    assert (type(a.node.machine.items[0]), type(c.node.machine.items[0]), with_error(hosts)) == (numpy.int64, int, "")
    assert [log["reason"] for log in logs if "not compared" in log["event"]] == [
        "a result contains a value of the type numpy.int64"
    ] * 3


@on_hosts
async def test_a_follower_that_has_lost_acknowledged_entries_stops(hosts: Hosts) -> None:
    a, b, _ = await hosts.begin()
    await asyncio.sleep(2)
    old_copy = b.disk.root.after_power_loss(Random(0))
    await b.write(1, 2, 3)
    b.kill()
    b.disk.root = old_copy
    await b.restart()
    await asyncio.sleep(4)
    assert isinstance(b.error, DiskError)
    assert "has acknowledged entry" in str(b.error)
    await a.write(4)


class NewerDatabase(Database):
    def connect(self) -> None:
        super().connect()
        self.db.create_function("new_function", 1, str.upper, deterministic=True)


@with_cluster()
async def test_a_node_with_an_older_sqlite_is_outvoted(cluster: Cluster) -> None:
    for name, machine in zip("abc", (NewerDatabase, NewerDatabase, Database), strict=True):
        await cluster.start(name, machine, limits=Limits())
    await cluster["a"].propose("create table t as select new_function('paid')")
    await until(lambda: cluster["c"].status().is_diverged)
    assert await cluster["b"].read(lambda database: database.query("select * from t")) == [("PAID",)]


@pytest.mark.slow
@with_cluster()
async def test_a_flipped_bit_in_a_sqlite_file_is_found_and_the_node_is_rebuilt(cluster: Cluster) -> None:
    start = partial(cluster.start, machine=Database, limits=Limits())
    await asyncio.gather(*map(start, "abc"))
    await cluster["a"].propose("create table t as select 'balance=1000' as text")
    await cluster["a"].stop()
    file = cluster.directory / "a/machine/database"
    file.write_bytes(file.read_bytes().replace(b"=1000", b"=9000"))
    await start("a")
    await until(lambda: cluster["a"].status().is_diverged)
    await cluster["a"].stop()
    shutil.rmtree(file.parent)
    await start("a")
    await until(lambda: cluster["a"].status().is_ready)
    assert await cluster["a"].read(lambda database: database.query("select * from t")) == [("balance=1000",)]
