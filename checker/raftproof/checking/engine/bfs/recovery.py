"""Decides `recoverable` properties: from every state, a goal is still reachable (AG EF in CTL).

After a complete BFS, this module marks the states that satisfy the goal, and then all their ancestors. A state that
stays unmarked is a *trap*. The counterexample is a shortest path to a trap.

The search stores no transitions, so they are computed again here. Arrays over all states list the states of shard 0
first, then those of shard 1, and so on.

A duplicating network never removes a message: in the search, a lost message is one that is not delivered yet. But the
goal must be reachable even if the messages are really gone. For such a network, the marking runs on a second search,
which starts from every vector with an empty network (`BfsSearch.after_loss`).
"""

from typing import NamedTuple

import numpy as np

from raftproof.checking.engine.bfs.kernels import mark_backwards
from raftproof.checking.engine.bfs.search import SHARDS, BfsSearch, StateId, batches
from raftproof.checking.engine.counterexamples import counterexample, trapped
from raftproof.checking.engine.monitor import StateEvaluator
from raftproof.checking.engine.result import GlobalState
from raftproof.checking.engine.tables.columns import Array
from raftproof.common.errors import ModelError
from raftproof.model import Network

BYTES_WHILE_SORTED = 24
"""The bytes needed per transition while sorting: two copies of its source and target, and its sort index."""


class Predecessors(NamedTuple):
    """All transitions, sorted by their target."""

    starts: Array
    """[state] -> where its predecessors start in `sources`. One more item marks the end."""
    sources: Array
    """int32[transition] -> state."""


class Trap(NamedTuple):
    """A state from which the goal is not reachable."""

    state: StateId
    depth: int


class CompleteSearch(BfsSearch):
    """A BFS that also decides `recoverable` once it has visited everything."""

    def _search(self) -> None:
        super()._search()
        if self.visited_all and self.monitor.recoverable:
            check_recoverable(self)


def check_recoverable(search: BfsSearch) -> None:
    """Look for a trap, and record the path to it as the search's counterexample."""
    network = search.semantics.system.network
    loses_all = network is Network.DUPLICATING
    future = search.after_loss() if loses_all else search
    predecessors = find_predecessors(future) if future.limit is None else None
    if predecessors is None:
        search.limit = future.limit
        return
    for evaluator in search.monitor.recoverable:
        is_goal = np.array([has_goal(search, evaluator, row) for row in search.vectors.rows], np.bool_)
        can_recover = by_state(future, is_goal)
        mark_backwards(predecessors.starts, predecessors.sources, can_recover, np.empty(len(can_recover), np.int64))
        if loses_all:
            can_recover = by_state(search, by_initial_vector(future, can_recover))
        trap = nearest_trap(search, can_recover)
        if trap is not None:
            events, _ = search.path_to(trap.state, trap.depth)
            found = counterexample(search.semantics, evaluator.property.name, events)
            search.counterexample = trapped(found, network, bool(is_goal.any()))
            return


def by_state(search: BfsSearch, flags: Array) -> Array:
    """Given a flag for each vector, return one for each state."""
    return np.concatenate([flags[shard.vector_numbers()] for shard in search.shards])


def by_initial_vector(future: BfsSearch, flags: Array) -> Array:
    """Convert one flag per state of the search `future` into one flag per vector.

    Each vector gets the flag of the initial state that consists of this vector and an empty network.
    """
    result = np.zeros(len(future.vectors), np.bool_)
    for shard, offset, initial_count in zip(future.shards, shard_offsets(future)[:-1], future.levels[1], strict=True):
        result[shard.vector_numbers()[:initial_count]] = flags[offset : offset + initial_count]
    return result


def shard_offsets(search: BfsSearch) -> Array:
    """Return where each shard starts in an array over all states. One more item marks the end."""
    return np.cumsum([0, *(shard.states for shard in search.shards)])


def find_predecessors(search: BfsSearch) -> Predecessors | None:
    """Expand all states again, and return the transitions. At a limit, set `search.limit` and return None."""
    search.budget.afford(BYTES_WHILE_SORTED * search.transitions)
    offsets = shard_offsets(search)
    indexes = [shard.index() for shard in search.shards]
    sources = [np.empty(0, np.int32)]
    targets = [np.empty(0, np.int32)]
    for batch in batches([0] * SHARDS, [shard.states for shard in search.shards]):
        for chunk, output in zip(batch, search.expand(batch), strict=True):
            for number, shard in enumerate(search.shards):
                successors = output.by_shard[output.shard_starts[number] : output.shard_starts[number + 1]]
                source_states = chunk.states[output.sources[successors]]
                target_states = shard.find(output.rows[successors], indexes[number])
                sources.append((source_states + offsets[chunk.shard]).astype(np.int32))
                targets.append((target_states + offsets[number]).astype(np.int32))
        search.limit = search.budget.limit_reached(search.states, search.transitions, search.depth, 0)
        if search.limit is not None:
            return None
    all_targets = np.concatenate(targets)
    order = np.argsort(all_targets, kind="stable")
    starts = np.searchsorted(all_targets[order], np.arange(offsets[-1] + 1))
    return Predecessors(starts, np.concatenate(sources)[order])


def has_goal(search: BfsSearch, evaluator: StateEvaluator, vector: Array) -> bool:
    """Return whether the goal is true in a vector. Raises ModelError if renaming the processes changes the answer."""
    processes, ghost = search.tables.vector(vector)
    state = GlobalState(processes, frozenset(), ghost)
    symmetry = search.symmetry
    values = {evaluator.is_true_somewhere(symmetry.state(state, permutation)) for permutation in symmetry.permutations}
    if len(values) > 1:
        raise ModelError(
            f"the goal of {evaluator.property.name!r} tells the processes apart, but permute declares them "
            "interchangeable: explore with symmetry=False"
        )
    return values.pop()


def nearest_trap(search: BfsSearch, can_recover: Array) -> Trap | None:
    """Return a trap of the lowest depth, None if every state can recover."""
    offsets = shard_offsets(search)
    traps = []
    for shard in range(SHARDS):
        flags = can_recover[offsets[shard] : offsets[shard + 1]]
        if not flags.all():
            # A shard numbers its states level by level, so its first trap is one of its nearest.
            first = int(np.argmin(flags))
            depth = next(depth for depth, stops in enumerate(search.levels[1:]) if first < stops[shard])
            traps.append(Trap(StateId(shard, first), depth))
    return min(traps, key=lambda trap: trap.depth, default=None)
