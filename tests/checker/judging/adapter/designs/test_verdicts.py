"""Each design is accepted without a baseline, and rejected once a safety bug or a liveness bug is planted in it."""

import pytest

from raftproof import judge_adapter
from raftproof.judging.adapter.protocol import ClusterSetup
from raftproof.kit import Cluster
from raftproof.testing import assert_follows_raft, script
from tests.checker.judging.adapter.adapters import random_run
from tests.checker.judging.adapter.designs.bugs import StampsTheTermOnRelease
from tests.checker.judging.adapter.designs.catalogue import DESIGNS
from tests.support.seeds import SEED_OFFSET, discover
from tests.support.sizes import sized

EFFORT = 0.003

EFFORT_FOR_BUGS = 0.03
"""Rarely used up, because the search ends at the first violation."""


def assert_rejected(server: type, kind: str) -> None:
    discover(
        lambda seed: judge_adapter(server, only=["random"], effort=EFFORT_FOR_BUGS, seed=seed, fail_fast=True),
        lambda judgement: judgement.verdict == "reject" and judgement.findings[0].kind == kind,
    )


@pytest.mark.slow
@pytest.mark.parametrize("name", DESIGNS)
def test_a_random_run_follows_the_specification(name):
    run = random_run(Cluster(name, DESIGNS[name].build()), ClusterSetup(seed=SEED_OFFSET).resized(3), 300)
    assert (run.record.violation, run.checker.validator.deviations) == (None, {})


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["retry", "term-1"], DESIGNS))
def test_a_design_is_accepted(name):
    judgement = judge_adapter(DESIGNS[name].build(), effort=EFFORT, seed=SEED_OFFSET)
    assert judgement.verdict == "accept", str(judgement)


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["truncate"], DESIGNS))
def test_a_safety_bug_is_rejected(name):
    design = DESIGNS[name]
    assert_rejected(design.build(design.safety_bug), "safety")


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["retry"], DESIGNS))
def test_a_liveness_bug_is_rejected(name):
    design = DESIGNS[name]
    assert_rejected(design.build(design.liveness_bug), "stall")


@pytest.mark.slow
def test_a_parked_heartbeat_must_not_get_a_later_term():
    events = (
        "timeout 1; RequestVote 1->2; RequestVoteResponse 2->1; heartbeat 1; timeout 2; RequestVote 2->1; heartbeat 1"
    )
    with pytest.raises(AssertionError, match="deviation outside the proof: append-entries-from-anyone"):
        assert_follows_raft(DESIGNS["park"].build(StampsTheTermOnRelease), script(events))
