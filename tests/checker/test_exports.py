"""A public name can be imported first, and loads only its own part of the package."""

import subprocess
import sys

import pytest

import raftproof
from tests.support.sizes import sized

pytestmark = pytest.mark.slow


def modules_loaded_by(name: str) -> list[str]:
    program = f"from raftproof import {name}; import sys; print(*sys.modules)"
    return subprocess.check_output([sys.executable, "-c", program], text=True).split()


@pytest.mark.parametrize("name", sized(["Result", "AdapterJudgement", "ThreadsJudgement"], raftproof.__all__))
def test_a_name_can_be_the_first_import(name: str) -> None:
    assert "raftproof" in modules_loaded_by(name)


def test_a_proof_of_quorums_loads_no_judge_and_no_model_checker() -> None:
    loaded = modules_loaded_by("prove_quorums")
    assert [module for module in loaded if module.startswith(("raftproof.judging", "raftproof.checking"))] == []
