"""The directed search finds deep bugs without a script, and a wrong prediction invents none."""

import pytest

from raftproof.adapter.driver import LockstepOutcome, LockstepPlan
from raftproof.adapter.protocol import ClusterOptions
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.suite.predictions import History, Situation, View, Views
from raftproof.adapter.suite.scenes import Scene
from raftproof.adapter.suite.search import DirectedSearch, Limits
from raftproof.oracle.log import LogEntry
from raftproof.oracle.steps import TraceConfiguration
from raftproof.raft import MUTANTS
from tests.support.marks import thorough


def searched(adapter: ReferenceAdapter, limits: Limits, steps: int) -> LockstepOutcome:
    outcome = LockstepOutcome()
    plan = LockstepPlan(steps=steps, options=ClusterOptions(batch=1))
    DirectedSearch(adapter, plan, limits, outcome).search(is_over=lambda: bool(outcome.rejected))
    return outcome


@pytest.mark.parametrize(
    ("name", "limits"),
    [("change-while-pending", Limits(terms=2, changes=2)), thorough("commit-old-terms", Limits(terms=4, entries=1))],
)
def test_a_deep_bug_is_found(name: str, limits: Limits) -> None:
    (found,) = searched(ReferenceAdapter(MUTANTS[name].variant), limits, 25_000).rejected
    assert found.run.rejection.rule == "Leader Completeness"


def test_a_small_search_ends_before_its_limit() -> None:
    outcome = searched(ReferenceAdapter(), Limits(terms=1), 5_000)
    assert not outcome.rejected
    assert outcome.figures["entries committed"]
    assert outcome.requests < 1_000


def test_a_predicted_violation_is_no_finding(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(History, "after", lambda *_: None)
    assert not searched(ReferenceAdapter(), Limits(terms=2), 1_000).rejected


def test_names_do_not_matter_but_places_in_a_configuration_do() -> None:
    views = Views(["1", "2", "3"], 3)

    def leader_of(voters: str) -> int:
        return views.number(View(1, True, True, 0, (LogEntry(1, TraceConfiguration(frozenset(voters))),)))

    empty = views.number(View())
    least = views.least_cluster((leader_of("12"), empty, empty))
    assert least == views.least_cluster((empty, empty, leader_of("13")))
    assert least != views.least_cluster((leader_of("23"), empty, empty))

    def replication(voters: str, group: tuple[int, int]) -> Situation:
        return views.least_situation(Situation(Scene("replicate", group), (leader_of(voters), empty)))[0]

    assert replication("12", (0, 1)) == replication("23", (2, 1)) != replication("12", (0, 2))
