"""The suite: small explorations that together execute the whole core, in all its situations.

States multiply with each kind of event, so no single exploration can include all kinds. Fortunately, a bug needs only a
few kinds. Reaching the bug's first wrong step is enough, because each step is compared with the specification and the
contract.

- `BY_HAND` lists exhaustive explorations, each aimed at one topic.
- Further explorations are generated for each pair of features that `BY_HAND` does not cover, and for writes in large
  clusters.
- The tours lead to the roles that are too deep for any exhaustive exploration.
- `WITH_OWN_TIMERS` and `FOR_DESIGNS` go further for rules whose first wrong step the specification cannot reveal.
- Changed rules also get the `SAMPLED` runs, which try the combinations of bounds that nobody has chosen.

Fixed candidates and cut links keep a search small, but they hide the bugs that nobody expected. An exploration that is
marked `unrestricted()` drops them, because the term-by-term search can afford that. The other explorations need these
restrictions for reads or liveness, which that search does not cover, or because they would take too long.

`python -m benchmarks.mutation` measures how many bugs the suite finds.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from raftimpl.core.raft import Raft
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.coverage.features import MIN_SERVERS, PAIRS, Feature
from raftproof.checking.raft.coverage.situations import LARGE_CLUSTERS
from raftproof.checking.raft.coverage.tours import TOURS
from raftproof.checking.raft.liveness.continuations import TIMED_PROPERTIES
from raftproof.checking.raft.liveness.recovery import RECOVERY
from raftproof.checking.raft.liveness.synchrony import LIVENESS
from raftproof.checking.raft.properties import raft_properties
from raftproof.checking.raft.properties.reachability import may_install_snapshots
from raftproof.model import PropertyKind


class Exploration(NamedTuple):
    """One check in the suite. It covers all safety properties, plus those named in `must_reach` and `also`."""

    name: str
    bounds: Bounds
    must_reach: tuple[str, ...] = ()
    also: tuple[str, ...] = ()
    tour: str | None = None
    """The name of the tour to follow, or None for an exhaustive exploration."""
    fallback: Bounds | None = None
    """Smaller bounds for a search that cannot go term by term, and might never finish `bounds`."""
    seeds: range | None = None
    """The seeds of random runs that replace an exhaustive search, or None. `bounds` then only selects properties."""

    @property
    def is_exhaustive(self) -> bool:
        """Whether the exploration covers every behaviour within its bounds."""
        return not (self.tour or self.seeds)

    def unrestricted(self) -> Exploration:
        """Return a copy with no restrictions on candidates or links. The original bounds become its fallback."""
        return self._replace(bounds=replace(self.bounds, candidates={}, cut=()), fallback=self.bounds)

    def restricted(self) -> Exploration:
        """Return the exploration for a search that cannot go term by term."""
        return self._replace(bounds=self.fallback or self.bounds, fallback=None)

    @property
    def properties(self) -> tuple[str, ...]:
        """The names of the properties that must always hold."""
        known = raft_properties(self.bounds, Raft)
        return (*(checked.name for checked in known if checked.kind is PropertyKind.ALWAYS), *self.also)


S0_LEADS = {1: 0}
S0_THEN_S1 = {1: 0, 2: 1}

ONE_CRASH = Bounds(crashes=1, saved_commits=True, lost_entries=True)
"""The bounds for one crash, including the variations in what a driver has saved or has not written yet."""

PROMOTION = Bounds(
    writes=0, changes=2, spares=1, learners=True, promotions_only=True, candidates=S0_THEN_S1, cut=((0, 2), (2, 3))
)
"""The smallest bounds in which a promotion can be lost: s0 promotes s3, and s2 can elect s1 without that entry."""

FIVE_SERVER_ELECTIONS = Exploration(
    "elections with five",
    Bounds(servers=5, writes=0, crashes=1, candidates=S0_THEN_S1, cut=((0, 3), (0, 4), (1, 2))),
    ("Leaders of two terms",),
).unrestricted()
"""Elections among five servers. Even its fallback lets s1 be elected by two that never heard of the first leader."""

SNAPSHOTS_AND_CRASHES = Exploration(
    "snapshots and crashes", replace(ONE_CRASH, servers=2, crash_points=True, compactions=1, candidates=S0_THEN_S1)
)
"""An exploration of snapshots and crashes, in which a leader loses unwritten entries, which no tour covers."""

BY_HAND = (
    Exploration(
        "elections",
        Bounds(writes=0, crashes=1),
        (
            "A leader is elected",
            "Leaders of two terms",
            "A vote is refused for a stale log",
            "A server restarts after a vote",
        ),
    ),
    Exploration(
        "one server",
        replace(ONE_CRASH, servers=1, reads=1, compactions=1, quorum_timeouts=1, pre_vote=True),
        ("A leader steps down",),
        also=(LIVENESS,),
    ),
    Exploration(
        "replication",
        Bounds(terms=1, writes=2, heartbeats=1, quorum_timeouts=1, batch_bytes=3, forwarding=True, candidates=S0_LEADS),
        (
            "A write is committed everywhere",
            "Several entries arrive in one message",
            "A forwarded write is appended",
            "A leader sends heartbeats",
        ),
    ),
    # Only from four servers on, a candidate can have another's vote and still lose.
    Exploration(
        "four servers", Bounds(servers=4, writes=0, candidates={2: 0}), ("An entry is committed everywhere",)
    ).unrestricted(),
    Exploration("five servers", Bounds(servers=5, terms=1, writes=0, candidates=S0_LEADS), also=(LIVENESS,)),
    Exploration(
        "nine servers",
        Bounds(servers=9, terms=1, writes=0, candidates=S0_LEADS, cut=((0, 5), (0, 6), (0, 7), (0, 8))),
        also=(LIVENESS,),
    ),
    Exploration("crash points", Bounds(terms=1, writes=0, crashes=1, crash_points=True)),
    Exploration("liveness", Bounds(writes=0, candidates={2: 1}), also=(LIVENESS,)),
    Exploration(
        "new leader",
        Bounds(batch=1, batch_bytes=1, candidates=S0_THEN_S1),
        ("A conflicting suffix is truncated",),
        also=(LIVENESS,),
    ),
    Exploration(
        "snapshots",
        Bounds(terms=1, compactions=2, heartbeats=1, candidates=S0_LEADS),
        (
            "A snapshot is installed",
            "AppendEntries reaches back behind a snapshot",
        ),
        also=(LIVENESS,),
    ),
    Exploration(
        "learners",
        Bounds(servers=2, terms=1, writes=0, changes=2, spares=1, learners=True, candidates=S0_LEADS),
        ("A leader removes itself", "A server is replaced"),
        also=(LIVENESS,),
    ),
    Exploration(
        "flow control",
        Bounds(servers=2, terms=1, writes=3, heartbeats=1, batch=1, candidates=S0_LEADS),
        also=(LIVENESS,),
    ),
    Exploration("lost snapshots", Bounds(terms=1, writes=0, compactions=1, heartbeats=2)),
    Exploration(
        "joint consensus",
        Bounds(servers=1, terms=1, writes=0, changes=2, spares=1, joint=True, learners=True, crashes=1),
        ("Joint consensus ends",),
        also=(LIVENESS,),
    ),
    Exploration(
        "joint snapshots and reads",
        Bounds(servers=2, terms=1, writes=0, changes=1, joint=True, compactions=1, reads=1, candidates=S0_LEADS),
    ),
    Exploration("PreVote", Bounds(writes=0, pre_vote=True, candidates=S0_THEN_S1), also=(LIVENESS, RECOVERY)),
    Exploration(
        "PreVote with four", Bounds(servers=4, writes=0, pre_vote=True, candidates={1: 0, 2: 0})
    ).unrestricted(),
    Exploration(
        "transfer",
        Bounds(writes=0, transfers=1, quorum_timeouts=1, pre_vote=True, candidates=S0_THEN_S1),
        ("An election is started for the leader",),
    ).unrestricted(),
    Exploration("late transfer", Bounds(servers=2, terms=3, writes=0, transfers=2)),
    Exploration("reads", Bounds(writes=0, reads=2, candidates=S0_THEN_S1)),
    Exploration("reads of a deposed leader", Bounds(writes=0, reads=1, quorum_timeouts=1, candidates=S0_THEN_S1)),
    Exploration("reads in two terms", Bounds(servers=2, writes=0, reads=2, quorum_timeouts=1)),
    # Each delivery of a forwarded read counts as a read, so a duplicate needs a second one.
    Exploration(
        "a duplicated read",
        Bounds(servers=2, writes=0, reads=2, forwarding=True, candidates=S0_THEN_S1),
        also=(LIVENESS,),
    ),
    Exploration(
        "a read outlives its index",
        Bounds(terms=3, writes=0, reads=1, quorum_timeouts=1, candidates={1: 0, 2: 0, 3: 1}, cut=((0, 2),)),
        also=(LIVENESS,),
    ),
    Exploration("reads of a removed leader", Bounds(servers=2, writes=0, changes=1, reads=1, forwarding=True)),
    Exploration(
        "reads behind a snapshot", Bounds(terms=1, reads=1, compactions=1, forwarding=True, candidates=S0_LEADS)
    ),
    Exploration("members from a snapshot", Bounds(servers=2, writes=0, changes=1, crashes=1, compactions=1)),
    Exploration(
        "a write between changes", Bounds(servers=2, terms=1, changes=2, spares=1, candidates=S0_LEADS)
    ).unrestricted(),
    Exploration("members", Bounds(writes=0, changes=2, candidates=S0_THEN_S1)).unrestricted(),
    Exploration(
        "reads and crashes",
        Bounds(writes=0, reads=1, crashes=1, forwarding=True, candidates=S0_THEN_S1),
        ("A linearizable read is answered", "A follower answers a linearizable read"),
    ),
    SNAPSHOTS_AND_CRASHES,
    Exploration(
        "members and crashes",
        Bounds(servers=2, writes=0, changes=1, spares=1, crashes=1, candidates=S0_THEN_S1),
        ("A server joins, and its vote decides an election",),
        also=(LIVENESS,),
    ),
    Exploration(
        "a removal and a restart",
        Bounds(servers=1, writes=0, changes=2, spares=1, crashes=1),
        also=(LIVENESS,),
    ),
    Exploration(
        "learners and snapshots",
        Bounds(servers=2, terms=1, writes=0, changes=1, spares=1, learners=True, compactions=1, candidates=S0_LEADS),
        also=(LIVENESS,),
    ),
    Exploration(
        "joint elections",
        Bounds(servers=2, writes=0, changes=1, spares=1, joint=True, candidates=S0_THEN_S1),
        also=(LIVENESS,),
    ),
    Exploration(
        "snapshots and pipelining",
        Bounds(terms=1, writes=2, compactions=1, heartbeats=1, candidates=S0_LEADS),
        ("A suffix survives an installed snapshot",),
    ).unrestricted(),
    Exploration("a promotion is undone", PROMOTION, also=(RECOVERY,)),
    Exploration(
        "a learner leads",
        replace(PROMOTION, terms=4, candidates={1: 0, 2: 1, 3: 0, 4: 3}),
        ("A learner leads, commits and steps down",),
    ),
    Exploration("three terms", Bounds(terms=3, candidates={1: 0, 2: 1, 3: 2}), also=(LIVENESS,)),
    Exploration(
        "a change is undone",
        Bounds(terms=3, writes=0, changes=1, spares=1, candidates=S0_LEADS, cut=((0, 1), (1, 3), (2, 3))),
    ),
    Exploration("reads and snapshots", Bounds(reads=1, compactions=1, candidates=S0_THEN_S1, cut=((0, 2),))),
    Exploration(
        "members and PreVote",
        Bounds(servers=2, writes=0, changes=1, spares=1, pre_vote=True, quorum_timeouts=1, candidates=S0_THEN_S1),
        also=(LIVENESS,),
    ),
    Exploration(
        "members and transfer",
        Bounds(writes=0, changes=1, transfers=1, pre_vote=True, candidates=S0_THEN_S1),
        also=(LIVENESS,),
    ),
    Exploration(
        "members and reads",
        Bounds(
            writes=0, changes=1, spares=1, learners=True, reads=1, candidates=S0_THEN_S1, cut=((1, 3), (2, 3), (0, 2))
        ),
    ),
    Exploration(
        "members and snapshots", Bounds(writes=0, changes=1, compactions=1, candidates=S0_THEN_S1)
    ).unrestricted(),
    Exploration("snapshots and elections", Bounds(compactions=1, heartbeats=1, candidates=S0_THEN_S1)),
    FIVE_SERVER_ELECTIONS,
    Exploration(
        "Figure 8", Bounds(terms=4, writes=0, batch=1, candidates={2: 1, 3: 0, 4: 1}, cut=((0, 1),))
    ).unrestricted(),
)
"""The hand-written explorations, each on one topic. Short ones come first, so that most bugs show within seconds."""


def bounds_for(one: Feature, other: Feature) -> Bounds:
    """Return the smallest bounds that exercise two features together, with a different leader in each term."""
    bounds = one.added_to(other.added_to(Bounds(terms=1, writes=0)))
    if bounds.joint and not bounds.learners:  # all joint changes together have too many states
        bounds = replace(bounds, spares=1, replacements_only=True)
    if bounds.forwarding and not bounds.reads:
        bounds = replace(bounds, writes=1)
    if bounds.compactions and not may_install_snapshots(bounds):
        bounds = replace(bounds, heartbeats=1)
    leaders = {term: term - 1 for term in range(1, bounds.terms + 1)}
    return replace(bounds, servers=MIN_SERVERS - bounds.spares, candidates=leaders)


def pairs_within(bounds: Bounds) -> set[tuple[str, str]]:
    if bounds.all_servers < MIN_SERVERS:
        return set()
    return {(one.name, other.name) for one, other in PAIRS if one.is_within(bounds) and other.is_within(bounds)}


def for_missing_pairs(given: Sequence[Exploration]) -> Iterator[Exploration]:
    """Yield explorations for the pairs of features that none of the given explorations covers."""
    met = {pair for exploration in given for pair in pairs_within(exploration.bounds)}
    derived = {(one.name, other.name): bounds_for(one, other) for one, other in PAIRS}
    # Those with the most pairs come first, because they contain others.
    for pair, bounds in sorted(derived.items(), key=lambda item: -len(pairs_within(item[1]))):
        if pair not in met:
            met |= pairs_within(bounds)
            yield Exploration(" + ".join(pair), bounds, also=(LIVENESS,))


MAX_UNRESTRICTED_VOTERS = 4
"""The most voters for which writes are explored without restrictions. Each one multiplies the states to audit."""


def for_writes_among(servers: int) -> Exploration:
    """Return an exploration of every order in which followers acknowledge a write and the entry before it."""
    cut = tuple((0, server) for server in range(4, servers))
    bounds = Bounds(servers=servers, terms=1, writes=1, heartbeats=1, candidates=S0_LEADS, cut=cut)
    exploration = Exploration(f"writes with {servers} voters", bounds)
    return exploration.unrestricted() if servers <= MAX_UNRESTRICTED_VOTERS else exploration


ONE_ELECTION = Bounds(terms=1, writes=0, candidates=S0_LEADS)

WITH_TIMERS = (
    Exploration("timers without PreVote", ONE_ELECTION, also=TIMED_PROPERTIES),
    Exploration("timers of five", replace(ONE_ELECTION, servers=5, pre_vote=True), also=TIMED_PROPERTIES),
    Exploration("timers and snapshots", replace(ONE_ELECTION, servers=4, compactions=1), also=TIMED_PROPERTIES),
)
"""The explorations that check Recovery and Leader Stability in clusters with fixed members."""

TIMED_TOURS = ("outgoing leader", "leading learner", "competing changes")


def for_tour(name: str) -> Exploration:
    return Exploration(
        f"script: {name}", TOURS[name].bounds, also=(RECOVERY,) if name in TIMED_TOURS else (), tour=name
    )


QUICK = 10
"""How many of the `BY_HAND` explorations run before the tours. They find common bugs, with shorter counterexamples."""

SUITE = (
    *BY_HAND[:QUICK],
    *WITH_TIMERS,
    SNAPSHOTS_AND_CRASHES,
    *map(for_tour, TOURS),
    *map(for_writes_among, LARGE_CLUSTERS),
    *(part for part in BY_HAND[QUICK:] if part is not SNAPSHOTS_AND_CRASHES),
    *for_missing_pairs(BY_HAND),
)

ONE_LEASE = Bounds(writes=0, reads=1, heartbeats=1, candidates=S0_THEN_S1)
"""The smallest bounds in which a leader can get a lease, and still read when its successor has committed an entry."""

WITH_OWN_TIMERS = (
    Exploration("leases and restarts", replace(ONE_LEASE, crashes=1)),
    Exploration("leases and transfers", replace(ONE_LEASE, transfers=1)),
)
"""The explorations that come first for a `TimedDesign`. The specification has no time, so they must reach the harm."""

FOR_DESIGNS = (
    Exploration(
        "four servers, three terms", Bounds(servers=4, terms=3, writes=0, crashes=1, candidates={1: 3, 2: 0, 3: 1})
    ).unrestricted(),
)
"""The explorations that are added for a user's rules with waivers or with quorums of their own.

The specification cannot tell their right steps from their wrong ones, so a search must reach the harm itself. Four
servers are the fewest that form two disjoint groups with a leader and a voter each. Three terms are the fewest in which
a leader must inherit an entry that was committed before the previous term.
"""

SAMPLED_BATCHES = 8
RUNS_PER_BATCH = 50


def for_sampled_batch(number: int) -> Exploration:
    seeds = range((number - 1) * RUNS_PER_BATCH, number * RUNS_PER_BATCH)
    return Exploration(f"sampled runs {number}", Bounds(reads=1), also=(LIVENESS,), seeds=seeds)


SAMPLED = tuple(map(for_sampled_batch, range(1, SAMPLED_BATCHES + 1)))
"""The batches of random runs that follow the suite for changed rules. The standard rules have a proof instead."""
