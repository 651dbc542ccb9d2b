"""Adapters of 0.2.0 declare the capability "run" and describe a state hash. Both are ignored now."""

from collections.abc import Mapping
from typing import Any

import pytest

from raftproof import judge_adapter, replay_schedule
from raftproof.testing import assert_follows_raft, script
from tests.checker.judging.adapter.adapters import Ask, Changed, mutant, sampled
from tests.checker.judging.adapter.designs.templates import PlainAdapter
from tests.conftest import ROOT


class OlderAdapter(PlainAdapter):
    """The Python template of 0.2.0, which imports the installed kit."""

    can = ("run", "crash_after", "batch")
    ignored_fields = ("Raft.logger",)


def test_an_older_python_adapter_works_in_pytest() -> None:
    assert_follows_raft(OlderAdapter, script("timeout 1; recover"))


@pytest.mark.slow
def test_an_older_python_adapter_is_accepted() -> None:
    judgement = judge_adapter(OlderAdapter, only=["self-check", "scripts"], servers=3, workers=1)
    assert judgement.is_accepted, str(judgement)


@pytest.mark.slow
def test_a_copied_kit_may_declare_run_but_never_gets_that_request() -> None:
    def declare_run(request: Mapping[str, Any], ask: Ask) -> Any:
        assert request["do"] != "run"
        response = ask(request)
        return response | {"can": ["run", *response["can"]]} if "can" in response else response

    judgement = sampled(Changed(declare_run))
    assert judgement.is_accepted, str(judgement)


def test_a_counterexample_of_the_removed_exploration_still_replays() -> None:
    judgement = replay_schedule(mutant("never-persist-vote"), ROOT / "tests/data/schedules/saved-by-check-adapter.json")
    assert judgement.verdict == "reject"
