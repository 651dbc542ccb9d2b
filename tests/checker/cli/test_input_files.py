"""Input files: every unreadable or invalid file gives one line and exit code 2."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from raftproof.cli.main import main

READERS = (["serve", "--config-file"], ["replay"], ["prove", "raft", "--certificate"])


@pytest.mark.slow
@pytest.mark.parametrize("command", READERS, ids=lambda command: command[0])
@pytest.mark.parametrize("name", ["/dev/zero", "fifo", "directory", "missing", "lone\udc80surrogate", "with\0nul"])
def test_a_file_that_is_none_is_named(
    command: list[str], name: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    os.mkfifo(tmp_path / "fifo")
    (tmp_path / "directory").mkdir()
    assert main([*command, str(tmp_path / name)]) == 2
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


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_server_that_is_still_loading_ends_as_asked(number: signal.Signals, tmp_path: Path) -> None:
    """The signal arrives before any module of the server is loaded."""
    program = (
        "import os, sys; from raftproof.cli.main import main; sys.argv = ['raftproof', 'serve'];"
        f"main.__globals__['dispatch'] = lambda _: os.kill(os.getpid(), {int(number)}); sys.exit(main())"
    )
    assert subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=False).returncode == 0
