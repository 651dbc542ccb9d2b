"""`check_adapter` never says "holds" unless it has finished everything, and its counterexamples can be replayed."""

from typing import Any

import pytest

from raftproof import check_adapter, replay_schedule
from raftproof.checking.raft import MUTANTS
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.self_check import QuestionResult
from raftproof.oracle.errors import NoResponseError
from tests.checker.judging.adapter.adapters import Ask, Changed, mutant
from tests.checker.judging.adapter.model_checking.support import TINY, checked


@pytest.mark.parametrize("do", ["begin", "run"])
@pytest.mark.parametrize("error", [KeyboardInterrupt(), NoResponseError("no response")], ids=repr)
def test_a_check_that_is_cut_short_is_inconclusive(do: str, error: BaseException) -> None:
    def fail(request: Any, ask: Ask) -> Any:
        if request["do"] == do:
            raise error
        return ask(request)

    assert str(checked(Changed(fail))).endswith(f"INCONCLUSIVE: {str(error) or 'interrupted'}.")


def test_a_failed_self_check_establishes_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    failure = QuestionResult("elects", "Is a leader elected?", "no")
    monkeypatch.setattr("raftproof.judging.adapter.model_checking.api.run_self_check", lambda *_: [failure])
    result = check_adapter(ReferenceAdapter(), TINY)
    assert (result.verdict, result.conclusion.established) == ("inconclusive", "")


def test_a_refused_cluster_does_not_prevent_the_other_explorations() -> None:
    def refuse_one_server(request: Any, ask: Ask) -> Any:
        return {"unsupported": "too few servers"} if request.get("servers") == ["1"] else ask(request)

    result = checked(Changed(refuse_one_server), None, explorations=["one server", "one write"], max_states=2)
    assert (result.verdict, len(result.explorations)) == ("inconclusive", 2)
    assert "too few servers" in result.headline


@pytest.mark.slow
def test_a_violation_that_only_the_search_sees_gives_way_to_its_effect() -> None:
    name = "append-behind-snapshot"
    findings = checked(mutant(name), MUTANTS[name].bounds).findings
    assert {replay_schedule(mutant(name), finding.main.saved).verdict for finding in findings} == {"reject"}
