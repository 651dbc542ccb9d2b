"""Check that a cluster can be restored after a disaster: what if only some servers, or only a backup, were left?

Such a check destroys a cluster. So the cluster takes images of its disks during the run, and the checks start new
servers from copies of those afterwards.
"""

import asyncio
import io
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import combinations
from random import Random
from typing import NamedTuple

from msgspec.structs import replace

from raftimpl.core.types import Configuration, Role
from raftimpl.description import STANDARD, Description
from raftproof.server_support.checker import draw_cut
from raftserver.common.json_logging import logger
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.server.backups import read_backup, restore
from raftserver.etcd.server.config.options import ServerOptions
from raftserver.etcd.server.node_backend import NodeBackend
from raftserver.etcd.server.process import Build, StartedServer
from raftserver.etcd.services.cluster_and_maintenance import MaintenanceService
from raftserver.etcd.store.requests import Put, Range
from raftserver.etcd.store.store import Store
from raftserver.torture.checks import missing_writes
from raftserver.torture.etcd.host import VirtualServer, initial_member_options, moved
from raftserver.torture.lasting_cuts import cut_text, find_outage
from raftserver.torture.polling import POLL_INTERVAL_S
from raftserver.torture.promises import must_progress, tolerates_cuts
from raftserver.torture.requests import written_keys
from raftserver.torture.simulated.host import NAMES, TIMING, host_links
from raftserver.torture.simulated.network import VirtualNetwork
from raftserver.torture.simulated.power_loss_filesystem import Inode, MemoryFileSystem
from raftserver.torture.violations import TortureViolation
from raftserver.torture.workload import CompletedOperation, RefusedError, UnknownOutcomeError

WRITE_TIMEOUT_S = 15.0

EXPLICIT_BUMP = 10**12
"""A --bump-revision that exceeds all revisions of a run. Version 0.4.0 added the same at every recovery."""

MAX_EXACT_REVISION = 2**53

LASTING_CUTS = 3
"""How many random sets of links are cut in a row. Each inherits stale logs and raised terms from the one before."""

ELECTION_WAIT_S = 3.0
"""How long to wait for a new leader after the first leader fails. If none is elected, the second failure is skipped."""


class ServerImage(NamedTuple):
    """The options of a server, and its disk after a power failure."""

    options: ServerOptions
    disk: Inode


class ClusterImage(NamedTuple):
    """The disks of a cluster's members at one time."""

    time: float
    applied_index: int
    """The applied index of the server whose member list supplied `voters` and `learners`."""
    voters: dict[int, ServerImage | None]
    """The image of each voter, by its number; None if it has no machine."""
    learners: dict[int, ServerImage]
    """The image of each learner that has a machine."""
    leader: str
    """The leader's name, or an empty string if there is no leader."""
    joint: Configuration | None
    """The configuration if it is in joint consensus, which the member list does not show; otherwise None."""
    acknowledged: Sequence[CompletedOperation]
    """The operations that had been acknowledged when the image was taken."""


class Backup(NamedTuple):
    """The file of `etcdctl snapshot save`, and the operations that were acknowledged before that command."""

    content: bytes
    acknowledged: Sequence[CompletedOperation]


def cluster_image(
    informed: StartedServer,
    servers: Iterable[VirtualServer],
    leader: VirtualServer | None,
    acknowledged: Sequence[CompletedOperation],
    random: Random,
) -> ClusterImage:
    """Return an image of the cluster now, with the list of members of the server `informed`."""
    by_name = {server.name: server for server in servers}
    images: dict[int, ServerImage] = {}
    members = informed.backend.members()
    for member in members:
        if server := by_name.get(NAMES[member.number]):
            options = moved(server.options, member.peer_urls[0])
            images[member.number] = ServerImage(options, server.disk.root.after_power_loss(random))
    configuration = informed.driver.membership_view.configuration
    return ClusterImage(
        time=next(iter(by_name.values())).clock.true_loop.time(),
        applied_index=informed.driver.replica.applied_index,
        voters={member.number: images.get(member.number) for member in members if not member.is_learner},
        learners={
            member.number: images[member.number] for member in members if member.is_learner and member.number in images
        },
        leader=leader.name if leader else "",
        joint=configuration if configuration.outgoing else None,
        acknowledged=list(acknowledged),
    )


async def save_snapshot(backend: NodeBackend) -> bytes:
    return b"".join([response.blob async for response in MaintenanceService(backend).snapshot(rpc.SnapshotRequest())])


class DisasterChecks:
    """Starts servers from images, on a network of their own. Each check returns a problem, or ""."""

    def __init__(self, seed: str, build: Build, counts: Counter[str], design: Description = STANDARD) -> None:
        self._design = design
        self._random = Random(f"{seed}/disasters")
        self._build = build
        self._counts = counts
        self._seen_revision = 0
        """The highest revision that any of the clusters so far has reached. No recovery may use it again."""

    async def violations(
        self, images: Sequence[ClusterImage], changes: Sequence[ClusterImage], backups: Sequence[Backup]
    ) -> list[TortureViolation]:
        """Check the images and the backups of a run.

        The last of the `images` is from after the cluster has recovered. In the `changes`, only the leader has the
        latest membership change.
        """
        problems = {
            "majorities": await self._any_majority(images),
            "lost leaders": await self._lost_leaders(changes),
            "lost majority": await self._survivor(images[-1]),
            "empty directories": await self._wiped_majority(images[-1]),
            "backups": await self._restore(backups or await self._backups_of(images[-1])),
            "lasting cuts": await self._lasting_cuts(images[-1]),
        }
        return [TortureViolation(check, problem) for check, problem in problems.items() if problem]

    @asynccontextmanager
    async def _running(
        self, title: str, images: Iterable[ServerImage | None], network: VirtualNetwork | None = None
    ) -> AsyncIterator[list[VirtualServer]]:
        logger.warning(f"disaster: {title}")
        network = network or VirtualNetwork(self._random)
        servers = []
        for image in filter(None, images):
            server = VirtualServer(image.options, self._build, network, str(self._random.random()), self._design)
            server.disk.root = image.disk.after_power_loss(self._random)  # a copy
            server.start()
            servers.append(server)
        await asyncio.sleep(POLL_INTERVAL_S)
        try:
            yield servers
        finally:
            for server in servers:
                if server.latest:
                    self._seen_revision = max(self._seen_revision, server.latest.backend.store.revision)
                server.kill()
            await asyncio.sleep(1)  # for their tasks to unwind

    async def _any_majority(self, images: Sequence[ClusterImage]) -> str:
        """Check that every majority of the voters, running alone, can write and has every acknowledged write."""
        for image in images:
            for numbers in smallest_quorums(image, self._design):
                title = f"servers {list(numbers)} of the voters {sorted(image.voters)}, alone at {image.time:.2f} s"
                async with self._running(title, map(image.voters.get, numbers)) as servers:
                    if problem := await self._check_survivors(servers, image, "majorities"):
                        return f"{title}: {problem}"
        return ""

    async def _lost_leaders(self, changes: Sequence[ClusterImage]) -> str:
        """Check that the cluster survives when a leader restarts during a membership change and its successor dies.

        The other members, with the learners, must keep working. Their logs may then differ in both terms and
        configurations.
        """
        for image in changes:
            members = {number: disk for number, disk in (image.voters | image.learners).items() if disk}
            title = f"{image.leader} fails within a membership change at {image.time:.2f} s"
            async with self._running(title, members.values()) as servers:
                [first] = [server for server in servers if server.name == image.leader] or servers[:1]
                first.kill()
                second = await next_leader(servers, followers=self._random.choice((0, 1, 1, 1, 2)))
                if second:
                    second.lose_power()
                first.start()
                await asyncio.sleep(POLL_INTERVAL_S)
                live = {number: server for number, server in zip(members, servers, strict=True) if server is not second}
                if not any(live.keys() >= set(quorum) for quorum in smallest_quorums(image, self._design)):
                    continue
                if problem := await self._check_survivors(list(live.values()), image, "survivors of two leaders"):
                    failure = f", and then {second.name} permanently" if second else ""
                    return f"{title}{failure}; servers {sorted(live)} are left: {problem}"
        return ""

    async def _check_survivors(self, servers: Sequence[VirtualServer], image: ClusterImage, counted_as: str) -> str:
        if lacks_next_majority(servers, image.applied_index, self._design):
            self._counts[f"{counted_as} ended by a pending change"] += 1
            return ""
        self._counts[f"{counted_as} left alone"] += 1
        return await writes_and_has(servers, image.acknowledged)

    async def _lasting_cuts(self, image: ClusterImage) -> str:
        """Check that writes continue while random links stay cut, as long as one quorum is fully connected."""
        members = {number: disk for number, disk in sorted((image.voters | image.learners).items()) if disk}
        numbers = list(members)
        groups = smallest_quorums(image, self._design)
        quorums = [list(map(numbers.index, group)) for group in groups if set(group) < members.keys()]
        if not (quorums and tolerates_cuts(self._design)):
            return ""
        network = VirtualNetwork(self._random)
        async with self._running("lasting cuts", members.values(), network) as servers:
            if problem := await writes_and_has(servers, ()):
                return f"before any link is cut, {problem}"
            for _ in range(LASTING_CUTS):
                leaders = {at for at, server in enumerate(servers) if server.latest and server.latest.driver.is_leader}
                # Cuts at the leader are the harder ones, so the quorums without it count three times.
                quorum = self._random.choice(quorums + 2 * list(filter(leaders.isdisjoint, quorums)))
                cut = draw_cut(self._random, len(servers), quorum)
                text = cut_text(cut, [server.name for server in servers])
                logger.warning("fault: lasting cut", links=text)
                network.lasting_cut = host_links(servers, cut)
                self._counts["random lasting cuts"] += 1
                problem = await find_outage(partial(fails_to_write, servers), len(servers), TIMING.election_timeout)
                if problem:
                    return f"while the cut {text} lasts, {problem}"
        return ""

    async def _survivor(self, image: ClusterImage) -> str:
        """Check that a sole survivor serves no stale backup; once forced, it keeps all writes and skips revisions."""
        survivor = self._random.choice(list(image.voters.values()))
        if survivor is None:
            return ""
        title = f"only {survivor.options.name} survives"
        async with self._running(title, [survivor]) as [server]:
            with suppress(RefusedError, UnknownOutcomeError):
                problem = lost_in_backup(Backup(await server.call(save_snapshot), image.acknowledged))
                if problem:
                    return f"{title}, and its backup is stale: {problem}"
            server.kill()
            server.options = replace(server.options, force_new_cluster=True)
            kept: list[int] = []
            server.on_start = lambda started: kept.append(started.backend.store.revision)
            server.start()
            problem = await self._check_bases([server]) or await writes_and_has([server], image.acknowledged, kept[0])
            return f"{title}, with --force-new-cluster: {problem}" if problem else ""

    async def _wiped_majority(self, image: ClusterImage) -> str:
        """Check that servers with wiped disks refuse to start while a voter in their --initial-cluster is running."""
        survivor, *others = self._random.sample(list(image.voters.values()), len(image.voters))
        if survivor is None:
            return ""
        known_as = f"{survivor.options.name}={survivor.options.listen_peer_urls}"
        wiped = [
            ServerImage(other.options, Inode(is_directory=True))
            for other in others
            if other and known_as in other.options.initial_cluster.split(",")
        ]
        self._counts["wiped servers"] += len(wiped)
        title = f"only {survivor.options.name} keeps its disk"
        async with self._running(title, [survivor, *wiped]) as servers:
            await asyncio.sleep(1)
            started = [server.name for server in servers[1:] if server.latest]
            return f"{title}, and {', '.join(started)} start with empty directories" if started else ""

    async def _backups_of(self, image: ClusterImage) -> list[Backup]:
        """Back up a cluster that made no backup during its run. The other checks report if it does not work."""
        async with self._running("a last backup", image.voters.values()) as servers:
            if not await writes_and_has(servers, ()):
                with suppress(RefusedError, UnknownOutcomeError):
                    return [Backup(await servers[0].call(save_snapshot), image.acknowledged)]
        return []

    async def _restore(self, backups: Sequence[Backup]) -> str:
        """Check that each backup contains all earlier writes, and so do two clusters restored one after the other.

        The second restore uses the last backup again, or a backup of the first restored cluster.
        """
        for backup in backups:
            problem = lost_in_backup(backup)
            if problem:
                return f"a backup is stale: {problem}"
        if not backups:
            return ""
        content, acknowledged = backups[-1]
        kept = read_backup(io.BytesIO(content)).revision
        for title, bump in (("a restore", self._random.choice((None, 0, EXPLICIT_BUMP))), ("a second restore", None)):
            async with self._running(title, self._restored(content, bump)) as servers:
                problem = await self._check_bases(servers) if bump is None else ""
                if problem := problem or await writes_and_has(servers, acknowledged, None if bump == 0 else kept):
                    return f"after {title}: {problem}"
                if self._random.random() < 0.5:
                    with suppress(RefusedError, UnknownOutcomeError):
                        content = await servers[0].call(save_snapshot)
        return ""

    def _restored(self, backup: bytes, bump_revision: int | None) -> list[ServerImage]:
        self._counts["restored clusters"] += 1
        images = []
        for options in initial_member_options(self._random.randint(1, 3)):
            system = MemoryFileSystem()
            restore(io.BytesIO(backup), options, bump_revision=bump_revision, system=system)
            images.append(ServerImage(options, system.root))
        return images

    async def _check_bases(self, servers: Sequence[VirtualServer]) -> str:
        return problem_with_bases(await asyncio.gather(*map(first_served_base, servers)), self._seen_revision)


async def first_served_base(server: VirtualServer) -> int | None:
    """Return the oldest revision that a server's first client could read; None if the server never serves."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + WRITE_TIMEOUT_S
    while loop.time() < deadline:
        if server.latest and server.is_serving:
            return server.latest.backend.store.compact_revision
        await asyncio.sleep(POLL_INTERVAL_S)
    return None


def problem_with_bases(bases: Sequence[int | None], seen_revision: int) -> str:
    """Check that all recovered servers begin at one revision, which is later than all that clients have seen."""
    base = bases[0]
    if base is None or len(set(bases)) > 1:
        return f"the servers begin at the revisions {bases}"
    if not seen_revision < base < MAX_EXACT_REVISION:
        return f"the servers begin at revision {base}, and clients have seen revision {seen_revision} before"
    return ""


async def next_leader(servers: Sequence[VirtualServer], followers: int) -> VirtualServer | None:
    """Return a new leader as soon as this number of followers has stored its first entry; None after a timeout."""
    found: asyncio.Future[VirtualServer] = asyncio.get_running_loop().create_future()
    stored_terms: dict[VirtualServer, int] = {}

    def on_synced(server: VirtualServer) -> None:
        states = {peer: peer.latest.driver.state for peer in servers if peer.latest and peer.is_serving}
        if server in states:
            stored_terms[server] = states[server].log.last_term
        for peer, state in states.items():
            holders = list(stored_terms.values()).count(state.current_term)
            if state.role is Role.LEADER and holders > followers and not found.done():
                found.set_result(peer)

    for server in servers:
        server.disk.after_log_sync = partial(on_synced, server)
    await asyncio.wait([found], timeout=ELECTION_WAIT_S)
    return found.result() if found.done() else None


def smallest_quorums(image: ClusterImage, design: Description) -> list[tuple[int, ...]]:
    """Return the smallest sets of the listed voters that must make progress alone. In Raft, these are majorities."""
    numbers = sorted(image.voters)
    members = image.joint or Configuration(frozenset(numbers))
    groups = (group for size in range(len(numbers) + 1) for group in combinations(numbers, size))
    quorums = [group for group in groups if must_progress(design, group, members)]
    return [group for group in quorums if not any(set(other) < set(group) for other in quorums)]


def lacks_next_majority(servers: Sequence[VirtualServer], listed_index: int, design: Description) -> bool:
    """Return whether these servers lack a majority under a pending membership change in a possible leader's log.

    Raft cannot make progress then: the change may be committed, so the next leader must complete it. The most
    up-to-date log counts. If that is a learner's, the next best counts too, since a learner campaigns only if asked.
    """
    nodes = [server.latest.driver for server in servers if server.latest]
    logs = {node.state.id: node.state.log for node in nodes}
    for number, log in sorted(logs.items(), key=lambda item: (item[1].last_term, item[1].last_index), reverse=True):
        latest = log.configuration_at(log.last_index)
        if latest is None:
            break
        if max(log.changes, default=0) > listed_index and not must_progress(design, logs, latest):
            return True
        if number not in latest.learners:
            break
    return False


async def fails_to_write(servers: Sequence[VirtualServer], position: int) -> bool:
    with suppress(RefusedError, UnknownOutcomeError):
        await servers[position].call(lambda backend: backend.write(Put(b"during the cut")))
        return False
    return True


async def writes_and_has(
    servers: Sequence[VirtualServer], acknowledged: Sequence[CompletedOperation], kept_revision: int | None = None
) -> str:
    """Write through any of these servers, then call `first_lost` there. Return the problem, or ""."""

    async def write(backend: NodeBackend) -> Store:
        await backend.write(Put(b"after the disaster"))
        return backend.store

    loop = asyncio.get_running_loop()
    deadline = loop.time() + WRITE_TIMEOUT_S
    while loop.time() < deadline:
        for server in servers:
            with suppress(RefusedError, UnknownOutcomeError):
                return first_lost(acknowledged, await server.call(write), kept_revision)
        await asyncio.sleep(POLL_INTERVAL_S)
    errors = "".join(f"; {server.name} stopped: {server.error!r}" for server in servers if server.error)
    return f"no write succeeds in {WRITE_TIMEOUT_S:g} s{errors}"


def lost_in_backup(backup: Backup) -> str:
    return first_lost(backup.acknowledged, read_backup(io.BytesIO(backup.content)))


def first_lost(acknowledged: Sequence[CompletedOperation], store: Store, kept_revision: int | None = None) -> str:
    """Describe the first acknowledged write that a store lacks. A recovered store has data up to `kept_revision`."""
    if kept_revision is None:
        return next((violation.text for violation in missing_writes(acknowledged, store)), "")
    # A recovery drops the history, so only the last revision and the latest version of each key can be checked.
    for write in acknowledged:
        for key, value in written_keys(write.operation, write.result).items():
            kvs = store.read(Range(key.encode())).kvs  # type: ignore[union-attr]
            is_wrong = any(kv.mod_revision <= write.revision and kv.value.decode() != value for kv in kvs)
            if is_wrong or write.revision > kept_revision:
                return f"the acknowledged write of {key} at revision {write.revision} is lost"
    return ""
