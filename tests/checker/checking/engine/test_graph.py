"""State graphs: complete, and in formats that other programs read."""

import html
import os
import re
import subprocess
import sys
import warnings
from collections import Counter
from collections.abc import Iterator
from itertools import permutations
from pathlib import Path
from typing import Any

import networkx as nx
import pydot
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftimpl.core.types import DurableState, ServerState
from raftproof import (
    Deliver,
    Network,
    Property,
    Send,
    Step,
    System,
    TooManyStatesError,
    always,
    always_step,
    check,
    sometimes,
    state_graph,
)
from raftproof.checking.engine import GlobalState
from raftproof.checking.engine.property_monitor import ARGUMENTS
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft import Bounds, raft_properties, raft_system
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.process import ModelNode
from raftproof.checking.report import PlainLabels, dot, graphml
from raftproof.checking.report.labels import messages_in_flight
from raftproof.common.errors import ModelError, UsageError
from raftproof.model import PropertyKind
from tests.support.models import tables
from tests.support.models.token_ring import PROPERTIES, token_ring
from tests.support.sizes import sized

LIMIT = 500

networks = st.sampled_from(Network)


def graph_within_limit(system: System, properties: list[Property], symmetry: bool) -> Any:
    try:
        return state_graph(system, properties, symmetry=symmetry, max_states=LIMIT)
    except TooManyStatesError:
        return None


@pytest.mark.slow
@settings(max_examples=sized(10, 200))
@given(networks.flatmap(tables.systems), tables.properties(), st.booleans())
def test_as_many_nodes_and_edges_as_the_explorer_counts(
    system: System, properties: list[Property], symmetry: bool
) -> None:
    result = check(system, [], mode="bfs", symmetry=symmetry, max_states=LIMIT)
    graph = graph_within_limit(system, properties, symmetry)
    assert (graph is None) == (result.limit is not None)
    if graph is None:
        return
    assert (graph.number_of_nodes(), graph.number_of_edges()) == (result.states, result.transitions)
    assert (graph.graph["symmetry"], graph.graph["all_states"]) == (result.symmetry, result.all_states)
    assert list(graph) == list(range(result.states))
    assert sorted(key for *_, key in graph.edges(keys=True)) == list(range(result.transitions))
    depths = dict(graph.nodes(data="depth"))
    assert depths == nx.single_source_shortest_path_length(graph, 0)
    assert list(depths.values()) == sorted(depths.values())
    assert max(depths.values()) == result.depth
    assert [node for node, initial in graph.nodes(data="initial") if initial] == [0]


def obvious_edges(system: System) -> Counter[Any]:
    semantics = Semantics(system)
    found = [semantics.initial()]
    edges = Counter[Any]()
    known = set(found)
    for state in found:
        for event, _, after, _ in semantics.successors(state):
            if after is not None and after != state:
                edges[state, event, after] += 1
                found += [] if after in known else [after]
                known.add(after)
    return edges


@settings(max_examples=sized(10, 100))
@given(networks.flatmap(tables.systems))
def test_without_symmetry_it_is_the_obvious_graph(system: System) -> None:
    graph = graph_within_limit(system, [], symmetry=False)
    if graph is None:
        return
    states = dict(enumerate(graph.states))
    assert len(set(states.values())) == len(states)
    assert states[0] == Semantics(system).initial()
    edges = Counter((states[source], graph.events[key], states[target]) for source, target, key in graph.edges)
    assert edges == obvious_edges(system)


def orbit_of(system: System, state: GlobalState) -> Iterator[GlobalState]:
    """Yield a state of a table system under all names, the own ones first."""
    for names in permutations(range(len(state.processes))):
        processes = {names[local.pid]: tables.permute(local, names) for local in state.processes}  # type: ignore[attr-defined]
        if system.network is Network.DUPLICATING:
            network = frozenset((names[to], names[sender], message) for to, sender, message in state.network)
        elif system.network is Network.UNORDERED:
            network = frozenset(((names[to], names[sender], message), n) for (to, sender, message), n in state.network)
        else:
            network = frozenset(((names[to], names[sender]), messages) for (to, sender), messages in state.network)
        ghost = tables.permute(state.ghost, names)
        yield GlobalState(tuple(processes[pid] for pid in sorted(processes)), network, ghost)


@settings(max_examples=sized(10, 100))
@given(networks.flatmap(tables.systems))
def test_with_symmetry_it_is_the_quotient(system: System) -> None:
    graph = graph_within_limit(system, [], symmetry=True)
    if graph is None:
        return
    semantics = Semantics(system)
    states = dict(enumerate(graph.states))
    orbits = {node: set(orbit_of(system, state)) for node, state in states.items()}
    assert len(set().union(*orbits.values())) == sum(map(len, orbits.values())) == graph.graph["all_states"]
    found = {0}
    for source, target, key in sorted(graph.edges, key=lambda edge: edge[2]):
        event = graph.events[key]
        taken = next(successor for successor in semantics.successors(states[source]) if successor.event == event)
        assert taken.state in orbits[target]
        if target not in found:
            assert taken.state == states[target]
            found.add(target)
    assert found == set(graph)


@settings(max_examples=sized(10, 200))
@given(networks.flatmap(tables.systems), tables.properties(), st.booleans())
def test_violating_states_are_marked(system: System, properties: list[Property], symmetry: bool) -> None:
    graph = graph_within_limit(system, properties, symmetry)
    if graph is None:
        return
    invariants = [checked for checked in properties if checked.kind is PropertyKind.ALWAYS and checked.over != "step"]
    for node, found in enumerate(graph.states):
        alike = list(orbit_of(system, found)) if symmetry else [found]
        assert graph.nodes[node].get("violates", "") == "; ".join(
            checked.name
            for checked in invariants
            if not all(checked.predicate(*arguments) for state in alike for arguments in ARGUMENTS[checked.over](state))
        )


@pytest.mark.parametrize(("symmetry", "violating"), [(True, [1, 2]), (False, [2, 3])])
def test_a_state_is_marked_for_its_permutations_too(symmetry: bool, violating: list[int]) -> None:
    """With symmetry only the first process is seen to move first, and the property is about the last."""
    process = tables.TableProcess({(0, "i0"): tables.Row(1, ())}, 2)
    checked = always("the last never moves", lambda states, ghost: states[-1].at == 0, over="cluster")
    graph = state_graph(System([process] * 2, permute=tables.permute), [checked], symmetry=symmetry)
    assert [node for node, names in graph.nodes(data="violates") if names] == violating


def test_properties_of_other_kinds_mark_nothing() -> None:
    system = token_ring(2, Network.UNORDERED, lossy=False)
    others = [always_step("a", lambda *_: False), sometimes("b", lambda _: False)]
    assert not any(violates for _, violates in state_graph(system, others).nodes(data="violates"))


class Counting:
    """Counts to three in two ways, and cannot count on after one of them."""

    def initial(self, pid: int) -> str:
        return ""

    def inputs(self, state: str) -> tuple[str, ...]:
        return ("a", "b") if len(state) < 3 else ()

    def step(self, state: str, input: Any) -> Step:
        if state == "ab":
            raise ValueError("no more")
        return Step(state + input)


def test_a_step_that_raises_is_no_edge_and_marks_its_state() -> None:
    graph = state_graph(System([Counting()]))
    assert check(System([Counting()]), [], mode="bfs").verdict == "violated"
    texts = {graph.states[node].processes[0]: graph.nodes[node].get("violates") for node in graph}
    assert len(texts) == 1 + 2 + 4 + 6
    assert {text: names for text, names in texts.items() if names} == {"ab": "No Exception"}


@pytest.mark.parametrize("symmetry", [False, True])
def test_too_many_states_are_refused_not_cut_off(symmetry: bool) -> None:
    system = raft_system(Bounds(servers=2, terms=1))
    states = check(system, [], mode="bfs", symmetry=symmetry).states
    assert len(state_graph(system, symmetry=symmetry, max_states=states)) == states
    text = (
        rf"^the graph exceeds the limit of {states - 1} states \({states} found so far\): allow more with max_states$"
    )
    with pytest.raises(TooManyStatesError, match=text) as raised:
        state_graph(system, symmetry=symmetry, max_states=states - 1)
    assert (raised.value.states, isinstance(raised.value, UsageError)) == (states, True)


@pytest.mark.slow
def test_the_limit_can_be_omitted() -> None:
    system = System([Walker(101)] * 2)
    assert len(state_graph(system, max_states=None)) == 101 * 101
    with pytest.raises(TooManyStatesError, match=r"limit of 10,000 states \(10,0.. found so far"):
        state_graph(system)


class Walker:
    def __init__(self, end: int) -> None:
        self.end = end

    def initial(self, pid: int) -> int:
        return 1

    def inputs(self, state: int) -> tuple[str, ...]:
        return ("on",)

    def step(self, state: int, input: Any) -> Step | None:
        return Step(state + 1) if state < self.end else None


def test_a_bad_request_is_a_usage_error() -> None:
    system = System([Walker(2)])
    with pytest.raises(UsageError, match="max_states must be at least 1, not 0"):
        state_graph(system, max_states=0)
    with pytest.raises(UsageError, match="invalid symmetry 'yes': expected True or False"):
        state_graph(system, symmetry="yes")  # type: ignore[arg-type]


class Twice(Walker):
    """One of two processes names its input twice: that is one transition more, and so no symmetry."""

    def initial(self, pid: int) -> Any:
        return (pid, 1)

    def inputs(self, state: Any) -> tuple[str, ...]:
        return ("on", "on") if state[0] == 1 else ("on",)

    def step(self, state: Any, input: Any) -> Step | None:
        return Step((state[0], state[1] + 1)) if state[1] < self.end else None


def test_a_permute_that_is_no_symmetry_is_refused() -> None:
    def permute(value: Any, names: tuple[int, ...]) -> Any:
        return (names[value[0]], value[1]) if isinstance(value, tuple) else value

    system = System([Twice(2)] * 2, permute=permute)
    with pytest.raises(ModelError, match=r"a state has other transitions than its permutations.*symmetry=False"):
        state_graph(system)
    assert state_graph(system, symmetry=False).number_of_edges() == 2 * 3


def test_ctrl_c_gives_no_graph(monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(*_: Any) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(sys.modules["raftproof.common.resource_limits"], "PROGRESS_SECONDS", 0.0)
    with pytest.raises(KeyboardInterrupt):
        state_graph(System([Walker(3)]), progress=interrupt)


# Files


class Nasty:
    """Says what is hard to write down."""

    texts = (
        'say "no"',
        "back\\slash\\n",
        "a\nb\tc\0\x1b",
        "&lt; & <b>",
        "s\u00fc\u00df \u2192 \ud800",
        "\\",
        '"',
        "]]>",
    )

    def initial(self, pid: int) -> str:
        return self.texts[0]

    def inputs(self, state: str) -> tuple[str, ...]:
        return self.texts

    def step(self, state: str, input: Any) -> Step | None:
        return None if isinstance(input, Deliver) else Step(input, (Send(1, self.texts[1]),))


class NastyLabels(PlainLabels):
    def value(self, value: Any) -> str:
        return str(value)


SHOWN = (
    'say "no"',
    "back\\slash\\n",
    "a\\nb\\tc\\x00\\x1b",
    "&lt; & <b>",
    "s\u00fc\u00df \u2192 \\ud800",
    "\\",
    '"',
    "]]>",
)


class Still:
    def initial(self, pid: int) -> str:
        return "still"

    def inputs(self, state: str) -> tuple[str, ...]:
        return ()

    def step(self, state: str, input: Any) -> Step | None:
        return None


def nasty_graph() -> Any:
    invariant = always('not "&"', lambda state: state != "&lt; & <b>")
    return state_graph(System([Nasty(), Still()]), [invariant], labels=NastyLabels())


def drawn(graph: Any) -> Any:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # pydot uses deprecated names of its parser
        (read,) = pydot.graph_from_dot_data(dot(graph))
    return read


def as_shown(label: str) -> list[str]:
    """Return the lines that Graphviz shows for a quoted label."""
    assert (label[0], label[-1]) == ('"', '"')
    shown = re.sub(r"\\(.)", lambda escape: {"l": "\n"}.get(escape[1], escape[1]), label[1:-1])
    return html.unescape(shown).removesuffix("\n").split("\n")


@pytest.mark.slow
def test_dot_is_read_by_another_program() -> None:
    graph = nasty_graph()
    read = drawn(graph)
    nodes = {int(node.get_name()): node for node in read.get_nodes() if node.get_name().isdigit()}
    assert list(nodes) == list(graph)
    shown = [as_shown(nodes[number].get_label()) for number in nodes]
    assert [lines[0].split()[0] for lines in shown] == [str(number) for number in graph]
    assert {lines[1] for lines in shown} == {f"p0: {text}" for text in SHOWN}
    assert {line for lines in shown for line in lines[3:]} == {f"p0 \u2192 p1: {SHOWN[1]}"}
    edges = [(int(e.get_source()), int(e.get_destination()), *as_shown(e.get_label())) for e in read.get_edges()]
    assert Counter(edges) == Counter(
        (source, target, f"p0 {dict(zip(Nasty.texts, SHOWN, strict=True))[graph.events[key].input]}")
        for source, target, key in graph.edges
    )
    assert '\\"' in dot(graph)


@pytest.mark.slow
def test_dot_colours_violating_states_and_marks_the_start() -> None:
    graph = nasty_graph()
    nodes = [node for node in drawn(graph).get_nodes() if node.get_name().isdigit()]
    violating = {number for number, names in graph.nodes(data="violates") if names}
    assert violating
    assert {int(node.get_name()) for node in nodes if node.get("fillcolor")} == violating
    for node in nodes:
        assert (' violates not "&"' in as_shown(node.get_label())[0]) == (int(node.get_name()) in violating)
    assert [node.get_name() for node in nodes if node.get("peripheries") == "2"] == ["0"]


@pytest.mark.slow
@pytest.mark.parametrize("symmetry", [False, True])
def test_the_drawing_says_how_much_it_shows(symmetry: bool) -> None:
    graph = state_graph(raft_system(Bounds(servers=2, terms=1)), symmetry=symmetry)
    (title,) = as_shown(drawn(graph).get_graph_defaults()[0]["label"])
    assert title == ("19 states (up to symmetry), 22 transitions" if symmetry else "36 states, 42 transitions")


@pytest.mark.parametrize("model", ["nasty", "raft"])
def test_graphml_is_read_back(model: str, tmp_path: Path) -> None:
    bounds = Bounds(servers=2, terms=1)
    graph = nasty_graph() if model == "nasty" else state_graph(bounds, raft_properties(bounds))
    nx.write_graphml(graph, tmp_path / "states.graphml")
    for text in (graphml(graph), (tmp_path / "states.graphml").read_text(encoding="utf-8")):
        read = nx.parse_graphml(text, node_type=int, edge_key_type=int, force_multigraph=True)
        assert dict(read.nodes) == dict(graph.nodes)
        assert dict(read.edges) == dict(graph.edges)
        assert {name: read.graph[name] for name in graph.graph} == graph.graph


@pytest.mark.slow
def test_a_graph_needs_no_compiler() -> None:
    program = (
        "import sys; sys.modules['numba'] = None; from raftproof import Bounds, state_graph;"
        "assert len(state_graph(Bounds(servers=2, terms=1, writes=0))) == 8"
    )
    subprocess.run([sys.executable, "-c", program], check=True)


def test_attributes_in_words() -> None:
    system = token_ring(2, Network.FIFO, lossy=True)
    plain = state_graph(system, PROPERTIES)
    assert plain.nodes[0] == {
        "process_0": "Place(pid=0, holds=True)",
        "process_1": "Place(pid=1, holds=False)",
        "network": "nothing",
        "depth": 0,
        "initial": True,
        "violating": False,
    }
    assert plain.nodes[1]["network"] == "p0 \u2192 p1: 'token'"
    assert [known for *_, known in plain.edges(data=True)][:3] == [
        {"event": "p0 pass on", "pid": 0, "lost": False},
        {"event": "p1 receives 'token' from p0", "pid": 1, "lost": False},
        {"event": "p1 never gets 'token' from p0: it is lost", "pid": 1, "lost": True},
    ]


def test_violations_and_the_ghost_are_attributes() -> None:
    bounds = Bounds(servers=2, terms=1)
    properties = [always("a", lambda s: False), always("b", lambda states, ghost: False, over="cluster")]
    first = state_graph(bounds, properties).nodes[0]
    assert (first["violating"], first["violates"], first["ghost"]) == (True, "a; b", "HistoryVariables()")


@pytest.mark.parametrize(
    ("network", "contents", "texts"),
    [
        (Network.DUPLICATING, {(1, 0, "m"), (0, 1, "m")}, ["p0 \u2192 p1: 'm'", "p1 \u2192 p0: 'm'"]),
        (Network.UNORDERED, {((1, 0, "m"), 3), ((1, 0, "n"), 1)}, ["p0 \u2192 p1: 'm' (3 times)", "p0 \u2192 p1: 'n'"]),
        (Network.FIFO, {((1, 0), ("m", "n", "m"))}, ["p0 \u2192 p1: 'm', then 'n', then 'm'"]),
    ],
)
def test_messages_in_flight_in_words(network: Network, contents: set[Any], texts: list[str]) -> None:
    assert messages_in_flight(network, GlobalState((), frozenset(contents), None), PlainLabels()) == texts


@pytest.mark.slow
def test_different_servers_have_different_texts() -> None:
    bounds = Bounds(servers=2, terms=1, writes=1, crashes=1, crash_points=True, reads=1, network=Network.FIFO)
    states = state_graph(raft_system(bounds), max_states=50_000).states
    servers: set[Any] = {local for state in states for local in state.processes}
    servers |= {ModelNode(local.server, DurableState(7)) for local in servers if local.crash_after is None}
    assert len(servers) > 100
    assert len({(local.server.id, RaftLabels().state(local)) for local in servers}) == len(servers)
    assert RaftLabels().state(ModelNode(ServerState(0, 2), DurableState(1))) == (
        "follower, current_term 2, on disk: DurableState(current_term=1)"
    )


PROGRAM = """
from raftproof import Deliver, Network, Send, Step, System, state_graph
from raftproof.checking.report import dot, graphml

class Process:
    def initial(self, pid):
        return "start"

    def inputs(self, state):
        return ["go"] if state == "start" else []

    def step(self, state, input):
        if isinstance(input, Deliver):
            return Step(input.message) if state == "start" else None
        return Step("gone", [Send(1, message) for message in ("alpha", "beta", "gamma", "delta")])

for network in Network:
    graph = state_graph(System([Process()] * 2, network))
    print(dot(graph), graphml(graph))
"""


@pytest.mark.slow
def test_the_files_do_not_depend_on_hashes(capsys: pytest.CaptureFixture[str]) -> None:
    """Texts have other hashes in another process, and sets of them another order."""
    exec(PROGRAM, {"__name__": "program"})
    here = capsys.readouterr().out
    seed = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
    environment = {**os.environ, "PYTHONHASHSEED": seed}
    done = subprocess.run([sys.executable, "-c", PROGRAM], env=environment, capture_output=True, text=True, check=True)
    assert "digraph" in here
    assert done.stdout == here
