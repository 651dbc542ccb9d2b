"""Input files: every unreadable or invalid file gives one line and exit code 2."""

import os
from pathlib import Path

import pytest

from raftproof.cli.main import main
from tests.support.programs import run_in_its_program

READERS = (["serve", "--config-file"], ["replay"], ["prove", "raft", "--certificate"])


@pytest.mark.slow
@pytest.mark.parametrize("command", READERS, ids=lambda command: command[0])
@pytest.mark.parametrize("name", ["/dev/zero", "fifo", "directory", "missing", "lone\udc80surrogate", "with\0nul"])
def test_a_file_that_is_none_is_named(
    command: list[str], name: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    os.mkfifo(tmp_path / "fifo")
    (tmp_path / "directory").mkdir()
    assert run_in_its_program([*command, str(tmp_path / name)]) == 2
    error = capsys.readouterr().err
    assert len(error.splitlines()) == 1
    assert "\0" in name or name.encode(errors="backslashreplace").decode() in error


@pytest.mark.parametrize(
    "command", ["judge history", "judge trace", "replay", "prove raft --certificate", "judge adapter true --replay"]
)
@pytest.mark.parametrize("content", ["", "{}", "[]", "null", "{", '[{"a": 1}', '{"schema": "raftproof/history/1"}'])
def test_malformed_or_empty_json_gets_one_line(
    command: str, content: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "input.json"
    file.write_text(content, encoding="utf-8")
    assert main([*command.split(), str(file)]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert str(file) in line
    assert "edn" not in line


def test_a_long_argument_is_not_repeated_whole(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", "--cut", "x" * 100_000]) == 2
    assert len(capsys.readouterr().err) < 1100
