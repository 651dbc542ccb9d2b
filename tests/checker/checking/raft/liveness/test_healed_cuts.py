"""A property that continues without `--cut` or `--candidates` says so."""

import json
from pathlib import Path

import pytest

from raftproof.checking.raft import Bounds
from raftproof.checking.raft.liveness.continuations import CONTINUING_PROPERTIES
from raftproof.checking.raft.properties import on_request
from raftproof.cli.main import main

CHECK = "check --servers 3 --terms 1 --writes 0 --crashes 0 --workers 1"


def test_every_property_with_runs_of_its_own_is_listed() -> None:
    assert {checked.name for checked in on_request(Bounds())} <= set(CONTINUING_PROPERTIES)


@pytest.mark.slow
def test_the_check_announces_that_cut_links_heal(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    name = "Liveness Under Synchrony"
    report = tmp_path / "report.json"
    assert main([*CHECK.split(), "--cut", "0-2", "--property", name, "--json", str(report)]) == 0
    text = capsys.readouterr().out
    announcement = text.partition("\n\n")[0]
    assert f"For {name}, the cut links heal" in announcement
    assert "raftproof fault-tolerance --servers 3 --cut s0-s2" in announcement
    assert json.loads(report.read_bytes())["lifted"] == {"properties": [name], "bounds": ["cut"]}


def test_the_report_says_that_any_server_may_campaign(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(f"{CHECK} --candidates 1:0 --property liveness-under-synchrony".split()) == 0
    assert "For Liveness Under Synchrony, any server may campaign" in capsys.readouterr().out


def test_safety_properties_keep_the_cut(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(f"{CHECK} --cut 0-2".split()) == 0
    assert "heal" not in capsys.readouterr().out


@pytest.mark.slow
def test_the_suite_says_that_its_restrictions_end(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    report = tmp_path / "report.json"
    assert main(["check", "--exploration", "five servers", "--workers", "1", "--json", str(report)]) == 0
    assert "for liveness checks, cut links heal and any server may campaign" in capsys.readouterr().out
    assert json.loads(report.read_bytes())["explorations"][0]["result"]["lifted"]["bounds"] == ["candidates"]
