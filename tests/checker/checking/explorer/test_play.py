"""Stepping and Play in the explorer have no hidden bounds. These tests choose steps as the page's script does."""

from pathlib import Path
from random import Random

import pytest

from examples import lease_lock
from raftproof.checking.explorer import behaviour_cache, raft_explorer
from raftproof.checking.explorer.goal_search import find
from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.report import counterexample_file
from raftproof.cli.check.explorer.pages import counterexample_page
from raftproof.common.errors import UsageError
from raftproof.common.report.json_text import json_text
from raftproof.narration.html_page import Page, to_json
from raftproof.narration.sequence_diagram import LANE_STYLES, Diagram
from tests.checker.narration.counterexamples import BOUNDS, WRONG_VOTE, lost_entry
from tests.support.sizes import sized

FIRST_COMMIT = "0i1.m0.m2.m4.m5"
"""The five steps of the tutorial: s0 is elected and commits its no-op."""


def play(explorer: Explorer, address: str, steps: int, seed: int = 0, commits: int | None = None) -> Page:
    """Play up to `steps` steps. Stop early if Play does, or if a server has committed `commits` entries."""
    random = Random(seed)
    page = explorer.page(address)
    for _ in range(steps):
        if not page.weights or (commits and committed(page) >= commits):
            break
        chosen = random.choices(list(page.weights), list(page.weights.values()))
        page = explorer.page(".".join([*page.ids, *chosen]))
    return page


def committed(page: Page) -> int:
    return max(state.commit for state in page.narration.final_states())


def take(explorer: Explorer, page: Page, text: str) -> Page:
    id = next(id for id, step in page.options.items() if text in page.narration.sentence(step))
    return explorer.page(".".join([*page.ids, id]))


@pytest.mark.parametrize("seed", sized([0], range(10)))
def test_play_elects_a_leader_and_commits_writes_while_the_old_leader_is_down(seed: int) -> None:
    page = play(RaftExplorer(BOUNDS), f"{FIRST_COMMIT}.d0", 150, seed, commits=4)
    assert committed(page) >= 4
    assert not page.notices


def test_terms_writes_crashes_and_heartbeats_are_unlimited() -> None:
    explorer = RaftExplorer(BOUNDS)
    page = explorer.page(FIRST_COMMIT)
    for text in 3 * ["write w", "s0 has a heartbeat timeout", "s2 crashes", "s1 starts an election"]:
        page = take(explorer, page, text)
    assert page.narration.steps[-1].text == "starts an election for term 4"
    assert "any number of terms, any number of writes, any number of crashes" in page.narration.footer


def test_a_saved_counterexample_can_be_continued_beyond_its_bounds(tmp_path: Path) -> None:
    bounds = Bounds(writes=0, candidates={1: 0, 2: 1})
    (tmp_path / "saved.json").write_text(
        json_text(counterexample_file.recorded(lost_entry(), bounds, design_of(WRONG_VOTE), ""))
    )
    page, explorer = counterexample_page(tmp_path / "saved.json", None, None, is_live=True)
    for text in ("s1 is asked by a client to write w1", "s0 crashes", "s2 starts an election for term 3"):
        page = take(explorer, page, text)


@pytest.mark.parametrize("pre_vote", [False, True])
def test_a_bound_that_the_user_named_applies_and_is_explained(pre_vote: bool) -> None:
    explorer = RaftExplorer(Bounds(servers=2, terms=1, pre_vote=pre_vote), named={"terms", "servers"})
    assert not explorer.page("").notices
    page = play(explorer, "", 6)
    assert "with --terms 1, so no further terms are possible" in page.notices[0]
    states = page.narration.final_states()
    assert not [step for step in page.options.values() if "election timeout" in step.input and states[step.lane].term]


def test_the_advice_for_a_used_up_bound_does_not_turn_its_events_off() -> None:
    explorer = RaftExplorer(Bounds(reads=1), named={"reads"})
    (notice,) = take(explorer, explorer.page(FIRST_COMMIT), "read").notices
    assert notice.endswith("no further reads are possible. To allow more, restart it with a higher number.")


def test_play_stops_when_a_named_bound_leaves_only_faults() -> None:
    page = play(RaftExplorer(Bounds(servers=2, terms=1), named={"terms"}), "0i1.1i1", 20)
    assert not page.weights
    assert "--terms 1" in page.notices[0]


def test_a_search_leaves_room_beyond_the_current_state_and_names_its_bounds() -> None:
    explorer = RaftExplorer(Bounds(servers=2, terms=1, writes=0))
    assert "a shortest path has 1 step" in find(explorer, "0i1.0i1", "s0.term == 3").text
    answer = find(explorer, "0i1.0i1.d1", "s0 is leader").text
    assert "while s1 is down. The search was bounded: 2 servers, 3 terms, 0 writes" in answer


@pytest.mark.parametrize(
    ("outage", "reason"),
    [("d0.d1", "s0 and s1 are down"), ("d0.c1-2", "s0 is down and the link s1-s2 is cut"), ("d0.d1.d0", None)],
)
def test_the_page_says_when_no_quorum_is_left(outage: str, reason: str | None) -> None:
    notices = RaftExplorer(BOUNDS).page(f"{FIRST_COMMIT}.{outage}").notices
    assert [notice.partition(". ")[0] for notice in notices] == [f"No quorum is left, because {reason}"] * bool(reason)


def test_the_page_says_why_a_model_has_ended() -> None:
    explorer = Explorer(lease_lock.lease_lock(), [])
    assert play(explorer, "", 100).notices[0].startswith("The model ends here")
    assert play(explorer, "d0", 100).notices[0].startswith("Nothing can change while p0 is down")


def test_a_leader_that_is_down_is_not_shown_as_a_leader() -> None:
    explorer = RaftExplorer(BOUNDS)
    page = explorer.page(f"{FIRST_COMMIT}.d0")
    assert page.narration.final_states()[0].role == "down"
    assert LANE_STYLES["leader"] not in Diagram(page.narration).idle_lanes()
    assert all(step.lane != 0 for step in page.options.values())
    assert explorer.page(f"{FIRST_COMMIT}.d0.d0").narration.final_states()[0].role == "leader"


@pytest.mark.parametrize("address", ["d3", "c0-0", "c0-3", "d0.0i1", "0i1.c0-1.m0", "0i9", "3i0", "m0", "?"])
def test_an_impossible_address_is_refused(address: str) -> None:
    with pytest.raises(UsageError, match="is not possible"):
        RaftExplorer(BOUNDS).page(address)


def test_a_live_page_keeps_the_steps_before_an_impossible_one() -> None:
    page = RaftExplorer(BOUNDS).nearest_page(f"{FIRST_COMMIT}.m.0i0")
    assert ".".join(page.ids) == FIRST_COMMIT
    assert "step 6 of the behaviour is not possible" in page.notices[0]


@pytest.mark.slow
def test_a_long_behaviour_needs_no_more_work_per_step(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(behaviour_cache, "MAX_SHOWN_STEPS", 5)
    monkeypatch.setattr(behaviour_cache, "MAX_SHOWN_ENTRIES", 2)
    monkeypatch.setattr(raft_explorer, "MESSAGES_PER_SERVER", 2)
    explorer = RaftExplorer(BOUNDS)
    before = play(explorer, FIRST_COMMIT, 50)
    narrated = []
    narrate = explorer.narrator.step
    monkeypatch.setattr(explorer.narrator, "step", lambda *arguments: narrated.append(0) or narrate(*arguments))
    page = take(explorer, before, "s1 crashes")
    assert len(narrated) == 1 + len(page.options)
    assert sum(step.message is not None for step in page.options.values()) <= 6
    assert (page.narration.skipped, len(page.narration.steps)) == (51, 5)
    assert max(len(state.log) for state in page.narration.final_states()) == 2 < committed(page)
    # Going back gives the same page as before, and so does a new explorer.
    address = ".".join(before.ids)
    assert to_json(explorer.page(address)) == to_json(before) == to_json(RaftExplorer(BOUNDS).page(address))


def test_a_design_delivers_its_own_messages_and_shows_its_own_fields() -> None:
    explorer = RaftExplorer(BOUNDS, design_of("tests.support.fortification:Fortification"))
    page = take(explorer, explorer.page("0i1.m0.m2"), "Fortify")
    assert {"supports": "s0", "supporters": "{}"} in [state.own for state in page.narration.final_states()]
    assert committed(play(explorer, ".".join(page.ids), 150, commits=2)) >= 2
