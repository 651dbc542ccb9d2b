"""Combine a member list and Kubernetes nodes into one list of servers."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from typing import NamedTuple
from urllib.parse import urlsplit

from raftproof.cli.prove.quorum.member_and_node_lists import (
    USAGE,
    ZONE_LABEL,
    ClusterDocuments,
    KubernetesNode,
    MemberListing,
)
from raftproof.common.errors import UsageError, unknown_name
from raftproof.common.wording import counted, listed, printable
from raftproof.proving.quorum.deployments import EtcdMember, is_server_name
from raftproof.proving.quorum.domain_hierarchy import Zones
from raftproof.proving.results import ClusterCondition

UNKNOWN_ZONE = "unknown"

LOCAL_HOSTS = {"localhost", "127.0.0.1", "::1", "0.0.0.0", "::"}
"""The addresses that every machine has, and that therefore cannot be used to match a member with its node."""


class HostAndPort(NamedTuple):
    """The part of a URL that identifies a server."""

    host: str
    port: int | None = None


def parse_address(text: str) -> HostAndPort:
    """Parse a URL, HOST:PORT or a host."""
    try:
        url = urlsplit(text if "://" in text else f"//{text}")
        return HostAndPort(url.hostname or text, url.port)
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

    @property
    def peer_hosts(self) -> list[str]:
        """The hosts that identify the server's machine. A client URL may belong to a proxy on another machine."""
        hosts = (parse_address(url).host for url in (self.member.peer_urls if self.member else ()))
        return [host for host in hosts if host not in LOCAL_HOSTS]

    @property
    def shared_with_node(self) -> set[str]:
        """How the server was matched with its Kubernetes node: by "name", by "address", or by both."""
        nodes = [self.node] if self.node else []
        hosts = {"name": [self.name], "address": self.peer_hosts}
        return {kind for kind in hosts if matching_nodes(hosts[kind], nodes)}

    def has_address(self, address: HostAndPort) -> bool:
        urls = [self.name]
        if self.member:
            urls += self.member.peer_urls
            urls += [url for url in self.member.client_urls if parse_address(url).host not in LOCAL_HOSTS]
        return any(address in (own, HostAndPort(own.host)) for own in map(parse_address, urls))

    def __str__(self) -> str:
        places = self.peer_hosts[:1]
        if self.node and self.node.metadata.name != self.name:
            places.append(f"node {self.node.metadata.name}")
        return f"{self.name} ({', '.join(places)})" if places else self.name


class Inventory:
    """The servers of a real cluster.

    Args:
        documents: The contents of the input files.
        names: The servers that the user has named. They define the cluster if there is no member list.

    Attributes:
        unknown_zone: The zone in which `place_servers` has put the servers whose zone is unknown, or None.

    Raises:
        UsageError: There is neither a member list nor names.
    """

    def __init__(self, documents: ClusterDocuments, names: Sequence[str]) -> None:
        self.documents = documents
        self.unknown_zone: str | None = None
        members = sorted(name_members(documents.listing), key=lambda server: (server.is_learner, server.name))
        self.servers = members or [InventoryServer(name) for name in names]
        if not self.servers:
            raise UsageError(f"a node list does not say which members etcd has. {USAGE}")
        for server in self.servers:
            nodes = matching_nodes([server.name, *server.peer_hosts], documents.nodes.values())
            server.node = nodes[0] if len(nodes) == 1 else None

    def find(self, text: str) -> InventoryServer | None:
        """Return the only server with this name, member id or address."""
        matches = (
            [server for server in self.servers if server.name == text]
            or [server for server in self.servers if server.member and server.member.id == text.lower().lstrip("0")]
            or [server for server in self.servers if server.has_address(parse_address(text))]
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
            return {}
        unknown = re.sub("[^/]+", UNKNOWN_ZONE, next(iter(zone_of.values())))
        zones: dict[str, list[str]] = {zone: [] for zone in (*given, *sorted(zone_of.values()))}
        for server in self.servers:
            if server.name not in zone_of:
                self.unknown_zone = unknown
            zones.setdefault(zone_of.get(server.name, unknown), []).append(server.name)
        return zones

    def _read_zone_labels(self) -> dict[str, str]:
        nodes = {server.name: server.node for server in self.servers if server.node and server.node.topology("zone")}
        regions = {node.topology("region") for node in nodes.values()}
        levels = ("region", "zone") if len(regions) > 1 and all(regions) else ("zone",)
        zones = {name: "/".join(map(node.topology, levels)) for name, node in nodes.items()}
        # Zones and servers share one namespace, and small clusters often name each zone after its only host.
        return {name: f"zone-{zone}" if zone in (*nodes, "n") else zone for name, zone in zones.items()}

    def require_running(self, down: Collection[str]) -> None:
        """Raise UsageError if the input contradicts the assumption that all servers outside `down` are running."""
        problems = {server.name: self._find_problem(server) for server in self.servers if server.name not in down}
        if names := [name for name, problem in problems.items() if problem]:
            reasons = printable("; ".join(problems[name] for name in names))
            advice = ", or else replace the node list with --zones east=a+b,west=c" if self.documents.nodes else ""
            raise UsageError(f"{reasons}: add --down {','.join(names)} if etcd is not running there{advice}")

    def _find_problem(self, server: InventoryServer) -> str:
        if not server.has_started:
            return f"the member {server.name} has not started"
        if server.node:
            # A new machine may have taken over either the name or the address of a dead member.
            if any(server.shared_with_node < other.shared_with_node for other in self.servers):
                shared = listed(sorted(server.shared_with_node))
                return f"unlike other members, {server.name} shares only its {shared} with its node"
            return "" if server.node.is_ready else f"the node of {server.name} is not Ready"
        if nodes := matching_nodes([server.name, *server.peer_hosts], self.documents.nodes.values()):
            return f"{server.name} matches several nodes ({listed([node.metadata.name for node in nodes])})"
        return f"the node of {server.name} is missing from the node list" if self.documents.nodes else ""

    def require_same_zone(self, old: str, new: str) -> None:
        """Raise UsageError if the node list contradicts --replace, which puts a new server in the old one's zone."""
        if not (server := self.find(old)) or not server.node:
            return
        for node, level in product(matching_nodes([new], self.documents.nodes.values()), ("region", "zone")):
            before, after = server.node.topology(level), node.topology(level)
            if before and after and before != after:
                raise UsageError(
                    f"invalid --replace: the node of {new} is in the {level} {after!r}, not in {before!r}. "
                    "List the future members of each zone instead, as in --to east=a+b,west=c"
                )

    def find_conditions(self, down: Collection[str]) -> Iterator[ClusterCondition]:
        """Yield the reasons why the cluster may tolerate fewer failures than its number of members suggests."""
        if self.documents.listing.is_hex and not any(server.is_learner for server in self.servers):
            clause = "a learner may have been counted as a voter, because etcdctl --hex does not always mark learners"
            yield ClusterCondition(clause, "Run `etcdctl member list` without --hex.")
        machines: Counter[str] = Counter()
        for server in self.servers:
            if not server.is_learner and server.name not in down:
                machines.update({server.node.metadata.name} if server.node else set(server.peer_hosts))
        if shared := sorted(machine for machine, voters in machines.items() if voters > 1):
            clause = printable(f"several voters run on the same node ({listed(shared)}), so they may fail together")
            yield ClusterCondition(clause, "Move them to separate nodes, or describe the cluster by names in --zones.")

    def notes(self) -> Iterator[str]:
        """Yield sentences that say how the input was interpreted."""
        yield f"Read {counted(len(self.servers), 'member')}: {', '.join(map(str, self.servers))}."
        if any(member.is_learner is None for member in self.documents.listing.members):
            yield "This format does not mark learners. If etcd is 3.4 or newer, name any learner in --learner."
        if self.documents.nodes and not self._read_zone_labels():
            yield f"The nodes lack the label {ZONE_LABEL}."


def name_members(listing: MemberListing) -> Iterator[InventoryServer]:
    """Yield a server for each etcd member, named by the member's id if its name is missing, ambiguous or invalid."""
    members = listing.learner_flags()
    uses = Counter(name for member in members for name in {member.name, member.id})
    lists_client_urls = any(member.client_urls for member in members)
    for member, is_learner in members.items():
        name = member.name if uses[member.name] == 1 and is_server_name(member.name) else member.id
        # An initial member has a name before its first start, but publishes its client URLs only afterwards.
        has_started = bool(member.client_urls if lists_client_urls else member.name)
        yield InventoryServer(name, member, is_learner, has_started)


def matching_nodes(names: Sequence[str], nodes: Collection[KubernetesNode]) -> list[KubernetesNode]:
    """Return the Kubernetes nodes with one of these names or addresses, or else those that differ only in domain."""
    hosts = {parse_address(name).host for name in names} - LOCAL_HOSTS
    if exact := [node for node in nodes if node.hosts & hosts]:
        return exact
    short_hosts = set(map(shorten_host, hosts))
    return [node for node in nodes if node.metadata.name in short_hosts or hosts & set(map(shorten_host, node.hosts))]
