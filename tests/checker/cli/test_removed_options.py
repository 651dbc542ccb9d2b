"""The options with which 0.2.0 explored other libraries lead to `judge adapter`."""

import pytest

import raftproof
from raftproof.cli.main import main


@pytest.mark.parametrize(
    "command",
    [
        "check --adapter ./adapter",
        "check --terms 2 --adapter=./adapter --list",
        "check --allow commit-of-old-terms",
        "explorer --adapter ./adapter",
        "explorer schedule.json --adapter ./adapter",
    ],
)
def test_a_removed_option_names_the_judge_in_one_line(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(command.split()) == 2
    output = capsys.readouterr()
    [line] = output.err.splitlines()
    assert "raftproof judge adapter COMMAND" in line
    assert not output.out


@pytest.mark.parametrize("command", ["check", "explorer"])
def test_the_help_shows_no_removed_option(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main([command, "--help"]) == 0
    assert not {"--adapter", "--allow"}.intersection(capsys.readouterr().out.split())


@pytest.mark.parametrize("name", ["check_adapter", "AdapterResult"])
def test_the_python_names_are_gone(name: str) -> None:
    assert not hasattr(raftproof, name)
