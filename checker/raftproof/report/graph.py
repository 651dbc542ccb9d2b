"""Exports state graphs as GraphML, with all attributes, and as DOT for Graphviz."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from raftproof.engine import Event, GlobalState
from raftproof.model import Network
from raftproof.report.labels import ActionLabels, Labels, event_text, fields_of
from raftproof.wording import counted, printable

if TYPE_CHECKING:
    import networkx as nx

VIOLATING = 'style="filled", fillcolor="#f4b6b6"'
INITIAL = "peripheries=2"
CUT_OFF = 'fontcolor="gray35", color="gray35"'


def labelled_graph(graph: "nx.MultiDiGraph[int]", labels: Labels) -> "nx.MultiDiGraph[int]":
    """Return a copy of a graph from `raftproof.engine.state_graph`, with its attributes converted to plain values.

    Each edge has the attributes `event` (a description of the event), `pid` (the process that the event affects) and
    `lost` (whether the event is the loss of a message). Each node has these attributes:

    - `process_0`, `process_1` and so on: the state of each process.
    - `network`: the messages in flight.
    - `depth` and `initial`: the same as in `state_graph`.
    - `violating`: whether the state violates a property.
    - `violates`: the violated properties. Present only if `violating` is true.
    - `ghost`: the history variables. Present only if the system has an action constraint.
    - `cut_off`: marks a state that violates the state constraint. Other nodes do not have this attribute.
    """
    import networkx as nx  # slow to import

    plain: nx.MultiDiGraph[int] = nx.MultiDiGraph(**graph.graph)
    for node, known in graph.nodes(data=True):
        state: GlobalState = known["state"]
        texts = {f"process_{pid}": printable(labels.state(local)) for pid, local in enumerate(state.processes)}
        texts["network"] = "; ".join(messages_in_flight(graph, state, labels)) or "nothing"
        if state.ghost is not None:
            texts["ghost"] = printable(labels.value(state.ghost))
        if known["violates"]:
            texts["violates"] = printable("; ".join(known["violates"]))
        is_violating = bool(known["violates"])
        plain.add_node(node, **texts, depth=known["depth"], initial=known["initial"], violating=is_violating)
        if known["cut_off"]:
            plain.nodes[node]["cut_off"] = True
    event: Event
    for source, target, number, event in graph.edges(keys=True, data="event"):
        text = printable(event_text(labels, event))
        plain.add_edge(source, target, key=number, event=text, pid=event.pid, lost=event.lost)
    return plain


def messages_in_flight(graph: "nx.MultiDiGraph[int]", state: GlobalState, labels: Labels) -> list[str]:
    """Return the messages in flight as texts, one per message or per queue."""
    network = Network(graph.graph["network"])
    texts = []
    for item in state.network:
        if network is Network.DUPLICATING:
            to, sender, message = item
            shown = labels.value(message)
        elif network is Network.UNORDERED:
            (to, sender, message), many = item
            shown = labels.value(message) + (f" ({many} times)" if many > 1 else "")
        else:
            (to, sender), messages = item
            shown = ", then ".join(map(labels.value, messages))
        texts.append(printable(f"{labels.process(sender)} → {labels.process(to)}: {shown}"))
    return sorted(texts)


def graphml(graph: "nx.MultiDiGraph[int]", labels: Labels) -> str:
    """Return a state graph as GraphML text. Nodes and edges have the attributes that `labelled_graph` gives them."""
    import networkx as nx  # slow to import

    lines = nx.generate_graphml(labelled_graph(graph, labels))
    return "\n".join(['<?xml version="1.0" encoding="utf-8"?>', *lines]) + "\n"


def dot(graph: "nx.MultiDiGraph[int]", labels: Labels) -> str:
    """Return a state graph as DOT source for Graphviz.

    Each state is drawn as a numbered box, which shows the state of each process, the messages in flight and the history
    variables. For a `shared_variables` model, the box shows the values of the shared variables instead.

    Initial states have a double border. A state that violates a property is red, and is labelled with the property's
    name. A state that violates the state constraint is grey.
    """
    return "\n".join(["digraph states {", *(f"  {line};" for line in _statements(graph, labels)), "}"]) + "\n"


def _statements(graph: "nx.MultiDiGraph[int]", labels: Labels) -> Iterator[str]:
    once = " (up to symmetry)" if graph.graph["symmetry"] else ""
    size = f"{counted(len(graph), 'state')}{once}, {counted(graph.number_of_edges(), 'transition')}"
    yield f"graph [label={quoted([size])}]"
    yield "node [shape=box]"
    for node, known in graph.nodes(data=True):
        attributes = [f"label={quoted(_lines(graph, node, labels), left=True)}"]
        if known["initial"]:
            attributes.append(INITIAL)
        if known["cut_off"]:
            attributes.append(CUT_OFF)
        if known["violates"]:
            attributes.append(VIOLATING)
        yield f"{node} [{', '.join(attributes)}]"
    event: Event
    for source, target, event in graph.edges(data="event"):
        yield f"{source} -> {target} [label={quoted([event_text(labels, event)])}]"


def _lines(graph: "nx.MultiDiGraph[int]", node: int, labels: Labels) -> Iterator[str]:
    known = graph.nodes[node]
    state: GlobalState = known["state"]
    yield f"{node}" + (f" violates {'; '.join(known['violates'])}" if known["violates"] else "")
    if known["cut_off"]:
        yield "cut off by the constraint"
    if isinstance(labels, ActionLabels):
        variables = fields_of(state.processes[0]) or {"state": state.processes[0]}
        yield from (f"{name} = {labels.value(value)}" for name, value in variables.items())
    else:
        yield from (f"{labels.process(pid)}: {labels.state(local)}" for pid, local in enumerate(state.processes))
    yield from messages_in_flight(graph, state, labels)
    if state.ghost is not None:
        yield labels.value(state.ghost)


def quoted(lines: Iterable[str], left: bool = False) -> str:
    """Return lines as one DOT string, escaping backslashes and XML entities."""
    escaped = (printable(line).replace("&", "&amp;").replace("\\", "\\\\").replace('"', '\\"') for line in lines)
    return '"' + "".join(f"{line}\\l" if left else line for line in escaped) + '"'
