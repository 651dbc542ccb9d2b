"""A simulated cluster of library nodes, with a supervisor, clients, faults and liveness checks.

The cluster works with any state machine. A subclass supplies the machine and its requests: `torture.library` runs a
ledger, and `torture.state_machine` runs a user's machine.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from random import Random
from typing import Any, NamedTuple, Self

from raftimpl.description import STANDARD, Description
from raftimpl.features import Feature
from raftserver.common.json_logging import logger
from raftserver.node import Limits, Node, RequestFailedError, Timing
from raftserver.node.api import Parts
from raftserver.node.bootstrap import configuration_for
from raftserver.torture.nemesis import Fault, FaultKinds
from raftserver.torture.polling import POLL_INTERVAL_S
from raftserver.torture.simulated.base_cluster import SimulatedCluster
from raftserver.torture.simulated.host import NAMES, TIMING, VirtualHost, simulated_parts
from raftserver.torture.simulated.limits import FileSizes
from raftserver.torture.simulated.network import VirtualNetwork
from raftserver.torture.simulated.slow_failing_disk import DATA_DIR, ProcessSystem
from raftserver.torture.violations import FailedCheckError

PATIENCE_S = 30.0
"""How long, in virtual time, a check waits for something that must eventually happen: 100 election timeouts."""

REQUEST_FAILURES = (RequestFailedError, ConnectionError)

Request = Callable[["NodeHost"], Coroutine[Any, Any, bool]]
"""A client's request to one node. It returns whether it has succeeded."""


class NodeSetup(NamedTuple):
    """The classes and settings that all nodes of a cluster share."""

    parts: Parts
    limits: Limits
    file_sizes: FileSizes = FileSizes()
    timing: Timing = TIMING
    design: Description = STANDARD


class NodeHost(VirtualHost):
    """A machine that runs a node.

    Attributes:
        node: The node of the last process that has started completely.
        system: The system calls of the last process.
        forces: Whether the node starts with `force_new_cluster`.
        joins: Whether the node starts with `join`.
        tool: An offline operation, such as a restore, that a process runs instead of the node.
        is_supervised: Whether the cluster starts this host and judges its errors. Otherwise an operator does.
    """

    system: ProcessSystem

    def __init__(self, name: str, peers: Mapping[str, str], cluster: NodeCluster) -> None:
        super().__init__(name, name, cluster.network, cluster.seed)
        self.disk.sizes = cluster.setup.file_sizes
        self.node: Node[Any] | None = None
        self.forces = False
        self.joins = False
        self.tool: Callable[[ProcessSystem], object] | None = None
        self.is_supervised = True
        self._peers = peers
        self._cluster = cluster

    async def serve(self, system: ProcessSystem) -> None:
        self.system = system
        if self.tool:
            self.tool(system)
            self.tool = None
            return
        self.node = node = await self.open_node()
        node.driver.stops_at_contradictions = True
        self.forces = False
        self.is_serving = True
        ends = [asyncio.create_task(end) for end in (node.wait_stopped(), self._stop_requested.wait())]
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        await asyncio.gather(ends[0], node.stop())

    async def open_node(self) -> Node[Any]:
        setup = self._cluster.setup
        configuration = configuration_for(self.name, self._peers, DATA_DIR, joins=self.joins, system=self.system)
        configuration = configuration._replace(
            timing=setup.timing, limits=setup.limits, force_new_cluster=self.forces, design=setup.design
        )
        parts = self._cluster.parts._replace(system=self.system)
        return await Node.open(self._cluster.machine_of(self), configuration, parts)

    async def call[T](self, request: Callable[[Node[Any]], Coroutine[Any, Any, T]]) -> T:
        """Run a request in the node's process. Raises ConnectionError if that is down, or is killed meanwhile."""
        if not (self.process and self.node and self.is_serving):
            raise ConnectionRefusedError(f"{self.name} is down")
        return await self.process.call(request(self.node))


class NodeCluster(SimulatedCluster):
    """Library nodes on simulated machines. A subclass defines `machine_of`, `write` and `read`."""

    def __init__(self, seed: str, servers: int, setup: NodeSetup) -> None:
        super().__init__(VirtualNetwork(Random(f"{seed}/network")), Random(f"{seed}/cluster"))
        self.seed = seed
        self.setup = setup
        self.parts = simulated_parts(setup.parts, self.on_alarm)
        self.peers = {name: f"http://{name}:1" for name in NAMES[:servers]}
        self.active: list[NodeHost] = [self.new_host(name, self.peers) for name in self.peers]
        self._tasks: dict[asyncio.Task[object], None] = {}  # an ordered set, so that runs repeat

    def machine_of(self, host: NodeHost) -> Callable[..., Any]:
        """Return the class or function that makes the state machine of a host's new process."""
        raise NotImplementedError

    async def write(self, host: NodeHost) -> bool:
        """Propose a command at a host, and check the result. Return whether the request has succeeded."""
        raise NotImplementedError

    async def read(self, host: NodeHost) -> bool:
        """Read the state at a host, and check it. Return whether the request has succeeded."""
        raise NotImplementedError

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Report a FailedCheckError of the block. At its end, the power fails."""
        try:
            yield
        except FailedCheckError as error:
            self.report(error.check, str(error))
        finally:
            for task in self._tasks:
                task.cancel()
            supervised = self.supervised
            for host in self.active:
                host.is_supervised = False
                host.kill()
            self.cut_power_and_check_disks(supervised)
            await asyncio.sleep(1)  # for the tasks to unwind

    def spawn(self, work: Coroutine[Any, Any, object]) -> asyncio.Task[object]:
        """Run a client, an operator or a fault in the background. Only its requests may fail."""
        task = asyncio.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._on_task_done)
        return task

    def _on_task_done(self, task: asyncio.Task[object]) -> None:
        del self._tasks[task]
        error = None if task.cancelled() else task.exception()
        if isinstance(error, FailedCheckError):
            self.report(error.check, str(error))
        elif error and not isinstance(error, REQUEST_FAILURES):
            self.on_call_error(error)

    def on_call_error(self, error: BaseException) -> None:
        self.report("calls", f"a call raises {error!r}")

    # The supervisor

    def new_host(self, name: str, peers: Mapping[str, str]) -> NodeHost:
        host = NodeHost(name, peers, self)
        host.on_error = partial(self.on_host_error, host)
        host.on_exit = partial(self.start, host)
        return host

    @property
    def supervised(self) -> list[NodeHost]:
        return [host for host in self.active if host.is_supervised]

    @property
    def leader(self) -> int | None:
        """The position of the leader of the latest term."""
        nodes = {position: host.node for position, host in enumerate(self.active) if host.node and host.is_serving}
        leaders = [position for position, node in nodes.items() if node.leadership.is_leader]
        return max(leaders, key=lambda position: nodes[position].term, default=None)

    def start(self, host: VirtualHost) -> None:
        if host in self.supervised:
            host.start()

    def end_faults(self) -> None:
        for host in self.active:
            host.clock.set_rate(1.0)
        super().end_faults()

    def is_injected(self, host: NodeHost, error: BaseException) -> bool:
        """Return whether a fault has caused an error of a host."""
        return host.disk.explains(error)

    def on_host_error(self, host: NodeHost, error: BaseException) -> None:
        logger.error(str(error), server=host.name)
        if isinstance(error, FailedCheckError) or (host.is_supervised and not self.is_injected(host, error)):
            self.report_stop(host, error)
        elif host.is_supervised:
            self.restart_later(host)

    # Faults and clients

    async def inject(self, fault: Fault, kinds: FaultKinds[Self]) -> None:
        await asyncio.sleep(fault.at)
        fault = fault.aimed(self.leader, self.servers)
        victim = self.active[fault.victim].name
        other = self.active[fault.other].name
        logger.warning(f"fault: {fault.kind}", victim=victim, other=other, amount=f"{fault.amount:.2f}")
        await kinds[fault.kind].inject(self, fault)

    async def send_requests(self, requests: Sequence[Request], per_second: float, seconds: float) -> None:
        """Send random requests to random nodes for some time, without waiting for the answers."""
        now = asyncio.get_running_loop().time
        end = now() + seconds
        while now() < end:
            await asyncio.sleep(self.random.uniform(0, 2 / per_second))
            self.spawn(self.random.choice(requests)(self.random.choice(self.active)))

    # Liveness checks, which raise FailedCheckError

    async def require_soon(self, condition: Callable[[], object], check: str, problem: str) -> None:
        async with within_patience(check, problem):
            while not condition():
                await asyncio.sleep(POLL_INTERVAL_S)

    async def require_service(self, hosts: Sequence[NodeHost], check: str, situation: str) -> None:
        """Require that a write, and then a read, succeeds at one of these hosts."""
        names = " or ".join(host.name for host in hosts)
        for kind, request in (("write", self.write), ("read", self.read)):
            async with within_patience(check, f"{situation}, no {kind} succeeds at {names}"):
                while not await request(self.random.choice(hosts)):
                    await asyncio.sleep(POLL_INTERVAL_S)

    async def require_liveness(self) -> None:
        """End all faults. Every earlier call must then return, and every supervised node must serve requests.

        If the design has no forwarding, only the leader serves.
        """
        self.end_faults()
        forwards = Feature.FORWARDING not in self.setup.design.omits
        for hosts in [[host] for host in self.supervised] if forwards else [self.supervised]:
            await self.require_service(hosts, "liveness", "without faults")
        await self.require_soon(
            lambda: all(host.node and host.node.status().is_ready for host in self.supervised),
            "liveness",
            "a node that serves does not report that it is ready",
        )
        await self.require_soon(lambda: not self._tasks, "calls", "without faults, a call does not return")


@asynccontextmanager
async def within_patience(check: str, problem: str) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(PATIENCE_S):
            yield
    except TimeoutError:
        raise FailedCheckError(check, f"{problem} within {PATIENCE_S:g} s") from None
