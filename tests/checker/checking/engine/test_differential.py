"""The explorers agree with each other on random systems."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftproof import Network, Property, System, check
from raftproof.checking.engine.counterexamples import execute, first_violation
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.reference_search import ReferenceSearch
from raftproof.checking.engine.semantics import Semantics
from raftproof.common.resource_limits import SearchLimits
from tests.support.exact import reachable_vectors
from tests.support.models import tables
from tests.support.sizes import sized

LIMIT = 4_000


@pytest.mark.slow
@settings(max_examples=sized(20, 400))
@given(tables.systems())
def test_the_exact_vectors_of_the_tests_are_those_of_reference_mode(system: System) -> None:
    reference = ReferenceSearch(system, [], SearchOptions(SearchLimits(max_states=LIMIT)))
    reference.run()
    if reference.limit is None:
        assert reachable_vectors(system) == {(state.processes, state.ghost) for state in reference.parents}


@settings(max_examples=sized(15, 300))
@given(tables.systems(), tables.properties(), st.sampled_from(["abstraction", "reference"]))
def test_every_counterexample_can_be_executed(system: System, properties: list[Property], mode: Any) -> None:
    found = check(system, properties, mode=mode, max_states=LIMIT).counterexample
    if found is None:
        return
    semantics = Semantics(system)
    executed = execute(semantics, found.events)
    assert executed is not None
    assert tuple(s.state for s in executed) == found.states[1:]
    relevant = [checked for checked in properties if checked.name == found.violated]
    assert first_violation(semantics, relevant, executed) == (found.length, found.violated)
    for position in range(found.length):
        shorter = execute(semantics, [*found.events[:position], *found.events[position + 1 :]])
        assert shorter is None or first_violation(semantics, relevant, shorter) is None


@pytest.mark.slow
@settings(max_examples=sized(20, 200))
@given(st.sampled_from(list(Network)).flatmap(tables.systems), tables.properties())
def test_the_reference_explorer_is_a_breadth_first_search(system: System, properties: list[Property]) -> None:
    """The same by the plainest means: sets of states, a level at a time, no memory of local steps."""
    limit = 300
    semantics = Semantics(system)
    seen = {semantics.initial()}
    level = list(seen)
    depth = 0
    transitions = 0
    while level and len(seen) <= limit:
        reached = set()
        for state in level:
            after = [s.state for s in Semantics(system).successors(state)]
            transitions += sum(successor != state for successor in after)
            reached |= {successor for successor in after if successor is not None and successor not in seen}
        seen |= reached
        level = list(reached)
        depth += bool(reached)
    if len(seen) <= limit:
        result = check(system, [], mode="reference")
        assert (result.states, result.transitions, result.depth) == (len(seen), transitions, depth)
