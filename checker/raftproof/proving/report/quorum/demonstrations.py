"""Turn two disjoint quorums into an exploration in which the real core elects two leaders or loses an entry.

Each behaviour is known in advance. The bounds keep just its links and candidates, so that it is found quickly.
"""

import shlex
from collections.abc import Collection, Iterator, Sequence
from itertools import combinations
from typing import NamedTuple

from raftimpl.core.raft import MAX_SERVERS
from raftproof.proving.quorum.size_rule_safety import RuleResultData
from raftproof.proving.quorum.zone_survival import DeploymentResultData
from raftproof.quorum_rules.custom_quorums import quorum_test
from raftproof.quorum_rules.sizes import executed, function_of
from raftspec.properties import ELECTION_SAFETY, LEADER_COMPLETENESS


class Demonstration(NamedTuple):
    """An exploration that violates a property."""

    options: dict[str, object]
    """The options of `raftproof check` that set its bounds."""
    violated: str

    @property
    def command(self) -> str:
        words = [word for name, value in self.options.items() for word in (f"--{name}", str(value))]
        return shlex.join(["raftproof", "check", *words, "--property", self.violated])


class QuorumSetup(NamedTuple):
    """The first voters, the servers that can join, and their rules. A quorum is a list; its first server leads it."""

    election_rule: str
    commit_rule: str
    servers: int
    spares: int = 0

    def two_leaders(self, one: Sequence[int], other: Sequence[int]) -> Demonstration:
        return Demonstration(self._options([one, other], terms=1), ELECTION_SAFETY.name)

    def lost_entry(self, committing: Sequence[int], electing: Sequence[int], changes: int = 0) -> Demonstration:
        """A leader commits an entry, perhaps a change, without some servers. Then these elect one of themselves."""
        stars = [self._with_helpers(committing, electing, changes), electing]
        options = self._options(stars, terms=2, changes=changes, candidates=f"1:s{committing[0]},2:s{electing[0]}")
        return Demonstration(options, LEADER_COMPLETENESS.name)

    def _with_helpers(self, group: Sequence[int], others: Sequence[int], changes: int) -> list[int]:
        """Extend a group with as many of `others` as the first leader needs to win, and to commit before a change.

        The next candidate is always among them, because it must learn the term.
        """
        voters = frozenset(range(self.servers))
        rules = [self.election_rule, self.commit_rule] if changes else [self.election_rule]
        tests = [quorum_test(rule, self.servers) for rule in rules]
        groups = [[*group, *others[:count]] for count in range(1, len(others) + 1)]
        return next(
            (larger for larger in groups if all(test(voters & {*larger}, voters) for test in tests)), groups[-1]
        )

    def _options(
        self, stars: Collection[Sequence[int]], terms: int, changes: int = 0, candidates: str = ""
    ) -> dict[str, object]:
        """Return `raftproof check` options that cut all links but those from each group's first server to the rest."""
        links = {frozenset((star[0], other)) for star in stars for other in star}
        pairs = combinations(range(self.servers + self.spares), 2)
        optional = {
            "changes": changes,
            "spares": self.spares,
            "election-rule": self.election_rule,
            "commit-rule": self.commit_rule,
            "candidates": candidates,
            "cut": ",".join(f"s{one}-s{other}" for one, other in pairs if frozenset((one, other)) not in links),
        }
        given = {name: value for name, value in optional.items() if value}
        return {"servers": self.servers, "terms": terms, "writes": 0, "crashes": 0, **given}


def demonstration_of_rule(result: RuleResultData) -> Demonstration | None:
    """Return the smallest demonstration for a refuted rule in n, given as text; None if the core can run none."""
    if result.verdict != "refuted" or "election" not in result.rules:
        return None
    election, commit = (result.rules[kind].replace("majority(n)", "n // 2 + 1") for kind in ("election", "commit"))
    clusters = [QuorumSetup(election, commit, servers) for servers in range(2, MAX_SERVERS + 1)]
    kinds = [with_fixed_members] if result.fixed_members else [with_fixed_members, with_a_change]
    return next((found for kind in kinds for cluster in clusters for found in kind(cluster)), None)


def sizes(cluster: QuorumSetup) -> tuple[int, int]:
    """Return the sizes of an election quorum and a commit quorum. A server always counts itself."""
    rules = (cluster.election_rule, cluster.commit_rule)
    election, commit = (max(1, executed(*function_of(rule), cluster.servers)) for rule in rules)
    return election, commit


def with_fixed_members(cluster: QuorumSetup) -> Iterator[Demonstration]:
    election, commit = sizes(cluster)
    electing = range(cluster.servers - election, cluster.servers)
    if 2 * election <= cluster.servers:
        yield cluster.two_leaders(range(election), electing)
    if election + commit <= cluster.servers:
        yield cluster.lost_entry(range(commit), electing)


def with_a_change(large: QuorumSetup) -> Iterator[Demonstration]:
    """Yield demonstrations in which the last server is removed or added, and those that miss this elect a leader.

    Election quorums need no such case: if they overlap in both clusters, they also do across the change.
    """
    small = large._replace(servers=large.servers - 1, spares=1)
    election, commit = sizes(large)
    small_election, small_commit = sizes(small)
    electing = range(large.servers - election, large.servers)
    if commit <= large.servers and small_commit + election <= large.servers:
        yield large.lost_entry(range(small_commit), electing, changes=1)
    others = small.servers - small_election
    if others > 0 and small_commit <= small.servers and commit <= others + 1:
        yield small.lost_entry([*range(others), small.servers], range(others, small.servers), changes=1)


def demonstration_of_deployment(result: DeploymentResultData) -> Demonstration | None:
    """Return the demonstration of two disjoint quorums, if the core can run it. It numbers the voters in order."""
    split = result.counterexample
    voters = result.deployment.voters
    if split is None or split.overlap.first != "election" or not 2 <= len(voters) <= MAX_SERVERS:
        return None
    names = {server: f"s{number}" for number, server in enumerate(voters)}
    systems = [result.deployment.quorums[kind].renamed(names) for kind in ("election", "commit")]
    # An empty quorum stands for any single server.
    electing = [voters.index(server) for server in split.first] or [0]
    unused = [number for number in range(len(voters)) if number not in electing]
    second = [voters.index(server) for server in split.second] or unused[:1]
    if not second or not all(system.parts for system in systems):
        return None
    cluster = QuorumSetup(str(systems[0]), str(systems[1]), len(voters))
    if split.overlap.second == "election":
        return cluster.two_leaders(electing, second)
    return cluster.lost_entry(second, electing)
