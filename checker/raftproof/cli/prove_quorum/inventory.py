"""Combine a member list, health checks, statuses and Kubernetes nodes into one list of servers."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple
from urllib.parse import urlsplit

from raftproof.cli.prove_quorum.documents import (
    ZONE_LABEL,
    ClusterDocuments,
    EndpointHealth,
    EndpointStatus,
    KubernetesNode,
    ListedMember,
    MemberStatus,
)
from raftproof.errors import UsageError, unknown_name
from raftproof.prove.quorum.deployments import EtcdMember, is_server_name
from raftproof.prove.quorum.domains import Zones
from raftproof.wording import counted, listed, printable

ETCD_ROLES = (("etcd",), ("control-plane", "controlplane", "master"))
"""The roles of the nodes that run etcd, by priority: k3s and RKE can run etcd apart from the control plane."""

UNKNOWN_ZONE = "unknown"
DEFAULT_CLIENT_PORT = 2379


class HostAndPort(NamedTuple):
    """The part of a URL that identifies a server."""

    host: str
    port: int | None = None


def parse_address(text: str) -> HostAndPort:
    """Parse a URL, HOST:PORT or a host."""
    try:
        url = urlsplit(text if "://" in text else f"//{text}")
        return HostAndPort("127.0.0.1" if url.hostname == "localhost" else url.hostname or text, url.port)
    except ValueError:  # for example, an IPv6 address without brackets
        return HostAndPort(text.lower())


def shorten_host(host: str) -> str:
    """Remove the domain from a host name. An IP address stays whole."""
    return host if re.fullmatch("[0-9.]+", host) else host.partition(".")[0]


@dataclass
class InventoryServer:
    """Everything that the input says about one server."""

    name: str
    member: EtcdMember | None = None
    is_learner: bool = False
    has_started: bool = True
    node: KubernetesNode | None = None
    checks: list[EndpointHealth] = field(default_factory=list)
    statuses: list[MemberStatus] = field(default_factory=list)
    status_failures: list[EndpointHealth] = field(default_factory=list)
    answering_addresses: set[HostAndPort] = field(default_factory=set)

    @property
    def reported_ids(self) -> set[str]:
        return {status.member_id for status in self.statuses}

    @property
    def known_ids(self) -> set[str]:
        return {self.member.id} if self.member else self.reported_ids

    @property
    def is_leader(self) -> bool:
        return any(status.leader_id == status.member_id for status in self.statuses)

    @property
    def has_answered(self) -> bool:
        return bool(self.answering_addresses)

    @property
    def has_conflicting_checks(self) -> bool:
        """Whether an address has both answered and failed. A server may well have one address that is unreachable."""
        failures = [*self.status_failures, *(check for check in self.checks if not check.is_running)]
        return any(parse_address(failure.endpoint) in self.answering_addresses for failure in failures)

    @property
    def addresses(self) -> set[HostAndPort]:
        urls = (*self.member.peer_urls, *self.member.client_urls) if self.member else ()
        return set(map(parse_address, (self.name, *urls)))

    @property
    def hosts(self) -> set[str]:
        return {address.host for address in self.addresses} | (self.node.hosts if self.node else set())

    def may_listen_at(self, address: HostAndPort) -> bool:
        """Return whether the host matches, and the port does not belong to another server on that host."""
        if self.member:
            ports = {parse_address(url).port for url in self.member.client_urls} or {DEFAULT_CLIENT_PORT}
        else:
            ports = {parse_address(self.name).port} - {None}
        return address.host in self.hosts and (not ports or address.port in {None, *ports})

    @property
    def failure(self) -> str:
        """Why the server counts as down, or "".

        A health check has priority over the status, which a member reports even while it is cut off from the others.
        Both have priority over the node, because etcd runs without the kubelet.
        """
        if self.is_learner and self.statuses:  # a running learner may fail the health check with a plain timeout
            return ""
        if self.checks:
            is_running = any(check.is_running for check in self.checks)
            return "" if is_running else f"its health check failed ({self.checks[0].error or 'unhealthy'})"
        if self.statuses:
            return ""
        if self.status_failures:
            return f"its status could not be read ({self.status_failures[0].error})"
        if not self.has_started:
            return "it was added, but has not started"
        return "its node is not Ready" if self.node and self.node.is_ready is False else ""

    @property
    def is_running_voter(self) -> bool:
        return not (self.is_learner or self.failure)


class Inventory:
    """The servers of a real cluster.

    Args:
        documents: The contents of the input files.
        names: The servers that the user has named. They define the cluster if there is no member list.

    Attributes:
        guessed_from: What stands in for the members if there is neither a member list nor names, such as "the checked
            endpoints". Otherwise "".
        unmatched_endpoints: The endpoints that have answered, but belong to no server or to several.
        unknown_zone: The zone in which `place_servers` has put the servers whose zone is unknown, or None.

    Raises:
        UsageError: The documents do not say which servers there are, or do not fit together.
    """

    def __init__(self, documents: ClusterDocuments, names: Sequence[str]) -> None:
        self.documents = documents
        self.guessed_from = ""
        self.unmatched_endpoints: list[str] = []
        self.unknown_zone: str | None = None
        self._notes: list[str] = []
        self.servers = self._list_servers(names)
        for server in self.servers:
            server.node = server.node or find_node(server, list(documents.nodes.values()))
        if documents.nodes and not any(server.node for server in self.servers):
            raise UsageError(
                f"no node has the name or address of {self._list_names()}: expected the nodes that run etcd"
            )
        for entry in documents.endpoint_statuses:  # first, because a status tells which member is behind an endpoint
            self._assign_status(entry)
        for check in documents.health:
            self._assign_check(check)
        for failure in documents.status_failures:
            self._require_server(failure.endpoint).status_failures.append(failure)

    def _list_names(self) -> str:
        return printable(listed([server.name for server in self.servers], "or"))

    def _list_servers(self, names: Sequence[str]) -> list[InventoryServer]:
        documents = self.documents
        if documents.members:
            return sorted(name_members(documents.members), key=lambda server: (server.is_learner, server.name))
        if names:
            return [InventoryServer(name) for name in names]
        for roles in ETCD_ROLES:
            if nodes := [node for node in documents.nodes.values() if any(map(node.has_role, roles))]:
                self.guessed_from = f"the {roles[0]} nodes ({len(nodes)} of {counted(len(documents.nodes), 'node')})"
                return [InventoryServer(node.metadata.name, node=node) for node in nodes]
        if not documents.has_checks:
            problem = "no node has the role control-plane or etcd" if documents.nodes else "the input has no members"
            raise UsageError(f"{problem}: pass the output of `etcdctl member list`, or names, to --servers")
        self.guessed_from = "the checked endpoints"
        urls = [check.endpoint for check in (*documents.health, *documents.status_failures)]
        urls += [entry.endpoint for entry in documents.endpoint_statuses]
        endpoints = {parse_address(url): url.rpartition("://")[2].strip("/") for url in urls}
        return [InventoryServer(name) for name in sorted(endpoints.values())]

    def _assign_check(self, check: EndpointHealth) -> None:
        server = self.find(check.endpoint) if check.is_running else self._require_server(check.endpoint)
        if server is None:
            self._add_unmatched(check.endpoint)
            return
        server.checks.append(check)
        server.is_learner |= check.is_learner
        if check.is_running:
            server.answering_addresses.add(parse_address(check.endpoint))

    def _assign_status(self, entry: EndpointStatus) -> None:
        """With a member list, match a status by its member id, because the endpoint may be a proxy or localhost."""
        status = entry.status
        if self.documents.members:
            server = next((server for server in self.servers if status.member_id in server.known_ids), None)
        elif (server := self.find(entry.endpoint)) is None:
            self._add_unmatched(entry.endpoint)
        if server:
            server.statuses.append(status)
            server.is_learner |= status.is_learner
            server.answering_addresses.add(parse_address(entry.endpoint))
            server.member = server.member and server.member._replace(version=status.version)

    def _add_unmatched(self, endpoint: str) -> None:
        if endpoint not in self.unmatched_endpoints:
            self.unmatched_endpoints.append(endpoint)

    def _require_server(self, failed_endpoint: str) -> InventoryServer:
        if server := self.find(failed_endpoint):
            return server
        raise UsageError(
            f"cannot tell whether the unhealthy endpoint {failed_endpoint} is {self._list_names()}: "
            "give the whole member list, and the output of `etcdctl endpoint health --cluster`"
        )

    def find(self, text: str) -> InventoryServer | None:
        """Return the only server with this name, member id or address."""
        address = parse_address(text)
        matches = (
            [server for server in self.servers if server.name == text]
            or [server for server in self.servers if server.member and server.member.id == text.lower().lstrip("0")]
            or [server for server in self.servers if address in server.addresses]
            or [server for server in self.servers if address in server.answering_addresses]
            or [server for server in self.servers if server.may_listen_at(address)]
        )
        return matches[0] if len(matches) == 1 else None

    def place_servers(self, given: Zones) -> Zones:
        """Return the servers of each zone, from the `given` zones or else from node labels. Raises UsageError."""
        zone_of = self._read_zone_labels()
        placed: set[str] = set()
        for zone, names in given.items():
            for name in names:
                if not (found := self.find(name)):
                    raise unknown_name("server in --zones", name, [server.name for server in self.servers])
                if found.name in placed:
                    raise UsageError(f"invalid --zones: {found.name} occurs twice")
                placed.add(found.name)
                zone_of[found.name] = zone
        if not zone_of:
            if self.documents.nodes:
                self._notes.append(f"The nodes lack the label {ZONE_LABEL}, so the servers have no zones.")
            return {}
        unknown = re.sub("[^/]+", UNKNOWN_ZONE, next(iter(zone_of.values())))
        zones: dict[str, list[str]] = {zone: [] for zone in (*given, *sorted(zone_of.values()))}
        for server in self.servers:
            if server.name not in zone_of:
                if server.is_running_voter:
                    name = server.name
                    remedy = f"add the label {ZONE_LABEL} to its node, or add --zones ZONE={name}"
                    raise UsageError(f"the zone of {name} is unknown: {remedy}")
                self.unknown_zone = unknown
                self._notes.append(f"The zone of {server.name} is unknown, and counts as a separate zone.")
            zones.setdefault(zone_of.get(server.name, unknown), []).append(server.name)
        return zones

    def _read_zone_labels(self) -> dict[str, str]:
        nodes = {server.name: server.node for server in self.servers if server.node and server.node.topology("zone")}
        regions = {node.topology("region") for node in nodes.values()}
        levels = ("region", "zone") if len(regions) > 1 and all(regions) else ("zone",)
        zones = {name: "/".join(map(node.topology, levels)) for name, node in nodes.items()}
        # Zones and servers share one namespace, and small clusters often name each zone after its only host.
        return {name: f"zone-{zone}" if zone in (*nodes, "n") else zone for name, zone in zones.items()}

    def notes(self) -> Iterator[str]:
        """Yield sentences that say how the input was interpreted."""
        yield from self._notes
        yield from (f"{server.name} counts as down: {server.failure}." for server in self.servers if server.failure)
        checks = self.documents.health
        if not self.documents.has_checks:
            yield (
                "Servers are assumed to be running unless they are marked as down. To use their real state, pass the "
                "output of `etcdctl endpoint health --cluster 2>&1` to --down."
            )
        elif checks and not any(check.is_running and not check.is_learner for check in checks):
            yield "Without a quorum, running members fail the health check too, so fewer servers may be down."


def name_members(members: Sequence[ListedMember]) -> Iterator[InventoryServer]:
    """Yield a server for each member. The id stands in for a name that is missing, ambiguous or invalid."""
    uses = Counter(member.name for member in members)
    lists_client_urls = any(member.client_urls for member in members)
    for member in members:
        yield InventoryServer(
            member.name if uses[member.name] == 1 and is_server_name(member.name) else member.hex_id,
            EtcdMember(member.hex_id, member.name, member.peer_urls or (), member.client_urls or ()),
            bool(member.is_learner),
            # An initial member has a name before its first start, but publishes its client URLs only afterwards.
            has_started=bool(member.client_urls if lists_client_urls else member.name),
        )


def find_node(server: InventoryServer, nodes: Sequence[KubernetesNode]) -> KubernetesNode | None:
    """Return the only node with the server's name, or else its address, or else its host name without the domain."""
    hosts = server.hosts
    short_hosts = set(map(shorten_host, hosts))
    matches = (
        [node for node in nodes if node.metadata.name == server.name]
        or [node for node in nodes if node.hosts & hosts]
        or [node for node in nodes if node.hosts & short_hosts or hosts & set(map(shorten_host, node.hosts))]
    )
    return matches[0] if len(matches) == 1 else None
