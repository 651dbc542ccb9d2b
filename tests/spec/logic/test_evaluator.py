"""The evaluator against the definitions: what it leaves out must not matter, and assignments mean what they say."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import product
from random import Random
from typing import Any

import pytest
from hypothesis import find, given, settings
from hypothesis import strategies as st

from raftspec.logic import (
    BOOLEAN,
    FALSE,
    TRUE,
    Action,
    Application,
    Assignment,
    Constant,
    Definition,
    DefinitionCall,
    Expression,
    ForAll,
    Function,
    FunctionKind,
    Operator,
    Sort,
    Specification,
    SpecificationError,
    Variable,
    all_of,
    any_of,
    for_all,
    if_else,
    implies,
)
from raftspec.logic.evaluator import EMPTY, FormulaEvaluator, State, Universe
from raftspec.proof import RAFT
from raftspec.raft import current_term, last_index, log, n
from raftspec.universe import Entry, cluster
from tests.support.sizes import sized

SERVER = Sort("Server")
NUMBER_OF = Sort("Number of", is_number=True)
SORTS = (SERVER, NUMBER_OF, BOOLEAN)

number = Function("number", (SERVER,), NUMBER_OF, FunctionKind.VOLATILE, "A number.", 0)
friend = Function("friend", (SERVER,), SERVER, FunctionKind.VOLATILE, "Another server.")
near = Function("near", (SERVER, SERVER), BOOLEAN, FunctionKind.VOLATILE, "A relation.", False)
mark = Function("mark", (NUMBER_OF,), BOOLEAN, FunctionKind.GHOST, "A set of numbers.", False)
fixed = Function("fixed", (SERVER, NUMBER_OF), BOOLEAN, FunctionKind.CONSTANT, "It never changes.")
STATE = (number, friend, near, mark)
FUNCTIONS = (*STATE, fixed)

UNIVERSE = Universe({SERVER: range(2), NUMBER_OF: range(3)}, {"fixed": lambda server, value: server < value})
SPECIFICATION = Specification(FUNCTIONS, (), (), (), (), ())
EVALUATOR = FormulaEvaluator(SPECIFICATION, UNIVERSE)

x = Variable("x", SERVER)
y = Variable("y", SERVER)
a = Variable("a", NUMBER_OF)
b = Variable("b", NUMBER_OF)
VARIABLES = (x, y, a, b)
OUTER = {"x": 1, "y": 0, "a": 2, "b": 1}

# Random formulas and states

numbers = st.deferred(
    lambda: st.one_of(
        st.sampled_from([a, b]),
        servers.map(lambda s: number[s]),
        st.integers(0, 2).map(Constant),
        st.builds(lambda one, other: one + other, st.sampled_from([a, b]), st.integers(0, 1).map(Constant)),
        st.builds(if_else, formulas, st.sampled_from([a, b]), st.sampled_from([a, b])),
    )
)
servers = st.deferred(
    lambda: st.one_of(st.sampled_from([x, y]), st.sampled_from([x, y]).map(lambda s: friend[s]), after_friends)
)
after_friends = st.sampled_from([x, y]).map(lambda s: friend.after[s])
INSIDE = Definition("inside", (y, a), any_of(near[y, y], fixed[y, a], ~(number[y] <= a)), "A mixture.")
plain_numbers = st.sampled_from([a, b])

atoms = st.one_of(
    st.builds(lambda one, other: near[one, other], servers, servers),
    st.builds(lambda one, other: near.after[one, other], servers, servers),
    st.builds(lambda value: mark[value], plain_numbers),
    st.builds(lambda one, value: fixed[one, value], servers, plain_numbers),
    st.builds(lambda one, other: one == other, servers, servers),
    st.builds(lambda one, value: INSIDE(one, value), servers, plain_numbers),
    st.sampled_from([TRUE, FALSE]),
)
here = st.builds(lambda one, other: near[one, other], st.sampled_from([x, y]), st.sampled_from([x, y]))
comparisons = st.deferred(
    lambda: st.one_of(
        st.builds(lambda one, other: one == other, numbers, numbers),
        st.builds(lambda one, other: one <= other, numbers, numbers),
        st.builds(lambda one, other: one < other, numbers, numbers),
    )
)
variables = st.lists(st.sampled_from(VARIABLES), min_size=1, max_size=3, unique=True)


def larger(inner: st.SearchStrategy[Expression]) -> st.SearchStrategy[Expression]:
    several = st.lists(inner, min_size=0, max_size=3)
    return st.one_of(
        inner.map(lambda formula: ~formula),
        several.map(lambda formulas: all_of(*formulas)),
        several.map(lambda formulas: any_of(*formulas)),
        st.builds(implies, inner, inner),
        st.builds(for_all, variables, inner),
        st.builds(
            lambda v, premises, proposition: for_all(v, implies(all_of(*premises), proposition)),
            variables,
            several,
            inner,
        ),
        st.builds(lambda v, premise, proposition: for_all(v, implies(premise, proposition)), variables, inner, inner),
    )


formulas: st.SearchStrategy[Any] = st.recursive(
    st.one_of(atoms, st.deferred(lambda: comparisons)), larger, max_leaves=8
)


@st.composite
def states(draw: st.DrawFn) -> State:
    """Return a state: as the evaluator wants it, without what is as at first."""
    state: dict[str, dict[tuple[Any, ...], Any]] = {}
    for function in STATE:
        domain = UNIVERSE.domain(function.result)
        values = {
            arguments: draw(st.sampled_from(domain))
            for arguments in product(*(UNIVERSE.domain(sort) for sort in function.arguments))
        }
        state[function.name] = {arguments: value for arguments, value in values.items() if value != domain[0]}
    return state


# The plain evaluator: every quantifier goes through the whole product, nothing is omitted


class Plain:
    """Evaluates a formula by the definition of each construct.

    It remembers the values: nested quantifiers would take exponential time otherwise.
    """

    def __init__(self, state: State, after: State) -> None:
        self.state = state
        self.after = after
        self.known: dict[Any, Any] = {}

    def value(self, expression: Expression, names: Mapping[str, Any]) -> Any:
        key = (id(expression), *sorted(names.items()))
        if key not in self.known:
            self.known[key] = self.MEANINGS[type(expression)](self, expression, names)
        return self.known[key]

    def apply(self, apply: Application, names: Mapping[str, Any]) -> Any:
        arguments = tuple(self.value(operand, names) for operand in apply.operands)
        function = apply.function
        if function.kind is FunctionKind.CONSTANT:
            return UNIVERSE.constants[function.name](*arguments)
        values = (self.after if apply.is_after else self.state)[function.name]
        return values[arguments] if arguments in values else UNIVERSE.domain(function.result)[0]

    def call(self, call: DefinitionCall, names: Mapping[str, Any]) -> Any:
        given = [self.value(operand, names) for operand in call.operands]
        parameters = [parameter.name for parameter in call.definition.parameters]
        return self.value(call.definition.body, dict(zip(parameters, given, strict=True)))

    def operate(self, operator: Operator, names: Mapping[str, Any]) -> Any:
        if operator.sign == "if":  # the other value may not exist
            condition, then, otherwise = operator.operands
            return self.value(then if self.value(condition, names) else otherwise, names)
        return self.OPERATORS[operator.sign](*[self.value(operand, names) for operand in operator.operands])

    OPERATORS: Mapping[str, Callable[..., Any]] = {
        "+": lambda left, right: left + right,
        "=": lambda left, right: left == right,
        "<=": lambda left, right: left <= right,
        "<": lambda left, right: left < right,
        "not": lambda value: not value,
        "and": lambda *values: False not in values,
        "or": lambda *values: True in values,
        "implies": lambda premise, conclusion: (premise, conclusion) != (True, False),
    }

    def proposition(self, quantified: ForAll, names: Mapping[str, Any]) -> bool:
        domains = [UNIVERSE.domain(variable.sort) for variable in quantified.variables]
        known = [variable.name for variable in quantified.variables]
        values = [
            self.value(quantified.body, {**names, **dict(zip(known, chosen, strict=True))})
            for chosen in product(*domains)
        ]
        return False not in values

    MEANINGS: Mapping[type[Expression], Callable[..., Any]] = {
        Variable: lambda self, variable, names: names[variable.name],
        Constant: lambda self, constant, names: constant.value,
        Application: apply,
        DefinitionCall: call,
        Operator: operate,
        ForAll: proposition,
    }


@given(formula=formulas, state=states(), after=states())
@settings(max_examples=sized(50, 200))
def test_formulas_evaluate_as_defined(formula: Expression, state: State, after: State) -> None:
    found = FormulaEvaluator(SPECIFICATION, UNIVERSE).value(formula, state, after, **OUTER)
    assert isinstance(found, bool)
    assert found == Plain(state, after).value(formula, OUTER)


@pytest.mark.slow
@given(
    chosen=variables,
    premises=st.lists(st.one_of(atoms, comparisons), max_size=4),
    proposition=formulas,
    state=states(),
    after=states(),
)
@settings(max_examples=sized(50, 200))
def test_premises_prune_only_excluded_bindings(
    chosen: Sequence[Variable], premises: Sequence[Expression], proposition: Expression, state: State, after: State
) -> None:
    formula = for_all(chosen, implies(all_of(*premises), proposition))
    found = FormulaEvaluator(SPECIFICATION, UNIVERSE).value(formula, state, after, **OUTER)
    assert found == Plain(state, after).value(formula, OUTER)


@pytest.mark.slow
def test_a_premise_that_is_evaluated_too_early_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Control: the comparison above finds it if premises are evaluated before their variables are known."""

    def too_early(premises: Sequence[Expression], names: Sequence[str]) -> list[list[Expression]]:
        return [list(premises), *([] for _ in names)]

    monkeypatch.setattr("raftspec.logic.evaluator.staged", too_early)

    def differs(case: tuple[Expression, State]) -> bool:
        formula, state = case
        found = FormulaEvaluator(SPECIFICATION, UNIVERSE).value(formula, state, EMPTY, **OUTER)
        return bool(found != Plain(state, state).value(formula, OUTER))

    propositions = st.builds(lambda v, premise: for_all(v, implies(premise, FALSE)), variables, here)
    fixed = settings(max_examples=200, derandomize=False, database=None)
    find(st.tuples(propositions, states()), differs, settings=fixed, random=Random(0))


# Assignments


def everywhere(function: Function) -> Iterator[tuple[Any, ...]]:
    return product(*(UNIVERSE.domain(sort) for sort in function.arguments))


def by_definition(assignment: Assignment, action: Action, state: State, bindings: Mapping[str, Any]) -> dict[Any, Any]:
    """Return f' as the specification's language defines it: for every place, the new value or the old one."""
    plain = Plain(state, EMPTY)
    function = assignment.function
    default = UNIVERSE.domain(function.result)[0]
    found = {}
    for place in everywhere(function):
        names = dict(bindings)
        is_here = True
        for argument, value in zip(assignment.arguments, place, strict=True):
            if isinstance(argument, Variable) and action.is_everywhere(argument):
                names[argument.name] = value
            else:
                is_here = is_here and plain.value(argument, bindings) == value
        is_new = is_here and plain.value(assignment.where, names)
        found[place] = plain.value(assignment.value, names) if is_new else state[function.name].get(place, default)
    return {place: value for place, value in found.items() if value != default}


UPDATES = {
    "one place": number[x].becomes(a),
    "a place that is computed": number[friend[x]].becomes(number[x]),
    "everywhere": mark[b].becomes(b == a),
    "in a row": near[x, y].becomes(near[y, x]),
    "in a column": near[y, friend[x]].becomes(TRUE, where=~near[y, y]),
    "everywhere, of two": near[y, Variable("z", SERVER)].becomes(near[Variable("z", SERVER), y]),
    "where": mark[b].becomes(FALSE, where=all_of(b <= a, mark[a])),
    "a choice": friend[y].becomes(if_else(near[x, y], x, friend[friend[y]])),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", UPDATES)
@given(state=states(), server=st.sampled_from(range(2)), value=st.sampled_from(range(3)))
@settings(max_examples=sized(20, 40))
def test_assignments_evaluate_as_defined(name: str, state: State, server: int, value: int) -> None:
    action = Action("Change", "", "", (x, a), (), (UPDATES[name],))
    arguments = {"x": server, "a": value}
    after = EVALUATOR.after(action, state, arguments)
    changed = UPDATES[name].function.name
    assert after[changed] == by_definition(UPDATES[name], action, state, arguments)
    assert {k: v for k, v in after.items() if k != changed} == {k: v for k, v in state.items() if k != changed}


def test_all_assignments_are_carried_out_at_once() -> None:
    swap = Action("Swap", "", "", (x, y), (), (number[x].becomes(number[y]), friend[number_of(y)].becomes(y)))
    state: State = {"number": {(1,): 2}, "friend": {(1,): 1}, "near": {}, "mark": {}}
    after = EVALUATOR.after(swap, state, {"x": 0, "y": 1})
    assert after["number"] == {(0,): 2, (1,): 2}
    assert after["friend"] == {(1,): 1}


def number_of(server: Variable) -> Expression:
    return if_else(number[server] == 0, server, friend[server])  # type: ignore[arg-type]


# Refusals, and the edge of the universe

RAFT_IN_SMALL = FormulaEvaluator(RAFT, cluster(2, terms=1, indexes=1))


def test_the_first_guard_that_is_not_true_is_named() -> None:
    state = RAFT_IN_SMALL.initial()
    timeout = RAFT.action("Timeout")
    request = RAFT.action("ClientRequest")
    assert RAFT_IN_SMALL.false_guard(timeout, state, {"n": 0}) is None
    assert RAFT_IN_SMALL.false_guard(request, state, {"n": 0, "e": Entry(1)}) == "append-as-follower"


def test_a_value_outside_of_the_universe_is_an_error() -> None:
    state = RAFT_IN_SMALL.initial()
    timeout = RAFT.action("Timeout")
    state = RAFT_IN_SMALL.after(timeout, state, {"n": 0})
    with pytest.raises(SpecificationError, match=r"Timeout leaves the universe: reached\[2\] := True"):
        RAFT_IN_SMALL.after(timeout, state, {"n": 0})


def test_states_are_equal_if_all_values_are() -> None:
    state = RAFT_IN_SMALL.initial()
    there = Action("There", "", "", (n,), (), (last_index[n].becomes(1), log[n, 1].becomes(log[n, 0])))
    back = Action("Back", "", "", (n,), (), (last_index[n].becomes(0), current_term[n].becomes(0)))
    away = RAFT_IN_SMALL.after(there, state, {"n": 1})
    assert away != state
    assert RAFT_IN_SMALL.after(back, away, {"n": 1}) == state
