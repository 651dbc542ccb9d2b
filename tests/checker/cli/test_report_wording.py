"""Reports that a first reader took for something else."""

import pytest

from raftimpl.core.checks import summary
from raftimpl.core.raft import Raft
from raftimpl.core.types import Role, ServerState
from raftproof.checking.engine import Counterexample
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.suite.explorations import SAMPLED, SUITE
from raftproof.checking.report.text import violation_words
from raftproof.cli.check.suite_progress import SuitePrinter
from raftproof.cli.main import main
from raftproof.proving import prove_code
from tests.conftest import ROOT


def test_the_value_of_a_register_does_not_read_as_a_count(capsys: pytest.CaptureFixture[str]) -> None:
    main(["judge", "history", str(ROOT / "tests/data/histories/stale-read.log")])
    assert "Just before this operation, the value must have been 2." in capsys.readouterr().out


@pytest.mark.slow
def test_a_wrong_value_says_which_one_is_right(capsys: pytest.CaptureFixture[str]) -> None:
    main(["mutants", "never-persist-vote", "--verbose", "--workers", "1"])
    assert ". The server's term should be 1, but it is 0," in " ".join(capsys.readouterr().out.split())


def test_an_empty_log_has_no_range() -> None:
    assert summary(Raft(3).start(0)) == "(follower of term 0, no vote, empty log, commit index 0)"


class VotesTwice(Raft):
    def has_vote_for(self, state: ServerState, candidate: int) -> bool:
        return True


@pytest.mark.slow  # Z3 takes several seconds
def test_the_example_of_a_refutation_is_a_plain_follower() -> None:
    refutation = prove_code(VotesTwice).refutation
    assert refutation is not None
    assert (refutation.replay.before.role, refutation.replay.before.votes_granted) == (Role.FOLLOWER, frozenset())


def test_the_announced_parts_of_the_suite_add_up_to_its_progress() -> None:
    written: list[str] = []
    printer = SuitePrinter([*SUITE[:3], *SAMPLED[:2]], verbose=False, write=written.append, design=design_of(None))
    printer.start("")
    assert "3 small clusters and 2 batches with 100 sampled runs" in written[-1]


@pytest.mark.parametrize("name", ["Liveness Under Synchrony", "Recovery"])
def test_a_stall_is_not_placed_in_the_state_from_which_its_run_starts(name: str) -> None:
    assert violation_words(Counterexample(name, (), (), ())) == f"{name}, by a run that starts in the initial state"


def test_a_deviation_is_not_called_a_violation_after_ctrl_c(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("raftproof.checking.raft.stages.deviations.consequence_of", interrupt)
    main(["check", "--mutant=half-rounded-down", "--terms=1", "--writes=0", "--crashes=0", "--workers=1"])
    out = capsys.readouterr().out
    assert "INCONCLUSIVE" in out
    assert "The rules deviate from the specification after 1 step:" in out
    assert "is violated" not in out
