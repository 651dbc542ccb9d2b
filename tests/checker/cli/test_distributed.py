"""Commands have the same results in one process, in many, and on Ray, also if processes are killed."""

import json
import re
import subprocess
import sys
import time
from importlib.util import find_spec
from pathlib import Path
from random import Random
from typing import Any

import pytest

from raftproof.cli import main
from tests.conftest import ROOT
from tests.support.programs import program_of
from tests.support.sizes import sized

PROGRAM = [sys.executable, "-m", "raftproof"]
CHECK = ["check", "--servers=2", "--writes=1", "--crashes=1"]
NEEDS_RAY = pytest.mark.skipif(not find_spec("ray"), reason="the extra distributed is not installed")

DYING = """
import os
from raftimpl.core.raft import Raft

class Rules(Raft):
    def step(self, state, input):
        if state.commit_index == 2 and not os.path.exists(__file__ + ".killed"):
            open(__file__ + ".killed", "w").close()
            os.kill(os.getpid(), 9)
        return super().step(state, input)
"""


def result(*arguments: str, directory: Path | None = None) -> Any:
    def without_measurements(fields: dict[str, Any]) -> dict[str, Any]:
        # "not_measured" says why a library's code coverage is missing, and Ray is one such reason.
        return {name: value for name, value in fields.items() if not re.search("second|memory|not_measured", name)}

    output = subprocess.run(
        [sys.executable, "-m", program_of(arguments[0]).name, *arguments, "--json=-"],
        cwd=directory,
        stdout=subprocess.PIPE,
        check=False,
    ).stdout
    return json.loads(output, object_hook=without_measurements)


@pytest.mark.slow
@pytest.mark.parametrize("option", sized(["--cases=2"], plus=[pytest.param("--ray=local:2", marks=NEEDS_RAY)]))
def test_the_task_of_a_killed_worker_is_repeated(option: str, tmp_path: Path) -> None:
    (tmp_path / "dying.py").write_text(DYING)
    check = [*CHECK, "--mode=bfs"]  # abstraction mode does not count vectors
    divided = result(*check, "--rules=dying:Rules", option, directory=tmp_path)
    whole = result(*check)
    assert (tmp_path / "dying.py.killed").exists()
    assert divided["verdict"] == "vacuous", "it is complete, but no step differs from Raft's"
    assert (divided["cases"], divided["local_vectors"]) == (2, whole["local_vectors"])


@pytest.mark.slow
def test_a_checkpoint_counts_only_for_the_same_rules(tmp_path: Path) -> None:
    (tmp_path / "inner").mkdir()
    (tmp_path / "own.py").write_text("from inner.chosen import Rules")
    for name, verdict in (("vote-only-once", "holds"), ("half-rounded-down", "violated")):
        text = f"from raftproof.checking.raft.rules_loader import design_of\nRules = design_of({name!r}).rules"
        (tmp_path / "inner" / "chosen.py").write_text(text)
        assert result(*CHECK, "--rules=own:Rules", "--checkpoint=cases", directory=tmp_path)["verdict"] == verdict


@pytest.mark.slow
def test_a_check_that_is_killed_five_times_ends_with_the_same_result(tmp_path: Path) -> None:
    check = [*CHECK, "--crashes=2", "--candidates=1:0", "--cases=18"]  # with a hint, crashes divide the cases too
    random = Random()
    for _ in range(5):
        with subprocess.Popen([*PROGRAM, *check, f"--checkpoint={tmp_path}"], stderr=subprocess.PIPE) as process:
            any(b": complete" in line for line in process.stderr)
            time.sleep(random.random() / 2)
            process.kill()
            process.stderr.read()  # it ends only when the workers have ended too
    assert len(list(tmp_path.iterdir())) >= 5
    assert result(*check, f"--checkpoint={tmp_path}") == result(*check)


COMMANDS = {
    "counterexample": "check --mutant=never-persist-vote --terms=1 --writes=0 --crashes=1",
    "simulate": "simulate --seed=1 --steps=200 --walks=6",
    "simulate a mutant": "simulate --seed=1 --steps=200 --walks=60 --mutant=truncate-always",
    "torture": "torture --simulated --seed=1 --runs=3",
    "adapter": "judge adapter --rules=raftimpl.core.raft:Raft --only=random --effort=0.005",
    "mutants": "mutants half-rounded-down forget-log",
    "mutants of own rules": "mutants half-rounded-down --rules=raftproof.checking.raft.mutants:VoteOnlyOnce",
    "prove": "prove raft",
}


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["counterexample"], COMMANDS))
def test_two_workers_change_no_result(name: str) -> None:
    command = COMMANDS[name].split()
    assert result(*command, "--workers=2") == result(*command, "--workers=1")


@pytest.mark.slow
def test_two_workers_judge_histories_as_one_does() -> None:
    files = [str(ROOT / "tests/data/histories" / name) for name in ("stale-read.log", "read-your-write.log", "none")]
    judged = result("judge", "history", *files, "--workers=2")
    assert [each["verdict"] for each in judged["histories"]] == ["reject", "accept", "unreadable"]
    assert judged == result("judge", "history", *files, "--workers=1")


@NEEDS_RAY
@pytest.mark.slow
@pytest.mark.parametrize(
    "command", sized(list(COMMANDS.values())[:1], COMMANDS.values()), ids=sized(list(COMMANDS)[:1], COMMANDS)
)
def test_ray_changes_no_result(command: str) -> None:
    assert result(*command.split(), "--ray=local:2") == result(*command.split(), "--workers=1")


@NEEDS_RAY
@pytest.mark.slow
def test_ray_changes_only_the_example_of_a_refutation() -> None:
    """Which of many examples Z3 finds depends on the terms that its process has made before."""
    proofs = [result("prove", "code", "--mutant=forget-snapshot", each) for each in ("--ray=local:2", "--workers=2")]
    for proof in proofs:
        proof["refutation"].update(options=None, state=None, result=None)
    assert proofs[0] == proofs[1]


@pytest.mark.parametrize(
    "option", ["--workers=0", "--ray=", "--ray=local:0", "--ray=127.0.0.1:1", "--cases=0", "--checkpoint=/dev/null"]
)
def test_invalid_options(option: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main([*CHECK, option]) == 2
    assert option.partition("=")[0] in capsys.readouterr().err


@NEEDS_RAY
@pytest.mark.slow
def test_ray_forwards_plain_lines_and_the_real_error_of_a_worker() -> None:
    program = """
import importlib, sys
from raftproof.common.worker_pool import WorkerStartError, tasks_on

class NeedsMissingModule:
    def __reduce__(self):
        return importlib.import_module, ("missing_module",)

original_print = print
with tasks_on(address="local:1") as tasks:
    list(tasks.map(print, ["from a worker"]))
    sys.stdin.read()
    assert print is original_print, "Ray has replaced `print` while it forwarded the line"
    try:
        list(tasks.completed(id, [NeedsMissingModule()]))
    except WorkerStartError as error:
        print(error)
"""
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-u", "-c", program], stdin=pipe, stderr=pipe, text=True) as process:
        output = ""
        for line in process.stderr:
            output += line
            if "from a worker" in line:
                break
        _, errors = process.communicate()
    assert re.search(r"^\(call_in_folder pid=.*from a worker", output, re.MULTILINE), output + errors
    assert "cannot start a worker process: ModuleNotFoundError: No module named 'missing_module'" in errors
