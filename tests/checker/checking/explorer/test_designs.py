"""Pages and reports say on which terms a design is judged, and mark each step that only those terms allow."""

import json
from pathlib import Path

import pytest

from examples.designs.flexiraft import FlexiRaft
from examples.designs.lease_reads import LeaseReads
from examples.designs.witness import Witness
from raftimpl.core.raft import Raft
from raftimpl.core.types import Configuration
from raftproof.checking.explorer.goal_search import find
from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.raft import Bounds, raft_properties, raft_system
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.report.commands.raft_check import recorded_and_saved
from raftproof.checking.report.counterexample_file import narrated
from raftproof.checking.report.counterexample_text import counterexample_text
from raftproof.checking.report.raft_model_narrator import narrator_for
from raftproof.narration.html_page import Page
from raftproof.narration.records import Narration
from raftproof.narration.sequence_diagram import PAUSED_LANE_STYLE, Diagram
from tests.checker.checking.explorer.test_play import take
from tests.checker.checking.raft.test_pauses import RenewedLease
from tests.conftest import ROOT

COMMIT_WITH_THE_WITNESS = "0i1.m1.m2.m4.m5.0i0.m7.m8"
COMMIT_BY_ONE_OF_FOUR = "3i1.m0.m1.m3.m4.3i0"
ELECTION = ("s0 starts an election", "s1 votes", "s0 becomes leader")


def explorer_of(rules: type[Raft] | str, **bounds) -> RaftExplorer:
    return RaftExplorer(Bounds(**bounds), design_of(rules))


def after(explorer: Explorer, *texts: str) -> Page:
    page = explorer.page("")
    for text in texts:
        page = take(explorer, page, text)
    return page


def marks(narration: Narration) -> dict[int, list[str]]:
    steps = enumerate(narration.steps, 1)
    return {number: [mark.summary for mark in step.differences] for number, step in steps if step.differences}


def waived(rules: type[Raft], name: str) -> str:
    return f'Differs from Raft, waived as "{name}": {rules.waivers[name]}'


@pytest.mark.parametrize("is_live", [True, False])
def test_waived_guards_and_properties_are_marked_with_their_reasons(is_live: bool) -> None:
    narration = explorer_of(Witness).page(COMMIT_WITH_THE_WITNESS, is_live).narration
    names = {6: "AppendEntries.command", 7: "Log Matching", 8: "Majority Storage"}
    assert marks(narration) == {number: [waived(Witness, name)] for number, name in names.items()}
    assert not any(step.notes for step in narration.steps)
    assert not narration.steps[5].actions
    assert narration.design.waivers == Witness.waivers


def test_a_model_file_that_runs_a_design_is_marked_too() -> None:
    system, properties = raft_system(Bounds(), Witness), raft_properties(Bounds(), Witness)
    explorer = Explorer(system, properties, narrator_for(system, properties))
    page = after(explorer, "s0 starts", "s2 votes", "s0 becomes", "s2 stores", "s0 commits", "write w1")
    assert marks(page.narration) == {6: [waived(Witness, "AppendEntries.command")]}


def test_every_form_of_a_counterexample_has_the_marks(tmp_path: Path) -> None:
    behaviour = explorer_of(Witness).cursor(COMMIT_WITH_THE_WITNESS).behaviour
    found = behaviour.as_counterexample("A property of the user", 8)
    design = design_of(f"{ROOT}/examples/designs/witness.py:Witness")
    text = " ".join(counterexample_text(found, narrated(found, Bounds(), design)).split())
    assert f"≠ {waived(Witness, 'Log Matching')}" in text
    assert "Witness is judged by these quorums: any majority" in text
    path = recorded_and_saved(found, Bounds(), design, tmp_path).path
    assert json.loads(path.read_bytes())["events"][6]["differences"] == [waived(Witness, "Log Matching")]
    for suffix in (".html", ".svg", ".mmd"):
        assert path.with_suffix(suffix).read_text(encoding="utf-8").count("Differs from Raft") == 3


def test_a_commit_by_one_of_four_is_not_in_the_specification() -> None:
    page = explorer_of(FlexiRaft, servers=4).page(COMMIT_BY_ONE_OF_FOUR)
    narration = page.narration
    assert marks(narration)[6] == [waived(FlexiRaft, "commit-without-a-quorum")]
    assert marks(narration)[5][0].startswith("Differs from the inferred quorums (not from Raft's), waived as")
    assert not narration.steps[5].actions
    assert "4 of 4 voters can elect, and any 1 can commit" in narration.design.terms
    assert narration.design.terms.endswith("It omits membership changes.")
    assert "--changes" not in narration.footer


def test_only_the_inferred_quorums_forbid_a_win_with_three_of_four_votes() -> None:
    class Undeclared(FlexiRaft):
        waivers = {}

    narration = explorer_of(Undeclared, servers=4).page(COMMIT_BY_ONE_OF_FOUR).narration
    assert narration.title == "The inferred quorums forbid step 5"
    assert "4 of 4 voters can elect" in narration.explanation
    assert marks(narration)[6][0].startswith("Differs from Raft, allowed by the inferred quorums: 4 of 4")


def test_raft_still_forbids_what_no_quorum_excuses() -> None:
    class CommitsAndWinsAlone(Raft):
        def quorum(self, voters):
            return 1

        def index_held_by_quorum(self, state):
            return state.log.last_index

    narration = after(explorer_of(CommitsAndWinsAlone), "s0 becomes leader").narration
    assert "Raft forbids step 1. BecomeLeader requires" in narration.cause.text


def test_a_quorum_of_own_members_is_marked() -> None:
    class OnlyTheFirst(Raft):
        def configuration(self, state):
            return Configuration(frozenset({0}))

    narration = after(explorer_of(OnlyTheFirst), "s0 becomes leader").narration
    assert marks(narration)[1][0].startswith("Differs from Raft, allowed by the quorums of its own members")
    assert not narration.steps[0].notes


def test_custom_quorums_are_named_and_marked() -> None:
    explorer = RaftExplorer(Bounds(election_rule="n", commit_rule="1"))
    narration = after(explorer, "s0 starts", "s1 votes", "s2 votes", "s0 gets a vote", "s0 becomes").narration
    assert "n for elections and 1 for commits" in narration.design.terms
    assert list(marks(narration)) == [5]


def test_a_read_under_a_lease_is_marked() -> None:
    explorer = explorer_of(LeaseReads, servers=2, reads=1)
    page = after(explorer, *ELECTION, "s1 stores", "s0 commits", "s0 has a heartbeat")
    for _ in ("the heartbeat", "its answer"):
        delivery = next(id for id, step in page.options.items() if "read_round=1" in step.input and not step.is_minor)
        page = explorer.page(".".join([*page.ids, delivery]))
    read = take(explorer, page, "s0 is asked by a client for").narration.steps[-1]
    assert read.text.endswith("it answers read 1")
    assert {difference.reason for difference in read.differences} == {LeaseReads.waivers["ConfirmRead"]}
    assert not read.actions


def test_raft_itself_has_no_terms_and_no_marks() -> None:
    narration = explorer_of(Raft).page(COMMIT_WITH_THE_WITNESS).narration
    assert (narration.design, marks(narration)) == (None, {})
    assert all(step.actions for step in narration.steps)


def test_a_pause_is_drawn_from_the_late_expiry_until_the_server_resumes() -> None:
    explorer = explorer_of(RenewedLease, servers=2)
    paused = after(explorer, *ELECTION, "s0 has a heartbeat", "s0 is paused", "s1 stores")
    assert paused.notices == ["s0 is paused, so it receives and sends nothing until it resumes."]
    narration = take(explorer, paused, "s0 resumes").narration
    assert narration.steps[4].changes == ["read_round: 1 → 2"]
    assert narration.steps[4].text.endswith("its state already shows the result")
    assert "it starts its timer lease; it sends a heartbeat" in narration.steps[6].text
    diagram = Diagram(narration)
    assert [shape[:2] for shape in diagram.shapes() if PAUSED_LANE_STYLE in shape.markup] == [(5, 7)]
    assert "paused" in dict(diagram.legend())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "servers"),
    [
        ("witness.py:Witness", 3),
        ("flexiraft.py:FlexiRaft", 4),
        ("lease_reads.py:LeaseReads", 3),
        ("synced_followers.py:SyncedFollowers", 3),
        ("committing_followers.py:CommittingFollowers", 3),
    ],
)
def test_the_search_works_from_the_opening_page(rules: str, servers: int) -> None:
    explorer = explorer_of(f"{ROOT}/examples/designs/{rules}", servers=servers, crashes=1)
    page = explorer.page(find(explorer, "", "A leader is elected").address)
    assert page.narration.steps[-1].state.role == "leader"


@pytest.mark.slow
def test_a_search_notices_servers_that_differ_only_late() -> None:
    class FirstStopsEarly(Raft):
        def may_campaign(self, state):
            return super().may_campaign(state) and (state.id, state.current_term) != (0, 2)

    explorer = explorer_of(FirstStopsEarly, servers=2, terms=3, writes=0, crashes=0)
    assert "no path" in find(explorer, "", "s0 is candidate and s0.term == 3").text
    assert find(explorer, "", "s1 is candidate and s1.term == 3").address
