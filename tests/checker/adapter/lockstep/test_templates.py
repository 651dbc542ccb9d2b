"""The templates in adapters/templates build, pass the questions and are accepted."""

import shlex
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
from raftproof.adapter.driver import LockstepPlan
from raftproof.adapter.explore.api import LibraryCheck, property_names
from raftproof.adapter.scripts.api import judge_script_on

from adapters.catalogue import ADAPTERS
from raftproof.adapter.api import judge_adapter
from raftproof.adapter.process import AdapterProcess
from raftproof.adapter.self_check import QUESTIONS, check_adapter
from raftproof.cli.main import main
from raftproof.raft import Bounds
from tests.support import toolchains


@pytest.mark.thorough
@pytest.mark.parametrize("language", ["c", "go", "go_threads", "rust", "java"])
def test_a_template_is_correct(language: str) -> None:
    with closing(AdapterProcess(toolchains.adapter(f"templates/{language}"))) as adapter:
        judgement = check_adapter(adapter)
        lacks_crash_after = language == "go_threads"
        assert judgement.checked == len(QUESTIONS) - lacks_crash_after, str(judgement)
        judgement = judge_script_on(adapter, "figure-8")
        assert judgement.is_accepted, str(judgement)
        for servers, steps in ((1, 400), (2, 400), (3, 2_000), (5, 2_400)):
            judgement = judge_adapter(adapter, LockstepPlan(servers, steps, seed=1))
            assert judgement.is_accepted, str(judgement)


@pytest.mark.thorough
@pytest.mark.parametrize("language", ["go", "rust", "java"])
def test_a_kit_can_be_explored(language: str) -> None:
    bounds = Bounds(terms=1, writes=0, crashes=1, crash_points=True)
    result = LibraryCheck(
        shlex.join(toolchains.adapter(f"templates/{language}")), bounds, property_names(bounds)
    ).check()
    assert (result.verdict, result.differences) == ("holds", ()), result.doubt


def built_without(directory: Path, template: str, condition: str, *command: str) -> str:
    """Build a copy of a template for Go whose Raft lacks a condition; return the program."""
    toolchains.adapter(f"templates/{template}")  # skips the test without Go
    shutil.copytree(ADAPTERS / "templates" / template, directory / template)
    source = directory / template / "raft.go"
    assert source.read_text().count(condition) == 1
    source.write_text(source.read_text().replace(condition, ""))
    subprocess.run(["go", *command, "-o", "adapter"], cwd=source.parent, check=True)
    return str(source.with_name("adapter"))


@pytest.mark.thorough
def test_both_suites_find_a_commit_of_an_old_term(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    buggy = built_without(tmp_path, "go", " && r.termAt(index) == r.Term", "build")
    assert main(["check", "--adapter", buggy]) == 1
    assert "the entry is of the leader's own term" in " ".join(capsys.readouterr().out.split())
    assert main(["judge", "lockstep", "--adapter", buggy, "--effort", "0.01"]) == 1
    assert "commit-of-old-terms" in capsys.readouterr().out


@pytest.mark.thorough
def test_a_vote_that_returns_in_a_later_election_is_found(tmp_path: Path) -> None:
    """The classic bug of this style: the state is not checked again after a blocking call."""
    buggy = built_without(tmp_path, "go_threads", " && r.CurrentTerm == args.Term", "test", "-c")
    assert main(["judge", "lockstep", "--adapter", buggy, "--seed", "1", "--steps", "4000"]) == 1
