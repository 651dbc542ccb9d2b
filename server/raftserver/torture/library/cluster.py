"""A simulated cluster that replicates a ledger, and the requests of its clients."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from raftserver.node import AlreadyAppliedError, OutcomeUnknownError, Reason, RequestRefusedError
from raftserver.torture.library.ledger import DiskLedger, InjectedError, MemoryLedger, Observations
from raftserver.torture.simulated.host import TIMING
from raftserver.torture.simulated.library_cluster import REQUEST_FAILURES, NodeCluster, NodeHost, NodeSetup, Request
from raftserver.torture.violations import FailedCheckError

LEDGER_TIMING = TIMING._replace(heartbeat_interval=0.1)
"""The timing of the ledger's nodes. They send fewer heartbeats, which makes the simulation cheaper."""

MAX_IMPATIENT_S = 0.02
MAX_ATTEMPTS = 3


class LedgerBackup(NamedTuple):
    """A file of `Node.backup`, and the number of commands that were acknowledged before that call."""

    content: bytes
    length: int


class LedgerCluster(NodeCluster):
    """Nodes with a ledger, in memory or as a disk machine.

    Attributes:
        failing: By host, the names of the ledger's methods that raise an exception now.
    """

    def __init__(self, seed: str, servers: int, setup: NodeSetup, is_on_disk: bool) -> None:
        super().__init__(seed, servers, setup)
        self.is_on_disk = is_on_disk
        self.observed = Observations()
        self.backups: list[LedgerBackup] = []
        self.failing = defaultdict[NodeHost, set[str]](set)
        self._abandoned = defaultdict[NodeHost, set[str]](set)  # commands without a request id that got no answer

    def machine_of(self, host: NodeHost) -> Callable[..., Any]:
        failing = self.failing[host]
        return partial(DiskLedger, failing, host.system) if self.is_on_disk else partial(MemoryLedger, failing)

    def end_faults(self) -> None:
        for methods in self.failing.values():
            methods.clear()
        super().end_faults()

    def is_injected(self, host: NodeHost, error: BaseException) -> bool:
        return super().is_injected(host, error) or isinstance(error.__cause__, InjectedError)

    @property
    def requests(self) -> Sequence[Request]:
        """The requests from which clients choose at random. A request that is listed twice is twice as likely."""
        return (self.write, self.write, self.write_with_id, self.write_with_id, self.cancel_write, self.read)

    async def write(self, host: NodeHost, timeout_s: float | None = None) -> bool:
        command = self.observed.new_command(has_id=False)
        length = self.observed.length
        try:
            async with asyncio.timeout(timeout_s):
                position = await host.call(lambda node: node.propose(command))
        except RequestRefusedError, ConnectionRefusedError:
            self.observed.excluded |= {command}
            return False
        except (*REQUEST_FAILURES, TimeoutError):
            self._abandoned[host].add(command)
            return False
        self.observed.on_written(host.name, command, position, length)
        return True

    async def cancel_write(self, host: NodeHost) -> bool:
        return await self.write(host, self.random.uniform(0, MAX_IMPATIENT_S)) or await self.read(host)

    async def write_with_id(self, host: NodeHost) -> bool:
        """Send a command, and repeat it at random nodes if it fails, or if the client loses the answer."""
        try:
            request_id = await host.call(lambda node: node.new_request_id())
        except REQUEST_FAILURES:
            return False
        command = self.observed.new_command(has_id=True)
        self.observed.request_ids[command] = request_id
        length = self.observed.length
        for attempt in range(MAX_ATTEMPTS):
            self.counts["retries with a request id"] += attempt > 0
            try:
                position = await host.call(lambda node: node.propose(command, request_id=request_id))
            except AlreadyAppliedError:
                # Only a disk machine loses results: those of the commands that it already had when its node started.
                if not (attempt and self.is_on_disk):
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

    async def retry_late(self, host: NodeHost) -> None:
        """Repeat any earlier command that has a request id. The next read shows whether it was applied twice."""
        if not self.observed.request_ids:
            return
        command, request_id = self.random.choice(list(self.observed.request_ids.items()))
        try:
            position = await host.call(lambda node: node.propose(command, request_id=request_id))
        except OutcomeUnknownError as error:
            self.counts["retries with an expired request id"] += error.reason is Reason.EXPIRED_REQUEST_ID
        except REQUEST_FAILURES:
            pass
        else:
            self.observed.on_written(host.name, command, position, length_before=0)

    async def read(self, host: NodeHost) -> bool:
        length = self.observed.length
        undecided = self._abandoned[host].copy()
        with suppress(*REQUEST_FAILURES):
            ledger = (await host.call(lambda node: node.inspect(lambda machine: " ".join(machine.store)))).split()
            self.observed.on_read(host.name, ledger, length)
            self.observed.excluded |= undecided.difference(ledger)
            return True
        return False
