"""A cluster of library nodes that replicate a ledger on simulated machines, with a supervisor and clients."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from random import Random
from typing import Any, NamedTuple, TypeVar

from raftimpl.logs import logger
from raftimpl.node import AlreadyAppliedError, Limits, Node, RequestFailedError, RequestRefusedError
from raftimpl.node.api import Parts
from raftimpl.node.bootstrap import configuration_for
from raftimpl.server.process import Build
from raftproof.torture.checks import POLL_INTERVAL_S, FailedCheckError
from raftproof.torture.library.ledger import DiskLedger, InjectedError, MemoryLedger, Observations
from raftproof.torture.simulated.base_cluster import SimulatedCluster
from raftproof.torture.simulated.disk import DATA_DIR, ProcessSystem
from raftproof.torture.simulated.limits import FileSizes
from raftproof.torture.simulated.network import VirtualNetwork
from raftproof.torture.simulated.server import NAMES, TIMING, VirtualHost, simulated_build

T = TypeVar("T")

LEDGER_TIMING = TIMING._replace(heartbeat_interval=0.1)
"""Fewer heartbeats make the simulation cheaper."""

PATIENCE_S = 30.0
"""Virtual time within which anything that must happen has to happen: 100 election timeouts."""

MAX_REQUEST_INTERVAL_S = 0.12
MAX_IMPATIENT_S = 0.02
MAX_ATTEMPTS = 3

REQUEST_FAILURES = (RequestFailedError, ConnectionError)


class Setup(NamedTuple):
    """The choices of a seed that all its ledger clusters share."""

    build: Build
    limits: Limits
    file_sizes: FileSizes
    is_on_disk: bool


class LedgerBackup(NamedTuple):
    """A file of `Node.backup`, and the number of commands that were acknowledged before that call."""

    content: bytes
    length: int


class LedgerHost(VirtualHost):
    """A machine that runs a node with a ledger.

    Attributes:
        node: The node of the last process that has started completely.
        system: The system calls of the last process.
        forces: Whether the node starts with `force_new_cluster`.
        tool: An offline operation, such as a restore, that a process runs instead of the node.
        failing: The names of the ledger's methods that raise an exception now.
        abandoned: The commands without a request id whose clients got no answer from this host.
        is_supervised: Whether the cluster starts this host and judges its errors. Otherwise an operator does.
    """

    system: ProcessSystem

    def __init__(self, name: str, peers: Mapping[str, str], setup: Setup, network: VirtualNetwork, seed: str) -> None:
        super().__init__(name, name, network, seed)
        self.disk.sizes = setup.file_sizes
        self.node: Node[Any] | None = None
        self.forces = False
        self.tool: Callable[[ProcessSystem], object] | None = None
        self.failing: set[str] = set()
        self.abandoned: set[str] = set()
        self.is_supervised = True
        self._peers = peers
        self._setup = setup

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
        build, limits, _, is_on_disk = self._setup
        configuration = configuration_for(self.name, self._peers, DATA_DIR, system=self.system)
        configuration = configuration._replace(timing=LEDGER_TIMING, limits=limits, force_new_cluster=self.forces)
        parts = Parts(build.raft, build.driver, build.directory, build.transport, build.listener, self.system)
        machine = partial(DiskLedger, self.failing, self.system) if is_on_disk else partial(MemoryLedger, self.failing)
        return await Node.open(machine, configuration, parts)

    async def call(self, request: Callable[[Node[Any]], Coroutine[Any, Any, T]]) -> T:
        """Run a request in the node's process. Raises ConnectionError if that is down, or is killed meanwhile."""
        if not (self.process and self.node and self.is_serving):
            raise ConnectionRefusedError(f"{self.name} is down")
        return await self.process.call(request(self.node))

    @property
    def applied(self) -> int:
        """The number of commands in the ledger of the last node."""
        return len(self.node.driver.replica.machine.store) if self.node else 0


class LedgerCluster(SimulatedCluster):
    """Nodes with a ledger. The voters never change, so it is always clear which nodes form a majority."""

    def __init__(self, seed: str, servers: int, setup: Setup) -> None:
        super().__init__(VirtualNetwork(Random(f"{seed}/network")), Random(f"{seed}/cluster"))
        self.setup = setup
        setup = setup._replace(build=simulated_build(setup.build, self.on_alarm))
        self.peers = {name: f"http://{name}:1" for name in NAMES[:servers]}
        self.active: list[LedgerHost] = [LedgerHost(name, self.peers, setup, self.network, seed) for name in self.peers]
        self.observed = Observations(setup.limits.request_ids)
        self.backups: list[LedgerBackup] = []
        self._tasks: dict[asyncio.Task[object], None] = {}  # an ordered set, so that runs repeat
        for host in self.active:
            host.on_error = partial(self._on_error, host)
            host.on_exit = partial(self.start, host)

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
            self.report("calls", f"a call raises {error!r}")

    # The supervisor

    @property
    def supervised(self) -> list[LedgerHost]:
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
            host.failing.clear()
            host.clock.set_rate(1.0)
        super().end_faults()

    def _on_error(self, host: LedgerHost, error: BaseException) -> None:
        logger.error(str(error), server=host.name)
        if isinstance(error, FailedCheckError) or (host.is_supervised and not is_injected(host, error)):
            self.report_stop(host, error)
        elif host.is_supervised:
            self.restart_later(host)

    # Clients. Each request returns whether it has succeeded.

    async def send_requests(self, seconds: float) -> None:
        """Send random requests to random nodes for some time, without waiting for the answers."""
        requests = (self.write, self.write, self.write_with_id, self.write_with_id, self.cancel_write, self.read)
        now = asyncio.get_running_loop().time
        end = now() + seconds
        while now() < end:
            await asyncio.sleep(self.random.uniform(0, MAX_REQUEST_INTERVAL_S))
            self.spawn(self.random.choice(requests)(self.random.choice(self.active)))

    async def write(self, host: LedgerHost, timeout_s: float | None = None) -> bool:
        command = self.observed.new_command(has_id=False)
        length = self.observed.length
        try:
            async with asyncio.timeout(timeout_s):
                position = await host.call(lambda node: node.propose(command))
        except (RequestRefusedError, ConnectionRefusedError):
            self.observed.excluded |= {command}
            return False
        except (*REQUEST_FAILURES, TimeoutError):
            host.abandoned.add(command)
            return False
        self.observed.on_written(host.name, command, position, length)
        return True

    async def cancel_write(self, host: LedgerHost) -> bool:
        return await self.write(host, self.random.uniform(0, MAX_IMPATIENT_S)) or await self.read(host)

    async def write_with_id(self, host: LedgerHost) -> bool:
        """Send a command, and repeat it at random nodes if it fails, or if the client loses the answer."""
        command = self.observed.new_command(has_id=True)
        length = self.observed.length
        for attempt in range(MAX_ATTEMPTS):
            self.counts["retries with a request id"] += attempt > 0
            try:
                position = await host.call(lambda node: node.propose(command, request_id=command))
            except AlreadyAppliedError:
                # Only a disk machine loses results: those of the commands that it already had when its node started.
                if not (attempt and self.setup.is_on_disk):
                    raise FailedCheckError("ledger", f"{host.name} has no result for {command}") from None
            except REQUEST_FAILURES:
                pass
            else:
                self.observed.on_written(host.name, command, position, length)
                if self.random.random() < 0.7:
                    return True
            await asyncio.sleep(self.random.random())
            host = self.random.choice(self.active)
        return False

    async def read(self, host: LedgerHost) -> bool:
        length = self.observed.length
        undecided = host.abandoned.copy()
        with suppress(*REQUEST_FAILURES):
            ledger = (await host.call(lambda node: node.read(lambda machine: " ".join(machine.store)))).split()
            self.observed.on_read(host.name, ledger, length)
            self.observed.excluded |= undecided.difference(ledger)
            return True
        return False

    # Liveness checks, which raise FailedCheckError

    async def require_soon(self, condition: Callable[[], object], check: str, problem: str) -> None:
        async with within_patience(check, problem):
            while not condition():
                await asyncio.sleep(POLL_INTERVAL_S)

    async def require_service(self, hosts: Sequence[LedgerHost], check: str, situation: str) -> None:
        """Require that a write, and then a read, succeeds at one of these hosts."""
        names = " or ".join(host.name for host in hosts)
        for kind, request in (("write", self.write), ("read", self.read)):
            async with within_patience(check, f"{situation}, no {kind} succeeds at {names}"):
                while not await request(self.random.choice(hosts)):
                    await asyncio.sleep(POLL_INTERVAL_S)

    async def require_recovery(self) -> None:
        """End all faults. Every supervised node must then serve requests, and every earlier call must return."""
        self.end_faults()
        for host in self.supervised:
            await self.require_service([host], "liveness", "without faults")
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


def is_injected(host: LedgerHost, error: BaseException) -> bool:
    """Return whether a fault of the host's disk or ledger has caused an error."""
    return host.disk.explains(error) or isinstance(error.__cause__, InjectedError)
