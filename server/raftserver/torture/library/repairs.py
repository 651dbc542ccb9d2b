"""Test how operators repair a cluster, despite mistakes, damaged files and interruptions at random writes.

Most of these operations destroy a cluster. So the run takes images of its disks, and each operation starts a new
cluster from a random image. The clients continue with what they knew when the image was taken.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from raftimpl.features import Feature
from raftserver.common.json_logging import logger
from raftserver.node import ConfigurationError, DiskError, restore_backup
from raftserver.node.errors import MachineAheadError
from raftserver.node.salvage import salvage
from raftserver.node.storage import layout
from raftserver.node.storage.identity import recorded_members
from raftserver.node.storage.inspection import inspected
from raftserver.torture.library.cluster import LedgerCluster
from raftserver.torture.library.disk_damage import DirectoryDamager, entries_of
from raftserver.torture.library.faults import delete
from raftserver.torture.library.late_retries import retry_earlier_commands
from raftserver.torture.library.ledger import Observations
from raftserver.torture.promises import tolerated_failures
from raftserver.torture.simulated.faults import interrupt_write
from raftserver.torture.simulated.library_cluster import NodeHost
from raftserver.torture.simulated.power_loss_filesystem import Inode, MemoryFileSystem
from raftserver.torture.simulated.slow_failing_disk import DATA_DIR, ProcessSystem, offline_system
from raftserver.torture.violations import FailedCheckError, TortureViolation

IMAGE_INTERVAL_S = 0.25
REPAIRS = 3
DAMAGED_COPIES = 4
MAX_INTERRUPTIONS = 3

WRITES_PER_OPERATION = 50
"""Roughly how many system calls of a repair operation change or sync files."""

DAMAGED_DIR = Path("/damaged")
BACKUP_FILE = Path("/backup")


class LedgerImage(NamedTuple):
    """The disks of a cluster after a power failure, and the state of the node on which the operator works."""

    time: float
    disks: Sequence[Inode]
    observed: Observations
    position: int
    """The position in the cluster of the node that the operator repairs."""
    applied: int
    """The number of commands that the node had applied."""
    uncommitted: int
    """The number of entries in the node's log that it did not know to be committed."""


async def take_images(cluster: LedgerCluster, images: list[LedgerImage]) -> None:
    """Keep adding images to a list, until this is cancelled."""
    while True:
        await asyncio.sleep(IMAGE_INTERVAL_S)
        now = asyncio.get_running_loop().time()
        disks = [host.disk.root.after_power_loss(cluster.random) for host in cluster.active]
        observed = cluster.observed.copy()
        for position, host in enumerate(cluster.active):
            if host.node and (applied := len(host.node.driver.replica.machine.store)):
                state = host.node.driver.state
                uncommitted = state.log.last_index - state.commit_index
                images.append(LedgerImage(now, disks, observed, position, applied, uncommitted))


async def check_repairs(original: LedgerCluster, images: Sequence[LedgerImage]) -> None:
    """Run random operations on random images, and report their violations to the original cluster."""
    random = original.random
    weights = [1 + 3 * min(image.uncommitted, 3) ** 2 for image in images]  # these entries make a repair hard
    for image in random.choices(images, weights, k=REPAIRS):
        [name] = random.choices(list(OPERATIONS), [operation.weight for operation in OPERATIONS.values()])
        older = random.choice([other for other in images if other.time <= image.time])
        repair = RepairScenario(original, image, older)
        title = f"{name} of {repair.host.name}, with the disks of {image.time:.2f} s"
        logger.warning(f"repair: {title}")
        original.counts["repairs"] += 1
        for violation in await repair.run(OPERATIONS[name]):
            original.report(violation.check, f"{title}: {violation.text}")


class RepairScenario:
    """A stopped copy of a cluster, in which an operator repairs one `host`. The operations raise FailedCheckError.

    After each operation, all hosts that are still supervised must serve requests.
    """

    def __init__(self, original: LedgerCluster, image: LedgerImage, older: LedgerImage) -> None:
        seed = str(original.random.random())
        self.cluster = cluster = LedgerCluster(seed, original.servers, original.setup, original.is_on_disk)
        cluster.observed = image.observed.copy()
        cluster.counts = original.counts
        for host, disk in zip(cluster.active, image.disks, strict=True):
            host.disk.root = disk.copy()
        self.host = cluster.active[image.position]
        self._others = [host for host in cluster.active if host is not self.host]
        self._has_other_majority = tolerated_failures(original.setup.design, cluster.servers) > 0
        self._random = cluster.random
        self._original = original
        self._image = image
        self._older = older

    async def run(self, operation: RepairOperation) -> list[TortureViolation]:
        async with self.cluster.running():
            self._check_damaged_copies()
            await operation.perform(self)
            await self.cluster.require_liveness()
            await retry_earlier_commands(self.cluster)
        return self.cluster.violations

    def _damager(self) -> DirectoryDamager:
        disks = self._image.disks
        position = self._image.position
        try:
            return DirectoryDamager(disks[position], self._older.disks[position], disks[position - 1], self._random)
        except DiskError as error:
            raise FailedCheckError("disks", f"the node cannot start after a power failure: {error}") from error

    def _check_damaged_copies(self) -> None:
        damager = self._damager()
        for _ in range(DAMAGED_COPIES):
            damager.check(*damager.damaged_copy())
            self.cluster.counts["damaged directories"] += 1

    # Operations

    async def force(self) -> None:
        """Force a new cluster. After interruptions, the operator may give up, because the other nodes are back."""
        host = self.host
        host.forces = True
        await self._interrupt(host, until=lambda: not host.forces)
        members = recorded_members(DATA_DIR, MemoryFileSystem(host.disk.root))
        if members and not members.generation and self._random.random() < 0.8:
            await self._return_to_old_cluster()
        else:
            if host.forces and members and members.generation:  # a supervisor may restart the node without the option
                host.forces = False
                host.forces = isinstance(await self._attempt(host), DiskError)
            self._continue_alone(self._image.applied)

    async def _return_to_old_cluster(self) -> None:
        self.host.forces = False
        if self._has_other_majority and self._random.random() < 0.8:
            await self._serve_without_host()
        error = await self._attempt(self.host)
        if isinstance(error, MachineAheadError):
            delete(self.host, layout.MACHINE)

    async def needless_force(self) -> None:
        """Try to force a new cluster while all other nodes run. The old cluster must survive that."""
        await self.cluster.require_liveness()
        self.host.kill()
        self.host.forces = True
        error = await self._attempt(self.host)
        self.host.forces = False
        if self._others and not isinstance(error, ConfigurationError):
            raise FailedCheckError("repairs", "force_new_cluster is not refused, although there is a quorum")

    async def salvage(self) -> None:
        """Salvage a damaged directory, and force a new cluster with the result."""
        host = self.host
        disk, description = self._damager().damaged_copy()
        logger.warning(f"damage: {description}")
        disk.entries[DAMAGED_DIR.name] = disk.entries.pop(DATA_DIR.name)

        def tool(system: ProcessSystem) -> bool:
            with inspected(DAMAGED_DIR, system) as found:
                salvage(found, DATA_DIR, host.name, system)
                return found.is_complete and found.members is not None

        try:
            is_complete = tool(offline_system(disk.copy(), self._random))
        except DiskError, ConfigurationError:
            return  # too little is left to salvage
        host.disk.root = disk.copy()
        await self._run_tool(host, tool)
        if not isinstance(await self._attempt(host), DiskError):
            raise FailedCheckError("repairs", "a salvaged directory starts without force_new_cluster")
        host.forces = True
        await self._interrupt(host, until=lambda: not host.forces)
        self._continue_alone(self._image.applied if is_complete else 0)

    async def restore(self) -> None:
        """Restore all nodes from a backup that was made during the faults."""
        if not self._original.backups:
            return
        backup = self._random.choice(self._original.backups)
        self.cluster.observed = self._original.observed.copy()
        self.cluster.observed.truncate(backup.length)
        disk = Inode(is_directory=True)
        offline_system(disk, self._random).store_atomically(str(BACKUP_FILE), backup.content)

        def tool(name: str, system: ProcessSystem) -> None:
            restore_backup(BACKUP_FILE, name, self.cluster.peers, DATA_DIR, system=system)

        for host in self.cluster.active:
            host.disk.root = disk.copy()
            await self._run_tool(host, partial(tool, host.name))

    async def move(self) -> None:
        """Start a node at another address, which it must tell the cluster."""
        cluster = self.cluster
        host = self.host
        if Feature.CHANGES in cluster.setup.design.omits:
            return
        cluster.peers[host.name] = url = f"http://{host.name}:2"

        def has_moved() -> bool:
            recorded = recorded_members(DATA_DIR, MemoryFileSystem(host.disk.root))
            return recorded is not None and recorded.me.peer_urls == (url,)

        cluster.end_faults()
        interrupt_write(cluster, host, among=2 * WRITES_PER_OPERATION)
        await cluster.require_soon(lambda: has_moved() or not host.process, "repairs", "the URL change is stuck")
        cluster.end_faults()
        await cluster.require_soon(has_moved, "repairs", "the URL change is stuck")
        await cluster.require_liveness()
        for node in filter(None, (peer.node for peer in cluster.active)):
            if all(member.peer_urls != (url,) for member in node.driver.replica.members.values()):
                raise FailedCheckError("repairs", f"{node.configuration.me.name} has not learned the new address")

    async def revert(self) -> None:
        """Start a node with an old copy of its disk, or an empty disk. The others must continue without it."""
        cluster = self.cluster
        host = self.host
        if not self._has_other_majority:
            return
        await cluster.require_liveness()
        transports = [other.node.driver.transport for other in self._others if other.node]
        await cluster.require_soon(  # only a node that has met the newer disk can recognize the old one
            lambda: all(transport.is_connected(self._image.position) for transport in transports),
            "liveness",
            "the nodes do not connect",
        )
        for peer in cluster.active:
            peer.kill()
        host.disk.root = self._random.choice((self._older.disks[self._image.position].copy(), Inode(is_directory=True)))
        await self._attempt(host)
        host.is_supervised = False
        await self._serve_without_host()
        # The node stops only if it recognizes those that refuse it: they might belong to another cluster.
        if await cluster.write(host) or await cluster.read(host):
            raise FailedCheckError("repairs", "the cluster accepts a node that has lost votes and entries")

    # Their steps

    async def _attempt(self, host: NodeHost) -> BaseException | None:
        """Start a host's process unsupervised, and wait until it serves or exits. Return its error, if any."""
        host.is_supervised = False
        host.start()
        await self.cluster.require_soon(lambda: host.is_serving or not host.process, "calls", "a start does not return")
        host.disk.heal()
        host.is_supervised = True
        return host.error

    async def _interrupt(self, host: NodeHost, until: Callable[[], bool]) -> None:
        """Start a host's operation a few times, with a crash or an error at a random write. Stop once `until` holds."""
        for _ in range(self._random.randint(1, MAX_INTERRUPTIONS)):
            if until():
                return
            interrupt_write(self.cluster, host, among=WRITES_PER_OPERATION)
            error = await self._attempt(host)
            if error and not self.cluster.is_injected(host, error):
                raise FailedCheckError("repairs", f"the operation fails: {error!r}")

    async def _run_tool(self, host: NodeHost, tool: Callable[[ProcessSystem], object]) -> None:
        """Run a restore or salvage with interruptions, and check that running it again completes the data directory."""

        def is_filled() -> bool:
            names = entries_of(host.disk.root)
            return layout.IDENTITY in names and layout.UNFINISHED not in names

        host.tool = tool
        await self._interrupt(host, until=is_filled)
        host.tool = None
        if layout.UNFINISHED in entries_of(host.disk.root) and not await self._attempt(host):
            raise FailedCheckError("repairs", "a node starts with an unfinished directory")
        if not is_filled():
            host.tool = tool
            if error := await self._attempt(host):
                raise FailedCheckError("repairs", f"the operation cannot be repeated: {error!r}")
            host.lose_power()

    async def _serve_without_host(self) -> None:
        for other in self._others:
            other.start()
        await self.cluster.require_service(self._others, "liveness", f"without {self.host.name}")

    def _continue_alone(self, kept_commands: int) -> None:
        self.cluster.observed.truncate(kept_commands)
        for other in self._others:
            other.is_supervised = False


class RepairOperation(NamedTuple):
    """A repair operation, with its relative frequency."""

    weight: int
    perform: Callable[[RepairScenario], Awaitable[None]]


OPERATIONS = {
    "force": RepairOperation(8, RepairScenario.force),
    "needless force": RepairOperation(1, RepairScenario.needless_force),
    "salvage": RepairOperation(3, RepairScenario.salvage),
    "restore": RepairOperation(2, RepairScenario.restore),
    "move": RepairOperation(1, RepairScenario.move),
    "reverted disk": RepairOperation(1, RepairScenario.revert),
}
