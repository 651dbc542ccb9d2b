"""`raftproof check` without bounds: the suite, its coverage, and its verdicts on rules that it does not know."""

import json
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from raftproof.checking.raft import MUTANTS, Bounds
from raftproof.checking.raft.coverage.core_branches import Coverage
from raftproof.checking.raft.suite import SUITE, Exploration
from raftproof.checking.raft.suite.runner import run_suite
from raftproof.common.capacity import default_workers
from raftproof.common.tasks import Tasks
from tests.checker.cli.test_cli import run
from tests.support.detectors import DETECTORS
from tests.support.sizes import sized

Capture = pytest.CaptureFixture[str]

MODULE = """
from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import Send, Step

class Renamed(Raft):
    def quorum(self, voters):
        return voters // 2 + 1

class BrokenFromSevenServers(Raft):
    def quorum(self, voters):
        return 1 if voters >= 7 else super().quorum(voters)

class OnlyServerZeroVotesTwice(Raft):
    def has_vote_for(self, state, candidate):
        return state.id == 0 or super().has_vote_for(state, candidate)

class ServerZeroVotesOnlyOnce(Raft):
    def has_vote_for(self, state, candidate):
        return state.voted_for is None if state.id == 0 else super().has_vote_for(state, candidate)

class RoundIsNone(Raft):
    def with_followers(self, leader, id_count):
        return replace(super().with_followers(leader, id_count), read_round=None)

class SendsNothing(Raft):
    def send_append_or_snapshot(self, leader, follower):
        return Send(follower, None)

class Loops(Raft):
    def become_leader(self, state):
        while True:
            pass

class AlsoChangesSnapshots(ServerZeroVotesOnlyOnce):
    def installs_snapshot(self, state, snapshot):
        return True

class ActsInTheOldTerm(Raft):
    def handle_message(self, state, input):
        if input.message.term > state.current_term and state.leader_id not in (None, state.id):
            return Step(replace(state, leader_id=None))
        return super().handle_message(state, input)

class NeedsThree(Raft):
    def __init__(self, servers, *arguments, **options):
        assert servers >= 3
        super().__init__(servers, *arguments, **options)
"""
SMALL = "--servers 2 --terms 1 --writes 0 --crashes 0"


@pytest.fixture(autouse=True)
def own_module(write_module: Callable[[str, str], None]) -> None:
    write_module("theirs", MODULE)


@pytest.fixture
def short_suite(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.checking.raft.suite.selection.SUITE", SUITE[:2])
    monkeypatch.setattr("raftproof.checking.raft.suite.selection.SAMPLED", ())


def checked(options: str, capsys: Capture) -> tuple[int, dict[str, Any]]:
    code, out, _ = run(["check", *shlex.split(options), "--json", "-"], capsys)
    return code, json.loads(out)


@pytest.mark.slow
def test_the_suite_holds_and_executes_every_statement_and_branch_of_the_core(capsys: Capture) -> None:
    code, document = checked(f"--workers {default_workers()}", capsys)
    assert (code, document["verdict"], document["complete"]) == (0, "holds", True)
    verdicts = {each["name"]: each["result"]["verdict"] for each in document["explorations"]}
    is_sampled = {part.name: "Recovery" in part.also and not part.tour for part in SUITE}
    assert verdicts == {name: "not violated" if sampled else "holds" for name, sampled in is_sampled.items()}
    results = {part["name"]: part["result"] for part in document["explorations"]}
    assert [name for name, result in results.items() if result["clock_failure"]] == []
    assert all(results[part.name]["by_epochs"] for part in SUITE if part.fallback)
    coverage = document["coverage"]
    assert coverage["gaps"] == []
    assert coverage["statements_run"] == coverage["statements"] > 250
    assert [each["holes"] for each in coverage["situations"]] == [[], [], [], []]


WITH_FALLBACK = [part for part in SUITE if part.fallback and part.must_reach]


@pytest.mark.slow
@pytest.mark.parametrize(
    "exploration",
    sized(WITH_FALLBACK[:1], WITH_FALLBACK),
    ids=lambda part: part.name,
)
def test_fallback_bounds_reach_the_required_situations(exploration: Exploration) -> None:
    ((_, result),) = run_suite([exploration.restricted()], Tasks())
    assert result is not None
    assert result.verdict == "holds"


def rules_option(mutant: str) -> str:
    return f"--rules raftproof.checking.raft.mutants:{MUTANTS[mutant].variant.__name__}"


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["followers-apply-garbage"], DETECTORS))
def test_the_suite_finds_each_harmful_mutant_without_knowing_it(name: str, capsys: Capture) -> None:
    """A violation in any exploration is the verdict of the whole suite, so the declared exploration is enough."""
    code, document = checked(f"{rules_option(name)} --exploration '{DETECTORS[name].exploration}' --workers 1", capsys)
    assert (code, document["verdict"]) == (1, "violated")


HARMLESS = {
    "vote-only-once": ("elections", "script: voter"),
    "obey-old-timeout-now": ("late transfer", "script: voter"),
    "transfer-to-anyone": ("late transfer", "script: voter"),
    "back-up-one-by-one": ("new leader", "script: voter"),
}
"""For each harmless mutant, two explorations that use its rule. Without a difference, they would be vacuous."""


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", sized(["obey-old-timeout-now"], [name for name, mutant in MUTANTS.items() if not mutant.violates])
)
def test_the_likeliest_explorations_hold_for_a_harmless_mutant(name: str, capsys: Capture) -> None:
    explorations = shlex.join(f"--exploration={exploration}" for exploration in HARMLESS[name])
    code, document = checked(f"{rules_option(name)} {explorations}", capsys)
    assert (code, document["verdict"]) == (0, "holds")


@pytest.mark.slow
@pytest.mark.usefixtures("short_suite")
def test_each_exploration_gets_a_line_before_the_verdict(capsys: Capture) -> None:
    code, out, _ = run(["check", "--verbose"], capsys)
    lines, rows, verdict = out.split("\n\n")
    assert code == 0
    assert all(f"✓ {part.name} " in lines for part in SUITE[:2])
    assert verdict.startswith("HOLDS")
    assert "handle_install_snapshot" in rows, "these explorations never run it"
    assert "0 of 4 large clusters with a write; never:" in rows


TWO_SERVERS = Exploration("two", Bounds(servers=2, writes=0, crashes=1, candidates={1: 0})).unrestricted()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "ending"),
    sized(
        [("--rules theirs:ActsInTheOldTerm --mode reference", "2 terms, 1 crash * bounds")],
        plus=[("", "2 terms, unlimited crashes bounds"), ("--mode reference", "2 terms, 1 crash * bounds")],
    ),
)
def test_a_line_has_the_bounds_that_were_explored(
    options: str, ending: str, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    monkeypatch.setattr("raftproof.checking.raft.suite.selection.SUITE", [TWO_SERVERS])
    monkeypatch.setattr("raftproof.checking.raft.suite.selection.SAMPLED", ())
    code, out, _ = run(f"check --property election-safety --json result.json {options}".split(), capsys)
    assert (code, ending in " ".join(out.split())) == (0, True), out
    (exploration,) = json.loads(Path("result.json").read_text())["explorations"]
    assert bool(exploration["result"]["bounds"]["candidates"]) == ("*" in ending)


@pytest.mark.parametrize(("servers", "terms", "batch"), [(3, 4, 1), (5, 2, 8)])
def test_figure_8_and_five_servers_need_no_hints(servers: int, terms: int, batch: int) -> None:
    unrestricted = [part.bounds for part in SUITE if part.bounds.is_symmetric and not part.tour]
    assert (servers, terms, batch) in {(bounds.servers, bounds.terms, bounds.batch) for bounds in unrestricted}


@pytest.mark.slow
def test_figure_8_is_told_to_its_end(capsys: Capture) -> None:
    rules = "raftproof.checking.raft.mutants:CommitOldTerms"
    code, out, _ = run(["check", "--rules", rules, "--exploration", "Figure 8"], capsys)
    assert code == 1
    assert "Leader Completeness is violated after" in out
    assert "Raft forbids step" in out


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--exploration election", "did you mean 'elections'"),
        ("--exploration elections --servers 2", "cannot be combined with bounds"),
        ("--exploration elections --property election-safety --property recovery", "explorations checks Recovery:"),
        ("--exploration elections --property recovery", "none of these explorations checks Recovery"),
    ],
)
def test_an_invalid_exploration_gets_one_line(options: str, error: str, capsys: Capture) -> None:
    code, _, err = run(["check", *options.split()], capsys)
    assert (code, error in err) == (2, True)


@pytest.mark.slow
@pytest.mark.usefixtures("short_suite")
def test_a_counterexample_of_the_suite_replays(capsys: Capture) -> None:
    code, out, _ = run(["check", "--rules", "theirs:OnlyServerZeroVotesTwice", "--save", "found"], capsys)
    assert (code, "✗ elections" in out) == (1, True)
    assert run(shlex.split(out.split("To repeat it: raftproof ")[1].splitlines()[0]), capsys)[0] == 1


@pytest.mark.slow
@pytest.mark.usefixtures("short_suite")
@pytest.mark.parametrize(
    ("options", "code", "verdict"),
    sized(
        [
            (f"--rules theirs:BrokenFromSevenServers {SMALL}", 4, "vacuous"),
            (f"--mutant read-without-confirming {SMALL}", 4, "vacuous"),
            ("--max-states 30", 3, "inconclusive"),
        ],
        plus=[
            ("--rules theirs:Renamed", 4, "vacuous"),
            (
                "--rules theirs:ServerZeroVotesOnlyOnce",
                0,
                "holds",
            ),  # it differs in only one exploration, without symmetry
        ],
    ),
)
def test_holds_needs_a_difference_and_complete_explorations(
    options: str, code: int, verdict: str, capsys: Capture
) -> None:
    found_code, document = checked(options, capsys)
    assert (found_code, document["verdict"]) == (code, verdict)


@pytest.mark.parametrize(
    ("rules", "text"),
    [("RoundIsNone", "invalid ServerState: Expected `int`, got"), ("SendsNothing", "invalid Send")],
)
def test_a_result_of_the_wrong_type_is_a_violation_with_its_path(rules: str, text: str, capsys: Capture) -> None:
    code, out, _ = run(f"check {SMALL} --rules theirs:{rules}".split(), capsys)
    assert (code, text in out) == (1, True), out


def test_a_changed_rule_that_never_ran_is_named(capsys: Capture) -> None:
    _, document = checked(f"{SMALL} --rules theirs:AlsoChangesSnapshots", capsys)
    assert document["verdict"] == "vacuous"
    assert "installs_snapshot (try --compactions 1" in document["warning"]


@pytest.mark.slow
def test_the_limit_of_time_ends_a_rule_that_never_returns(capsys: Capture) -> None:
    code, document = checked("--rules theirs:Loops --max-seconds 2", capsys)
    assert (code, document["limit"]) == (3, "max_seconds=2")


@pytest.mark.slow
def test_rules_that_refuse_a_cluster_get_one_line(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    one_server = next(part for part in SUITE if part.bounds.servers == 1)
    monkeypatch.setattr("raftproof.checking.raft.suite.selection.SUITE", [one_server])
    code, _, err = run(["check", "--rules", "theirs:NeedsThree"], capsys)
    assert (code, "cannot create NeedsThree for --servers 1" in err.splitlines()[-1]) == (2, True)


@pytest.mark.slow
@pytest.mark.parametrize(
    "rule",
    sized(["handle_compact"], plus=["is_read_confirmed", "handle_request_pre_vote", "may_take_over"]),
)
def test_the_suggested_options_reach_a_rule_that_never_ran(rule: str, capsys: Capture) -> None:
    def missing(options: str) -> dict[str, str]:
        gaps = checked(f"{SMALL} {options}", capsys)[1]["coverage"]["gaps"]
        return {gap["rule"]: gap["options"] for gap in gaps if gap["is_whole_rule"]}

    assert rule not in missing(missing("")[rule])


@pytest.mark.slow
def test_the_list_has_a_command_for_each_exploration(capsys: Capture) -> None:
    _, out, _ = run(["check", "--list"], capsys)
    commands = [line for line in out.splitlines() if not line.startswith("#")]
    assert len(commands) == len(SUITE)
    _, document = checked(commands[0].removeprefix("raftproof check"), capsys)
    assert document["bounds"] == SUITE[0].bounds.to_dict() | {"crashes": "any"}


@pytest.mark.parametrize(
    ("options", "ending"),
    [
        ("--exploration 'elections with five'", "--crashes any"),
        (
            "--exploration 'elections with five' --mode bfs",
            "--crashes 1 --candidates 1:s0,2:s1 --cut s0-s3,s0-s4,s1-s2 --mode bfs",
        ),
        ("--exploration 'snapshots and crashes'", "--candidates 1:s0,2:s1"),
    ],
)
def test_a_listed_command_asks_for_what_the_suite_asks_for(options: str, ending: str, capsys: Capture) -> None:
    _, out, _ = run(["check", "--list", *shlex.split(options)], capsys)
    assert out.rstrip().endswith(ending)
    assert ("any" in out) == ("any" in ending)


GAPS = """
from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import ReadReady, Step

class OnlyVoterConfirmsAtOnce(Raft):
    def is_read_confirmed(self, state, read):
        return len(self.configuration(state).voters) == 1 or super().is_read_confirmed(state, read)

class DeposedLeaderAnswers(Raft):
    def handle_check_quorum(self, state):
        after, outputs = super().handle_check_quorum(state)
        own = [read for read in state.pending_reads if read.origin == state.id]
        return Step(after, (*outputs, *(ReadReady(read.request_id) for read in own)))

class SnapshotReleasesReads(Raft):
    def restored(self, state, snapshot):
        reads = tuple(replace(read, read_index=0) for read in state.confirmed_reads)
        return replace(super().restored(state, snapshot), confirmed_reads=reads)

class LargeEntryIsNeverSent(Raft):
    def entries_from(self, log, next_index, limit):
        term, entries = super().entries_from(log, next_index, limit)
        return term, () if entries and len(entries[0].command or b"") > self.max_append_bytes else entries
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "exploration"),
    sized(
        [("OnlyVoterConfirmsAtOnce", "reads of a removed leader")],
        plus=[
            ("DeposedLeaderAnswers", "reads of a deposed leader"),
            ("SnapshotReleasesReads", "reads behind a snapshot"),
            ("LargeEntryIsNeverSent", "new leader"),
        ],
    ),
)
def test_the_suite_finds_bugs_that_need_a_combination_of_events(name: str, exploration: str, capsys: Capture) -> None:
    Path("theirs.py").write_text(GAPS)
    assert checked(f"--rules theirs:{name} --exploration '{exploration}'", capsys)[1]["verdict"] == "violated"


@pytest.mark.slow
@pytest.mark.parametrize(("gaps", "measured"), [((), [True, False]), (("a gap",), [True, True])])
def test_coverage_is_measured_until_it_has_no_gap(
    gaps: tuple[Any, ...], measured: list[bool], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftproof.checking.raft.suite.runner.coverage_of", lambda *_: Coverage(1, 1, 1, 1, gaps))
    tiny = Exploration("tiny", Bounds(servers=1, terms=1, writes=0))
    assert [result is not None and bool(result.arcs) for _, result in run_suite([tiny, tiny], Tasks())] == measured


FOUND_BY_TOUR = {
    "voter": "PreCandidateVotesAgain TransferSkipsLogCheck PreCandidateDropsSnapshot LeaderStepsDownForLateVote",
    "candidate": "SnapshotClearsCandidatesVote",
    "removed leader": "CompactionForgetsPendingChange",
    "joint consensus": "JointReadByNewVoters",
    "learner": "LearnerAcceptsOldLeader",
    "leading learner": "PreVoteReleasesReads",
    "stale removed": "RemovedVotesForAnyLog LeavingLeaderIgnoresTerms",
    "stale learner": "LearnerVotesTwice LearnerSkipsConsistencyCheck",
    "stale joiner": "JoinerVotesTwice",
    "7 voters": "ThreeConfirmARead WindowOfFiveVoters",
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "exploration", "code"),
    sized(
        [("PreCandidateVotesAgain", "script: voter", 1)],
        [
            *((name, f"script: {tour}", 1) for tour, names in FOUND_BY_TOUR.items() for name in names.split()),
            ("HeartbeatsNameReadsById", "a duplicated read", 1),
            ("JointAddsOnlyMembers", "joint consensus", 1),
            ("PreCandidateHidesItsSnapshot", "snapshots + PreVote", 5),
            ("PreVotesSurviveAsVotes", "script: learner", 1),
        ],
    ),
)
def test_a_bug_of_a_rare_situation_is_found(name: str, exploration: str, code: int, capsys: Capture) -> None:
    Path("theirs.py").write_text(Path(__file__).with_name("rare_bugs.py").read_text())
    assert checked(f"--rules theirs:{name} --exploration '{exploration}'", capsys)[0] == code
