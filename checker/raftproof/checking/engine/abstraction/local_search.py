"""The steps of one process within one abstract state.

A process sees only its own local states, its inbox and the ghost. So `LocalSearch.exits` does not depend on the other
processes, and its result can be reused for all abstract states with the same local states, inbox and ghost.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from functools import cache, lru_cache
from typing import NamedTuple

from raftproof.checking.engine.abstraction.epochs import EpochSteps
from raftproof.checking.engine.abstraction.masks import bits_of
from raftproof.checking.engine.abstraction.voting import Stance, permits_vote

LocalStateSet = frozenset[int]

MAX_SET_SIZE = 200_000
"""The maximum size of a set of local states or messages. Even a finite model may have endless unreachable states."""

MAX_CACHED_EFFECTS = 20_000
"""How many pairs of a set of local states and an inbox keep their effects. Many ghosts share each pair."""


class LocalPosition(NamedTuple):
    """The parts of an abstract state's name that the steps of one process can change."""

    ghost: int
    key: int
    has_winner: bool


class Exit(NamedTuple):
    """The new local states and the sent messages of all steps of a process that lead to one position."""

    position: LocalPosition
    local_states: LocalStateSet
    sent: int


class LocalStateEffects:
    """The effects found so far for one local state. `own` lists those that need no message of the current epoch."""

    __slots__ = ("causes", "delivered", "own")

    def __init__(self, own: list[int]) -> None:
        self.own = own
        self.delivered = 0  # the mask of the messages that the local state has been given
        self.causes: dict[int, int] = {}  # for each effect, the mask of the messages that cause it


class LocalSearch:
    """Explores the steps of one process at a time within an epoch.

    `key_after(key, local_state)` returns the abstraction key that a process has after it enters `local_state`.
    """

    def __init__(self, current: EpochSteps, key_after: Callable[[int, int], int]) -> None:
        self._epoch = current
        self._steps = current.steps
        self._key_after = key_after
        self._effects: dict[int, LocalStateEffects] = {}
        self._sets: dict[LocalStateSet, LocalStateSet] = {}
        self._targets: defaultdict[object, dict[int, LocalPosition | None]] = defaultdict(dict)
        self._positions = cache(LocalPosition)

        # Each of these is a cached form of the method `_compute_...` of the same name.
        self.exits = cache(self._compute_exits)
        self.union = cache(self._compute_union)
        self.permuted = cache(self._compute_permuted)
        self._first_effects = lru_cache(MAX_CACHED_EFFECTS)(self._compute_first_effects)

    def drop_caches(self) -> None:
        for table in (self._effects, self._sets, self._targets):
            table.clear()
        for function in (self.exits, self.union, self.permuted, self._first_effects):
            function.cache_clear()

    def shared(self, local_states: Collection[int]) -> LocalStateSet:
        """Return the same object for equal sets, which saves memory and makes comparisons fast."""
        _require_small(len(local_states))
        frozen = frozenset(local_states)
        return self._sets.setdefault(frozen, frozen)

    def _compute_union(self, one: LocalStateSet, other: LocalStateSet) -> LocalStateSet:
        return self.shared(one | other)

    def _compute_permuted(self, local_states: LocalStateSet, permutation: int) -> LocalStateSet:
        """Permute a set of local states, replacing each dormant one by the representative of its equivalence class."""
        examples = self._epoch.examples
        reduced = {examples.get(local_state, local_state) for local_state in local_states}
        images = (self._steps.local_states.permuted(local_state, permutation) for local_state in reduced)
        return self.shared({examples.get(image, image) for image in images})

    def _compute_exits(
        self, position: LocalPosition, winner: int | None, stance: Stance, local_states: LocalStateSet, inbox: int
    ) -> list[Exit]:
        """Execute every input and inbox message in each local state, and group the results by their new position.

        The first `Exit` collects the steps that leave the position unchanged. These steps reach local states of the
        same abstract state, so the steps of those local states are executed too.
        """
        _require_small(inbox.bit_count())
        effects = self._steps.effects.values
        targets = self._targets[position, winner, stance]
        staying = set(local_states)
        reached = defaultdict(set, {position: staying})
        sent: defaultdict[LocalPosition, int] = defaultdict(int)
        taken: set[int] = set()
        possible = self._first_effects(local_states, inbox)
        depth = 0
        while possible:
            depth += 1
            self._steps.require_short(depth)
            _require_small(len(staying))
            taken.update(possible)
            frontier = []
            for effect in possible:
                if effect not in targets:
                    targets[effect] = self._target(position, winner, stance, effect)
                if target := targets[effect]:
                    after, messages, _ = effects[effect]
                    if messages:
                        sent[target] |= messages
                    if after is not None and after not in reached[target]:
                        reached[target].add(after)
                        if target == position:
                            frontier.append(after)
            possible = sorted(self._possible_effects(frontier, inbox) - taken) if frontier else []
        return [Exit(target, self.shared(there), sent[target]) for target, there in reached.items()]

    def _compute_first_effects(self, local_states: LocalStateSet, inbox: int) -> list[int]:
        return sorted(self._possible_effects(local_states, inbox))

    def _possible_effects(self, local_states: Iterable[int], inbox: int) -> set[int]:
        possible: set[int] = set()
        for local_state in local_states:
            known = self._effects.get(local_state)
            if known is None:
                known = self._effects[local_state] = LocalStateEffects(self._epoch.own_effects(local_state))
            causes = known.causes
            delivered = known.delivered | inbox
            if delivered != known.delivered:
                for event in bits_of(delivered ^ known.delivered):
                    for effect in self._epoch.delivery_effects(local_state, event):
                        causes[effect] = causes.get(effect, 0) | 1 << event
                known.delivered = delivered
            possible.update(known.own, [effect for effect, messages in causes.items() if messages & inbox])
        return possible

    def _target(self, position: LocalPosition, winner: int | None, stance: Stance, effect: int) -> LocalPosition | None:
        """Return the `LocalPosition` after an effect, or None if the constraint or the voting case excludes it."""
        steps = self._steps
        local_state, _, label = steps.effects.values[effect]
        if local_state is None:
            return position
        ghost = position.ghost if label is None else self._epoch.next_ghost(position.ghost, label)
        if ghost is None:
            return None
        if label is not None:
            steps.allow(effect)
        steps.local_states.origin(local_state)  # verifies that the clock reads the same under all permutations
        pid, _ = steps.local_states.values[local_state]
        reading = steps.reading(local_state)
        is_first_winner = reading.leads and not position.has_winner
        if (is_first_winner and pid != winner) or not permits_vote(winner, stance, reading):
            return None
        return self._positions(ghost, self._key_after(position.key, local_state), position.has_winner or reading.leads)


def _require_small(size: int) -> None:
    if size > MAX_SET_SIZE:
        raise OverflowError(f"a process has more than {MAX_SET_SIZE:,} states or messages")
