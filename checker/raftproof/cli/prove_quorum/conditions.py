"""Find everything in the output of etcdctl and kubectl that contradicts or conditions a guarantee for the cluster."""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from operator import attrgetter

from raftproof.cli.prove_quorum.documents import ZONE_LABEL, ClusterDocuments
from raftproof.cli.prove_quorum.inventory import Inventory, InventoryServer, parse_address
from raftproof.prove import Deployment
from raftproof.prove.results import ClusterCondition
from raftproof.wording import listed, listed_briefly, printable

ADD_MEMBER_LIST = "Add the output of `etcdctl member list`, or name the members with --servers."
RENEW_MEMBER_LIST = "Run `etcdctl member list` again on this cluster, and pass its whole output."
CHECK_ALL_MEMBERS = "Run `etcdctl endpoint health --cluster 2>&1`, and pass its whole output."
CHECK_AGAIN = "Run `etcdctl endpoint status --cluster` again when the cluster is stable."


MAX_LAG_ENTRIES = 5_000
"""etcd keeps this many entries for a slow follower. Members answer at different moments, so a small lag is normal."""


def find_conditions(inventory: Inventory, down: Collection[str]) -> tuple[ClusterCondition, ...]:
    """Return the open conditions of a cluster. No guarantee depends on the servers in `down`."""
    voters = [server for server in inventory.servers if server.is_running_voter and server.name not in down]
    conditions = (
        *membership_conditions(inventory),
        *learner_conditions(inventory),
        *health_conditions(inventory, voters),
        *alarm_conditions(inventory.documents),
        *leader_conditions(inventory, voters),
        *lag_conditions(voters),
        *node_conditions(voters),
    )
    return tuple(condition._replace(clause=printable(condition.clause)) for condition in conditions)


def names_of(servers: Sequence[InventoryServer]) -> str:
    return listed([server.name for server in servers])


def membership_conditions(inventory: Inventory) -> Iterator[ClusterCondition]:
    """Yield the signs that the cluster has other members than the inventory."""
    documents = inventory.documents
    if inventory.guessed_from:
        clause = f"there is no member list, and {inventory.guessed_from} may not be the members"
        yield ClusterCondition(clause, ADD_MEMBER_LIST, concerns_members=True)
    elif len(cluster_ids := documents.cluster_ids) > 1:
        clause = f"the input comes from different clusters, with the ids {listed_briefly(sorted(cluster_ids))}"
        yield ClusterCondition(clause, RENEW_MEMBER_LIST, concerns_members=True)
    elif documents.members:
        if unlisted := sorted(documents.mentioned_ids - {member.hex_id for member in documents.members}):
            clause = f"etcd reports a member that is not in the member list ({listed_briefly(unlisted)})"
            yield ClusterCondition(clause, RENEW_MEMBER_LIST, concerns_members=True)
    else:
        ids = [member_id for server in inventory.servers for member_id in server.reported_ids]
        leaders = {status.leader_id for status in documents.statuses if status.leader_id}
        has_unnamed_leader = all(server.statuses for server in inventory.servers) and not leaders <= {*ids}
        if has_unnamed_leader or len({*ids}) < len(ids):
            clause = "the member ids in the status do not fit the servers that were named"
            yield ClusterCondition(clause, "Pass the output of `etcdctl member list` instead.", concerns_members=True)
    if strangers := inventory.unmatched_endpoints:
        clause = f"an endpoint answers, but matches no single member ({listed_briefly(strangers)})"
        yield ClusterCondition(clause, CHECK_ALL_MEMBERS if documents.members else ADD_MEMBER_LIST)


def learner_conditions(inventory: Inventory) -> Iterator[ClusterCondition]:
    """Yield the signs that a learner counts as a voter, or a voter as a learner."""
    members = inventory.documents.members
    is_hex = bool(members) and all(isinstance(member.id, str) and member.is_learner is None for member in members)
    if is_hex and not all(server.has_answered for server in inventory.servers):
        clause = (
            "a learner may have been counted as a voter, because some versions of etcdctl --hex do not mark learners"
        )
        yield ClusterCondition(clause, "Run `etcdctl member list` without --hex.")
    roles = {member.hex_id: member.is_learner for member in members if member.is_learner is not None}
    disputed = [
        server
        for server in inventory.servers
        if any(roles.get(status.member_id, status.is_learner) != status.is_learner for status in server.statuses)
    ]
    if disputed:
        clause = f"the member list and the status disagree on the role of {names_of(disputed)}"
        yield ClusterCondition(clause, RENEW_MEMBER_LIST)


def health_conditions(inventory: Inventory, voters: Sequence[InventoryServer]) -> Iterator[ClusterCondition]:
    """Yield the reasons why one of the `voters`, which count as running, may be down."""
    documents = inventory.documents
    unchecked = [server for server in voters if not server.has_answered]
    has_failed_check = not all(check.health for check in documents.health)
    if unchecked and documents.has_checks:
        yield ClusterCondition(f"the health of {names_of(unchecked)} was not checked", CHECK_ALL_MEMBERS)
    elif documents.failure_line and not (documents.status_failures or has_failed_check):
        clause = f"the input says '{documents.failure_line}', but names no endpoint that has failed"
        yield ClusterCondition(clause, CHECK_ALL_MEMBERS)
    elif clause := lost_result(documents):
        yield ClusterCondition(clause, "Repeat the command with 2>&1, and pass its whole output.")
    if unstable := [server for server in voters if server.has_conflicting_checks]:
        yield ClusterCondition(f"{names_of(unstable)} passed one check and failed another", CHECK_ALL_MEMBERS)


def lost_result(documents: ClusterDocuments) -> str:
    """Return a clause about a check that was run but whose result is missing, or "" if there is none."""
    signs = documents.signs_of_checks
    if "health" in signs and not documents.health:
        return "the input contains the command `endpoint health`, but not its result"
    if "status" in signs and not (documents.endpoint_statuses or documents.status_failures):
        return "the input contains the command `endpoint status`, but not its result"
    if "warning" in signs and not documents.status_failures and all(check.health for check in documents.health):
        return "the input contains a warning about a failed request, but no check that has failed"
    return ""


def lag_conditions(voters: Sequence[InventoryServer]) -> Iterator[ClusterCondition]:
    """Yield the voters that are far behind. Of several statuses of one server, the most advanced counts."""
    latest = {server.name: max(server.statuses, key=attrgetter("index")) for server in voters if server.statuses}
    least_index = max((status.index for status in latest.values()), default=0) - MAX_LAG_ENTRIES
    lagging = [
        name
        for name, status in latest.items()
        if status.index < least_index or (status.applied_index or status.index) < status.index - MAX_LAG_ENTRIES
    ]
    if lagging:
        clause = f"{listed(lagging)} must still store or apply more than {MAX_LAG_ENTRIES:,} entries"
        yield ClusterCondition(clause, CHECK_AGAIN)


def alarm_conditions(documents: ClusterDocuments) -> Iterator[ClusterCondition]:
    if alarms := documents.alarms:
        clause = f"etcd has an active alarm ({', '.join(alarms)}), so it refuses writes"
        yield ClusterCondition(clause, "Fix the cause, and run `etcdctl alarm disarm`.")


def leader_conditions(inventory: Inventory, voters: Sequence[InventoryServer]) -> Iterator[ClusterCondition]:
    """Yield the signs that the `voters`, which count as running, do not work together under one leader."""
    statuses = [status for server in voters for status in server.statuses]
    leaders = {status.leader_id for status in statuses if status.leader_id}
    running = [server for server in inventory.servers if server.is_running_voter]
    if leaderless := [server for server in voters if any(status.has_no_leader for status in server.statuses)]:
        yield ClusterCondition(f"the status of {names_of(leaderless)} shows no leader", CHECK_AGAIN)
    elif len(leaders) > 1 or len({status.term for status in statuses}) > 1:
        yield ClusterCondition("the members disagree on the leader or on the term", CHECK_AGAIN)
    elif failed := [server for server in inventory.servers if server.failure and server.known_ids & leaders]:
        yield ClusterCondition(f"the leader {names_of(failed)} counts as down", CHECK_AGAIN)
    elif statuses and all(server.statuses for server in running) and not any(server.is_leader for server in running):
        yield ClusterCondition("no running voter reports that it is the leader", CHECK_AGAIN)
    if errors := sorted({error for status in statuses for error in status.other_errors}):
        yield ClusterCondition(f"the status reports an error ({listed_briefly(errors)})", CHECK_AGAIN)


def machine_of(server: InventoryServer) -> str | None:
    """Return a server's node, or else the host of its peer URL. A loopback address means a test cluster, so None."""
    if server.node:
        return server.node.metadata.name
    if not (server.member and server.member.peer_urls):
        return None
    host = parse_address(server.member.peer_urls[0]).host
    return None if host.startswith("127.") or host == "::1" else host


def node_conditions(voters: Sequence[InventoryServer]) -> Iterator[ClusterCondition]:
    if not_ready := [server for server in voters if server.node and server.node.is_ready is False]:
        clause = f"the node of {names_of(not_ready)} is not Ready, although etcd answers there"
        yield ClusterCondition(clause, "Repair the node, or pass the member to --down.")
    nodes = Counter(filter(None, map(machine_of, voters)))
    if shared := [node for node, count in nodes.items() if count > 1]:
        clause = f"several voters run on the same node ({listed(shared)}), so they may fail together"
        yield ClusterCondition(clause, "Move them to separate nodes, or describe the cluster by names in --zones.")


def unknown_zone_conditions(end: Deployment, unknown_zone: str | None) -> tuple[ClusterCondition, ...]:
    """Return the condition of a plan that must survive the loss of a zone, but has voters in an unknown zone."""
    voters = [server for server in end.voters if end.zone_of(server) == unknown_zone and server not in end.down]
    if not voters:
        return ()
    remedy = f"Add the label {ZONE_LABEL} to the node, or name the zone in --zones or --to."
    return (ClusterCondition(f"the zone of {listed(voters)} is unknown", remedy),)
