"""Simulated operators who change the membership and make backups through any server, concurrently and under faults.

Their calls time out early. They retry, and some give up without knowing the outcome.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from raftimpl.features import Feature
from raftserver.common.json_logging import logger
from raftserver.etcd.server.config.options import ServerOptions
from raftserver.etcd.server.node_backend import NodeBackend, with_etcd_errors
from raftserver.etcd.store import errors
from raftserver.node.records import Member
from raftserver.torture.etcd.cluster import VirtualCluster
from raftserver.torture.etcd.host import VirtualServer, moved, options_for
from raftserver.torture.etcd.restore_checks import Backup, save_snapshot
from raftserver.torture.nemesis import Fault
from raftserver.torture.promises import can_add_members
from raftserver.torture.workload import RefusedError, UnknownOutcomeError

SPARES = 2
"""The number of servers by which operators may grow a cluster."""

TIMEOUTS_S = (0.02, 0.2, 2.0, 2.0)
"""The timeouts from which each administrative call picks at random. The short ones leave its outcome unknown."""

RETRY_DELAY_S = 0.1


async def call[T](cluster: VirtualCluster, name: str, request: Callable[[NodeBackend], Coroutine[Any, Any, T]]) -> T:
    """Send a request to a random server. Raises RefusedError or UnknownOutcomeError."""
    await asyncio.sleep(cluster.random.uniform(0, RETRY_DELAY_S))
    server = cluster.random.choice(cluster.active)
    try:
        async with asyncio.timeout(cluster.random.choice(TIMEOUTS_S)):
            result = await server.call(request)
    except (RefusedError, UnknownOutcomeError, TimeoutError) as error:
        logger.info(f"operator: {name}", through=server.name, error=str(error) or "no answer in time")
        if isinstance(error, TimeoutError):
            raise UnknownOutcomeError("no answer in time") from error
        raise
    logger.info(f"operator: {name}", through=server.name)
    return result


async def retry(
    cluster: VirtualCluster,
    name: str,
    request: Callable[[NodeBackend], Coroutine[Any, Any, object]],
    *final: errors.RequestError,
) -> bool:
    """Repeat a request until it succeeds (True), or is refused with one of the `final` errors (False)."""
    while True:
        try:
            await call(cluster, name, request)
        except (RefusedError, UnknownOutcomeError) as error:
            if error.__cause__ in final:
                return False
        else:
            return True


async def list_members(cluster: VirtualCluster) -> tuple[Member, ...]:
    async def linearizable_list(backend: NodeBackend) -> tuple[Member, ...]:
        await backend.confirm_read()
        return backend.members()

    while True:
        with suppress(RefusedError, UnknownOutcomeError):
            members = await call(cluster, "member list", linearizable_list)
            for member in members:
                if not member.is_learner:
                    require_voter(cluster, member, "is listed as a voter")
            return members


def require_voter(cluster: VirtualCluster, member: Member, observation: str) -> None:
    if member.number not in cluster.committed.all_voters | cluster.committed.removed:
        cluster.report("members", f"server {member.number} {observation}, but no such change is committed")


async def add(cluster: VirtualCluster, url: str, as_learner: bool, instead_of: VirtualServer | None = None) -> None:
    """Add a member, start it, and promote it if it was added as a learner: perhaps `instead_of` a voter."""
    await retry(cluster, f"member add {url}", lambda api: api.add_member((url,), as_learner), errors.peer_url_exists())
    added = [member for member in await list_members(cluster) if member.peer_urls == (url,)]
    if len(added) != 1:
        cluster.report("members", f"after its addition, {len(added)} members have the URL {url}")
        return
    [member] = added
    cluster.counts["added servers"] += 1

    def options() -> ServerOptions:
        others = (f"{other.name}={other.url}" for other in cluster.active if other.url != url)
        return options_for(f"s{member.number}", url, others, initial_cluster_state="existing", **cluster.options)

    server = cluster.install(options())
    cluster.start(server)
    while server.latest is None:
        await asyncio.sleep(RETRY_DELAY_S)
        server.options = options()  # for the next attempt: the other servers may be gone
    if as_learner and instead_of and instead_of.latest:
        await exchange(cluster, member, instead_of.latest.configuration.me)
    if as_learner:
        final_errors = (errors.member_not_learner(), errors.member_not_found())
        if await retry(
            cluster, f"member promote {server.name}", lambda api: api.promote_member(member.id), *final_errors
        ):
            require_voter(cluster, member, "was promoted")


async def exchange(cluster: VirtualCluster, new: Member, old: Member) -> None:
    """Promote a learner and remove a voter by joint consensus, unless that is refused permanently."""
    cluster.may_be_removed.add(old.number)
    final_errors = (errors.member_not_learner(), errors.member_not_found(), errors.bad_leader_transferee())

    async def request(api: NodeBackend) -> None:
        await with_etcd_errors(api.node.change_voters(add=[new.id], remove=[old.id]))

    if await retry(cluster, f"exchange {old.name} for server {new.number}", request, *final_errors):
        require_voter(cluster, new, "was exchanged for a voter")
        cluster.counts["joint changes"] += 1


async def remove(cluster: VirtualCluster, server: VirtualServer, attempts: int) -> bool:
    """Try to remove a member; return whether that is known to be done."""
    if server.latest is None:
        return False
    member = server.latest.configuration.me
    for _ in range(attempts):
        try:
            await call(cluster, f"member remove {server.name}", lambda api: api.remove_member(member.id))
        except UnknownOutcomeError:
            cluster.may_be_removed.add(member.number)
            continue
        except RefusedError as error:
            if error.__cause__ != errors.member_not_found():  # otherwise, an earlier request has removed it
                continue
        else:
            cluster.may_be_removed.add(member.number)
        if member.number not in cluster.committed.removed:
            cluster.report("members", f"{server.name} was removed, but no such change is committed")
        cluster.counts["removed servers"] += 1
        return True
    return False


# The faults of the schedule


def may_grow(cluster: VirtualCluster) -> bool:
    """Return whether operators may add another server, counting the additions that are still in progress."""
    pending = cluster.counts["new machines"] + cluster.counts["replaced servers"] - cluster.counts["added servers"]
    return can_add_members(cluster.design) and cluster.servers + pending < cluster.initial_size + SPARES


def new_url(cluster: VirtualCluster) -> str:
    cluster.counts["new machines"] += 1
    return f"http://new{cluster.counts['new machines']}:1"


async def addition(cluster: VirtualCluster, fault: Fault) -> None:
    if may_grow(cluster):
        await add(cluster, new_url(cluster), as_learner=fault.amount < 0.5)


async def removal(cluster: VirtualCluster, fault: Fault) -> None:
    """Remove a member, and let it run: it must stop by itself."""
    if cluster.servers >= cluster.initial_size:
        await remove(cluster, cluster.active[fault.victim], attempts=1 + int(3 * fault.amount))


async def migration(cluster: VirtualCluster, fault: Fault) -> None:
    """Add a server first, and then remove another one."""
    old = cluster.active[fault.victim]
    await addition(cluster, fault)
    await asyncio.sleep(fault.seconds / 2)
    if cluster.servers >= cluster.initial_size:
        await remove(cluster, old, attempts=5)


async def joint_change(cluster: VirtualCluster, fault: Fault) -> None:
    """Add a learner, and exchange it for a voter in one step."""
    if may_grow(cluster) and Feature.JOINT_CONSENSUS not in cluster.design.omits:
        await add(cluster, new_url(cluster), as_learner=True, instead_of=cluster.active[fault.victim])


async def replacement(cluster: VirtualCluster, fault: Fault) -> None:
    """Switch off a server, remove it, and add a new one at its address. If it cannot be removed, start it again."""
    server = cluster.active[fault.victim]
    if server in cluster.switched_off or cluster.moving.locked():
        return
    cluster.switched_off.add(server)
    cluster.crash(server)
    if await remove(cluster, server, attempts=5):
        cluster.retire(server)
        cluster.counts["replaced servers"] += 1
        await add(cluster, server.url, as_learner=fault.amount < 0.5)
    else:
        cluster.switched_off.discard(server)
        cluster.start(server)


async def move(cluster: VirtualCluster, fault: Fault) -> None:
    """Give a server another peer URL. One at a time: two servers that both move may not find each other."""
    server = cluster.active[fault.victim]
    if server.latest is None or server in cluster.switched_off or cluster.moving.locked():
        return
    member_id = server.latest.backend.member_id
    cluster.counts["moved servers"] += 1
    url = f"http://{server.host_name}:{1 + cluster.counts['moved servers']}"
    async with cluster.moving:
        name = f"member update {server.name} {url}"
        if await retry(cluster, name, lambda api: api.update_member(member_id, (url,)), errors.member_not_found()):
            server.kill()
            server.options = moved(server.options, url)
            cluster.start(server)


async def any_change(cluster: VirtualCluster, fault: Fault) -> None:
    change = cluster.random.choice((addition, removal, removal, migration, migration, move, joint_change))
    await change(cluster, fault._replace(victim=cluster.random.randrange(cluster.servers)))


async def concurrent_changes(cluster: VirtualCluster, fault: Fault) -> None:
    await asyncio.gather(*(any_change(cluster, fault) for _ in range(3)))


async def backup(cluster: VirtualCluster, fault: Fault) -> None:
    """Save a backup. It must contain the writes that were acknowledged before the first attempt."""
    acknowledged = list(cluster.history.successful)

    async def save(backend: NodeBackend) -> None:
        cluster.backups.append(Backup(await save_snapshot(backend), acknowledged))

    await retry(cluster, "snapshot save", save)


async def transfer(cluster: VirtualCluster, fault: Fault) -> None:
    target = cluster.active[fault.other].latest
    if cluster.leader and target:
        try:
            await cluster.leader.call(lambda api: api.move_leader(target.backend.member_id))
        except RefusedError, UnknownOutcomeError:
            cluster.counts["transfers that failed"] += 1
