"""The public API and the pytest fixture offer every judge, and no internal parameters."""

import inspect
from pathlib import Path

import pytest

import raftproof
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.cli.catalogue import commands_in
from raftproof.pytest_plugin import Judge
from raftproof.raft.rules import variant_named
from tests.checker.threads.lab.bugs import LAB
from tests.conftest import ROOT
from tests.support.toolchains import supported_go


@pytest.mark.parametrize("name", [command.name.split()[1] for command in commands_in("judge")])
def test_every_judge_command_is_a_function_and_a_fixture_method(name: str, judge: Judge, tmp_path: Path) -> None:
    missing = str(tmp_path / "missing")
    with pytest.raises(raftproof.RaftproofError) as error:
        getattr(raftproof, f"judge_{name}")(missing)
    with pytest.raises(pytest.fail.Exception) as failure:
        getattr(judge, name)(missing)
    assert str(failure.value) == str(error.value)


def test_a_rejected_adapter_fails_the_test(judge: Judge) -> None:
    buggy = ReferenceAdapter(variant_named("half-rounded-up"), "buggy")
    with pytest.raises(pytest.fail.Exception, match="REJECT"):
        judge.adapter(buggy, only=["scripts"], servers=4, fail_fast=True, workers=1)


@pytest.mark.thorough
def test_the_fixture_accepts_correct_go_programs(judge: Judge) -> None:
    supported_go()
    assert judge.threads(ROOT / "adapters/templates/go_threads", runs=3, workers=1).checked == 3
    assert "snapshots: excluded by the options" in judge.lab(LAB, part="C", runs=3, workers=1).left_out
    assert judge.course(LAB, runs=1, workers=1).checked


def test_check_has_no_internal_parameters() -> None:
    internal = {"tour", "fingerprints", "measure_coverage", "first_attempt", "falls_back"}
    assert internal.isdisjoint(inspect.signature(raftproof.check).parameters)
