"""A simulated cluster whose nodes run any given state machine, with clients and faults."""

import asyncio
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

from raftimpl.node import Node, Reason, RequestFailedError, RequestRefusedError, StateMachineError
from raftimpl.node.api import Parts
from raftimpl.node.bootstrap import configuration_for
from raftproof.errors import UsageError
from raftproof.torture.checks import TortureViolation, poll_until_gone
from raftproof.torture.nemesis import Fault, schedule
from raftproof.torture.simulated.base_cluster import SimulatedCluster
from raftproof.torture.simulated.disk import ProcessSystem
from raftproof.torture.simulated.faults import BASIC_FAULT_KINDS
from raftproof.torture.simulated.limits import LIMITS
from raftproof.torture.simulated.network import SimulatedTransport, VirtualListener, VirtualNetwork
from raftproof.torture.simulated.server import TIMING, VirtualHost
from raftproof.torture.state_machine.on_disk import DiskChecker, NodeFiles, ObservedDiskMachine
from raftproof.torture.state_machine.replica_checker import ObservedMachine, ReplicaChecker

KINDS = {
    name: BASIC_FAULT_KINDS[name]
    for name in (
        *("loss", "duplication", "reordering", "delay", "broken connections", "cut", "isolation", "partition"),
        *("crash", "crash within a sync", "clean restart", "quick restarts", "power failure", "pause", "slow disk"),
    )
}

SECONDS = 10.0
FAULTS = 10
CLIENTS = 3
MAX_PAUSE_S = 0.2
RECOVERY_TIMEOUT_S = 20.0

READ_PROBABILITY = 0.2


class NodeHost(VirtualHost):
    """A machine that runs a node. `node` is that of the last process."""

    node: Node[Any]

    def __init__(
        self, name: str, peers: Mapping[str, str], checker: ReplicaChecker, network: VirtualNetwork, seed: str
    ) -> None:
        super().__init__(name, name, network, seed)
        self._peers = peers
        self._new_machine: Callable[..., Any] = partial(ObservedMachine, checker)
        if isinstance(checker, DiskChecker):
            self._new_machine = partial(ObservedDiskMachine, checker, NodeFiles(Random(f"{seed}/{name}/files")))

    @property
    def applied(self) -> int:
        """The number of commands that its machine has."""
        return self.node.driver.replica.machine.count  # type: ignore[no-any-return]

    async def serve(self, system: ProcessSystem) -> None:
        configuration = configuration_for(self.name, self._peers, Path("/data"), system=system)
        configuration = configuration._replace(timing=TIMING, limits=LIMITS)
        parts = Parts(transport=SimulatedTransport, listener=VirtualListener, system=system)
        async with await Node.open(self._new_machine, configuration, parts) as self.node:
            self.is_serving = True
            stopping = asyncio.create_task(self._stop_requested.wait())
            while not (stopping.done() or self.node.driver.is_stopping):
                await asyncio.wait([stopping], timeout=MAX_PAUSE_S)
            self.is_serving = False


class MachineCluster(SimulatedCluster):
    """One run. The members never change."""

    def __init__(self, checker: ReplicaChecker, new_command: Callable[[Random], Any], servers: int, seed: str) -> None:
        super().__init__(VirtualNetwork(Random(f"{seed}/network")), Random(f"{seed}/cluster"))
        peers = {f"s{number}": f"http://s{number}:1" for number in range(servers)}
        self.active: list[NodeHost] = [NodeHost(name, peers, checker, self.network, seed) for name in peers]
        self._checker = checker
        self._new_command = new_command
        self._seed = seed
        self._last_acknowledged = 0  # the most commands that a response has shown: later requests must see as many
        self._error: BaseException | None = None

    def start(self, host: VirtualHost) -> None:
        if not self._has_failed:  # a broken machine would only fail again
            host.on_error = self._on_error
            host.start()

    def _on_error(self, error: BaseException) -> None:
        self._error = self._error or error

    @property
    def _has_failed(self) -> bool:
        return bool(self._error or self._checker.violation)

    async def run(self) -> TortureViolation | None:
        """Return the first violation. Raises UsageError for an invalid command."""
        for host in self.active:
            self.start(host)
        faults = schedule(self._seed, self.servers, SECONDS, FAULTS, KINDS)
        tasks = [asyncio.create_task(work) for work in (*map(self._inject, faults), *map(self._client, range(CLIENTS)))]
        try:
            await asyncio.gather(*tasks)
            await self._recover()
        finally:
            for task in tasks:
                task.cancel()
            for host in self.active:
                host.kill()
            await asyncio.sleep(1)  # for their tasks to unwind
        return self._checker.violation or self._violation_of_error()

    def _violation_of_error(self) -> TortureViolation | None:
        error = self._error
        if not isinstance(error, StateMachineError | None):
            raise error
        while error and isinstance(error.__cause__, StateMachineError | UsageError):
            error = error.__cause__
        if isinstance(error, UsageError):
            raise error
        text = re.sub(r"Observed\w*Machine", "the machine", str(error))
        return TortureViolation("exception", text) if error else None

    async def _inject(self, fault: Fault) -> None:
        await asyncio.sleep(fault.at)
        leaders = [at for at, host in enumerate(self.active) if host.is_serving and host.node.leadership.is_leader]
        self.counts["faults"] += 1
        await KINDS[fault.kind].inject(self, fault.aimed(leaders[0] if leaders else None, self.servers))

    async def _client(self, number: int) -> None:
        random = Random(f"{self._seed}/client {number}")
        while asyncio.get_running_loop().time() < SECONDS and not self._has_failed:
            await asyncio.sleep(random.uniform(0, MAX_PAUSE_S))
            host = random.choice(self.active)
            if host.process and host.is_serving:
                with suppress(ConnectionResetError, RequestFailedError):
                    await host.process.call(self._request(host.node, random))

    async def _request(self, node: Node[Any], random: Random) -> None:
        """Read or write; either must see all commands that were acknowledged before."""
        before = self._last_acknowledged
        if random.random() < READ_PROBABILITY:
            seen = await node.read(lambda machine: machine.count)
        else:
            self.counts["proposed"] += 1
            try:
                seen = await node.propose(self._new_command(random))
            except RequestRefusedError as error:
                if error.reason is Reason.INVALID_COMMAND:
                    raise UsageError(str(error)) from None
                raise
        self._last_acknowledged = max(self._last_acknowledged, seen)
        if seen < before:
            self._checker.report(
                "cluster",
                before,
                f"a request sees only {seen} commands; this is a bug in raftimpl, not in your state machine",
            )

    async def _recover(self) -> None:
        self.end_faults()

        async def lagging() -> list[str]:
            last = len(self._checker.outcomes) - 1
            behind = [host.name for host in self.active if not host.is_serving or host.applied < last]
            return [] if self._has_failed else behind

        behind = await poll_until_gone(lagging, RECOVERY_TIMEOUT_S)
        last = len(self._checker.outcomes) - 1
        if behind or last > self.counts["proposed"]:
            problem = f"{', '.join(behind)} never apply it" if behind else "fewer commands were proposed"
            self._checker.report("cluster", last, f"{problem}; this is a bug in raftimpl, not in your state machine")
