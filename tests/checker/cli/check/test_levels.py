"""A check with bounds gives a useful answer, however early it is stopped."""

import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from raftproof import Result
from raftproof.checking.engine.case_split import Case, CaseSplit
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.coverage.result import with_coverage
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.pipeline import LevelResult, plan_levels, result_without_statistics
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.report.commands.levels import level_words
from raftproof.common.resource_limits import INTERRUPTED, SEARCH_CLOCK
from raftproof.common.tasks import Tasks, WorkerLostError
from tests.checker.cli.check.test_deviations import answer
from tests.checker.cli.test_cli import run

Capture = pytest.CaptureFixture[str]

DEFAULTS = Bounds(writes=2, crashes=2)

THREE_LEVELS = "check --servers 2 --terms 1 --crashes 0"


def problem_within(bounds: Bounds) -> RaftCheck:
    return RaftCheck(bounds, design_of(None), (), None, True, "")


def verdicts(document: dict[str, Any]) -> list[str]:
    return [level["verdict"] for level in document["levels"]]


def suggestions(out: str) -> list[list[str]]:
    return [shlex.split(line)[1:] for line in out.splitlines() if line.startswith("  raftproof ")]


def fail_at(writes: int, error: type[BaseException], monkeypatch: pytest.MonkeyPatch) -> None:
    """Raise an error instead of exploring the level with this number of writes."""
    check = RaftCheck.check

    def failing_check(problem: RaftCheck, case: Case, **options: Any) -> Result:
        if problem.bounds.writes == writes:
            raise error
        return check(problem, case, **options)

    monkeypatch.setattr(RaftCheck, "check", failing_check)


@pytest.fixture
def cases_in_this_process(monkeypatch: pytest.MonkeyPatch) -> None:
    @contextmanager
    def tasks_on(*_: object) -> Iterator[Tasks]:
        with redirect_stdout(sys.stderr):  # as with Ray
            yield Tasks()

    monkeypatch.setattr("raftproof.cli.check.command.tasks_on", tasks_on)


@pytest.mark.parametrize(
    ("named", "by_terms", "expected"),
    [
        ({"servers": 5}, False, [(1, 0, 0), (1, 1, 1), (2, 1, 1), (2, 2, 2)]),
        ({"servers": 5}, True, [(1, 0, 2), (1, 1, 2), (2, 1, 2), (2, 2, 2)]),
        ({"terms": 3}, False, [(3, 0, 0), (3, 1, 1), (3, 2, 2)]),
        ({"terms": 2, "writes": 1}, False, [(2, 1, 0), (2, 1, 2)]),
        ({"terms": 2, "writes": 1}, True, [(2, 1, 2)]),
        ({"terms": 2, "writes": 2, "crashes": 2}, False, [(2, 2, 2)]),
        ({"writes": 0, "crash_points": True}, False, [(1, 0, 1), (2, 0, 2)]),
        ({"writes": 0, "crashes": 0, "candidates": {1: 0, 2: 1}}, False, [(1, 0, 0), (2, 0, 0)]),
    ],
)
def test_only_unnamed_bounds_grow(
    named: dict[str, Any], by_terms: bool, expected: list[tuple[int, int, int]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftproof.checking.raft.stages.raft_check.suits_terms", lambda *_: by_terms)
    plan = plan_levels(problem_within(replace(DEFAULTS, **named)), named)
    assert [(level.bounds.terms, level.bounds.writes, level.bounds.crashes) for level in plan] == expected
    assert [level for level in plan if level.traces_code] == plan[-1:]


def test_no_level_allows_more_crashes_than_the_last() -> None:
    """The smaller levels have no second term, and so no fixed candidate that would prevent the search by terms."""
    plan = plan_levels(problem_within(Bounds(crashes=1, candidates={2: 1})), named=())
    assert [level.route.by_terms for level in plan] == [False] * 3


def test_a_level_without_the_requested_property_is_skipped() -> None:
    plan = plan_levels(problem_within(DEFAULTS), (), ["a conflicting suffix is truncated"])
    assert {level.bounds.terms for level in plan} == {2}


@pytest.mark.parametrize(
    ("by_epochs", "crashes", "words"), [(True, 2, "any number of"), (True, 0, "0"), (False, 2, "2")]
)
def test_only_a_search_by_terms_covers_any_number_of_crashes(by_epochs: bool, crashes: int, words: str) -> None:
    bounds = Bounds(crashes=crashes)
    result = replace(
        with_coverage(result_without_statistics(bounds, INTERRUPTED, 0), bounds, design_of(None)), by_epochs=by_epochs
    )
    assert level_words(LevelResult(bounds, result)).endswith(f", {words} crashes")


@pytest.mark.slow
def test_a_stopped_check_of_five_servers_says_what_holds_and_what_to_try(capsys: Capture) -> None:
    code, out, _ = run(["check", "--servers=5", "--workers=1", "--max-states=100"], capsys)
    assert code == 3
    assert out.startswith("Checking 5 servers, 2 terms, 1 write")
    assert "So far, the properties hold for 5 servers, 1 term" in out
    assert [words[:3] for words in suggestions(out)] == [["check", "--servers", "5"], ["simulate", "--servers", "5"]]
    assert "inconclusive" not in out
    assert len(out.splitlines()) < 30


def test_named_bounds_that_are_too_large_get_smaller_ones_that_run(capsys: Capture) -> None:
    command = "check --terms 4 --crash-points --candidates 4:0 --mutant vote-only-once --property log-matching"
    code, out, _ = run([*command.split(), "--max-states=1"], capsys)
    assert code == 3
    assert "No check was completed." in out
    smaller, _, simulate = suggestions(out)
    assert smaller[-4:] == command.split()[-4:]
    assert answer(shlex.join([*smaller, "--max-states=1"]), capsys)[1]["bounds"]["terms"] == 2
    assert run([*simulate, "--steps=5", "--walks=1", "--seed=1"], capsys)[0] == 0


@pytest.mark.slow
def test_all_levels_share_the_limit_on_states(capsys: Capture) -> None:
    code, document = answer(f"{THREE_LEVELS} --mode reference", capsys)
    assert (code, verdicts(document)) == (0, ["holds"] * 3)
    enough_for_one = document["states"]
    code, document = answer(f"{THREE_LEVELS} --mode reference --max-states {enough_for_one}", capsys)
    assert (code, document["limit"]) == (3, f"max_states={enough_for_one}")


def test_all_levels_share_the_limit_on_time(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    finished: list[LevelResult] = []
    monkeypatch.setattr("raftproof.cli.check.levels_report.level_line", finished.append)
    monkeypatch.setattr(SEARCH_CLOCK, "now", lambda: 10 * len(finished))
    _, document = answer(f"{THREE_LEVELS} --max-seconds 15", capsys)
    assert (verdicts(document), document["limit"]) == (["holds", "holds", "inconclusive"], "max_seconds=15")


def test_the_limit_on_depth_applies_to_the_requested_bounds(capsys: Capture) -> None:
    code, document = answer(f"{THREE_LEVELS} --mode reference --max-depth 1", capsys)
    assert (code, document["bounds"]) == (3, document["requested_bounds"])


def test_variables_mode_is_refused_before_the_bounds_are_printed(capsys: Capture) -> None:
    code, out, err = run(["check", "--servers=2", "--mode=variables"], capsys)
    assert (code, out, len(err.splitlines())) == (2, "", 1)


def test_memory_is_limited_by_default(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    monkeypatch.setattr("raftproof.checking.raft.stages.pipeline.default_memory", lambda: 1)
    assert answer(THREE_LEVELS, capsys)[1]["limit"] == "max_memory=1"


@pytest.mark.slow
@pytest.mark.usefixtures("cases_in_this_process")
@pytest.mark.parametrize("writes", [0, 1])
@pytest.mark.parametrize(
    ("error", "option"),
    [(KeyboardInterrupt, "--workers=1"), (KeyboardInterrupt, "--ray=local"), (WorkerLostError, "--cases=2")],
)
def test_an_end_without_any_result_still_has_a_report(
    writes: int, error: type[BaseException], option: str, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    fail_at(writes, error, monkeypatch)
    code, out, _ = run([*THREE_LEVELS.split(), option], capsys)
    assert (code, out.count("✓"), "So far, the properties hold" in out) == (3, writes, writes > 0)
    assert suggestions(out)


def test_a_vacuous_level_neither_holds_nor_ends_the_check(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    fail_at(1, KeyboardInterrupt, monkeypatch)
    _, document = answer(f"{THREE_LEVELS} --mutant forget-snapshot", capsys)
    assert (verdicts(document), document["largest_bounds_that_hold"]) == (["vacuous", "inconclusive"], None)


def test_a_violation_in_a_small_level_ends_the_check(capsys: Capture) -> None:
    code, document = answer("check --servers 3 --mutant half-rounded-down --property election-safety", capsys)
    assert (code, verdicts(document)) == (1, ["violated"])


@pytest.mark.slow
def test_a_violation_beyond_a_level_is_not_attributed_to_that_level(capsys: Capture) -> None:
    code, out, _ = run(["check", "--servers=3", "--crashes=0", "--mutant=vote-for-whoever-asks-first"], capsys)
    assert code == 1
    assert "1 term, 0 writes, 0 crashes: deviates, and is violated with other bounds" in out


@pytest.mark.slow
def test_a_deviation_is_still_reported_after_a_limit(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    monkeypatch.setattr("raftproof.checking.raft.stages.deviations.consequence_of", lambda *_: None)
    fail_at(2, KeyboardInterrupt, monkeypatch)
    code, document = answer("check --servers 3 --mutant vote-for-whoever-asks-first", capsys)
    assert (code, verdicts(document)) == (3, ["deviates", "inconclusive"])
    assert document["deviation"]["property"] == "Refines the Specification"


@pytest.mark.usefixtures("cases_in_this_process")
def test_a_checkpoint_keeps_the_finished_levels(tmp_path: Path, capsys: Capture) -> None:
    for writes, code in ((2, 3), (0, 0)):  # the second run would fail if it repeated the first level
        with pytest.MonkeyPatch.context() as patch:
            fail_at(writes, KeyboardInterrupt, patch)
            assert answer(f"{THREE_LEVELS} --checkpoint {tmp_path}", capsys)[0] == code


@pytest.mark.parametrize(
    ("options", "is_divided"),
    [
        ("", True),
        ("--workers 1", False),
        ("--servers 3", False),
        ("--mode bfs", False),
        ("--max-states 9", False),
        ("--candidates 1:0", False),
    ],
)
def test_only_large_searches_on_one_core_are_divided(
    options: str, is_divided: bool, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    def lose_workers(*_: object) -> None:
        raise WorkerLostError

    monkeypatch.setattr(CaseSplit, "run", lose_workers)
    fail_at(2, KeyboardInterrupt, monkeypatch)
    _, document = answer(f"check --servers 5 --terms 2 --writes 2 --crashes 2 --workers 2 {options}", capsys)
    assert ("workers" in document["limit"]) == is_divided
