"""A verdict is about the bounds that the user has named. A run that needs more is only mentioned beside it."""

import json
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from raftproof import Bounds, check_raft
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages import deviations
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.common.resource_limits import INTERRUPTED, LimitError
from tests.checker.cli.test_cli import run
from tests.support.screens import assert_fits_the_screen, run_on_screen
from tests.support.sizes import sized

pytestmark = pytest.mark.slow

Capture = pytest.CaptureFixture[str]

MODULE = """
from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import EMPTY_DISK, Step

class Forgetful(Raft):  # two servers keep Leader Completeness through one crash, but not through two
    def start(self, server, disk=EMPTY_DISK):
        state = super().start(server, disk)
        return replace(state, log=replace(state.log, entries=state.log.entries[:-1]))

class VotesAgainAfterTwoRestarts(Raft):  # a single server needs a restart before each further term
    def become_leader(self, state):
        leader, outputs = super().become_leader(state)
        return Step(replace(leader, voted_for=None) if leader.current_term == 3 else leader, outputs)
"""

FORGETFUL = "check --rules longer:Forgetful --property leader-completeness --servers 2 --terms 2 --writes 0"
NO_LOG_CHECK = "--mutant vote-for-whoever-asks-first --servers 3"
ONE_SERVER = "--servers 1 --terms 3 --writes 0"


@pytest.fixture(autouse=True)
def own_module(write_module: Callable[[str, str], None], monkeypatch: pytest.MonkeyPatch) -> None:
    write_module("longer", MODULE)
    monkeypatch.setattr(deviations, "CONTINUATIONS", 30)
    monkeypatch.setattr(deviations, "LIVENESS_CONTINUATIONS", 1)


def answer(command: str, capsys: Capture) -> tuple[int, str, dict[str, Any]]:
    """Return the exit code, the report with each paragraph on one line, and the JSON document."""
    code, out, _ = run([*shlex.split(command), "--workers=1", "--json=result.json"], capsys)
    text = "\n".join(" ".join(paragraph.split()) for paragraph in out.split("\n\n"))
    return code, text, json.loads(Path("result.json").read_bytes())


@pytest.mark.parametrize("search", sized(["", "--mode reference"], plus=["--mode abstraction", "--mode bfs"]))
@pytest.mark.parametrize(("crashes", "code"), [("1", 0), ("2", 1)])
def test_every_mode_answers_for_the_named_crashes(search: str, crashes: str, code: int, capsys: Capture) -> None:
    assert answer(f"{FORGETFUL} --crashes {crashes} {search}", capsys)[0] == code


def test_the_verdict_mentions_the_longer_run_which_is_saved(capsys: Capture) -> None:
    code, text, document = answer(f"{FORGETFUL} --crashes 1 --save found", capsys)
    assert text.endswith("\nHOLDS: only within the bounds; with 2 crashes, Leader Completeness is violated.")
    assert (code, document["counterexample"], document["bounds"]["crashes"]) == (0, None, 1)
    assert document["exceeds"] == ["2 crashes instead of at most 1"]
    assert document["longer_run"]["bounds"]["crashes"] == 2
    assert "any number" not in text
    assert run(shlex.split(text.split("To repeat it: raftproof ")[1].splitlines()[0]), capsys)[0] == 1


def test_a_verdict_with_a_longer_run_fits_the_screen(capsys: Capture) -> None:
    assert_fits_the_screen(run_on_screen(f"{FORGETFUL} --crashes 1 --workers 1", capsys)[1])


@pytest.mark.parametrize("options", ["", "--crashes any"])
def test_an_open_bound_is_violated_at_once(options: str, capsys: Capture) -> None:
    code, _, document = answer(f"{FORGETFUL} {options}", capsys)
    assert (code, "longer_run" in document) == (1, False)


def test_cases_and_their_checkpoint_keep_the_verdict(capsys: Capture) -> None:
    for _ in range(2):
        code, _, document = answer(f"{FORGETFUL} --crashes 1 --checkpoint cases", capsys)
        assert (code, document["exceeds"]) == (0, ["2 crashes instead of at most 1"])


def test_a_second_search_that_cannot_finish_shows_the_longer_run(capsys: Capture) -> None:
    code, text, document = answer(f"{FORGETFUL} --crashes 1 --max-states 200", capsys)
    assert (code, document["limit"], document["counterexample"]) == (3, "max_states=200", None)
    assert "Leader Completeness is violated after" in text
    assert text.endswith("everything was explored; with 2 crashes, Leader Completeness is violated.")


def test_ctrl_c_during_the_second_search_shows_the_longer_run(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    check = RaftCheck.check

    def interrupted(problem: RaftCheck, *arguments: Any, **options: Any) -> Any:
        if problem.keeps_to_named:
            raise KeyboardInterrupt
        return check(problem, *arguments, **options)

    monkeypatch.setattr(RaftCheck, "check", interrupted)
    code, text, _ = answer(f"{FORGETFUL} --crashes 1", capsys)
    assert (code, "Leader Completeness is violated after" in text) == (3, True)


def test_the_longer_run_of_a_small_level_is_mentioned_at_the_end(capsys: Capture) -> None:
    command = "check --rules longer:Forgetful --property leader-completeness --servers 2 --terms 2 --crashes 1"
    code, text, document = answer(f"{command} --max-states 3000", capsys)
    assert (code, document["levels"][0]["verdict"]) == (3, "holds")
    assert "0 writes, 1 crash: holds" in text
    assert document["exceeds"] == ["2 crashes instead of at most 1"]


@pytest.mark.parametrize("search", ["", "--mode reference"])
@pytest.mark.parametrize(
    ("options", "exceeds"),
    [
        (f"{NO_LOG_CHECK} --terms 1 --writes 0 --crashes 0", "2 terms instead of at most 1"),
        (
            f"{NO_LOG_CHECK} --terms 2 --writes 0 --crashes 0 --candidates 1:0,2:0 --cut 1-2",
            "free elections instead of fixed candidates",
        ),
    ],
)
def test_the_harm_of_a_deviation_counts_only_within_the_named_bounds(
    options: str, exceeds: str, search: str, capsys: Capture
) -> None:
    code, text, document = answer(f"check {options} {search}", capsys)
    assert (code, document["counterexample"], exceeds in document["exceeds"]) == (5, None, True)
    assert text.splitlines()[-1].endswith("is violated.")
    assert "They may be safe" not in text


def test_harm_within_the_named_bounds_is_found_after_a_longer_run(capsys: Capture) -> None:
    command = f"check {NO_LOG_CHECK} --terms 2 --writes 0 --crashes 0 --cut 0-1 --workers 1"
    code, out, err = run([*command.split(), "--json", "-"], capsys)
    document = json.loads(out)
    assert "searching again" in " ".join(err.split())
    assert (code, document["bounds"]["cut"], "longer_run" in document) == (1, [[0, 1]], False)


@pytest.mark.parametrize("search", ["", "--mode reference"])
@pytest.mark.parametrize(("crashes", "code"), [(1, 4), (2, 5)])
def test_a_deviation_counts_only_within_the_named_bounds(crashes: int, code: int, search: str, capsys: Capture) -> None:
    rules = "--rules longer:VotesAgainAfterTwoRestarts --property refines-the-specification --property log-matching"
    assert answer(f"check {rules} {ONE_SERVER} --crashes {crashes} {search}", capsys)[0] == code


@pytest.mark.parametrize("search", ["", "--mode reference"])
@pytest.mark.parametrize(("crashes", "verdict"), [(1, "vacuous"), (2, "holds")])
def test_a_situation_counts_only_within_the_named_bounds(
    crashes: int, verdict: str, search: str, capsys: Capture
) -> None:
    rules = "--rules longer:VotesAgainAfterTwoRestarts --property log-matching"
    assert answer(f"check {rules} {ONE_SERVER} --crashes {crashes} {search}", capsys)[2]["verdict"] == verdict


def test_python_answers_for_keywords_and_for_every_field_of_bounds() -> None:
    rules = design_of("longer:Forgetful").rules
    small: dict[str, Any] = {"servers": 2, "terms": 2, "writes": 0}
    only = ["Leader Completeness"]
    for result in (
        check_raft(rules=rules, properties=only, crashes=1, **small),
        check_raft(Bounds(crashes=1, **small), rules, properties=only),
    ):
        assert result
        assert (result.exceeds, result.longer_run.bounds.crashes) == (("2 crashes instead of at most 1",), 2)
        assert "with 2 crashes, Leader Completeness is violated" in repr(result)
        assert "Leader Completeness is violated after" in str(result)
    assert not check_raft(Bounds(crashes=2, **small), rules, properties=only)


def test_python_leaves_the_other_keywords_open() -> None:
    rules = design_of("read-without-confirming").rules
    small: dict[str, Any] = {"writes": 0, "reads": 1, "candidates": {1: 0}}
    assert check_raft(rules=rules, **small).verdict == "violated"
    assert check_raft(rules=rules, terms=1, **small).verdict == "deviates"


@pytest.mark.parametrize(("terms", "code"), [("--terms 1", 5), ("--terms 2", 1), ("", 1)])
def test_a_simulation_keeps_to_the_named_bounds(terms: str, code: int, capsys: Capture) -> None:
    found, text, document = answer(f"simulate {NO_LOG_CHECK} {terms} --seed 1 --walks 2 --steps 100", capsys)
    assert (found, "longer_run" in document, "; with 2 terms, " in text) == (code, code == 5, code == 5)


@pytest.mark.parametrize("is_second_search", [False, True])
def test_a_simulation_that_is_stopped_after_a_deviation_is_not_violated(
    is_second_search: bool, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    consequence_of = deviations.consequence_of

    def stopped(*arguments: Any) -> Any:
        *_, kept, _ = arguments
        if bool(kept) == is_second_search:
            raise LimitError(INTERRUPTED)
        return consequence_of(*arguments)

    monkeypatch.setattr(deviations, "consequence_of", stopped)
    code, _, document = answer(f"simulate {NO_LOG_CHECK} --terms 1 --seed 1 --walks 2 --steps 100", capsys)
    assert (code, "deviation" in document, "longer_run" in document) == (3, True, is_second_search)
