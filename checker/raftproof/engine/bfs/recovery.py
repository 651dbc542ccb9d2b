"""Checks that a goal is reachable from every state (AG EF) by searching backwards from it."""

from typing import NamedTuple

import numpy as np

from raftproof.engine.bfs.kernels import mark_backwards
from raftproof.engine.bfs.search import SHARDS, ExactSearch, Found, batches
from raftproof.engine.counterexamples import counterexample, trapped
from raftproof.engine.monitor import Evaluator
from raftproof.engine.result import GlobalState
from raftproof.engine.tables.columns import Array
from raftproof.errors import ModelError
from raftproof.model import Network

BYTES_WHILE_SORTED = 24
"""Bytes per transition while sorting: source and target, both twice, and the order."""


class Incoming(NamedTuple):
    """Transitions by target: `sources[starts[s] : starts[s + 1]]` are the predecessors of s."""

    starts: Array
    sources: Array


class CompleteSearch(ExactSearch):
    """An exact search that also decides `recoverable` once it has visited everything."""

    def _search(self) -> None:
        super()._search()
        check_recoverable(self)


def check_recoverable(search: ExactSearch) -> None:
    """Look for a state that cannot reach a goal; record it as the search's counterexample."""
    if not search.visited_all or not search.monitor.recoverable:
        return
    network = search.semantics.system.network
    loses_all = network is Network.DUPLICATING
    future = search.after_loss() if loses_all else search
    incoming = incoming_transitions(future) if future.limit is None else None
    if incoming is None:
        search.limit = future.limit
        return
    for evaluator in search.monitor.recoverable:
        has = np.array([has_goal(search, evaluator, row) for row in search.combinations.rows], np.bool_)
        marked = of_states(future, has)
        mark_backwards(incoming.starts, incoming.sources, marked, np.empty(len(marked), np.int64))
        trap = nearest(search, of_states(search, recovers(future, marked)) if loses_all else marked)
        if trap is not None:
            found = counterexample(search.semantics, evaluator.property.name, search.path_to(*trap)[0])
            search.counterexample = trapped(found, network, bool(has.any()))
            return


def of_states(search: ExactSearch, of_combinations: Array) -> Array:
    """Return the flag of each state's combination, for all states, shard by shard."""
    return np.concatenate([of_combinations[shard.combination_numbers()] for shard in search.shards])


def recovers(future: ExactSearch, marked: Array) -> Array:
    """Return for each combination whether its state without messages is marked."""
    result = np.zeros(len(future.combinations), np.bool_)
    for shard, count in zip(future.shards, future.levels[1], strict=True):
        result[shard.combination_numbers()[:count]] = marked[:count]
        marked = marked[shard.states :]
    return result


def incoming_transitions(search: ExactSearch) -> Incoming | None:
    """Return all transitions by target, with states numbered by shard; None at a limit."""
    search.budget.afford(BYTES_WHILE_SORTED * search.transitions)
    counts = [shard.states for shard in search.shards]
    offsets = np.concatenate([[0], np.cumsum(counts)])
    sources, targets = [np.empty(0, np.int32)], [np.empty(0, np.int32)]
    indexes = [shard.index() for shard in search.shards]
    for batch in batches([0] * SHARDS, counts):
        for chunk, output in zip(batch, search.expand(batch), strict=True):
            for own, shard in enumerate(search.shards):
                chosen = output.order[output.starts[own] : output.starts[own + 1]]
                found = shard.find(output.rows[chosen], indexes[own])
                sources.append((chunk.states[output.sources[chosen]] + offsets[chunk.shard]).astype(np.int32))
                targets.append((found + offsets[own]).astype(np.int32))
        search.limit = search.budget.limit_reached(search.states, search.transitions, search.depth, 0)
        if search.limit is not None:
            return None
    target = np.concatenate(targets)
    order = np.argsort(target, kind="stable")
    starts = np.searchsorted(target[order], np.arange(offsets[-1] + 1))
    return Incoming(starts, np.concatenate(sources)[order])


def has_goal(search: ExactSearch, evaluator: Evaluator, combination: Array) -> bool:
    """Return whether the goal is true. Raises ModelError if renamed processes change the answer."""
    processes, ghost = search.tables.combination(combination)
    state, symmetry = GlobalState(processes, frozenset(), ghost), search.symmetry
    values = {evaluator.is_true_somewhere(symmetry.state(state, names)) for names in symmetry.permutations}
    if len(values) > 1:
        raise ModelError(
            f"the goal of {evaluator.property.name!r} tells the processes apart, but permute declares them "
            "interchangeable: explore with symmetry=False"
        )
    return values.pop()


def nearest(search: ExactSearch, marked: Array) -> tuple[Found, int] | None:
    """Return the unmarked state of the lowest level, and that level, None if all are marked."""
    best: tuple[Found, int] | None = None
    for number, shard in enumerate(search.shards):
        # A shard numbers its states level by level, so its first unmarked state is one of its nearest.
        own, marked = marked[: shard.states], marked[shard.states :]
        if not own.all():
            first = int(np.argmin(own))
            level = next(level for level, ends in enumerate(search.levels[1:]) if first < ends[number])
            if best is None or level < best[1]:
                best = Found(number, first), level
    return best
