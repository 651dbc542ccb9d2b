"""The abstraction search: grows abstract states until no step leaves them."""

from collections.abc import Collection, Iterator, Sequence
from functools import cache
from itertools import product
from typing import NamedTuple

from raftproof.budget import Budget, Limit, LimitError, LimitKind
from raftproof.engine.abstraction.evaluator import AbstractEvaluator
from raftproof.engine.abstraction.local_search import Exit, LocalSearch, Numbers
from raftproof.engine.audit.determinism import Answers
from raftproof.engine.audit.orbits import verify_symmetric
from raftproof.engine.behaviour import MAX_CACHED
from raftproof.engine.jit.kernel import interpreting
from raftproof.engine.monitor import Monitor
from raftproof.engine.protocol import SearchOptions
from raftproof.engine.result import Counterexample
from raftproof.engine.semantics import Semantics, describe
from raftproof.engine.simulation.scheduler import Faults
from raftproof.engine.simulation.walks import RandomWalk
from raftproof.engine.subsumption.search import refuse_unless_valid
from raftproof.engine.symmetry import Permutation, Symmetry, inverse
from raftproof.engine.tables.transitions import BrokenStepError, Tables
from raftproof.errors import UsageError
from raftproof.model import Property, PropertyKind, System, Value

TICKS_PER_BUDGET_CHECK = 256

MAX_WALKS = 20_000
MAX_WALK_STEPS = 100
"""Limits of the random search for witnesses."""

Key = tuple[int, ...]
"""The name of an abstract state: its ghost, then the key of each process. It is flat, to save memory."""


class AbstractState(NamedTuple):
    """The contents of an abstract state. They only grow."""

    nodes: Numbers
    """For each process, the set of its nodes."""

    inboxes: Numbers
    """For each process, the set of messages to it."""


class AbstractionSearch:
    """The `Engine` of mode "abstraction"."""

    # An abstract state may include unreachable states, so the real ones cannot be counted.
    all_states = None
    local_vectors = None
    stuck = None
    warning = None

    def __init__(self, system: System, properties: Sequence[Property], options: SearchOptions) -> None:
        refuse_unless_valid(system, properties, "abstraction")
        if system.abstraction_key is None:
            raise UsageError(
                'abstraction mode needs a system with an abstraction_key function; or use mode="subsumption"'
            )
        self.semantics = Semantics(system)
        self.limits = options.limits
        self.budget = Budget(options.limits, options.progress)
        self.monitor = Monitor(properties)
        self._abstract_monitor = Monitor(properties)
        """Has the witnesses in abstract states, which may be unreachable. Only confirmed ones go to `monitor`."""
        self.symmetry = Symmetry(system, options.symmetry, self.monitor.steps_tell_names_apart)
        self.tables = Tables(self.semantics, self.symmetry, self._abstract_monitor)

        self.transitions = 0
        self.depth = 0
        self.visited_all = False
        self.limit: Limit | None = None
        self.inconclusive_reason: str | None = None
        self.counterexample: Counterexample | None = None

        self._ticks = 0
        self._local = LocalSearch(self.tables, system.abstraction_key, self._tick)
        self._evaluators = [
            AbstractEvaluator(checked, self.tables, self._local.node_sets, self._tick)
            for checked in self.monitor.state_properties
        ]
        self._states: dict[Key, AbstractState] = {}
        self._grown: dict[Key, None] = {}
        """The abstract states to expand, as an ordered set. A state returns here whenever it grows."""
        self._least_ghost = cache(self._compute_least_ghost)

    def run(self) -> None:
        """Explore until no abstract state grows, then confirm the witnesses. Raises LimitError."""
        self._begin()
        try:
            with interpreting():  # the tables use only a few small kernels, which are not worth loading
                self._explore()
        except BrokenStepError as error:
            self.inconclusive_reason = f"{error.name!r} may be violated"
        except (LimitError, MemoryError):
            raise
        except Exception as error:  # a model need not be prepared for unreachable states
            self.inconclusive_reason = f"an abstract state causes {describe(error)}"
        if not self.inconclusive_reason:
            self._confirm_witnesses()
        self.visited_all = not self.inconclusive_reason

    def _begin(self) -> None:
        local = self._local
        initial = self.semantics.initial()
        self.symmetry.verify_initial(initial)
        nodes = [self.tables.node(pid, state) for pid, state in enumerate(initial.processes)]
        local_keys = [local.local_key_after(None, node) for node in nodes]
        node_sets = [local.node_sets.of([node]) for node in nodes]
        sent = local.inboxes.of({self.tables.message(envelope) for envelope in self.semantics.initial_messages})
        self._merge(self.tables.ghost(initial.ghost), local_keys, node_sets, local.by_receiver(sent))

    def _explore(self) -> None:
        while self._grown:
            if self.depth == self.limits.max_depth:
                raise LimitError(Limit.at(LimitKind.DEPTH, self.depth))
            for key in list(self._grown):
                del self._grown[key]
                self._tick()
                self._expand(key)
                self._evaluate(key)
                if self.inconclusive_reason:
                    return
            if self._grown:
                self.depth += 1

    def _expand(self, key: Key) -> None:
        """Take all steps within an abstract state, then merge those that leave it into their targets."""
        _, *local_keys = key
        exits = self._close(key)
        state = self._states[key]
        union = self._local.inboxes.union
        for pid, (_, *leaving) in enumerate(exits):
            self.transitions += len(leaving)
            local_keys_after = list(local_keys)
            nodes_after = list(state.nodes)
            for each in leaving:
                local_keys_after[pid] = each.local_key
                nodes_after[pid] = each.nodes
                self._merge(each.ghost, local_keys_after, nodes_after, list(map(union, state.inboxes, each.sent)))

    def _close(self, key: Key) -> list[list[Exit]]:
        """Grow an abstract state by the steps that stay in it; return the exits of each process.

        The messages of one process let others take more steps, so this repeats until no inbox grows.
        """
        ghost, *local_keys = key
        nodes, inboxes = self._states[key]
        union = self._local.inboxes.union
        while True:
            inboxes_before = inboxes
            exits: list[list[Exit]] = []
            closed_nodes: list[int] = []
            for pid, local_key in enumerate(local_keys):
                of_process = self._local.exits(local_key, ghost, nodes[pid], inboxes[pid])
                exits.append(of_process)
                staying = of_process[0]
                closed_nodes.append(staying.nodes)
                inboxes = tuple(map(union, inboxes, staying.sent))
            if inboxes == inboxes_before:
                self._states[key] = AbstractState(tuple(closed_nodes), inboxes)
                return exits

    def _merge(self, ghost: int, local_keys: Sequence[int], nodes: Sequence[int], inboxes: Sequence[int]) -> None:
        """Add nodes and messages to the abstract state of a ghost and keys.

        With symmetry, that is the state with the least key among all permutations.
        """
        local = self._local
        permuted_local_key = local.permuted_local_keys.array.item
        least_ghost, candidates = self._least_ghost(ghost)
        choices = []
        for permutation, old_pids in candidates:
            permuted = [permuted_local_key(local_keys[pid], permutation) for pid in old_pids]
            choices.append(((least_ghost, *permuted), permutation, old_pids))
        key, permutation, old_pids = min(choices)
        if permutation != 0:
            nodes = [local.node_sets.permuted(nodes[pid], permutation) for pid in old_pids]
            inboxes = [local.inboxes.permuted(inboxes[pid], permutation) for pid in old_pids]

        nodes = tuple(nodes)
        inboxes = tuple(inboxes)
        known = self._states.get(key)
        if known and (nodes, inboxes) != known:
            nodes = tuple(map(local.node_sets.union, known.nodes, nodes))
            inboxes = tuple(map(local.inboxes.union, known.inboxes, inboxes))
        if (nodes, inboxes) != known:
            self._states[key] = AbstractState(nodes, inboxes)
            self._grown[key] = None

    def _compute_least_ghost(self, ghost: int) -> tuple[int, list[tuple[int, Permutation]]]:
        """Return the least permutation of a ghost, and the permutations that lead to it: each number with its inverse.

        A key begins with the ghost, so only these can give the least key. The inverse has the old pid at each new one.
        """
        ghosts = self.tables.permuted_ghosts.array[ghost].tolist()
        least = min(ghosts)
        permutations = enumerate(self.symmetry.permutations)
        return least, [(number, inverse(each)) for number, each in permutations if ghosts[number] == least]

    def _evaluate(self, key: Key) -> None:
        ghost, *_ = key
        nodes = self._states[key].nodes
        finding = [evaluator for evaluator in self._evaluators if evaluator.finds(nodes, ghost)]
        for evaluator in finding:
            if evaluator.property.kind is PropertyKind.ALWAYS:
                self.inconclusive_reason = f"{evaluator.property.name!r} may be violated"
                return
            self._abstract_monitor.witness_depth[evaluator.property.name] = self.depth
            self._evaluators.remove(evaluator)

    def _confirm_witnesses(self) -> None:
        """Find a real behaviour for each witness in the abstract states. Other witnesses are certainly unreachable."""
        semantics = Semantics(self.semantics.system, MAX_CACHED)
        confirmed = self.monitor.witness_depth
        wanted = [
            checked for checked in self.monitor.properties if checked.name in self._abstract_monitor.witness_depth
        ]
        for seed in range(min(MAX_WALKS, self.local_transitions + 1)):  # in a small system, subsumption mode is faster
            walk = RandomWalk(semantics, wanted, seed, Faults(), {})
            while wanted and len(walk.events) < MAX_WALK_STEPS and not walk.is_at_its_end:
                self._tick()
                walk.step()
            confirmed.update(walk.monitor.witness_depth)
            wanted = [each for each in wanted if each.name not in confirmed]
            if not wanted:
                return
        self.inconclusive_reason = f"{wanted[0].name!r} may be unreachable"

    def _tick(self) -> None:
        """Count a piece of work, and check the limits now and then. Raises LimitError."""
        if self._ticks % TICKS_PER_BUDGET_CHECK == 0:
            # A single abstract state can grow without end, so its nodes count too.
            states = max(self.states, len(self.tables.nodes) // len(self.symmetry.permutations))
            self.budget.require_within_limits(states, self.transitions, self.depth, len(self._grown))
        self._ticks += 1

    def configurations(self) -> Iterator[tuple[tuple[Value, ...], Value]]:
        """Yield the process states and ghost of every vector in every abstract state."""
        for (ghost, *_), state in self._states.items():
            node_sets = [self._local.node_sets.values[each] for each in state.nodes]
            for row in product(*node_sets, [ghost]):
                yield self.tables.vector(row)

    # The rest of `Engine`

    @property
    def states(self) -> int:
        return len(self._states)

    @property
    def local_states(self) -> int:
        return len({state for _, state in self.tables.nodes.values})

    @property
    def local_transitions(self) -> int:
        return self.tables.local_transitions

    @property
    def uses_symmetry(self) -> bool:
        return self.symmetry.is_used

    @property
    def evaluated_steps(self) -> Collection[tuple[int, Value, Value]]:
        return self._abstract_monitor.evaluated_steps

    def fingerprints(self) -> bytes:
        return b""

    def answers(self) -> Answers:
        return self.tables.calls()

    def verify_symmetry(self) -> None:
        verify_symmetric(self.semantics, self.symmetry, self.answers(), ())
