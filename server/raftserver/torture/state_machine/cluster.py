"""A simulated cluster that replicates a user's state machine, and one run of it under faults."""

import asyncio
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any

from raftimpl.core.types import InvariantViolationError
from raftimpl.description import Description
from raftproof import UsageError
from raftserver.node import Reason, RequestRefusedError, StateMachineError
from raftserver.node.api import Parts
from raftserver.torture.nemesis import schedule
from raftserver.torture.polling import POLL_INTERVAL_S
from raftserver.torture.simulated.faults import BASIC_FAULT_KINDS
from raftserver.torture.simulated.library_cluster import REQUEST_FAILURES, NodeCluster, NodeHost, NodeSetup
from raftserver.torture.simulated.limits import LIMITS
from raftserver.torture.state_machine.on_disk import DiskChecker, NodeFiles, ObservedDiskMachine
from raftserver.torture.state_machine.replica_checker import ObservedMachine, ReplicaChecker
from raftserver.torture.violations import FailedCheckError, TortureViolation

KINDS = {
    name: BASIC_FAULT_KINDS[name]
    for name in (
        *("loss", "duplication", "reordering", "delay", "broken connections", "cut", "isolation", "partition"),
        *("crash", "crash within a sync", "clean restart", "quick restarts", "power failure", "pause", "slow disk"),
    )
}

SECONDS = 10.0
FAULTS = 10
REQUESTS_PER_S = 30


class MachineCluster(NodeCluster):
    """One run. The nodes report each command to `checker`, and answer clients with their number of commands."""

    def __init__(
        self,
        checker: ReplicaChecker,
        new_command: Callable[[Random], Any],
        servers: int,
        seed: str,
        design: Description,
    ) -> None:
        super().__init__(seed, servers, NodeSetup(Parts(), LIMITS, design=design))
        self._checker = checker
        self._new_command = partial(new_command, Random(f"{seed}/commands"))
        self._files = {host: NodeFiles(Random(f"{seed}/{host.name}/files")) for host in self.active}
        self._last_acknowledged = 0  # the most commands that a response has shown: later requests must see as many
        self._error: BaseException | None = None

    def machine_of(self, host: NodeHost) -> Callable[..., Any]:
        if isinstance(self._checker, DiskChecker):
            return partial(ObservedDiskMachine, self._checker, self._files[host])
        return partial(ObservedMachine, self._checker)

    def on_host_error(self, host: NodeHost, error: BaseException) -> None:
        self.on_call_error(error)

    def on_call_error(self, error: BaseException) -> None:
        self._error = self._error or error

    async def run(self) -> TortureViolation | None:
        """Return the first violation. Raises UsageError for an invalid command."""
        async with self.running():
            playing = asyncio.create_task(self._play())
            while not (playing.done() or self._error or self._checker.violation):
                await asyncio.wait([playing], timeout=POLL_INTERVAL_S)
            if not playing.cancel():
                playing.result()
        if violation := self._checker.violation or self._violation_of_error():
            return violation
        for violation in self.violations:
            design = self.setup.design
            culprit = "raftserver" if design.is_standard else f"the rules {design.title} or in raftserver"
            text = f"{violation.text}; this is a bug in {culprit}, not in your state machine"
            self._checker.report("cluster", len(self._checker.outcomes) - 1, text)
        return self._checker.violation

    async def _play(self) -> None:
        self.end_faults()
        faults = schedule(self.seed, self.servers, SECONDS, FAULTS, KINDS)
        injections = [self.spawn(self.inject(fault, KINDS)) for fault in faults]
        await self.send_requests((*[self.write] * 4, self.read), REQUESTS_PER_S, SECONDS)
        await asyncio.wait(injections)
        self.counts["faults"] += len(faults)
        await self.require_liveness()
        if len(self._checker.outcomes) - 1 > self.counts["proposed"]:
            raise FailedCheckError("cluster", "more commands were applied than proposed")

    async def write(self, host: NodeHost) -> bool:
        command = self._new_command()
        acknowledged = self._last_acknowledged
        self.counts["proposed"] += 1
        try:
            count = await host.call(lambda node: node.propose(command))
        except REQUEST_FAILURES as error:
            if isinstance(error, RequestRefusedError) and error.reason is Reason.INVALID_COMMAND:
                raise UsageError(str(error)) from None
            return False
        self._on_response(count, acknowledged)
        return True

    async def read(self, host: NodeHost) -> bool:
        acknowledged = self._last_acknowledged
        with suppress(*REQUEST_FAILURES):
            self._on_response(await host.call(lambda node: node.inspect(lambda machine: machine.count)), acknowledged)
            return True
        return False

    def _on_response(self, count: int, acknowledged: int) -> None:
        """Require that a request has seen all commands that were acknowledged before it began."""
        if count < acknowledged:
            raise FailedCheckError("cluster", f"a request sees only {count} of {acknowledged} acknowledged commands")
        self._last_acknowledged = max(self._last_acknowledged, count)

    def _violation_of_error(self) -> TortureViolation | None:
        error = self._error
        if isinstance(error, InvariantViolationError) and not self.setup.design.is_standard:
            return TortureViolation("rules", str(error))
        if not isinstance(error, StateMachineError | None):
            raise error
        while error and isinstance(error.__cause__, StateMachineError | UsageError):
            error = error.__cause__
        if isinstance(error, UsageError):
            raise error
        text = re.sub(r"Observed\w*Machine", "the machine", str(error))
        return TortureViolation("exception", text) if error else None
