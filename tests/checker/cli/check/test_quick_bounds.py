"""A short command chooses bounds that are quick to check, and in which its feature occurs."""

import shlex
import threading
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from raftproof.checking.raft import Bounds
from raftproof.cli.progress import progress_on_stderr
from tests.checker.cli.check.test_deviations import answer
from tests.checker.cli.test_cli import run
from tests.support.sizes import sized

Capture = pytest.CaptureFixture[str]

RARE_BUGS = Path(__file__).with_name("rare_bugs.py")


def announced(options: str, capsys: Capture) -> Bounds:
    return Bounds.from_dict(answer(f"check {options} --max-seconds 0 --workers 1", capsys)[1]["requested_bounds"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--servers 3", {"terms": 2, "writes": 2, "crashes": 2}),
        ("--servers 5", {"terms": 2, "writes": 1, "crashes": 2}),
        ("--reads 1", {"terms": 2, "writes": 1, "crashes": 0}),
        ("--changes 1", {"terms": 2, "writes": 0, "spares": 1}),
        ("--changes 2", {"terms": 2, "spares": 0}),
        ("--changes 1 --spares 0", {"spares": 0}),
        ("--changes 1 --terms 2 --writes 2 --crashes 2", {"terms": 2, "writes": 2, "crashes": 2, "spares": 0}),
        ("--servers 5 --mutant forget-log", {"terms": 2, "writes": 2, "crashes": 2}),
        ("--servers 5 --commit-rule 2", {"terms": 2, "writes": 2, "crashes": 2}),
        ("--reads 9 --transfers 1", {"terms": 2, "writes": 0}),
        ("--reads 9 --candidates 2:0", {"terms": 2}),
        ("--reads 9 --property leaders-of-two-terms", {"terms": 2}),
        ("--reads 9 --property leader-completeness", {"terms": 2}),
        ("--cut s0-s1 --no-symmetry", {"terms": 2, "writes": 2}),
        ("--reads 9 --crash-points", {"crashes": 1}),
        ("--terms 9 --forwarding", {"writes": 1}),
        ("--changes 5 --learners", {"spares": 1}),
        ("--terms 9999", {"terms": 9999}),
    ],
)
def test_the_unnamed_bounds_are_chosen(options: str, expected: dict[str, Any], capsys: Capture) -> None:
    bounds = announced(options, capsys)
    assert {name: getattr(bounds, name) for name in expected} == expected


@pytest.mark.parametrize(("options", "is_long"), [("--servers 5", False), ("--servers 5 --terms 3 --writes 2", True)])
def test_a_long_check_says_so_at_once(options: str, is_long: bool, capsys: Capture) -> None:
    _, out, _ = run(["check", *options.split(), "--max-seconds=0", "--workers=1"], capsys)
    assert ("will probably be long" in out.split("\n\n")[0]) == is_long


@pytest.mark.slow
def test_the_last_line_is_a_larger_check(capsys: Capture) -> None:
    _, out, _ = run(["check", "--servers=1"], capsys)
    _, *larger = shlex.split(out.splitlines()[-1])
    code, out, _ = run(larger, capsys)
    assert (code, out.startswith("Checking 1 server, 3 terms, 2 writes")) == (0, True)
    assert out.splitlines()[-1].startswith("HOLDS")


def test_a_silent_search_still_shows_progress(monkeypatch: pytest.MonkeyPatch) -> None:
    shown = threading.Event()
    monkeypatch.setattr("raftproof.cli.progress.PULSE_SECONDS", 0.001)
    monkeypatch.setattr("raftproof.cli.progress.StatusLine.show", lambda *_: shown.set())
    with progress_on_stderr("check"):
        assert shown.wait(600)


def test_a_search_has_only_one_status_line(capsys: Capture) -> None:
    with patch("raftproof.cli.check.levels_report.progress_on_stderr", wraps=progress_on_stderr) as opened:
        run(["check", "--servers=1", "--terms=1", "--writes=0", "--crashes=0"], capsys)
    opened.assert_called_once_with("check")


def test_too_many_servers_are_refused_with_a_command_to_try(capsys: Capture) -> None:
    code, out, error = run(["check", "--servers=9"], capsys)
    assert (code, out) == (2, "")
    assert "`raftproof simulate --servers 9 --terms 2 --writes 2 --crashes 2`" in " ".join(error.split())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "bug"),
    sized(
        [("--servers 3", "--mutant compare-term-only")],
        plus=[
            ("--servers 4", "--mutant half-rounded-up"),
            ("--servers 5", "--mutant half-rounded-down"),
            ("--terms 3", "--mutant no-consistency-check"),
            ("--reads 1", "--mutant read-without-confirming"),
            ("--changes 1", "--mutant members-from-file"),
            ("--compactions 1", "--mutant snapshot-one-too-late"),
            ("--transfers 1", f"--rules {RARE_BUGS}:TransferSkipsLogCheck"),
            ("--pre-vote", "--mutant sticky-server-grants-votes"),
        ],
    ),
    ids=lambda text: text.rpartition(":")[2],
)
def test_the_chosen_bounds_catch_a_bug_of_the_feature(options: str, bug: str, capsys: Capture) -> None:
    assert answer(f"check {announced(options, capsys).as_options()} {bug} --workers 1", capsys)[0] == 1
