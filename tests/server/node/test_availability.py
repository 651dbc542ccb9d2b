"""A live, connected majority keeps serving, despite pauses, long transfers and slow name servers."""

import asyncio
import socket
from typing import Any

import pytest

from raftimpl.core.types import ElectionTimeout
from raftserver.common.net.sockets import connect_to_any
from raftserver.node import Limits
from raftserver.torture.simulated.network import NetworkedProcess
from tests.server.etcd.server.machines import until
from tests.server.node.simulated import Host, Hosts, Items, on_hosts


async def keep_pausing(host: Host, paused_s: float, running_s: float) -> None:
    while process := host.process:
        process.pause()
        await asyncio.sleep(paused_s)
        process.resume()
        await asyncio.sleep(running_s)


@pytest.mark.parametrize("pause", [(0.65, 0.35), (0.9, 0.1), (1.5, 0.5)])
@on_hosts
async def test_throttled_followers_elect_a_leader(hosts: Hosts, pause: tuple[float, float]) -> None:
    a, b, c = await hosts.begin()
    _pausing = asyncio.gather(keep_pausing(b, *pause), keep_pausing(c, *pause))
    await asyncio.sleep(2)
    hosts.network.cut = {("a", "b"), ("a", "c")}
    a.kill()
    await asyncio.wait_for(b.write("x"), 30)


@on_hosts
async def test_a_pausing_leader_that_hears_nobody_steps_down(hosts: Hosts) -> None:
    a, b, _ = await hosts.begin()
    _pausing = asyncio.create_task(keep_pausing(a, 0.7, 0.3))
    await asyncio.sleep(5)
    assert a.status.role == "leader"
    hosts.network.cut = {("b", "a"), ("c", "a")}
    await asyncio.wait_for(b.write("x"), 12)
    _pausing.cancel()


class Padded(Items):
    def snapshot(self) -> bytes:
        return super().snapshot().ljust(100_000)


@on_hosts
async def test_a_former_leader_campaigns_while_it_sends_a_snapshot(hosts: Hosts, monkeypatch: Any) -> None:
    monkeypatch.setattr("raftserver.node.storage.files.CHUNK_BYTES", 1_000)
    a, b = await hosts.begin(Padded, Padded)
    await a.write(*range(40))
    await a.process.call(a.node.add_member("http://new:1"))
    hosts.append(Host("new", a.peers | {"new": "http://new:1"}, hosts.network))
    hosts.network.bytes_per_s["new"] = 3_000
    await hosts[2].restart(Padded, joins=True)
    await until(lambda: hosts[2].files.listing("/data/snapshots"))
    b.kill()
    writing = asyncio.create_task(a.write("only a has this entry, so only a can win"))
    await asyncio.sleep(3)
    await b.restart()
    await asyncio.wait_for(writing, 10)
    assert a.node.driver.transport.snapshots_in_flight()


@pytest.mark.parametrize("lookup_s", [2.6, 5, 15])
@on_hosts
async def test_a_cluster_forms_although_lookups_are_slow(hosts: Hosts, monkeypatch: Any, lookup_s: float) -> None:
    monkeypatch.setattr(NetworkedProcess, "look_up", lambda *_: asyncio.sleep(lookup_s, ()))
    peers = {name: f"http://{name}:1" for name in "abc"}
    hosts += [Host(name, peers, hosts.network) for name in peers]
    await asyncio.gather(*(host.restart() for host in hosts))
    await asyncio.wait_for(hosts[0].write("x"), lookup_s + 10)


def test_an_address_that_drops_packets_does_not_hide_the_next_one() -> None:
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as full,
        socket.create_connection(full.getsockname()),
        socket.create_server(("127.0.0.1", 0)) as live,
    ):
        addresses = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", server.getsockname()) for server in (full, live)]
        with asyncio.run(asyncio.wait_for(connect_to_any(addresses), 60)) as connection:
            assert connection.getpeername() == live.getsockname()


@on_hosts
async def test_a_tiny_inbox_keeps_up_with_the_messages(hosts: Hosts) -> None:
    _, follower, _ = await hosts.begin(limits=Limits(inputs=1))
    async with asyncio.timeout(1):
        await follower.write(*range(20))


@on_hosts
async def test_a_deposed_leader_that_fills_an_inbox_does_not_delay_the_election(hosts: Hosts) -> None:
    leader, first, second = await hosts.begin(limits=Limits(inputs=1))
    hosts.network.cut = {(first.name, leader.name), (second.name, leader.name)}
    await until(lambda: not leader.node.driver.is_leader)
    for _ in range(50):  # its requests for pre-votes still arrive
        leader.node.driver.enqueue(ElectionTimeout())
        await asyncio.sleep(0.2)
    assert first.node.driver.is_leader or second.node.driver.is_leader
