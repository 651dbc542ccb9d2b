"""A simulated cluster of complete servers in one process, and its faults."""

import asyncio
import io
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any, NamedTuple

from raftcheck.torture.checks import Finding, remaining
from raftcheck.torture.clients import RefusedError, UnknownOutcomeError
from raftcheck.torture.schedule import Fault, Kinds
from raftcheck.torture.virtual_io import MAX_SYNC_S, NetworkConditions, VirtualDisk, VirtualNetwork, VirtualTransport
from raftcheck.torture.virtual_time import Host, HostLoop
from raftcheck.torture.watches import WatchClient
from raftimpl.core.checks import MAX_SERVER_ID
from raftimpl.core.raft import Raft
from raftimpl.core.types import Membership, RaftError, Role
from raftimpl.running.interfaces import DiskError
from raftimpl.running.limits import Limits, Timing
from raftimpl.running.node import Node
from raftimpl.running.recorder import Recorder
from raftimpl.store.errors import Code, RequestError
from raftimpl.store.machine import Machine
from raftimpl.store.requests import Member, Range, Write

TIMING = Timing(heartbeat_interval=0.05, election_timeout=0.3, request_timeout=1.5)
"""Shorter than in real clusters, so that a run contains more events."""

LIMITS = Limits(batch_requests=8, inputs=16, snapshot_entries=12, catch_up_entries=4)
"""Small, so that logs are compacted and snapshots sent all the time."""

MAX_APPEND_ENTRIES = 4

RESTART_DELAY_S = 1.0
"""Seconds until a server restarts after a disk error."""


class Build(NamedTuple):
    """The rules and classes of the servers; mutants replace one of them."""

    variant: type[Raft] = Raft
    node: type[Node] = Node
    disk: type[VirtualDisk] = VirtualDisk
    pre_vote: bool = False


class VirtualCluster:
    """Servers 0, 1, ..., each with its disk and its machine, up or down. A replaced server gets a new id."""

    max_pause_s, request_timeout_s = 0.2, 2.0
    recovery_timeout_s = 10.0
    """Virtual time within which leases of two seconds must expire, also after a change of leader."""

    def __init__(self, seed: str, servers: int, build: Build) -> None:
        self.servers, self.build, self._seed = servers, build, seed
        self.network = VirtualNetwork(Random(f"{seed}/network"))
        self.names = [f"s{server}" for server in range(MAX_SERVER_ID + 1)]
        self.ids = list(range(servers))
        self._members = [member_of(server) for server in range(servers)]
        self._replaced: int | None = None
        self._replacing: asyncio.Task[None] | None = None
        self.nodes: dict[int, Node] = {}
        self.findings: list[Finding] = []
        self.counts: Counter[str] = Counter()
        self.is_healed = False
        self.hosts = [Host(asyncio.get_running_loop()) for _ in range(servers)]
        self.disks = [build.disk(Random(f"{seed}/disk {server}")) for server in range(servers)]
        self.network.disks.update(enumerate(self.disks))
        self._traces = [io.BytesIO() for _ in range(servers)]
        self._recorders = [Recorder(file, self.names) for file in self._traces]
        self._loops: dict[int, HostLoop] = {}
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._cancelled: list[asyncio.Task[None]] = []
        self._failed: set[int] = set()
        self._watches: dict[int, WatchClient] = {}

    async def begin(self) -> None:
        for server in range(self.servers):
            self.start(server)

    def start(self, server: int) -> None:
        """Start a server that is down, unless an error has stopped it for good."""
        if server in self.nodes or server in self._failed or server == self._replaced:
            return
        disk = self.disks[server].open()
        loop = self._loops[server] = HostLoop(self.hosts[server])
        try:
            node = self.build.node(
                self.build.variant(self.servers, MAX_APPEND_ENTRIES, pre_vote=self.build.pre_vote),
                self.ids[server],
                disk,
                VirtualTransport(self.network, self.ids[server]),
                TIMING,
                LIMITS,
                Random(f"{self._seed}/server {server}, life {disk.incarnation}"),
                self._recorders[server],
                loop,  # type: ignore[arg-type]
                self._members,
            )
        except RaftError as error:
            self._fail(server, error)
            return
        node.stops_at_contradictions = True
        self.nodes[server] = node
        self._watches[server] = WatchClient(node)
        self._tasks[server] = asyncio.create_task(self._run_server(server, node))

    async def _run_server(self, server: int, node: Node) -> None:
        """Run a server until it crashes or stops with an error."""
        try:
            await self.hosts[server].run(node.run())
        except DiskError:
            self.counts["stopped by the disk"] += 1
            self.crash(server)
            asyncio.get_running_loop().call_later(RESTART_DELAY_S, self.start, server)
        except Exception as error:
            self._fail(server, error)
            self.crash(server)

    def _fail(self, server: int, error: Exception) -> None:
        self._failed.add(server)
        self.findings.append(Finding("servers", f"server s{server} stopped: {error!r}"))

    def crash(self, server: int) -> None:
        """Crash a server, as in a power failure."""
        if self.nodes.pop(server, None) is None:
            return
        self.counts["crashes"] += 1
        self._loops[server].end()
        self._cancel(self._watches.pop(server).task)
        self.network.disconnect(self.ids[server])
        self.disks[server].crash()
        task = self._tasks.pop(server)
        if task is not asyncio.current_task():
            self._cancel(task)

    def replace(self, server: int) -> None:
        """Lose the disk of a server; a new member takes its place.

        Only if all servers are voters: otherwise their disks might be needed for a quorum.
        """
        leader = None if self.leader is None else self.nodes[self.leader]
        if leader is None or self.servers < 3 or self._replaced is not None or self.is_healed:
            return
        committed = leader.state.log.configuration_at(leader.state.commit_index) or leader.raft.first_configuration
        if committed.voters == set(self.ids):
            self.counts["replaced servers"] += 1
            self.crash(server)
            self._replaced = server
            self._replacing = asyncio.create_task(self._replace(server))

    async def _replace(self, server: int) -> None:
        """Remove the lost member, add a new one, and start it."""
        added: Member | None = None
        while added is None:
            await asyncio.sleep(0.05)
            helper = next((node for node in self.nodes.values() if node.state.leader_id is not None), None)
            if helper is None:
                continue
            members, number = helper.members(), helper.raft.number_of_ids(helper.raft.configuration(helper.state))
            with suppress(RequestError):
                if self.ids[server] in members:
                    await helper.change_member(members[self.ids[server]], Membership.REMOVED)
                    continue
                await helper.change_member(member_of(number), Membership.LEARNER)
                self._members = list(helper.members().values())
                added = helper.members().get(number)
        self.ids[server], self._replaced = number, None
        self.disks[server] = self.network.disks[number] = self.build.disk(Random(f"{self._seed}/disk {number}"))
        self.network.places[number] = server
        self._traces.append(io.BytesIO())
        self._recorders[server] = Recorder(self._traces[-1], self.names)
        self.start(server)

    def _cancel(self, task: asyncio.Task[None]) -> None:
        task.cancel()
        self._cancelled.append(task)

    async def end(self) -> list[Machine]:
        """Check the watches, and crash all servers. Return the state machines of those that were up."""
        for server, watches in sorted(self._watches.items()):
            self.findings += await remaining(partial(watches.findings, f"s{server}"), self.recovery_timeout_s)
        await remaining(self.different_indexes, self.recovery_timeout_s)  # a new server may have been promoted just now
        machines = [node.machine for _, node in sorted(self.nodes.items())]
        hashes = [hash(b"".join(machine.to_snapshot())) for machine in machines]
        if len(set(hashes)) > 1:
            self.findings.append(Finding("stores", f"the snapshots of the state machines differ at the end: {hashes}"))
        if self._replacing:
            self._cancel(self._replacing)
        for server in list(self.nodes):
            self.crash(server)
        await asyncio.gather(*self._cancelled, return_exceptions=True)
        self.counts["messages"] = self.network.delivered
        return machines

    # State of the servers

    @property
    def leader(self) -> int | None:
        """The leader of the latest term, None if there is none."""
        leading = [(node.state.current_term, s) for s, node in self.nodes.items() if node.state.role is Role.LEADER]
        return max(leading)[1] if leading else None

    async def leases(self) -> list[int]:
        return sorted({lease for node in self.nodes.values() for lease in node.machine.store.leases()})

    async def different_indexes(self) -> dict[str, int]:
        """Return the applied index of each server that is up; nothing if all servers have the same."""
        indexes = {f"s{server}": node.machine.applied_index for server, node in sorted(self.nodes.items())}
        return {} if len(indexes) == self.servers and len(set(indexes.values())) == 1 else indexes

    def traces(self) -> list[bytes]:
        return [file.getvalue() for file in self._traces]

    # Requests

    async def send_request(self, server: int, request: Write | Range) -> Any:
        """Send a request to a server; return the response. Raises RefusedError or UnknownOutcomeError."""
        await self.hosts[server].until_resumed()
        node = self.nodes.get(server)
        if node is None:
            raise RefusedError("connection refused")
        try:
            if not isinstance(request, Range):
                return await node.write(request)
            if not request.serializable:
                await node.confirm_read()
                await self.hosts[server].until_resumed()
            if self.nodes.get(server) is not node:
                raise RefusedError("the connection ended")
            return node.machine.store.read(request)
        except RequestError as error:
            if error.code in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED):
                raise UnknownOutcomeError(error.text) from error
            raise RefusedError(error.text) from error

    # Faults

    async def inject_faults(self, faults: Sequence[Fault]) -> None:
        """Start faults at their times. They end after their durations."""
        loop = asyncio.get_running_loop()
        for fault in faults:
            await asyncio.sleep(max(0.0, fault.at - loop.time()))
            steps = FAULT_KINDS[fault.kind][1](self, fault.aimed(self.leader, self.servers))
            next(steps)
            loop.call_later(fault.seconds, next, steps, None)

    async def heal(self) -> None:
        self.is_healed = True
        self.network.conditions = NetworkConditions()
        self.network.cut.clear()
        for host, disk in zip(self.hosts, self.disks, strict=True):
            host.resume()
            host.set_rate(1.0)
            disk.max_sync_s, disk.is_full, disk.on_next_sync = MAX_SYNC_S, False, None
        await self.begin()


def member_of(server: int) -> Member:
    return Member(server, server + 1, f"s{server}", (f"http://s{server}:1",))


def with_setting(target: object, name: str, value: float) -> Iterator[None]:
    """Change an attribute, and later reset it to its default."""
    setattr(target, name, value)
    yield
    setattr(target, name, getattr(type(target), name))


def cut(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    """Cut links. At the end, they are restored, also those of an overlapping cut."""
    links = fault.links(cluster.servers)
    cluster.network.cut |= links
    yield
    cluster.network.cut -= links


def isolation_and_slow_clock(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    """Isolate a server with a very slow clock: as leader, it notices late that it has lost leadership."""
    cluster.hosts[fault.victim].set_rate(0.2)
    yield from cut(cluster, fault)
    cluster.hosts[fault.victim].set_rate(1.0)


def crash(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    """Crash a server; start it again later."""
    cluster.crash(fault.victim)
    yield
    cluster.start(fault.victim)


def crash_within_sync(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    """Crash a server during its next sync; start it again later."""
    loop = asyncio.get_running_loop()
    cluster.disks[fault.victim].on_next_sync = lambda: loop.call_soon(cluster.crash, fault.victim)
    yield
    cluster.start(fault.victim)


def quick_restarts(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    """Crash and restart a server several times in a row."""

    def restart() -> None:
        if not cluster.is_healed:
            cluster.crash(fault.victim)
            cluster.start(fault.victim)

    for time in range(4):
        asyncio.get_running_loop().call_later(time * fault.seconds / 4, restart)
    yield
    cluster.start(fault.victim)


def power_failure(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    """Crash all servers; start them again later, one after another."""
    for server in range(cluster.servers):
        cluster.crash(server)
    yield
    for server in range(cluster.servers):
        asyncio.get_running_loop().call_later(0.1 * server, cluster.start, server)


def pause(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    cluster.hosts[fault.victim].pause()
    yield
    cluster.hosts[fault.victim].resume()


def transfer(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    """Ask the leader to transfer leadership to another server."""

    async def move_leader(leader: int) -> None:
        try:
            await cluster.nodes[leader].move_leader(cluster.ids[fault.other])
        except RequestError:
            cluster.counts["transfers that failed"] += 1

    if cluster.leader is not None:
        asyncio.create_task(move_leader(cluster.leader))  # noqa: RUF006  (it waits for timers only)
    yield


def replacement(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    """Replace a server that has lost its disk."""
    cluster.replace(fault.victim)
    yield


def clock_rate(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    """Let a clock run at half to double speed."""
    cluster.hosts[fault.victim].set_rate(2 ** (2 * fault.amount - 1))
    yield
    cluster.hosts[fault.victim].set_rate(1.0)


def clock_jump(cluster: VirtualCluster, fault: Fault) -> Iterator[None]:
    """Set a clock forward by up to three seconds."""
    cluster.hosts[fault.victim].jump(3 * fault.amount)
    yield


FAULT_KINDS: Kinds = {
    "loss": (2, lambda cluster, fault: with_setting(cluster.network.conditions, "loss", 0.5 * fault.amount)),
    "duplication": (2, lambda cluster, fault: with_setting(cluster.network.conditions, "duplication", fault.amount)),
    "delay": (2, lambda cluster, fault: with_setting(cluster.network.conditions, "max_delay_s", 0.4 * fault.amount)),
    "one-way cut": (2, cut),
    "cut": (2, cut),
    "isolation": (3, cut),
    "deafness": (1, cut),
    "partition": (2, cut),
    "crash": (4, crash),
    "crash within a sync": (4, crash_within_sync),
    "quick restarts": (1, quick_restarts),
    "power failure": (1, power_failure),
    "pause": (3, pause),
    "leadership transfer": (2, transfer),
    "replacement": (6, replacement),
    "slow disk": (
        2,
        lambda cluster, fault: with_setting(cluster.disks[fault.victim], "max_sync_s", MAX_SYNC_S + fault.amount / 2),
    ),
    "full disk": (1, lambda cluster, fault: with_setting(cluster.disks[fault.victim], "is_full", True)),
    "clock rate": (1, clock_rate),
    "clock jump": (1, clock_jump),
    "isolation and slow clock": (2, isolation_and_slow_clock),
}
