"""The data of pages, and the search for conditions, without a browser."""

import json
from pathlib import Path
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from examples import chain_replication, lease_lock
from raftproof import Network, Step, System, check, html_report, judge_trace, sometimes
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.explorer import goal_search
from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.explorer.url_replay import Cursor
from raftproof.checking.raft import MUTANTS, Bounds
from raftproof.checking.raft.rules_loader import design_of
from raftproof.cli.main import main
from raftproof.common.errors import FormatError, UsageError
from raftproof.judging.report.narrators import traces as recordings
from raftproof.narration.html_page import Page, html, to_json
from tests.conftest import ROOT
from tests.support.detectors import one_per_property
from tests.support.models import tables
from tests.support.models.small import LookupProcess
from tests.support.sizes import sized

TRACES = ROOT / "tests/data/traces/cases"


def random_walk(explorer: Explorer, seed: int, steps: int) -> Cursor:
    cursor = explorer.cursor("")
    random = Random(seed)
    for _ in range(steps):
        if ids := [id for id, option in cursor.options().items() if option.after != option.before]:
            cursor.take(random.choices(ids, [1 if "i" in id else 6 for id in ids])[0])
    return cursor


@given(st.sampled_from(list(Network)).flatmap(tables.systems), st.integers())
def test_an_address_is_the_behaviour_and_a_search_continues_it(system: System, seed: int) -> None:
    cursor = random_walk(Explorer(system, []), seed, 8)
    assert Explorer(system, []).cursor(cursor.address).behaviour.state == cursor.behaviour.state
    resumed = Semantics(goal_search.resumed(system, cursor.behaviour.state))
    assert resumed.initial() == cursor.behaviour.state
    successors = {(each.event, each.step, each.state) for each in resumed.successors(cursor.behaviour.state)}
    assert successors == {(each.event, each.step, each.after) for each in cursor.options().values()}


@pytest.mark.slow
@pytest.mark.parametrize("mutant", sized(["snapshot-one-too-late"], [None, *one_per_property(MUTANTS)]))
def test_every_kind_of_step_has_a_page(mutant: str | None) -> None:
    counts = dict.fromkeys(["writes", "crashes", "reads", "heartbeats", "compactions", "transfers", "changes"], 2)
    for seed in range(4):
        bounds = Bounds(**counts, terms=4, spares=1, forwarding=True, crash_points=seed == 1, pre_vote=seed == 2)
        explorer = RaftExplorer(bounds, design_of(mutant))
        page = explorer.page(random_walk(explorer, seed, 70).address)
        assert all(step.text for step in page.narration.steps)
        assert mutant or not any(step.notes for step in (*page.narration.steps, *page.options.values()))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("condition", "answer"),
    [
        ("log of s1 is longer than s0's", "a shortest path has 3 steps"),
        ("s0 is leader and s1.commit >= 1", "a shortest path has 6 steps"),
        ("s0.term > 1 or s0 votes for s1", "a shortest path has 2 steps"),
        ("a leader is elected", "a shortest path has 3 steps"),
        ("s0.vote == None", "already true in this state"),
        ("s0.term > 1", "no path leads there"),
        ("two leaders and s0.term > 1", "A correct Raft never reaches “two leaders in one term”"),
        ("s1.commit >= 1 AND a leader is elected or two leaders", "a shortest path has 5 steps"),
    ],
)
def test_conditions(condition: str, answer: str) -> None:
    assert answer in goal_search.find(RaftExplorer(Bounds(servers=2, terms=1)), "", condition).text


@pytest.mark.parametrize(
    "condition", ["", "s9 is leader", "s0.trem > 1", "s0.role == laeder", "s0.term > x", "1.5 > 1"]
)
def test_a_typing_error_is_not_answered_with_no(condition: str) -> None:
    with pytest.raises(UsageError, match="expected"):
        goal_search.find(RaftExplorer(Bounds()), "", condition)


@pytest.mark.parametrize(
    ("condition", "error"),
    [
        ("s5 is leader", "unknown process 's5': expected s0, s1, s2"),
        ("s0.term > s5.term", "unknown process 's5'"),
        ("s1 is leeder", "invalid role 'leeder': expected follower"),
        ("a leader is electet and s0.term > 1", "did you mean 'A leader is elected'"),
        ("A server restarts after a vote and s0.term > 1", "describes a step"),
        ("s0.term > 1 and", "unknown condition ''"),
    ],
)
def test_an_error_names_the_mistake_in_a_condition(condition: str, error: str) -> None:
    with pytest.raises(UsageError, match=error):
        goal_search.find(RaftExplorer(Bounds(crashes=1)), "", condition)


def test_a_named_condition_can_be_joined_with_a_comparison() -> None:
    explorer = RaftExplorer(Bounds(terms=2, writes=0), design_of("half-rounded-down"))
    address = goal_search.find(explorer, "", "two leaders and s0.term > 1").address
    states = explorer.page(address).narration.final_states()
    terms = [state.term for state in states if state.role == "leader"]
    assert states[0].term > 1
    assert len(set(terms)) < len(terms)


@pytest.mark.parametrize("text", ["salt and pepper", "this  or that", "a >= b", "it's", 'a "b" and c'])
def test_words_within_a_string_or_a_name_do_not_split_a_condition(text: str) -> None:
    system = System([LookupProcess("", {"": {"type": Step(text)}, text: {}})])
    explorer = Explorer(system, [sometimes("Typed and done", bool)])
    for condition in (f"p0.state == {text!r}", f"typed and done and p0.state == {text!r}"):
        assert "a shortest path has 1 step" in goal_search.find(explorer, "", condition).text


def test_the_values_of_a_model_stay_in_order_in_any_script() -> None:
    explorer = Explorer(
        System([LookupProcess("ישן", {"ישן": {"go": Step("חדש")}, "חדש": {}})]), [sometimes("שם", bool)]
    )
    data = json.loads(to_json(explorer.page("0i0")))
    assert "'ישן\u200e' → 'חדש\u200e'" in data["steps"][0]["changes"][0]
    assert data["goals"] == ["שם"]


@pytest.mark.slow
def test_values_of_own_systems_are_compared_as_values_or_refused() -> None:
    explorer = Explorer(lease_lock.lease_lock(), [])
    for condition in ("p0.is_held == True", "p1.value > 0.5", "p1.value == 2.0", "p2.state == written"):
        assert goal_search.find(explorer, "", condition).address
    for condition in ("p0.is_held == true", "p0.token == p1.token + 1", "p0.tokn == 1", "p2.state > 1"):
        with pytest.raises(UsageError, match="expected"):
            goal_search.find(explorer, "", condition)
    assert "p2.state can be 'reading', 'refused'" in goal_search.find(explorer, "", "p2.state == writen").text


def test_a_condition_about_steps_is_true_where_it_was_found() -> None:
    explorer = RaftExplorer(Bounds(servers=2, terms=1, crashes=1))
    condition = "A server restarts after a vote"
    assert "already" in goal_search.find(explorer, goal_search.find(explorer, "", condition).address, condition).text


@pytest.mark.slow
def test_a_search_reports_the_effect_of_its_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    explorer = RaftExplorer(Bounds(servers=2, terms=1))
    monkeypatch.setattr(goal_search, "QUICK_STATES", 1)
    assert "a shortest path" in goal_search.find(explorer, "", "s0 commits entry 1").text
    monkeypatch.setattr(goal_search, "MAX_SHORTEST_STATES", 1)
    assert "there may be a shorter one" in goal_search.find(explorer, "", "s0 commits entry 1").text
    monkeypatch.setattr(goal_search, "MAX_STATES", 1)
    assert "not decided" in goal_search.find(explorer, "", "two leaders").text


def test_a_report_of_a_lasso_with_own_drawing() -> None:
    system = chain_replication.chain_replication(wrong=True)
    properties = chain_replication.PROPERTIES
    found = check(system, properties).counterexample
    text = html_report(system, properties, found, draw=lambda state: {"kind": type(state).__name__})
    assert '"kind":"ClientState"' in text
    assert "Nothing more happens: the goal is never reached" in text


def test_every_trace_ends_at_the_step_that_the_judge_names(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recordings, "MAX_STEPS", 5)
    for path in sorted(TRACES.iterdir()):
        format = "etcd" if path.suffix == ".ndjson" else "raftproof"
        try:
            judgement = judge_trace(path, format)
        except FormatError:
            continue
        narration = recordings.narrate_trace(path, format)
        rejection = judgement.violation
        assert (f"Step {judgement.checked + 1} breaks {rejection.requirement}" if rejection else "The trace") in html(
            Page(narration)
        )
        assert narration.skipped + len(narration.steps) == judgement.checked + bool(rejection)


@pytest.mark.parametrize(
    "content", [b"", b"\xff", b"[]", b'{"schema": 1}', b'{"trace": 1}', b'{"format": 1}', b'{"tag": 1}']
)
def test_other_files_get_one_line(content: bytes, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "file").write_bytes(content)
    assert main(["explorer", str(tmp_path / "file"), "--html", str(tmp_path / "out")]) == 2
    assert capsys.readouterr().err.count("\n") == 1
