"""The sampled runs of the suite: they draw every bound, find bugs that need odd combinations, and say what they are."""

from dataclasses import replace

import msgspec
import pytest

from raftproof import Result
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.bounds import DECLARATIONS
from raftproof.checking.raft.rules_loader import code_of, design_of
from raftproof.checking.raft.suite import SAMPLED, SUITE
from raftproof.checking.raft.suite.sampling import SampledCheck, draw_bounds
from raftproof.checking.raft.suite.selection import select_explorations
from raftproof.checking.report.counterexample_file import Recorded, recorded, replay
from raftproof.common.randomness import Rng
from tests.checker.checking.raft import combination_bugs
from tests.checker.cli.test_cli import run
from tests.checker.proving.code import safe_rules
from tests.support.sizes import sized

SEEDS = range(SAMPLED[0].seeds.start, SAMPLED[-1].seeds.stop)

NOT_DRAWN = {"candidates", "cut", "election_rule", "commit_rule", "drift"}
"""The runs choose their own candidates and partitions, and a quorum rule would replace the rules under test.

The drift is an assumption of the verdict, and therefore the same in all runs.
"""


def sample(variant: str | None, seeds: range = SEEDS, **limits: int) -> Result:
    part = SAMPLED[0]
    return SampledCheck(
        part.bounds, design_of(variant), part.properties, None, False, code_of(design_of(variant)), seeds=seeds
    ).check((), **limits)


def test_the_suite_draws_every_value_of_every_bound() -> None:
    choices = {name: declared.sampled for name, declared in DECLARATIONS.items() if declared.sampled}
    assert DECLARATIONS.keys() == choices.keys() | NOT_DRAWN
    drawn = [draw_bounds(Rng(seed)) for seed in SEEDS]
    for name, values in choices.items():
        assert {getattr(bounds, name) for bounds in drawn} == set(values), name


@pytest.mark.slow
def test_only_changed_rules_get_sampled_runs_and_they_come_last() -> None:
    assert select_explorations(()) == list(SUITE)
    assert select_explorations((), design=design_of("half-rounded-down")) == [*SUITE, *SAMPLED]


@pytest.mark.slow
def test_the_report_calls_the_runs_sampled(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr("raftproof.checking.raft.suite.selection.SAMPLED", [SAMPLED[0]._replace(seeds=range(5, 7))])
    code, out, _ = run(["check", "--exploration", SAMPLED[0].name, "--workers", "1"], capsys)
    assert code == 0
    assert "NOT VIOLATED" in out
    assert "2 sampled runs; this is not a proof." in " ".join(out.split())


@pytest.mark.parametrize("limit", ["max_states", "max_depth"])
def test_a_limit_makes_the_runs_inconclusive(limit: str) -> None:
    assert sample(None, range(5, 9), **{limit: 1}).verdict == "inconclusive"


@pytest.mark.slow
def test_a_sampled_liveness_violation_is_shrunk_and_replays() -> None:
    variant = f"{combination_bugs.__name__}:LearnerThatIsFarBehindGetsNothing"
    result = sample(variant)
    found = result.counterexample
    assert (found.violated, found.length <= 40) == ("Liveness Under Synchrony", True)
    saved = recorded(found, Bounds.from_dict(result.bounds), design_of(variant), "test")
    assert replay(msgspec.convert(saved, Recorded), variant).violated == found.violated


@pytest.mark.slow
def test_the_same_seeds_give_the_same_runs() -> None:
    first, second = (replace(sample(None, range(sized(5, 20))), seconds=0) for _ in range(2))
    assert first == second


@pytest.mark.slow
def test_our_rules_pass_all_runs() -> None:
    result = sample(None)
    assert (result.verdict, result.sampled_runs) == ("not violated", len(SEEDS))


FOUND = (
    "OversizedEntryAfterSnapshotIsNeverSent",
    "LearnerThatIsFarBehindGetsNothing",
    "HintSkipsAWholeBatch",
    "FifthTermForgetsTheVote",
    "RemovedServersCountForTheQuorum",
    "PreCandidateWithASnapshotAndAChangeNeverWins",
    "ChangeAfterAFullMessageIsNeverSent",
)
"""Several of the runs find each of these bugs, so they do not depend on one lucky seed."""


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["OversizedEntryAfterSnapshotIsNeverSent"], FOUND))
def test_a_bug_that_needs_an_odd_combination_is_found(name: str) -> None:
    assert sample(f"{combination_bugs.__name__}:{name}").verdict == "violated"


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", sized(["FlexibleQuorums"], plus=["WaitsItsTurn", "VotesByPriority", "OnlyLeadersHaveFields"])
)
def test_safe_rules_raise_no_false_alarm(name: str) -> None:
    assert sample(f"{safe_rules.__name__}:{name}", range(sized(10, 50))).verdict == "not violated"
