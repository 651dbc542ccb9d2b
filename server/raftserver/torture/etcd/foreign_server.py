"""Simulate another cluster's server taking over one of our addresses, as when a cloud reassigns an address.

The other cluster is as similar as possible: it was bootstrapped with the same names, URLs and token, on its own
network.
"""

import asyncio
from contextlib import suppress

from raftimpl.features import Feature
from raftserver.etcd.server.node_backend import NodeBackend
from raftserver.torture.etcd.cluster import VirtualCluster
from raftserver.torture.etcd.host import VirtualServer, initial_member_options, options_for
from raftserver.torture.nemesis import Fault
from raftserver.torture.polling import POLL_INTERVAL_S
from raftserver.torture.simulated.network import VirtualNetwork
from raftserver.torture.simulated.power_loss_filesystem import Inode
from raftserver.torture.workload import RefusedError, UnknownOutcomeError

ATTEMPTS = 100
"""How many times to try removing a member from the foreign cluster. With a mutant, the removal may never succeed."""


async def foreign_server(cluster: VirtualCluster, fault: Fault) -> None:
    """Switch off a server, and run a foreign one in its place. No server of either cluster may stop."""
    server = cluster.active[fault.victim]
    number = fault.victim % cluster.initial_size
    disk = await foreign_disk(cluster, number)
    if server in cluster.switched_off or cluster.moving.locked():
        return
    cluster.switched_off.add(server)
    cluster.crash(server)
    initial_options = initial_member_options(cluster.initial_size)
    name = initial_options.pop(number).name
    others = [f"{peer.name}={peer.listen_peer_urls}" for peer in initial_options if peer.listen_peer_urls != server.url]
    options = options_for(name, server.url, others)
    foreign = VirtualServer(options, cluster.build, cluster.network, str(fault), cluster.design)
    foreign.name = f"x{number}"
    foreign.disk.root = disk
    foreign.start()
    cluster.counts["foreign servers"] += 1
    await asyncio.sleep(1 + fault.seconds)  # others try to connect once a second
    if foreign.error:
        cluster.report("servers", f"the foreign server {foreign.name} stopped: {foreign.error!r}")
    foreign.kill()
    await asyncio.sleep(POLL_INTERVAL_S)  # for it to release the address
    if server in cluster.active:
        cluster.switched_off.discard(server)
        cluster.start(server)


async def foreign_disk(cluster: VirtualCluster, number: int) -> Inode:
    """Return the disk of a server from another cluster, which has removed a member named like one of ours."""

    async def remove_another(backend: NodeBackend) -> None:
        await backend.confirm_read()
        if Feature.CHANGES in cluster.design.omits:
            return
        for member in backend.members():
            if member.number == (number + 1) % cluster.initial_size != number:
                await backend.remove_member(member.id)

    network = VirtualNetwork(cluster.random)
    seed = str(cluster.random.random())
    servers = [
        VirtualServer(options, cluster.build, network, seed, cluster.design)
        for options in initial_member_options(cluster.initial_size)
    ]
    for position, server in enumerate(servers):
        server.name = f"x{position}"
        server.start()
    for _ in range(ATTEMPTS):
        with suppress(RefusedError, UnknownOutcomeError):
            await servers[number].call(remove_another)
            break
        await asyncio.sleep(POLL_INTERVAL_S)
    for server in servers:
        server.kill()
    return servers[number].disk.root.after_power_loss(cluster.random)
