"""The exact vectors of a system on a duplicating network, against which the tests compare abstraction mode."""

from collections import defaultdict, deque
from typing import Any

from raftproof import System
from raftproof.checking.engine import GlobalState
from raftproof.checking.engine.abstraction.search import AbstractionSearch
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.symmetry import Symmetry

Vector = tuple[tuple[Any, ...], Any]
"""The states of the processes, and the ghost."""


def reachable_vectors(system: System) -> set[Vector]:
    """Search breadth first, but skip a state if one with the same vector and at least its messages is known."""
    semantics = Semantics(system)
    networks: dict[Vector, list[Any]] = defaultdict(list)
    queue = deque([semantics.initial()])
    while queue:
        state = queue.popleft()
        known = networks[state.processes, state.ghost]
        if not any(state.network <= network for network in known):
            known.append(state.network)
            successors = [successor.state for successor in semantics.successors(state) if successor.state]
            sending = [after for after in successors if after.vector == state.vector and after != state]
            if sending:  # such a successor can do everything that this state can
                queue.appendleft(sending[0])
            else:
                queue += successors
    return set(networks)


def abstract_vectors(system: System, properties: Any = (), **options: Any) -> set[Vector]:
    """Return the vectors in all abstract states, with their permutations."""
    search = AbstractionSearch(system, properties, SearchOptions(**options))
    search.run()
    assert search.visited_all
    group: Symmetry = search.symmetry
    states = (GlobalState(processes, frozenset(), ghost) for processes, ghost in set(search.configurations()))
    images = (group.state(state, names) for state in states for names in group.permutations)
    return {(image.processes, image.ghost) for image in images}
