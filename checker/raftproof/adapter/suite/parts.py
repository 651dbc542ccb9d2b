"""The parts of the suite. Each part combines a way to choose events with a cluster to run them on."""

from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import cycle, islice
from random import Random
from typing import Literal, NamedTuple

from msgspec.structs import replace

from raftproof.adapter.capabilities import Capabilities
from raftproof.adapter.explore.bounds import fitted
from raftproof.adapter.findings.reproductions import Reproduction
from raftproof.adapter.protocol import ClusterOptions, ClusterSetup, single_entries
from raftproof.adapter.schedules import figure_8, membership, pending_writes
from raftproof.adapter.schedules.probes import Probe, probes_for
from raftproof.adapter.schedules.scripted import ScriptedCluster
from raftproof.raft.bounds import Bounds
from raftproof.raft.suite import BY_HAND, Exploration
from raftproof.raft.suite.explorations import FIVE_SERVER_ELECTIONS, for_writes_among


class Script(NamedTuple):
    """A schedule by hand, and the number of servers that it needs."""

    servers: int
    run: Callable[[ScriptedCluster], None]
    needs: tuple[str, ...] = ()
    """The capabilities without which it is left out."""
    spares: int = 0


SCRIPTS: Mapping[str, Script] = {
    "figure-8": Script(len(figure_8.SERVERS), figure_8.figure_8),
    "competing-changes": Script(len(membership.SERVERS), membership.competing_changes, ("change",)),
    "forgotten-term": Script(3, pending_writes.forgotten_term, ("pending_writes",)),
    "sole-voter": Script(1, pending_writes.sole_voter, ("pending_writes", "change", "learners"), spares=1),
    "returning-entry": Script(5, pending_writes.returning_entry, ("pending_writes",)),
}

EFFORT_FOR_ALL_PROBES = 0.4
PROBES_PER_BATCH = 50

RandomMethod = Literal["macro steps", "events", "ticks"]


class RandomShare(NamedTuple):
    """A kind of random runs, and its share of the requests."""

    method: RandomMethod
    members: int
    spares: int
    weight: float
    pending_writes: bool = False

    def is_possible(self, can: Collection[str]) -> bool:
        needs = {"change": self.spares, "pending_writes": self.pending_writes, "tick": self.method == "ticks"}
        return all(name in can for name, is_needed in needs.items() if is_needed)


RANDOM_SHARES = (
    RandomShare("macro steps", 3, 0, 7),
    RandomShare("macro steps", 3, 1, 7),
    RandomShare("events", 3, 0, 2.5),
    RandomShare("macro steps", 4, 0, 1),
    RandomShare("macro steps", 1, 2, 1.5),
    RandomShare("macro steps", 2, 1, 3),
    RandomShare("macro steps", 5, 0, 1.5),
    RandomShare("macro steps", 4, 1, 1.5),
    RandomShare("events", 3, 2, 1),
    RandomShare("events", 5, 0, 0.7),
    RandomShare("macro steps", 7, 0, 1.5),
    RandomShare("events", 2, 0, 0.3),
    RandomShare("events", 1, 0, 0.1),
    RandomShare("ticks", 3, 0, 2.2),
    RandomShare("ticks", 3, 1, 1.2),
    RandomShare("macro steps", 3, 0, 4, pending_writes=True),
    RandomShare("events", 3, 0, 2, pending_writes=True),
    RandomShare("macro steps", 3, 1, 2, pending_writes=True),
    RandomShare("macro steps", 5, 0, 1, pending_writes=True),
    RandomShare("macro steps", 1, 2, 1, pending_writes=True),
    RandomShare("events", 2, 1, 0.7, pending_writes=True),
)
"""The most productive first. Most bugs show with three servers, and there each request does the most."""

LATE_SNAPSHOTS = Exploration("late snapshots", Bounds(terms=1, writes=2, compactions=1, candidates={1: 0}))
"""Without heartbeats, it has a third of the steps of "snapshots and pipelining"."""

EXPLORATIONS = {
    exploration.name: exploration.restricted()
    for exploration in (*BY_HAND, LATE_SNAPSHOTS, for_writes_among(7))
    if exploration is not FIVE_SERVER_ELECTIONS
}
"""An adapter is not explored term by term, so it needs the restrictions. Scripts and random runs cover elections among
five servers."""

FIRST_EXPLORATIONS = (
    "one server",
    "reads of a removed leader",
    "snapshots",
    "a removal and a restart",
    "liveness",
    "crash points",
    "learners",
    "flow control",
    "joint consensus",
    "lost snapshots",
    "late snapshots",
    "reads of a deposed leader",
    "learners and snapshots",
    "PreVote",
    "writes with 7 voters",
    "replication",
    "five servers",
    "members and crashes",
    "new leader",
    "members",
    "members from a snapshot",
    "transfer",
    "Figure 8",
    "elections",
)
"""They reach the most for their cost. The others follow in the order of our own suite."""


class ScriptPart(NamedTuple):
    """One of `SCRIPTS`."""

    name: str
    setup: ClusterSetup

    def __str__(self) -> str:
        return f"script {self.name}"


class ProbePart(NamedTuple):
    """Some of the probes. Each draws its modes and library options from `capabilities`."""

    probes: tuple[Probe, ...]
    setup: ClusterSetup
    capabilities: Capabilities

    def __str__(self) -> str:
        return "probes"


class RandomPart(NamedTuple):
    """Random runs of one cluster. `weight` is their share of the requests."""

    method: RandomMethod
    setup: ClusterSetup
    weight: float
    capabilities: Capabilities
    """Each run draws its modes and library options from these."""

    def __str__(self) -> str:
        return f"random {'episodes' if self.method == 'ticks' else self.method}, {self.setup}"


class ExplorationPart(NamedTuple):
    """An exhaustive exploration. Without `must_reach`, it needs all reachability properties."""

    exploration: Exploration
    must_reach: tuple[str, ...] | None
    max_steps: int | None = None
    max_states: int | None = None

    def __str__(self) -> str:
        return f'exploration "{self.exploration.name}"'


class ShrinkingPart(NamedTuple):
    """The shrinking of a run that another part has found."""

    found: Reproduction

    def __str__(self) -> str:
        return "shrinking"


SuitePart = ScriptPart | ProbePart | RandomPart | ExplorationPart | ShrinkingPart


def script_parts(capabilities: Capabilities, setup: ClusterSetup, servers: int | None) -> Iterator[ScriptPart]:
    for name, script in SCRIPTS.items():
        if servers in (None, script.servers) and capabilities.can.issuperset(script.needs):
            options = replace(single_entries(capabilities.can), pending_writes="pending_writes" in script.needs)
            yield ScriptPart(name, setup.resized(script.servers, script.spares)._replace(options=options))


def probe_parts(capabilities: Capabilities, setup: ClusterSetup, servers: int | None, effort: float) -> list[ProbePart]:
    """Return the probes in batches: a random sample for a small effort, and each several times for a large one."""
    probes = [probe for probe in probes_for(capabilities.can) if servers in (None, probe.members)]
    Random(setup.seed).shuffle(probes)
    share = max(effort, min(1, effort / EFFORT_FOR_ALL_PROBES))
    chosen = list(islice(cycle(probes), round(share * len(probes))))
    batches = (chosen[first : first + PROBES_PER_BATCH] for first in range(0, len(chosen), PROBES_PER_BATCH))
    return [ProbePart(tuple(batch), setup, capabilities) for batch in batches]


def random_parts(
    capabilities: Capabilities, setup: ClusterSetup, servers: int | None, methods: Collection[str]
) -> list[RandomPart]:
    """Return the parts that an adapter can follow; their weights add up to 1. `servers` replaces all sizes."""
    weights: dict[tuple[RandomMethod, ClusterSetup], float] = {}
    for share in RANDOM_SHARES:
        if share.is_possible(capabilities.can) and ("ticks" if share.method == "ticks" else "random") in methods:
            options = ClusterOptions(pending_writes=share.pending_writes, ticks=share.method == "ticks")
            sized = setup.resized(servers or share.members, share.spares)._replace(options=options)
            weights[share.method, sized] = weights.get((share.method, sized), 0) + share.weight
    total = sum(weights.values())
    return [RandomPart(method, sized, weight / total, capabilities) for (method, sized), weight in weights.items()]


def explorations_for(capabilities: Capabilities, servers: int | None) -> list[Exploration]:
    """Return the explorations of our own suite that an adapter can follow, the most productive first."""
    rank = {name: position for position, name in enumerate(FIRST_EXPLORATIONS)}
    ordered = sorted(EXPLORATIONS.values(), key=lambda exploration: rank.get(exploration.name, len(rank)))
    possible = filter(None, (fitted(exploration, capabilities) for exploration in ordered))
    return [exploration for exploration in possible if servers in (None, exploration.bounds.servers)]
