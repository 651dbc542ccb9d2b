"""Every known bug that shows in steps is found by driving the implementation that has it; nothing else is."""

import re
from dataclasses import replace

import pytest

from adapters.faulty import FAULTS
from raftproof.conformance.lockstep.api import judge_adapter
from raftproof.conformance.lockstep.driver import LockstepOutcome, LockstepPlan, drive
from raftproof.conformance.lockstep.reference_adapter import ReferenceAdapter
from raftproof.conformance.lockstep.run import LockstepRun
from raftproof.conformance.lockstep.schedules import ScheduleShrinker, replay
from raftproof.raft import MUTANTS
from raftproof.raft.mutants import ONLY_PROGRESS
from raftproof.raft.properties.reads import READ_ACTIONS
from tests.checker.conformance.lockstep.adapters import lying
from tests.checker.conformance.lockstep.mutants import FOUND, Found
from tests.conftest import ROOT

HARMLESS = [name for name, mutant in MUTANTS.items() if mutant.violates is None]
OF_READS = [name for name, mutant in MUTANTS.items() if mutant.refused in READ_ACTIONS]
NOT_EXERCISED = [
    name
    for name, mutant in MUTANTS.items()
    if mutant.refused
    and name not in OF_READS
    and (mutant.bounds.compactions or mutant.bounds.quorum_timeouts or mutant.bounds.pre_vote)
]
"""No random request asks a server to compact its log or to step aside, or says that it hears a leader."""

UNSEEN = ["count-learners"]
"""Not found with seed 1, but with others."""

INVISIBLE = [
    name for name, mutant in MUTANTS.items() if mutant.invisible not in ("", ONLY_PROGRESS) and name not in FOUND
] + OF_READS
STUCK = [name for name, mutant in MUTANTS.items() if mutant.invisible == ONLY_PROGRESS]
"""They break no safety property."""


def plan_for(found: Found) -> LockstepPlan:
    return LockstepPlan(servers=found.servers, spares=found.spares, steps=2_000, seed=1, strict=True)


def driven(name: str, plan: LockstepPlan) -> LockstepOutcome:
    return drive(ReferenceAdapter(MUTANTS[name].variant, name), plan)


def test_every_mutant_is_found_or_invisible_or_harmless_or_says_why_it_is_none_of_these() -> None:
    assert sorted([*FOUND, *INVISIBLE, *HARMLESS, *NOT_EXERCISED, *UNSEEN, *STUCK]) == sorted(MUTANTS)


@pytest.mark.thorough(but=["half-rounded-down", "compare-index-only", "forget-log"])
@pytest.mark.parametrize("name", FOUND)
def test_a_harmful_mutant_is_rejected_and_its_schedule_gets_short(name: str) -> None:
    found = FOUND[name]
    plan = plan_for(FOUND[name])
    outcome = driven(name, plan)
    assert outcome.last is not None
    assert outcome.last.rejection is not None
    assert outcome.last.rejection.rule == found.rule
    assert outcome.requests <= found.max_requests

    def begin() -> LockstepRun:
        return plan.begin(ReferenceAdapter(MUTANTS[name].variant, name), outcome.last.seed)

    run = ScheduleShrinker(begin, found.rule, LockstepPlan().shrink_requests).shrink(outcome.last.events)
    assert run is not None
    assert run.rejection is not None
    assert run.rejection.rule == found.rule
    assert len(run.events) <= found.max_shortest
    again = replay(begin, run.events)
    assert (again.rejection, again.trace, again.events) == (run.rejection, run.trace, run.events)
    for position in range(len(run.events)):
        fewer = replay(begin, [*run.events[:position], *run.events[position + 1 :]])
        assert fewer.rejection is None or fewer.rejection.rule != found.rule, f"event {position + 1} is not needed"
    correct = replay(lambda: plan.begin(ReferenceAdapter(), outcome.last.seed), run.events)
    assert correct.rejection is None


@pytest.mark.thorough(but=["half-rounded-down", "members-from-file"])
@pytest.mark.parametrize("name", FOUND)
def test_a_harmful_mutant_violates_a_property_or_differs(name: str) -> None:
    plan = replace(plan_for(FOUND[name]), strict=False)
    judgement = judge_adapter(ReferenceAdapter(MUTANTS[name].variant, name), plan)
    assert judgement.verdict == ("reject" if FOUND[name].violates else "differs"), str(judgement)
    assert judgement.rejection is None or judgement.rejection.rule == FOUND[name].violates
    assert "schedule" in judgement.details


@pytest.mark.thorough(but=["drop-vote", "raise-commit", "lose-entry-on-restart"])
@pytest.mark.parametrize("fault", [fault for fault in FAULTS if fault != "double-vote"])
def test_a_lying_adapter_is_found(fault: str) -> None:
    """Without "double-vote": it changes responses that the reference does not send."""
    judgement = judge_adapter(lying(fault), LockstepPlan(seed=1, runs=20))
    assert judgement.verdict == ("differs" if fault in ("raise-match", "wrong-term") else "reject"), str(judgement)


@pytest.mark.thorough
@pytest.mark.parametrize("name", [*INVISIBLE, *HARMLESS])
def test_what_is_harmless_or_invisible_to_the_specification_is_accepted(name: str) -> None:
    judgement = judge_adapter(ReferenceAdapter(MUTANTS[name].variant, name), LockstepPlan(seed=1))
    assert judgement.is_accepted, str(judgement)


def test_the_document_has_the_table() -> None:
    text = (ROOT / "docs/guides/lockstep.md").read_text(encoding="utf-8")
    for name, found in FOUND.items():
        row = re.search(rf"\| `{name}` \| {found.rule} \| (\d+) \| (\d+) \| {found.violates or 'none'} \|", text)
        assert row, name
        assert int(row[1]) <= found.max_requests, name
        assert int(row[2]) <= found.max_shortest, name
    for name in INVISIBLE:
        assert f"| `{name}` | not seen: {MUTANTS[name].invisible or 'random runs have no reads'} |" in text, name
    for name in NOT_EXERCISED:
        assert f"| `{name}` | not exercised | | | | |" in text, name
