"""The explorer drives another library, from empty disks or from a saved schedule."""

import shlex
from pathlib import Path

import pytest

from raftproof.checking.explorer.goal_search import find
from raftproof.checking.raft import MUTANTS, Bounds
from raftproof.cli.check.explorer.pages import library_page
from raftproof.cli.main import main
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.reproductions.saved_schedules import read_schedule, write_schedule
from raftproof.judging.report.library_explorer import LibraryExplorer
from tests.checker.judging.adapter.adapters import COMMAND, mutant, sampled
from tests.conftest import ROOT
from tests.support.seeds import discover
from tests.support.sizes import sized


@pytest.mark.slow
def test_a_way_is_found_and_no_way_is_audited() -> None:
    explorer = LibraryExplorer(ReferenceAdapter(), Bounds(servers=2, terms=1, writes=0))
    way = find(explorer, "", "2 is leader and 1 votes for 2")
    page = explorer.page(way.address)
    assert [step.text for step in page.narration.steps] == [
        "starts an election for term 1",
        "votes for server 2 in term 1",
        "becomes leader of term 1 after a vote from server 1",
    ]
    assert page.options
    none = find(explorer, "", "two leaders")
    assert none.address is None
    assert "steps were audited" in none.text


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    sized(["never-persist-vote"], plus=["compare-term-only", "persist-vote-later", "read-locally-without-leader"]),
)
def test_a_schedule_can_be_continued_in_other_ways(name: str, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    file = ROOT / f"tests/data/schedules/{name}.json"
    adapter = ["--adapter", shlex.join([*COMMAND, "--mutant", name])]
    if request.config.getoption("--rewrite"):
        findings = discover(lambda seed: sampled(mutant(name), 30_000, seed=seed, fail_fast=True).findings)
        write_schedule(findings[0].main.saved, file)
    page, explorer = library_page(ReferenceAdapter(MUTANTS[name].variant), file, None, is_live=True)
    assert page.narration.title.endswith(f"breaks {read_schedule(file).requirement}")
    assert len(explorer.page(".".join(page.ids[:-1])).options) > 1
    assert main(["explorer", str(file), *adapter, "--html", str(tmp_path / "page.html")]) == 0
