"""Nodes run a design: they refuse other rules, in peers and on disk, and requests for the features that it omits."""

import asyncio
import subprocess
import sys
from collections.abc import Awaitable
from pathlib import Path
from typing import Any

import msgspec
import pytest
from structlog.testing import capture_logs

from examples.designs.witness import Witness
from raftimpl.core import Raft
from raftimpl.core.types import InvariantViolationError, Step
from raftimpl.description import STANDARD, Description, describe
from raftimpl.design import Design
from raftserver.common.codec import ENCODER
from raftserver.node import BlockingNode, ConfigurationError, Reason, RequestRefusedError, Timing, restore_backup
from raftserver.node.storage.identity import recorded_members
from raftserver.node.transport import dialer
from raftserver.torture.processes.ports import free_ports
from tests.server.etcd.server.machines import until
from tests.server.node.simulated import Host, Hosts, Items, on_hosts
from tests.support.fortification import Fortification


class Own(Design):
    pass


OWN = describe(Own)


def omitting(*features: str) -> Description:
    return describe(type("Basic", (Design,), {"omits": features}))


async def start(hosts: Hosts, *designs: Description | None) -> list[Host]:
    """Start a node for each design, the leader first in the result. A node with None does not start."""
    peers = {name: f"http://{name}:1" for name in "abc"[: len(designs)]}
    hosts[:] = [Host(name, peers, hosts.network) for name in peers]
    for host, design in zip(hosts, designs, strict=True):
        if design:
            await host.restart(design=design)
    await asyncio.sleep(5)
    return sorted(hosts, key=lambda host: not (host.is_serving and host.node.leadership.is_leader))


async def refusal_of(host: Host, request: Awaitable[Any]) -> RequestRefusedError:
    began = asyncio.get_running_loop().time()
    with pytest.raises(RequestRefusedError) as error:
        await host.process.call(request)
    assert asyncio.get_running_loop().time() - began < Timing().heartbeat_interval
    return error.value


# Different rules


@on_hosts
async def test_a_new_node_with_other_rules_stops_before_it_creates_its_directory(hosts: Hosts) -> None:
    *_, c = await start(hosts, OWN, OWN, None)
    await c.restart(design=STANDARD)
    assert isinstance(c.error, ConfigurationError)
    assert "a runs the rules Own, but the new server runs Raft" in str(c.error)
    await c.restart(design=OWN)
    await c.write("x")
    assert (await c.items(), c.status.rules) == (["x"], "Own")


@pytest.mark.parametrize("is_old", [False, True])
@on_hosts
async def test_nodes_with_different_rules_refuse_each_other(hosts: Hosts, is_old: bool, monkeypatch: Any) -> None:
    if is_old:  # like version 0.4.0, Raft sends no name, and compares none
        check = dialer.protocol.read_handshake

        def read_as_raft(encoded: bytes, names: Any) -> Any:
            handshake = check(encoded, names)
            return msgspec.structs.replace(handshake, rules="Raft") if handshake.to == 1 else handshake

        monkeypatch.setattr(dialer.protocol, "read_handshake", read_as_raft)
    a, b = await start(hosts, OWN, None)
    a.kill()
    await b.restart(design=STANDARD)
    with capture_logs() as logs:
        await a.restart()
        await asyncio.sleep(20)
    assert [host.node.leadership.leader for host in (a, b)] == [None, None]
    assert not any(peer.is_reachable for host in (a, b) for peer in host.status.peers)
    assert "a runs the rules Own, but b runs Raft" in str(logs)
    assert is_old or "b runs the rules Raft, but a runs Own" in str(logs)


def test_a_handshake_without_a_name_means_raft() -> None:
    old = ENCODER.encode({"version": 1, "cluster_id": 7, "sender": 0, "to": 1, "marks": [0]})
    assert dialer.protocol.read_handshake(old, {}).rules == STANDARD.public_name


def test_a_subclass_with_the_name_of_raft_is_told_apart() -> None:
    assert describe(type("Raft", (Raft,), {"__module__": "mine"})).public_name == "mine.Raft"


@pytest.mark.parametrize("is_old", [False, True])
@on_hosts
async def test_only_a_node_with_the_same_rules_joins(hosts: Hosts, is_old: bool, monkeypatch: Any) -> None:
    if is_old:  # like version 0.4.0, the member admits any rules
        monkeypatch.setattr("raftserver.node.transport.admission.require_same_rules_at_first_start", lambda *_: None)
    [a] = await start(hosts, OWN)
    await a.process.call(a.node.add_member("http://b:1"))
    hosts.append(b := Host("b", a.peers | {"b": "http://b:1"}, hosts.network))
    await b.restart(joins=True)
    assert f"runs the rules Own, but {'b' if is_old else 'the new server'} runs Raft" in str(b.error)
    await b.restart(design=OWN)
    await b.process.call(b.node.wait_joined())
    assert recorded_members(Path("/data"), b.files).rules == "Own"


@pytest.mark.parametrize("forces", [False, True])
@pytest.mark.parametrize(("first", "second"), [(STANDARD, OWN), (OWN, STANDARD)])
@on_hosts
async def test_a_directory_opens_only_with_its_rules(hosts: Hosts, first: Any, second: Any, forces: bool) -> None:
    [a] = await start(hosts, first)
    await a.write("x")
    await a.restart(design=second, force_new_cluster=forces)
    assert f"written with the rules {first.title}, but this server runs {second.title}" in str(a.error)
    await a.restart(design=first, force_new_cluster=False)
    assert await a.items() == ["x"]
    assert (b"rules" in a.files.content("/data/identity")) == (first is OWN)


@on_hosts
async def test_a_restored_directory_takes_the_rules_of_its_first_start(hosts: Hosts) -> None:
    [a] = await start(hosts, STANDARD)
    await a.write("x")
    await a.process.call(a.node.backup("/backup"))
    hosts.append(b := Host("b", {"b": "http://b:1"}, hosts.network))
    b.disk.root.entries["backup"] = a.disk.root.entries["backup"]
    restore_backup("/backup", "b", b.peers, "/data", system=b.files)
    await b.restart(design=OWN)
    assert await b.items() == ["x"]
    await b.restart(design=STANDARD)
    assert "written with the rules Own" in str(b.error)


# Omitted features


@pytest.mark.parametrize(
    ("feature", "request_at"),
    [
        ("reads", lambda node: node.read()),
        ("leadership transfers", lambda node: node.transfer_leadership("a")),
        ("membership changes", lambda node: node.add_member("http://d:1")),
        ("membership changes", lambda node: node.remove_member("b")),
        ("membership changes", lambda node: node.update_member("b", "http://d:1")),
        ("membership changes", lambda node: node.promote_member("b")),
        ("learners", lambda node: node.add_member("http://d:1")),
        ("forwarding", lambda node: node.add_member("http://d:1")),
        ("joint consensus", lambda node: node.change_voters(remove=["b"])),
    ],
)
@on_hosts
async def test_a_request_for_an_omitted_feature_fails_at_once(hosts: Hosts, feature: str, request_at: Any) -> None:
    leader, _ = await start(hosts, *[omitting(feature)] * 2)
    refusal = await refusal_of(leader, request_at(leader.node))
    assert (refusal.reason, refusal.detail) == (Reason.OMITTED, f"Basic has no {feature}")
    await leader.propose("x")
    assert all(host.status.is_ready for host in hosts)


@on_hosts
async def test_without_forwarding_only_the_leader_serves(hosts: Hosts) -> None:
    leader, follower, other = await start(hosts, *[omitting("forwarding")] * 3)
    node = follower.node
    for request in (node.propose("refused"), node.read(), node.remove_member(other.name)):
        refusal = await refusal_of(follower, request)
        assert (refusal.reason, "has no forwarding" in refusal.detail) == (Reason.NOT_LEADER, True)
    await leader.process.call(leader.node.remove_member(other.name))
    await leader.process.call(leader.node.transfer_leadership(follower.name))
    await follower.propose("x")
    assert await follower.items() == ["x"]


@on_hosts
async def test_without_reads_a_backup_is_confirmed_through_the_log(hosts: Hosts) -> None:
    leader, follower, _ = await start(hosts, *[omitting("reads")] * 3)
    idle_index = leader.status.last_index
    await asyncio.sleep(10)
    assert leader.status.last_index == idle_index
    hosts.network.cut = {(leader.name, follower.name)}
    await leader.propose("acknowledged")
    backup = asyncio.ensure_future(follower.process.call(follower.node.backup("/backup")))
    await asyncio.sleep(0.5)
    assert not backup.done()
    hosts.network.cut = set()
    await backup
    assert b"acknowledged" in follower.files.content("/backup")


@on_hosts
async def test_without_snapshots_the_log_grows_and_never_fills(hosts: Hosts) -> None:
    [a] = await start(hosts, omitting("snapshots"))
    await a.restart(limits=a.options["limits"]._replace(snapshot_entries=2, catch_up_entries=1, retained_entries=1))
    await a.write(*range(40))
    await a.restart()
    await a.propose(40)
    assert await a.items() == list(range(41))
    assert (a.node.driver.state.log.first_index, a.files.listdir("/data/snapshots")) == (1, [])


@on_hosts
async def test_without_transfers_a_leader_stops_at_once(hosts: Hosts) -> None:
    leader, _ = await start(hosts, *[omitting("leadership transfers")] * 2)
    await asyncio.wait_for(leader.process.call(leader.node.resign()), 0.01)
    assert leader.node.leadership.is_leader


@on_hosts
async def test_without_changes_a_moved_node_records_its_address(hosts: Hosts) -> None:
    [a] = await start(hosts, omitting("membership changes"))
    a.peers["a"] = "http://a:2"
    await a.restart()
    await until(lambda: recorded_members(Path("/data"), a.files).me.peer_urls == ("http://a:2",))


@pytest.mark.parametrize("waivers", [{}, {"terms-never-go-back": "a test"}])
@on_hosts
async def test_a_node_checks_the_invariants_that_are_not_waived(hosts: Hosts, waivers: dict[str, str]) -> None:
    [a] = await start(hosts, describe(type("Waiving", (Design,), {"waivers": waivers})))
    follower = a.node.driver.raft.start(0)
    with pytest.raises(InvariantViolationError, match="Persist" if waivers else "Terms Never Go Back"):
        a.node.driver.require(msgspec.structs.replace(follower, current_term=1), Step(follower))


# The public argument


class NeedsRegion(Raft):
    def __init__(self, region: str) -> None:
        super().__init__(3)


@pytest.mark.parametrize(
    ("rules", "problem"),
    [
        (Raft(3), "expected a subclass of raftimpl.core.Raft"),
        ("rules.py:Own", "expected a subclass of raftimpl.core.Raft"),
        (NeedsRegion, "cannot create the rules NeedsRegion: TypeError"),
        (Witness, "cannot run Witness on a server, because it has a server that applies no commands"),
        (Fortification, "cannot run Fortification on a server, because it has its own"),
    ],
)
def test_unusable_rules_are_refused_before_anything_is_created(tmp_path: Path, rules: Any, problem: str) -> None:
    with pytest.raises(ConfigurationError, match=problem):
        BlockingNode.start(Items, "a", {"a": "http://127.0.0.1:1"}, tmp_path / "data", rules=rules)
    assert not any(tmp_path.iterdir())


PROGRAM = """
import sys
sys.modules["raftproof"] = None
from raftimpl.design import Design
from raftserver.node import BlockingNode, Timing

class Doubler:
    def apply(self, number): return 2 * number
    def snapshot(self): return b""
    def restore(self, snapshot): pass

class Basic(Design):
    omits = ("snapshots", "forwarding")

with BlockingNode.start(Doubler, "a", {"a": sys.argv[1]}, sys.argv[2], rules=Basic, timing=Timing(0.01, 0.05)) as node:
    print(node.propose(21), node.status().rules)
"""


@pytest.mark.slow
def test_the_library_runs_a_design_without_the_tools(tmp_path: Path) -> None:
    command = [sys.executable, "-c", PROGRAM, f"http://127.0.0.1:{free_ports(1)[0]}", tmp_path]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout == "42 Basic\n"
