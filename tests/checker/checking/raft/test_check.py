"""The implementation, explored."""

from collections.abc import Callable
from dataclasses import replace
from itertools import permutations
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftimpl.core.raft import Raft
from raftimpl.core.types import RequestVoteResponse
from raftproof import Deliver, Network, assert_holds, check
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft import SAFETY, Bounds, raft_properties, raft_system, safety
from raftproof.checking.raft.properties.reachability import REACHABILITY
from raftproof.checking.raft.system import permute_raft
from raftproof.common.errors import UsageError
from tests.support.exact import reachable_vectors
from tests.support.sizes import sized

ALL_THREE = Bounds(servers=2, terms=2, writes=0, compactions=1, transfers=1, quorum_timeouts=1)

COUNTS: list[tuple[Bounds, int, int, int]] = [
    # bounds; states and transitions in reference mode; vectors of servers and history
    (Bounds(servers=1, terms=1), 3, 2, 3),
    (Bounds(servers=2, terms=1), 36, 42, 28),
    (Bounds(servers=2, terms=2), 1_228, 3_044, 189),
    (Bounds(servers=2, terms=2, crashes=1), 6_158, 18_582, 920),
    (Bounds(servers=2, terms=2, writes=0, reads=1), 2_604, 7_294, 303),
    (Bounds(servers=2, terms=1, writes=2, forwarding=True), 2_516, 5_170, 106),
    (Bounds(servers=2, terms=2, writes=0, heartbeats=1), 1_318, 3_396, 167),
    (Bounds(servers=3, terms=1), 6_158, 15_294, 1_298),
    (Bounds(servers=1, terms=2, crashes=1, compactions=2), 36, 46, 36),
    (Bounds(servers=2, terms=1, compactions=1), 86, 130, 58),
    (Bounds(servers=2, terms=2, writes=0, crashes=1, compactions=1), 2_850, 8_364, 614),
    (Bounds(servers=2, terms=2, writes=0, transfers=1), 1_458, 3_728, 167),
    (Bounds(servers=2, terms=2, writes=0, quorum_timeouts=1), 872, 1_952, 203),
    (ALL_THREE, 11_916, 38_664, 979),
    (Bounds(servers=3, terms=1, writes=0, compactions=1, heartbeats=1), 16_913, 50_088, 2_648),
    (Bounds(servers=3, terms=1, writes=0, compactions=1, transfers=1), 12_143, 30_936, 2_513),
    (Bounds(servers=3, terms=1, writes=0, transfers=1, quorum_timeouts=1), 6_323, 16_224, 1_463),
    (Bounds(servers=2, terms=1, writes=0, pre_vote=True), 524, 1_384, 84),
    (Bounds(servers=2, terms=1, writes=0, changes=1, spares=1), 168, 368, 112),
    (Bounds(servers=2, terms=2, writes=0, changes=1), 746, 1_762, 159),
]
"""A change of these numbers is a change of the implementation's behaviour: look at it before you write it here."""


@pytest.mark.slow
@pytest.mark.parametrize(
    "row", sized([row for row in COUNTS if row[1] <= 100], COUNTS), ids=lambda row: row[0].in_words()[:70]
)
def test_pinned_counts(row: tuple[Bounds, int, int, int]) -> None:
    bounds, states, transitions, tuples = row
    reference = check(raft_system(bounds), safety(bounds), mode="reference")
    assert (reference.verdict, reference.complete) == ("holds", True)
    assert (reference.states, reference.transitions, reference.local_vectors) == (states, transitions, tuples)
    for symmetry in (True, False):
        bfs = check(raft_system(bounds), safety(bounds), mode="bfs", symmetry=symmetry)
        assert (bfs.verdict, bfs.all_states, bfs.local_vectors) == ("holds", states, tuples)
    assert len(reachable_vectors(raft_system(bounds))) == tuples


def test_leadership_is_not_transferred_to_learners() -> None:
    bounds = Bounds(servers=1, spares=1, terms=1, writes=0, changes=1, learners=True, transfers=1)
    assert check(raft_system(bounds), safety(bounds)).verdict == "holds"


@pytest.mark.parametrize(
    "bounds",
    sized(
        [Bounds(servers=3, terms=1, writes=0, heartbeats=1)],
        plus=[
            Bounds(servers=3, terms=2, writes=0, crashes=1),
            Bounds(servers=3, terms=1, writes=1, reads=1),
            Bounds(servers=2, terms=2, writes=1, crashes=1, crash_points=True),
            Bounds(servers=4, terms=1, writes=0),
            Bounds(servers=2, terms=2, writes=1, reads=1, forwarding=True),
            Bounds(servers=3, terms=2, writes=0, compactions=1, transfers=1, quorum_timeouts=1),
            Bounds(servers=3, terms=1, writes=1, crashes=1, compactions=1),
            Bounds(servers=2, terms=2, writes=1, crashes=1, compactions=1, crash_points=True),
            Bounds(servers=2, terms=2, writes=1, reads=1, compactions=1, transfers=1, forwarding=True),
            Bounds(servers=2, terms=1, writes=1, reads=1, compactions=1, transfers=1, forwarding=True),
        ],
    ),
    ids=lambda bounds: bounds.in_words()[:60],
)
def test_every_property_holds_and_every_situation_is_reached(bounds: Bounds) -> None:
    result = check(raft_system(bounds), raft_properties(bounds, Raft))
    assert_holds(result)
    names = {checked.name for checked in result.properties}
    assert {checked.name for checked in SAFETY} - names == (set() if bounds.reads else {"Linearizable Reads"})


@pytest.mark.slow
@pytest.mark.parametrize("network", sized([Network.FIFO], plus=[Network.UNORDERED]))
@pytest.mark.parametrize("lossy", sized([True], plus=[False]))
def test_other_networks(network: Network, lossy: bool) -> None:
    bounds = Bounds(servers=2, terms=2, writes=1, network=network, lossy=lossy)
    assert_holds(check(raft_system(bounds), raft_properties(bounds), mode="bfs"))
    bounds = replace(ALL_THREE, network=network, lossy=lossy)
    assert_holds(check(raft_system(bounds), raft_properties(bounds), mode="bfs"))
    bounds = Bounds(servers=2, terms=1, writes=1, forwarding=True, network=network, lossy=lossy)
    assert_holds(check(raft_system(bounds), raft_properties(bounds), mode="bfs"))


SITUATION_BOUNDS = [
    Bounds(servers=servers, terms=terms, writes=writes, crashes=crashes, reads=reads)
    for servers in (1, 2)
    for terms in (1, 2)
    for writes in (0, 1)
    for crashes in (0, 1)
    for reads in (0, 1)
    if (servers, crashes + reads) != (2, 2)
] + [
    Bounds(servers=3, terms=2, writes=0),
    Bounds(servers=1, terms=1, compactions=1, transfers=1, quorum_timeouts=1),
    Bounds(servers=2, terms=2, compactions=1, transfers=1, quorum_timeouts=1),
    Bounds(servers=2, terms=1, writes=0, transfers=1, compactions=1, network=Network.UNORDERED),
    Bounds(servers=3, terms=1, writes=0, compactions=1),
    Bounds(servers=3, terms=1, writes=0, compactions=1, transfers=1),
    Bounds(servers=3, terms=1, writes=1, compactions=1, network=Network.FIFO, lossy=False),
    Bounds(servers=3, terms=1, writes=1, compactions=1),
    Bounds(servers=3, terms=1, writes=2, compactions=1, heartbeats=1, candidates={1: 0}),
    Bounds(servers=2, terms=1, writes=2),
    Bounds(servers=3, terms=2, writes=0, compactions=1),
    Bounds(servers=2, terms=1, writes=1, reads=1, heartbeats=1, forwarding=True),
]


def test_every_reachability_property_is_expected_somewhere() -> None:
    assert all(any(each.possible(bounds) for bounds in SITUATION_BOUNDS) for each in REACHABILITY)


@pytest.mark.slow
@pytest.mark.parametrize(
    "bounds",
    sized([bounds for bounds in SITUATION_BOUNDS if bounds.servers * bounds.terms <= 2], SITUATION_BOUNDS),
    ids=lambda bounds: bounds.in_words()[:90],
)
def test_situations_are_reached_where_they_are_expected(bounds: Bounds) -> None:
    mode: Any = "abstraction" if bounds.network is Network.DUPLICATING else "bfs"
    possible = [each.property for each in REACHABILITY if each.possible(bounds)]
    assert_holds(check(raft_system(bounds), possible, mode=mode))


def test_messages_are_delivered_only_where_the_links_are_not_cut() -> None:
    bounds = Bounds(servers=3, terms=1, writes=0, cut=((0, 1), (2, 0)))
    never = [p for p in raft_properties(bounds) if p.name == "A leader is elected"]
    assert check(raft_system(bounds), never).verdict == "holds"  # s1 and s2 still can
    bounds = Bounds(servers=3, terms=1, writes=0, cut=((0, 1), (2, 0), (1, 2)))
    assert check(raft_system(bounds), never).verdict == "vacuous"


def test_only_candidates_start_elections() -> None:
    bounds = Bounds(servers=3, terms=2, writes=0, candidates={1: 2, 2: 0})
    semantics = Semantics(raft_system(bounds))
    [first] = list(semantics.successors(semantics.initial()))
    assert first.event.pid == 2


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"servers": 0}, "invalid servers 0: expected an integer from 1 to 9"),
        ({"servers": 10}, "invalid servers 10: expected an integer from 1 to 9"),
        ({"terms": 0}, "invalid terms 0: expected an integer from 1"),
        ({"writes": -1}, "invalid writes -1: expected an integer from 0"),
        ({"batch": 0}, "invalid batch 0: expected an integer from 1"),
        ({"candidates": {1: 3}}, "invalid server 3 in candidates or cut: expected 0 to 2"),
        ({"crash_points": True}, "invalid crashes 0: expected at least 1 with crash points"),
        ({"cut": ((0, 5),)}, "invalid server 5"),
        ({"pre_vote": 2}, "invalid pre_vote 2: expected True or False"),
    ],
)
def test_bounds_that_make_no_model(arguments: dict[str, Any], text: str) -> None:
    with pytest.raises(UsageError, match=text):
        Bounds(**arguments)


def test_one_byte_is_singular() -> None:
    assert "at most 1 byte per message" in Bounds(batch_bytes=1).in_words()


def test_bounds_survive_json() -> None:
    bounds = Bounds(servers=5, network=Network.FIFO, candidates={2: 1}, cut=((0, 1),), crashes=1, crash_points=True)
    assert Bounds.from_dict(bounds.to_dict()) == bounds
    for broken in ({}, {**bounds.to_dict(), "network": "tcp"}, {**bounds.to_dict(), "colour": "red"}):
        with pytest.raises(UsageError, match="invalid bounds of a Raft model"):
            Bounds.from_dict(broken)


def walk(bounds: Bounds, choices: list[int], visit: Callable[[Any, Any], None]) -> None:
    """A random walk: each number chooses among the successors; every third step prefers a delivery."""
    semantics = Semantics(raft_system(bounds))
    state = semantics.initial()
    for number, choice in enumerate(choices):
        successors = [s for s in semantics.successors(state) if s.state != state]
        deliveries = [s for s in successors if isinstance(s.event.input, Deliver)]
        chosen = deliveries if deliveries and number % 6 else successors
        if not chosen:
            return
        successor = chosen[choice % len(chosen)]
        visit(state, successor)
        assert successor.state is not None, successor.error
        state = successor.state


FIVE = Bounds(
    servers=5, terms=9, writes=9, crashes=9, reads=5, heartbeats=9, compactions=9, transfers=9, quorum_timeouts=9,
    forwarding=True,
)  # fmt: skip


@pytest.mark.slow
@settings(max_examples=sized(5, 100))
@given(st.lists(st.integers(0, 10**6), min_size=40, max_size=120))
def test_random_schedules_on_five_servers_keep_every_property(choices: list[int]) -> None:
    monitor = Monitor(safety(FIVE))

    def visit(before: Any, successor: Any) -> None:
        pid, given_, _ = successor.event
        assert monitor.broken_by_step(pid, before.processes[pid], given_, successor.step, 0) is None
        assert monitor.broken_by_state(successor.state, 0) is None

    walk(FIVE, choices, visit)


@pytest.mark.slow
@settings(max_examples=sized(10, 30))
@given(st.lists(st.integers(0, 10**6), min_size=30, max_size=60), st.sampled_from(list(permutations(range(5)))[1:]))
def test_the_model_treats_all_servers_alike(choices: list[int], p: tuple[int, ...]) -> None:
    system = raft_system(FIVE)
    assert system.constraint is not None
    constraint = system.constraint

    def visit(before: Any, successor: Any) -> None:
        pid, given_, _ = successor.event
        is_mail = isinstance(given_, Deliver)
        renamed = Deliver(p[given_.sender], given_.message) if is_mail else permute_raft(given_, p)
        node = permute_raft(before.processes[pid], p)
        step = system.processes[p[pid]].step(node, renamed)
        assert step is not None
        assert step.state == permute_raft(successor.step.state, p)
        ghost = constraint.observe(permute_raft(before.ghost, p), p[pid], node, renamed, step)
        assert ghost == permute_raft(successor.state.ghost, p)

    walk(FIVE, choices, visit)


def test_a_refused_vote_in_the_same_term_would_tell_the_candidate_nothing() -> None:
    """The core does not send it. If it came all the same, no server would do anything with it."""
    bounds = Bounds(servers=3, terms=2, writes=0)
    system = raft_system(bounds)

    def visit(before: Any, successor: Any) -> None:
        for pid, node in enumerate(before.processes):
            refusal = RequestVoteResponse(max(1, node.server.current_term), False)
            step = system.processes[pid].step(node, Deliver((pid + 1) % 3, refusal))
            assert step is not None
            assert node.server.current_term < 1 or step.state == node

    walk(bounds, list(range(60)), visit)
