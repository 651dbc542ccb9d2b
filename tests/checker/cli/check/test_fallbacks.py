"""A search that gives up never leaves a positive verdict about smaller bounds than the check asks for."""

import json
import shlex
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from raftproof.checking.engine import Counterexample
from raftproof.checking.engine.result import ReducedBounds, blank_result, may_be_violated
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.suite import Exploration
from tests.checker.cli.test_cli import run

Capture = pytest.CaptureFixture[str]

MODULE = """
from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import Snapshot, Step
from raftproof.checking.raft.mutants import MUTANTS

class SecondCompactionForgetsMembers(Raft):  # the bug of async-raft#134
    def compacted_log(self, log, index, content):
        has_change = any(change <= index for change in log.changes)
        members = log.configuration_at(index) if has_change else self.first_configuration
        return log.compacted_to(Snapshot(index, log.term_at(index), content, members))

class ActsInTheOldTerm(Raft):  # this is safe, but its steps cannot be sorted by term
    def handle_message(self, state, input):
        if input.message.term > state.current_term and state.leader_id not in (None, state.id):
            return Step(replace(state, leader_id=None))
        return super().handle_message(state, input)

class AlsoForgetsItsVote(ActsInTheOldTerm, MUTANTS["never-persist-vote"].variant):
    pass
"""

UNSORTABLE = "--rules undecided:ActsInTheOldTerm"


@pytest.fixture(autouse=True)
def own_module(write_module: Callable[[str, str], None]) -> None:
    write_module("undecided", MODULE)


def checked(options: str, folder: Path, capsys: Capture) -> tuple[int, str, dict[str, Any]]:
    """Return the exit code, the output as one line, and the JSON document."""
    file = folder / "result.json"
    code, out, err = run(["check", *shlex.split(options), "--workers", "1", "--json", str(file)], capsys)
    assert file.exists(), err
    return code, " ".join(out.split()), json.loads(file.read_bytes())


@pytest.mark.slow
def test_an_alarm_is_confirmed_with_as_many_events_as_it_needs(tmp_path: Path, capsys: Capture) -> None:
    rules = "--rules undecided:SecondCompactionForgetsMembers"
    bounds = "--servers 2 --terms 2 --writes 0 --crashes 0 --changes 1 --compactions 1"
    code, text, document = checked(f"{rules} {bounds} --save {tmp_path / 'found'}", tmp_path, capsys)
    assert (code, document["longer_run"]["bounds"]["compactions"]) == (0, 2)
    assert "HOLDS: only within the bounds; with 2 compactions," in text
    assert document["exceeds"] == ["2 compactions instead of at most 1"]
    assert run(shlex.split(text.split("To repeat it: raftproof ")[1].split(" HOLDS")[0]), capsys)[0] == 1


@pytest.mark.slow
def test_a_counterexample_cannot_exceed_any_number(tmp_path: Path, capsys: Capture) -> None:
    rules = "--rules undecided:SecondCompactionForgetsMembers"
    bounds = "--servers 2 --terms 2 --writes 0 --crashes 0 --changes 1 --compactions any"
    code, text, document = checked(f"{rules} {bounds} --save {tmp_path / 'found'}", tmp_path, capsys)
    assert (code, document["bounds"]["compactions"], "exceeds" in text) == (1, 2, False)
    assert run(shlex.split(text.split("To repeat it: raftproof ")[1].split(" VIOLATED")[0]), capsys)[0] == 1


@pytest.mark.slow
def test_a_number_holds_if_only_that_number_can_be_decided(tmp_path: Path, capsys: Capture) -> None:
    options = f"{UNSORTABLE} --servers 2 --terms 2 --writes 0 --crashes 1 --property election-safety"
    code, text, document = checked(options, tmp_path, capsys)
    assert (code, document["bounds"]["crashes"], document["by_epochs"], "any number" in text) == (0, 1, False, False)


@pytest.mark.slow
def test_the_same_rules_with_a_bug_within_the_number_are_violated(tmp_path: Path, capsys: Capture) -> None:
    options = "--rules undecided:AlsoForgetsItsVote --servers 3 --terms 2 --writes 0 --crashes 1"
    code, text, document = checked(f"{options} --property election-safety", tmp_path, capsys)
    assert (code, document["bounds"]["crashes"], "exceeds" in text) == (1, 1, False)


@pytest.mark.slow
def test_smaller_counts_are_inconclusive_and_the_advice_works(tmp_path: Path, capsys: Capture) -> None:
    options = f"{UNSORTABLE} --servers 2 --terms 2 --writes 0 --crashes any --property election-safety"
    code, text, document = checked(options, tmp_path, capsys)
    assert (code, document["verdict"]) == (3, "inconclusive")
    assert document["established"] == "all properties are true with at most 1 crash"
    assert {checked["status"] for checked in document["properties"] if checked["kind"] == "always"} == {"inconclusive"}
    assert "only behaviours with at most 1 crash were checked" in text
    assert "raftproof check --servers 2 --terms 2 --writes 0 --crashes 2" in text

    assert "give a number in place of `any`" in text

    code, text, _ = checked(f"{options} --crashes 1 --mode reference", tmp_path, capsys)
    assert (code, "any number" in text) == (0, False)


@pytest.mark.slow
def test_the_hints_of_a_fallback_make_the_suite_inconclusive(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    exploration = Exploration("two", Bounds(servers=2, writes=0, candidates={1: 0})).unrestricted()
    monkeypatch.setattr("raftproof.checking.raft.suite.selection.SUITE", [exploration])
    code, text, document = checked(f"{UNSORTABLE} --exploration two --property election-safety", tmp_path, capsys)
    assert (code, document["established"]) == (3, "all properties are true with fixed candidates")
    assert document["explorations"][0]["result"]["bounds"]["candidates"] == {"1": 0}
    assert "To look for a violation beyond the bounds that were checked" in text


@pytest.mark.parametrize(
    ("is_reported", "alarm", "verdict"),
    [
        (True, "Refinement", "deviates"),
        (True, "Election Safety", "inconclusive"),
        (False, "Refinement", "inconclusive"),
    ],
)
def test_only_an_alarm_that_repeats_a_reported_deviation_is_closed(is_reported: bool, alarm: str, verdict: str) -> None:
    deviation = Counterexample("Refinement", (), (), ()) if is_reported else None
    reduction = ReducedBounds(may_be_violated(alarm), "any number of crashes", "at most 1 crash")
    assert replace(blank_result("", complete=True), deviation=deviation, narrowings=(reduction,)).verdict == verdict
