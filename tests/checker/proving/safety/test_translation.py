"""Formulas mean the same to Z3 as to plain Python: in states where every value is known, they are compared."""

from collections.abc import Callable, Iterator, Mapping
from itertools import islice
from random import Random
from typing import Any

import pytest
import z3

from raftproof.proving.safety import z3_encoding
from raftproof.proving.safety.counterexamples import OF_ENTRIES, Finite, UniverseSize, state_propositions
from raftproof.proving.safety.executions import ALL, FEWER, ActionStep, SpecExecution
from raftproof.proving.safety.z3_encoding import SymbolicScope
from raftspec.logic import Function, FunctionKind, Sort
from raftspec.logic.evaluator import FormulaEvaluator, State, Value
from raftspec.proof import RAFT
from raftspec.raft import CONFIGURATION, ENTRY, QUORUM, when_appended
from raftspec.universe import cluster
from tests.checker.proving.safety.controls.walks import Walker
from tests.support.sizes import sized

SERVERS = 3
NUMBERS = 4
MESSAGES = 2
CONFIGURATIONS = ALL, FEWER
EVALUATOR = FormulaEvaluator(RAFT, cluster(SERVERS, NUMBERS, NUMBERS, MESSAGES, configurations=CONFIGURATIONS, reads=1))
ELEMENTS: Mapping[Sort, list[Value]] = {
    sort: list(EVALUATOR.universe.domain(sort)) for sort in (QUORUM, ENTRY, CONFIGURATION)
}
FINITE = Finite(UniverseSize(SERVERS, NUMBERS, MESSAGES, len(ELEMENTS[ENTRY]), CONFIGURATIONS))
TABLES = FINITE.state(RAFT.functions)
PROPOSITIONS = RAFT.safety + state_propositions(RAFT)


def number_of(sort: Sort, value: Any) -> Any:
    return ELEMENTS[sort].index(value) if sort in ELEMENTS else value


def element(sort: Sort, number: Any) -> Any:
    return ELEMENTS[sort][number] if sort in ELEMENTS else number


def value_at(state: State, function: Function, numbers: tuple[Any, ...]) -> Any:
    """Return a function's value in a state, arguments and value being numbers of elements."""
    point = tuple(element(sort, number) for sort, number in zip(function.arguments, numbers, strict=True))
    if function.kind is FunctionKind.CONSTANT:
        return number_of(function.result, EVALUATOR.universe.constants[function.name](*point))
    return number_of(function.result, state[function.name].get(point, EVALUATOR.default(function)))


def known(state: State) -> Mapping[str, Callable[..., Any]]:
    """Return a state as the translation takes it; as nothing in it is unknown, formulas come out as plain values."""
    return {
        **TABLES,
        **{
            f.name: (lambda *numbers, f=f: value_at(state, f, numbers))
            for f in (*RAFT.state, *OF_ENTRIES, when_appended)
        },
    }


def changed(state: State, random: Random) -> State:
    """Return the state with a value changed, so that propositions may be false."""
    function = random.choice(RAFT.state)
    point = tuple(random.choice(list(EVALUATOR.universe.domain(sort))) for sort in function.arguments)
    value = random.choice(list(EVALUATOR.universe.domain(function.result)))
    values = {at: old for at, old in state[function.name].items() if at != point}
    return {**state, function.name: values if value == EVALUATOR.default(function) else {**values, point: value}}


def falsified(state: State, random: Random) -> State:
    """Return the state with values changed until some proposition is false."""
    while all(EVALUATOR.value(proposition.formula, state) for proposition in PROPOSITIONS):
        state = changed(state, random)
    return state


def runs(seed: int, length: int) -> Iterator[SpecExecution]:
    yield from Walker(EVALUATOR, guided=0.9).walk(Random(seed), length)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(1, 10)))
def test_propositions_are_true_of_the_same_states(seed: int) -> None:
    random = Random(seed)
    for run in islice(runs(seed, 60), None, None, 60 // sized(2, 5)):
        for state in (run.state, changed(run.state, random), falsified(run.state, random)):
            for proposition in PROPOSITIONS:
                expected = EVALUATOR.value(proposition.formula, state)
                assert FINITE.value(proposition.formula, SymbolicScope(known(state))) is expected, proposition.name


def scope_of(step: ActionStep, state: State) -> SymbolicScope:
    parameters = RAFT.action(step.action).parameters
    return SymbolicScope(known(state), bindings={p.name: number_of(p.sort, step.arguments[p.name]) for p in parameters})


@pytest.mark.slow
@pytest.mark.parametrize("seed", sized([0], range(3)))
def test_actions_lead_to_the_same_states(seed: int) -> None:
    random = Random(seed)
    seen = set()
    for run in runs(seed, 60):
        step = run.steps[-1]
        action = RAFT.action(step.action)
        after = FINITE.after(action, scope_of(step, run.before))
        for function in RAFT.state:
            for numbers in FINITE.arguments(function):
                assert after[function.name](*numbers) == value_at(run.state, function, numbers), function.name
        for proposition in RAFT.steps:
            expected = EVALUATOR.value(proposition.formula, run.before, run.state)
            assert FINITE.value(proposition.formula, SymbolicScope(known(run.before), after)) is expected, (
                proposition.name
            )
        spoilt = changed(run.before, random)
        may_happen = EVALUATOR.false_guard(action, spoilt, step.arguments) is None
        assert FINITE.guard(action, scope_of(step, run.before)) is True
        assert FINITE.guard(action, scope_of(step, spoilt)) is may_happen
        seen.add(step.action)
    assert len(seen) >= 6


@pytest.mark.slow
@pytest.mark.parametrize("function", RAFT.state, ids=lambda function: function.name)
def test_an_unknown_argument_chooses_from_the_table(function: Function) -> None:
    """A function of an unknown element is what it is of that element, whichever it is."""
    table = TABLES[function.name]
    unknown = [z3.Const(f"x{position}", FINITE.sort(sort)) for position, sort in enumerate(function.arguments)]
    looked_up = table(*unknown)
    for numbers in FINITE.arguments(function):
        given = [(x, z3.BitVecVal(number, x.sort())) for x, number in zip(unknown, numbers, strict=True)]
        assert z3.is_true(z3.simplify(z3.substitute(looked_up, *given) == table(*numbers)))


def test_a_wrong_translation_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    """The comparison can fail: with "at most" taken for "less", propositions come out otherwise."""
    monkeypatch.setitem(z3_encoding.OPERATORS, "<=", lambda a, b: a < b)  # type: ignore[arg-type]
    state = list(runs(0, 60))[-1].state
    said = {
        proposition.name: FINITE.value(proposition.formula, SymbolicScope(known(state))) for proposition in PROPOSITIONS
    }
    assert any(said[proposition.name] != EVALUATOR.value(proposition.formula, state) for proposition in PROPOSITIONS)
