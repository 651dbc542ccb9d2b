"""Options name servers the way the command's report does."""

import shlex

import pytest

from raftproof.cli.main import main

TINY = "--terms 1 --writes 0 --crashes 0 --max-states 1 --workers 1"


@pytest.mark.parametrize(
    ("command", "first", "last"),
    [
        ("check --mode reference --candidates 1:s2 --cut s0-s2", "s0", "s2"),
        ("check --mode reference --candidates 1:2 --cut 0-2", "s0", "s2"),
    ],
)
def test_the_report_repeats_the_names(command: str, first: str, last: str, capsys: pytest.CaptureFixture[str]) -> None:
    main(shlex.split(f"{command} {TINY}"))
    report = " ".join(capsys.readouterr().out.split())
    assert f"only {last} starts elections for term 1, {first} and {last} cannot talk" in report


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("check --cut s0-s3", "invalid server s3 in --cut: expected s0 to s2"),
    ],
)
def test_errors_use_the_same_names(command: str, error: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(shlex.split(command)) == 2
    assert error in capsys.readouterr().err
