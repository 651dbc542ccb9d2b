"""The verdicts of `raftproof judge adapter` without options. Each test takes minutes."""

from typing import Any

import pytest

from examples.libraries.catalogue import describe
from raftproof.judging.adapter import AdapterJudgement, judge_adapter
from tests.support.seeds import discover
from tests.support.toolchains import adapter
from tests.system.adapters.support import KNOWN_NEGLECTS, assert_accepted_but_for_stalled_elections, violated

pytestmark = pytest.mark.thorough


def judged(name: str, **options: Any) -> AdapterJudgement:
    return judge_adapter(adapter(name, *describe(name).options), **options)


def test_the_stale_read_of_raft_rs_is_found() -> None:
    discover(
        lambda seed: judged("raft_rs", seed=seed, fail_fast=True),
        lambda judgement: "Linearizable Reads" in violated(judgement),
        at_least=4,
    )


def test_raft_rs_is_accepted_with_the_workarounds() -> None:
    command = adapter("raft_rs", "--check-quorum", "--workarounds", "--async-ready")
    judgement = judge_adapter(command, effort=0.5, allow=KNOWN_NEGLECTS["raft_rs"])
    assert_accepted_but_for_stalled_elections(judgement)


def has_both_safety_bugs(judgement: AdapterJudgement) -> bool:
    reproductions = [each for finding in judgement.findings for each in finding.reproductions]
    violations = [each for each in reproductions if each.symptom.kind == "safety"]
    causes = {(each.symptom.requirement, guard) for each in violations for guard in each.guards}
    commits_too_early = "commit-without-a-quorum" in {guard for _, guard in causes}
    return commits_too_early and ("Election Safety", "lead-without-a-quorum") in causes


def test_both_safety_bugs_of_microraft_are_found() -> None:
    discover(lambda seed: judged("microraft", seed=seed), has_both_safety_bugs, of=3)
