"""For changed rules, the likely counterexample comes first, and nothing is omitted."""

import signal
from dataclasses import replace
from typing import Any

import pytest
from msgspec import structs

from examples.designs.flexiraft import FlexiRaft, FlexiState
from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.design import Design
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.process import Crash
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.deviations import KnownDeviation
from raftproof.checking.raft.stages.raft_check import new_check
from raftproof.checking.raft.suite import Exploration
from raftproof.checking.raft.suite.explorations import FOR_DESIGNS, SAMPLED
from raftproof.checking.raft.suite.results import collect_results
from raftproof.checking.raft.suite.runner import SuiteRun, plan_waves
from raftproof.checking.raft.suite.selection import select_explorations
from raftproof.cli.prove import theorem_order
from raftproof.cli.prove.theorem_order import Clues, collect_clues, find_suspects
from raftproof.common.tasks import Tasks
from raftproof.proving import TheoremResult
from raftproof.proving.code.theorems import CodeOutcome, results_in_turn

PLAIN = Exploration("plain", Bounds(servers=2, terms=1, writes=0))
WITH_PRE_VOTE = Exploration("with PreVote", replace(PLAIN.bounds, pre_vote=True))


def rules_that_fail(failure: Any) -> type[Raft]:
    class FailsAtPreVote(Raft):
        def step(self, state: core.ServerState, input: core.Input) -> core.Step:
            if state.role is core.Role.PRE_CANDIDATE:
                failure()
            return super().step(state, input)

    return FailsAtPreVote


@pytest.mark.parametrize(
    ("rules", "early"), [("forget-log", [SAMPLED[0]]), (FlexiRaft, [SAMPLED[0], *FOR_DESIGNS]), (None, [])]
)
def test_every_exploration_runs_exactly_once_and_some_run_early(rules: Any, early: list[Exploration]) -> None:
    design = design_of(rules)
    suite = select_explorations((), design=design)
    waves = plan_waves(suite, design)
    assert [suite[position] for position in waves[1]] == early
    assert sorted(position for wave in waves for position in wave) == list(range(len(suite)))


def test_an_early_exploration_excuses_only_those_of_later_regular_waves() -> None:
    known = KnownDeviation("a kind", 3)
    run = SuiteRun(design_of("forget-log"), (), None, True, deviations={20: known})
    assert [run.deviations_known_at(position) for position in (5, 21, 100)] == [[], [], [known]]


def test_the_reported_violation_does_not_depend_on_which_worker_is_faster() -> None:
    started_first = new_check(PLAIN.bounds, design_of("half-rounded-down"), ["election-safety"]).check(())
    running = iter([(PLAIN, replace(started_first)), (WITH_PRE_VOTE, started_first)])
    assert collect_results([PLAIN, WITH_PRE_VOTE], running, lambda *_: None).overall is started_first


def test_theorems_are_ordered_by_the_strength_of_their_clues(monkeypatch: pytest.MonkeyPatch) -> None:
    clues = Clues(forbidden={core.ClientRequest}, differing={core.Compact}, reaching={Crash, core.Compact})
    monkeypatch.setattr(theorem_order, "collect_clues", lambda _: clues)
    names = find_suspects(design_of("forget-log"), Tasks())
    assert names[::2] == ["ClientRequest", "Compact", "Start"]
    assert names[1] == "Step lemmas for ClientRequest"


def test_the_input_of_a_deviation_is_the_first_suspect() -> None:
    assert find_suspects(design_of("vote-for-whoever-asks-first"), Tasks())[0] == "RequestVote"


def test_an_exception_is_a_clue_even_if_only_step_is_overridden() -> None:
    assert collect_clues(design_of(rules_that_fail(lambda: 1 / 0))).forbidden


def test_the_alarm_for_a_rule_that_hangs_ends_only_the_comparison() -> None:
    assert not collect_clues(design_of(rules_that_fail(lambda: signal.raise_signal(signal.SIGPROF)))).forbidden


def test_custom_fields_are_no_difference(monkeypatch: pytest.MonkeyPatch) -> None:
    class HasAField(Design):
        state_class = FlexiState

        def become_leader(self, state: Any) -> core.Step:
            return super().become_leader(structs.replace(state, last_leader=state.id))

    monkeypatch.setattr(theorem_order, "SEEDS", range(3))
    clues = collect_clues(design_of(HasAField))
    assert clues.reaching
    assert not clues.differing


def test_later_theorems_must_agree_with_the_quorums_of_the_early_ones() -> None:
    def prove(name: str) -> CodeOutcome:
        return CodeOutcome(TheoremResult(name, "", "", "proved", 0), proposal=name)

    (result,) = results_in_turn(prove, ["later"], None, [prove("early")])
    assert result.verdict == "inconclusive"
