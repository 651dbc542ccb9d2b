"""A bug in a report cannot turn a negative verdict into success."""

from pathlib import Path
from typing import Any

import pytest
import typer

from raftproof.checking.report.json_and_itf import counterexample_document
from raftproof.cli.exit_codes import INTERNAL_ERROR, SUCCESS, VIOLATED
from raftproof.cli.main import main
from tests.conftest import ROOT


def test_a_report_cannot_end_the_command_with_success(monkeypatch: pytest.MonkeyPatch) -> None:
    def stop(*_: object) -> None:
        raise typer.Exit

    monkeypatch.setattr("raftproof.cli.judge.history.print_judgement", stop)
    assert main(["judge", "history", str(ROOT / "tests/data/histories/stale-read.log")]) == INTERNAL_ERROR


def test_a_wrong_description_does_not_change_a_replay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def describe_wrongly(*arguments: Any) -> dict[str, Any]:
        document = counterexample_document(*arguments)
        events = [event | {"pid": 0} for event in document["events"]]
        return document | {"property": "Log Matching", "events": events}

    monkeypatch.setattr("raftproof.checking.report.counterexample_file.counterexample_document", describe_wrongly)
    assert main(["mutants", "half-rounded-down", "--workers", "1", "--save", str(tmp_path)]) == SUCCESS
    assert main(["replay", str(tmp_path / "half-rounded-down-election-safety.json")]) == VIOLATED
