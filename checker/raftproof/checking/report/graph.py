"""`state_graph`: all states and transitions of a small system, as a networkx graph."""

from collections.abc import Callable, Collection, Sequence
from typing import TYPE_CHECKING, Any

import networkx as nx

from raftproof.checking.engine import Event, GlobalState
from raftproof.checking.engine.graph import GraphSearch
from raftproof.checking.raft import Bounds, RaftLabels, raft_system
from raftproof.checking.raft.process import RaftProcess
from raftproof.checking.report.labels import Labels, PlainLabels, event_text, labels_for, messages_in_flight
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.resource_limits import SearchProgress
from raftproof.common.wording import printable
from raftproof.model import Property, System
from raftproof.model.actions import variables_of

if TYPE_CHECKING:
    NumberedGraph = nx.MultiDiGraph[int]
else:
    NumberedGraph = nx.MultiDiGraph  # only the type stubs of networkx are generic


class StateGraph(NumberedGraph):
    """A networkx `MultiDiGraph` of states and transitions. `state_graph` describes its nodes and edges.

    Their attributes are only strings, numbers and truth values, so that `nx.write_graphml` can write them. The Python
    objects are kept beside the graph, and a copy or a subgraph that networkx makes does not have them.
    """

    states: Sequence[GlobalState] = ()
    """The state of each node: `graph.states[node].processes` are the states of its processes."""

    events: Sequence[Event] = ()
    """The event of each edge, indexed by the key of the edge."""

    labels: Labels = PlainLabels()
    """The labels that have turned the states and events into text."""


@checks_arguments
def state_graph(
    system: System | Bounds,
    properties: Collection[Property] = (),
    *,
    symmetry: bool = True,
    max_states: int | None = 10_000,
    labels: Labels | None = None,
    progress: Callable[[SearchProgress], None] | None = None,
) -> StateGraph:
    """Return all reachable states of a system and all transitions between them.

    Each node of the graph stands for a state. Nodes are numbered from 0 in breadth-first order, so the initial states
    come first. `graph.states[node]` is the state as a Python object. Each node has these attributes:

    - `process_0`, `process_1` and so on: the state of each process, as text.
    - `network`: the messages in flight, as text.
    - `ghost`: the history variables, as text. Present only if the system has an action constraint.
    - `depth`: the number of steps from the nearest initial state.
    - `initial`: whether the state is an initial state.
    - `violating`: whether the state violates an invariant. If a step from this state raises an exception, the state
      violates the built-in property "No Exception". Violations do not stop the search.
    - `violates`: the names of those properties, separated by semicolons. Present only if `violating` is true.
    - `cut_off`: present only if the search went no further because the state is out of bounds. You set these bounds
      with `shared_variables(constraint=...)`.

    Each edge stands for a transition. Its networkx key is a unique number, starting from 0, and `graph.events[key]` is
    its event as a Python object. Its attributes are `event` (what happened, as text), `pid` (the process that the event
    affects) and `lost` (whether the event is the loss of a message). Events that change nothing or raise an exception
    have no edge.

    With symmetry reduction, states that differ only in process names share one node. The node stores whichever state
    was found first. So if you replay an edge's event, you may get the target node's state with its processes renamed.

    The graph itself has the attributes `symmetry` (whether symmetry reduction was used), `all_states` (the number of
    states before that reduction) and `network` (the kind of network, as a string).

    Args:
        system: The model, or the `Bounds` of a Raft cluster. For other rules, pass `raft_system(bounds, rules)`.
        properties: The invariants (see `always`) to check in each state. Other kinds of property are ignored.
        symmetry: Whether to use symmetry reduction. This has no effect unless the system defines `permute`.
        max_states: The maximum number of states, or None for no limit.
        labels: How to turn states, messages and events into text; see `describe`.
        progress: Called with a `SearchProgress` a few times per second.

    Returns:
        The complete state graph. You can pass it to any function of networkx, including `nx.write_graphml`.

    Raises:
        TooManyStatesError: There are more than `max_states` states.
        ModelError: The system cannot be explored.

    Examples:
        >>> graph = state_graph(Bounds(servers=2, terms=1, writes=0))
        >>> graph.number_of_nodes(), graph.edges[0, 1, 0]["event"]
        (8, 's0 has an election timeout')
        >>> [node.server.current_term for node in graph.states[1].processes]
        [1, 0]
    """
    if isinstance(system, Bounds):
        system = raft_system(system)
    if labels is None:
        labels = RaftLabels() if isinstance(system.processes[0], RaftProcess) else labels_for(system)
    search = GraphSearch(system, tuple(properties), symmetry, max_states, progress)
    search.run()

    graph = StateGraph(symmetry=search.symmetry.is_used, all_states=search.all_states, network=system.network.value)
    graph.states = search.states
    graph.events = [transition.event for transition in search.transitions]
    graph.labels = labels
    for node, (state, depth, violated) in enumerate(zip(search.states, search.depths, search.violations, strict=True)):
        graph.add_node(node, **node_attributes(system, state, depth, violated, labels))
    for key, (source, target, event) in enumerate(search.transitions):
        text = printable(event_text(labels, event))
        graph.add_edge(source, target, key=key, event=text, pid=event.pid, lost=event.lost)
    return graph


def node_attributes(
    system: System, state: GlobalState, depth: int, violated: Sequence[str], labels: Labels
) -> dict[str, Any]:
    attributes: dict[str, Any] = {
        f"process_{pid}": printable(labels.state(local)) for pid, local in enumerate(state.processes)
    }
    attributes["network"] = "; ".join(messages_in_flight(system.network, state, labels)) or "nothing"
    if state.ghost is not None:
        attributes["ghost"] = printable(labels.value(state.ghost))
    if violated:
        attributes["violates"] = printable("; ".join(violated))
    attributes.update(depth=depth, initial=depth == 0, violating=bool(violated))
    variables = variables_of(system)
    if variables is not None and variables.is_cut_off(state.processes[0]):
        attributes["cut_off"] = True
    return attributes
