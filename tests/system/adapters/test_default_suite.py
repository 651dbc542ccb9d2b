"""The verdicts of `raftproof judge adapter` without options. Each test takes minutes."""

import pytest

from adapters.catalogue import describe
from raftproof.adapter import AdapterJudgement, judge_adapter
from tests.support.toolchains import adapter

pytestmark = pytest.mark.thorough


def judged(name: str) -> AdapterJudgement:
    return judge_adapter(adapter(name, *describe(name).options))


@pytest.mark.parametrize("name", ["etcd_raft", "raft_rs"])
def test_a_correct_library_is_accepted(name: str) -> None:
    judgement = judged(name)
    assert judgement.is_accepted, str(judgement)


def test_both_safety_bugs_of_microraft_are_found() -> None:
    judgement = judged("microraft")
    reproductions = [each for finding in judgement.findings for each in finding.reproductions]
    violations = [each for each in reproductions if each.symptom.kind == "safety"]
    causes = {(each.symptom.rule, guard) for each in violations for guard in each.guards}
    assert "commit-without-a-quorum" in {guard for _, guard in causes}, str(judgement)
    assert ("Election Safety", "lead-without-a-quorum") in causes, str(judgement)
