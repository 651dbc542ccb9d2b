"""Requests that are refused before anything is built."""

from pathlib import Path

import pytest

from raftproof.cli.main import main
from raftproof.judging.threads.lab.solution import find_lab
from tests.checker.judging.threads.lab.bugs import LAB


def test_the_root_of_the_course_leads_to_the_solution() -> None:
    assert find_lab(LAB) == find_lab(LAB / "raft")
    assert (find_lab(LAB).package, find_lab(LAB).labrpc) == ("raft", "lab/labrpc")


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ([LAB / "nothing"], "expected a directory with Go files"),
        ([LAB / "go.mod"], "expected a directory with Go files"),
        ([LAB / "labrpc"], "is not a Raft lab: expected a Go file with `func Make("),
        ([LAB.parent], f"did you mean {LAB / 'raft'}?"),
        ([LAB, "--part", "E"], "unknown part"),
        ([LAB, "--without", "pause"], "did you mean 'pauses'?"),
        ([LAB, "--runs", "0"], "invalid runs 0"),
        ([LAB, "--servers", "1"], "invalid servers 1: expected 2 to 9"),
        ([LAB, "--seed", "-1"], "invalid seed -1"),
        ([LAB, "--runs", "5", "--effort", "2"], "--runs cannot be combined with --effort"),
        ([LAB, "--log"], "--log is for a single run"),
        ([LAB, "--test", "3A"], "add --course"),
        ([LAB, "--course", "--test", "("], "invalid --test '('"),
        ([LAB, "--course", "--test", "Figure9"], "names such as TestAgreement"),
        ([LAB, "--replay", LAB / "go.mod"], "not a threads schedule"),
    ],
)
def test_an_invalid_request_gets_one_line(
    arguments: list[str | Path], error: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["judge", "lab", *map(str, arguments)]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert error in line
