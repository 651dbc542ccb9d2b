"""Flexible quorums: rules that commit with fewer voters than a majority (Howard et al., "Flexible Paxos", 2016).

The specification only requires that each election quorum shares a server with each other quorum. So the size of
election quorums determines the least safe size of commit quorums. This module finds that size by calling the rules.

The result is only a proposal. The proposed quorums always overlap, and both the checker and the prover verify that
every step uses them.
"""

from annotationlib import Format
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import reduce
from inspect import isfunction, signature
from itertools import combinations, product
from math import comb
from typing import Any, NamedTuple

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import MAX_APPEND_BYTES, MAX_SERVERS, Raft
from raftspec.quorum import majority

COMMIT_RULES = ("index_held_by_quorum", "leader_commit_index", "is_read_confirmed")


def least_commit_size(
    election_size: Callable[[Any], Any], voters: Any, fixed_voters: bool, greater: Callable[[Any, Any], Any] = max
) -> Any:
    """Return the fewest voters that are sure to overlap every election quorum. The numbers may be symbolic.

    Unless the voters are fixed, this includes the election quorums with one voter more or less.

    >>> least_commit_size(majority, 4, fixed_voters=True), least_commit_size(majority, 4, fixed_voters=False)
    (2, 3)
    """
    outside = [voters - election_size(voters)]
    if not fixed_voters:
        outside += [voters + 1 - election_size(voters + 1), voters - election_size(voters - 1)]
    return reduce(greater, outside) + 1


class FlexibleQuorums(NamedTuple):
    """The sizes of election quorums for 1, 2, ... voters, and whether the rules refuse to change the voters."""

    election_sizes: tuple[int, ...]
    fixed_voters: bool

    def election_size(self, voters: int) -> int:
        return self.election_sizes[voters - 1] if 1 <= voters <= len(self.election_sizes) else majority(voters)

    def commit_size(self, voters: int) -> int:
        return int(least_commit_size(self.election_size, voters, self.fixed_voters))

    def elects(self, servers: Collection[Any], members: Any) -> bool:
        """Return whether some servers are an election quorum of a configuration, with `voters` and `outgoing`."""
        return has_enough(servers, members, self.election_size)

    def commits(self, servers: Collection[Any], members: Any) -> bool:
        return has_enough(servers, members, self.commit_size)

    def may_follow(self, old: Any, new: Any) -> bool:
        keeps_voters = new.voters == old.voters and not new.outgoing
        return keeps_voters if self.fixed_voters else bool(old.may_lead_to(new))

    @property
    def constants(self) -> dict[str, Callable[..., bool]]:
        """The constants of the specification that differ from those for majorities."""
        return {"is_quorum": self.elects, "is_commit_quorum": self.commits, "may_follow": self.may_follow}


def has_enough(servers: Collection[Any], members: Any, size: Callable[[int], int]) -> bool:
    parts = (members.voters, members.outgoing) if members.outgoing else (members.voters,)
    return all(len(voters.intersection(servers)) >= size(len(voters)) for voters in parts)


def flexible_quorums(rules: type[Raft], options: Mapping[str, Any] | None = None) -> FlexibleQuorums | None:
    """Return the quorums of rules with the given custom options; None if they must be judged by majorities."""
    with suppress(Exception):  # the check or the proof reports it, if a real state raises it, too
        clusters = trial_clusters(rules, options or {})
        if any(cluster.commits_without_majority() for cluster in clusters):
            found = quorums_in(clusters)
            return (
                found if any(found.commit_size(cluster.size) < majority(cluster.size) for cluster in clusters) else None
            )
    return None


def quorums_with_options(
    rules: type[Raft], options: Iterable[Mapping[str, Any]], has_fixed_voters: bool
) -> FlexibleQuorums | None:
    """Return the first flexible quorums that some of the options show, or else those that fixed voters would allow."""
    found = next(filter(None, (flexible_quorums(rules, tried) for tried in options)), None)
    if found is None and has_fixed_voters:  # the quorums may be small in states that no trial reaches
        with suppress(Exception):
            return quorums_in(trial_clusters(rules, {}))
    return found


def weighted_quorums(rules: type[Raft]) -> dict[int, frozenset[frozenset[int]]] | None:
    """Return the election quorums for each number of voters, or None if only the size of a quorum matters."""
    found = {}
    for size in range(1, MAX_SERVERS + 1):
        with suppress(Exception):  # the proof reports it
            raft = trial_rules(rules, size, {})
            candidate = replace(raft.follower_in_term(raft.start(0), 1, 0), role=core.Role.CANDIDATE)
            groups = (frozenset(group) for count in range(size + 1) for group in combinations(range(size), count))
            found[size] = frozenset(group for group in groups if raft.is_quorum(candidate, group))
    counts = ((size, Counter(map(len, quorums))) for size, quorums in found.items())
    return found if any(comb(size, k) != count for size, by_k in counts for k, count in by_k.items()) else None


def trial_clusters(rules: type[Raft], options: Mapping[str, Any]) -> list[TrialCluster]:
    """Return a cluster of each size. Raises any error of the rules."""
    sizes = range(1, MAX_SERVERS + 1)
    return [TrialCluster(trial_rules(rules, size, options), size) for size in sizes]


def trial_rules(rules: type[Raft], servers: int, options: Mapping[str, Any]) -> Raft:
    """Call a constructor with all five arguments, as a server does: it need not have defaults."""
    return rules(servers, 64, MAX_APPEND_BYTES, **{"spares": 0, "pre_vote": False, **options})


def trial_options(rules: type[Raft]) -> Iterator[dict[str, bool]]:
    """Yield constructor arguments to try: the defaults, and each bool option flipped, all with and without PreVote."""
    constructors = filter(isfunction, (vars(cls).get("__init__") for cls in rules.__mro__))
    signatures = [signature(constructor, annotation_format=Format.FORWARDREF) for constructor in constructors]
    parameters = [parameter for declared in signatures for parameter in declared.parameters.values()]
    switched = [
        {parameter.name: not parameter.default}
        for parameter in parameters
        if isinstance(parameter.default, bool) and parameter.name != "pre_vote"
    ]
    return ({"pre_vote": pre_vote} | own for own, pre_vote in product(({}, *switched), (False, True)))


def quorums_in(clusters: list[TrialCluster]) -> FlexibleQuorums:
    sizes = tuple(cluster.election_size() for cluster in clusters)
    return FlexibleQuorums(sizes, fixed_voters=not any(cluster.changes_voters() for cluster in clusters))


class TrialCluster:
    """Finds out which quorums some rules use, by calling them for s0 as the first leader of `size` voters."""

    def __init__(self, rules: Raft, size: int) -> None:
        self.size = size
        self._rules = rules
        self._candidate = replace(rules.follower_in_term(rules.start(0), 1, 0), role=core.Role.CANDIDATE)
        self._leader = replace(rules.become_leader(self._candidate).state, log=core.Log((core.Entry(1),)))

    def election_size(self) -> int:
        """Return the number of votes that it needs, but at least a majority: two election quorums must overlap."""
        sizes = range(majority(self.size), self.size + 1)
        enough = (size for size in sizes if self._rules.is_quorum(self._candidate, frozenset(range(size))))
        return next(enough, self.size)

    def commits_without_majority(self) -> bool:
        """Return whether fewer voters than a majority commit an entry, or confirm a read."""
        leader = self._answered_by(majority(self.size) - 1)
        read = core.PendingRead(request_id=1, origin=0, read_round=1, read_index=1)
        rules = self._rules
        return self.size > 1 and (rules.leader_commit_index(leader) > 0 or rules.is_read_confirmed(leader, read))

    def changes_voters(self) -> bool:
        leader = replace(self._answered_by(self.size), commit_index=1)
        changes = (
            core.Change(self.size, core.Membership.VOTER),
            core.Change(self.size - 1, core.Membership.REMOVED),
            core.JointChange(added=frozenset({self.size}), removed=frozenset()),
        )
        return any(self._rules.step(leader, core.ClientRequest(None, change)).state.log.changes for change in changes)

    def _answered_by(self, servers: int) -> core.ServerState:
        answers = (1,) * servers + (0,) * (self.size - servers)
        return replace(self._leader, commit_index=0, match_index=answers, read_round=1, acked_round=answers)
