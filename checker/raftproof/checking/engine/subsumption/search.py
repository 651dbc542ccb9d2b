"""The subsumption search: for each vector of process states, it explores only the maximal networks.

Every stored state is real, and has its whole network. A subsumed state is only set aside, because more of its messages
may turn out to be relevant. The search ends when every state is explored, or subsumed under the final relevance.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import NamedTuple

from raftproof.checking.engine.abstraction.evaluator import AbstractEvaluator
from raftproof.checking.engine.abstraction.masks import bits_of
from raftproof.checking.engine.abstraction.search import MAX_TRIAL_DEPTH, TICKS_PER_BUDGET_CHECK
from raftproof.checking.engine.abstraction.steps import IMPOSSIBLE, AlarmError, StepTable, give_up_reason_of
from raftproof.checking.engine.abstraction.symmetry_check import verify_constraint, verify_inputs
from raftproof.checking.engine.audit.determinism import Answers
from raftproof.checking.engine.counterexamples import (
    counterexample,
    execute,
    first_violation,
    renamed_behaviours,
    witness_depth,
)
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.normal_forms import NormalForms
from raftproof.checking.engine.permutations import Permutation, inverse
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.result import MANY_NETWORKS, TOO_LARGE, Counterexample, Event, GiveUpReason
from raftproof.checking.engine.semantics import Semantics, describe
from raftproof.checking.engine.shrinking import shrink_behaviour
from raftproof.checking.engine.subsumption.outcomes import OutcomeTable
from raftproof.checking.engine.subsumption.relevance import Relevance
from raftproof.checking.engine.symmetry import MAX_COMPILED_PERMUTATIONS, ReductionError, Symmetry
from raftproof.checking.engine.tables.numbering import IDENTITY, colours_of
from raftproof.checking.engine.tables.views import postpones_images
from raftproof.common.resource_limits import Budget, Limit, LimitError, LimitKind
from raftproof.model import Property, PropertyKind, System, Value

COMPARISONS_PER_EVENT = 100
"""The number of network comparisons that count as one event towards `SearchOptions.max_events`."""

MAX_UNUSED_SYMMETRY = 1 << 15
"""The factor by which a symmetry may exceed what bfs mode uses, and bfs mode still be faster: up to 16 processes."""

MAX_EXTENSION = 10
"""The factor by which the search may exceed `max_events` while it subsumes most states, and so outperforms bfs mode."""

Row = tuple[int, ...]
"""The local state of each process, followed by the ghost."""


class LinkedPath(NamedTuple):
    """A behaviour, as its last step. The initial state has the path None."""

    earlier: LinkedPath | None
    event: int
    permutation: int
    """The renaming of the processes that makes the vector canonical after the event."""

    length: int


class AllowedMove(NamedTuple):
    """A step that the constraint allows, with the local state and the ghost after it."""

    event: int
    local_state: int
    ghost: int
    sent: int


@dataclass(slots=True, eq=False)
class Vector:
    """The local state of each process and the ghost, with all networks that the search has found for them."""

    local_states: tuple[int, ...]
    ghost: int
    explored: list[int] = field(default_factory=list)
    unexplored: dict[int, LinkedPath | None] = field(default_factory=dict)
    messages: int = 0
    """The union of all networks that were reached with this vector, as a bit mask."""

    relevant: int = 0
    """The mask of the messages that could still have an effect when this vector's networks were last compared."""

    subsumed: int = 0
    """The number of this vector's networks that were skipped as subsumed when the networks were last compared."""


class SubsumptionSearch:
    """The `Engine` whose results have the mode "subsumption". It needs a system for which `may_merge_states` holds."""

    # Most states are never generated, so they cannot be counted.
    all_states = None
    local_vectors = None
    stuck = None
    warning = None

    def __init__(self, system: System, properties: Sequence[Property], options: SearchOptions) -> None:
        self.semantics = Semantics(system)
        self.budget = Budget(options.limits, options.progress, is_abstract=True)
        self.monitor = Monitor(properties)
        self.states = 0
        self.transitions = 0
        self.depth = 0
        self.visited_all = False
        self.limit: Limit | None = None
        self.give_up_reason: GiveUpReason | None = None
        self.counterexample: Counterexample | None = None

        self._options = options
        self._ticks = 0
        self._comparisons = 0
        self._subsumed = 0
        self._symmetry = Symmetry(system, options.symmetry)
        self._steps = StepTable(self.semantics, self._symmetry, self.monitor, self._tick)
        self._outcomes = OutcomeTable(self._steps, properties)
        self._relevance = Relevance(self._steps, self._outcomes)
        self._evaluators = [AbstractEvaluator(checked, self._steps) for checked in self.monitor.state_properties]
        self._vectors: dict[Row, Vector] = {}
        self._normal_forms = NormalForms(self._symmetry, self._permuted_row, self._colours)
        self._postponed: list[tuple[AbstractEvaluator, tuple[frozenset[int], ...], int, LinkedPath | None]] = []
        self._waiting: dict[Vector, None] = {}  # an ordered set
        self._moves: dict[tuple[int, int, int], list[AllowedMove]] = {}  # by local state, ghost and inbox

        # Each of these is a cached form of the method `_compute_...` of the same name.
        self._canonical = cache(self._compute_canonical)
        self._permuted_local_state = cache(self._steps.local_states.permuted)

    def run(self) -> None:
        """Explore until every state is explored or subsumed, or a property is violated. Raises LimitError."""
        self._symmetry.verify_initial(self.semantics.initial())
        try:
            self._explore()
            if self.uses_symmetry:
                verify_inputs(self._steps)
                verify_constraint(self._steps)
            self.visited_all = True
        except LimitError as error:
            if error.limit.kind not in (LimitKind.STATES, LimitKind.DEPTH):
                raise
            # The paths are not the shortest, so bfs mode may still find a violation within the same limit.
            self.give_up_reason = GiveUpReason(f"the search of maximal networks has reached {error.limit}")
        except MemoryError, ReductionError:
            raise
        except (AlarmError, OverflowError) as error:
            self.give_up_reason = None if self.counterexample else give_up_reason_of(error)
        except Exception as error:  # a model need not be prepared for the deliveries that `Relevance` tries
            self.give_up_reason = GiveUpReason(f"a step that may be unreachable causes {describe(error)}")

    def _explore(self) -> None:
        steps = self._steps
        initial = self.semantics.initial()
        local_states = tuple(steps.local_states.number(local_state) for local_state in enumerate(initial.processes))
        # No permutation changes this state.
        vector, _ = self._canonical(local_states, steps.ghosts.number(initial.ghost))
        self._add(vector, sum(steps.sent_by(pid, start.sends) for pid, start in self.semantics.first_steps), None)
        while self._waiting:
            for vector in list(self._waiting):
                del self._waiting[vector]
                self._visit(vector)
            if not self._waiting:
                self._waiting = dict.fromkeys(filter(self._is_outdated, self._vectors.values()))
        self._evaluate_postponed()
        self._require_within_limits()

    def _is_outdated(self, vector: Vector) -> bool:
        self._tick()
        return vector.relevant != self._relevance.relevant_among(vector.messages, vector.local_states)

    def _add(self, vector: Vector, network: int, path: LinkedPath | None) -> None:
        if not (vector.explored or vector.unexplored):
            self._evaluate(vector, path)
        if network not in vector.unexplored and network not in vector.explored:
            vector.unexplored[network] = path
            vector.messages |= network
            self._waiting[vector] = None

    def _visit(self, vector: Vector) -> None:
        """Explore each network of a vector, unless an explored network contains all its relevant messages."""
        vector.relevant = relevant = self._relevance.relevant_among(vector.messages, vector.local_states)
        self._tick()
        for network in sorted(vector.unexplored, key=lambda network: -(network & relevant).bit_count()):
            needed = network & relevant
            self._comparisons += len(vector.explored)
            for explored in reversed(vector.explored):
                if needed & explored == needed:
                    break
            else:
                self._expand(vector, network, vector.unexplored.pop(network))
        self._subsumed += len(vector.unexplored) - vector.subsumed
        vector.subsumed = len(vector.unexplored)

    def _expand(self, vector: Vector, network: int, path: LinkedPath | None) -> None:
        self.states += 1
        network, path, moves = self._saturate(vector, network, path)
        vector.explored.append(network)
        length = _length(path) + 1
        permuted = self._steps.permuted_messages
        images = {IDENTITY: network}
        for pid, own_moves in enumerate(moves):
            local_states = list(vector.local_states)
            for event, local_state, ghost, sent in own_moves:
                if local_state == vector.local_states[pid] and ghost == vector.ghost:
                    continue
                self.transitions += 1
                local_states[pid] = local_state
                target, permutation = self._canonical(tuple(local_states), ghost)
                if permutation not in images:  # inboxes repeat much more often than networks, so they are cached
                    inboxes = [network & addressed for addressed in self._steps.addressed_to]
                    images[permutation] = sum([permuted(inbox, permutation) for inbox in inboxes])
                network_after = images[permutation] | permuted(sent, permutation)
                self._add(target, network_after, LinkedPath(path, event, permutation, length))

    def _saturate(
        self, vector: Vector, network: int, path: LinkedPath | None
    ) -> tuple[int, LinkedPath | None, list[list[AllowedMove]]]:
        """Take all steps that only send messages, because the result subsumes every state on the way.

        Return the network and the path after these steps, and the moves that each process then has.
        """
        while True:
            self._enter_depth(_length(path))
            network_before = network
            inboxes = zip(vector.local_states, self._steps.addressed_to, strict=True)
            moves = [
                self._moves_of(local_state, vector.ghost, network & addressed, path)
                for local_state, addressed in inboxes
            ]
            for local_state, own_moves in zip(vector.local_states, moves, strict=True):
                for move in own_moves:
                    if move.local_state == local_state and move.ghost == vector.ghost and move.sent & ~network:
                        network |= move.sent
                        path = LinkedPath(path, move.event, IDENTITY, _length(path) + 1)
            if network == network_before:
                return network, path, moves

    def _moves_of(self, local_state: int, ghost: int, inbox: int, path: LinkedPath | None) -> list[AllowedMove]:
        """Return the distinct moves of one process at the end of a path, and check the steps that make them."""
        inbox = self._relevance.effective_among(inbox, local_state)
        if (known := self._moves.get((local_state, ghost, inbox))) is not None:
            return known
        moves: dict[int, AllowedMove] = {}
        for event in [*self._outcomes.inputs(local_state), *bits_of(inbox)]:
            effect, findings, recorded = self._outcomes.of(local_state, event)
            after, sent, label = self._steps.effects.values[effect]
            next_ghost = ghost if label is None else self._steps.next_ghost(ghost, label)
            if effect == IMPOSSIBLE or next_ghost is None:
                continue
            self._outcomes.evaluated.add(recorded)
            for name in findings:
                if name not in self.monitor.witness_depth:
                    self._report(name, LinkedPath(path, event, IDENTITY, _length(path) + 1))
            move = moves.setdefault(
                effect, AllowedMove(event, local_state if after is None else after, next_ghost, sent)
            )
            self._relevance.add_step(local_state, move.local_state)
        return self._moves.setdefault((local_state, ghost, inbox), list(moves.values()))

    # Symmetry

    def _compute_canonical(self, local_states: tuple[int, ...], ghost: int) -> tuple[Vector, int]:
        """Return the canonical image of a vector, and the permutation that leads to it."""
        row = (*local_states, ghost)
        permutation = IDENTITY
        if self._symmetry.is_used:
            row, names = self._normal_forms.canonical(row)
            permutation = self._steps.group.number(names)
        if row not in self._vectors:
            self._vectors[row] = Vector(row[:-1], row[-1])
        return self._vectors[row], permutation

    def _permuted_row(self, row: Row, names: Permutation) -> Row:
        permutation = self._steps.group.number(names)
        local_states = [self._permuted_local_state(row[pid], permutation) for pid in inverse(names)]
        return *local_states, self._steps.ghosts.permuted(row[-1], permutation)

    def _colours(self, row: Row) -> list[int]:
        return colours_of([*map(self._steps.local_states.roles, row[:-1]), self._steps.ghosts.roles(row[-1])])

    # Findings

    def _evaluate(self, vector: Vector, path: LinkedPath | None) -> None:
        local_states = tuple([frozenset([local_state]) for local_state in vector.local_states])
        for evaluator in self._evaluators:
            name = evaluator.property.name
            if name not in self.monitor.witness_depth:
                is_postponed = postpones_images(evaluator.property, self._symmetry)
                if (evaluator.finds_as_named if is_postponed else evaluator.finds)(local_states, vector.ghost):
                    self._report(name, path)
                elif is_postponed:
                    self._postponed.append((evaluator, local_states, vector.ghost, path))

    def _evaluate_postponed(self) -> None:
        for evaluator, local_states, ghost, path in self._postponed:
            name = evaluator.property.name
            if name not in self.monitor.witness_depth and evaluator.finds(local_states, ghost):
                self._report(name, path)

    def _report(self, name: str, path: LinkedPath | None) -> None:
        """Replay a path to a finding. Record a witness, or record a counterexample and raise AlarmError.

        A property may tell the processes apart, so the finding may occur only in an image of the path.
        """
        properties = self.monitor.properties
        goals = {checked.name: checked for checked in properties if checked.kind is PropertyKind.SOMETIMES}
        replaying = Semantics(self.semantics.system)
        for events in renamed_behaviours(replaying, self._symmetry, properties, name, self._events_of(path)):
            if name in goals:
                depth = witness_depth(replaying, goals[name], events)
                if depth is not None:
                    self.monitor.witness_depth[name] = depth
                    return
            elif found := first_violation(replaying, properties, execute(replaying, events) or []):
                events = events[: found.length]
                shrunk = shrink_behaviour(replaying, properties, found.name, events) or events
                self.counterexample = counterexample(replaying, found.name, shrunk)
                raise AlarmError(f"{found.name!r} is violated")
        raise AlarmError(f"a behaviour that decides {name!r} cannot be replayed")

    def _events_of(self, path: LinkedPath | None) -> list[Event]:
        """Return the events of a path, with the processes numbered in the order of their appearance."""
        events = []
        permutation = IDENTITY
        while path:
            permutation = self._steps.group.compose(permutation, path.permutation)
            events.append(self._steps.events.values[self._steps.events.permuted(path.event, permutation)])
            path = path.earlier
        events.reverse()
        names = self._symmetry.by_appearance(event.pid for event in events)
        return [self._symmetry.event(event, names) for event in events]

    # Limits

    def _enter_depth(self, depth: int) -> None:
        """Raise LimitError or OverflowError unless the search may take steps from a state at this depth."""
        self._tick()
        self.depth = max(self.depth, depth)
        max_depth = self._options.limits.max_depth
        if max_depth is not None and depth >= max_depth:
            raise LimitError(Limit.at(LimitKind.DEPTH, max_depth))
        if depth > MAX_TRIAL_DEPTH:
            raise OverflowError(TOO_LARGE)

    def _tick(self) -> None:
        """Count one unit of work, and periodically check the search's limits."""
        if self._ticks % TICKS_PER_BUDGET_CHECK == 0:
            self._require_within_limits()
            self._require_worthwhile()
        self._ticks += 1

    def _require_within_limits(self) -> None:
        self.budget.require_within_limits(self.states, self.transitions, self.depth, len(self._waiting))

    def _require_worthwhile(self) -> None:
        """Raise OverflowError if this search is too large or subsumes too little, so that another search takes over."""
        max_events = self._options.max_events
        events = self.transitions + self._ticks + self._comparisons // COMPARISONS_PER_EVENT
        if max_events:
            allowed = max_events * (MAX_EXTENSION if self._subsumed > self.states else 1)
            if self._symmetry.count > MAX_COMPILED_PERMUTATIONS * MAX_UNUSED_SYMMETRY:
                # bfs mode would use too little of this symmetry, and would have to execute all these images too.
                images = self._outcomes.images
                allowed += images + min(images, MAX_EXTENSION * max_events)
            if events > allowed:
                raise OverflowError(TOO_LARGE)
        max_networks = self._options.max_networks_per_vector
        if max_networks and self.states > max_networks * len(self._vectors):
            raise OverflowError(MANY_NETWORKS)

    # The rest of `Engine`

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
        return len(self._steps.recorded)

    @property
    def uses_symmetry(self) -> bool:
        return self._symmetry.is_used

    @property
    def evaluated_steps(self) -> Collection[tuple[int, Value, Value]]:
        return set(map(self._steps.arguments, self._outcomes.evaluated))

    def fingerprints(self) -> bytes:
        return b""

    def answers(self) -> Answers:
        return self._steps.answers(list(self._steps.ghost_updates))

    def verify_symmetry(self) -> None:
        """Do nothing, because this engine verifies the symmetry during `run`."""


def _length(path: LinkedPath | None) -> int:
    return path.length if path else 0
