"""The claims of examples/lost_disks.py and of its section in the guide."""

from pathlib import Path

import pytest

from examples import lost_disks
from raftproof import always_step, check, sometimes
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.report.raft_model_narrator import narrator_for
from raftproof.cli.main import main
from tests.conftest import ROOT

EXAMPLE = ROOT / "examples" / "lost_disks.py"


def test_a_server_that_abstains_still_loses_a_committed_entry() -> None:
    """Replay the counterexample from its address in the explorer, which needs no search."""
    system, properties = lost_disks.ABSTAINS, lost_disks.PROPERTIES
    explorer = Explorer(system, properties, narrator_for(system, properties))
    narration = explorer.page("0i0.m0.m2.1i0.m6.2i0.m4.m8.m7", is_live=False).narration
    assert narration.title == "Step 9 breaks Leader Completeness"
    assert [narration.sentence(step) for step in narration.steps[4:8]] == [
        "s2 votes for s1 in term 2",
        "s2 loses its disk and restarts under its old id",
        "s2 stores entry 1 from s0",
        "s0 commits entry 1 after an acknowledgement from s2",
    ]
    assert not any("flow" in change for change in narration.steps[-1].changes)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "violated"), [("NAIVE", "Election Safety"), ("ABSTAINS", "Leader Completeness")])
def test_the_checker_finds_the_counterexample(
    name: str, violated: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["check", f"{EXAMPLE}:{name}", f"--save={tmp_path}", "--workers=1"]) == 1
    assert f"VIOLATED: {violated}" in capsys.readouterr().out
    (page,) = tmp_path.glob("*.html")
    assert "loses its disk" in page.read_text(encoding="utf-8")


@pytest.mark.slow
def test_the_control_holds_and_its_survivors_still_commit() -> None:
    def commits_in_second_term(lost, survivor):
        server = survivor.server
        return lost.server.is_recovering and server.log.term_at(server.commit_index) == 2

    progress = sometimes("the survivors commit", commits_in_second_term, over="pair")
    assert check(lost_disks.STAYS_AWAY, [*lost_disks.PROPERTIES, progress], workers=1).verdict == "holds"


@pytest.mark.slow
def test_a_server_stops_abstaining_when_it_has_caught_up() -> None:
    def keeps_abstaining(before, input, step):
        return step.state.server.is_recovering or not before.server.is_recovering

    result = check(lost_disks.ABSTAINS, [always_step("Never Catches Up", keeps_abstaining)], workers=1)
    assert result.counterexample
    assert result.counterexample.violated == "Never Catches Up"
