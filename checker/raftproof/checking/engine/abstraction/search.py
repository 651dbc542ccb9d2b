"""The abstraction search: grows abstract states, epoch by epoch, until no step leaves them."""

from collections.abc import Collection, Hashable, Iterator, Sequence
from functools import cache, partial
from itertools import product

from raftproof.checking.engine.abstraction.confirmation import GuidedSearch, Waypoint, WaypointGraph
from raftproof.checking.engine.abstraction.epochs import EpochSteps
from raftproof.checking.engine.abstraction.evaluator import AbstractEvaluator
from raftproof.checking.engine.abstraction.local_search import LocalStateSet
from raftproof.checking.engine.abstraction.state_names import Naming, StateName
from raftproof.checking.engine.abstraction.states import AbstractState, EpochStates
from raftproof.checking.engine.abstraction.steps import AlarmError, StepTable, give_up_reason_of
from raftproof.checking.engine.abstraction.symmetry_check import verify_symmetry
from raftproof.checking.engine.abstraction.voting import no_prediction, voting_cases
from raftproof.checking.engine.audit.determinism import Answers
from raftproof.checking.engine.counterexamples import witness_depth
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.result import (
    ONLY_AUDITS_REMAIN,
    TOO_LARGE,
    Counterexample,
    GiveUpReason,
    may_be_violated,
)
from raftproof.checking.engine.semantics import Semantics, describe
from raftproof.checking.engine.symmetry import ReductionError, Symmetry
from raftproof.common.resource_limits import Budget, Limit, LimitError, LimitKind
from raftproof.model import Property, PropertyKind, System, Value

TICKS_PER_BUDGET_CHECK = 256

MAX_TRIAL_DEPTH = 1_000
"""The maximum depth of a search that has `max_events`.

If a runaway counter appears in messages, every state holds a longer network, and memory runs out before `max_events`.
"""

WALKED_EVENTS_PER_STEP = 100
MIN_WALKED_EVENTS = 30_000
MAX_WALKED_EVENTS = 3_000_000
"""The upper limit on the events that random walks may try in order to confirm an alarm or a witness."""


class AbstractionSearch:
    """The `Engine` of mode "abstraction"."""

    # An abstract state may include unreachable states, so the real ones cannot be counted.
    all_states = None
    local_vectors = None
    stuck = None
    warning: str | None = None

    def __init__(self, system: System, properties: Sequence[Property], options: SearchOptions) -> None:
        self.semantics = Semantics(system)
        self.limits = options.limits
        self.budget = Budget(options.limits, options.progress, is_abstract=True)
        self.monitor = Monitor(properties)
        self.symmetry = Symmetry(system, options.symmetry)
        self.transitions = 0
        self.depth = 0
        self.visited_all = False
        self.limit: Limit | None = None
        self.give_up_reason: GiveUpReason | None = None
        self.counterexample: Counterexample | None = None

        self._system = system
        self._confirming_systems = options.confirming_systems or (system,)
        self._witness_system = options.witness_system or system
        self._max_events = options.max_events
        self._ticks = 0
        self._abstract_monitor = Monitor(properties)  # may record unreachable witnesses, unlike `self.monitor`
        self._steps = StepTable(self.semantics, self.symmetry, self._abstract_monitor, self._tick)
        merges_only_networks = options.merges_only_networks or system.abstraction_key is None
        self._naming = Naming(self._steps, (lambda state: state) if merges_only_networks else options.finer_key)
        self._all_evaluators = [AbstractEvaluator(checked, self._steps) for checked in self.monitor.state_properties]
        self._evaluators = list(self._all_evaluators)  # without the goals that have a witness
        self._evaluated: set[tuple[LocalStateSet, ...]] = set()
        self._epochs: list[EpochStates] = []
        self._graph = WaypointGraph()
        self._waypoint: Waypoint | None = None  # locates the abstract state that is being expanded
        self._witness_waypoints: dict[str, Waypoint] = {}

    def run(self) -> None:
        """Explore until no abstract state grows, then confirm the findings. Raises LimitError."""
        self.symmetry.verify_initial(self.semantics.initial())
        try:
            self._explore_and_confirm()
        except LimitError, MemoryError, ReductionError:
            raise
        except OverflowError as error:
            self.give_up_reason = self.give_up_reason or give_up_reason_of(error)
        except Exception as error:  # a model need not be prepared for unreachable states
            self.give_up_reason = self.give_up_reason or GiveUpReason(f"an abstract state causes {describe(error)}")
        self.visited_all = not (self.give_up_reason or self.counterexample)

    def _audit_symmetry(self) -> None:
        self.budget.activity = "verifying the symmetry"
        try:
            verify_symmetry(self._steps, self.monitor.steps_tell_names_apart)
        except LimitError:
            self.warning = ONLY_AUDITS_REMAIN  # so the user knows that a higher limit will do
            raise

    def _explore_and_confirm(self) -> None:
        try:
            self._explore()
            if self.symmetry.is_used:
                self._audit_symmetry()
            self.budget.activity = "confirming that the expected situations occur"
            self._confirm_witnesses()
        except AlarmError as alarm:
            self.give_up_reason = give_up_reason_of(alarm)  # set first, because the walks may raise or reach a limit
            self.budget.activity = "looking for a counterexample"
            self._confirm_violation()
            if self.counterexample:
                self.give_up_reason = None

    def _explore(self) -> None:
        current = self._begin_first_epoch()
        ghosts = self._explore_epoch()
        while current.departures:
            current = EpochSteps(self._steps, min(current.departures), current, self._signature)
            if current.can_begin(ghosts):
                self._begin_next_epoch(current)
                ghosts = self._explore_epoch()

    def _begin_first_epoch(self) -> EpochSteps:
        steps = self._steps
        initial = self.semantics.initial()
        local_states = [steps.local_states.number(local_state) for local_state in enumerate(initial.processes)]
        number, *others = {steps.reading(local_state).epoch for local_state in local_states}
        if others:
            raise AlarmError("the processes start in different epochs")
        first = EpochSteps(steps, number, None, self._signature)
        self._epochs.append(EpochStates(first, self._naming))
        keys = tuple(self._naming.key_after(None, local_state) for local_state in local_states)
        name = StateName(no_prediction(len(local_states)), False, steps.ghosts.number(initial.ghost), keys)
        network = sum(steps.sent_by(pid, start.sends) for pid, start in self.semantics.first_steps)
        self._split_into_cases(
            {name: AbstractState(tuple(frozenset([local_state]) for local_state in local_states), network)}
        )
        return first

    def _begin_next_epoch(self, current: EpochSteps) -> None:
        self._steps.require_short(len(self._epochs))
        self.depth += 1
        earlier = self._epochs[-1]
        earlier.drop_caches()
        current.classify_dormant_local_states()
        self._epochs.append(EpochStates(current, self._naming))
        boundary = self._epochs[-1].boundary_after(earlier)
        for name in boundary:
            self._graph.predecessors[Waypoint(current.number, name)].add(Waypoint(earlier.epoch.number, name))
        self._split_into_cases(boundary)

    def _split_into_cases(self, boundary: dict[StateName, AbstractState]) -> None:
        """Start the current epoch by copying each abstract state in `boundary` once for every voting case."""
        for name, state in boundary.items():
            for case in voting_cases(len(self._system.processes), self._steps.clock.voting):
                self._tick()
                self._epochs[-1].merge(name._replace(case=case), state)

    def _signature(self, local_state: int) -> Hashable:
        """Return what later epochs must know about a dormant local state, whose process is still in an earlier epoch.

        Local states with equal signatures may be merged. Properties of a single process are omitted, because they were
        already evaluated on the local state in its own epoch.
        """
        pid, state = self._steps.local_states.values[local_state]
        views = [
            evaluator.view_of(local_state) for evaluator in self._evaluators if evaluator.property.over != "process"
        ]
        return pid, self._naming.key_after(None, local_state), self._steps.clock.remembered(state), *views

    def _explore_epoch(self) -> list[int]:
        """Expand the abstract states of the current epoch until none grows, and return their ghosts."""
        current = self._epochs[-1]
        while current.grown:
            if self.depth == self.limits.max_depth:
                for name in current.grown:  # these states are within the limit, although their successors are not
                    self._evaluate(name, current.states[name])
                raise LimitError(Limit.at(LimitKind.DEPTH, self.depth))
            for name in list(current.grown):
                del current.grown[name]
                self._tick()
                self._expand(current, name)
                if self.limits.max_states and self.states > self.limits.max_states:
                    raise LimitError(Limit.at(LimitKind.STATES, self.limits.max_states))
                if self._max_events and (self.transitions > self._max_events or self.depth > MAX_TRIAL_DEPTH):
                    raise OverflowError(TOO_LARGE)
            if current.grown:
                self.depth += 1
            else:
                self._deliver_stale(current)
        self._waypoint = None
        ghosts = sorted({name.ghost for name in current.states})
        current.epoch.verify_ghosts(ghosts)
        return ghosts

    def _expand(self, current: EpochStates, name: StateName) -> None:
        self._waypoint = waypoint = self._waypoint_of(name)
        wins = []
        for target, state in current.expand(name):
            self.transitions += 1
            if current.merge(target, state):
                self._graph.predecessors[self._waypoint_of(target)].add(waypoint)
                if target.has_winner and not name.has_winner:
                    wins.append((target, state))
        self._evaluate(name, current.states[name])
        # A state with a winner is expensive to expand, so evaluating it now finds violations much sooner.
        for target, state in wins:
            self._evaluate(target, state)

    def _evaluate(self, name: StateName, state: AbstractState) -> None:
        """Evaluate the state properties on an abstract state: record witnesses, and raise AlarmError at a violation."""
        self._waypoint = waypoint = self._waypoint_of(name)
        # Many abstract states have the same local states, and only a property of the cluster reads the ghost.
        is_new = state.local_states not in self._evaluated
        for evaluator in [
            evaluator
            for evaluator in self._evaluators
            if (is_new or evaluator.property.over == "cluster") and evaluator.finds(state.local_states, name.ghost)
        ]:
            if evaluator.property.kind is PropertyKind.ALWAYS:
                raise AlarmError(may_be_violated(evaluator.property.name))
            self._abstract_monitor.witness_depth[evaluator.property.name] = self.depth
            self._evaluators.remove(evaluator)
        self._evaluated.add(state.local_states)
        self._locate_witnesses(waypoint)

    def _deliver_stale(self, current: EpochStates) -> None:
        """Deliver the messages of earlier epochs. If any has a new effect, queue all abstract states for expansion."""
        deliver = cache(current.epoch.deliver_stale)
        has_new_effect = False
        for name, state in current.states.items():
            if state.stale:
                self._tick()
                self._waypoint = self._waypoint_of(name)
                for local_states in state.local_states:
                    has_new_effect |= deliver(local_states, state.stale)
                self._locate_witnesses(self._waypoint)
        if has_new_effect:
            current.drop_caches()
            current.grown = dict.fromkeys(current.states)

    def _locate_witnesses(self, waypoint: Waypoint) -> None:
        """Record `waypoint` as the location of each new witness, so that the confirming walks know where to go."""
        if len(self._witness_waypoints) < len(self._abstract_monitor.witness_depth):
            self._witness_waypoints = (
                dict.fromkeys(self._abstract_monitor.witness_depth, waypoint) | self._witness_waypoints
            )

    def _waypoint_of(self, name: StateName) -> Waypoint:
        name, _ = self._naming.without_case(name.ghost, name.keys)
        return Waypoint(self._epochs[-1].epoch.number, name)

    def _confirm_violation(self) -> None:
        """Look for a real behaviour that violates a property, by searching towards the state that raised the alarm."""
        if self._waypoint is None:
            return
        invariants = [checked for checked in self.monitor.properties if checked.kind is PropertyKind.ALWAYS]
        distances = self._graph.distances_to(self._waypoint)
        for system in self._confirming_systems:
            guided = GuidedSearch(system, invariants, self._steps, self._naming)
            self.counterexample = guided.find_violation(distances, self._max_walked_events)
            if self.counterexample:
                return

    def _confirm_witnesses(self) -> None:
        """Find a real behaviour for each `sometimes` property that an abstract state satisfies, or else give up.

        The other `sometimes` properties are certainly unreachable, because the abstract states cover all real states.
        Each behaviour is executed again, so that no verdict rests on the walks.
        """
        confirmed = self.monitor.witness_depth
        names = [name for name in self._abstract_monitor.witness_depth if name not in confirmed]
        wanted = {checked.name: checked for checked in self.monitor.properties if checked.name in names}
        guided = GuidedSearch(self._witness_system, list(wanted.values()), self._steps, self._naming)
        replaying = Semantics(self._witness_system)
        for name in names:
            waypoint = self._witness_waypoints.get(name)
            distances = self._graph.distances_to(waypoint) if waypoint else {}
            guided.search(distances, self._max_walked_events, partial(guided.witnesses.__contains__, name))
            depth = witness_depth(replaying, wanted[name], guided.witnesses.get(name, ()))
            if depth is None:
                self.give_up_reason = GiveUpReason(f"{name!r} may be unreachable", lacks_only_witness=True)
                return
            confirmed[name] = depth

    @property
    def _max_walked_events(self) -> int:
        return min(MAX_WALKED_EVENTS, MIN_WALKED_EVENTS + WALKED_EVENTS_PER_STEP * self.local_transitions)

    def _tick(self) -> None:
        """Count one unit of work, and periodically check the search's limits. Raises LimitError."""
        if self._ticks % TICKS_PER_BUDGET_CHECK == 0:
            # A single abstract state can grow without end, so its local states count too.
            states = max(self.states, len(self._steps.inputs))
            waiting = sum(len(current.grown) for current in self._epochs[-1:])
            self.budget.require_within_limits(states, self.transitions, self.depth, waiting)
        self._ticks += 1

    def configurations(self) -> Iterator[tuple[tuple[Value, ...], Value]]:
        """Yield every combination of process states that the search considers possible, with its ghost state."""
        for local_state_sets, ghost in self.abstract_states():
            yield from ((vector, ghost) for vector in product(*local_state_sets))

    def abstract_states(self) -> Iterator[tuple[list[list[Value]], Value]]:
        """Yield each abstract state as the possible states of each process, and the ghost."""
        values = self._steps.local_states.values
        for current in self._epochs:
            local_states_like = current.epoch.local_states_like
            for name, state in current.states.items():
                local_state_sets = [
                    [values[like][1] for local_state in local_states for like in local_states_like(local_state)]
                    for local_states in state.local_states
                ]
                yield local_state_sets, self._steps.ghosts.values[name.ghost]

    def parts(self) -> list[object]:
        """Return the objects that `disposal` empties."""
        steps = self._steps
        numberings = [steps.local_states, steps.events, steps.ghosts, steps.labels]
        epochs = [part for current in self._epochs for part in (current, current.epoch, current.local)]
        return [steps, *numberings, *epochs, self._naming, *self._all_evaluators]

    # The rest of `Engine`

    @property
    def states(self) -> int:
        return sum(len(current.states) for current in self._epochs)

    @property
    def local_states(self) -> int:
        local_states = self._steps.local_states
        return len(
            {
                local_states.values[local_state][1]
                for explored in self._steps.inputs
                for local_state in local_states.orbit(explored)
            }
        )

    @property
    def local_transitions(self) -> int:
        return sum(map(len, self._steps.results.values()))

    @property
    def uses_symmetry(self) -> bool:
        return self.symmetry.is_used

    @property
    def evaluated_steps(self) -> Collection[tuple[int, Value, Value]]:
        return self._abstract_monitor.evaluated_steps

    def fingerprints(self) -> bytes:
        return b""

    def answers(self) -> Answers:
        return self._steps.answers([update for current in self._epochs for update in current.epoch.ghost_updates])

    def verify_symmetry(self) -> None:
        """Do nothing, because this engine verifies the symmetry during `run`.

        It has to, because the renamed steps that it tries may violate a property or show that one is reachable.
        """
