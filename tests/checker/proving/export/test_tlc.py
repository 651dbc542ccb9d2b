"""The TLA+ module has the states that the specification has.

A breadth-first search with `raftspec.logic.evaluator` visits small clusters within the bounds of the module. The
numbers pinned here are those that TLC finds with the module and a configuration of the same size. To ask TLC again, set
TLA2TOOLS to its class path (tla2tools.jar).
"""

import os
import re
import subprocess
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from raftproof.proving.export import TlcModel, tla_config, tla_module
from raftproof.proving.export.tla import HINTS
from raftspec.logic import Specification
from raftspec.logic.evaluator import FormulaEvaluator, State
from raftspec.proof import RAFT
from raftspec.universe import cluster
from tests.checker.proving.safety.controls.reads import READ_ACTIONS
from tests.support.sizes import sized

FOUND_BY_TLC = {
    "smallest": (TlcModel(servers=2, terms=1, indexes=1, with_changes=False), 1_051, 17),
    "two-terms": (TlcModel(servers=2, terms=2, indexes=0, with_changes=False), 2_713, 18),
    "when-appended": (TlcModel(when_appended=True), 3_091, 20),
    "default": (TlcModel(), 23_653, 21),
}
"""Models, their numbers of distinct states, and the depth of the search.

`.ci/run` checks the smallest. If it changes, take all new numbers from TLC, never from the search below.
"""


class Search:
    """Every state within the bounds of a model, and those of the actions that happened."""

    def __init__(self, model: TlcModel) -> None:
        # As in the module, numbers go one further than the bounds: every function is defined there.
        universe = cluster(
            model.servers, model.terms + 1, model.indexes + 1,
            configurations=model.configurations, when_appended=model.when_appended, reads=model.reads,
        )  # fmt: skip
        self.evaluator = FormulaEvaluator(RAFT, universe)
        self.bounds = {
            function.name: model.bound(function.result.name)
            for function in RAFT.state
            if function.is_of_server and function.result.is_number
        }
        self.happened: set[str] = set()
        self.broken: set[str] = set()
        self.visited: set[Any] = set()
        self.depth = 0
        frontier = self.new([self.evaluator.initial()])
        while frontier:
            self.depth += 1
            frontier = self.new([after for state in frontier for after in self.successors(state)])

    def new(self, states: list[State]) -> list[State]:
        """Return those of the states that are within the bounds and were not visited; visit them."""
        found = []
        for state in states:
            key = tuple(frozenset(state[function.name].items()) for function in RAFT.state)
            if key not in self.visited and self.is_within_bounds(state):
                self.visited.add(key)
                found.append(state)
        return found

    def is_within_bounds(self, state: State) -> bool:
        return not any(state[hint] for hint in HINTS) and all(
            value <= bound  # type: ignore[operator]
            for name, bound in self.bounds.items()
            for value in state[name].values()
        )

    def successors(self, state: State) -> list[State]:
        found = []
        for action in RAFT.actions:
            for values in product(*(self.evaluator.universe.domain(p.sort) for p in action.parameters)):
                arguments = {p.name: value for p, value in zip(action.parameters, values, strict=True)}
                if self.evaluator.false_guard(action, state, arguments) is None:
                    found.append(self.evaluator.after(action, state, arguments))
                    self.happened.add(action.name)
        return found


@pytest.mark.slow
@pytest.mark.parametrize(
    ("model", "states", "depth"),
    sized(list(FOUND_BY_TLC.values())[:1], FOUND_BY_TLC.values()),
    ids=sized(list(FOUND_BY_TLC)[:1], FOUND_BY_TLC),
)
def test_the_specification_has_the_states_that_tlc_finds(model: TlcModel, states: int, depth: int) -> None:
    search = Search(model)
    assert (len(search.visited), search.depth) == (states, depth)
    if model == TlcModel():  # StepDown needs a third server, the others need messages that the model leaves out
        missing = {action.name for action in RAFT.actions} - search.happened
        assert missing == {"StepDown", "HandleRequestPreVote", "LearnCommitted", *READ_ACTIONS} - {"AcknowledgeReads"}


needs_tlc = pytest.mark.skipif("TLA2TOOLS" not in os.environ, reason="TLA2TOOLS, the class path of TLC, is not set")


def tlc(specification: Specification, model: TlcModel, directory: Path) -> str:
    """Run TLC; return what it prints."""
    (directory / "Raft.tla").write_text(tla_module(specification), encoding="utf-8")
    (directory / "Raft.cfg").write_text(tla_config(specification, model), encoding="utf-8")
    command = ["java", "-cp", os.environ["TLA2TOOLS"], "tlc2.TLC", "-config", "Raft.cfg", "Raft.tla"]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False).stdout


@needs_tlc
@pytest.mark.parametrize(("model", "states", "depth"), FOUND_BY_TLC.values(), ids=FOUND_BY_TLC)
def test_tlc_finds_them_and_no_error(model: TlcModel, states: int, depth: int, tmp_path: Path) -> None:
    output = tlc(RAFT, model, tmp_path)
    assert "No error has been found" in output, output
    assert re.findall(r"(\d+) distinct states found, 0 states left", output) == [str(states)]
    assert re.findall(r"depth of the complete state graph search is (\d+)", output) == [str(depth)]


@needs_tlc
@pytest.mark.parametrize("name", ["BecomeLeader", "ClientRequest", "HandleAppendEntries"])
def test_tlc_finds_a_violation_without_guards(name: str, tmp_path: Path) -> None:
    action = RAFT.action(name)
    careless = replace(action, guards=())
    output = tlc(RAFT.with_action(careless), TlcModel(), tmp_path)
    assert re.search(r"(Invariant|Action property) \w+.* is violated", output), output


@needs_tlc
@pytest.mark.parametrize(
    ("name", "broken"), [("ChooseReadIndex", "IndexedReadsHaveStarted"), ("AnswerRead", "ConfirmedReadsHaveStarted")]
)
def test_tlc_checks_reads(name: str, broken: str, tmp_path: Path) -> None:
    careless = replace(RAFT.action(name), guards=())
    output = tlc(RAFT.with_action(careless), TlcModel(servers=1, indexes=1, with_changes=False, reads=1), tmp_path)
    assert f"Invariant {broken} is violated" in output, output
