"""How many servers may fail for good: the table, and that its answers rest on what was executed."""

import json
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs
from msgspec.structs import asdict

from raftimpl.core.raft import Raft
from raftimpl.core.types import (
    Apply,
    ClientRequest,
    Receive,
    RequestVote,
    RequestVoteResponse,
    ResetElectionTimer,
    Role,
    Send,
    ServerState,
    Step,
)
from raftimpl.timers import Timers, TimerState
from raftproof import System, always_step, check
from raftproof.checking.engine import Counterexample
from raftproof.checking.engine.abstraction.search import AbstractionSearch
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.symmetry import AsymmetryError
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.fault_tolerance import RUNS, FailureTable, RowBuilder, explore_failures, runs_with_changes
from raftproof.checking.raft.liveness.survivors import (
    FAILED,
    NEW_WRITE,
    Continuations,
    OneNewWrite,
    Situation,
    Survivor,
    UnfinishedError,
    after_failures,
    reaches_goal,
)
from raftproof.checking.raft.mutants import (
    CommitScanStops,
    CountOldVotes,
    HalfRoundedDown,
    HalfRoundedUp,
    LearnerRefusesVote,
    PreVoteKeepsTerm,
    StaysWithDeadLeader,
)
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.report.fault_tolerance.failure_table import example_blocks, fault_tolerance_text
from raftproof.cli.main import main
from raftproof.common.report.model import render
from raftproof.common.resource_limits import Budget
from raftproof.common.tasks import Tasks
from raftproof.common.worker_pool import tasks_on
from raftproof.model import Deliver
from tests.conftest import ROOT
from tests.structure.outputs import is_shown
from tests.support.exact import reachable_vectors
from tests.support.screens import assert_fits_the_screen, run_on_screen
from tests.support.sizes import sized

RIGHT = {
    1: ["yes", "no"],
    2: ["yes", "no", "no"],
    3: ["yes", "yes", "no", "no"],
    4: ["yes", "yes", "no", "no", "no"],
    5: ["yes", "yes", "yes", "no", "no", "no"],
}
"""2k+1 servers survive k failures, 2k survive k-1: written down by hand."""

SMALL = {
    1: Bounds(servers=1, terms=1, writes=1),
    2: Bounds(servers=2, terms=3, writes=0),
    3: Bounds(servers=3, terms=1, writes=0),
}


def answers(table: FailureTable) -> dict[int, list[str]]:
    return {row.bounds.servers: [cell.answer for cell in row.cells] for row in table.rows}


@pytest.mark.slow
def test_the_table_for_up_to_five_servers(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The whole command, as docs/guides/large.md shows it: one test, for it takes the longest."""
    file = tmp_path / "table.json"
    code, out = run_on_screen(f"fault-tolerance --max-servers 5 --json {file}", capsys)
    assert code == 0
    assert_fits_the_screen(out)
    document = (ROOT / "docs/guides/large.md").read_text(encoding="utf-8")
    shown = re.search(r"raftproof fault-tolerance --max-servers 5\n```\n\n```text\n(.*?)```", document, re.DOTALL)
    assert shown is not None
    assert is_shown(shown[1], out)
    table = json.loads(file.read_text())
    assert (table["kind"], table["verdict"], table["limit"]) == ("failures", "holds", None)
    rows = {row["bounds"]["servers"]: row for row in table["rows"]}
    assert {servers: [cell["answer"] for cell in row["cells"]] for servers, row in rows.items()} == RIGHT
    assert {servers: row["survives"] for servers, row in rows.items()} == {1: 0, 2: 0, 3: 1, 4: 1, 5: 2}
    for cell in [cell for row in rows.values() for cell in row["cells"]]:
        assert cell["possible"] == (cell["situations"] if cell["answer"] == "yes" else 0)
        assert (cell["possible_example"] is None) == (cell["answer"] == "no")
        assert (cell["impossible_example"] is None) == (cell["answer"] == "yes")


@pytest.mark.slow
def test_each_row_is_printed_before_the_next_one_begins(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "raftproof.cli.check.fault_tolerance.command.RUNS", {n: Bounds(servers=n, terms=1) for n in (1, 2)}
    )
    assert main(["fault-tolerance"]) == 0
    err = capsys.readouterr().err
    assert err.index("a cluster of 1 server with PreVote survives 0 failures") < err.index(
        "exploring the states of 2 servers"
    )
    assert main(["fault-tolerance", "--servers", "2"]) == 0
    assert re.findall(r"^ +(\d) +off/on +(?:yes|\?)", capsys.readouterr().out, re.MULTILINE) == ["2"]


@pytest.mark.slow
def test_workers_compute_the_same_row(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RowBuilder, "_confirm", lambda _, row, cell, symmetry: cell)  # it searches in this process
    [alone] = explore_failures([3], design_of(HalfRoundedDown), runs=SMALL).rows
    monkeypatch.setattr("raftproof.checking.raft.fault_tolerance.MIN_PARALLEL_VECTORS", 0)
    monkeypatch.delattr(Continuations, "search")  # so that only a worker can search
    with tasks_on(2) as tasks:
        [parallel] = explore_failures([3], design_of("half-rounded-down"), runs=SMALL, tasks=tasks).rows
    assert (parallel.cells, parallel.hopeless) == (alone.cells, alone.hopeless)


# Broken variants


class OneCommits(Raft):
    """A leader commits alone."""

    def index_held_by_quorum(self, state: ServerState) -> int:
        return max(state.match_index)


class AllElect(Raft):
    """Nobody is elected without everybody's vote."""

    def is_quorum(self, state: ServerState, servers: Iterable[int]) -> bool:
        return self.configuration(state).voters <= set(servers)


class AllElectAndCommit(Raft):
    """Nothing happens without everybody."""

    def quorum(self, voters: int) -> int:
        return voters


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variant", "differing"),
    sized(
        [(HalfRoundedUp, {2: ["yes", "yes", "no"]})],
        plus=[
            (HalfRoundedDown, {2: ["yes", "yes", "no"], 3: ["yes", "yes", "yes", "no"]}),
            (CountOldVotes, {2: ["some", "no", "no"]}),
            (OneCommits, {2: ["yes", "some", "no"], 3: ["yes", "yes", "some", "no"]}),
            (AllElect, {3: ["yes", "some", "no", "no"]}),
            (AllElectAndCommit, {3: ["yes", "no", "no", "no"]}),
        ],
    ),
    ids=lambda value: value.__name__ if isinstance(value, type) else "",
)
def test_other_rules_give_another_table(variant: type[Raft], differing: dict[int, list[str]]) -> None:
    table = explore_failures((1, 2, 3), design_of(variant), runs=SMALL)
    assert table.limit is None
    assert answers(table) == {servers: RIGHT[servers] for servers in SMALL} | differing
    assert table.verdict == "violated"
    assert {row.bounds.servers for row, _, _ in table.wrong_cells} == set(differing)
    for row, cell, example in table.wrong_cells:
        text = render(example_blocks(row, cell, example))
        can_continue = example.continuation is not None
        assert ("is asked by a client to write new" in text) == can_continue
        assert ("No behaviour of these servers commits a new write." in text) == (not can_continue)


@pytest.mark.slow
@pytest.mark.parametrize(("variant", "answer"), sized([(Raft, "yes")], plus=[(LearnerRefusesVote, "some")]))
def test_any_majority_continues_after_membership_changes(variant: type[Raft], answer: str) -> None:
    table = explore_failures((1, 2), design_of(variant), runs=runs_with_changes(2))
    assert table.limit is None
    assert answers(table) == {1: ["yes", "yes"], 2: ["yes", answer, "yes"]}
    assert table.verdict == ("holds" if answer == "yes" else "violated")
    for row, cell, example in table.wrong_cells:
        assert "the cluster may be unable to commit a write" in render(example_blocks(row, cell, example))


@pytest.mark.slow
def test_a_leader_that_commits_nothing_is_found() -> None:
    table = explore_failures(
        (1, 2), design_of(CommitScanStops), runs={n: Bounds(servers=n, terms=2, writes=0) for n in (1, 2)}
    )
    assert answers(table) == {1: ["yes", "no"], 2: ["some", "no", "no"]}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variant", "answer"), sized([(Raft, "yes")], plus=[(PreVoteKeepsTerm, "some"), (StaysWithDeadLeader, "some")])
)
def test_pre_vote_does_not_make_servers_refuse_each_other_for_ever(variant: type[Raft], answer: str) -> None:
    table = explore_failures(
        (1, 2, 3), design_of(variant), runs={**SMALL, 3: Bounds(terms=2, writes=0)}, pre_votes=[True]
    )
    assert answers(table)[3] == ["yes", answer, "no", "no"]


@pytest.mark.slow
class FirstIsStubbornLater(Raft):
    """One server ignores better candidates, but only in terms that the run before the failures never reaches."""

    stubborn = 0

    def handle_request_vote(self, state: ServerState, candidate: int, request: RequestVote) -> Step:
        if state.id == self.stubborn and request.term > 2 and state.log.last_index < request.last_log_index:
            return Step(state)
        return super().handle_request_vote(state, candidate, request)


class SecondIsStubbornLater(FirstIsStubbornLater):
    stubborn = 1


@pytest.mark.slow
@pytest.mark.parametrize("variant", [FirstIsStubbornLater, SecondIsStubbornLater])
def test_symmetry_hides_no_server_that_differs_only_after_the_failure(variant: type[Raft]) -> None:
    assert explore_failures([2], design_of(variant), runs={2: Bounds(servers=2, terms=2, writes=0)}).wrong_cells


class SinglesOutThree(Raft):
    """No exchange of two servers turns an explored step into this one."""

    def step(self, state: ServerState, input: Any) -> Step:
        is_late_vote = input == Receive(2, RequestVoteResponse(1, True))
        if is_late_vote and (state.id, state.voted_for, state.leader_id) == (0, 0, 1):
            return Step(structs.replace(state, leader_id=None))
        return super().step(state, input)


@pytest.mark.slow
def test_the_run_of_five_servers_is_audited_under_all_permutations() -> None:
    with pytest.raises(AsymmetryError):
        RowBuilder(design_of(SinglesOutThree), None, None, Tasks())._run(RUNS[5], symmetry=True)


class AlwaysVotesForTheFirst(Raft):
    def handle_request_vote(self, state: ServerState, candidate: int, request: RequestVote) -> Step:
        if candidate == 0:
            request = structs.replace(request, last_log_term=request.term + 1)
        return super().handle_request_vote(state, candidate, request)


@pytest.mark.slow
def test_rules_that_are_unsafe_and_asymmetric_get_a_verdict() -> None:
    table = explore_failures([3], design_of(AlwaysVotesForTheFirst), runs={3: Bounds(servers=3, terms=2, writes=0)})
    assert table.verdict == "violated"


class GrantsNoPreVote(Raft):
    def handle_request_pre_vote(self, state: ServerState, sender: int, request: Any) -> Step:
        return Step(state)


def test_the_table_uses_pre_vote_too_and_is_vacuous_if_the_changed_rule_never_runs() -> None:
    runs = {2: Bounds(servers=2, terms=1, writes=0)}
    both = explore_failures([2], design_of(GrantsNoPreVote), runs=runs)
    assert [wrong.row.bounds.pre_vote for wrong in both.wrong_cells] == [True]
    assert explore_failures([2], design_of(GrantsNoPreVote), runs=runs, pre_votes=[False]).verdict == "vacuous"


class NoCheckQuorum(Timers):
    def has_quorum(self, timers: Any, state: ServerState) -> bool:
        return True


class NeverStepsDown(Raft):
    timers = NoCheckQuorum


class TimerStateWithNote(TimerState, frozen=True):
    note: int = 0


class TimersWithNote(Timers):
    def start(self, draw: float) -> TimerState:
        return TimerStateWithNote(**asdict(super().start(draw)))


class OnlyAddsAField(Raft):
    timers = TimersWithNote


class ResetsItsTimerOften(Raft):
    def handle_heartbeat_timeout(self, state: ServerState, *arguments: Any) -> Step:
        after, outputs = super().handle_heartbeat_timeout(state, *arguments)
        return Step(after, (*outputs, ResetElectionTimer()))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "options", "code"),
    sized(
        [
            (GrantsNoPreVote, "--servers 1", 4),
            (GrantsNoPreVote, "--down 2 --no-pre-vote --runs 1", 4),
            (OnlyAddsAField, "--down 2 --no-pre-vote --runs 1", 4),
            (NeverStepsDown, "--servers 1", 4),
            (NeverStepsDown, "--down 2 --no-pre-vote --runs 1", 4),
            (ResetsItsTimerOften, "--servers 1", 0),
            (ResetsItsTimerOften, "--down 2 --no-pre-vote --runs 1", 0),
        ],
        plus=[(NeverStepsDown, "--cut 0-1,0-2 --pre-vote --runs 1", 0)],
    ),
)
def test_changed_rules_must_have_an_effect(
    rules: type[Raft], options: str, code: int, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["fault-tolerance", "--rules", f"{__name__}:{rules.__name__}", *options.split()]) == code
    assert capsys.readouterr().out.startswith("VACUOUS") == (code == 4)


class FixedTimers(Timers):
    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        return super().reset_election(timers, 0.5)


class FixedTimeout(Raft):
    timers = FixedTimers


class NarrowTimers(Timers):
    def reset_election(self, timers: TimerState, draw: float) -> TimerState:
        return super().reset_election(timers, draw / 3)


class NarrowTimeout(Raft):
    timers = NarrowTimers


@pytest.mark.slow
@pytest.mark.parametrize(("rules", "verdict"), [(FixedTimeout, "INCONCLUSIVE"), (NarrowTimeout, "AVAILABLE")])
def test_changed_timers_must_recover_from_split_votes(
    rules: type[Raft], verdict: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    picture = tmp_path / "fault.svg"
    options = ["--down", "0", "--no-pre-vote", "--runs", "1", "--picture", str(picture)]
    main(["fault-tolerance", "--rules", f"{__name__}:{rules.__name__}", *options])
    assert capsys.readouterr().out.startswith(verdict)
    assert ("Inconclusive" in picture.read_text()) == (verdict == "INCONCLUSIVE")


class NeedsTwoVotes(Raft):
    def quorum(self, voters: int) -> int:
        return max(2, super().quorum(voters))


class NeedsTwoVotesButForgetsItsOwn(NeedsTwoVotes):
    def has_vote_for(self, *_: Any) -> bool:
        return True


class RaisesWithoutPeers(Raft):
    def become_leader(self, state: ServerState) -> Step:
        step = super().become_leader(state)
        assert len(step.state.match_index) > 1
        return step


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "start", "end"),
    [
        (NeedsTwoVotes, "with 0 of 1 server down", "No fault was found with 2 servers."),
        (NeedsTwoVotesButForgetsItsOwn, "Election Safety, in a cluster of 2 servers;", "unable to commit a write."),
    ],
)
def test_a_single_server_does_not_take_over_the_headline(rules: type[Raft], start: str, end: str) -> None:
    runs = {servers: Bounds(servers=servers, terms=1, writes=0) for servers in (1, 2)}
    table = explore_failures([1, 2], design_of(rules), runs=runs, pre_votes=[False])
    verdict = " ".join(fault_tolerance_text(table, [1, 2], design_of(None), verbose=True).split("\n\n")[0].split())
    assert verdict.startswith(f"VIOLATED: {start}")
    assert verdict.endswith(end)


def test_an_exception_of_a_single_server_does_not_hide_the_larger_clusters() -> None:
    runs = {servers: Bounds(servers=servers, terms=1, writes=0) for servers in (1, 2)}
    table = explore_failures([1, 2], design_of(RaisesWithoutPeers), runs=runs, pre_votes=[False])
    assert (table.verdict, answers(table)) == ("inconclusive", {2: RIGHT[2]})
    assert table.limit.startswith("with 1 server, a server raised AssertionError")


def test_a_safety_violation_stands_if_its_row_cannot_be_finished(monkeypatch: pytest.MonkeyPatch) -> None:
    def out_of_time(*_: object, **__: object) -> None:
        raise UnfinishedError("max_seconds=1")

    monkeypatch.setattr(RowBuilder, "_row", out_of_time)
    table = explore_failures(
        [2], design_of(NeedsTwoVotesButForgetsItsOwn), runs={2: Bounds(servers=2, terms=1, writes=0)}
    )
    for verbose in (False, True):
        assert fault_tolerance_text(table, [2], design_of(None), verbose).startswith("VIOLATED: Election Safety")


@pytest.mark.slow
def test_messages_in_flight_are_lost() -> None:
    """Where a leader commits alone, a single survivor goes on only if it leads: the votes of the others are lost."""
    table = explore_failures((1, 2, 3), design_of(OneCommits), runs=SMALL)
    reached = {processes for processes, _ in reachable_vectors(raft_system(SMALL[3], OneCommits))}
    roles = [node.server.role for nodes in reached for node in nodes]  # type: ignore[attr-defined]
    cell = table.rows[-1].cells[2]
    assert 0 < cell.possible < cell.situations
    assert (cell.possible_example.situation.count(FAILED), Role.LEADER in roles) == (2, True)
    assert {node.server.role for node in cell.possible_example.situation if node is not FAILED} == {Role.LEADER}


# What the answers rest on


def situations(bounds: Bounds, variant: type[Raft] = Raft) -> Iterator[Situation]:
    run = AbstractionSearch(raft_system(bounds, variant), (), SearchOptions(merges_only_networks=True))
    run.run()
    reached: Any = dict.fromkeys(processes for processes, _ in run.configurations())
    for failures in range(bounds.servers + 1):
        yield from dict.fromkeys(situation for nodes in reached for situation in after_failures(nodes, failures))


def replay(situation: Situation, found: Counterexample, variant: type[Raft]) -> None:
    """Execute a continuation with nothing but the core: it must be one."""
    raft = variant(len(situation))
    servers: dict[int, ServerState] = {pid: node.server for pid, node in enumerate(situation) if node is not FAILED}
    sent: set[tuple[int, int, Any]] = set()
    asked = 0
    for pid, input, lost in found.events:
        assert not lost
        if isinstance(input, Deliver):
            assert (pid, input.sender, input.message) in sent
            input = Receive(input.sender, input.message)  # type: ignore[arg-type]
        asked += isinstance(input, ClientRequest)
        servers[pid], outputs = raft.step(servers[pid], input)  # type: ignore[arg-type]
        sent |= {(output.to, pid, output.message) for output in outputs if isinstance(output, Send)}
    assert asked == 1
    assert servers[pid].role is Role.LEADER
    assert NEW_WRITE in [output.entry.command for output in outputs if isinstance(output, Apply)]


@pytest.mark.slow
def test_every_yes_is_a_behaviour_of_the_core() -> None:
    bounds = Bounds(servers=3, terms=1, writes=1)
    continuations = Continuations(bounds, design_of(Raft), lambda: None)
    possible = 0
    for situation in situations(bounds):
        found = continuations.search(situation)
        assert (found is not None) == (situation.count(FAILED) <= 1)
        if found is not None:
            possible += 1
            replay(situation, found, Raft)
    assert possible > 400


@pytest.mark.slow
@pytest.mark.parametrize("variant", sized([Raft], plus=[OneCommits, AllElect, CountOldVotes]))
@pytest.mark.parametrize("bounds", sized([SMALL[2]], plus=[SMALL[3]]), ids=sized(["2"], plus=["3"]))
def test_another_engine_gives_the_same_answers(bounds: Bounds, variant: type[Raft]) -> None:
    """Each situation by itself, explored by the engine: the goal is a property that must be violated."""
    process = Survivor(bounds.raft(variant), bounds)

    class From(Survivor):
        def initial(self, pid: int) -> Any:
            return situation[pid]

    goal = always_step("No New Write", lambda before, input, step: not reaches_goal(step))
    continuations = Continuations(bounds, design_of(variant), lambda: None)
    for situation in list(situations(bounds, variant))[::9]:
        processes = [From(process.raft, bounds)] * bounds.servers
        result = check(System(processes, constraint=OneNewWrite()), [goal], mode="abstraction", symmetry=False)
        assert result.complete or result.verdict == "violated"
        assert (continuations.search(situation) is not None) == (result.verdict == "violated"), situation


@pytest.mark.slow
@pytest.mark.parametrize("variant", [Raft, OneCommits])
@pytest.mark.parametrize("pre_vote", [False, True])
def test_the_shortcuts_change_no_answer(variant: type[Raft], pre_vote: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    bounds = Bounds(servers=2, terms=1, writes=0, pre_vote=pre_vote)
    starts = list(situations(bounds, variant))

    def search_all() -> list[bool]:
        continuations = Continuations(bounds, design_of(variant), lambda: None)
        return [continuations.search(situation) is not None for situation in starts]

    expected = search_all()
    for shortcut in ("MAX_SYNCHRONOUS_STEPS", "MAX_ESTIMATED_STEPS"):
        monkeypatch.setattr(f"raftproof.checking.raft.liveness.survivors.{shortcut}", 0)
        assert search_all() == expected


@pytest.mark.slow
def test_the_order_of_the_search_changes_no_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    """A bad order leads into dead ends; the search must come back out of them."""
    bounds = SMALL[2]
    monkeypatch.setattr("raftproof.checking.raft.liveness.survivors.MAX_SYNCHRONOUS_STEPS", 0)
    monkeypatch.setattr(
        "raftproof.checking.raft.liveness.survivors.order_of", lambda state, successor: -successor.event.pid
    )
    continuations = Continuations(bounds, design_of(Raft), lambda: None)
    for situation in situations(bounds):
        assert (continuations.search(situation) is not None) == (FAILED not in situation)


@pytest.mark.slow
def test_successors_of_a_hopeless_state_are_hopeless(monkeypatch: pytest.MonkeyPatch) -> None:
    """So a search that meets such a state need not go on there."""
    monkeypatch.setattr("raftproof.checking.raft.liveness.survivors.MAX_ESTIMATED_STEPS", 0)
    for variant in (Raft, AllElect):
        continuations = Continuations(SMALL[2], design_of(variant), lambda: None)
        for situation in situations(SMALL[2], variant):
            continuations.search(situation)
        assert len(continuations.hopeless) > 100
        for state in continuations.hopeless:
            assert all(successor.state in continuations.hopeless for successor in continuations._successors(state))


def test_a_wrong_answer_in_an_unreachable_vector_is_no_verdict(monkeypatch: pytest.MonkeyPatch) -> None:
    """Here the search also returns a vector in which both servers have exhausted their terms."""
    configurations = AbstractionSearch.configurations

    def with_a_stranger(search: AbstractionSearch) -> Any:
        (nodes, history), *others = configurations(search)
        stuck = tuple(structs.replace(node, server=structs.replace(node.server, current_term=99)) for node in nodes)
        return [(nodes, history), *others, (stuck, history)]

    monkeypatch.setattr(AbstractionSearch, "configurations", with_a_stranger)
    table = explore_failures([2], runs={2: Bounds(servers=2, terms=1, writes=0)})
    assert (table.verdict, "no behaviour was found" in table.limit) == ("inconclusive", True)


# What ends the work


def test_without_time_nothing_is_known() -> None:
    table = explore_failures((1, 2, 3), max_seconds=0.0, runs=SMALL)
    assert (table.rows, table.limit, table.verdict) == ((), "max_seconds=0", "inconclusive")


def test_a_run_that_is_cut_short_is_no_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(AbstractionSearch, "run", lambda run: setattr(run, "limit", "max_seconds=1"))
    table = explore_failures((1, 2, 3), runs=SMALL)
    assert (table.rows, table.limit, table.verdict) == ((), "max_seconds=1", "inconclusive")


def test_the_time_may_be_over_between_two_situations(monkeypatch: pytest.MonkeyPatch) -> None:
    """Here the time is over as soon as the first situation was looked at."""
    looked_at: list[Situation] = []
    monkeypatch.setattr(Continuations, "search", lambda self, situation: looked_at.append(situation))
    monkeypatch.setattr(Budget, "limit_reached", lambda *_: "max_seconds=1" if looked_at else None)
    table = explore_failures((1, 2, 3), runs=SMALL)
    assert (table.rows, table.limit, len(looked_at)) == ((), "max_seconds=1", 1)


def test_an_unforeseen_error_is_no_answer() -> None:
    class Breaks(Raft):
        def appended_log(self, state: ServerState, entry: Any) -> Any:
            if state.id < len(state.match_index) - 1:
                raise ValueError("a bug")
            return super().appended_log(state, entry)

    table = explore_failures((1, 2), design_of(Breaks), runs=SMALL)
    assert answers(table) == {1: RIGHT[1]}
    assert table.limit == "a server raised ValueError: a bug"
    assert table.verdict == "inconclusive"


@pytest.mark.slow
def test_an_unforeseen_error_after_the_failure_is_no_answer() -> None:
    class BreaksLater(Raft):
        def appended_log(self, state: ServerState, entry: Any) -> Any:
            if state.current_term > SMALL[2].terms:
                raise ValueError("a bug")
            return super().appended_log(state, entry)

    situation = tuple(Survivor(Raft(2), SMALL[2]).initial(pid) for pid in range(2))
    continuations = Continuations(SMALL[2], design_of(BreaksLater), lambda: None)
    assert continuations.search(situation) is not None
    table = explore_failures((1, 2), design_of(BreaksLater), runs=SMALL)
    assert answers(table) == {1: RIGHT[1]}
    assert table.limit == "a server raised ValueError: a bug"


@pytest.mark.slow
def test_ctrl_c_keeps_the_rows_that_are_finished(monkeypatch: pytest.MonkeyPatch) -> None:
    search = Continuations.search

    def interrupted(self: Continuations, situation: Situation) -> Counterexample | None:
        if len(situation) == 3:
            raise KeyboardInterrupt
        return search(self, situation)

    monkeypatch.setattr(Continuations, "search", interrupted)
    table = explore_failures((1, 2, 3), runs=SMALL)
    assert answers(table) == {1: RIGHT[1], 2: RIGHT[2]}
    assert (table.limit, table.verdict) == ("interrupted", "inconclusive")


def test_the_time_also_ends_a_long_search(monkeypatch: pytest.MonkeyPatch) -> None:
    """Servers that never commit: without an end, three survivors would be visited for minutes."""
    monkeypatch.setattr("raftproof.checking.raft.liveness.survivors.MAX_ESTIMATED_STEPS", 0)

    def over() -> None:
        raise UnfinishedError("no time")

    class Never(Raft):
        def leader_commit_index(self, state: ServerState) -> int:
            return 0

    situation = tuple(Survivor(Raft(3), SMALL[3]).initial(pid) for pid in range(3))
    with pytest.raises(UnfinishedError, match="no time"):
        Continuations(SMALL[3], design_of(Never), over).search(situation)


def test_choices_of_those_that_fail() -> None:
    nodes: Any = ("a", "b", "c")
    assert list(after_failures(nodes, 1)) == [(FAILED, "b", "c"), ("a", FAILED, "c"), ("a", "b", FAILED)]
    assert [len(list(after_failures(nodes, failures))) for failures in range(4)] == [1, 3, 3, 1]
