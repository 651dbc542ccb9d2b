"""Combine a member list, health checks and Kubernetes nodes into one list of servers."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple
from urllib.parse import urlsplit

from raftproof.cli.prove_quorum.documents import ClusterDocuments, EndpointHealth, KubernetesNode, ListedMember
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
        """Why the server counts as down, or "". A health check has priority, because etcd runs without the kubelet."""
        if self.checks:
            is_running = any(check.is_running for check in self.checks)
            return "" if is_running else f"its health check failed ({self.checks[0].error or 'unhealthy'})"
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

    Raises:
        UsageError: The documents do not say which servers there are, or do not fit together.
    """

    def __init__(self, documents: ClusterDocuments, names: Sequence[str]) -> None:
        self._documents = documents
        self._notes: list[str] = []
        self.servers = self._list_servers(names)
        for server in self.servers:
            server.node = server.node or find_node(server, list(documents.nodes.values()))
        if documents.nodes and not any(server.node for server in self.servers):
            raise UsageError(
                f"no node has the name or address of {self._list_names()}: expected the nodes that run etcd"
            )
        for check in documents.health.values():
            self._assign(check)

    def _list_names(self) -> str:
        return printable(listed([server.name for server in self.servers], "or"))

    def _list_servers(self, names: Sequence[str]) -> list[InventoryServer]:
        documents = self._documents
        if documents.members:
            return sorted(name_members(documents.members), key=lambda server: (server.is_learner, server.name))
        if names:
            return [InventoryServer(name) for name in names]
        for roles in ETCD_ROLES:
            if nodes := [node for node in documents.nodes.values() if any(map(node.has_role, roles))]:
                share = f"{len(nodes)} of {counted(len(documents.nodes), 'node')}"
                self._notes.append(f"Without a member list, each {roles[0]} node counts as a member ({share}).")
                return [InventoryServer(node.metadata.name, node=node) for node in nodes]
        if not documents.health:
            raise UsageError("no node has the role control-plane or etcd: name the servers with --servers")
        self._notes.append("Without a member list, each checked endpoint counts as a member.")
        endpoints = {parse_address(url): url.rpartition("://")[2].strip("/") for url in documents.health}
        return [InventoryServer(name) for name in sorted(endpoints.values())]

    def _assign(self, check: EndpointHealth) -> None:
        if server := self.find(check.endpoint):
            server.checks.append(check)
            server.is_learner |= check.is_learner
        elif check.health:
            self._notes.append(f"The healthy endpoint {check.endpoint} was ignored, because it identifies no server.")
        else:
            raise UsageError(
                f"cannot tell whether the unhealthy endpoint {check.endpoint} is {self._list_names()}: "
                "give the member list, and the output of `etcdctl endpoint health --cluster -w json`"
            )

    def find(self, text: str) -> InventoryServer | None:
        """Return the only server with this name, member id or address."""
        address = parse_address(text)
        matches = (
            [server for server in self.servers if server.name == text]
            or [server for server in self.servers if server.member and server.member.id == text.lower().lstrip("0")]
            or [server for server in self.servers if address in server.addresses]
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
            if self._documents.nodes:
                self._notes.append("The nodes have no zone labels, so the loss of a zone was not checked.")
            return {}
        unknown = re.sub("[^/]+", UNKNOWN_ZONE, next(iter(zone_of.values())))
        zones: dict[str, list[str]] = {zone: [] for zone in (*given, *sorted(zone_of.values()))}
        for server in self.servers:
            if server.name not in zone_of:
                if server.is_running_voter:
                    name = printable(server.name)
                    raise UsageError(f"the zone of {name} is unknown: label its node, or add --zones ZONE={name}")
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

    @property
    def unchecked(self) -> list[str]:
        """The voters that count as running although the health check has left them out."""
        voters = [server.name for server in self.servers if server.is_running_voter and not server.checks]
        return voters if self._documents.health else []

    @property
    def _may_hide_learners(self) -> bool:
        """Whether the list was printed with --hex, and the health checks do not show the role of every member."""
        members = self._documents.members
        is_hex = bool(members) and all(isinstance(member.id, str) and not member.is_learner for member in members)
        return is_hex and not all(any(check.is_running for check in server.checks) for server in self.servers)

    def conditions(self, down: Sequence[str]) -> Iterator[str]:
        """Yield the clauses without which a guarantee may be false for this cluster."""
        if unchecked := [name for name in self.unchecked if name not in down]:
            yield f"{listed(unchecked)} {'is' if len(unchecked) == 1 else 'are'} running"
        if self._may_hide_learners:
            yield "no learner was mistaken for a voter"
        if any(check.has_alarm for check in self._documents.health.values()):
            yield "etcd's alarm is disarmed"
        nodes = Counter(server.node.metadata.name for server in self.servers if server.node and server.is_running_voter)
        if shared := [printable(node) for node, count in nodes.items() if count > 1]:
            yield f"the servers on {listed(shared)} do not fail together"

    def notes(self) -> Iterator[str]:
        """Yield sentences that say how the input was interpreted, and what it leaves open."""
        yield from self._notes
        yield from (f"{server.name} counts as down: {server.failure}." for server in self.servers if server.failure)
        checks = self._documents.health.values()
        if self.unchecked:
            yield f"The health of {listed(self.unchecked)} was not checked: run `endpoint health` with --cluster."
        if not checks:
            yield "Health was not checked: pass the output of `etcdctl endpoint health` to --down."
        elif not any(check.is_running and not check.is_learner for check in checks):
            yield "Without a quorum, running members fail the health check too, so fewer servers may be down."
        for alarm in sorted({check.error.strip() for check in checks if check.has_alarm}):
            yield f"etcd reports '{alarm}'. The members still vote, but refuse writes until the alarm is disarmed."
        if self._may_hide_learners:
            yield "With --hex, some versions of etcdctl do not mark learners. If there are learners, omit --hex."
        for node, count in Counter(server.node.metadata.name for server in self.servers if server.node).items():
            if count > 1:
                yield f"{count} servers run on the node {node}, so the loss of that node counts as {count} failures."


def name_members(members: Sequence[ListedMember]) -> Iterator[InventoryServer]:
    """Yield a server for each member. The id stands in for a name that is missing, ambiguous or invalid."""
    uses = Counter(member.name for member in members)
    lists_client_urls = any(member.client_urls for member in members)
    for member in members:
        yield InventoryServer(
            member.name if uses[member.name] == 1 and is_server_name(member.name) else member.hex_id,
            EtcdMember(member.hex_id, member.name, member.peer_urls or (), member.client_urls or ()),
            member.is_learner,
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
