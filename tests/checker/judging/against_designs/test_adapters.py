"""The adapter judge takes a design's quorums, omissions and waivers as the contract, but never what clients see."""

import json
import shlex

import pytest
from msgspec.structs import replace

from raftimpl.core import Raft
from raftproof import judge_adapter, replay_schedule, write_baseline
from raftproof.checking.raft import MUTANTS
from raftproof.checking.raft.properties.waivers import SEEN_BY_CLIENTS
from raftproof.checking.raft.rules_loader import import_rules
from raftproof.common.errors import UsageError
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.reference.write_queue import queued_adapter
from raftproof.judging.adapter.wrappers import WrappedAdapter
from raftproof.judging.designs import contract_for
from raftproof.kit import Cluster
from raftproof.testing import script
from tests.checker.cli.test_cli import run
from tests.checker.judging.adapter.adapters import REFERENCE, is_rejected, mutant, replayed, sampled, two_leaders
from tests.checker.judging.against_designs import designs
from tests.checker.judging.against_designs.designs import HERE, WAIVES_ALL, WAIVES_AND_OMITS_ALL, waiving
from tests.conftest import ROOT
from tests.support.seeds import discover
from tests.support.sizes import sized

EXAMPLES = ROOT / "examples/designs"
SYNCED = f"{EXAMPLES}/synced_followers.py:SyncedFollowers"

OLD_REQUEST = script(
    """timeout 1; RequestVote 1->2; RequestVoteResponse 2->1; propose 1; propose 1
    AppendEntries 1->2; AppendEntriesResponse 2->1; heartbeat 1; AppendEntries 1->2; AppendEntriesResponse 2->1
    heartbeat 1; AppendEntries 1->3; AppendEntriesResponse 3->1; heartbeat 1; AppendEntries 1->3
    crash 3; restart 3; AppendEntries 1->3 sent=11""",
    batch=1,
)
"""A follower with two entries gets a request that has only the first of them, but says that both are committed."""

DIVERGENT_FOLLOWER = script(
    """timeout 1; RequestVote 1->2; RequestVoteResponse 2->1; propose 1
    timeout 2; RequestVote 2->3; RequestVoteResponse 3->2; propose 2; AppendEntries 2->3; AppendEntriesResponse 3->2
    heartbeat 2; AppendEntries 2->3; timeout 3; RequestVote 3->2; RequestVoteResponse 2->3; AppendEntries 3->1"""
)
"""A follower refuses a request, whose commit index covers an entry that only this follower has."""

HARMFUL_TO_CLIENTS = [
    "read-without-confirming",
    "overwrite-uncommitted",
    "read-before-own-commit",
    "late-heartbeat-confirms",
    "learner-confirms-leader",
    "read-locally-without-leader",
    "followers-apply-garbage",
    "snapshot-not-restored",
    "vote-for-whoever-asks-first",
    "compare-index-only",
    "compare-term-only",
    "half-rounded-down",
    "half-rounded-up",
    "forget-log",
    "commit-old-terms",
    "truncate-always",
    "no-consistency-check",
]
"""Mutants that lose a write or serve a stale read. Most of them first violate a property that can be waived."""


def words(text):
    return " ".join(text.split())


def requirements(judgement):
    return {finding.requirement for finding in judgement.findings}


def scripted(server, schedule, rules):
    return replayed(WrappedAdapter(Cluster("a template", server), contract_for(rules)), schedule.schedule)


def test_a_library_that_deviates_from_raft_is_accepted_against_its_design():
    assert scripted(designs.SyncedAdapter, OLD_REQUEST, None).verdict == "deviates"
    judgement = scripted(designs.SyncedAdapter, OLD_REQUEST, import_rules(SYNCED))
    assert judgement.headline.startswith("ACCEPT: a template (replay) against SyncedFollowers: ")
    assert [deviation.waiver is not None for deviation in judgement.deviations] == [True]


def test_a_bug_behind_a_waiver_is_rejected_and_traced_to_the_waived_step():
    assert scripted(designs.SyncedAdapter, DIVERGENT_FOLLOWER, import_rules(SYNCED)).verdict == "accept"
    [finding] = scripted(designs.AlwaysInSyncAdapter, DIVERGENT_FOLLOWER, import_rules(SYNCED)).findings
    assert finding.requirement == "State Machine Safety"
    assert [deviation.waiver for _, deviation in finding.main.causes] == ["AdvanceCommitIndex.commit index"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("server", "rules", "verdict"),
    sized(
        [(designs.AlwaysInSyncAdapter, SYNCED, "reject")],
        [
            (designs.AlwaysInSyncAdapter, SYNCED, "reject"),
            (designs.SyncedAdapter, SYNCED, "accept"),
            (designs.SyncedAdapter, "raftproof:Raft", "deviates"),
        ],
    ),
)
def test_the_suite_reaches_these_verdicts_by_itself(server, rules, verdict):
    judgement = judge_adapter(server, rules=import_rules(rules), effort=0.1, fail_fast=True)
    assert judgement.verdict == verdict, str(judgement)


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(HARMFUL_TO_CLIENTS[:2], HARMFUL_TO_CLIENTS))
def test_waiving_and_omitting_everything_hides_no_harm_to_clients(name):
    options = {"rules": WAIVES_AND_OMITS_ALL, "fail_fast": True} | sized({"only": ["random"], "servers": 3}, {})
    judgement = discover(lambda seed: judge_adapter(mutant(name), seed=seed, **options), is_rejected, of=3)
    assert judgement.findings[0].requirement in SEEN_BY_CLIENTS


@pytest.mark.slow
@pytest.mark.parametrize("adapter", sized([queued_adapter], [queued_adapter, ReferenceAdapter]))
def test_waiving_everything_accuses_no_correct_library(adapter):
    judgement = sampled(adapter(), sized(1_500, 100_000), rules=WAIVES_ALL)
    assert judgement.verdict == "accept", str(judgement)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    sized(
        ["witness.py:Witness"],
        [
            "witness.py:Witness",
            "flexiraft.py:FlexiRaft",
            "committing_followers.py:CommittingFollowers",
            "synced_followers.py:SyncedFollowers",
        ],
    ),
)
def test_the_reference_runs_each_shipped_design_without_timers(name):
    options = sized({"effort": 0.001, "only": ["self-check", "random"], "servers": 3}, {"effort": 0.1})
    judgement = judge_adapter(import_rules(f"{EXAMPLES}/{name}"), **options)
    assert judgement.verdict == "accept", str(judgement)


def test_a_design_with_timers_can_be_a_contract_but_cannot_be_run():
    leases = import_rules(f"{EXAMPLES}/lease_reads.py:LeaseReads")
    assert replay_schedule(mutant("half-rounded-up"), two_leaders(), rules=leases).design.name == "LeaseReads"
    with pytest.raises(UsageError, match="cannot judge LeaseReads, because it has its own timers"):
        judge_adapter(leases)


@pytest.mark.slow
def test_the_quorums_of_the_design_replace_majorities():
    library = ReferenceAdapter(designs.CommitsWithHalf)
    recovery = script("timeout 1; recover", servers=4).schedule
    assert "commit-without-a-quorum" in requirements(replayed(library, recovery))
    judgement = sampled(library, 1_000, servers=4, rules=designs.CommitsWithHalf)
    assert (judgement.verdict, judgement.deviations) == ("accept", ()), str(judgement)
    assert judgement.design.quorums[4] == (3, 2)


@pytest.mark.slow
def test_quorums_that_do_not_overlap_are_no_contract():
    discover(lambda seed: sampled(designs.CommitsAlone, 3_000, servers=4, seed=seed, fail_fast=True), is_rejected)


@pytest.mark.slow
def test_an_omitted_feature_is_not_required_but_must_be_refused():
    basic = waiving(omits=("reads", "forwarding", "PreVote", "CheckQuorum", "leadership transfers", "snapshots"))
    recovery = script("recover").schedule
    assert replayed(ReferenceAdapter(basic), recovery).findings[0].main.unmet_goal.endswith("answers no read")
    reading = script("timeout 1; read 1", servers=1).schedule
    judgement = sampled(basic, sized(500, 100_000))
    assert judgement.verdict == "accept", str(judgement)
    assert requirements(replayed(WrappedAdapter(ReferenceAdapter(), contract_for(basic)), reading)) == {
        "use-an-omitted-feature"
    }


@pytest.mark.slow
def test_a_waiver_of_a_situation_does_not_lock_a_design_out(capsys):
    command = f"judge adapter --rules {HERE}:KeepsItsLeader --servers 3 --only self-check --workers 1"
    code, output, _ = run(command.split(), capsys)
    assert code == 0
    assert "waived: A leader removes itself: the leader must hand over first" in words(output)


@pytest.mark.slow
def test_the_user_is_not_blamed_for_our_adapter():
    judgement = judge_adapter(designs.Waits, servers=3, only=["self-check", "random"], effort=0.0005)
    assert (judgement.verdict, requirements(judgement)) == ("deviates", {"campaign-at-timeout"})
    assert 'add "campaign-at-timeout" to the waivers of Waits' in words(str(judgement))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "answer"), [({}, "no"), ({"allow": ["time-out"]}, "yes"), ({"rules": designs.DeclaresItsWait}, "yes")]
)
def test_a_library_can_declare_that_it_lets_timeouts_pass(options, answer):
    judgement = judge_adapter(ReferenceAdapter(designs.Waits), only=["self-check"], **options)
    [clock] = [question for question in judgement.questions if question.name == "clock"]
    assert clock.answer == answer
    assert judgement.is_accepted if answer == "yes" else "allow the duty time-out" in clock.advice


@pytest.mark.slow
def test_one_waiver_covers_a_timeout_with_and_without_ticks():
    judgement = sampled(designs.DeclaresItsWait, sized(1_000, 100_000), only=["random", "ticks"])
    assert judgement.verdict == "accept", str(judgement)
    assert judgement.duty_counts["time-out", False, False]


class NeverCampaigns(Raft):
    def may_campaign(self, state):
        return False


@pytest.mark.slow
def test_no_waiver_excuses_a_library_that_does_nothing():
    judgement = sampled(ReferenceAdapter(NeverCampaigns), rules=WAIVES_ALL)
    assert judgement.inconclusive_reason == "no run committed an entry, which no waiver excuses"


def test_a_waived_property_is_no_finding_but_a_caveat():
    judgement = replay_schedule(mutant("half-rounded-up"), two_leaders(), rules=WAIVES_ALL)
    assert judgement.verdict == "accept"
    assert "only what clients see was checked after a violation of Election Safety" in judgement.caveats


def test_a_baseline_lists_no_waived_step(tmp_path):
    library, rules = mutant("half-rounded-up"), waiving("lead-without-a-quorum")
    judgement = replay_schedule(library, two_leaders(), rules=rules)
    assert write_baseline(library, judgement, tmp_path / "baseline.toml") == 1
    assert replay_schedule(library, two_leaders(), rules=rules, baseline=tmp_path / "baseline.toml").is_accepted


def test_a_schedule_that_was_saved_with_a_design_needs_one():
    library = ReferenceAdapter(MUTANTS["half-rounded-up"].variant)
    saved = replay_schedule(library, two_leaders(), rules=waiving("lead-without-a-quorum")).findings[0].main.saved
    with pytest.raises(UsageError, match="judged against the design 'Waiving': name that design with --rules"):
        replay_schedule(library, saved)
    assert replay_schedule(library, saved, rules=Raft).verdict == "reject"
    assert replay_schedule(library, replace(saved, design=None)).verdict == "reject"


@pytest.mark.slow
def test_every_report_and_the_suggested_command_keep_the_design(capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    library = f"{REFERENCE} --mutant half-rounded-up"
    options = ["--only", "scripts", "--servers", "4", "--fail-fast", "--workers", "2", "--save", "found"]
    code, output, _ = run(["judge", "adapter", library, "--rules", SYNCED, *options, "--json", "report.json"], capsys)
    assert code == 1
    assert "against SyncedFollowers: 1 safety violation" in words(output)
    assert "against SyncedFollowers</h1>" in (tmp_path / "found/report.html").read_text(encoding="utf-8")
    design = json.loads((tmp_path / "report.json").read_text())["design"]
    assert (design["name"], design["rules"], len(design["waivers"])) == ("SyncedFollowers", SYNCED, 2)
    [suggested] = [line[line.index("raftproof judge") :] for line in output.splitlines() if "--replay" in line]
    code, output, _ = run(shlex.split(suggested)[1:], capsys)
    assert (code, "against SyncedFollowers" in words(output)) == (1, True)
