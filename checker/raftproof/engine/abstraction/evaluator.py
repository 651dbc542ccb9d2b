"""Evaluates a property of states on an abstract state: for every vector of its nodes."""

from collections.abc import Callable
from functools import cache
from itertools import permutations, product

from raftproof.engine.abstraction.local_search import Numbers, Sets
from raftproof.engine.tables.evaluator import PropertyEvaluator
from raftproof.engine.tables.transitions import Tables
from raftproof.model import Property, PropertyKind


class AbstractEvaluator:
    """One `always` or `sometimes` property. `tick` is called regularly; it may raise LimitError.

    The number of vectors is the product of the sizes of the sets. So each set is first reduced to one node for
    each distinct view of the property, and results are cached for the reduced sets.
    """

    def __init__(self, checked: Property, tables: Tables, node_sets: Sets, tick: Callable[[], None]) -> None:
        self.property = checked
        self._node_sets = node_sets
        self._tick = tick
        self._evaluator = PropertyEvaluator(checked, tables)
        self._reduced_ghost = cache(self._evaluator.ghosts.representative)

        # Each of these is a cached form of the method `_compute_...` of the same name.
        self._reduced = cache(self._compute_reduced)
        self._finds_among = cache(self._compute_finds_among)
        self._finds_in = cache(self._compute_finds_in)
        self._finds_at = cache(self._compute_finds_at)

    def finds(self, nodes: Numbers, ghost: int) -> bool:
        """Return whether an abstract state violates an invariant, or satisfies a reachability property."""
        reduced = tuple(map(self._reduced, nodes))
        if self.property.over == "cluster":
            return self._finds_in(reduced, self._reduced_ghost(ghost))
        return self._finds_among(reduced)

    def _compute_finds_among(self, reduced: Numbers) -> bool:
        """Try each process, or each pair."""
        arity = 1 if self.property.over == "process" else 2
        return any(map(self._finds_in, permutations(reduced, arity)))

    def _compute_reduced(self, nodes: int) -> int:
        """Return the number of the set with one node for each distinct view in set number `nodes`."""
        representative = self._evaluator.states.representative
        return self._node_sets.of({representative(node) for node in self._node_sets.values[nodes]})

    def _compute_finds_in(self, nodes: Numbers, ghost: int | None = None) -> bool:
        """Try each choice of one node from each set."""
        choices = [self._node_sets.values[each] for each in nodes]
        if ghost is not None:
            choices.append((ghost,))
        return any(map(self._finds_at, product(*choices)))

    def _compute_finds_at(self, arguments: Numbers) -> bool:
        """Evaluate the property on one choice of nodes."""
        self._tick()
        wanted = self.property.kind is PropertyKind.SOMETIMES  # a witness is true, a violation false
        return self._evaluator.is_ever(wanted, arguments)
