"""The rule that chooses the mode: plain Python first, compiled code only where that gives up."""

import os
import subprocess
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from examples.two_phase_commit import two_phase_commit
from raftproof import (
    Deliver,
    LimitKind,
    ModelError,
    Network,
    Result,
    Send,
    Step,
    System,
    always,
    check,
    eventually,
    no_deadlock,
    shared_variables,
)
from raftproof.checking.engine import Mode, modes
from raftproof.checking.engine.jit.cache import ANNOUNCEMENT, cache_directory, claim_announcement
from raftproof.checking.engine.reference_search import STATES_PER_BUDGET_CHECK
from tests.conftest import ROOT
from tests.support.models import tables
from tests.support.models.small import PROCESS_MODES, LookupProcess
from tests.support.sizes import sized

CLOCK = shared_variables(0, {"tick": lambda hour: (hour + 1) % 12})
TWO_CLOCKS = replace(CLOCK, processes=[*CLOCK.processes] * 2)
WITH_KEY = replace(TWO_CLOCKS, abstraction_key=lambda _, hour: hour)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("system", "properties", "small", "large"),
    [
        (CLOCK, [], "variables", "variables"),
        (TWO_CLOCKS, [], "reference", "subsumption"),
        (TWO_CLOCKS, [no_deadlock()], "reference", "bfs"),
        (WITH_KEY, [], "abstraction", "abstraction"),
        (WITH_KEY, [always("Early", lambda hour: hour < 9)], "abstraction", "abstraction"),
        (WITH_KEY, [eventually("Noon", lambda hour: hour == 0)], "reference", "bfs"),
        (replace(WITH_KEY, network=Network.FIFO), [], "reference", "bfs"),
    ],
)
def test_the_default_mode(system: System, properties: Any, small: Mode, large: Mode) -> None:
    assert check(system, properties).mode == small
    with patch.object(modes, "MAX_REFERENCE_EVENTS", 3):
        assert check(system, properties).mode == large
        assert check(system, properties, mode="reference").mode == "reference"


class CountsChanges:
    """Only one of the two outcomes is ever announced, but a merged network contains both."""

    def initial(self, pid: int) -> Any:
        return (None, 0) if pid else "open"

    def inputs(self, state: Any) -> list[str]:
        return ["commit", "abort"] if state == "open" else []

    def step(self, state: Any, input: Any) -> Step | None:
        if state == "open":
            return Step("done", [Send(1, input)])
        outcome, changes = state
        return None if input.message == outcome else Step((input.message, changes + 1))


@pytest.mark.parametrize("limit", ["modes.MAX_MERGED_EVENTS", "abstraction.search.MAX_TRIAL_DEPTH"])
def test_a_model_that_merging_makes_infinite_is_left_to_bfs_mode(limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(modes, "MAX_REFERENCE_EVENTS", 1)
    monkeypatch.setattr(modes, "MAX_NETWORKS_PER_VECTOR", -1)  # the shortcut would decide this small model
    monkeypatch.setattr(f"raftproof.checking.engine.{limit}", 100)
    result = check(System([CountsChanges(), CountsChanges()]), [], max_states=500)
    assert (result.verdict, result.mode) == ("holds", "bfs")


def searches_of(
    system: System, monkeypatch: pytest.MonkeyPatch, **options: Any
) -> tuple[Result, list[tuple[str, Any]]]:
    """Return the result of a check with default arguments, and the mode and the engine of each search."""
    searches = []

    def build(mode: str, new_engine: Any, *arguments: Any) -> Any:
        searches.append((mode, new_engine(*arguments)))
        return searches[-1][1]

    for mode, new_engine in modes.ENGINES.items():
        monkeypatch.setitem(modes.ENGINES, mode, partial(build, mode, new_engine))
    return check(system, [], workers=1, **options), searches


@pytest.mark.slow
def test_little_work_is_thrown_away_if_merging_gains_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    result, searches = searches_of(two_phase_commit(7), monkeypatch, symmetry=False)
    assert (result.mode, result.states) == ("bfs", 296_448)
    assert sum(engine.transitions for _, engine in searches[:-1]) < result.transitions / 20


@pytest.mark.slow
def test_a_large_audit_of_symmetry_is_left_to_bfs_mode(monkeypatch: pytest.MonkeyPatch) -> None:
    result, searches = searches_of(two_phase_commit(11), monkeypatch)
    assert [mode for mode, _ in searches] == ["reference", "subsumption", "bfs"]
    assert (result.verdict, result.symmetry) == ("holds", True)
    assert searches[1][1].transitions < result.transitions / 5


class LateChatter:
    """Counts in silence, and then may send any subset of many messages, which only merging can afford."""

    def __init__(self, messages: int) -> None:
        self.messages = messages

    def initial(self, pid: int) -> int:
        return 0

    def inputs(self, count: int) -> Any:
        return ["count"] if count < 20 else range(self.messages)

    def step(self, count: int, input: Any) -> Step | None:
        if isinstance(input, Deliver):
            return None
        return Step(count + 1) if input == "count" else Step(count, [Send(0, input)])


@pytest.fixture
def short_trials(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, events in [("MAX_REFERENCE_EVENTS", 10), ("MAX_TRIAL_EVENTS", 10), ("MAX_MERGED_EVENTS", 5_000)]:
        monkeypatch.setattr(modes, name, events)


@pytest.mark.slow
@pytest.mark.usefixtures("short_trials")
@pytest.mark.parametrize("limits", [{}, {"max_states": 1_000}])
def test_a_model_that_needs_merging_only_later_is_decided(limits: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    result, searches = searches_of(System([LateChatter(30)] * 2), monkeypatch, **limits)  # more than 2^60 states
    assert result.verdict == "holds"
    assert [mode for mode, _ in searches] == ["reference", "subsumption", "bfs", "subsumption"]
    assert searches[2][1].states < 100_000


@pytest.mark.slow
@pytest.mark.usefixtures("short_trials")
@pytest.mark.parametrize("limits", [{}, {"max_states": 1_000}, {"max_depth": 25}])
def test_bfs_mode_continues_its_trial_if_merging_fails(limits: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(modes, "MAX_MERGED_EVENTS", 10)
    system = System([LateChatter(8)] * 2)
    expected = check(system, [], mode="bfs", workers=1, **limits)
    result, searches = searches_of(system, monkeypatch, **limits)
    assert [mode for mode, _ in searches] == ["reference", "subsumption", "bfs", "subsumption", "abstraction"]
    for name in ("mode", "verdict", "limit", "states", "transitions", "depth", "stuck"):
        assert getattr(result, name) == getattr(expected, name)


@pytest.mark.parametrize("mode", PROCESS_MODES)
def test_a_violation_at_the_depth_limit_is_found(mode: Mode) -> None:
    result = check(TWO_CLOCKS, [always("Early", lambda hour: hour < 4)], mode=mode, max_depth=4)
    assert result.counterexample.length == 4


@pytest.mark.slow
@settings(max_examples=sized(30, 300))
@given(st.sampled_from(list(Network)).flatmap(tables.systems), tables.properties(), st.integers(1, 40))
def test_the_moment_of_giving_up_changes_no_verdict(system: System, properties: Any, events: int) -> None:
    reference = check(system, properties, mode="reference", max_states=200)
    if reference.limit is None:
        with patch.object(modes, "MAX_REFERENCE_EVENTS", events):
            assert check(system, properties).verdict == reference.verdict


def test_a_limit_of_states_counts_those_of_the_deciding_mode() -> None:
    most = check(two_phase_commit(3), [], mode="reference").states - 1
    assert check(two_phase_commit(3), [], max_states=most).verdict == "holds"
    assert check(two_phase_commit(3), [], max_states=2).has_reached(LimitKind.STATES)


@pytest.mark.parametrize("mode", ["reference", None])
def test_a_limit_of_states_just_before_a_check_of_the_budget_is_not_forgotten(mode: Mode | None) -> None:
    width = STATES_PER_BUDGET_CHECK + 1
    steps = {"root": {f"to {leaf}": Step(leaf) for leaf in range(width)}, width - 2: {"on": Step("bad")}}
    good = always("Good", lambda state: state != "bad")
    assert check(System([LookupProcess("root", steps)]), [good], mode=mode, max_states=1 + width).verdict != "holds"


class Remembers:
    """Keeps in an attribute that it has counted, and so differs only from its state before the first search."""

    has_counted = False

    def initial(self, pid: int) -> int:
        return 0

    def inputs(self, count: int) -> list[str]:
        return ["count"] if count < 9 else []

    def step(self, count: int, input: str | Deliver) -> Step:
        is_first = not self.has_counted
        self.has_counted = True
        return Step(count + 1, (Send(0, "first"),) if is_first and count > 5 else ())


def test_variables_that_the_first_search_changes_are_audited() -> None:
    with patch.object(modes, "MAX_REFERENCE_EVENTS", 2), pytest.raises(ModelError, match="has_counted"):
        check(System([Remembers()]), [])


def test_a_cache_has_one_first_use(tmp_path: Path) -> None:
    with patch(f"{cache_directory.__module__}.cache_directory", return_value=tmp_path):
        assert [claim_announcement(), claim_announcement()] == [ANNOUNCEMENT, None]


def on_a_new_machine(call: str, cache: Path) -> tuple[str, str]:
    code = f"""
import sys
from examples.two_phase_commit import two_phase_commit
from raftproof import check
from raftproof.checking.raft import Bounds, raft_properties, raft_system

bounds = Bounds(terms=1, crashes=1)
print({call}.verdict, "numba" in sys.modules)
"""
    environment = os.environ | {"RAFTPROOF_CACHE": str(cache)}
    done = subprocess.run([sys.executable, "-c", code], cwd=ROOT, env=environment, capture_output=True, text=True)
    return done.stdout, done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("arguments", ["two_phase_commit(3), []", "raft_system(bounds), raft_properties(bounds)"])
def test_small_models_and_raft_need_no_compiler(arguments: str, tmp_path: Path) -> None:
    assert on_a_new_machine(f"check({arguments})", tmp_path) == ("holds False\n", "")


@pytest.mark.slow
def test_a_large_model_announces_the_compiler_once(tmp_path: Path) -> None:
    call = "check(two_phase_commit(6), [], mode='bfs', symmetry=False)"
    assert on_a_new_machine(call, tmp_path) == ("holds True\n", f"raftproof: {ANNOUNCEMENT}\n")
    assert on_a_new_machine(call, tmp_path) == ("holds False\n", "")  # it only loads the machine code
