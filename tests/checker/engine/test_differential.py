"""The explorers agree with each other on random systems."""

import sys
from unittest.mock import patch

from hypothesis import given, settings
from hypothesis import strategies as st

from raftproof import Network, Property, System, check
from raftproof.budget import SearchLimits
from raftproof.engine import GlobalState
from raftproof.engine.counterexamples import execute, first_violation
from raftproof.engine.protocol import SearchOptions
from raftproof.engine.reference import ReferenceSearch
from raftproof.engine.semantics import Semantics
from raftproof.engine.subsumption.search import SubsumptionSearch
from tests.conftest import cases
from tests.support.models import tables

LIMIT = 4_000

subsumption_module = sys.modules[SubsumptionSearch.__module__]


guesses = st.sampled_from([1, 3, 10, 256])
"""After how many kept states the subsumption search guesses for the first time what makes no difference."""


@settings(max_examples=cases(400, part=20))
@given(tables.systems(), tables.properties(), st.booleans(), guesses)
def test_subsumption_agrees_with_reference(
    system: System, properties: list[Property], symmetry: bool, first_guess: int
) -> None:
    reference = check(system, properties, mode="reference", max_states=LIMIT)
    with patch.object(subsumption_module, "FIRST_GUESS_AT", first_guess):
        subsumption = check(system, properties, mode="subsumption", symmetry=symmetry)
    if reference.verdict == "inconclusive":
        return
    assert subsumption.verdict == reference.verdict
    if reference.complete:
        assert subsumption.complete
        assert subsumption.local_vectors == reference.local_vectors
        assert subsumption.states <= reference.states
        if not subsumption.symmetry:
            assert subsumption.local_states == reference.local_states
        assert [p.verdict for p in subsumption.properties] == [p.verdict for p in reference.properties]


@settings(max_examples=cases(400, part=20))
@given(tables.systems(), st.booleans(), guesses)
def test_subsumption_visits_exactly_the_reachable_states(system: System, symmetry: bool, first_guess: int) -> None:
    reference = ReferenceSearch(system, [], SearchOptions(SearchLimits(max_states=LIMIT)))
    reference.run()
    if reference.limit is not None:
        return
    subsumption = SubsumptionSearch(system, [], SearchOptions(symmetry=symmetry))
    with patch.object(subsumption_module, "FIRST_GUESS_AT", first_guess):
        subsumption.run()
    met = {
        subsumption.symmetry.state(GlobalState(processes, frozenset(), ghost), names)
        for processes, ghost in subsumption.configurations()
        for names in subsumption.symmetry.permutations
    }
    assert met == {state._replace(network=frozenset()) for state in reference.parents}


@settings(max_examples=cases(300, part=20))
@given(tables.systems(), tables.properties(), st.sampled_from(["subsumption", "reference"]), guesses)
def test_every_counterexample_can_be_executed(
    system: System, properties: list[Property], mode: str, first_guess: int
) -> None:
    with patch.object(subsumption_module, "FIRST_GUESS_AT", first_guess):
        result = check(system, properties, mode=mode, max_states=LIMIT)  # type: ignore[arg-type]
    found = result.counterexample
    if found is None:
        return
    semantics = Semantics(system)
    executed = execute(semantics, found.events)
    assert executed is not None
    assert tuple(s.state for s in executed) == found.states[1:]
    relevant = [checked for checked in properties if checked.name == found.violated]
    assert first_violation(semantics, relevant, executed) == (found.length, found.violated)
    if mode == "subsumption":
        for position in range(found.length):
            shorter = execute(semantics, [*found.events[:position], *found.events[position + 1 :]])
            assert shorter is None or first_violation(semantics, relevant, shorter) is None
        shortest = check(system, relevant, mode="reference", max_states=LIMIT).counterexample
        assert shortest is None or found.length >= shortest.length


@settings(max_examples=cases(200))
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
