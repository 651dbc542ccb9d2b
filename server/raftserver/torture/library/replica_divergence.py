"""Damage the state of running nodes among restarts, snapshots and replacements, and check their comparison.

The simulation sees which states are damaged, whereas the nodes must find out from their checksums. It requires that

- no node with a healthy state is ever outvoted;
- a node whose state differs from another serving node's says so, and refuses backups unless a majority confirms it;
- a dispute alone does not stop writes;
- the remedy in the library guide ends every alarm.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import wraps
from itertools import count, permutations
from math import inf
from typing import Any

from raftserver.common.json_logging import logger
from raftserver.node import ConfigurationError, Node, Reason, RequestRefusedError
from raftserver.node.driver.driver import Driver
from raftserver.node.storage import layout
from raftserver.torture.library.cluster import LedgerCluster
from raftserver.torture.library.faults import delete
from raftserver.torture.polling import POLL_INTERVAL_S, poll_until_gone
from raftserver.torture.promises import tolerated_failures
from raftserver.torture.simulated.host import NAMES
from raftserver.torture.simulated.library_cluster import (
    PATIENCE_S,
    REQUEST_FAILURES,
    NodeHost,
    NodeSetup,
    within_patience,
)
from raftserver.torture.violations import FailedCheckError

CHECK = "disputes"

DISPUTED_RUNS = "runs with an undecided dispute"
DECIDED_RUNS = "disputes decided by a replacement"
OUTVOTED_NODES = "damaged nodes outvoted"
"""Keys of a cluster's `counts`."""

STATE_HASH_PROBABILITY = 0.7
EVENTS_BEFORE_DAMAGE = 3
EVENTS_AFTER_DAMAGE = 3
MAX_EVENT_INTERVAL_S = 1.0
WRITES_PER_S = 15
BURST_WRITES = 20

SETTLING_S = 2.0
"""How long to wait for the nodes' verdicts to settle. It spans several comparison points, so a majority can decide."""


async def check_disputes(original: LedgerCluster) -> None:
    """Run the dispute scenario on a new cluster with the same setup, and add its violations to the original cluster."""
    logger.warning("a new cluster begins, whose states will be damaged")
    scenario = DisputeScenario(f"{original.seed}/disputes", original.servers, original.setup, original.is_on_disk)
    await scenario.run()
    original.counts += scenario.counts
    original.violations += scenario.violations


class DisputeScenario(LedgerCluster):
    """A cluster whose states are damaged, and an operator who repairs it. `active` contains the current members.

    A member that is not supervised is down for the time being.
    """

    def __init__(self, seed: str, servers: int, setup: NodeSetup, is_on_disk: bool) -> None:
        driver = type("Driver", (OutvoteReportingDriver, setup.parts.driver), {"on_outvoted": self._on_outvoted})
        super().__init__(seed, servers, setup._replace(parts=setup.parts._replace(driver=driver)), is_on_disk)
        self._size = servers
        self._offers_hash = self.random.random() < STATE_HASH_PROBABILITY
        self._new_names = (NAMES[number] for number in count(servers))
        self._healthy_hosts: set[NodeHost] = set()  # have served a healthy state since the first damage

    def machine_of(self, host: NodeHost) -> Callable[..., Any]:
        ledger = super().machine_of(host)
        return ledger if self._offers_hash else without_state_hash(ledger)

    async def read(self, host: NodeHost) -> bool:
        """Read without checking the commands, because a disputed node serves its damaged state."""
        with suppress(*REQUEST_FAILURES):
            await host.call(lambda node: node.inspect(lambda _: None))
            return True
        return False

    def on_host_error(self, host: NodeHost, error: BaseException) -> None:
        if host.joins and isinstance(error, ConfigurationError):  # no member with a quorum has answered it yet
            self.restart_later(host)
        else:
            super().on_host_error(host, error)

    async def run(self) -> None:
        async with self.running():
            await self.require_liveness()
            clients = self.spawn(self.send_requests([self.write], WRITES_PER_S, inf))
            await self._suffer(EVENTS_BEFORE_DAMAGE, self._events)
            background = [clients, self.spawn(self._note_healthy_hosts())]
            await self._damage()
            await self._suffer(self.random.randint(0, EVENTS_AFTER_DAMAGE), [*self._events, self._damage])
            await asyncio.sleep(SETTLING_S)
            if self.random.random() < 0.25 or not await self._serves_soon():
                self._bring_back()
            if silent := await poll_until_gone(self._unreported_dispute, PATIENCE_S):
                raise FailedCheckError(CHECK, silent)
            await self._check_service()
            await self._repair()
            for task in background:
                task.cancel()
            await self.require_liveness()

    @property
    def _serving(self) -> list[NodeHost]:
        return [host for host in self.supervised if host.is_serving]

    @property
    def _disputed(self) -> list[NodeHost]:
        return [host for host in self._serving if node_of(host).status().is_disputed]

    @property
    def _trusted(self) -> NodeHost:
        """The member whose data the operator keeps: preferably a voter that has not diverged, with the least damage."""

        def defects(host: NodeHost) -> tuple[bool, bool, int]:
            return node_of(host).is_learner, node_of(host).status().is_diverged, len(damage_of(host))

        return min((host for host in self.supervised if host.node), key=defects)

    # Events. Some are coroutines.

    @property
    def _events(self) -> list[Callable[[], object]]:
        return [self._take_down, self._take_down, self._bring_back, self._restart, self._transfer, self._replace_any]

    async def _suffer(self, events: int, kinds: list[Callable[[], object]]) -> None:
        for _ in range(events):
            await asyncio.sleep(self.random.uniform(0, MAX_EVENT_INTERVAL_S))
            event = self.random.choice(kinds)()
            if isinstance(event, Coroutine):
                await event

    async def _damage(self) -> None:
        victims = [host for host in self._serving if node_of(host).driver.replica.machine.store]
        leaders = [host for host in victims if node_of(host).leadership.is_leader]  # their damage can spread
        if not victims:
            return
        host = self.random.choice(victims + 2 * leaders)
        logger.warning("fault: damaged state", victim=host.name)
        self.expects_alarms = True
        node_of(host).driver.replica.machine.corrupt(self.random)
        if self.random.random() < 0.5:  # so that the damage gets into a snapshot before the next comparison
            for _ in range(BURST_WRITES):
                await self.write(host, timeout_s=POLL_INTERVAL_S)

    def _take_down(self) -> None:
        """Crash a member and keep it down, if a majority remains. It misses comparisons, and will need a snapshot."""
        if self.servers - len(self.supervised) < tolerated_failures(self.setup.design, self.servers):
            host = self.random.choice(self.supervised)
            logger.warning("fault: lasting crash", victim=host.name)
            host.is_supervised = False
            self.crash(host)

    def _bring_back(self) -> None:
        for host in self.active:
            host.is_supervised = True
            self.start(host)

    def _restart(self) -> None:
        """Restart a node, which rebuilds its state. Damage remains if its snapshot or its files contain it."""
        host = self.random.choice(self.supervised)
        logger.warning("fault: restart", victim=host.name)
        self.crash(host, loses_power=self.random.random() < 0.5)
        if self.random.random() < 0.5:
            delete(host, layout.MACHINE)
        self.start(host)

    def _transfer(self) -> None:
        if self.leader is not None:
            self.spawn(self.active[self.leader].call(lambda node: node.resign()))

    async def _replace_any(self) -> None:
        """Replace a member that is down, or else any member, damaged or not. The new one copies the leader's state."""
        if await self._serves_soon():
            down = [host for host in self.active if not host.is_supervised]
            await self._remove(self.random.choice(down or self.active))
            await self._add()

    # The checks

    def _on_outvoted(self, driver: Driver) -> None:
        self.counts[OUTVOTED_NODES] += 1
        if not driver.replica.machine.damage:
            self.report(CHECK, f"{NAMES[driver.state.id]} is outvoted, although its state is healthy")

    async def _note_healthy_hosts(self) -> None:
        while True:
            self._healthy_hosts.update(host for host in self._serving if not damage_of(host))
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _unreported_dispute(self) -> str:
        """Describe a node that should report a dispute but does not, or return an empty string if there is none."""
        parties = [host for host in self._serving if not node_of(host).status().is_diverged]
        for host, other in permutations(parties, 2):
            if damage_of(host) == damage_of(other) or host in self._disputed:
                continue
            # The other node may not have heard the majority that has confirmed this one.
            may_be_confirmed = not damage_of(host) and len(self._healthy_hosts) > 1
            if not (may_be_confirmed and node_of(other).driver.state.id in node_of(host).driver.comparison.suspects):
                return f"the states of {host.name} and {other.name} differ, but {host.name} reports no dispute"
        return ""

    async def _serves_soon(self) -> bool:
        """Return whether the cluster soon serves requests. If not, fail the check unless some node has diverged."""
        try:
            await self.require_service(self.supervised, "liveness", "with damaged states")
        except FailedCheckError:
            if not any(node_of(host).status().is_diverged for host in self._serving):
                raise
            return False
        return True

    async def _check_service(self) -> None:
        await asyncio.sleep(SETTLING_S)
        for host in self._disputed:
            await self.require_service([host], CHECK, "during a dispute")
            try:
                await host.call(lambda node: node.backup("/backup"))
            except REQUEST_FAILURES:
                continue
            if host in self._disputed:
                raise FailedCheckError(CHECK, f"{host.name} writes a backup of a disputed state")

    # The operator

    async def _repair(self) -> None:
        """Follow "Decide a dispute" in the library guide."""
        has_dispute = bool(self._disputed)
        self.counts[DISPUTED_RUNS] += has_dispute
        logger.warning("the operator repairs the cluster", disputed=[host.name for host in self._disputed])
        for host in [host for host in self.active if not host.is_supervised]:
            await self._remove(host)
        has_dispute = bool(self._disputed)
        while wrong := [host for host in self._serving if damage_of(host) != damage_of(self._trusted)]:
            await self._remove(wrong[0])
        while self.servers < self._size:
            await self._add()
        for _ in range(self._size):
            await asyncio.sleep(SETTLING_S)
            if remaining := [host for host in self._serving if has_lasting_alarm(host)]:
                self.counts["replacements of a node that agrees again"] += 1
                await self._remove(remaining[0])
                await self._add()
            else:
                break
        await self.require_soon(
            lambda: not any(node_of(host).status().error for host in self.active),
            CHECK,
            "the removal of the wrong members does not end the alarms",
        )
        if len(set(map(damage_of, self.active))) > 1:
            raise FailedCheckError(CHECK, "all alarms have ended, but the states still differ")
        self.counts[DECIDED_RUNS] += has_dispute

    async def _remove(self, host: NodeHost) -> None:
        logger.warning("the operator removes a member", victim=host.name)
        was_supervised = host.is_supervised
        host.is_supervised = False  # it will stop with RemovedError
        member = node_of(host).configuration.me.id

        async def remove(node: Node[Any]) -> None:
            try:
                await node.remove_member(member)
            except RequestRefusedError as error:
                if error.reason is not Reason.UNKNOWN_MEMBER:  # otherwise, an earlier attempt has succeeded
                    raise

        await self._operate(remove, f"{'the running' if was_supervised else 'the failed'} {host.name} is not removed")
        host.kill()
        self.active.remove(host)

    async def _add(self) -> None:
        name = next(self._new_names)
        url = f"http://{name}:1"
        logger.warning("the operator adds a member", member=name)

        async def add(node: Node[Any]) -> None:
            try:
                await node.add_member(url)
            except RequestRefusedError as error:
                if error.reason is not Reason.URL_IN_USE:  # otherwise, an earlier attempt has succeeded
                    raise

        await self._operate(add, f"{name} is not added")
        host = self.new_host(name, {member.name: f"http://{member.name}:1" for member in self.active} | {name: url})
        host.joins = True
        self.active.append(host)
        self.start(host)
        await self.require_soon(lambda: host.node and not host.node.is_learner, CHECK, f"{name} does not join")

    async def _operate(self, request: Callable[[Node[Any]], Coroutine[Any, Any, None]], problem: str) -> None:
        """Retry a membership change at the node whose data the operator keeps, until the change succeeds."""
        async with within_patience(CHECK, problem):
            while True:
                with suppress(*REQUEST_FAILURES):
                    return await self._trusted.call(request)
                await asyncio.sleep(POLL_INTERVAL_S)


class OutvoteReportingDriver(Driver):
    """Calls `on_outvoted` at the moment when the node decides that it has diverged."""

    on_outvoted: Callable[[Driver], None]

    def tick(self) -> None:
        had_diverged = bool(self.disk.divergence)
        super().tick()
        if self.disk.divergence and not had_diverged:
            self.on_outvoted(self)


def without_state_hash(new_ledger: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(new_ledger)  # the node tells a disk machine by its signature
    def make(*directory: object) -> object:
        ledger = new_ledger(*directory)
        ledger.state_hash = None
        return ledger

    return make


def node_of(host: NodeHost) -> Node[Any]:
    assert host.node is not None
    return host.node


def damage_of(host: NodeHost) -> tuple[str, ...]:
    damage: tuple[str, ...] = node_of(host).driver.replica.machine.damage
    return damage


def has_lasting_alarm(host: NodeHost) -> bool:
    """Return whether a node may keep its alarm although its state agrees with the others again.

    A snapshot may have made the states agree, and a node without a state hash may have no checksum left to compare.
    """
    driver = node_of(host).driver
    members = driver.membership_view.configuration.members
    is_open = any(dispute.is_final or dispute.opponents & members for dispute in driver.disk.disputes)
    return is_open or bool(driver.disk.divergence)
