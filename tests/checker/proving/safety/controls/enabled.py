"""Finds the enabled steps of an action by solving its guards, without trying all arguments.

A guard that requires a relation, such as that a message was sent, yields the tuples in that relation. A guard that
equates a parameter with an expression yields that value. All values are tried only for the remaining parameters. Each
guard is checked as soon as its parameters are bound.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from raftproof.proving.safety.executions import ActionStep
from raftspec.logic import (
    BOOLEAN,
    Action,
    Application,
    Expression,
    FunctionKind,
    Operator,
    Variable,
    free_variables,
)
from raftspec.logic.evaluator import EMPTY, Bindings, Compiled, FormulaEvaluator, Scope, State, Value

Stage = Callable[[State, Bindings], Iterator[Bindings]]
"""Extends partial parameter bindings in every possible way."""


@dataclass(frozen=True, eq=False)
class Enabled:
    """Finds the enabled steps in a state.

    Unsent messages are interchangeable, so only the first one is offered for sending.
    """

    evaluator: FormulaEvaluator
    _plans: dict[str, tuple[Stage, ...]] = field(default_factory=dict)

    def steps(self, action: Action, state: State) -> Iterator[ActionStep]:
        """Yield the enabled steps of an action."""
        if action.name not in self._plans:
            self._plans[action.name] = tuple(Planning(self.evaluator, action).stages())
        domains = {p.name: self.evaluator.universe.domain(p.sort) for p in action.parameters}
        for bindings in extended(self._plans[action.name], state, {}):
            if all(bindings[name] in domain for name, domain in domains.items()):
                yield ActionStep(action.name, {name: bindings[name] for name in domains})


def extended(stages: Sequence[Stage], state: State, bindings: Bindings) -> Iterator[Bindings]:
    """Yield the parameter bindings that result from all stages in order."""
    if not stages:
        yield bindings
        return
    for more in stages[0](state, bindings):
        yield from extended(stages[1:], state, more)


class Planning:
    """Orders the guards of an action into stages."""

    def __init__(self, evaluator: FormulaEvaluator, action: Action) -> None:
        self.evaluator = evaluator
        self.unknown = list(action.parameters)
        self.conjuncts = [part for guard in action.preconditions for part in conjuncts_of(guard)]

    def stages(self) -> Iterator[Stage]:
        """Yield the stages. Each removes the guards and parameters that it handles."""
        while self.unknown or self.conjuncts:
            yield self.test() or self.equation() or self.relation() or self.unsent() or self.domain()

    def is_unknown(self, expression: Expression) -> bool:
        """Return whether an expression is an unbound parameter."""
        return isinstance(expression, Variable) and expression.name in self.unknown_names()

    def unknown_names(self) -> set[str]:
        """Return the names of the unbound parameters."""
        return {variable.name for variable in self.unknown}

    def is_known(self, expression: Expression) -> bool:
        """Return whether an expression can be evaluated: it has no unbound parameter."""
        return not free_variables(expression).keys() & self.unknown_names()

    def settle(self, names: set[str]) -> None:
        """Mark parameters as bound."""
        self.unknown = [variable for variable in self.unknown if variable.name not in names]

    def test(self) -> Stage | None:
        """Return a stage that checks a guard with bound parameters only."""
        for conjunct in self.conjuncts:
            if self.is_known(conjunct):
                self.conjuncts = [other for other in self.conjuncts if other is not conjunct]
                return checked(self.evaluator.compiled(conjunct))
        return None

    def equation(self) -> Stage | None:
        """Return a stage that binds a parameter to the value that a guard equates it with."""
        for conjunct in self.conjuncts:
            if not isinstance(conjunct, Operator) or conjunct.sign != "=":
                continue
            for variable, other in (conjunct.operands, conjunct.operands[::-1]):
                if isinstance(variable, Variable) and self.is_unknown(variable) and self.is_known(other):
                    self.settle({variable.name})
                    return equated(variable, self.evaluator, self.evaluator.compiled(other))
        return None

    def relation(self) -> Stage | None:
        """Return a stage that binds parameters to the tuples of a required relation."""
        for conjunct in self.conjuncts:
            if not isinstance(conjunct, Application) or conjunct.function.kind is FunctionKind.CONSTANT:
                continue
            new = [operand for operand in conjunct.operands if self.is_unknown(operand)]
            if new and all(self.is_unknown(operand) or self.is_known(operand) for operand in conjunct.operands):
                names = {operand.name for operand in new if isinstance(operand, Variable)}
                self.settle(names)
                return joined(conjunct, names, self.evaluator)
        return None

    def unsent(self) -> Stage | None:
        """Return a stage that binds a parameter to the first unsent message."""
        for conjunct in self.conjuncts:
            relation = conjunct.operands[0] if isinstance(conjunct, Operator) and conjunct.sign == "not" else None
            if not isinstance(relation, Application) or relation.function.kind is not FunctionKind.MESSAGE:
                continue
            variable = relation.operands[0]
            if len(relation.operands) == 1 and isinstance(variable, Variable) and self.is_unknown(variable):
                self.settle({variable.name})
                domain = self.evaluator.universe.domain(variable.sort)
                return first_without(relation.function.name, variable.name, domain)
        return None

    def domain(self) -> Stage:
        """Return a stage that tries all values of the next parameter."""
        variable = self.unknown[0]
        self.settle({variable.name})
        domain = self.evaluator.universe.domain(variable.sort)
        return lambda state, bindings: ({**bindings, variable.name: value} for value in domain)


def conjuncts_of(formula: Expression) -> Iterator[Expression]:
    """Yield the operands of a conjunction, with nested ones flattened."""
    if isinstance(formula, Operator) and formula.sign == "and":
        for operand in formula.operands:
            yield from conjuncts_of(operand)
    else:
        yield formula


def checked(condition: Compiled) -> Stage:
    """Return a stage that filters bindings by a condition."""
    return lambda state, bindings: iter((bindings,) if condition(Scope(state, EMPTY, bindings)) else ())


def equated(variable: Variable, evaluator: FormulaEvaluator, value_of: Compiled) -> Stage:
    """Return a stage that binds a parameter to the value of an expression, if in its domain."""
    name = variable.name
    domain = evaluator.universe.domain(variable.sort)

    def stage(state: State, bindings: Bindings) -> Iterator[Bindings]:
        value = value_of(Scope(state, EMPTY, bindings))
        if value in domain:
            yield {**bindings, name: value}

    return stage


def joined(relation: Application, names: set[str], evaluator: FormulaEvaluator) -> Stage:
    """Return a stage that binds parameters to the tuples in a relation."""
    function = relation.function
    if function.result != BOOLEAN:
        raise AssertionError(f"{function.name} is no relation")
    operands = [
        (operand.name, None)
        if isinstance(operand, Variable) and operand.name in names
        else ("", evaluator.compiled(operand))
        for operand in relation.operands
    ]

    def stage(state: State, bindings: Bindings) -> Iterator[Bindings]:
        wanted = [(name, None if of is None else of(Scope(state, EMPTY, bindings))) for name, of in operands]
        for arguments in state[function.name]:
            more = matched(wanted, arguments, bindings)
            if more is not None:
                yield more

    return stage


def matched(
    wanted: Sequence[tuple[str, Value | None]], arguments: Sequence[Value], bindings: Bindings
) -> Bindings | None:
    """Extend the bindings so that a tuple matches; None if it cannot match."""
    more = dict(bindings)
    for (name, value), argument in zip(wanted, arguments, strict=True):
        if more.setdefault(name, argument) != argument if name else value != argument:
            return None
    return more


def first_without(relation: str, name: str, domain: Sequence[Value]) -> Stage:
    """Return a stage that binds a parameter to the first value not in a relation."""

    def stage(state: State, bindings: Bindings) -> Iterator[Bindings]:
        for value in domain:
            if (value,) not in state[relation]:
                yield {**bindings, name: value}
                return

    return stage
