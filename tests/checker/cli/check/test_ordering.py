"""For changed rules, the likely counterexample comes first, and nothing is omitted."""

import signal
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.liveness.recovery import RECOVERY
from raftproof.checking.raft.process import Crash
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.deviations import KnownDeviation
from raftproof.checking.raft.stages.raft_check import new_check
from raftproof.checking.raft.suite import SUITE, Exploration
from raftproof.checking.raft.suite.explorations import FOR_DESIGNS, WITH_OWN_TIMERS
from raftproof.checking.raft.suite.ordering import COSTS_S, likely_explorations
from raftproof.checking.raft.suite.results import collect_results
from raftproof.checking.raft.suite.rule_comparison import Clues, Difference, compare_rules
from raftproof.checking.raft.suite.runner import SuiteRun, plan_waves
from raftproof.cli.prove.theorem_order import suspects_from
from raftproof.common.resource_limits import Budget, SearchLimits
from raftproof.common.tasks import Tasks
from raftproof.proving import TheoremResult
from raftproof.proving.code.theorems import CodeOutcome, results_in_turn
from tests.checker.cli.check.rare_bugs import HeartbeatsNameReadsById

PLAIN = Exploration("plain", Bounds(servers=2, terms=1, writes=0))
WITH_PRE_VOTE = Exploration("with PreVote", replace(PLAIN.bounds, pre_vote=True))


def clues_about(input: type) -> Clues:
    return Clues({input}, Counter([Difference(input, core.Role.LEADER, ("log",))]))


def rules_that_fail(failure: Any) -> type[Raft]:
    class FailsAtPreVote(Raft):
        def step(self, state: core.ServerState, input: core.Input) -> core.Step:
            if state.role is core.Role.PRE_CANDIDATE:
                failure()
            return super().step(state, input)

    return FailsAtPreVote


def test_answers_decide_the_order_even_if_only_step_is_overridden() -> None:
    suite = [PLAIN, WITH_PRE_VOTE]
    clues = compare_rules(design_of(rules_that_fail(lambda: 1 / 0)), suite)
    assert [found.has_violation for found in clues.values()] == [False, True]
    assert likely_explorations(suite, clues)[0] == WITH_PRE_VOTE


def test_the_alarm_for_a_rule_that_hangs_ends_only_the_comparisons() -> None:
    clues = compare_rules(
        design_of(rules_that_fail(lambda: signal.raise_signal(signal.SIGPROF))), [WITH_PRE_VOTE, PLAIN]
    )
    assert clues[PLAIN.name] == Clues()


def test_custom_fields_are_no_difference() -> None:
    clues = compare_rules(design_of(HeartbeatsNameReadsById), [PLAIN])[PLAIN.name]
    assert clues.reaching
    assert not clues.differences


def test_a_new_difference_comes_before_a_repeated_one_and_a_slow_exploration_last() -> None:
    inputs = {"Figure 8": core.CheckQuorum, "one": core.Compact, "same": core.Compact, "other": core.ReadRequest}
    suite = [PLAIN._replace(name=name) for name in inputs]
    chosen = likely_explorations(suite, {name: clues_about(input) for name, input in inputs.items()})
    assert [part.name for part in chosen] == ["one", "other", "same", "Figure 8"]


def test_own_timers_begin_with_recovery() -> None:
    chosen = likely_explorations(SUITE, {part.name: Clues() for part in SUITE}, has_own_timers=True)
    assert all(RECOVERY in part.also for part in chosen[:5])


def test_every_cost_belongs_to_an_exploration() -> None:
    assert COSTS_S.keys() <= {part.name for part in (*SUITE, *WITH_OWN_TIMERS, *FOR_DESIGNS)}


@pytest.mark.parametrize("loses_worker", [False, True])
def test_every_exploration_runs_exactly_once(loses_worker: bool) -> None:
    clues = {part.name: Clues(has_violation=part is SUITE[70]) for part in SUITE}

    class FakeComparisons(Tasks):
        def completed(self, *_: Any, **__: Any) -> Iterator[Any]:
            yield None, None if loses_worker else clues

    waves = plan_waves(
        SUITE, FakeComparisons(), SuiteRun(design_of("forget-log"), (), None, True), Budget(SearchLimits(), None)
    )
    order = [position for wave in waves for position in wave]
    assert order[:3] == [0, 1, 2 if loses_worker else 70]
    assert sorted(order) == list(range(len(SUITE)))


def test_an_early_exploration_excuses_only_those_of_later_regular_waves() -> None:
    known = KnownDeviation("a kind", 3)
    run = SuiteRun(design_of("forget-log"), (), None, True, deviations={20: known})
    assert [run.deviations_known_at(position) for position in (5, 21, 100)] == [[], [], [known]]


def test_the_reported_violation_does_not_depend_on_which_worker_is_faster() -> None:
    started_first = new_check(PLAIN.bounds, design_of("half-rounded-down"), ["election-safety"]).check(())
    running = iter([(PLAIN, replace(started_first)), (WITH_PRE_VOTE, started_first)])
    assert collect_results([PLAIN, WITH_PRE_VOTE], running, lambda *_: None).overall is started_first


def test_theorems_are_ordered_by_the_strength_of_their_clues() -> None:
    names = suspects_from([Clues(reaching={Crash}), clues_about(core.Compact), Clues(forbidden={core.ClientRequest})])
    assert names[::2] == ["ClientRequest", "Compact", "Start"]
    assert names[1] == "Step lemmas for ClientRequest"


def test_later_theorems_must_agree_with_the_quorums_of_the_early_ones() -> None:
    def prove(name: str) -> CodeOutcome:
        return CodeOutcome(TheoremResult(name, "", "", "proved", 0), proposal=name)

    (result,) = results_in_turn(prove, ["later"], None, [prove("early")])
    assert result.verdict == "inconclusive"
