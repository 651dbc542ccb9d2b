"""The steps of one process within one abstract state.

A process sees only its own nodes, its inbox and the ghost. So `LocalSearch.exits` does not depend on the other
processes, and its result serves all abstract states that agree on these. Every `int` here is the number of a value; see
the docstring of this package.
"""

from collections import defaultdict
from collections.abc import Callable, Collection
from functools import cache, partial
from typing import Any, NamedTuple

from raftproof.engine.symmetry import inverse
from raftproof.engine.tables.columns import Column, Interner
from raftproof.engine.tables.kernels import DISABLED, FORBIDDEN_GHOST, LABEL, NO_LABEL
from raftproof.engine.tables.transitions import Tables
from raftproof.model import Deliver, Value
from raftproof.model.system import require_hashable

Numbers = tuple[int, ...]

MAX_SET_SIZE = 10_000
"""The search gives up at a larger set: a model with finitely many reachable states may have endless others."""


class Exit(NamedTuple):
    """All steps of a process that lead to one key and ghost."""

    local_key: int
    ghost: int
    nodes: int
    """The set of nodes after these steps."""

    sent: Numbers
    """For each receiver, the set of messages that these steps send to it."""


class Arrivals:
    """An `Exit` while it is being collected."""

    __slots__ = ("messages", "nodes")

    def __init__(self) -> None:
        self.nodes: set[int] = set()
        self.messages: set[int] = set()


class PermutedStep(NamedTuple):
    """A step of the tables under a permutation."""

    step: int
    permutation: int
    label: int
    """The constraint's label of the step before the permutation, or NO_LABEL."""


class AllowedResult(NamedTuple):
    """The result of an effect that the constraint allows."""

    node: int | None
    """The node after it; None if the node does not change, so that such steps of different nodes are equal."""

    messages: Numbers


class NodeEffects(NamedTuple):
    """Everything that one node can do."""

    of_inputs: list[PermutedStep]
    of_message: Callable[[int], PermutedStep | None]
    """Returns None for a message that the node defers."""


def require_small(items: Collection[int]) -> None:
    if len(items) > MAX_SET_SIZE:
        raise OverflowError(f"a process has more than {MAX_SET_SIZE:,} states or messages")


class Sets(Interner[Numbers]):
    """Numbered sets of nodes, or of messages. `permuted_items` has the permutations of their items."""

    def __init__(self, permuted_items: Column) -> None:
        super().__init__()
        self._permuted_items = permuted_items
        self.union = cache(self._union)
        self.permuted = cache(self._permuted)

    def of(self, items: Collection[int]) -> int:
        """Return the number of the set of these items. Raises OverflowError if it is too large."""
        require_small(items)
        return self.number(tuple(sorted(items)))

    def _union(self, one: int, other: int) -> int:
        return self.of({*self.values[one], *self.values[other]})

    def _permuted(self, one: int, permutation: int) -> int:
        return self.of(self._permuted_items.array[self.values[one], permutation].tolist())


class LocalSearch:
    """Explores one process with a fixed inbox. `tick` is called regularly; it may raise LimitError."""

    def __init__(self, tables: Tables, abstraction_key: Callable[[Any, Any], Value], tick: Callable[[], None]) -> None:
        self._tables = tables
        self._abstraction_key = abstraction_key
        self._tick = tick
        symmetry = tables.symmetry
        self._inverses = [symmetry.number_of[inverse(permutation)] for permutation in symmetry.permutations]
        self.node_sets = Sets(tables.permuted_nodes)
        self.inboxes = Sets(tables.permuted_messages)
        self._local_keys: Interner[Value] = Interner()
        self.permuted_local_keys = Column(len(symmetry.permutations))
        self._effect_with_outcome: dict[AllowedResult, PermutedStep] = {}

        # Each of these is a cached form of the method `_compute_...` of the same name.
        self.exits = cache(self._compute_exits)
        self.local_key_after = cache(self._compute_local_key_after)
        self.by_receiver = cache(self._compute_by_receiver)
        self._effects = cache(self._compute_effects)
        self._outcome = cache(self._compute_outcome)
        self._ghost_after = cache(self._compute_ghost_after)

    def _compute_exits(self, local_key: int, ghost: int, nodes: int, inbox: int) -> list[Exit]:
        """Take every input and every message of the inbox in each node; return the results by key and ghost.

        The first exit does not leave: it has the steps that change neither key nor ghost. The nodes that they reach
        belong to the same abstract state, so their steps are taken too.
        """
        messages = self.inboxes.values[inbox]
        queue = list(self.node_sets.values[nodes])
        arrivals: dict[tuple[int, int], Arrivals] = defaultdict(Arrivals)
        staying = arrivals[local_key, ghost]
        staying.nodes.update(queue)
        taken: set[PermutedStep] = set()
        for node in queue:  # it grows during the loop
            require_small(queue)
            of_inputs, of_message = self._effects(node)
            possible = set(filter(None, (*of_inputs, *map(of_message, messages))))
            for effect in possible - taken:
                taken.add(effect)
                next_ghost = ghost
                if effect.label != NO_LABEL:
                    next_ghost = self._ghost_after(ghost, effect.label, effect.permutation)
                    if next_ghost == FORBIDDEN_GHOST:
                        continue
                target, sends = self._outcome(effect)
                if target is None:
                    target = node
                    there = arrivals[local_key, next_ghost]
                else:
                    there = arrivals[self.local_key_after(local_key, target), next_ghost]
                if there is staying and target not in staying.nodes:
                    queue.append(target)
                there.nodes.add(target)
                there.messages.update(sends)
        return [
            Exit(*key, self.node_sets.of(there.nodes), self.by_receiver(self.inboxes.of(there.messages)))
            for key, there in arrivals.items()
        ]

    def _compute_by_receiver(self, sent: int) -> Numbers:
        """Split a set of messages into one set for each process."""
        by_pid: list[list[int]] = [[] for _ in self._tables.semantics.system.processes]
        for message in self.inboxes.values[sent]:
            by_pid[self._tables.messages.values[message].to].append(message)
        return tuple(map(self.inboxes.of, by_pid))

    def _compute_effects(self, node: int) -> NodeEffects:
        # The tables verify each step under its permutations, so only the least permutation of a node is executed here.
        # Its effects then get the inverse permutation, which leads back to this node.
        permuted = self._tables.permuted_nodes.array[node]
        to_least = int(permuted.argmin())
        least = int(permuted[to_least])
        of_inputs = [self._effect(step, self._inverses[to_least]) for step in self._tables.input_steps(least)]
        return NodeEffects(of_inputs, of_message=cache(partial(self._deliver, least, to_least)))

    def _deliver(self, least: int, to_least: int, message: int) -> PermutedStep | None:
        envelope = self._tables.messages.values[self._tables.permuted_messages.array[message, to_least]]
        step = self._tables.step(least, Deliver(envelope.sender, envelope.message))
        return None if step == DISABLED else self._effect(step, self._inverses[to_least])

    def _effect(self, step: int, permutation: int) -> PermutedStep:
        """Return the effect of a step. Steps without a label share one if their outcome is the same."""
        self._tick()
        effect = PermutedStep(step, permutation, int(self._tables.step_rows.array[step, LABEL]))
        if effect.label != NO_LABEL:
            return effect  # the constraint may forbid it, so no property may see it yet
        return self._effect_with_outcome.setdefault(self._compute_outcome(effect), effect)

    def _compute_outcome(self, effect: PermutedStep) -> AllowedResult:
        """Evaluate the properties on an allowed step. Raises BrokenStepError."""
        tables = self._tables
        after, sends = tables.outcome(effect.step)
        stays = after == tables.befores.array.item(effect.step)
        node = None if stays else tables.permuted_nodes.array.item(after, effect.permutation)
        if effect.permutation != 0:
            sends = tables.permuted_messages.array[sends, effect.permutation]
        return AllowedResult(node, tuple(sends.tolist()))

    def _compute_ghost_after(self, ghost: int, label: int, permutation: int) -> int:
        """Return the ghost after a permuted step. The label is not permuted, so the ghost goes there and back."""
        permuted = self._tables.permuted_ghosts
        after = self._tables.next_ghost(int(permuted.array[ghost, self._inverses[permutation]]), label)
        return after if after == FORBIDDEN_GHOST else int(permuted.array[after, permutation])

    def _compute_local_key_after(self, before: int | None, node: int) -> int:
        """Return the key of a process that enters a node. At the start, there is no key `before`."""
        tables = self._tables
        _, state = tables.nodes.values[node]
        local_key = self._abstraction_key(None if before is None else self._local_keys.values[before], state)
        require_hashable(local_key, "abstraction_key")
        if local_key not in self._local_keys:
            tables.number_orbit(self._local_keys, self.permuted_local_keys, local_key, tables.symmetry.value)
        return self._local_keys.number(local_key)
