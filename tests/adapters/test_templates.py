"""The templates in adapters/templates build, pass the questions and are accepted."""

import shutil
import subprocess
from pathlib import Path

import pytest

from adapters.catalogue import ADAPTERS
from raftproof.adapter import judge_adapter
from raftproof.bundle.projects import LANGUAGES
from raftproof.raft import Bounds
from tests.support import toolchains

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_template_is_accepted(language: str) -> None:
    judgement = judge_adapter(toolchains.adapter(f"templates/{language}"), effort=0.03, workers=1)
    assert judgement.is_accepted, str(judgement)
    assert "script figure-8" in [part.name for part in judgement.sampled]
    assert not [reason for reason in judgement.left_out if "figure-8" in reason]
    answers = {question.name: question.answer for question in judgement.questions}
    assert answers["unsynced"] == "yes"


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_kit_can_be_explored(language: str) -> None:
    bounds = Bounds(terms=1, writes=0, crashes=1, crash_points=True)
    judgement = judge_adapter(toolchains.adapter(f"templates/{language}"), explore=bounds, workers=1)
    assert judgement.is_accepted, str(judgement)
    assert [(each.ending, each.deviations) for each in judgement.explorations] == [("complete", ())]


def built_without(directory: Path, template: str, condition: str) -> str:
    """Build a copy of a template for Go whose Raft lacks a condition; return the program."""
    toolchains.adapter(f"templates/{template}")  # skips the test without Go
    shutil.copytree(ADAPTERS / "templates" / template, directory / template)
    source = directory / template / "raft.go"
    assert source.read_text().count(condition) == 1
    source.write_text(source.read_text().replace(condition, ""))
    subprocess.run(["go", "build", "-o", "adapter"], cwd=source.parent, check=True)
    return str(source.with_name("adapter"))


def test_a_script_and_an_exploration_find_a_commit_of_an_old_term(tmp_path: Path) -> None:
    buggy = [built_without(tmp_path, "go", " && r.termAt(index) == r.Term")]
    scripts = judge_adapter(buggy, only=["scripts"], fail_fast=True, workers=1)
    exploration = judge_adapter(buggy, explore="Figure 8", fail_fast=True, workers=1)
    for judgement in (scripts, exploration):
        assert judgement.verdict == "reject", str(judgement)
        assert "commit-of-old-terms" in judgement.findings[0].main.guards
