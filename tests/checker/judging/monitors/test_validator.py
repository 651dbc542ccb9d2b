"""`only_safety` finds the same safety violations as the full check; `step_deviations` describes the last step."""

from collections.abc import Sequence

import msgspec
import pytest

from raftproof.checking.raft.rules_loader import design_of
from raftproof.judging.adapter.protocol import ClusterSetup
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.monitors.validator import StepValidator
from raftproof.oracle.errors import InconclusiveError, MalformedStepError
from raftproof.oracle.trace_format import TraceHeader, TraceStep
from tests.checker.judging.adapter.adapters import random_run
from tests.checker.judging.trace.sample_traces import (
    COMMITMENT,
    SNAPSHOT,
    Record,
    header,
    log,
    state,
    step,
)


def parsed(records: Sequence[Record]) -> tuple[TraceHeader, list[TraceStep]]:
    return msgspec.convert(records[0], TraceHeader), msgspec.convert(records[1:], list[TraceStep])


def outcome(validator: StepValidator, steps: Sequence[TraceStep]) -> tuple[int, str]:
    """Return the number of accepted steps, and why the next one is not accepted."""
    try:
        violation = next(filter(None, map(validator.step, steps)), None)
    except (InconclusiveError, MalformedStepError) as error:
        return validator.checked, repr(error)
    return validator.checked, f"{violation.requirement}: {violation.reason}" if violation else ""


@pytest.mark.parametrize(
    "mutant",
    ["half-rounded-down", "never-persist-vote", "forget-log", "no-consistency-check", "truncate-always"],
)
def test_both_validators_reject_the_same_step(mutant: str) -> None:
    for seed in range(30):
        run = random_run(ReferenceAdapter(design_of(mutant).rules), ClusterSetup(spares=("4",), seed=seed), 300)
        fast = StepValidator(run.support.header, only_safety=True)
        full = StepValidator(run.support.header)
        checked, reason = outcome(fast, run.record.steps)
        assert (checked, reason) == outcome(full, run.record.steps)
        assert [fast.log_of(server) for server in run.servers] == [full.log_of(server) for server in run.servers]
        assert not fast.deviations
        assert not fast.step_deviations
        if reason:
            return
    pytest.fail("no run was rejected")


def test_the_entries_of_a_snapshot_are_those_of_its_sender() -> None:
    first, steps = parsed([header(), *SNAPSHOT])
    steps[-2] = msgspec.structs.replace(steps[-2], log=None)
    validator = StepValidator(first, only_safety=True)
    assert outcome(validator, steps) == (len(steps), "")
    assert validator.log_of("c") == validator.log_of("a")


def test_step_deviations_describe_only_the_last_step() -> None:
    campaigns = [step("a", "timeout", state(term, "a", "leader", 1, 1)) for term in (2, 3)]
    first, steps = parsed([header(), *COMMITMENT, *campaigns, step("b", "other", state(1, "a", "follower", 1, 1))])
    validator = StepValidator(first, allow=["campaign-as-leader"])
    outcome(validator, steps[:-1])
    assert [(one.guard, one.count, one.is_allowed, one.first.where) for one in validator.step_deviations] == [
        ("campaign-as-leader", 1, True, "step 11"),
        ("lead-without-a-quorum", 1, False, "step 11"),
    ]
    assert validator.step(steps[-1]) is None
    assert not validator.step_deviations


@pytest.mark.parametrize("strict", [False, True])
def test_a_rejected_step_has_its_deviations(strict: bool) -> None:
    first, steps = parsed([header(), *COMMITMENT, step("b", "start", state(1, "a", "follower", 0, 0), log=log(0))])
    validator = StepValidator(first, strict=strict)
    assert outcome(validator, steps)[1]
    assert [one.guard for one in validator.step_deviations] == ["Restart.log"]
