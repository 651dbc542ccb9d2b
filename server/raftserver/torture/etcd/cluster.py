"""A simulated etcd cluster: its machines, a supervisor that restarts their servers, and the checks during a run."""

import asyncio
from collections.abc import Collection, Sequence
from functools import partial
from itertools import islice
from random import Random
from typing import Any, NamedTuple

from raftimpl.core.types import Configuration, Role
from raftimpl.description import Description
from raftserver.common.json_logging import logger
from raftserver.etcd.server.config.options import ServerOptions
from raftserver.etcd.server.node_backend import NodeBackend
from raftserver.etcd.server.process import Build, StartedServer
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import Range, Write
from raftserver.node.driver.driver import Driver
from raftserver.node.errors import ConfigurationError, RemovedError
from raftserver.node.replica import Replica
from raftserver.torture.etcd.abandoned_writes import AbandonedWrites, ProposalRecorder
from raftserver.torture.etcd.host import VirtualServer, initial_member_options
from raftserver.torture.etcd.restore_checks import Backup, ClusterImage, DisasterChecks, cluster_image
from raftserver.torture.etcd.watch_checks import WatchClient
from raftserver.torture.nemesis import Fault, FaultKinds, Link
from raftserver.torture.polling import poll_until_gone
from raftserver.torture.simulated.base_cluster import SimulatedCluster
from raftserver.torture.simulated.host import NAMES, TIMING, VirtualHost, host_links, simulated_parts
from raftserver.torture.simulated.limits import LIMITS, draw_file_sizes, draw_limits
from raftserver.torture.simulated.network import VirtualNetwork
from raftserver.torture.workload import HistoryRecorder

DISTANCES_S = (0.0002, 0.0002, 0.01, 0.04)
"""The one-way network delays from which each run picks one. The largest makes a round trip outlast a heartbeat."""

OPERATORS_TIMEOUT_S = 60.0
"""How long administrative operations may take to finish once the faults have ended."""

MAX_DISAGREEMENTS_JUDGED = 5
"""The most disk images to check from moments when servers disagreed about the members. Each runs every majority."""

MAX_CHANGES_JUDGED = 8
"""The most disk images to check from just after a leader stored a membership change. Voter changes take priority."""

MAX_LAG_ENTRIES = 8
"""The most committed entries that a member may lack and still count as caught up, because they can be in flight."""

MAX_RESTORES = 3
"""How many snapshots a member may need to catch up: one from an earlier leader, one that is too old, and the latest."""


class StoredChange(NamedTuple):
    """An image in which only the leader has the latest membership change."""

    changes_voters: bool
    image: ClusterImage


class VirtualCluster(SimulatedCluster):
    """The servers of a run. Clients and faults name them by their position in `active`, which operators change."""

    election_timeout_s = TIMING.election_timeout
    max_pause_s = 0.2
    request_timeout_s = 2.0
    liveness_timeout_s = 10.0
    """How long, in virtual time, the cluster may take to recover and to expire two-second leases after the faults."""

    names = NAMES

    def __init__(
        self,
        seed: str,
        servers: int,
        design: Description,
        build: Build,
        history: HistoryRecorder,
        kinds: FaultKinds[VirtualCluster],
    ) -> None:
        random = Random(f"{seed}/cluster")  # each part has its own, so that a change in one leaves the others alone
        super().__init__(VirtualNetwork(Random(f"{seed}/network"), random.choice(DISTANCES_S)), random)
        self.limits = draw_limits(Random(f"{seed}/limits"))
        self.file_sizes = draw_file_sizes(Random(f"{seed}/files"))
        self.initial_size = servers
        self.design = design
        self.history = history
        self.options = {name: self.random.random() < 0.5 for name in ("pre_vote", "strict_reconfig_check")}
        self.backups: list[Backup] = []
        self.active: list[VirtualServer] = []
        self.switched_off: set[VirtualServer] = set()
        """Machines that `start` leaves off: removed, being replaced, or stopped by an unexpected error."""
        self.may_be_removed: set[int] = set()
        """The numbers of the members whose removal was requested, and not refused."""
        self.moving = asyncio.Lock()
        """A lock that is held while an operator changes the address of a server."""
        self._seed = seed
        self._kinds = kinds
        self.appended_change = asyncio.Event()
        """An event that lets a fault crash the leader between storing a membership change and sending it."""
        self.build = build.with_parts(simulated_parts(build.parts, self.on_alarm, self.appended_change))
        self._all: list[VirtualServer] = []  # with the retired ones, whose steps belong to the trace
        self._started: list[StartedServer] = []  # with the killed ones: only they may know the latest commit
        self._lost_power: set[VirtualHost] = set()  # since their last start: they may restart with an older revision
        self._watches: dict[VirtualServer, WatchClient] = {}
        self._faults: dict[asyncio.Task[None], Fault] = {}
        self._abandoned = AbandonedWrites()
        # Images for the disasters, which `end` checks
        self._disagreements: dict[frozenset[Configuration], ClusterImage] = {}  # the latest of each disagreement
        self._images: list[ClusterImage] = []
        self._stored_changes: dict[tuple[int, int], StoredChange] = {}  # by term and index

    # Start and stop

    async def begin(self) -> None:
        logger.info("limits", **self.limits._asdict(), **self.file_sizes._asdict())
        for options in initial_member_options(self.initial_size, **self.options):
            self.start(self.install(options))

    def install(self, options: ServerOptions) -> VirtualServer:
        server = VirtualServer(options, self.build, self.network, self._seed, self.design)
        server.limits = self.limits
        server.disk.sizes = self.file_sizes
        server.recorder = ProposalRecorder(server.trace, self._abandoned)
        server.disk.after_log_sync = partial(self._note_stored_change, server)
        server.on_start = partial(self._on_start, server)
        server.on_error = partial(self._on_error, server)
        self._all.append(server)
        self.active.append(server)
        return server

    def start(self, host: VirtualHost) -> None:
        if host not in self.switched_off:
            host.start()

    def crash(self, host: VirtualHost, loses_power: bool = True) -> None:
        if host.process and loses_power:
            self._lost_power.add(host)
        super().crash(host, loses_power)

    def retire(self, server: VirtualServer) -> None:
        """Switch off the machine of a removed member."""
        server.kill()
        self.switched_off.add(server)
        if server in self.active and len(self.active) > 1:
            self.active.remove(server)

    def _on_start(self, server: VirtualServer, started: StartedServer) -> None:
        before = server.latest.backend.store.revision if server.latest else 0
        now = started.backend.store.revision
        if now < before and server not in self._lost_power:
            self.report("restarts", f"{server.name} had revision {before}, and restarts with {now}")
        self._lost_power.discard(server)
        self._started.append(started)
        self._watches[server] = WatchClient(started.backend)
        asyncio.create_task(self._watches[server].receive())  # noqa: RUF006  (its process keeps it)

    def _on_error(self, server: VirtualServer, error: BaseException) -> None:
        """Retire or restart a server after an error that the faults explain. Any other error is a violation."""
        logger.error(str(error), server=server.name)
        is_of_disk = server.disk.explains(error)
        is_refused_first_start = isinstance(error, ConfigurationError) and server.latest is None
        if isinstance(error, RemovedError) and self._is_removed(server):
            self.retire(server)
        elif is_of_disk or is_refused_first_start:
            self.counts["stopped by the disk" if is_of_disk else "refused first starts"] += 1
            self.restart_later(server)
        else:
            self.switched_off.add(server)
            self.report_stop(server, error)

    async def abandon(self) -> None:
        """Stop all servers and faults, without any check."""
        for task in self._faults:
            task.cancel()
        self.switched_off.update(self._all)
        for server in self._all:
            server.kill()
        await asyncio.sleep(1)  # for their tasks to unwind

    async def end(self) -> list[Replica]:
        """Stop all servers, and run the disaster recovery checks. Return the replicas of the servers that were up."""
        for server in self._drivers():
            self.violations += await poll_until_gone(
                partial(self._watches[server].violations, server.name), self.liveness_timeout_s
            )
        # A new server may have been promoted just now.
        await poll_until_gone(self.different_indexes, self.liveness_timeout_s)
        replicas = [driver.replica for driver in self._drivers().values()]
        if len({b"".join(replica.to_snapshot()) for replica in replicas}) > 1:
            self.report("stores", "the snapshots of the state machines differ at the end")
        unwanted = self.committed.removed - self.may_be_removed
        if unwanted:
            self.report("members", f"servers {sorted(unwanted)} were removed by refused requests")
        self.counts["abandoned writes"] += len(self._abandoned.writes)
        self.violations += islice(self._abandoned.violations(self._best_informed().backend.store), 1)
        last = self._take_image()
        self.switched_off.update(self._all)
        self.cut_power_and_check_disks(self._all)
        disasters = DisasterChecks(self._seed, self.build, self.counts, self.design)
        greatest = sorted(self._disagreements, key=disputed_servers)[-MAX_DISAGREEMENTS_JUDGED:]
        disputed = [self._disagreements[configurations] for configurations in greatest]
        images = [*disputed, *self._images, last]
        changes = sorted(self._stored_changes.values(), key=lambda change: not change.changes_voters)
        change_images = [change.image for change in changes[:MAX_CHANGES_JUDGED]]
        self.violations += await disasters.violations(images, change_images, self.backups)
        return replicas

    # State of the servers

    def _drivers(self) -> dict[VirtualServer, Driver]:
        return {server: server.latest.driver for server in self.active if server.latest and server.is_serving}

    @property
    def leader(self) -> VirtualServer | None:
        """The leader of the latest term."""
        terms = {
            server: driver.state.current_term
            for server, driver in self._drivers().items()
            if driver.state.role is Role.LEADER
        }
        return max(terms, key=lambda server: terms[server], default=None)

    @property
    def committed(self) -> Configuration:
        """The latest configuration that any server has applied, read from its log instead of its member list."""
        driver = self._best_informed().driver
        return driver.state.log.configuration_at(driver.replica.applied_index) or driver.raft.first_configuration

    def _is_removed(self, server: VirtualServer) -> bool:
        return server.latest is not None and server.latest.driver.state.id in self.committed.removed

    def _best_informed(self) -> StartedServer:
        return max(self._started, key=lambda server: server.driver.replica.applied_index)

    def _take_image(self) -> ClusterImage:
        return cluster_image(self._best_informed(), self._all, self.leader, self.history.successful, self.random)

    async def leases(self) -> list[int]:
        leases: set[int] = set()
        for driver in self._drivers().values():
            leases.update(driver.replica.machine.store.leases())
        return sorted(leases)

    async def different_indexes(self) -> dict[str, int]:
        """Return the applied index of each running server, or an empty dict if all servers are up and agree."""
        indexes = {server.name: driver.replica.applied_index for server, driver in self._drivers().items()}
        return {} if len(indexes) == self.servers and len(set(indexes.values())) == 1 else indexes

    @property
    def catch_up_timeout_s(self) -> float:
        """Virtual time without faults within which every member must catch up, while clients write."""
        return self.liveness_timeout_s + MAX_RESTORES * max(server.disk.restore_s for server in self.active)

    @property
    def retains_log(self) -> bool:
        """Whether the limits let a leader keep the entries for a follower. Otherwise any load can outrun a snapshot."""
        limits = self.limits
        return limits.retained_entries >= LIMITS.retained_entries and limits.retained_bytes >= LIMITS.retained_bytes

    async def lagging_members(self) -> list[str]:
        """Return a description of each member that is down or far behind the leader, or that there is no leader."""
        if self.leader is None:
            return ["there is no leader"]
        drivers = self._drivers()
        committed = drivers[self.leader].state.commit_index
        lags = {server: committed - driver.replica.applied_index for server, driver in drivers.items()}
        down = [f"{server.name} is down" for server in self.active if server not in lags]
        return down + [f"{server.name} lacks {lag} entries" for server, lag in lags.items() if lag > MAX_LAG_ENTRIES]

    async def _waiting_learners(self) -> list[int]:
        """Return the members that were added as voters, and that the cluster has not promoted yet."""
        members = self._best_informed().driver.membership_view.members.values()
        return [
            member.number for member in members if not member.is_learner and member.number in self.committed.learners
        ]

    def traces(self) -> list[bytes]:
        return [server.trace.getvalue() for server in self._all]

    def name_of(self, server: int) -> str:
        return self.active[server % self.servers].name

    async def send_request(self, server: int, request: Write | Range) -> Any:
        """Send a request to a server; return the response. Raises RefusedError or UnknownOutcomeError."""

        host = self.active[server % self.servers]

        async def write(backend: NodeBackend, request: Write) -> Any:
            try:
                return await backend.write(request)
            except RequestError, asyncio.CancelledError:
                self._abandoned.add(host.name, request)
                raise

        async def read(backend: NodeBackend, request: Range) -> Any:
            if not request.serializable:
                backend.require_reads()
                undecided = self._abandoned.undecided_at(host.name)
                await backend.confirm_read()
                for abandoned in undecided:
                    abandoned.decided_at = abandoned.decided_at or backend.store.revision
            return backend.store.read(request)

        return await host.call(lambda api: read(api, request) if isinstance(request, Range) else write(api, request))

    # Faults

    def set_lasting_cut(self, cut: Collection[Link]) -> None:
        self.network.lasting_cut = host_links(self.active, cut)

    async def inject_faults(self, faults: Sequence[Fault]) -> None:
        for fault in faults:
            await asyncio.sleep(max(0.0, fault.at - asyncio.get_running_loop().time()))
            self._faults[asyncio.create_task(self._inject(fault))] = fault

    async def _inject(self, fault: Fault) -> None:
        fault = fault.aimed(self.active.index(self.leader) if self.leader else None, self.servers)
        logger.warning(f"fault: {fault.kind}", victim=self.name_of(fault.victim), other=self.name_of(fault.other))
        await self._kinds[fault.kind].inject(self, fault)
        self.note_disagreement()

    def note_disagreement(self) -> None:
        """Save the disks for the recovery checks if the servers disagree about the members: the hardest case."""
        drivers = [server.latest.driver for server in self.active if server.latest]
        configurations = frozenset(driver.raft.configuration(driver.state) for driver in drivers)
        if len(configurations) > 1:
            self._disagreements[configurations] = self._take_image()

    def _note_stored_change(self, server: VirtualServer) -> None:
        """Copy the disks if a leader has just stored a membership change, which it has not sent yet."""
        driver = self._drivers().get(server)
        if driver is None or server is not self.leader:
            return
        log = driver.state.log
        index = max(log.changes, default=0)
        key = (driver.state.current_term, index)
        is_own = index > driver.state.commit_index and log.term_at(index) == log.last_term
        if is_own and key not in self._stored_changes:
            changes_voters = driver.raft.configuration(driver.state).voter_sets != self.committed.voter_sets
            self._stored_changes[key] = StoredChange(changes_voters, self._take_image())

    async def heal(self) -> None:
        """End all faults, and let the operators finish."""
        logger.warning("the faults end")
        self._images.append(self._take_image())
        self.end_faults()
        if not self.retains_log:
            for server in self.active:
                server.disk.restore_s = 0.0
        if self._faults:
            await asyncio.wait(self._faults, timeout=OPERATORS_TIMEOUT_S)
        for task, fault in self._faults.items():
            if task.cancel():
                self.report("liveness", f"an operator does not succeed: {fault}")
            else:
                task.result()
        await asyncio.sleep(self.request_timeout_s)  # abandoned requests may still take effect
        learners = await poll_until_gone(self._waiting_learners, self.catch_up_timeout_s)
        if learners:
            self.report("members", f"servers {learners} were added as voters, but remain learners")
        for server in list(self.active):
            if self._is_removed(server):
                self.retire(server)  # it cannot know that if all servers that it knows are gone


def disputed_servers(configurations: Collection[Configuration]) -> int:
    """Return how many servers vote in some of these configurations, but not in all."""
    voters = [configuration.all_voters for configuration in configurations]
    return len(frozenset.union(*voters) - frozenset.intersection(*voters))
