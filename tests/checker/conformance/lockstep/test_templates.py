"""The templates in adapters/templates build, pass the questions and are accepted."""

from contextlib import closing

import pytest

from raftproof.conformance.lockstep.adapter import AdapterProcess
from raftproof.conformance.lockstep.adapter_check import QUESTIONS, check_adapter
from raftproof.conformance.lockstep.api import judge_adapter
from raftproof.conformance.lockstep.driver import LockstepPlan
from raftproof.conformance.scripts.api import judge_script_on
from tests.support import toolchains


@pytest.mark.thorough(but=["[c]"])
@pytest.mark.parametrize("language", ["c", "go", "rust", "java"])
def test_a_template_is_correct(language: str) -> None:
    with closing(AdapterProcess(toolchains.adapter(f"templates/{language}"))) as adapter:
        judgement = check_adapter(adapter)
        assert judgement.checked == len(QUESTIONS), str(judgement)
        judgement = judge_script_on(adapter, "figure-8")
        assert judgement.is_accepted, str(judgement)
        for servers, steps in ((1, 400), (2, 400), (3, 2_000), (5, 1_200)):
            judgement = judge_adapter(adapter, LockstepPlan(servers, steps, seed=1))
            assert judgement.is_accepted, str(judgement)
