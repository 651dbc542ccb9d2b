"""A node is ready exactly while it can serve, says why it stops, and shows its status to any thread."""

import asyncio
import socket
import sys
import threading
from contextlib import suppress
from functools import partial
from typing import Any

import pytest
from structlog.testing import capture_logs

from raftserver.node import DiskError, OutcomeUnknownError, StopTimeoutError, Timing
from raftserver.node.driver.pending_requests import ProposedBatch
from raftserver.node.driver.shutdown import wait_closed
from tests.server.etcd.server.machines import until
from tests.server.node.simulated import Host, Hosts, Items, StoredItems, on_hosts
from tests.server.node.test_api import TIMING, Cluster, with_cluster
from tests.server.node.test_snapshots import block_machine


def ready(hosts: Hosts) -> str:
    return "".join(host.name for host in hosts if host.process and host.status.is_ready)


@on_hosts
async def test_idle_nodes_stay_ready(hosts: Hosts) -> None:
    await hosts.begin()
    await asyncio.sleep(0.5)
    for _ in range(100):
        assert ready(hosts) == "abc"
        await asyncio.sleep(0.1)


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["disk", "machine", "loop", "sending", "receiving"])
@pytest.mark.parametrize("victim", ["a", "b"], ids=["leader", "follower"])
@on_hosts
async def test_a_node_that_cannot_serve_is_not_ready(hosts: Hosts, victim: str, fault: str) -> None:
    await hosts.begin()
    host = hosts["abc".index(victim)]
    match fault:
        case "disk":
            host.node.driver.disk.sync = asyncio.Event().wait
        case "machine":
            block_machine(host)
        case "loop":
            host.process.pause()
        case _:
            hosts.network.cut = {(victim, other) if fault == "sending" else (other, victim) for other in "abc"}
    await hosts[2].write("x")
    await asyncio.sleep(5)
    assert ready(hosts) == "abc".replace(victim, "")
    if fault == "disk":
        assert (host.status.role, host.node.leadership.is_leader) == ("follower", False)


@on_hosts
async def test_a_learner_notices_that_all_voters_are_gone(hosts: Hosts) -> None:
    (a,) = await hosts.begin(Items)
    await a.process.call(a.node.add_member("http://b:1", learner=True))
    hosts.append(b := Host("b", a.peers | {"b": "http://b:1"}, hosts.network))
    await b.restart(joins=True)
    await b.items()
    known = b.node.leadership
    assert await b.process.call(b.node.next_leadership(known, timeout=5)) == known
    assert ready(hosts) == "ab"
    a.kill()
    for _ in ("during the change", "after it"):
        assert (await asyncio.wait_for(b.process.call(b.node.next_leadership(known)), 5)).leader is None
    assert not b.status.is_ready


@on_hosts
async def test_a_node_logs_why_it_stops(hosts: Hosts) -> None:
    (a,) = await hosts.begin(Items)
    a.node.machine.items = None
    with capture_logs() as logs, pytest.raises((OutcomeUnknownError, ConnectionResetError)):
        await a.propose("x")
    assert [(log["log_level"], log["error"]) for log in logs] == [("error", a.status.error)]


@pytest.mark.slow
@pytest.mark.parametrize("hanging", ["log", "commit index"])
@on_hosts
async def test_stop_returns_while_the_disk_hangs(hosts: Hosts, hanging: str) -> None:
    _, b, _ = await hosts.begin()
    await b.write("x")
    b.disk.is_hanging = True
    write = asyncio.create_task(b.propose("y")) if hanging == "log" else asyncio.create_task(b.items())
    await asyncio.sleep(0.5)
    with pytest.raises(StopTimeoutError, match="stays locked"):
        await asyncio.wait_for(b.process.call(b.node.stop()), Timing().request_timeout + 1)
    await asyncio.gather(write, return_exceptions=True)
    b.disk.heal()
    await until(lambda: not b.process)
    assert b.error is None, "the host checks that the node has closed its files"
    await b.restart()
    assert (await b.items())[0] == "x"


@on_hosts
async def test_stop_waits_for_a_machine_that_flushes_when_it_closes(hosts: Hosts) -> None:
    (a,) = await hosts.begin(partial(StoredItems, []))
    driver = a.node.driver
    closed = asyncio.get_running_loop().create_future()
    driver.replica.on_disk.thread.is_closing = True  # a simulated thread cannot block
    asyncio.get_running_loop().call_later(10 * Timing().request_timeout, closed.set_result, None)
    await wait_closed(closed, driver, a.node.configuration.data_dir, deadline=0)
    assert closed.done()
    assert driver.failure is None


@on_hosts
async def test_a_node_records_its_removal_on_a_full_disk(hosts: Hosts) -> None:
    a, b = await hosts.begin(Items, Items)
    await a.write(1)
    b.kill()
    await a.restart(force_new_cluster=True)
    await a.write(2)
    a.process.pause()
    await b.restart()
    await asyncio.sleep(0.3)
    b.disk.is_full = True
    a.process.resume()
    await until(lambda: not b.process)
    b.disk.heal()
    await b.restart()
    assert "must not start again" in str(b.error)


@with_cluster("a")
async def test_a_stopped_node_frees_its_port_but_not_its_directory_while_a_thread_hangs(cluster: Cluster) -> None:
    node = await cluster.start("a", timing=TIMING._replace(request_timeout=0.1))
    responds = threading.Event()
    node.driver.disk._syncing.submit(responds.wait)
    try:
        with pytest.raises(StopTimeoutError):
            await node.stop()
        socket.create_server(("127.0.0.1", node.configuration.listen_urls[0].port)).close()
        with pytest.raises(DiskError, match="is in use"):
            await cluster.start("a")
    finally:
        responds.set()
    while cluster["a"] is node:
        with suppress(DiskError):
            await cluster.start("a")
        await asyncio.sleep(0.01)


@on_hosts
async def test_a_leader_answers_reads_during_a_transfer(hosts: Hosts) -> None:
    a, _, c = await hosts.begin()
    c.process.pause()
    transfer = asyncio.create_task(a.process.call(a.node.transfer_leadership("c")))
    await asyncio.sleep(0.2)
    await asyncio.wait_for(a.items(), 0.1)
    with pytest.raises(OutcomeUnknownError):
        await transfer


@on_hosts
async def test_the_status_tolerates_changes_by_the_loop_at_any_line(hosts: Hosts) -> None:
    a, _, _ = await hosts.begin()
    driver = a.node.driver
    timers = driver._timers._latest

    def propose_a_batch(*_: object) -> Any:
        driver._clients.writes.proposed.append(ProposedBatch(0, (), b"", b"", 0, [], 0.0, ""))
        return propose_a_batch

    tracer = sys.gettrace()
    sys.settrace(propose_a_batch)
    try:
        status = a.status
    finally:
        sys.settrace(tracer)
    assert status.is_ready
    assert driver._timers._latest is timers, "a write from another thread could undo an update by the loop"
