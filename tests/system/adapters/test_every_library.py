"""Tests that every adapter must pass."""

import subprocess

import pytest

from adapters.catalogue import describe, library_names
from adapters.cli import main
from raftproof.adapter import judge_adapter
from tests.support.toolchains import adapter

DRIVEN = [name for name in library_names() if describe(name).mode == "adapter"]

NO_OP_TRAVELS_ALONG = "acknowledges no old entry unless it also gets one of the new term"

FIGURE_8 = {
    "gaggle": ("reject", "State Machine Safety"),
    "jgroups_raft": ("inconclusive", "is not elected"),
    "liferaft": ("reject", "Leader Completeness"),
    "little_raft": ("inconclusive", "does not support crash"),
    "noraft": ("inconclusive", NO_OP_TRAVELS_ALONG),
    "pysyncobj": ("inconclusive", NO_OP_TRAVELS_ALONG),
    "raftos": ("deviates", "keep-vote-in-a-newer-term"),
}
"""The verdict and a part of the report, as in docs/findings/README.md. The other libraries are accepted."""


@pytest.mark.parametrize("name", DRIVEN)
def test_figure_8(name: str) -> None:
    judgement = judge_adapter(adapter(name, *describe(name).options), only=["scripts"], servers=5, workers=1)
    verdict, text = FIGURE_8.get(name, ("accept", "no finding"))
    assert judgement.verdict == verdict, str(judgement)
    assert text in "\n".join([str(judgement), *judgement.left_out])


@pytest.mark.parametrize("name", DRIVEN)
def test_an_adapter_ends_with_its_input(name: str) -> None:
    begin = '{"do": "begin", "servers": ["1", "2", "3"], "seed": 1}\n'
    done = subprocess.run(adapter(name), input=begin, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr


def test_the_command_records_a_library_that_cannot_be_driven(capsys: pytest.CaptureFixture[str]) -> None:
    adapter("hashicorp_raft")
    assert main(["hashicorp_raft", "--", "-servers", "1", "-duration", "1s"]) == 0
    assert "raftproof judge trace " in capsys.readouterr().err
