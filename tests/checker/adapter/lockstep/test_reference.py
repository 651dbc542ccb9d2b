"""The reference is accepted, on every network and in clusters of every size; one that does nothing is not."""

from collections.abc import Mapping
from typing import Any

import pytest

from raftproof.adapter import judge_lockstep
from raftproof.adapter.activity import FIGURES
from raftproof.adapter.api import judge_adapter
from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.driver import LockstepPlan, drive
from raftproof.adapter.protocol import ClusterEvent
from raftproof.adapter.recovery import recovers
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.errors import UsageError
from raftproof.model import Network
from tests.checker.adapter.lockstep.adapters import COMMAND, Ask, Changed
from tests.support.marks import thorough, thorough_except


@pytest.mark.parametrize("network", thorough_except(Network, Network.DUPLICATING))
@pytest.mark.parametrize("servers", [thorough(1), thorough(2), 3, thorough(5)])
def test_the_reference_is_accepted(network: Network, servers: int) -> None:
    judgement = judge_adapter(ReferenceAdapter(), LockstepPlan(servers, 1_200, 5, network=network))
    assert judgement.is_accepted, str(judgement)
    assert judgement.checked > 500


@pytest.mark.thorough
def test_much_happens() -> None:
    outcome = drive(ReferenceAdapter(), LockstepPlan(seed=1))
    least = {
        "elections begun": 100,
        "elections won": 20,
        "votes given": 50,
        "writes taken": 50,
        "entries replicated": 100,
        "entries committed": 50,
        "entries overwritten": 30,
        "snapshots installed": 1,
        "reads answered": 5,
        "restarts": 30,
        "recoveries": 3,
    }
    assert outcome.figures.keys() == least.keys()
    assert {name: count for name, count in outcome.figures.items() if count < least[name]} == {}
    with_changes = drive(ReferenceAdapter(), LockstepPlan(seed=1, spares=2)).figures
    assert set(outcome.figures) | {"membership changes"} == set(with_changes) == set(FIGURES)


def test_the_same_seed_asks_for_the_same() -> None:
    def asked(seed: int) -> list[Mapping[str, Any]]:
        requests: list[Mapping[str, Any]] = []

        def note(request: Mapping[str, Any], ask: Ask) -> Any:
            requests.append(request)
            return ask(request)

        drive(Changed(note), LockstepPlan(steps=300, seed=seed))
        return requests

    assert asked(1) == asked(1) != asked(2)


def test_in_a_process_it_is_the_same_as_in_this_one() -> None:
    judgement = judge_lockstep(COMMAND, steps=400, seed=3)
    here = judge_adapter(ReferenceAdapter(), LockstepPlan(steps=400, seed=3))
    assert judgement.is_accepted
    assert (judgement.checked, judgement.details) == (here.checked, here.details)


def lazy(request: Mapping[str, Any], ask: Ask) -> Any:
    """Let servers do nothing."""
    return ask(request) if request["do"] in ("begin", "restart") else {"steps": []}


def busy(request: Mapping[str, Any], ask: Ask) -> Any:
    """Let nobody be a client."""
    return {"steps": []} if request["do"] == "propose" else ask(request)


@pytest.mark.parametrize(("change", "lacks"), [(lazy, "elections begun"), (busy, "writes taken")])
def test_an_adapter_that_does_nothing_is_not_accepted(change: Any, lacks: str) -> None:
    judgement = judge_adapter(Changed(change), LockstepPlan(steps=800, seed=1))
    assert judgement.verdict == "inconclusive"
    assert judgement.inconclusive_reason.startswith(f"{lacks}: 0, but ")


@pytest.mark.thorough
def test_an_adapter_that_does_not_recover_is_not_accepted() -> None:
    """It loses whatever is delivered late in the last run."""

    asked = []

    def change(request: Mapping[str, Any], ask: Ask) -> Any:
        asked.append(request)
        return {"steps": []} if request["do"] == "deliver" and len(asked) > 2_100 else ask(request)

    judgement = judge_adapter(Changed(change), LockstepPlan(seed=1))
    assert judgement.verdict == "inconclusive"
    assert "does not recover" in judgement.inconclusive_reason


def test_an_adapter_that_cannot_crash_within_a_step_crashes_after_it() -> None:
    """So it can replay the schedule of another adapter."""

    def change(request: Mapping[str, Any], ask: Ask) -> Any:
        assert "crash_after" not in request
        return ask(request) | ({"can": []} if request["do"] == "begin" else {})

    run = LockstepRun(Changed(change), ["1", "2", "3"], 1)
    assert run.execute(ClusterEvent(1, "timeout", "1", crash_after=1))
    assert run.down == {"1"}
    assert run.execute(ClusterEvent(2, "restart", "1"))


def test_calm_ends_when_all_know_of_a_new_entry() -> None:
    run = LockstepRun(ReferenceAdapter(), ["1", "2", "3"], 1)
    run.execute(ClusterEvent(1, "timeout", "1"))
    run.execute(ClusterEvent(2, "crash", "3"))
    assert recovers(run)
    assert not run.down
    assert {state.commit for state in run.states.values()} == {2}


@pytest.mark.parametrize(
    ("plan", "fault"),
    [
        ({"servers": 0}, "invalid servers 0: expected an integer from 1 to 9"),
        ({"servers": 10}, "invalid servers 10: expected an integer from 1 to 9"),
        ({"steps": 0}, "steps is too small: 0"),
        ({"seed": -1}, "seed is too small: -1"),
        ({"runs": 0}, "runs is too small: 0"),
        ({"steps": 5, "runs": 6}, "6 runs need at least as many steps, not 5"),
    ],
)
def test_plans_that_make_no_sense(plan: dict[str, int], fault: str) -> None:
    with pytest.raises(UsageError, match=f"^{fault}$"):
        LockstepPlan(**plan)  # type: ignore[arg-type]


def test_no_time_at_all() -> None:
    judgement = judge_adapter(ReferenceAdapter(), LockstepPlan(max_seconds=0))
    assert (judgement.verdict, judgement.inconclusive_reason) == (
        "inconclusive",
        "time limit reached after 0 of 2,000 requests",
    )


@pytest.mark.parametrize("runs", [None, 1])
def test_too_little_time_is_no_accept(runs: int | None) -> None:
    judgement = judge_adapter(ReferenceAdapter(), LockstepPlan(steps=500_000, runs=runs, max_seconds=0.3))
    assert judgement.verdict == "inconclusive"
    assert judgement.inconclusive_reason.startswith("time limit reached after ")
    assert judgement.checked
