"""Random scenes, with all requests that the adapter knows, and with messages that arrive many scenes late.

As in the scheduler of single events, each run leaves out some kinds of scenes, so that the others meet more often.
"""

from collections.abc import Callable, Mapping
from itertools import islice
from typing import Literal, get_args

from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.protocol import OptionalKind
from raftproof.adapter.suite.scenes import Scene, Verb, changes, flow, play
from raftproof.engine.simulation.scheduler import Rng
from raftproof.oracle.steps import TraceConfiguration

Kind = Literal[Verb, "late"]

RATES: Mapping[Kind, float] = {
    "elect": 3,
    "replicate": 3,
    "propose": 2,
    "late": 2,
    "change": 3,
    "read": 3,
    "compact": 2,
    "reboot": 1,
    "transfer": 0.5,
    "check_quorum": 0.5,
    "change_voters": 2,
}
"""The relative frequencies of the kinds of scenes."""

IN_EVERY_RUN = ("elect", "replicate")

OF_LEADERS = ("replicate", "propose", "change", "change_voters", "transfer", "check_quorum")

CUTS = (1, 1, 2, 2, 3, 4, 6)
"""The cuts at which a scene may end early."""

MAX_LATE = 4
"""The most old messages in one scene."""

RARELY = 0.1
"""The relative weight of a server that a group tends to avoid."""


def play_random_scenes(run: LockstepRun, seed: int, requests: int, is_over: Callable[[], bool]) -> None:
    """Play scenes until the run has at least this many requests, or is rejected."""
    scenes = RandomScenes(run, seed)
    while run.requests < requests and run.rejection is None and not is_over():
        scenes.play_one()


class RandomScenes:
    """Chooses the scenes of a run."""

    def __init__(self, run: LockstepRun, seed: int) -> None:
        self._run = run
        self._rng = Rng(seed)
        self._cut_chance = self._rng.one_of((0.1, 0.4, 0.8))
        self._laggard = self._rng.one_of(run.servers)
        """It is in few groups, so that it needs a snapshot later, or is elected with an old log."""
        self._stale_terms: set[int] = set()
        self._rates = {
            kind: rate
            for kind, rate in RATES.items()
            if self._is_possible(kind) and (kind in IN_EVERY_RUN or self._rng.chance(0.6))
        }

    def _is_possible(self, kind: Kind) -> bool:
        if kind in ("change", "change_voters") and not self._run.spares:
            return False
        return kind in self._run.can or kind not in get_args(OptionalKind)

    def play_one(self) -> None:
        run = self._run
        rng = self._rng
        if rng.chance(0.15):
            self._laggard = rng.one_of(run.servers)
        kinds = [kind for kind in self._rates if run.leaders or kind not in OF_LEADERS]
        kind = kinds[rng.weighted([self._rates[kind] for kind in kinds])]
        if kind == "late":
            self._deliver_late()
            return
        self._play(self._scene(kind), rng.one_of(CUTS) if rng.chance(self._cut_chance) else None)
        if "read" in run.can:
            self._read_at_stale_leaders()

    def _play(self, scene: Scene, cuts: int | None = None) -> None:
        for _ in islice(play(self._run, scene), cuts):
            pass

    def _read_at_stale_leaders(self) -> None:
        """Read at each leader that has missed a commit. It reaches all servers that do not know better."""
        run = self._run
        states = [run.states[server] for server in run.servers]
        for pid, state in enumerate(states):
            is_stale = state.role == "leader" and any(other.commit > state.commit for other in states)
            if is_stale and state.term not in self._stale_terms and run.rejection is None:
                self._stale_terms.add(state.term)
                unaware = [other for other in range(len(states)) if other != pid and states[other].term <= state.term]
                self._play(Scene("read", (pid, *unaware)))

    def _scene(self, verb: Verb) -> Scene:
        run = self._run
        rng = self._rng
        is_for_leader = verb in OF_LEADERS or (verb == "read" and run.leaders and rng.chance(0.8))
        others = [server for server in run.servers if server not in run.leaders]
        is_for_other = verb == "elect" and others and rng.chance(0.7)
        server = rng.one_of(run.leaders if is_for_leader else others if is_for_other else run.servers)
        group = self._group(server)
        configurations = configurations_of(run, server)
        if verb == "transfer":
            return Scene(verb, group, run.servers.index(rng.one_of(sorted(configurations[-1].voters))))
        if verb == "change_voters":
            moved = {member for member, _ in changes(configurations, run.servers, False) if rng.chance(0.5)}
            voters = configurations[-1].voters
            return Scene(verb, group, add=tuple(sorted(moved - voters)), remove=tuple(sorted(moved & voters)))
        if verb == "change":
            possible = list(changes(configurations, run.servers, "learners" in run.can))
            if not possible:
                return Scene("propose", group)
            member, to = rng.one_of(possible)
            return Scene(verb, group, run.servers.index(member), to)
        return Scene(verb, group)

    def _group(self, server: str) -> tuple[int, ...]:
        """Return a server and some others: mostly a bare majority, because that leaves the most servers behind."""
        run = self._run
        rng = self._rng
        voters = configurations_of(run, server)[-1].voters
        size = 1 + len(voters) // 2 + rng.one_of((-1, 0, 0, 0, 0, 0, 1, len(run.servers)))
        avoided = {self._laggard}
        if rng.chance(0.7):  # an old leader does harm only as long as it does not learn of a new one
            avoided |= {other for other in run.servers if run.states[other].term > run.states[server].term}
            avoided |= set(run.leaders)
        group = [server]
        others = [other for other in run.servers if other != server]
        while others and len(group) < size:
            group.append(others.pop(rng.weighted([RARELY if other in avoided else 1 for other in others])))
        return tuple(map(run.servers.index, group))

    def _deliver_late(self) -> None:
        """Deliver some old messages, and perhaps the answers. Rare types, such as snapshots, are chosen as often."""
        run = self._run
        rng = self._rng
        old = [*run.messages.old, *run.messages.waiting]
        if not old:
            return
        wanted = rng.one_of(list(dict.fromkeys(type(sent.message) for sent in old)))
        candidates = [sent for sent in old if type(sent.message) is wanted]
        for _ in range(1 + rng.below(MAX_LATE)):
            sent = rng.one_of(candidates)
            if run.rejection is None:
                run.execute(sent.delivery(run.next_number))
        for _ in islice(flow(run, sent.link), rng.one_of((0, 1, None))):
            pass


def configurations_of(run: LockstepRun, server: str) -> list[TraceConfiguration]:
    """Return the initial members, followed by the configurations in the log of a server."""
    logged = [entry.change for entry in run.validator.log_of(server) if entry.change]
    return [TraceConfiguration(frozenset(run.header.servers)), *logged]
