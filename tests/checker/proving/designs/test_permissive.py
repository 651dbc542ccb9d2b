"""A design in plain Python is proved against the permissive specification, and no unsafe one is."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description, describe
from raftimpl.design import Design
from raftproof import prove_code
from raftproof.checking.raft.mutants import mutant_named
from raftproof.cli.main import main
from raftproof.common.errors import UsageError
from raftproof.common.tasks import Tasks
from raftproof.proving.api.code import prove_quietly
from raftproof.proving.code.guesses import Guess, Guesses, guesses_about
from raftproof.proving.code.theorems import CodeOptions, CodeProofData, prove_theorem
from raftproof.proving.designs import first_approach, may_be_permissive
from raftproof.proving.liveness.theorems import obstacle
from raftproof.proving.smtlib import collect_queries
from raftproof.proving.stages import LeavesRaft, RulesStage
from tests.checker.proving.designs import extensions
from tests.checker.proving.designs import plain_designs as plain
from tests.support.second_solver import QUICK, assert_mostly_confirmed
from tests.support.sizes import sized

HEARTBEAT = "Own message Heartbeat"


def permissive(rules: type[Raft]) -> Description:
    return replace(describe(rules), is_permissive=True)


def proof_of(design: Description, *theorems: str, compare: bool = False) -> CodeProofData:
    stage = RulesStage("code", theorems, design, CodeOptions(compare=compare))
    prove_quietly(stage, None, Tasks())
    return stage.proof


@pytest.mark.slow
def test_the_invariants_of_an_own_message_are_guessed_and_proved_and_have_examples() -> None:
    proof = proof_of(permissive(plain.EtcdHeartbeats), HEARTBEAT, compare=True)
    assert proof.verdict == "proved", proof.outcomes
    assert "KnowCommitted" in proof.results[0].added_actions
    assert proof.results[0].examples >= 4
    assert set(proof.invariants) == {
        "in each Heartbeat, the server `sender` was elected in term `term`",
        "in each Heartbeat, the entries up to `commit` were committed in term `term` or earlier",
        "in each Heartbeat, the follower `receiver` has acknowledged the entries up to `commit` in term `term`",
    }


@pytest.mark.slow
def test_a_wrong_guess_is_dropped_and_never_blames_the_code() -> None:
    proof = proof_of(permissive(plain.UncappedLater), HEARTBEAT, "HeartbeatTimeout")
    assert proof.verdict == "inconclusive"
    assert any("has acknowledged" in guess for guess in proof.unproved_guesses)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fact", "arguments", "theorem"),
    [("at most", ("checks", "0"), "CheckQuorum"), ("election", ("id", "checks"), "Start")],
)
def test_a_needed_guess_is_proved_after_each_step_and_at_the_start(fact, arguments, theorem) -> None:
    wrong = (Guess("Counting", (), fact, arguments),)
    result = prove_theorem(permissive(plain.CountsChecks), CodeOptions(), theorem, Guesses(wrong, wrong))
    assert (result.verdict, result.revision) == ("inconclusive", Guesses(dropped=wrong))


@pytest.mark.slow
def test_random_runs_delete_false_guesses() -> None:
    def facts(rules: type[Raft]) -> set[str]:
        return {guess.fact for guess in guesses_about(describe(rules)).open if not guess.when}

    assert facts(plain.EtcdHeartbeats) - facts(plain.UncappedHeartbeats) == {"acknowledgement"}
    assert {"committed index", "election"} < facts(plain.UncappedHeartbeats)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "theorem", "words"),
    [
        (plain.WritesOnlyWithTheCore, "CheckQuorum", "a changed durable field is written"),
        (plain.WritesTheOldValue, "CheckQuorum", "a write has the new values of the durable fields"),
        (plain.SendsBeforeWriting, "CheckQuorum", "Persist is the first output"),
        (plain.ForgetsAtRestart, "Start", "restarts with the durable fields on its disk"),
        (plain.PostponesOwnWrites, "Postponed writes are safe", "no write of a durable field is postponed"),
    ],
)
def test_durable_fields_are_proved_and_not_trusted(rules: type[Raft], theorem: str, words: str) -> None:
    assert prove_theorem(permissive(plain.CountsChecks), CodeOptions(), theorem).verdict == "proved"
    outcome = prove_theorem(permissive(rules), CodeOptions(), theorem).outcome
    assert (outcome.verdict != "proved", words in outcome.detail) == (True, True), outcome.detail


@pytest.mark.slow
def test_weighted_quorums_must_overlap() -> None:
    theorems = sized(["The counted quorums overlap"], plus=["TimeoutNow"])
    assert proof_of(describe(plain.Weighted), *theorems).verdict == "proved"
    assert proof_of(permissive(plain.HalfTheWeight), "The counted quorums overlap").verdict == "inconclusive"


@pytest.mark.slow
def test_a_class_that_skips_terms_leaves_raft_but_not_the_permissive_specification() -> None:
    with pytest.raises(LeavesRaft):
        proof_of(describe(plain.OwnTerms), "TimeoutNow")
    proof = proof_of(permissive(plain.OwnTerms), "TimeoutNow")
    assert (proof.verdict, "SkipTerms" in proof.results[0].added_actions) == ("proved", True)


def test_only_a_users_class_without_a_specification_may_be_permissive() -> None:
    assert may_be_permissive(describe(plain.OwnTerms))
    for rules in (Raft, mutant_named("compare-index-only").variant, extensions.CommittingFollowers):
        assert not may_be_permissive(describe(rules))
    assert [first_approach(describe(rules)).is_permissive for rules in (plain.CommitOnVote, plain.AcceptedTerm)] == [
        False,
        True,
    ]


@pytest.mark.slow
def test_the_proof_of_liveness_says_which_designs_it_does_not_cover() -> None:
    reasons = {plain.Priorities: "lets some pass", plain.Weighted: "weighted", plain.EtcdHeartbeats: "own messages"}
    for rules, words in reasons.items():
        assert words in obstacle(describe(rules))
    assert obstacle(describe(plain.OwnTerms)) is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "theorem"),
    sized(
        [(plain.UncappedHeartbeats, HEARTBEAT)],
        plus=[
            (plain.PriorityBeatsTheLog, "RequestVote"),
            (extensions.AlwaysInSync, "AppendEntries"),
            (extensions.OmittingAnyTerm, "AppendEntries"),
            (plain.CommitOnVoteByIndex, "RequestVoteResponse"),
            (plain.SyncsOnAnyAppend, "AppendEntries"),
            (plain.CommitsByCount, "AppendEntriesResponse"),
        ],
    ),
)
def test_no_unsafe_twin_is_proved(rules: type[Raft], theorem: str) -> None:
    (result,) = proof_of(permissive(rules), theorem).results
    assert result.verdict in ("deviates", "inconclusive")
    assert result.refutation


@pytest.mark.slow
def test_a_failed_proof_shows_a_run_that_violates_safety(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    report = tmp_path / "report.json"
    assert (
        main(["prove", "--rules", f"{plain.__name__}:UncappedHeartbeats", "--workers", "1", "--json", str(report)]) == 1
    )
    output = capsys.readouterr().out
    assert "Changed rule: UncappedHeartbeats.commit_for" in output
    assert output.endswith("REFUTED: the run above violates State Machine Safety.\n")
    assert json.loads(report.read_text())["failing_run"]["property"] == "State Machine Safety"


@pytest.mark.slow
@pytest.mark.parametrize(
    "rules",
    sized(
        [f"{extensions.OMITTING}:CommittingFollowers"],
        plus=[
            f"{extensions.SYNCED}:SyncedFollowers",
            *(
                f"{plain.__name__}:{name}"
                for name in ("CommitOnVote", "EtcdHeartbeats", "AcceptedTerm", "Priorities", "Weighted")
            ),
        ],
    ),
    ids=lambda rules: rules.rpartition(":")[2],
)
def test_the_whole_proof_of_a_design(rules: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["prove", "--rules", rules]) == 0
    verdict = " ".join(capsys.readouterr().out.partition("PROVED: all ")[2].split())
    assert "The design is safe" in verdict
    assert verdict.endswith("Its liveness is not proved.")


class Farewell(core.CheckQuorum, frozen=True):
    term: int = 0


class SendsAnInput(Design):
    messages = (Farewell,)

    def handle_check_quorum(self, state):
        after, outputs = super().handle_check_quorum(state)
        return core.Step(after, (*outputs, *(core.Send(to, Farewell(state.current_term)) for to in self.peers(state))))


@pytest.mark.slow
def test_a_message_that_no_theorem_receives_cannot_be_sent() -> None:
    with pytest.raises(UsageError, match=r"also an input or a state of the core \(Farewell\)"):
        prove_code(SendsAnInput)
    assert prove_theorem(permissive(SendsAnInput), CodeOptions(), "CheckQuorum").verdict != "proved"


class NamesAFieldTwice(plain.CountsChecks):
    durable_fields = ("checks", "checks")


@pytest.mark.slow
def test_the_prover_and_a_driver_agree_on_the_disk() -> None:
    assert prove_theorem(permissive(NamesAFieldTwice), CodeOptions(), "CheckQuorum").verdict != "proved"


class Lean(plain.EtcdHeartbeats):
    omits = ("reads", "postponed writes")


class Leaner(Lean):
    omits = (*Lean.omits, "membership changes")


@pytest.mark.slow
def test_the_run_proves_the_specification_that_the_code_refines(monkeypatch: pytest.MonkeyPatch) -> None:
    planned = []
    monkeypatch.setattr("raftproof.cli.prove.command.run_stages", lambda reporter, *_: planned.append(reporter.run))
    assert main(["prove", "leaders-know-their-commits", "--rules", f"{__name__}:Leaner", "--workers", "1"]) == 2
    main(["prove", "code", "--fixed-members", "--rules", f"{__name__}:Lean", "--workers", "1"])
    assert any("QuorumStores preserves the invariant" in stage.theorems for stage in planned[0].stages)


@pytest.mark.slow
def test_cvc5_confirms_the_queries_about_guesses(tmp_path: Path) -> None:
    rules, theorem = sized((plain.EtcdHeartbeats, HEARTBEAT), (plain.AcceptedTerm, "AppendEntries"))
    with collect_queries() as queries:
        assert proof_of(permissive(rules), theorem).verdict == "proved"
    assert_mostly_confirmed([file.path for file in queries.write(tmp_path)], QUICK)
