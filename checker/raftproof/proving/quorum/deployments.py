"""A deployment: named servers in zones, their roles, and the rules for their quorums."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import chain, count, islice
from typing import Any, NamedTuple

from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import UsageError, unknown_name
from raftproof.proving.quorum.domain_hierarchy import (
    LEVELS_BY_DEPTH,
    Domain,
    Servers,
    Zones,
    nested,
    single_servers,
    with_parts,
)
from raftproof.proving.quorum.overlaps import QuorumKind, rules_by_kind
from raftproof.quorum_rules.sizes import QuorumRule, executed, function_of
from raftproof.quorum_rules.system_text import EXPECTED, is_expression, read_system
from raftproof.quorum_rules.systems import QuorumSystem, Weighted, all_of, any_of, at_least

MAX_SERVERS = 100
MAX_WEIGHT = 10**6

DOMAIN = r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}"
PATH = rf"{DOMAIN}(?:/{DOMAIN})*"

NAME = r"(?:https?://)?[A-Za-z0-9\[:][A-Za-z0-9_.:\[\]-]{0,252}"
"""The pattern of a server's name, which may be a host name, an address, a URL or a hexadecimal id."""

MISTYPED_COUNT = r"(?i)[0-9][0-9_]*(?:[.:x][0-9]{1,3}){0,2}(?:e-?[0-9]+|[km])?|[0-9](?:-[0-9])+|0x[0-9a-f]+|inf|nan"
"""The pattern of a text such as 1000, 1e6 or 2-2-1, which is far more likely a mistyped count than a server's name."""

NAME_AMONG_NAMES = r"[0-9a-f]{15,16}|[0-9]+e[0-9]+|inf|nan"
"""The pattern of a text, such as an etcd member id, that is no mistyped count if other servers are given by name."""

THOUSANDS = r"(?:^|[=+,])[1-9][0-9]{0,2}[+,]0[0-9]{2}(?:$|[+,])"
"""The pattern of a count such as 1,000 in a list, which would otherwise be read as two zones or two servers."""

Rule = QuorumRule | QuorumSystem
"""A quorum rule: a formula or function of n (the total weight of the voters), a `QuorumSystem`, or its expression."""


class EtcdMember(NamedTuple):
    """A server as `etcdctl member list` shows it.

    Attributes:
        id: The member id in hexadecimal, as `etcdctl member remove` expects it.
        name: The name in etcd. It is empty until the member has started, and need not be unique.
        peer_urls: The URLs at which the other members reach this member.
        client_urls: The URLs for clients. There are none until the member has started.
    """

    id: str
    name: str = ""
    peer_urls: tuple[str, ...] = ()
    client_urls: tuple[str, ...] = ()


@checks_arguments
@dataclass(frozen=True)
class Deployment:
    """A cluster's servers, and the rules that define its quorums. By default, a quorum is a majority of the voters.

    Args:
        zones: The servers in each zone, such as `{"east": ("a", "b"), "west": ("c",)}`; see also `read_zones`. To
            describe regions or racks, use keys of the form "region/zone" or "region/zone/rack". If you omit `zones`,
            the server names are taken from `weights`, or failing that, from the quorum rules.
        rule: The quorum rule for elections and commits: a size such as "n // 2 + 1", where n is the total number of
            votes, or an expression such as "majority(a, b, c)".
        election_rule: The quorum rule for elections. Cannot be combined with `rule`.
        commit_rule: The quorum rule for commits. Cannot be combined with `rule`.
        read_rule: The rule for quorum reads, in which a client asks a quorum of servers and takes the newest value.
            Omit this rule if the system has no such reads.
        write_rule: The quorum rule for writes, if you are checking a leaderless store such as Dynamo instead of Raft.
        weights: Each server's voting weight, 1 by default.
        witnesses: Servers that vote and acknowledge, but store no data, and so never lead. A witness does not vote for
            a server whose log is behind its own, so a cluster cannot rely on that vote after losing its leader.
        learners: Servers that do not count towards any quorum.
        down: Servers that have failed. They are still counted when quorum sizes are computed.
        members: Each server's etcd member ID and URLs, as shown by `etcdctl member list`. When raftproof plans a
            membership change, it puts these values into the commands that it prints.

    Raises:
        UsageError: A name, a weight or a rule is invalid.

    Examples:
        >>> print(Deployment(read_zones("2,2,1"), learners=["s4"]).quorums["commit"])
        majority(s0, s1, s2, s3)
        >>> print(Deployment(read_zones("east=a+b,west=c"), rule="all(any(east), west)").quorums["commit"])
        all(any(a, b), c)
    """

    zones: Zones = field(default_factory=dict)
    rule: Rule | None = None
    election_rule: Rule | None = None
    commit_rule: Rule | None = None
    read_rule: Rule | None = None
    write_rule: Rule | None = None
    weights: Mapping[str, int] = field(default_factory=dict)
    witnesses: Collection[str] = ()
    learners: Collection[str] = ()
    down: Collection[str] = ()
    members: Mapping[str, EtcdMember] = field(default_factory=dict)

    def __post_init__(self) -> None:
        for fault in chain(self._placement_faults(), self._domain_faults(), self._role_faults()):
            raise UsageError(fault)
        for system in self.quorums.values():
            for server in system.servers:
                self._weighted(server)

    def _placement_faults(self) -> Iterator[str]:
        for rule in self.rules.values():
            if isinstance(rule, str) and rule.strip() in self.names_in_rules and not (self.zones or self.weights):
                yield f"invalid rule {rule!r}: {EXPECTED}"  # not a cluster of one server with this name
        if not 1 <= len(self.servers) <= MAX_SERVERS:
            yield f"invalid deployment: expected 1 to {MAX_SERVERS} servers, got {len(self.servers)}"
        for name in (*self.zones, *self.servers):
            if not isinstance(name, str) or not re.fullmatch(PATH if name in self.zones else NAME, name) or name == "n":
                yield f"invalid name {name!r}: expected an address, or letters, digits and _.- but not just n"
        for zone, servers in self.zones.items():
            if not servers or isinstance(servers, str):
                yield f"invalid zone {zone}: expected a list of at least one server"

    def _domain_faults(self) -> Iterator[str]:
        depths = {zone.count("/") + 1 for zone in self.zones}
        if len(depths) > 1 or depths - LEVELS_BY_DEPTH.keys():
            yield "invalid zones: expected the same form for all names: ZONE, REGION/ZONE or REGION/ZONE/RACK"
        for name, times in Counter(domain.name for domain in with_parts(self.domains)).items():
            if times > 1:
                yield f"invalid placement: {name} occurs twice; expected a name of its own for each server and zone"

    def _role_faults(self) -> Iterator[str]:
        for server in (*self.weights, *self.witnesses, *self.learners, *self.down):
            if server not in self.servers:
                raise unknown_name("server", server, self.servers)
            if server in self.witnesses and server in self.learners:
                yield f"invalid roles of {server}: expected a witness or a learner, not both"
        for weight in self.weights.values():
            if type(weight) is not int or not 0 <= weight <= MAX_WEIGHT:
                yield f"invalid weight {weight!r}: expected an integer from 0 to {MAX_WEIGHT:,}"
        if not self.leaders:
            yield "invalid deployment: no server has a vote and data; expected a weighted voter that is not a witness"

    @cached_property
    def rules(self) -> dict[QuorumKind, Rule | None]:
        """The rule for each kind of quorum that the deployment uses, such as "election" or "commit".

        If a rule is None, a quorum of that kind is a majority of the voters.
        """
        return rules_by_kind(self.rule, self.election_rule, self.commit_rule, self.read_rule, self.write_rule)

    @cached_property
    def servers(self) -> Servers:
        """All servers, including witnesses and learners."""
        if self.zones:
            return tuple(server for servers in self.zones.values() for server in servers)
        return tuple(self.weights or dict.fromkeys(self.names_in_rules))

    @cached_property
    def domains(self) -> tuple[Domain, ...]:
        """The top-level failure domains, such as regions or zones. If the deployment has no zones, each server counts
        as a separate failure domain."""
        return nested(self.zones) or single_servers(self.servers)

    @cached_property
    def domains_by_name(self) -> dict[str, Domain]:
        """All failure domains, by name. Every region, zone and rack is a failure domain, and so is every server."""
        return {domain.name: domain for domain in with_parts(self.domains)}

    def servers_of(self, name: str) -> Servers:
        """Return the servers in the region, zone or rack called `name`.

        If `name` is a server, the result contains only that server. Raises UsageError if the name is unknown.
        """
        if name not in self.domains_by_name:
            raise unknown_name("server or zone", name, self.domains_by_name)
        return self.domains_by_name[name].servers

    def zone_of(self, server: str) -> str:
        """Return the name of the zone (or rack) that directly contains `server`, or "" if there are no zones."""
        return next((zone for zone, servers in self.zones.items() if server in servers), "")

    @cached_property
    def names_in_rules(self) -> Servers:
        """The names of the servers and zones that the quorum rules mention."""
        systems = (
            read_system(rule) if names_servers(rule) and isinstance(rule, str) else rule for rule in self.rules.values()
        )
        return tuple(name for system in systems if isinstance(system, QuorumSystem) for name in system.servers)

    @property
    def voters(self) -> Servers:
        """The servers that are not learners."""
        return tuple(server for server in self.servers if server not in self.learners)

    @property
    def leaders(self) -> Servers:
        """The servers that can become leader: voters that store data and have a voting weight above 0."""
        return tuple(server for server in self.voters if server not in self.witnesses and self.weights.get(server, 1))

    @cached_property
    def quorums(self) -> dict[QuorumKind, QuorumSystem]:
        """The `QuorumSystem` for each kind of quorum that the deployment uses, such as "election" or "commit".

        A `QuorumSystem` defines which sets of servers are quorums.
        """
        return {kind: self._system(rule) for kind, rule in self.rules.items()}

    @property
    def has_one_rule(self) -> bool:
        """Whether elections and commits have the same quorums."""
        return self.quorums.get("election") == self.quorums.get("commit")

    @cached_property
    def usable_quorums(self) -> dict[QuorumKind, QuorumSystem]:
        """The quorums with which the cluster can make progress.

        This is the same as `quorums`, unless the cluster has witnesses (voters that store no data). Because a witness
        cannot lead, a quorum is then usable only if it includes a server that can become leader.
        """
        if not self.witnesses:
            return self.quorums
        return {kind: all_of(system, any_of(*self.leaders)) for kind, system in self.quorums.items()}

    def _system(self, rule: Any) -> QuorumSystem:
        if isinstance(rule, QuorumSystem):
            return rule
        if names_servers(rule):
            return read_system(rule, self._weighted)
        voters = [(self.weights.get(server, 1), server) for server in self.voters]
        return at_least(executed(*function_of(rule), any_of(*voters).total), *voters)

    def _weighted(self, name: str) -> list[Weighted]:
        """Return the voters that a name in a rule stands for."""
        if name in self.learners:
            raise UsageError(f"invalid rule: it names the learner {name}; expected voters")
        if name not in self.domains_by_name:
            raise unknown_name("server or zone in a rule", name, self.domains_by_name)
        return [
            (self.weights.get(server, 1), server) for server in self.servers_of(name) if server not in self.learners
        ]

    def with_replaced(self, servers: Sequence[str], successors: Mapping[str, str] | None = None) -> Deployment:
        """Return a copy of the deployment in which each of `servers` is replaced by a new server.

        To name the new servers, pass `successors`, such as `{"old": "new"}`. By default, the numbering continues: in a
        deployment of s0, s1 and s2, the first new server is s3.

        Raises UsageError if a server is unknown or a new name is already in use.
        """
        successors = successors or {}
        used = set(self.domains_by_name)
        for name in successors.values():
            if name in used:
                raise UsageError(f"invalid replacement: the name {name} is in use; expected a new name")
            used.add(name)
        for server in servers:
            if server not in self.servers:
                raise unknown_name("server", server, self.servers)
        numbered = new_names(used)
        names = {server: successors.get(server) or next(numbered) for server in dict.fromkeys(servers)}

        def renamed(old: Collection[str]) -> Servers:
            return tuple(names.get(server, server) for server in old)

        rules: dict[str, Any] = {}
        if names.keys() & self.names_in_rules:
            rules = {"rule": None} | {f"{kind}_rule": system.renamed(names) for kind, system in self.quorums.items()}
        return replace(
            self,
            zones={zone: renamed(members) for zone, members in self.zones.items()},
            weights=dict(zip(renamed(self.weights), self.weights.values(), strict=True)),
            witnesses=renamed(self.witnesses),
            learners=renamed(self.learners),
            down=[server for server in self.down if server not in names],
            **rules,
        )


def is_server_name(text: str) -> bool:
    """Return whether a server may have this name. In rules, n is the number of voters."""
    return text != "n" and bool(re.fullmatch(NAME, text))


def names_servers(rule: Rule | None) -> bool:
    """Return whether a quorum rule names servers or zones, instead of being a formula in n. Raises UsageError."""
    return isinstance(rule, QuorumSystem) or (isinstance(rule, str) and is_expression(rule))


def new_names(used: Collection[str]) -> Iterator[str]:
    """Yield s0, s1, ... after the last such name in use."""
    numbers = [int(name[1:]) for name in used if re.fullmatch(r"s[0-9]+", name)]
    return (f"s{number}" for number in count(max(numbers, default=-1) + 1))


@checks_arguments
def read_zones(text: str, earlier: Zones | None = None) -> dict[str, Servers]:
    """Parse a string that assigns servers to zones.

    Args:
        text: A comma-separated list of zones. For each zone, give a server count ("2,2,1") or server names ("a+b,c").
            You can name the zones ("east=2,west=1"), and group them into regions ("eu/east=2,us/west=1").
            Servers may have numbers as names: in "g1=1+2,g2=3", the first zone shows that 3 is a name, not a count.
            The default names are z0, z1, ... for zones and s0, s1, ... for servers.
        earlier: The zones before a membership change, so that existing servers keep their names. For example, with
            `earlier={"east": ("a", "b", "c")}`, the text "east=2" keeps a and b.

    Returns:
        The servers in each zone. Empty zones are omitted.

    Raises:
        UsageError: The text is invalid.

    Examples:
        >>> read_zones("east=2,west=a+b")
        {'east': ('s0', 's1'), 'west': ('a', 'b')}
        >>> read_zones("1,2", earlier=read_zones("2,1"))
        {'z0': ('s0',), 'z1': ('s2', 's3')}
    """
    return {zone: servers for zone, servers in zones_in(text, earlier or {}).items() if servers}


def lists_numbered_servers(items: Sequence[str], known: Collection[str]) -> bool:
    """Return whether the numbers in a list of zones are the ids of servers, as in ZooKeeper and Kafka, and not counts.

    That is so if a named zone lists several different numbers, as in g1=1+2+3. In contrast, 2+2+1 is probably meant as
    the sizes of three zones, and so is a list of numbers that would replace `known` servers that have other names.
    """
    if known and not any(server.isdigit() for server in known):
        return False
    lists = [item.partition("=")[2].split("+") for item in items]
    return any(1 < len(names) == len({*names}) and all(map(str.isdigit, names)) for names in lists)


def has_mistyped_count(servers: str, items: Sequence[str], known: Collection[str]) -> bool:
    """Return whether a zone's `servers`, such as "a+b", contain a name that is probably meant as a number of servers.

    `items` are all zones of the list, and `known` the servers that exist already.
    """
    all_names = (name for item in items for name in item.rpartition("=")[2].split("+"))
    has_names = not all(re.fullmatch(MISTYPED_COUNT, name) for name in all_names)
    has_numbered_servers = lists_numbered_servers(items, known)

    def is_name(name: str) -> bool:
        is_id = (has_numbered_servers and name.isdigit()) or (has_names and re.fullmatch(NAME_AMONG_NAMES, name))
        return bool(name in known or is_id or not re.fullmatch(MISTYPED_COUNT, name))

    return not all(map(is_name, servers.split("+")))


def zones_in(text: str, earlier: Zones) -> dict[str, Servers]:
    """Parse zones like `read_zones`, but keep the empty zones, because unnamed zones are matched by position."""
    items = re.sub(r"\s*([=+,])\s*", r"\1", text.strip()).split(",")
    if len(items) > MAX_SERVERS:
        raise UsageError(f"invalid zones: expected at most {MAX_SERVERS}, got {len(items):,}")
    if re.search(THOUSANDS, ",".join(items)):
        raise UsageError(f"invalid zones {text!r}: expected at most {MAX_SERVERS} servers, and no leading zeros")
    known = {server for servers in earlier.values() for server in servers}
    names = new_names({*re.findall(NAME, text), *known})
    has_numbered_servers = lists_numbered_servers(items, known)
    zones: dict[str, Servers] = {}
    for position, item in enumerate(items):
        found = re.fullmatch(rf"(?:({PATH})=)?(?:([0-9]{{1,3}})|({NAME}(?:\+{NAME})*))", item)
        if not found or (found[3] and has_mistyped_count(found[3], items, known)):
            expected = f"a list such as 2,2,1 or east=a+b,west=c, of at most {MAX_SERVERS} servers"
            raise UsageError(f"invalid zone {item!r} in {text!r}: expected {expected}")
        name, size, servers = found.groups()
        if size and has_numbered_servers:
            size, servers = None, size
        if servers and not name and "=" in text:
            raise UsageError(f"invalid zones {text!r}: {item} has no zone; expected + between servers, as in east=a+b")
        zone = name or next(islice(earlier, position, None), f"z{position}")
        if zone in zones:
            raise UsageError(f"invalid zones {text!r}: the zone {zone} occurs twice")
        kept = tuple(earlier.get(zone, ()))[: int(size or 0)]
        zones[zone] = tuple(servers.split("+")) if servers else (*kept, *islice(names, int(size) - len(kept)))
    if not any(zones.values()):
        raise UsageError(f"invalid zones {text!r}: expected at least one server")
    return zones
