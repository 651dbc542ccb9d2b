"""On transitions that the explorer takes, the interpreter computes what CPython computes."""

from collections import defaultdict
from random import Random
from typing import Any, ClassVar

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import check
from raftproof.checking.raft import Bounds, raft_system
from raftproof.proving.interpreter.calls import Interpreter
from raftproof.proving.interpreter.concrete_examples import ExampleSearch
from raftproof.proving.interpreter.conversion import lifted
from raftproof.proving.interpreter.path import path
from raftproof.proving.interpreter.values import RecordValue
from tests.support.sizes import sized


class Recording(Raft):
    steps: ClassVar[dict[tuple[core.ServerState, core.Input], core.Step]] = {}

    def step(self, state: core.ServerState, input: core.Input) -> core.Step:
        self.steps[state, input] = super().step(state, input)
        return self.steps[state, input]


def assert_same_result(rules: Raft, state: core.ServerState, input: core.Input) -> None:
    interpreter = Interpreter()
    results: list[Any] = []

    def run() -> None:
        symbolic = RecordValue(Raft, {name: lifted(value) for name, value in vars(rules).items()})
        results.append(interpreter.call(Raft.step, symbolic, lifted(state), lifted(input)))

    for _ in path.explore(run):
        example = ExampleSearch(range(5), {"Int": range(8)}, ()).example(*(goal.formula for goal in path.goals))
        assert example, (state, input, path.goals)
        assert example.real(results[0]) == Recording.steps[state, input], (state, input)


@pytest.mark.parametrize(
    "bounds",
    sized(
        [pytest.param(Bounds(servers=2, terms=1, writes=0, reads=1, forwarding=True), id="reads")],
        plus=[
            pytest.param(Bounds(servers=2, terms=2, writes=1, compactions=1), id="snapshots"),
            pytest.param(Bounds(servers=2, terms=1, writes=0, changes=1, spares=1, learners=True), id="members"),
            pytest.param(Bounds(terms=2, writes=0, pre_vote=True, transfers=1), id="elections"),
        ],
    ),
)
def test_transitions_of_each_kind(bounds: Bounds, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.proving.interpreter.path.ATTEMPTS", ())
    Recording.steps.clear()
    check(raft_system(bounds, Recording), [], mode="reference", max_states=5_000)
    by_kind = defaultdict(list)
    for (state, input), step in Recording.steps.items():
        outputs = frozenset(map(type, step.outputs))
        by_kind[state.role, type(getattr(input, "message", input)), step.state.role, outputs].append((state, input))
    assert len(by_kind) > 10
    for transitions in by_kind.values():
        for state, input in Random(0).sample(transitions, min(len(transitions), sized(1, 3))):
            assert_same_result(bounds.raft(Raft), state, input)
