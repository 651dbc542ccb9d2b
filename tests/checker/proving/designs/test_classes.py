"""A design's class is proved only if it refines its specification, and refuses the features that it has removed."""

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.core.types import ServerState, Step
from raftimpl.description import describe
from raftimpl.design import Design, ServerId
from raftimpl.timed_design import TimedDesign
from raftproof import prove_code, prove_liveness
from raftproof.cli.main import main
from raftproof.common.errors import UsageError
from raftproof.proving.code.theorems import APPLIES_A_WRITE
from raftproof.proving.designs import require_provable
from raftspec.permissive import SKIP_TERMS
from raftspec.vocabulary import RAFT, Guard, current_term, n, t
from tests.checker.proving.code.test_theorems import result_of
from tests.checker.proving.designs import extensions
from tests.checker.proving.designs.extensions import (
    AlwaysInSyncByAnAction,
    CommitsAnyTerm,
    CommittingFollowers,
    SyncedByAnAction,
)
from tests.checker.proving.designs.plain_designs import OwnTerms
from tests.support.sizes import sized


class CommitsOneMore(CommittingFollowers):
    """Also commits the entry after the request's last one, which its action does not allow."""

    def handle_append_entries(self, state: ServerState, leader: int, request: core.AppendEntries) -> Step:
        follower, outputs = super().handle_append_entries(state, leader, request)
        if follower.commit_index > state.commit_index:
            return Step(replace(follower, commit_index=follower.log.last_index), outputs)
        return Step(follower, outputs)


class CommitsOnTimeout(CommittingFollowers):
    """Commits its log without having heard from a leader."""

    def handle_check_quorum(self, state: ServerState) -> Step:
        if state.role is core.Role.FOLLOWER:
            return Step(replace(state, commit_index=state.log.last_index))
        return super().handle_check_quorum(state)


class StillReads(CommittingFollowers):
    def handle_read_request(self, state: ServerState, origin: int, request: core.ReadRequest) -> Step:
        return Raft.handle_read_request(self, state, origin, request)


class StillWritesLast(CommittingFollowers):
    def may_write_last(self, disk: core.DurableState, state: ServerState) -> bool:
        return Raft.may_write_last(self, disk, state)


class StillChangesMembers(CommittingFollowers):
    def configuration_after(self, state: ServerState, change: core.Change | None) -> core.Configuration | None:
        return Raft.configuration_after(self, state, change)


class WaivesEverything(Raft):
    waivers = dict.fromkeys(("HandleRequestVote", "vote-twice", "One Vote per Term"), "it is meant that way")

    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> ServerState:
        return replace(super().start(server, disk), voted_for=None)


class CampaignsAgain(Raft):
    specification = extensions.PATIENT_CANDIDATES


class CampaignsOnce(CampaignsAgain):
    def handle_election_timeout(self, state: ServerState) -> Step:
        return Step(state) if state.role is core.Role.CANDIDATE else super().handle_election_timeout(state)


class NeverCampaigns(CommittingFollowers):
    def may_campaign(self, state: ServerState) -> bool:
        return False


class Remembering(ServerState, frozen=True):
    last_sender: ServerId | None = None


class HasAField(Design):
    state_class = Remembering

    def handle_message(self, state: ServerState, input: core.Receive) -> Step:
        return super().handle_message(replace(state, last_sender=input.sender), input)


class HasATimer(TimedDesign):
    durations = {"lease": 0.9}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "theorem"),
    sized(
        [
            (CommittingFollowers, APPLIES_A_WRITE.name),
            (CommittingFollowers, "ReadRequest"),
            (CommittingFollowers, "Postponed writes are safe"),
            (CommittingFollowers, "The invariant implies the lemmas"),
            (HasAField, "Start"),
        ],
        plus=[(CampaignsOnce, "ElectionTimeout"), (HasAField, "RequestVote")],
    ),
)
def test_a_theorem_about_a_design(rules: type[Raft], theorem: str) -> None:
    outcome = result_of(rules, theorem).outcome
    assert (outcome.verdict, outcome.detail) == ("proved", "")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "theorem", "words"),
    sized(
        [
            (CommitsAnyTerm, "AppendEntries", "the entry is from the current term"),
            (CommitsOnTimeout, "CheckQuorum", "AdvanceCommitIndex"),
            (StillReads, "ReadRequest", "the class refuses reads"),
            (StillWritesLast, "Postponed writes are safe", "the class refuses lost entries"),
        ],
        plus=[
            (CommitsOneMore, "AppendEntries", "FollowerCommit"),
            (AlwaysInSyncByAnAction, "AppendEntries", "last entry is from the current term"),
            (StillChangesMembers, "ClientRequest", "the class refuses membership changes"),
            (CampaignsAgain, "ElectionTimeout", "is no candidate"),
        ],
    ),
)
def test_a_class_that_leaves_its_specification_deviates(rules: type[Raft], theorem: str, words: str) -> None:
    outcome = result_of(rules, theorem).outcome
    assert (outcome.verdict, words in outcome.detail) == ("deviates", True), outcome.detail


@pytest.mark.slow
def test_a_class_is_not_proved_against_an_unproved_specification() -> None:
    proof = prove_code(extensions.with_specification(CommittingFollowers, extensions.CONTRADICTORY))
    assert (proof.verdict, len(proof.outcomes)) == ("refuted", 1)


@pytest.mark.slow
def test_waivers_do_not_apply_to_a_proof() -> None:
    assert result_of(WaivesEverything, "Start").outcome.verdict == "refuted"


@pytest.mark.slow
def test_the_liveness_of_a_design_is_not_proved() -> None:
    assert prove_liveness(SyncedByAnAction).verdict == "inconclusive"


class OnlyDeclaresAnAction(Raft):
    specification = SyncedByAnAction.specification


class HasAFalseGuard(CommittingFollowers):
    specification = extensions.FALSE_GUARD


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "exit_code", "words"),
    [
        (OnlyDeclaresAnAction, 0, "No step of its class needs CommitInSync."),
        (HasAFalseGuard, 4, "VACUOUS: FollowerCommit never happens"),
        (NeverCampaigns, 4, "VACUOUS: no cluster of 2 to 5 servers applied a write"),
    ],
)
def test_the_verdict_says_what_never_happens(
    rules: type[Raft], exit_code: int, words: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Only the two theorems about vacuity are attempted, because the others take minutes."""
    monkeypatch.setattr("raftproof.proving.safety.induction.theorems", lambda _: ())
    monkeypatch.setattr("raftproof.proving.code.theorems.THEOREMS", {})
    monkeypatch.setattr("raftproof.cli.prove.running.find_suspects", lambda *_: [])
    assert main(["prove", "code", "--rules", f"{__name__}:{rules.__name__}", "--workers", "1"]) == exit_code
    assert words in " ".join(capsys.readouterr().out.split())


@pytest.mark.slow
def test_own_timers_are_refused(capsys: pytest.CaptureFixture[str]) -> None:
    for prove in (prove_code, prove_liveness):
        with pytest.raises(UsageError, match="cannot prove"):
            prove(HasATimer)
    for subject in ("all", "code", "liveness", "election-safety"):
        assert main(["prove", subject, "--rules", f"{__name__}:HasATimer"]) == 2
        (line,) = capsys.readouterr().err.splitlines()
        assert "own timers (lease)" in line
    require_provable(describe(HasAField))


class SkipsByAnAction(OwnTerms):
    specification = RAFT.extended(add=[SKIP_TERMS])


class SkipsOnlyOne(OwnTerms):
    specification = RAFT.extended(add=[SKIP_TERMS.extended(add=[Guard("t is next", t == current_term[n] + 1, "far")])])


@pytest.mark.slow
def test_the_code_is_not_blamed_for_a_guess_of_an_argument() -> None:
    """Any number of the actions of SkipsOnlyOne in a row would explain the step, but the prover tries only one."""
    assert result_of(SkipsByAnAction, "TimeoutNow").verdict == "proved"
    outcome = result_of(SkipsOnlyOne, "TimeoutNow").outcome
    assert (outcome.verdict, "the prover's guess t = " in outcome.detail) == ("inconclusive", True), outcome.detail


@pytest.mark.slow
def test_the_whole_proof_with_an_own_specification(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["prove", "--rules", f"{extensions.COMMITTING}:CommittingFollowers"]) == 0
    assert " ".join(capsys.readouterr().out.split()).endswith(
        "The design is safe, without membership changes, reads and lost entries (postponed writes), which its class "
        "refuses. Its liveness is not proved."
    )
