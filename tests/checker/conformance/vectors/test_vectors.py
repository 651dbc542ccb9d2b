"""The vectors show all that any step shows, each of them is needed, and a program in another language can use them."""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftimpl.core.raft import Raft
from raftimpl.core.types import Entry, Log, Receive, RequestVote, ServerState
from raftproof.cli.main import main
from raftproof.conformance.vectors.coverage import all_branches, branches_of
from raftproof.conformance.vectors.document import FORMAT, lines, not_reached
from raftproof.conformance.vectors.selection import (
    RULES,
    InputSituation,
    Selection,
    bugs_shown,
    cover,
    goals_of,
    rules_in,
    select,
)
from raftproof.conformance.vectors.transitions import Transition, execute, transitions
from raftproof.errors import UsageError
from raftproof.raft import MUTANTS, Bounds
from tests.conftest import ROOT

BOUNDS = Bounds(servers=2, terms=2, entries=1, crashes=1, reads=1, forwarding=True, batch=1)

CLUSTER = Raft(BOUNDS.servers, BOUNDS.batch)

SNAPSHOTS = Bounds(
    servers=3, terms=2, entries=0, crashes=1, compactions=1, transfers=1, quorum_timeouts=1, batch=1,
    candidates={1: 0, 2: 1},
)  # fmt: skip
"""A follower that is behind a snapshot takes three servers, of which two commit without it."""

MEMBERS = Bounds(
    servers=2, spares=1, terms=1, entries=0, compactions=1, changes=1, learners=True, pre_vote=True, batch=1
)  # fmt: skip

JOINT = Bounds(servers=1, spares=1, terms=2, entries=0, changes=1, joint=True, crashes=1, batch=1)

FLOW = Bounds(terms=1, entries=0, compactions=1, heartbeats=2, candidates={1: 0}, batch=1)

NEVER_IN_A_BEHAVIOUR = {
    "types.Log.entry_at": "a compacted entry",
    "raft.persist_change.<genexpr>": "it is only called for logs that differ",
    "types.no_servers": "the branches of the constructor are not counted",
    "flow.FlowControl.retrying_snapshots": "only leaders get heartbeat timeouts",
    "flow.count_within.<genexpr>": "the commands are small",
    "members.after_single_change": "the model requests only possible changes",
    "members.entering_joint": "the model requests only possible changes",
    "members.entering_joint.<genexpr>": "the model requests only possible changes",
    "raft.Raft.may_change": "the model requests only possible changes",
    "raft.Raft.__init__": "invalid arguments",
    "raft.Raft.handle": "every input has a handler",
    "raft.Raft.handle_acknowledgement": "an acknowledgement beyond the log",
    "raft.Raft.handle_check_quorum": "only leaders get this input",
    "raft.Raft.handle_compact": "only applied entries are compacted, and only once",
    "raft.Raft.handle_heartbeat_timeout": "only leaders get this input",
    "raft.Raft.handle_message": "every message has a handler; the model has no clock, so no candidate is ignored",
    "raft.Raft.handle_request_pre_vote": "a server asks for a PreVote of an earlier term only in a second term",
    "raft.Raft.handle_transfer_leadership": "only leaders get this input, and only for other servers",
    "raft.Raft.read_index": "a leader has an entry of its own term",
    "raft.Raft.recognize_leader": "two leaders of one term",
    "raft.Raft.replicate": "the model requests only possible changes",
    "raft.Raft.request_votes.<genexpr>": "there is a learner only after the first election",
    "raft.Raft.to_leader": "a client's request to a server without a leader",
}
"""The functions with branches that no step takes within the bounds, and why."""

EXAMPLE = ROOT / "examples" / "vectors" / "vote.js"

BROKEN = {
    "does not compare logs": ("isFree && isUpToDate", "isFree"),
    "votes twice": ("isFree && isUpToDate", "isUpToDate"),
    "keeps its vote in a new term": ("currentTerm: request.term, votedFor: null", "currentTerm: request.term"),
}


@pytest.fixture(scope="module")
def taken() -> list[Transition]:
    return transitions(BOUNDS)


@pytest.fixture(scope="module")
def selection(taken: list[Transition]) -> Selection:
    return select(BOUNDS, taken)


@pytest.fixture(scope="module")
def with_snapshots() -> Selection:
    return select(SNAPSHOTS, transitions(SNAPSHOTS))


@pytest.fixture(scope="module")
def with_members() -> Selection:
    return select(MEMBERS, transitions(MEMBERS))


@pytest.fixture(scope="module")
def selections(selection: Selection, with_snapshots: Selection, with_members: Selection) -> list[Selection]:
    return [selection, with_snapshots, with_members, *(select(each, transitions(each)) for each in (JOINT, FLOW))]


@pytest.fixture(scope="module")
def document(taken: list[Transition], selection: Selection) -> list[dict[str, Any]]:
    return list(lines(selection, BOUNDS, len(taken), "a test"))


@given(st.lists(st.frozensets(st.integers(0, 12)), max_size=12))
def test_a_cover_has_everything_and_nothing_needless(sets: list[frozenset[int]]) -> None:
    chosen = cover(sets)
    assert frozenset[int]().union(*chosen) == frozenset[int]().union(*sets)
    for left_out in chosen:
        assert frozenset[int]().union(*(items for items in chosen if items is not left_out)) != frozenset().union(*sets)


def test_the_parts_of_a_condition_are_told_apart() -> None:
    """Both servers refuse on the same line: one has given its vote, the other has the longer log."""
    request = Receive(1, RequestVote(1, 0, 0))
    voted = ServerState(0, 1, voted_for=0)
    ahead = ServerState(0, 1, log=Log((Entry(1),)))
    answers = [branches_of(lambda now=server: execute(CLUSTER, now, request)) for server in (voted, ahead)]  # type: ignore[misc]
    assert answers[0][0] == (voted, ())
    assert answers[1][0] == (ahead, ())
    assert answers[0][1] != answers[1][1]


@pytest.mark.thorough
def test_the_vectors_show_exactly_what_all_transitions_show(taken: list[Transition], selection: Selection) -> None:
    shown = frozenset().union(*(goals_of(CLUSTER, transition) for transition, _ in selection.chosen))
    assert shown == selection.reached
    sample = taken[:: max(1, len(taken) // 1_500)]
    assert frozenset().union(*(goals_of(CLUSTER, transition) for transition in sample)) <= shown
    assert len(selection.chosen) < 100 < len(taken)


@pytest.mark.thorough
def test_every_rule_is_asked(selections: list[Selection]) -> None:
    assert {rule for each in selections for rule in rules_in(each.reached)} == RULES


@pytest.mark.thorough
def test_all_that_happens_with_snapshots_is_shown(with_snapshots: Selection, selections: list[Selection]) -> None:
    about = {branch for branch in all_branches() if "snapshot" in branch.function or "compact" in branch.function}
    shown = {branch for each in selections for branch in each.branches}
    assert {branch.function for branch in about - shown} == {"Raft.handle_compact", "FlowControl.retrying_snapshots"}
    given_ = {(goal.input, goal.term) for goal in with_snapshots.reached if isinstance(goal, InputSituation)}
    assert {("InstallSnapshot", -1), ("InstallSnapshot", 0), ("InstallSnapshot", 1)} <= given_
    assert {("TimeoutNow", -1), ("TimeoutNow", 0), ("Compact", 0), ("TransferLeadership", 0)} <= given_


@pytest.mark.thorough
def test_no_vector_is_needless(selection: Selection) -> None:
    for transition, _ in selection.chosen:
        others = frozenset().union(*(goals for other, goals in selection.chosen if other is not transition))
        assert others != selection.reached


@pytest.mark.thorough
def test_what_is_not_reached_is_listed(
    document: list[dict[str, Any]], selection: Selection, selections: list[Selection]
) -> None:
    header = document[0]
    missing = set(all_branches()) - selection.branches
    assert header["branches"] - header["branches_reached"] == len(missing) > 0
    functions = {item.function for item in not_reached(missing.difference(*(each.branches for each in selections)))}
    assert functions <= set(NEVER_IN_A_BEHAVIOUR)
    listed = {(each["function"], each["source"]) for each in header["not_reached"]}
    assert ("raft.Raft.handle_acknowledgement", "response.index > state.log.last_index") in listed


@pytest.mark.thorough
def test_every_known_bug_that_a_step_shows_is_shown_by_a_vector(
    selection: Selection, selections: list[Selection]
) -> None:
    harmful = {name for name, mutant in MUTANTS.items() if mutant.violates and not mutant.bounds.pre_vote}
    shown = {bug for each in selections for bug in each.bugs}
    without_effect = {"campaigning-leader-sends-heartbeats", "read-locally-without-leader"}  # in Raft, so no vector
    harmful -= {*without_effect, "stickiness-blocks-transfer"}  # no bounds here have both PreVote and a transfer
    assert harmful - shown == {
        "learner-confirms-leader",  # MEMBERS has no reads
        "learner-read-stays-at-leader",
        "change-before-own-commit",  # the model requests a change only when it is possible
        "leave-joint-early",
        "joint-election-by-union",  # JOINT has two servers
    }
    special = ("compactions", "quorum_timeouts", "changes")
    plain = {name for name in harmful if not any(getattr(MUTANTS[name].bounds, bound) for bound in special)}
    assert plain - set(selection.bugs) == {"commit-beyond-match"}, "it needs a heartbeat"
    for name in selection.bugs:
        assert any(bug.mutant == name for transition, _ in selection.chosen for bug in bugs_shown(CLUSTER, transition))


@pytest.mark.thorough
def test_a_line_is_as_its_schema_says(document: list[dict[str, Any]]) -> None:
    path = ROOT / "checker/raftproof/conformance/vectors/vectors.schema.json"
    described = json.loads(path.read_text(encoding="utf-8"))["$defs"]
    for line, name in [(document[0], "VectorsHeader"), *((vector, "Vector") for vector in document[1:])]:
        assert set(line) == set(described[name]["properties"])
        assert json.loads(json.dumps(line)) == line
    for vector in document[1:]:
        assert set(vector["before"]) == set(vector["after"]) == set(described["ServerState"]["properties"])
        for value in (vector["input"], *vector["outputs"]):
            assert set(value) == set(described[value["type"]]["properties"])


def test_the_example_in_the_guide_has_all_fields() -> None:
    path = ROOT / "checker/raftproof/conformance/vectors/vectors.schema.json"
    described = json.loads(path.read_text(encoding="utf-8"))["$defs"]
    [line] = re.findall(r'^{"name".*', (ROOT / "docs/guides/vectors.md").read_text(encoding="utf-8"), re.MULTILINE)
    example = json.loads(line)
    for value, name in (
        (example, "Vector"),
        (example["before"], "ServerState"),
        (example["before"]["log"], "Log"),
        (example["input"], "Receive"),
        (example["input"]["message"], "RequestVote"),
    ):
        assert set(value) == set(described[name]["properties"])


@pytest.mark.thorough
def test_vectors_have_names_of_their_own(document: list[dict[str, Any]]) -> None:
    names = [vector["name"] for vector in document[1:]]
    assert len(set(names)) == len(names) == document[0]["vectors"]
    assert names == sorted(names)


def test_torn_steps_are_refused() -> None:
    with pytest.raises(UsageError, match="vectors do not support crashes within steps"):
        transitions(Bounds(crashes=1, torn_steps=True))


def consume(program: Path, vectors: Path) -> subprocess.CompletedProcess[str]:
    node = shutil.which("node")
    if node is None:
        pytest.skip("there is no Node.js to run the example with")
    return subprocess.run([node, program, vectors], capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("vectors") / "vectors.jsonl"
    arguments = ["--servers", "2", "--terms", "2", "--entries", "0", "--output", str(path)]
    assert main(["vectors", *arguments]) == 0
    assert json.loads(path.read_text(encoding="utf-8").splitlines()[0])["format"] == FORMAT
    return path


def test_the_example_meets_the_vectors(file: Path) -> None:
    ended = consume(EXAMPLE, file)
    assert (ended.returncode, ended.stderr) == (0, ""), ended.stdout
    assert "vectors about RequestVote are met" in ended.stdout


@pytest.mark.parametrize("fault", BROKEN)
def test_a_broken_example_does_not(fault: str, file: Path, tmp_path: Path) -> None:
    right, wrong = BROKEN[fault]
    text = EXAMPLE.read_text(encoding="utf-8")
    assert text.count(right) == 1
    broken = tmp_path / "vote.js"
    broken.write_text(text.replace(right, wrong), encoding="utf-8")
    assert consume(broken, file).returncode == 1


def test_the_example_refuses_what_are_no_vectors(tmp_path: Path) -> None:
    nothing = tmp_path / "nothing.jsonl"
    nothing.write_text("{}\n")
    assert consume(EXAMPLE, nothing).returncode == 2
