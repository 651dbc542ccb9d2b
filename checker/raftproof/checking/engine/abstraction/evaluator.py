"""Evaluates a state property on an abstract state, by checking every combination of its process states."""

from collections.abc import Callable
from functools import cache
from itertools import permutations, product
from typing import Any

from raftproof.checking.engine.abstraction.local_search import LocalStateSet
from raftproof.checking.engine.abstraction.steps import StepTable
from raftproof.checking.engine.tables.interners import ExactInterner, Interner
from raftproof.model import Property, PropertyKind, Value
from raftproof.model.system import require_hashable

Numbers = tuple[int, ...]


class AbstractEvaluator:
    """Evaluates one `always` or `sometimes` property on abstract states.

    An abstract state stands for every combination of one local state per process. To evaluate fewer combinations, each
    process's set of local states is first reduced to its distinct views. A *view* is the part of a state that the
    property reads (`Property.view`). Results are cached for the reduced sets.
    """

    def __init__(self, checked: Property, steps: StepTable) -> None:
        self.property = checked
        self._steps = steps
        self._views: Interner[Any] = ExactInterner()
        self._view_sets: Interner[Numbers] = Interner()
        # An abstract state stands for all its permutations, and the predicate may tell processes apart.
        self._permutations = range(1 if checked.symmetric else len(steps.group.values))

        # Each of these is a cached form of the method `_compute_...` of the same name.
        self.view_of = cache(self._compute_view_of)
        self._ghost_view_of = cache(self._compute_ghost_view_of)
        self._reduced = cache(self._compute_reduced)
        self._finds_among = cache(self._compute_finds_among)
        self._finds_in = cache(self._compute_finds_in)
        self._finds_at = cache(self._compute_finds_at)

    def finds(self, local_states: tuple[LocalStateSet, ...], ghost: int) -> bool:
        """Return whether an abstract state violates an invariant, or satisfies a reachability property."""
        group = self._steps.group
        for permutation in self._permutations:
            old_pids = group.values[group.inverses[permutation]]
            reduced = tuple([self._reduced(local_states[pid], permutation) for pid in old_pids])
            if self.property.over == "cluster":
                if self._finds_in(reduced, self._ghost_view_of(ghost, permutation)):
                    return True
            elif self._finds_among(reduced):
                return True
        return False

    def _compute_view_of(self, local_state: int) -> int:
        _, state = self._steps.local_states.values[local_state]
        return self._number(self.property.view, state)

    def _compute_ghost_view_of(self, ghost: int, permutation: int) -> int:
        ghosts = self._steps.ghosts
        return self._number(self.property.ghost_view, ghosts.values[ghosts.permuted(ghost, permutation)])

    def _number(self, view: Callable[[Any], Any] | None, value: Value) -> int:
        viewed = view(value) if view else value
        require_hashable(viewed, "the view of a property")
        return self._views.number(viewed)

    def _compute_reduced(self, local_states: LocalStateSet, permutation: int) -> int:
        """Permute a set of local states, reduce it to the set of their views, and return the number of that set."""
        images = (
            [self._steps.local_states.permuted(local_state, permutation) for local_state in local_states]
            if permutation
            else local_states
        )
        return self._view_sets.number(tuple(sorted(set(map(self.view_of, images)))))

    def _compute_finds_among(self, reduced: Numbers) -> bool:
        """Return whether the views of any single process, or of any ordered pair, yield a violation or a witness."""
        arity = 1 if self.property.over == "process" else 2
        return any(map(self._finds_in, permutations(reduced, arity)))

    def _compute_finds_in(self, reduced: Numbers, ghost: int | None = None) -> bool:
        """Return whether any choice of one view per process yields a violation or a witness of the property."""
        choices = [self._view_sets.values[views] for views in reduced]
        if ghost is not None:
            choices.append((ghost,))
        return any(map(self._finds_at, product(*choices)))

    def _compute_finds_at(self, views: Numbers) -> bool:
        self._steps.tick()
        arguments = tuple([self._views.values[view] for view in views])
        if self.property.over == "cluster":
            arguments = (arguments[:-1], arguments[-1])
        wanted = self.property.kind is PropertyKind.SOMETIMES  # a witness is true, a violation false
        return self.property.says(*arguments) is wanted
