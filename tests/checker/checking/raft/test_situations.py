"""The suite leaves no hole among the situations, and a new feature or message would be one."""

from dataclasses import fields, replace
from functools import cache
from itertools import permutations
from typing import Any

import pytest

from raftproof import Result
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.coverage.features import FEATURES, PAIRS
from raftproof.checking.raft.coverage.situations import OF_ROLES, REASONS, count_situations, situations_of
from raftproof.checking.raft.coverage.tours import TOURS
from raftproof.checking.raft.macro_steps import MacroStepRun
from raftproof.checking.raft.rules_loader import code_of, design_of
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.raft.suite.explorations import SUITE, Exploration, pairs_within
from raftproof.checking.raft.system import LIMITED_BY

NOT_FEATURES = {
    "it multiplies the states, so only tours use it": {"redundant_changes"},
    "the size": {"servers"},
    "only a design's own timers depend on it": {"drift"},
    "they only remove behaviours": {"promotions_only", "replacements_only", "candidates", "cut", "network", "lossy"},
    "settings of the rules": {"batch", "batch_bytes", "election_rule", "commit_rule"},
    "Persists Before Sending holds of each step, so it adds nothing to a crash between steps": {"crash_points"},
}


def explored(bounds: Bounds, variant: str | None = None, tour: str | None = None) -> Result:
    return RaftCheck(bounds, design_of(variant), (), None, True, code_of(design_of(variant)), False, tour).check(
        (), workers=1
    )


@cache
def driven(name: str) -> MacroStepRun:
    bounds, drive = TOURS[name]
    run = MacroStepRun(Semantics(raft_system(bounds)), bounds)
    drive(run)
    return run


def test_each_bound_belongs_to_a_feature_or_has_a_reason() -> None:
    of_features = {name for feature in FEATURES for name in feature.needs}
    assert {field.name for field in fields(Bounds)} == of_features.union(*NOT_FEATURES.values())


def test_the_bounds_of_the_suite_let_each_pair_of_features_meet() -> None:
    within = {pair for each in SUITE if not each.tour for pair in pairs_within(each.bounds)}
    assert within == {(one.name, other.name) for one, other in PAIRS}


def contains(large: Exploration, small: Exploration) -> bool:
    counts = ("terms", *LIMITED_BY.values(), "forwarding", "crash_points", "saved_commits", "learners", "joint")
    return (
        all(getattr(small.bounds, name) <= getattr(large.bounds, name) for name in counts)
        and all(
            getattr(small.bounds, name) == getattr(large.bounds, name)
            for name in vars(small.bounds).keys() - {*counts, "candidates", "cut"}
        )
        and all(
            large.bounds.candidates.get(term) in (None, small.bounds.candidates.get(term))
            for term in range(1, small.bounds.terms + 1)
        )
        and set(large.bounds.cut) <= set(small.bounds.cut)
        and set(small.also) <= set(large.also)
    )


def test_no_exploration_contains_another() -> None:
    exhaustive = [each for each in SUITE if not each.tour]
    assert [(large.name, small.name) for large, small in permutations(exhaustive, 2) if contains(large, small)] == []


@pytest.mark.slow
def test_the_tours_give_each_role_each_input_except_the_unreachable_ones() -> None:
    """Unlike an abstraction, a tour takes only real steps."""
    covered = {each for name, tour in TOURS.items() for each in explored(tour.bounds, tour=name).covered}
    assert set(OF_ROLES) - covered == REASONS.keys()


def test_the_tours_send_each_kind_of_message() -> None:
    sent = {type(envelope.message).__name__ for envelope in driven("voter").sent}
    assert sent == {each.split()[1] for each in OF_ROLES if each.startswith("leader") and each.endswith("term")}


@pytest.mark.parametrize("name", TOURS)
def test_a_detour_may_always_take_one_more_event(name: str) -> None:
    run = driven(name)
    history: Any = run.execution.ghost
    assert all(getattr(history, count) < getattr(run.bounds, bound) for count, bound in LIMITED_BY.items())
    assert len(history.reads) < run.bounds.reads
    assert max(run.server(pid).current_term for pid in range(run.bounds.all_servers)) < run.bounds.terms


def test_features_meet_by_their_steps_and_not_by_their_bounds() -> None:
    bounds = Bounds(terms=1, quorum_timeouts=1, candidates={1: 0}, cut=((0, 2),))
    assert "writes with CheckQuorum" in explored(bounds).covered
    assert "writes with CheckQuorum" not in explored(replace(bounds, cut=((0, 1), (0, 2)))).covered
    assert "writes with CheckQuorum" not in explored(replace(bounds, servers=2, cut=())).covered


@pytest.mark.slow
@pytest.mark.parametrize(("bound", "message"), [("reads", "ReadIndexRequest"), ("writes", "ForwardedRequest")])
def test_a_bound_of_one_never_handles_a_request_twice(bound: str, message: str) -> None:
    small: dict[str, Any] = {"servers": 2, "terms": 1, "writes": 0, "forwarding": True, "candidates": {1: 0}}
    assert f"{message} handled twice" not in explored(Bounds(**small | {bound: 1})).covered
    assert f"{message} handled twice" in explored(Bounds(**small | {bound: 2})).covered
    assert any(part.is_exhaustive and part.bounds.forwarding and getattr(part.bounds, bound) > 1 for part in SUITE)


def test_without_a_step_each_situation_is_a_hole() -> None:
    counts = count_situations(set(situations_of(Bounds(), {}, is_exhaustive=True)))
    assert all(len(count.holes) == count.expected > 0 for count in counts)
