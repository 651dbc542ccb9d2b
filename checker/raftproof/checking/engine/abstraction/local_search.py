"""The steps of one process within one abstract state.

A process sees only its own nodes, its inbox and the ghost. So `LocalSearch.exits` does not depend on the other
processes, and its result can be reused for all abstract states with the same nodes, inbox and ghost.
"""

from collections import defaultdict
from collections.abc import Callable, Collection
from functools import cache
from typing import NamedTuple

from raftproof.checking.engine.abstraction.epochs import EpochSteps
from raftproof.checking.engine.abstraction.numbering import bits_of
from raftproof.checking.engine.abstraction.voting import Stance, permits_vote

NodeSet = frozenset[int]

MAX_SET_SIZE = 200_000
"""The search gives up at a larger set of nodes or messages: even a finite model may have endless unreachable states."""


class LocalPosition(NamedTuple):
    """The parts of an abstract state's name that the steps of one process can change."""

    ghost: int
    key: int
    has_winner: bool


class Exit(NamedTuple):
    """The combined result of all steps of a process that lead to one position: the new nodes and the sent messages."""

    position: LocalPosition
    nodes: NodeSet
    sent: int


class NodeEffects:
    """The effects found so far for one node. `own` lists the effects that need no message of the current epoch."""

    __slots__ = ("causes", "delivered", "own")

    def __init__(self, own: list[int]) -> None:
        self.own = own
        self.delivered = 0  # the mask of the messages that the node has been given
        self.causes: dict[int, int] = {}  # for each effect, the mask of the messages that cause it


class LocalSearch:
    """Explores the steps of one process at a time within an epoch.

    `key_after(key, node)` returns the abstraction key that a process has after it enters `node`.
    """

    def __init__(self, current: EpochSteps, key_after: Callable[[int, int], int]) -> None:
        self._epoch = current
        self._steps = current.steps
        self._key_after = key_after
        self._effects: dict[int, NodeEffects] = {}
        self._sets: dict[NodeSet, NodeSet] = {}
        self._targets: defaultdict[object, dict[int, LocalPosition | None]] = defaultdict(dict)
        self._positions = cache(LocalPosition)

        # Each of these is a cached form of the method `_compute_...` of the same name.
        self.exits = cache(self._compute_exits)
        self.union = cache(self._compute_union)
        self.permuted = cache(self._compute_permuted)

    def drop_caches(self) -> None:
        for table in (self._effects, self._sets, self._targets):
            table.clear()
        for function in (self.exits, self.union, self.permuted):
            function.cache_clear()

    def shared(self, nodes: Collection[int]) -> NodeSet:
        """Return the same object for equal sets, which saves memory and makes comparisons fast."""
        _require_small(len(nodes))
        frozen = frozenset(nodes)
        return self._sets.setdefault(frozen, frozen)

    def _compute_union(self, one: NodeSet, other: NodeSet) -> NodeSet:
        return self.shared(one | other)

    def _compute_permuted(self, nodes: NodeSet, permutation: int) -> NodeSet:
        """Return the image of a set of nodes. A node of an earlier epoch is replaced by the example of its class."""
        examples = self._epoch.examples
        reduced = {examples.get(node, node) for node in nodes}
        images = (self._steps.nodes.permuted(node, permutation) for node in reduced)
        return self.shared({examples.get(image, image) for image in images})

    def _compute_exits(
        self, position: LocalPosition, winner: int | None, stance: Stance, nodes: NodeSet, inbox: int
    ) -> list[Exit]:
        """Execute every input and inbox message in each node, and group the results by the position that they reach.

        The first `Exit` collects the steps that leave the position unchanged. These steps reach nodes of the same
        abstract state, so the steps of those nodes are executed too.
        """
        _require_small(inbox.bit_count())
        effects = self._steps.effects.values
        targets = self._targets[position, winner, stance]
        staying = set(nodes)
        reached = defaultdict(set, {position: staying})
        sent: defaultdict[LocalPosition, int] = defaultdict(int)
        taken: set[int] = set()
        frontier = list(nodes)
        depth = 0
        while frontier:
            depth += 1
            self._steps.require_short(depth)
            _require_small(len(staying))
            possible = self._possible_effects(frontier, inbox) - taken
            taken |= possible
            frontier = []
            for effect in sorted(possible):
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
        return [Exit(target, self.shared(there), sent[target]) for target, there in reached.items()]

    def _possible_effects(self, nodes: list[int], inbox: int) -> set[int]:
        possible: set[int] = set()
        for node in nodes:
            known = self._effects.get(node)
            if known is None:
                known = self._effects[node] = NodeEffects(self._epoch.own_effects(node))
            causes = known.causes
            delivered = known.delivered | inbox
            if delivered != known.delivered:
                for event in bits_of(delivered ^ known.delivered):
                    for effect in self._epoch.delivery_effects(node, event):
                        causes[effect] = causes.get(effect, 0) | 1 << event
                known.delivered = delivered
            possible.update(known.own, [effect for effect, messages in causes.items() if messages & inbox])
        return possible

    def _target(self, position: LocalPosition, winner: int | None, stance: Stance, effect: int) -> LocalPosition | None:
        """Return the position after an effect, or None if the constraint or the voting case excludes the effect."""
        steps = self._steps
        node, _, label = steps.effects.values[effect]
        if node is None:
            return position
        ghost = position.ghost if label is None else self._epoch.next_ghost(position.ghost, label)
        if ghost is None:
            return None
        if label is not None:
            steps.allow(effect)
        steps.nodes.origin(node)  # verifies that the clock reads the same under all permutations
        pid, _ = steps.nodes.values[node]
        reading = steps.reading(node)
        is_first_winner = reading.leads and not position.has_winner
        if (is_first_winner and pid != winner) or not permits_vote(winner, stance, reading):
            return None
        return self._positions(ghost, self._key_after(position.key, node), position.has_winner or reading.leads)


def _require_small(size: int) -> None:
    if size > MAX_SET_SIZE:
        raise OverflowError(f"a process has more than {MAX_SET_SIZE:,} states or messages")
