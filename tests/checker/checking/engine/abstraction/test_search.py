"""Abstract states contain all reachable states, and unreachable ones never decide a verdict."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftproof import Deliver, Network, Property, SearchProgress, Send, Step, System, always, check, sometimes
from raftproof.checking.engine.abstraction import local_search
from raftproof.checking.engine.abstraction.confirmation import GuidedSearch
from raftproof.checking.engine.abstraction.search import AbstractionSearch
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.raft import MUTANTS, Bounds, raft_properties, raft_system, safety
from raftproof.common.errors import UsageError
from tests.support.detectors import ABSTRACTION, mutants_detected_by, one_per_property
from tests.support.exact import abstract_vectors, reachable_vectors
from tests.support.models import tables
from tests.support.sizes import sized

local_keys = st.sampled_from(
    [
        None,
        lambda before, state: state.at % 2,
        lambda before, state: 0,
        lambda before, state: max(before or 0, state.at),
        lambda before, state: state.at == state.pid,  # not symmetric
    ]
)
systems = st.builds(replace, tables.systems(), abstraction_key=local_keys)


@pytest.mark.slow
@settings(max_examples=sized(20, 400))
@given(systems, st.booleans(), st.booleans())
def test_every_reachable_vector_is_in_an_abstract_state(system: System, symmetry: bool, is_finest: bool) -> None:
    assert abstract_vectors(system, symmetry=symmetry, merges_only_networks=is_finest) >= reachable_vectors(system)


@pytest.mark.slow
@settings(max_examples=sized(20, 400))
@given(systems, tables.properties(), st.booleans())
def test_verdicts_are_those_of_bfs_mode(system: System, properties: list[Property], symmetry: bool) -> None:
    exact = check(system, properties, mode="bfs", max_states=100_000)
    if exact.verdict != "inconclusive":
        abstraction = check(system, properties, mode="abstraction", symmetry=symmetry)
        assert abstraction.verdict == exact.verdict
        if exact.complete and not exact.counterexample:
            assert [p.verdict for p in abstraction.properties] == [p.verdict for p in exact.properties]


@pytest.mark.slow
@pytest.mark.parametrize(
    "bounds",
    sized(
        [Bounds(servers=2, writes=0, changes=1, spares=1)],
        plus=[Bounds(writes=0, changes=1, spares=1), Bounds(servers=2, crashes=1, compactions=1), Bounds()],
    ),
    ids=Bounds.as_options,
)
def test_rafts_local_key_keeps_all_states_and_decides_all_properties(bounds: Bounds) -> None:
    system = raft_system(bounds)
    finer = reachable_vectors(system) if bounds.servers == 2 else abstract_vectors(system, merges_only_networks=True)
    assert abstract_vectors(system, raft_properties(bounds)) >= finer


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    sized(
        ["count-old-votes", "match-goes-back", "append-behind-snapshot"],
        one_per_property(mutants_detected_by(ABSTRACTION)),
    ),
)
def test_no_harmful_mutant_holds(name: str) -> None:
    mutant = MUTANTS[name]
    properties = [checked for checked in safety(mutant.bounds, mutant.variant) if checked.name == mutant.violates]
    search = AbstractionSearch(raft_system(mutant.bounds, mutant.variant), properties, SearchOptions())
    search.run()
    assert not search.visited_all
    assert search.counterexample or search.give_up_reason.alarm


class Coin:
    """Sends itself heads or tails, never both, and collects the messages. Abstract, it gets both."""

    def initial(self, pid: int) -> None:
        return None

    def inputs(self, state: Any) -> list[str]:
        return ["heads", "tails"] if state is None else []

    def step(self, state: Any, input: Any) -> Step | None:
        if isinstance(input, Deliver):
            return None if state is None else Step(state | {input.message})
        return Step(frozenset(), (Send(0, input),))


COIN = System([Coin()], abstraction_key=lambda before, state: 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("checked", "verdict", "note"),
    [
        (always("p", lambda state: len(state or ()) < 3), "holds", ""),
        (always("p", lambda state: len(state or ()) < 2), "holds", "'p' may be violated"),
        (always("p", lambda state: len(state or ()) < 1), "violated", ""),
        (always("p", lambda state: [True, True][len(state or ())]), "holds", "'p' raised IndexError"),
        (sometimes("p", lambda state: len(state or ()) == 1), "holds", ""),
        (sometimes("p", lambda state: len(state or ()) == 2), "vacuous", "'p' may be unreachable"),
        (sometimes("p", lambda state: len(state or ()) == 3), "vacuous", ""),
    ],
)
def test_unreachable_states_decide_nothing(checked: Property, verdict: str, note: str) -> None:
    reports: list[SearchProgress] = []
    result = check(COIN, [checked], mode="abstraction", progress=reports.append)
    assert (result.verdict, result.mode) == (verdict, "reference" if note else "abstraction")
    assert note in "".join(report.note for report in reports)


def test_a_witness_that_the_walks_invent_is_not_believed(monkeypatch: pytest.MonkeyPatch) -> None:
    def invent(self: GuidedSearch, *_: object) -> None:
        self.witnesses["p"] = ()
        self.monitor.witness_depth["p"] = 0

    monkeypatch.setattr(GuidedSearch, "search", invent)
    assert check(COIN, [sometimes("p", lambda state: len(state or ()) == 2)], mode="abstraction").verdict == "vacuous"


@pytest.mark.parametrize("mode", ["abstraction", "reference"])
def test_only_abstract_states_are_called_abstract(mode: Any) -> None:
    text = " ".join(str(check(COIN, [always("p", lambda _: True)], mode=mode)).split())
    assert ("abstract state" in text) == ("sets of states" in text) == (mode == "abstraction")


class EndlessCoin(Coin):
    def step(self, state: Any, input: Any) -> Step | None:
        return Step(state | {len(state)}) if len(state or ()) > 1 else super().step(state, input)


def test_endless_unreachable_states_are_left_to_another_mode(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_search, "MAX_SET_SIZE", 100)
    result = check(replace(COIN, processes=[EndlessCoin()]), [], mode="abstraction")
    assert (result.verdict, result.mode) == ("holds", "reference")


class Counter:
    def initial(self, pid: int) -> int:
        return 0

    def inputs(self, state: int) -> list[str]:
        return ["count"]

    def step(self, state: int, input: str) -> Step:
        return Step(state + 1)


@pytest.mark.parametrize("limit", [{"max_states": 1_000}, {"max_seconds": 0.01}])
def test_an_abstract_state_that_grows_without_end_reaches_the_limits(limit: dict[str, Any]) -> None:
    result = check(replace(COIN, processes=[Counter()]), [], mode="abstraction", **limit)
    assert (result.verdict, result.complete) == ("inconclusive", False)


def test_another_network_is_refused() -> None:
    with pytest.raises(UsageError, match="abstraction mode needs"):
        check(replace(COIN, network=Network.FIFO), [], mode="abstraction")


@pytest.mark.parametrize("mode", ["subsumption", "bfs"])
def test_an_exact_search_decides_a_false_alarm(mode: str, monkeypatch: pytest.MonkeyPatch) -> None:
    expected = ["in reference mode", "without merging process states", "with only the maximal sets of messages"]
    if mode == "bfs":
        monkeypatch.setattr("raftproof.checking.engine.subsumption.search.MAX_TRIAL_DEPTH", 0)
        expected.append("in bfs mode")
    monkeypatch.setattr("raftproof.checking.engine.modes.MAX_REFERENCE_EVENTS", 1)
    reports: list[SearchProgress] = []
    result = check(COIN, [always("p", lambda state: len(state or ()) < 2)], progress=reports.append)
    assert (result.verdict, result.mode) == ("holds", mode)
    steps = [report.note.partition("exploring again ")[2] for report in reports if "again" in report.note]
    assert steps == expected
