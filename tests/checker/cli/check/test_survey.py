"""One run names all differences of a design from Raft, as a block that can be pasted into its class."""

import json
import re
from pathlib import Path

import pytest

from tests.checker.cli.test_cli import run
from tests.support.sizes import sized

pytestmark = pytest.mark.slow

DESIGN = """
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.design import Design


class Mine(Design):
    def handle_read_request(self, state, origin, request):
        return core.Step(state)

    def may_write_last(self, disk, state):
        return False

    def start_election(self, state, is_transfer=False):
        candidate, outputs = super().start_election(state, is_transfer)
        return core.Step(candidate, outputs[:-1])  # the timer is not reset

    def follower_commit_index(self, commit_index, leader_commit, last_new_index):
        return max(commit_index, last_new_index)  # one follower and its leader are all the servers
"""

BOUNDS = ["--servers", "2", "--terms", "1", "--writes", "1", "--crashes", "0"]


def check(source: str, name: str, folder: Path, capsys, *options: str) -> tuple[int, str]:
    (folder / f"{name}.py").write_text(source, encoding="utf-8")
    code, report, _ = run(["check", "--rules", f"{folder}/{name}.py:Mine", *options, "--workers", "1"], capsys)
    return code, report


def block_in(report: str) -> str:
    return re.search(r"^    omits = .*?^    }\n", report, re.MULTILINE | re.DOTALL)[0]


@pytest.mark.parametrize("options", sized([BOUNDS], plus=[["--exploration", "flow control"]]), ids=" ".join)
def test_the_second_run_holds(options: list[str], tmp_path: Path, capsys) -> None:
    name = f"surveyed_{len(options)}"
    code, report = check(DESIGN, name, tmp_path, capsys, *options, "--json", str(tmp_path / "report.json"))
    differences = json.loads((tmp_path / "report.json").read_bytes())["differences"]
    assert (code, differences["omits"]) == (1, ["reads", "postponed writes"])
    assert set(differences["waivers"]) == {"Election Timer Is Reset Correctly", "HandleAppendEntries.commit index"}
    assert "may meet more" not in " ".join(report.split())
    code, report = check(DESIGN + block_in(report), f"{name}_again", tmp_path, capsys, *options)
    assert code == 0
    assert "HOLDS: apart from 2 waivers, without reads or postponed writes," in report


def test_no_waiver_is_suggested_if_clients_see_harm_anyway(tmp_path: Path, capsys) -> None:
    forgetful = DESIGN + "\n    def durable_writes(self, before, after):\n        return ()\n"
    code, report = check(forgetful, "forgetful_design", tmp_path, capsys, *BOUNDS)
    assert code == 1
    assert "No waiver can help" in report
    assert "waivers = {" not in report


def test_a_question_about_one_property_gets_no_survey(tmp_path: Path, capsys) -> None:
    asked = ["--property", "Election Timer Is Reset Correctly"]
    _, report = check(DESIGN, "asked_design", tmp_path, capsys, *BOUNDS, *asked)
    assert "1 difference from Raft, and may meet more" in " ".join(report.split())
