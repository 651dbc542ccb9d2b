"""Tests that every lockstep adapter must pass."""

import subprocess

import pytest

from adapters.catalogue import describe, library_names
from adapters.cli import main
from raftproof.adapter import judge_script
from tests.support.toolchains import adapter

LOCKSTEP = [name for name in library_names() if describe(name).mode == "lockstep"]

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


@pytest.mark.parametrize("name", LOCKSTEP)
def test_figure_8(name: str) -> None:
    judgement = judge_script(adapter(name, *describe(name).options), "figure-8")
    verdict, text = FIGURE_8.get(name, ("accept", "are allowed"))
    assert judgement.verdict == verdict, str(judgement)
    assert text in str(judgement)


@pytest.mark.parametrize("name", LOCKSTEP)
def test_an_adapter_ends_with_its_input(name: str) -> None:
    begin = '{"do": "begin", "servers": ["1", "2", "3"], "seed": 1}\n'
    done = subprocess.run(adapter(name), input=begin, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr


def test_the_command_records_a_library_that_cannot_run_in_lockstep(capsys: pytest.CaptureFixture[str]) -> None:
    adapter("hashicorp_raft")
    assert main(["hashicorp_raft", "--", "-servers", "1", "-duration", "1s"]) == 0
    assert "raftproof judge trace " in capsys.readouterr().err
    assert main(["hashicorp_raft", "--script", "figure-8"]) == 2
