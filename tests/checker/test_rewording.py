"""Sentences are only text: rewording the guards, or the comments of the core, changes no result."""

import ast
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from raftproof import check_raft, judge_trace
from raftproof.checking.raft.rules_loader import design_of, needs_full_audit
from raftspec import raft
from tests.checker.judging.monitors.test_allow import STEPS
from tests.checker.judging.monitors.test_designs import TRACES
from tests.conftest import ROOT


def results() -> list[Any]:
    """Judge the traces that break a guard or that have one waived, with and without `allow`, and check a cluster."""
    checked = check_raft(servers=2, terms=2, writes=0, crashes=0)
    found: list[Any] = [needs_full_audit(design_of(None)), checked.verdict, checked.states]
    for records, guards in (*STEPS.values(), *TRACES.values()):
        for allowed in ([], guards):
            judgement = judge_trace(records, allow=allowed)
            found.append([judgement.verdict, [[one.guard, one.is_unsafe] for one in judgement.deviations]])
    return found


def reword(file: Path) -> None:
    """Give every docstring and every guard the same text, and replace all comments."""
    tree = ast.parse(file.read_bytes())
    for node in ast.walk(tree):
        match node:
            case ast.Expr(ast.Constant(str()) as text) | ast.Call(ast.Name("Guard"), [ast.Constant() as text, *_]):
                text.value = "reworded"
    file.write_text(f"# Reworded.\n{ast.unparse(tree)}\n", encoding="utf-8")


@pytest.mark.slow
def test_rewording_changes_no_verdict_and_no_count(tmp_path: Path) -> None:
    for package in (ROOT / "spec/raftspec", ROOT / "impl/raftimpl"):
        shutil.copytree(package, tmp_path / package.name, ignore=shutil.ignore_patterns("__pycache__"))
    for file in (tmp_path / "raftspec/raft.py", *tmp_path.glob("raftimpl/core/*.py")):
        reword(file)
    path = os.pathsep.join([str(tmp_path), *sys.path])
    printed = subprocess.check_output([sys.executable, "-P", __file__], env=os.environ | {"PYTHONPATH": path})
    assert json.loads(printed) == results()


if __name__ == "__main__":
    assert {guard.meaning for action in raft.ACTIONS for guard in action.guards} == {"reworded"}
    print(json.dumps(results()))
