"""A finding is named after the best-known property, and has only the features that it needs."""

from dataclasses import replace as replace_field

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import check_raft
from raftproof.checking.engine import Event, PropertyResult
from raftproof.checking.engine.counterexamples import counterexample, execute, first_violation
from raftproof.checking.engine.result import blank_result
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.coverage.tours import FIXED
from raftproof.checking.raft.macro_steps import MacroStepRun
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.properties import property_named
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.fewer_features import with_fewest_features
from raftproof.checking.raft.stages.headline import FIGURE_3, with_best_headline
from raftproof.checking.raft.suite import SUITE
from raftproof.checking.raft.suite.runner import SuiteRun
from raftproof.common.resource_limits import Budget, SearchLimits

STAYS = "Committed Entries Stay"


class CutsTooMuch(Raft):
    def handle_append_entries(self, state: core.ServerState, leader: int, request: core.AppendEntries) -> core.Step:
        index = request.prev_log_index
        is_conflict = index <= state.log.last_index and not self.log_matches(state.log, index, request.prev_log_term)
        if request.term == state.current_term and is_conflict:
            state = replace(state, log=state.log.up_to(state.commit_index))
        return super().handle_append_entries(state, leader, request)


@pytest.mark.parametrize(
    ("only", "headline"), [([STAYS, "State Machine Safety"], "State Machine Safety"), ([STAYS], STAYS)]
)
def test_the_headline_is_a_property_of_the_paper_if_it_was_checked(only: list[str], headline: str) -> None:
    mutant = MUTANTS["compact-uncommitted"]
    result = check_raft(mutant.bounds, mutant.variant, properties=only)
    assert result.headline.startswith(f"VIOLATED: {headline},")
    assert [checked.verdict for checked in result.properties if checked.name == headline] == ["violated"]


def test_the_properties_of_the_paper_are_preferred_in_its_order() -> None:
    bounds = Bounds(terms=1)
    run = MacroStepRun(Semantics(raft_system(bounds, MUTANTS["overwrite-uncommitted"].variant)), bounds)
    run.campaign(0, (0, 1))
    run.deliver(run.messages(core.AppendEntries, 0, 1))
    run.write(0)
    found = counterexample(run.execution.semantics, "Log Matching", run.events)
    result = replace_field(blank_result("tour", complete=False), counterexample=found)
    assert with_best_headline(result, FIGURE_3, PropertyResult).counterexample.violated == "Leader Append-Only"
    assert with_best_headline(result, FIGURE_3[2:], PropertyResult).counterexample.violated == "Log Matching"


@pytest.mark.slow
def test_a_counterexample_from_a_script_loses_the_features_that_it_does_not_need() -> None:
    script = next(part for part in SUITE if part.name == "script: voter")
    run = SuiteRun(design_of(f"{__name__}:CutsTooMuch"), (REFINEMENT_NAME,), None, symmetry=True, has_gaps=False)
    result = run.problem_of(script, ()).check(())
    found, bounds = result.counterexample, Bounds.from_dict(result.bounds)
    assert found.length <= 22
    assert not any([bounds.pre_vote, bounds.compactions, bounds.transfers, bounds.forwarding])
    semantics = Semantics(raft_system(bounds, CutsTooMuch))
    violated = [property_named(found.violated, bounds)]
    assert first_violation(semantics, violated, execute(semantics, found.events)) == (found.length, found.violated)


def test_a_feature_that_the_violation_needs_is_kept() -> None:
    rules = MUTANTS["step-aside-clears-vote"].variant
    run = MacroStepRun(Semantics(raft_system(FIXED, rules)), FIXED)
    run.campaign(0, (0, 1))
    run.give(0, core.CheckQuorum())
    found = counterexample(run.execution.semantics, "One Vote per Term", run.events)
    result = replace_field(blank_result("tour", complete=False), counterexample=found, bounds=FIXED.to_dict())
    simpler = with_fewest_features(result, design_of(rules), Budget(SearchLimits(), None))
    assert (simpler.bounds["quorum_timeouts"], simpler.bounds["pre_vote"]) == (1, False)
    assert simpler.counterexample.length == 4


def test_the_steps_of_a_spare_server_go_with_the_membership_changes() -> None:
    bounds = Bounds(terms=1, changes=1, quorum_timeouts=1)
    rules = MUTANTS["step-aside-clears-vote"].variant
    run = MacroStepRun(Semantics(raft_system(bounds, rules)), bounds)
    run.campaign(0, (0, 1))
    run.give(0, core.CheckQuorum())
    events = [Event(bounds.servers, core.ElectionTimeout()), *run.events]
    found = counterexample(run.execution.semantics, "One Vote per Term", run.events)
    found = replace_field(found, events=tuple(events))
    result = replace_field(blank_result("tour", complete=False), counterexample=found, bounds=bounds.to_dict())
    assert with_fewest_features(result, design_of(rules), Budget(SearchLimits(), None)).bounds["changes"] == 0
