"""The names that properties had in earlier versions still work, in options and in saved files."""

import json
from pathlib import Path

import pytest

from raftproof.adapter.findings.saved import read_schedule, write_schedule
from raftproof.engine import check
from raftproof.raft import Bounds, mutant_named, raft_system
from raftproof.raft.properties import on_request, property_named, safety
from raftproof.raft.selection import select_properties, suite_property_names
from raftproof.report.counterexample_file import load, recorded, replay
from raftspec.properties import CATALOGUE, FORMER_NAMES
from tests.checker.adapter.adapters import two_leaders


def test_each_former_name_stands_for_a_property_of_the_catalogue() -> None:
    assert set(FORMER_NAMES.values()) <= CATALOGUE.keys()
    assert CATALOGUE.keys().isdisjoint(FORMER_NAMES)


@pytest.mark.parametrize(
    ("given", "name"),
    [
        ("Progress", "Liveness Under Synchrony"),
        ("progress", "Liveness Under Synchrony"),
        ("liveness-under-synchrony", "Liveness Under Synchrony"),
        ("One Vote a Term", "One Vote per Term"),
        ("one-vote-a-term", "One Vote per Term"),
    ],
)
def test_the_option_accepts_former_names(given: str, name: str) -> None:
    known = (*safety(Bounds()), *on_request(Bounds()))
    assert [each.name for each in select_properties(known, [given])] == [name]
    assert suite_property_names([given]) == [name]


def test_a_counterexample_with_a_former_name_replays(tmp_path: Path) -> None:
    mutant = mutant_named("step-aside-clears-vote")
    bounds = Bounds(servers=2, terms=1, writes=0, quorum_timeouts=1)
    checked = [property_named("One Vote per Term", bounds)]
    found = check(raft_system(bounds, mutant.variant), checked, mode="reference").counterexample
    assert found is not None
    file = tmp_path / "old.json"
    file.write_text(json.dumps(recorded(found, bounds, mutant.name, "0") | {"property": "One Vote a Term"}))
    assert replay(load(file)).violated == "One Vote per Term"


def test_a_schedule_with_a_former_name_is_read(tmp_path: Path) -> None:
    file = tmp_path / "old.json"
    write_schedule(two_leaders(), file)
    file.write_text(json.dumps(json.loads(file.read_text()) | {"rule": "One Vote a Term"}))
    assert read_schedule(file).rule == "One Vote per Term"
