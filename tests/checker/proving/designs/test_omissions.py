"""The proofs leave out the features that a design omits, and show that its class refuses them in every state."""

import json
from pathlib import Path

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.core.types import ServerState, Step
from raftimpl.description import describe
from raftimpl.design import Design
from raftimpl.features import Feature
from raftproof import prove_code, prove_liveness, prove_raft
from raftproof.cli.main import main
from raftproof.common.errors import UsageError
from raftproof.proving import CodeOptions
from raftproof.proving.designs import refused_features, require_provable, specification_of
from raftproof.proving.liveness import theorems as liveness
from raftspec.proof import RAFT
from tests.checker.cli.prove.test_prove_report import FakeProvers
from tests.checker.cli.prove.test_prove_report import provers as provers
from tests.checker.proving.code.test_theorems import result_of
from tests.checker.proving.designs import extensions
from tests.support.sizes import sized


class Minimal(Design):
    omits = tuple(feature.value for feature in Feature if feature is not Feature.CHECK_QUORUM)


class NeverStepsDown(Design):
    omits = ("CheckQuorum",)


class SingleVoterChanges(Design):
    omits = ("learners", "joint consensus")


class NoReads(Design):
    omits = ("reads",)


class ServesAllAgain(NoReads):
    omits = ()


class RefusesByItself(Raft):
    """Has no code for snapshots or transfers, so it would be wrong if another server sent their messages."""

    omits = ("snapshots", "leadership transfers")

    def handle_compact(self, state: ServerState, request: core.Compact) -> Step:
        return Step(state)

    def handle_install_snapshot(self, state: ServerState, leader: int, request: core.InstallSnapshot) -> Step:
        raise NotImplementedError

    def handle_transfer_leadership(self, state: ServerState, request: core.TransferLeadership) -> Step:
        return Step(state)

    def handle_timeout_now(self, state: ServerState, request: core.TimeoutNow) -> Step:
        return Step(state)


class OptsOutOfChanges(Raft):
    def configuration_after(self, state: ServerState, change: core.Change | None) -> None:
        return None


class FixedMembers(OptsOutOfChanges):
    def configuration(self, state: ServerState) -> core.Configuration:
        return self.first_configuration


class OneVoter(OptsOutOfChanges):
    def configuration(self, state: ServerState) -> core.Configuration:
        return core.Configuration(frozenset({0}), learners=frozenset({1, 2}))


class ServesInTermSeven(Design):
    omits = ("CheckQuorum",)

    def handle_check_quorum(self, state: ServerState) -> Step:
        return super().handle_check_quorum(state) if state.current_term == 7 else Step(state)


def omitting(feature: Feature, base: type[Raft]) -> type[Raft]:
    return type("Lacking", (base,), {"omits": (feature.value,)})


def live(rules: type[Raft], theorem: str) -> tuple[str, str]:
    outcome = liveness.prove_theorem(describe(rules), CodeOptions(), theorem).outcome
    return outcome.verdict, outcome.detail


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "theorem"),
    sized(
        [
            (Minimal, "Compact"),
            (NeverStepsDown, "CheckQuorum"),
            (RefusesByItself, "InstallSnapshot"),
            (extensions.OmittingFollowers, "ReadRequest"),
        ],
        plus=[
            (Minimal, "ElectionTimeout"),
            (Minimal, "ClientRequest"),
            (RefusesByItself, "TransferLeadership"),
            (SingleVoterChanges, "ClientRequest"),
            (ServesAllAgain, "ReadRequest"),
            (FixedMembers, "HeartbeatTimeout"),
        ],
    ),
)
def test_a_class_that_refuses_what_it_omits_is_proved(rules: type[Raft], theorem: str) -> None:
    outcome = result_of(rules, theorem).outcome
    assert (outcome.verdict, outcome.detail) == ("proved", "")


SERVED_BY = {
    Feature.SNAPSHOTS: "Compact",
    Feature.CHECK_QUORUM: "CheckQuorum",
    Feature.TRANSFERS: "TransferLeadership",
    Feature.FORWARDING: "ReadRequest",
    Feature.READS: "ReadRequest",
    Feature.PRE_VOTE: "ElectionTimeout",
    Feature.POSTPONED_WRITES: "Postponed writes are safe",
    Feature.CHANGES: "ClientRequest",
    Feature.LEARNERS: "ClientRequest",
    Feature.JOINT_CONSENSUS: "ClientRequest",
}


@pytest.mark.slow
@pytest.mark.parametrize("feature", sized([Feature.CHECK_QUORUM, Feature.FORWARDING], list(Feature)))
def test_a_class_that_serves_an_omitted_feature_deviates(feature: Feature) -> None:
    outcome = result_of(omitting(feature, Raft), SERVED_BY[feature]).outcome
    assert outcome.verdict == "deviates", outcome.detail
    assert "the class refuses" in outcome.detail
    assert feature.value in outcome.detail


@pytest.mark.slow
def test_the_proof_finds_a_feature_that_is_served_only_beyond_the_trial() -> None:
    require_provable(describe(ServesInTermSeven))
    assert result_of(ServesInTermSeven, "CheckQuorum").outcome.verdict == "deviates"


@pytest.mark.parametrize("prove", [prove_code, prove_liveness, lambda rules: prove_raft(rules=rules)])
def test_a_wrong_declaration_is_refused_at_once(prove) -> None:
    with pytest.raises(UsageError, match="Lacking omits reads, but still serves"):
        prove(omitting(Feature.READS, extensions.SyncedByAnAction))
    with pytest.raises(UsageError, match="`omits` is 'reads'"):
        prove(type("Mine", (extensions.SyncedByAnAction,), {"omits": "reads"}))


def test_omitting_features_equals_removing_their_actions() -> None:
    added = [extensions.FOLLOWER_COMMIT, *extensions.COMMITS_EARLY.invariants[-2:]]
    omits = extensions.with_specification(extensions.OmittingFollowers, RAFT.extended(add=added))
    omitting, removing = (specification_of(describe(rules)) for rules in (omits, extensions.CommittingFollowers))
    assert [part.name for part in (*omitting.actions, *omitting.invariants)] == [
        part.name for part in (*removing.actions, *removing.invariants)
    ]


def test_members_outside_the_log_are_refused_unless_they_are_the_initial_voters() -> None:
    with pytest.raises(UsageError, match="cannot prove OneVoter, because it keeps its members outside the log"):
        prove_code(OneVoter)
    require_provable(describe(FixedMembers))
    assert Feature.CHANGES in refused_features(describe(FixedMembers))
    assert not refused_features(describe(OptsOutOfChanges))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "theorem"),
    sized(
        [(NoReads, "Step lemmas for ReadRequest"), (RefusesByItself, "Step lemmas for TimeoutNow")],
        plus=[
            (Minimal, "Every write is applied"),
            (Minimal, "Step lemmas for ClientRequest"),
            (Minimal, "Step lemmas for ReadRequest"),
            (RefusesByItself, "Step lemmas for TransferLeadership"),
            (SingleVoterChanges, "Step lemmas for ClientRequest"),
            (OptsOutOfChanges, "Step lemmas for ClientRequest"),
        ],
    ),
)
def test_liveness_does_not_ask_for_an_omitted_feature(rules: type[Raft], theorem: str) -> None:
    assert live(rules, theorem) == ("proved", "")


class DropsWrites(NoReads):
    def to_leader(self, state: ServerState, request: core.ClientMessage) -> Step:
        return Step(state)


@pytest.mark.slow
def test_liveness_still_asks_for_the_other_features() -> None:
    assert live(DropsWrites, "Step lemmas for ClientRequest") == (
        "refuted",
        "A follower forwards a client's request to its leader.",
    )


def test_only_the_step_lemmas_of_omitted_features_are_left_out() -> None:
    assert liveness.unneeded_step_lemmas(frozenset()) == ()
    assert {lemma.formula.__name__ for lemma in liveness.unneeded_step_lemmas(frozenset(Feature))} == {
        *("appends_changes", "leaves_joint_consensus", "appends_on_request", "starts_transfers"),
        *("rounds_grow", "starts_reads", "keeps_reads", "confirms_reads", "answers_reads"),
    }


def prove(rules: type[Raft], *arguments: str) -> int:
    return main(["prove", *arguments, "--rules", f"{__name__}:{rules.__name__}", "--workers", "1"])


@pytest.mark.parametrize("subject", ["all", "code", "liveness", "election-safety", "every-write-is-applied"])
def test_the_verdict_names_the_omitted_features(
    subject: str, provers: FakeProvers, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert prove(RefusesByItself, subject, "--json", str(tmp_path / "proof.json")) == 0
    output = " ".join(capsys.readouterr().out.split())
    assert "without snapshots and leadership transfers" in output.partition("PROVED: ")[2]
    assert "Leadership transfers complete" not in f"{provers.asked} {output}"
    assert json.loads((tmp_path / "proof.json").read_bytes())["omits"] == ["snapshots", "leadership transfers"]


@pytest.mark.parametrize("subject", ["linearizable-reads", "every-read-is-answered", "reads-are-confirmed"])
def test_a_theorem_about_an_omitted_feature_is_refused(subject: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert prove(NoReads, subject) == 2
    assert "says nothing about this design" in capsys.readouterr().err


def test_liveness_is_not_claimed_without_check_quorum(provers: FakeProvers, capsys: pytest.CaptureFixture[str]) -> None:
    assert prove(NeverStepsDown) == 0
    output = " ".join(capsys.readouterr().out.split())
    assert output.endswith("is safe, without CheckQuorum, which its class refuses. Its liveness is not proved.")
    assert prove(NeverStepsDown, "liveness") == 3
    assert "this design omits CheckQuorum" in " ".join(capsys.readouterr().out.split())
