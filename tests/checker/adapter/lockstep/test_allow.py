"""`--allow` in lockstep: it waives one condition, and the search for harm goes on."""

from collections.abc import Mapping
from itertools import count
from typing import Any

import pytest

from raftproof.adapter import judge_lockstep
from raftproof.adapter.api import judge_adapter
from raftproof.adapter.driver import LockstepPlan, drive
from raftproof.adapter.harm_search import HarmSearch
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.suite.seeds import judge_seeds
from raftproof.errors import UsageError
from raftproof.judgement import Deviation, Judgement, Violation
from raftproof.raft import MUTANTS
from raftproof.tasks import Tasks
from tests.checker.adapter.lockstep.adapters import COMMAND, Ask, Changed


def mutant(name: str) -> ReferenceAdapter:
    return ReferenceAdapter(MUTANTS[name].variant, name)


@pytest.mark.thorough
def test_figure_8_is_not_accepted_by_the_name_of_its_action() -> None:
    adapter = [*COMMAND, "--mutant", "commit-old-terms"]
    judgement = judge_lockstep(adapter, steps=1200, seed=1, allow=["RefuseAppendEntries", "AdvanceCommitIndex"])
    assert judgement.verdict == "deviates"
    assert "seed 1: unsafe: commit-of-old-terms; no property violated" in str(judgement).splitlines()[0]


def test_the_search_finds_the_harm_of_an_allowed_difference() -> None:
    plan = LockstepPlan(steps=200, seed=3, allow=("no-up-to-date-check",))
    rejection = judge_adapter(mutant("vote-for-whoever-asks-first"), plan).violation
    assert rejection is not None
    assert "of a search that began with the deviations" in rejection.where


@pytest.mark.thorough
def test_a_harmless_difference_is_accepted_after_the_search() -> None:
    judgement = judge_adapter(
        mutant("match-goes-back"), LockstepPlan(steps=800, seed=1, allow=("HandleAcknowledgement",))
    )
    assert judgement.is_accepted, str(judgement)
    assert judgement.details.search_requests is not None
    assert "unsafe" not in str(judgement)


def skipping_terms(after_runs: int = 0) -> Changed:
    """Return an adapter whose servers only skip terms. After some runs, they also keep a vote that they never gave."""
    runs = count(1)
    terms = count(2, 2)
    run = 0

    def change(request: Mapping[str, Any], ask: Ask) -> Any:
        nonlocal run
        if request["do"] == "begin":
            run = next(runs)
            return ask(request)
        vote = "9" if 0 < after_runs < run else None
        state = {"term": next(terms), "vote": vote, "role": "follower", "commit": 0, "last": 0}
        steps = [{"server": request["server"], "event": "other", "state": state}]
        return {"steps": steps} if request["do"] == "timeout" else {"unsupported": "only timeouts"}

    return Changed(change)


def test_an_allowed_difference_does_not_excuse_an_adapter_that_does_nothing() -> None:
    judgement = judge_adapter(skipping_terms(), LockstepPlan(steps=200, seed=1, allow=("skip-terms",)))
    assert judgement.verdict == "inconclusive", str(judgement)


def test_a_difference_that_only_the_search_meets_counts() -> None:
    adapter = skipping_terms(after_runs=1)
    plan = LockstepPlan(steps=100, seed=1, allow=("skip-terms",))
    assert [difference.guard for difference in judge_adapter(adapter, plan).unsafe] == ["UpdateTerm.vote"]


def test_a_search_without_time_is_incomplete() -> None:
    adapter = skipping_terms()
    plan = LockstepPlan(steps=100, seed=1, allow=("skip-terms",))
    outcome = drive(adapter, plan)
    search = HarmSearch(adapter, plan, outcome, is_over=lambda: True)
    search.search()
    assert not outcome.rejected
    assert search.why.startswith("time limit reached")


def test_an_unknown_name_is_refused_before_the_adapter_starts() -> None:
    with pytest.raises(UsageError, match="unknown guard or action 'Timeouts'"):
        judge_lockstep("no-such-program", allow=["Timeouts"])


def test_of_several_seeds_the_unsafe_one_is_reported() -> None:
    def judge(seed: int, **_: Any) -> Judgement:
        difference = Deviation(Violation("", "", "", ""), f"of seed {seed}", is_unsafe=seed == 2)
        return Judgement("", 1, "steps", "", deviations=(difference,))

    assert judge_seeds(judge, range(1, 4), Tasks()).unsafe
