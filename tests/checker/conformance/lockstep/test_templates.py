"""The templates in adapters/templates build, pass the questions and are accepted."""

from contextlib import closing

import pytest

from raftproof.conformance.lockstep.adapter import AdapterProcess
from raftproof.conformance.lockstep.adapter_check import QUESTIONS, check_adapter
from raftproof.conformance.lockstep.api import LockstepPlan, judge_adapter
from tests.conftest import ROOT
from tests.support.toolchains import BUILD, build, go_program, java_command, rust_program

TEMPLATES = ROOT / "adapters/templates"


def c_command() -> list[str]:
    into = str(BUILD / "c_template")
    build(TEMPLATES / "c", ["cc", "--version"], ["cc", "-Wall", "-Werror", "-o", into, "adapter.c"])
    return [into]


COMMANDS = {
    "c": c_command,
    "go": lambda: [str(go_program(TEMPLATES / "go", "go_template"))],
    "rust": lambda: [str(rust_program(TEMPLATES / "rust", "adapter"))],
    "java": lambda: java_command(TEMPLATES / "java", "Adapter"),
}


@pytest.mark.thorough(but=["[c]"])
@pytest.mark.parametrize("language", COMMANDS)
def test_a_template_is_correct(language: str) -> None:
    with closing(AdapterProcess(COMMANDS[language]())) as adapter:
        judgement = check_adapter(adapter)
        assert judgement.checked == len(QUESTIONS), str(judgement)
        for servers, steps in ((1, 400), (2, 400), (3, 2_000), (5, 1_200)):
            judgement = judge_adapter(adapter, LockstepPlan(servers, steps, seed=1))
            assert judgement.is_accepted, str(judgement)
