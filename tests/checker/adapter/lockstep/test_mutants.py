"""Random events find where a mutant differs, and its schedule gets short. The tests of the suite have all mutants."""

from collections.abc import Mapping
from typing import Any

import pytest

from adapters.faulty import FAULTS
from raftproof.adapter.api import judge_adapter
from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.driver import LockstepPlan, drive
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.shrinking import ScheduleShrinker, replay
from raftproof.raft import MUTANTS
from tests.checker.adapter.lockstep.adapters import Ask, Changed, lying
from tests.support.marks import thorough_except

HARMLESS = [name for name, mutant in MUTANTS.items() if mutant.violates is None]

SHORTEST = {
    "compare-term-only": ("HandleRequestVote", 15),
    "count-old-votes": ("BecomeLeader", 10),
    "forget-log": ("Restart", 10),
    "commit-old-terms": ("AdvanceCommitIndex", 25),
    "truncate-always": ("HandleAppendEntries", 30),
    "match-goes-back": ("HandleAcknowledgement", 15),
    "read-locally-without-leader": ("Linearizable Reads", 10),
    "snapshot-not-restored": ("State Machine Safety", 25),
    "step-aside-clears-vote": ("Unchanged Variables", 10),
}
"""The action or property from which each differs first, and the most requests in its shrunk schedule."""


@pytest.mark.parametrize(
    "name", thorough_except(SHORTEST, "compare-term-only", "forget-log", "read-locally-without-leader")
)
def test_a_harmful_mutant_is_rejected_and_its_schedule_gets_short(name: str) -> None:
    rule, max_shortest = SHORTEST[name]
    plan = LockstepPlan(steps=8_000, seed=1, strict=True)
    outcome = drive(ReferenceAdapter(MUTANTS[name].variant, name), plan)
    assert outcome.last is not None
    assert outcome.last.rejection is not None
    assert outcome.last.rejection.rule == rule

    def begin() -> LockstepRun:
        return plan.begin(ReferenceAdapter(MUTANTS[name].variant, name), outcome.last.seed)

    run = ScheduleShrinker(begin, rule, LockstepPlan().shrink_requests).shrink(outcome.last.events)
    assert run is not None
    assert run.rejection is not None
    assert run.rejection.rule == rule
    assert len(run.events) <= max_shortest
    again = replay(begin, run.events)
    assert (again.rejection, again.trace, again.events) == (run.rejection, run.trace, run.events)
    for position in range(len(run.events)):
        fewer = replay(begin, [*run.events[:position], *run.events[position + 1 :]])
        assert fewer.rejection is None or fewer.rejection.rule != rule, f"event {position + 1} is not needed"
    correct = replay(lambda: plan.begin(ReferenceAdapter(), outcome.last.seed), run.events)
    assert correct.rejection is None


def test_a_needed_event_without_a_visible_effect_stays_in_the_schedule() -> None:
    beats = []

    def fails_after_a_heartbeat(request: Mapping[str, Any], ask: Ask) -> Any:
        if request["do"] == "begin":
            beats.clear()
        if request["do"] == "heartbeat":
            beats.append(request)
            return {"steps": []}
        return {"error": "boom"} if request["do"] == "timeout" and beats else ask(request)

    judgement = judge_adapter(Changed(fails_after_a_heartbeat), LockstepPlan(seed=1))
    assert len(judgement.details.findings[0].schedule.requests) == 2


@pytest.mark.parametrize(
    "fault",
    thorough_except([fault for fault in FAULTS if fault != "double-vote"], "drop-vote", "lose-entry-on-restart"),
)
def test_a_lying_adapter_is_found(fault: str) -> None:
    """Without "double-vote": it changes responses that the reference does not send."""
    judgement = judge_adapter(lying(fault), LockstepPlan(seed=1, runs=20))
    assert judgement.verdict == ("deviates" if fault in ("raise-match", "wrong-term") else "reject"), str(judgement)


@pytest.mark.thorough
@pytest.mark.parametrize("name", HARMLESS)
def test_harmless_mutants_are_accepted(name: str) -> None:
    judgement = judge_adapter(ReferenceAdapter(MUTANTS[name].variant, name), LockstepPlan(seed=1))
    assert judgement.is_accepted, str(judgement)
