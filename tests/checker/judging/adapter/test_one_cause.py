"""A wrong state and all that follows from it are one finding, but a second bug is another. Baselines agree."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest

from raftproof import AdapterJudgement, ScriptedCluster, judge_adapter, replay_schedule, scripted, write_baseline
from raftproof.judging.adapter.baseline.editing import entry_text
from raftproof.judging.adapter.replay import Schedule
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.reproductions.saved_schedules import SavedSchedule
from raftproof.judging.adapter.reproductions.sites import site_of
from raftproof.judging.findings.deduplication import merge_findings
from raftproof.judging.findings.symptoms import DeviationKind, Symptom
from raftproof.judging.report.adapters import adapter_report
from raftproof.judging.report.html_page import save_report
from raftproof.judging.report.json_and_junit import report_document
from raftproof.kit import Cluster
from tests.checker.judging.adapter.adapters import replayed, sampled
from tests.checker.judging.adapter.test_findings import found
from tests.checker.judging.adapter.test_known_findings import all_formats, brief
from tests.checker.judging.adapter.textbook.beyond_figure_2.catalogue import MISTAKES
from tests.checker.judging.adapter.textbook.beyond_figure_2.python_libraries import SINGLE_CHANGES
from tests.checker.judging.adapter.textbook.beyond_figure_2.restarts import StartsWithItsCommittedMembers
from tests.checker.judging.adapter.textbook.beyond_figure_2.steps import grow_without_3
from tests.support.seeds import discover
from tests.support.sizes import sized
from tests.support.toolchains import building

RESTART = "Restart.configuration"
UNELECTED = "lead-without-a-quorum"

Script = Callable[[ScriptedCluster], None]


class LeadsWithTwoVotes:
    def count_vote(self, voter):
        majority, self.majority = self.majority, 2
        super().count_vote(voter)
        self.majority = majority


class CommitsAlone:
    def count_match(self, server, index):
        majority, self.majority = self.majority, 1 if self.term > 1 else self.majority
        super().count_match(server, index)
        self.majority = majority


def library(*bugs: type) -> Cluster:
    changed = SINGLE_CHANGES
    for bug in bugs:
        changed = changed.changed(bug)
    return Cluster("tiny", changed.build(Path()))


FORGETFUL = library(StartsWithItsCommittedMembers)


def forget(cluster: ScriptedCluster) -> None:
    grow_without_3(cluster)
    cluster.reboot("2")


def forget_and_idle(cluster: ScriptedCluster) -> None:
    forget(cluster)
    cluster.ask("propose", "2", value="refused")
    cluster.ask("timeout", "2")


def lead_with_the_founders(cluster: ScriptedCluster) -> None:
    forget(cluster)
    cluster.campaign("2", "23")


lose_a_write = MISTAKES["restart-forgets-uncommitted-members"].script


def judged(adapter: Cluster, script: Script) -> AdapterJudgement:
    cluster = ScriptedCluster(adapter, "123", "45", judged=False)
    script(cluster)
    return replayed(adapter, Schedule(cluster.record.setup, tuple(cluster.record.events)))


def whole_schedule(script: Script) -> SavedSchedule:
    """Return all events of a script, whereas the schedule of a finding ends with the finding."""
    cluster = ScriptedCluster(FORGETFUL, "123", "45", judged=False)
    script(cluster)
    return msgspec.structs.replace(
        judged(FORGETFUL, forget).findings[0].main.saved, events=tuple(cluster.record.events)
    )


def guards_of(judgement: AdapterJudgement) -> list[tuple[str, list[str]]]:
    return [(finding.requirement, sorted(finding.main.places)) for finding in judgement.findings]


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "baseline.toml"


@pytest.mark.parametrize("script", [forget_and_idle, lead_with_the_founders])
def test_later_steps_with_the_wrong_members_are_no_further_findings(script: Script) -> None:
    assert guards_of(judged(FORGETFUL, script)) == [(RESTART, [RESTART])]


def test_a_violation_is_traced_to_the_step_that_made_the_members_wrong() -> None:
    judgement = judged(FORGETFUL, lose_a_write)
    assert guards_of(judgement) == [("Leader Completeness", [RESTART])]
    assert f"cause {RESTART}. In step" in brief(judgement)
    assert f"effect {UNELECTED}. In step" in brief(judgement)


def test_a_second_bug_after_the_wrong_members_is_a_second_finding() -> None:
    judgement = judged(library(StartsWithItsCommittedMembers, CommitsAlone), lead_with_the_founders)
    assert {finding.requirement for finding in judgement.findings} == {RESTART, "commit-without-a-quorum"}


def test_a_wrong_count_is_neither_merged_with_wrong_members_nor_hidden_by_their_entries(file: Path) -> None:
    def lead_with_two_of_five(cluster: ScriptedCluster) -> None:
        grow_without_3(cluster)
        cluster.reboot("3")
        cluster.campaign("2", "23")

    both = library(StartsWithItsCommittedMembers, LeadsWithTwoVotes)
    inherited, miscounted = judged(both, lead_with_the_founders), judged(both, lead_with_two_of_five)
    findings = merge_findings([*inherited.reproductions, *miscounted.reproductions])
    assert sorted(finding.requirement for finding in findings) == [RESTART, UNELECTED]

    file.write_text("".join(entry_text(with_needs(one)) for one in inherited.reproductions))
    assert replay_schedule(both, whole_schedule(lead_with_the_founders), baseline=file).is_accepted
    judgement = replay_schedule(both, miscounted.findings[0].main.saved, baseline=file)
    assert guards_of(judgement) == [(UNELECTED, [UNELECTED])]
    assert "needs a state that an earlier deviation has made wrong" in brief(judgement)


def with_needs(found: Reproduction, *needs: str) -> Reproduction:
    return replace(found, pattern=found.pattern._replace(needs=frozenset(needs)))


@pytest.mark.parametrize("is_accepted", [False, True])
def test_newly_shown_damage_is_new_and_names_its_known_cause(is_accepted: bool, file: Path) -> None:
    known = judged(FORGETFUL, forget).findings[0].main
    file.write_text(f'[[accept]]\nguard = "{RESTART}"' if is_accepted else entry_text(with_needs(known)))
    judgement = replay_schedule(FORGETFUL, whole_schedule(lose_a_write), baseline=file)
    source = "an accepted deviation" if is_accepted else "known finding 1"
    assert (judgement.verdict, len(judgement.findings)) == ("reject", 1)
    assert f"known its cause {RESTART} is {source}" in brief(judgement)
    document = report_document(adapter_report(judgement))["details"]["findings"][0]["reproductions"][0]
    assert document["known_causes"] == {RESTART: source}


def test_an_entry_for_another_kind_of_step_is_not_named_as_the_cause(file: Path) -> None:
    file.write_text(f'[[accept]]\nguard = "{RESTART}"\nrole = "leader"')
    assert "its cause" not in brief(replay_schedule(FORGETFUL, whole_schedule(lose_a_write), baseline=file))


def entry_for(script: Script, symptom: Symptom, cause: str) -> str:
    """Return an entry as version 0.3.0 has written it, which blamed each step of a server with wrong members."""
    first = with_needs(judged(FORGETFUL, forget).findings[0].main)
    pattern = first.pattern._replace(symptom=symptom, cause=frozenset([cause]))
    return entry_text(replace(first, saved=whole_schedule(script), pattern=pattern))


def old_baseline(cause: str) -> str:
    first = entry_for(forget, Symptom("deviation", RESTART), "a follower at restart")
    return first + entry_for(forget_and_idle, Symptom("deviation", "Apply.configuration"), cause)


def test_an_entry_for_a_later_step_is_merged_until_the_bug_is_fixed(file: Path, tmp_path: Path) -> None:
    file.write_text(old_baseline("a follower at a timer"))
    schedule = whole_schedule(forget_and_idle)
    judgement = replay_schedule(FORGETFUL, schedule, baseline=file)
    assert (judgement.verdict, judgement.baseline_summary) == ("accept", "1 known, 1 merged")
    assert judgement.entries[1].pattern is None
    assert all("A merged entry is not fixed" in text for text in all_formats(judgement, tmp_path))
    assert write_baseline(FORGETFUL, judgement, file) == 0
    assert replay_schedule(library(), schedule, baseline=file).entries[1].status == "fixed"


def test_an_entry_for_any_cause_stays_known(file: Path) -> None:
    file.write_text(old_baseline("any"))
    assert replay_schedule(FORGETFUL, whole_schedule(forget), baseline=file).baseline_summary == "2 known"


def test_a_violation_that_an_entry_blames_on_a_later_step_stays_known(file: Path) -> None:
    violation = entry_for(lose_a_write, Symptom("safety", "Leader Completeness"), "Apply.configuration")
    file.write_text(violation)
    judgement = replay_schedule(FORGETFUL, whole_schedule(lose_a_write), baseline=file)
    assert (judgement.verdict, judgement.baseline_summary) == ("deviates", "1 known")


@pytest.mark.parametrize(
    ("guard", "first", "second", "is_alike"),
    [
        ("show-another-log", "follower, a timer, none", "pre-candidate, PreVoteResponse, newer", True),
        ("wrong-log-after-entries", "follower, AppendEntries, same", "leader, AppendEntries, newer", True),
        ("wrong-log-after-entries", "follower, AppendEntries, same", "follower, AppendEntries, older", False),
        ("wrong-log-after-entries", "follower, AppendEntries, same", "follower, InstallSnapshot, same", False),
        ("vote-twice", "follower, RequestVote, same", "candidate, RequestVote, same", False),
        ("commit-without-a-quorum", "leader, propose, none", "leader, change, none", True),
        ("commit-without-a-quorum", "leader, propose, none", "leader, AppendEntriesResponse, same", False),
        (UNELECTED, "follower, a timer, none", "pre-candidate, PreVoteResponse, newer", True),
        (UNELECTED, "leader, RequestVote, newer", "leader, AppendEntriesResponse, newer", False),
        (UNELECTED, "leader, RequestVoteResponse, newer", "candidate, RequestVoteResponse, same", False),
        ("UpdateTerm.role", "follower, a timer, none", "follower, TimeoutNow, same", True),
        ("UpdateTerm.role", "follower, a timer, none", "leader, PreVoteResponse, newer", False),
        (RESTART, "follower, restart, none", "leader, restart, none", True),
        ("Restart.vote", "follower, restart, none", "candidate, restart, none", False),
    ],
)
def test_steps_share_a_finding_if_they_probably_share_code(guard: str, first: str, second: str, is_alike: bool) -> None:
    one, other = (site_of(DeviationKind(guard, *step.split(", "))) for step in (first, second))
    assert (one == other) == is_alike


def following(guard: str, origin: str) -> Reproduction:
    """Return a deviation from `guard` that follows from an earlier one."""
    (first,), plain = found("deviation", origin, [origin]).causes, found("deviation", guard, [guard])
    effect = plain.causes[0]._replace(step=2, deviation=replace(plain.causes[0].deviation, origin=first.deviation))
    return replace(plain, causes=(first, effect), mistakes=found("deviation", origin, [origin]).mistakes)


@pytest.mark.parametrize("is_linked", [False, True])
def test_two_kinds_of_message_share_a_finding_if_one_run_misstates_an_entry_in_both(is_linked: bool) -> None:
    votes, entries = "show-another-log", "send-another-previous-term"
    reproductions = [found("safety", "A", [votes]), found("deviation", entries, [entries])]
    findings = merge_findings([*reproductions, *([following(entries, votes)] if is_linked else [])])
    assert [finding.requirement for finding in findings] == (["A"] if is_linked else ["A", entries])


def test_a_mild_deviation_joins_the_unsafe_one_of_its_step() -> None:
    unsafe = found("deviation", "u", "mu")
    mild = unsafe.causes[0]._replace(deviation=replace(unsafe.causes[0].deviation, is_unsafe=False))
    unsafe = replace(unsafe, causes=(mild, unsafe.causes[1]))
    (finding,) = merge_findings([replace(unsafe, symptom=Symptom("deviation", "m")), unsafe])
    assert (finding.title, len(finding.variants)) == ("deviation outside the proof: u", 1)


def test_an_unsafe_effect_is_not_listed_under_a_milder_title() -> None:
    kept = found("deviation", "k", "k")
    kept = replace(
        kept, causes=(kept.causes[0]._replace(deviation=replace(kept.causes[0].deviation, is_unsafe=False)),)
    )
    (finding,) = merge_findings([kept, following("v", "k")])
    assert (finding.title, len(finding.variants)) == ("deviation outside the proof: v", 1)


@pytest.mark.slow
def test_a_saved_finding_for_a_later_step_is_not_called_fixed(tmp_path: Path) -> None:
    save_report(adapter_report(judged(FORGETFUL, forget)), tmp_path)
    (path,) = tmp_path.glob("finding-*.json")
    saved = msgspec.structs.replace(whole_schedule(forget_and_idle), requirement="Apply")
    path.write_bytes(msgspec.json.encode(saved))
    (earlier,) = sampled(FORGETFUL, 1, earlier=tmp_path).earlier
    assert earlier.fails


@pytest.mark.slow
def test_a_torn_vote_is_the_cause_of_its_damage_and_is_not_called_harmless(tmp_path: Path) -> None:
    mistake = MISTAKES["torn-vote-is-taken-for-a-repeated-one"]
    with building():
        adapter = mistake.wrong.build(tmp_path)
    with scripted(adapter, **mistake.setup) as cluster:
        mistake.script(cluster)
        schedule = Schedule(cluster.record.setup, tuple(cluster.record.events))
        judgement = replayed(cluster.adapter_cluster.adapter, schedule)
    assert guards_of(judgement) == [("Leader Completeness", ["keep-vote-in-a-newer-term"])]
    assert "harmless deviation" not in str(judgement)
    assert not any(deviation.is_harmless for deviation in judgement.deviations)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", sized(["restart-forgets-the-members-of-the-snapshot"], plus=["snapshot-stores-uncommitted-members"])
)
def test_a_bug_in_the_members_gives_at_most_three_findings_and_a_stall(name: str, tmp_path: Path) -> None:
    with building():
        adapter = MISTAKES[name].wrong.build(tmp_path)
    judgement = discover(
        lambda seed: judge_adapter(adapter, effort=0.02, seed=seed, workers=1), lambda one: one.findings
    )
    stalls = sum(finding.kind == "stall" for finding in judgement.findings)  # never merged with a safety violation
    assert stalls <= 1, str(judgement)
    assert len(judgement.findings) - stalls <= 3, str(judgement)
