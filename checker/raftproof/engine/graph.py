"""All states and transitions of a small system as a graph.

The system is explored twice. The BFS comes first: it is fast, so a system with too many states is refused
early. Then a search in plain Python builds the graph, and the two must agree on its size. A model of
`shared_variables` is explored only in plain Python, because it may have several initial states, and has no symmetry.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import count
from typing import TYPE_CHECKING, Any

from raftproof.budget import SearchLimits, SearchProgress
from raftproof.engine.monitor import StateEvaluator
from raftproof.engine.protocol import SearchOptions
from raftproof.engine.result import GlobalState
from raftproof.engine.semantics import Semantics
from raftproof.engine.symmetry import Symmetry
from raftproof.errors import UsageError
from raftproof.model import DEFER, Deferral, Process, Property, PropertyKind, Step, System
from raftproof.model.actions import variables_of
from raftproof.model.properties import RAISED

if TYPE_CHECKING:
    import networkx as nx

    from raftproof.engine.bfs.search import BfsSearch


class TooManyStatesError(UsageError):
    """The state graph would exceed `max_states`. The `states` attribute is the number of states found so far."""

    def __init__(self, states: int, most: int) -> None:
        super().__init__(
            f"the graph exceeds the limit of {most:,} states ({states:,} found so far): allow more with max_states"
        )
        self.states = states


def state_graph(
    system: System,
    properties: Sequence[Property] = (),
    *,
    symmetry: bool = True,
    max_states: int | None = 10_000,
    progress: Callable[[SearchProgress], None] | None = None,
) -> "nx.MultiDiGraph[int]":
    """Return all reachable states of a system and all transitions between them.

    Each node of the graph stands for a state. Nodes are numbered from 0 in breadth-first order, so the initial states
    come first. Each node has these attributes:

    - `state`: a GlobalState.
    - `depth`: the number of steps from the nearest initial state.
    - `initial`: whether the state is an initial state.
    - `cut_off`: whether the search went no further because the state is out of bounds. You set these bounds with
      `shared_variables(constraint=...)`.
    - `violates`: the names of the invariants that the state violates. If a step from this state raises an exception,
      the state also violates the built-in property "No Exception". Violations do not stop the search.

    Each edge stands for a transition. Its `event` attribute says what happened, such as the delivery of a message. Each
    edge has a unique number, starting from 0, which is its networkx key. Events that change nothing or raise an
    exception have no edge.

    With symmetry reduction, states that differ only in process names share one node. The node stores whichever state
    was found first. So if you replay an edge's event, you may get the target node's state with its processes renamed.

    The graph itself has the attributes `symmetry` (whether symmetry reduction was used), `all_states` (the number of
    states before that reduction) and `network` (the kind of network, as a string).

    Args:
        system: The model.
        properties: The invariants (see `always`) to check in each state. Other kinds of property are ignored.
        symmetry: Whether to use symmetry reduction. This has no effect unless the system defines `permute`.
        max_states: The maximum number of states, or None for no limit.
        progress: Called with a `SearchProgress` a few times per second.

    Returns:
        The complete state graph, as a networkx `MultiDiGraph`.

    Raises:
        TooManyStatesError: There are more than `max_states` states.
        ModelError: The system cannot be explored.

    Examples:
        >>> from raftproof import Step, System
        >>> class Switch:
        ...     def initial(self, pid): return False
        ...     def inputs(self, is_on): return ("flip",)
        ...     def step(self, is_on, input): return Step(not is_on)
        >>> list(state_graph(System([Switch()])).edges())
        [(0, 1), (1, 0)]
    """
    if not isinstance(symmetry, bool):
        raise UsageError(f"symmetry must be True or False, not {symmetry!r}")
    import networkx as nx  # slow to import

    invariants = [
        StateEvaluator(each) for each in properties if each.kind is PropertyKind.ALWAYS and each.over != "step"
    ]
    graph: nx.MultiDiGraph[int] = nx.MultiDiGraph(symmetry=False, all_states=0, network=system.network.value)
    if variables_of(system):
        _fill(graph, Semantics(system), Symmetry(system, False), invariants, max_states)
        graph.graph["all_states"] = len(graph)
        return graph
    search = _explored(system, symmetry, max_states, progress)
    graph.graph.update(symmetry=search.symmetry.is_used, all_states=search.all_states)
    _fill(graph, Semantics(system), search.symmetry, invariants)
    if (graph.number_of_nodes(), graph.number_of_edges()) != (search.states, search.transitions):
        search.symmetry.refuse("a state has more transitions than its permutations")
    return graph


def _explored(
    system: System, symmetry: bool, max_states: int | None, progress: Callable[[SearchProgress], None] | None
) -> "BfsSearch":
    from raftproof.engine.bfs.search import BfsSearch  # slow to import

    search = BfsSearch(
        without_raising(system), (), SearchOptions(SearchLimits(max_states=max_states), progress, symmetry)
    )
    search.run()
    if max_states is not None and search.states > max_states:
        raise TooManyStatesError(search.states, max_states)
    return search


def without_raising(system: System) -> System:
    wrapped = {id(process): NonRaisingProcess(process) for process in system.processes}
    return replace(system, processes=[wrapped[id(process)] for process in system.processes])


class NonRaisingProcess:
    """A process without the steps that raise, as these would end the search early."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self.initial = process.initial
        self.inputs = process.inputs

    def step(self, state: Any, input: Any) -> Step | Deferral | None:
        try:
            return self._process.step(state, input)
        except MemoryError:
            raise
        except Exception:
            return DEFER


def _fill(
    graph: "nx.MultiDiGraph[int]",
    semantics: Semantics,
    symmetry: Symmetry,
    invariants: Sequence[StateEvaluator],
    max_states: int | None = None,
) -> None:
    states: list[GlobalState] = []
    numbers: dict[GlobalState, int] = {}
    edges = count()
    variables = variables_of(semantics.system)

    def number(state: GlobalState, depth: int) -> int:
        """Return the number of a state, which it shares with its permutations; add a node if it is new."""
        if state not in numbers:
            alike = (symmetry.state(state, names) for names in symmetry.permutations)
            numbers[state] = next((numbers[other] for other in alike if other in numbers), len(states))
            if numbers[state] == len(states):
                if max_states is not None and len(states) >= max_states:
                    raise TooManyStatesError(len(states) + 1, max_states)
                graph.add_node(
                    len(states),
                    state=state,
                    depth=depth,
                    initial=depth == 0,
                    cut_off=variables is not None and variables.is_cut_off(state.processes[0]),
                    violates=_violated(invariants, symmetry, state),
                )
                states.append(state)
        return numbers[state]

    for state in semantics.initial_states():
        number(state, 0)
    for source, state in enumerate(states):  # the list grows during the loop
        node = graph.nodes[source]
        for successor in semantics.successors(state):
            after = successor.state
            if after is None and RAISED not in node["violates"]:
                node["violates"] = (*node["violates"], RAISED)
            if after is not None and after != state:
                graph.add_edge(source, number(after, node["depth"] + 1), key=next(edges), event=successor.event)


def _violated(invariants: Sequence[StateEvaluator], symmetry: Symmetry, state: GlobalState) -> tuple[str, ...]:
    orbit = [symmetry.state(state, names) for names in symmetry.permutations]
    return tuple(each.property.name for each in invariants if not all(map(each.is_true_everywhere, orbit)))
