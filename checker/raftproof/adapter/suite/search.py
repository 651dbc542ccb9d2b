"""A directed search: all sequences of scenes within some limits, those with unusual logs first.

It needs no hash from the adapter, and proves nothing. It reaches a state by repeating its events from empty disks,
which is slow. So it moves through predicted states, and visits one only to play a scene in a new situation, or because
the state seems to violate a property. Then the judge decides.

The order is by novelty (Lehman and Stanley, "Abandoning Objectives", 2011): a state waits for all those whose logs and
committed entries were seen less often. Of equally novel states, the older is first, so schedules are short.

The judge directs it, too. Harm follows an unsafe difference from the specification, so the states after each set of
such differences have a queue of their own, and the queues take turns.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import combinations
from typing import NamedTuple

from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.driver import LockstepOutcome, LockstepPlan
from raftproof.adapter.protocol import Adapter, LockstepEvent
from raftproof.adapter.shrinking import replay
from raftproof.adapter.suite.predictions import Cluster, History, Situation, View, Views
from raftproof.adapter.suite.scenes import Scene, changes, play
from raftproof.oracle.errors import UnknownStateError
from raftproof.oracle.steps import TraceConfiguration

STATES_FOR_A_REQUEST = 2
"""Predicted states cost no requests, but time and memory. This limits them in proportion to the requests."""

MAX_STATES = 2_000_000


class Limits(NamedTuple):
    """The highest term, and the most scenes of each kind in one schedule."""

    terms: int
    entries: int = 0
    changes: int = 0
    reboots: int = 0

    def after(self, scene: Scene) -> "Limits":
        return self._replace(
            entries=self.entries - (scene.verb == "propose"),
            changes=self.changes - (scene.verb == "change"),
            reboots=self.reboots - (scene.verb == "reboot"),
        )


@dataclass(slots=True)
class State:
    """A predicted state: the result of a `scene` in its `parent`, at one of the cuts."""

    cluster: Cluster
    left: Limits
    history: History | None
    """None if it seems to violate a property."""
    causes: frozenset[str] = frozenset()
    """The unsafe conditions that were false on the way to it."""
    parent: "State | None" = None
    scene: Scene | None = None
    events: list[LockstepEvent] | None = None
    """The events that lead to it, once it was visited."""
    is_mispredicted: bool = False


class Cut(NamedTuple):
    """The result of a scene up to a cut: new views by server, and the unsafe conditions that were false in it."""

    views: dict[int, int]
    causes: frozenset[str]


class DirectedSearch:
    """A search with about `plan.steps` requests. `outcome` gets all its runs. It does not depend on the seed."""

    def __init__(self, adapter: Adapter, plan: LockstepPlan, limits: Limits, outcome: LockstepOutcome) -> None:
        self._adapter = adapter
        self._plan = plan
        self._limits = limits
        self._outcome = outcome
        self._views = Views(plan.names, plan.servers)
        self._first_members = TraceConfiguration(frozenset(plan.names[: plan.servers]))
        self._cuts: dict[Situation, list[Cut]] = {}
        """The result of each least situation."""
        self._seen: set[tuple[Limits, History | None, Cluster]] = set()
        self._sightings: Counter[object] = Counter()

    @property
    def states(self) -> int:
        return len(self._seen)

    def search(self, is_over: Callable[[], bool]) -> bool:
        """Return whether no predicted state is left. Raises InconclusiveError if the adapter does not respond."""
        first = self._begin()
        self._outcome.add(first)
        if first.rejection is not None:
            return False
        start = State(self._views.of_run(first), self._limits, History(), events=[])
        queues: dict[frozenset[str], list[tuple[int, int, State]]] = {start.causes: [(0, 0, start)]}
        while any(queues.values()) and not self._is_exhausted() and not is_over():
            for *_, state in [heappop(queue) for queue in queues.values() if queue]:
                for successor in self._new_successors(state):
                    if successor.history is None:
                        self._visit(successor)
                    else:
                        entry = (self._sighting(successor), self.states, successor)
                        heappush(queues.setdefault(successor.causes, []), entry)
        return not any(queues.values())

    def _begin(self) -> LockstepRun:
        return self._plan.begin(self._adapter, seed=0)

    def _is_exhausted(self) -> bool:
        steps = self._plan.steps
        return self._outcome.requests >= steps or self.states >= min(steps * STATES_FOR_A_REQUEST, MAX_STATES)

    def _sighting(self, state: State) -> int:
        """Count a state; return how many with the same logs and committed entries there were."""
        assert state.history is not None
        logs = tuple(self._views.number(View(log=self._views[view].log)) for view in state.cluster)
        kind = (state.left, state.causes, state.history.committed, self._views.least_cluster(logs))
        self._sightings[kind] += 1
        return self._sightings[kind]

    # Predicted states

    def _new_successors(self, state: State) -> Iterator[State]:
        assert state.history is not None
        before = [self._views[view] for view in state.cluster]
        for scene in self._scenes(before, state.left):
            played, cuts = self._predict(state, scene)
            for changed, causes in cuts:
                cluster = tuple(changed.get(pid, view) for pid, view in enumerate(state.cluster))
                after = [self._views[view] for view in cluster]
                if cluster == state.cluster or any(view.term > state.left.terms for view in after):
                    continue
                history = state.history.after(before, after)
                key = (state.left.after(scene), history, self._views.least_cluster(cluster))
                if key not in self._seen:
                    self._seen.add(key)
                    yield State(cluster, state.left.after(scene), history, state.causes | causes, state, played)

    def _scenes(self, views: list[View], left: Limits) -> Iterator[Scene]:
        names = self._plan.names
        for pid, view in enumerate(views):
            configurations = [self._first_members, *(entry.change for entry in view.log if entry.change)]
            for group in groups(pid, len(views)):
                others = [views[other] for other in group[1:]]
                if view.term < left.terms and may_win(view, others, len(configurations[-1].voters)):
                    yield Scene("elect", group)
                if view.leads and others and all(other.term <= view.term for other in others):
                    yield Scene("replicate", group)
            if left.reboots:
                yield Scene("reboot", (pid,))
            if left.entries and view.leads:
                yield Scene("propose", (pid,))
            if left.changes and view.leads:
                for member, to in changes(configurations, names, with_learners=False):
                    yield Scene("change", (pid,), names.index(member), to)

    def _predict(self, state: State, scene: Scene) -> tuple[Scene, list[Cut]]:
        """Return the scene with its group in the order for which the result is known, and this result."""
        views = self._views
        least, renaming = views.least_situation(Situation(scene, tuple(state.cluster[pid] for pid in scene.group)))
        back = views.inverses[renaming]
        scene = scene._replace(group=tuple(views.permutations[back][pid] for pid in least.scene.group))
        if least not in self._cuts and self._visit(state):
            self._cuts[least] = [self._renamed(cut, renaming) for cut, _ in self._play(state, scene)]
        return scene, [self._renamed(cut, back) for cut in self._cuts.get(least, ())]

    def _renamed(self, cut: Cut, renaming: int) -> Cut:
        new = self._views.permutations[renaming]
        return Cut({new[pid]: self._views.renamed(view)[renaming] for pid, view in cut.views.items()}, cut.causes)

    # Real runs

    def _visit(self, state: State) -> bool:
        """Find the events that lead to a state. Return whether the library really gets there."""
        if state.events is None and not state.is_mispredicted:
            assert state.parent is not None
            assert state.scene is not None
            wanted = {pid: state.cluster[pid] for pid in state.scene.group}
            cuts = self._play(state.parent, state.scene, until=wanted) if self._visit(state.parent) else []
            state.events = next((events for cut, events in cuts if cut.views == wanted), None)
            state.is_mispredicted = state.events is None
        return not state.is_mispredicted

    def _play(
        self, state: State, scene: Scene, until: dict[int, int] | None = None
    ) -> list[tuple[Cut, list[LockstepEvent]]]:
        """Play a scene in a visited state, at most until its group has some views. Return each cut, with its events."""
        assert state.events is not None
        cuts = []
        run = replay(self._begin, state.events)
        earlier = dict(run.validator.deviations)
        try:
            for _ in play(run, scene) if run.rejection is None else ():
                if run.rejection is not None:
                    break
                cluster = self._views.of_run(run)
                causes = frozenset(name for name in run.causes if run.validator.deviations[name] != earlier.get(name))
                cut = Cut({pid: cluster[pid] for pid in scene.group}, causes)
                cuts.append((cut, list(run.events)))
                if cut.views == until:
                    break
        except UnknownStateError:  # the difference that has led to it is in the outcome
            pass
        finally:
            self._outcome.add(run)
        return cuts


def groups(first: int, servers: int) -> Iterator[tuple[int, ...]]:
    """Yield a server with others, up to a bare majority. A larger group does what two scenes do."""
    others = [pid for pid in range(servers) if pid != first]
    for size in range(servers // 2 + 1):
        yield from ((first, *some) for some in combinations(others, size))


def may_win(candidate: View, others: list[View], voters: int) -> bool:
    """Return whether an election is worth its requests. A library that wins others is found by random runs at once."""

    def recency(view: View) -> tuple[int, int]:
        return (view.log[-1].term if view.log else 0), len(view.log)

    return 2 * (1 + len(others)) >= voters and all(recency(other) <= recency(candidate) for other in others)
