"""Evaluate a specification's formulas and actions on finite states.

A state stores only the values that differ from the default, which is the first value of the domain (0, False, server 0,
...). Each state therefore has exactly one representation, and states can be compared with `==`. For speed, each formula
is compiled once into Python closures.
"""

import operator
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import product
from typing import Any, NamedTuple

from raftspec.logic.language import *

Value = Hashable
Values = Mapping[tuple[Value, ...], Value]
State = Mapping[str, Values]
"""A state maps each function's name to those of its values that differ from the default."""

Change = tuple[Function, tuple[Value, ...], Value]
"""One update to a state: a function, its arguments, and its new value for those arguments."""

Bindings = dict[str, Any]

EMPTY: State = {}


class Scope(NamedTuple):
    """The context for evaluating an expression: the states before and after a step, and the variable bindings."""

    state: State
    after: State
    bindings: Bindings


Compiled = Callable[[Scope], Any]

BINARY = {"+": operator.add, "=": operator.eq, "<=": operator.le, "<": operator.lt}


@dataclass(frozen=True)
class Universe:
    """A finite domain for each sort, starting with its default value, and an implementation of each constant."""

    domains: Mapping[Sort, Sequence[Value]]
    constants: Mapping[str, Callable[..., Value]] = field(default_factory=dict)

    def domain(self, sort: Sort) -> Sequence[Value]:
        return (False, True) if sort == BOOLEAN else self.domains[sort]


@dataclass(frozen=True, eq=False)
class FormulaEvaluator:
    """Evaluates a specification's formulas in a universe. Formulas are compiled on first use."""

    specification: Specification
    universe: Universe
    _compiled: dict[Expression, Compiled] = field(default_factory=dict)

    # States

    def initial(self) -> State:
        """Return the initial state, in which every function has its default value everywhere."""
        for function in self.specification.state:
            if function.initially not in (None, self.default(function)):
                raise SpecificationError(f"{function.name} does not begin as {self.default(function)!r}")
        return {function.name: {} for function in self.specification.state}

    def default(self, function: Function) -> Value:
        return self.universe.domain(function.result)[0]

    def false_guard(self, action: Action, state: State, arguments: Mapping[str, Value]) -> str | None:
        """Return the name of the first false guard, or None if the action is enabled."""
        scope = Scope(state, EMPTY, dict(arguments))
        for guard in action.guards:
            if not self.compiled(guard.formula)(scope):
                return guard.name
        return None

    def after(self, action: Action, state: State, arguments: Mapping[str, Value]) -> State:
        """Return the state after an action, without checking its guards."""
        changed = {a.function.name: dict(state[a.function.name]) for a in action.update}
        for function, at, value in self.changes(action, state, arguments):
            if value == self.default(function):
                changed[function.name].pop(at, None)
            else:
                changed[function.name][at] = value
        return {**state, **changed}

    def changes(self, action: Action, state: State, arguments: Mapping[str, Value]) -> Iterator[Change]:
        """Yield the changes that an action makes.

        Raises SpecificationError if a change uses a value outside the universe. The state is read only through `get`,
        and only for the functions that the action's formulas mention.
        """
        for assignment in action.update:
            function = assignment.function
            where = assignment.where
            value = assignment.value
            free = [argument for argument in assignment.arguments if action.is_everywhere(argument)]
            for chosen in product(*(self.universe.domain(variable.sort) for variable in free)):
                bindings = {variable.name: one for variable, one in zip(free, chosen, strict=True)}
                scope = Scope(state, EMPTY, {**arguments, **bindings})
                if self.compiled(where)(scope):
                    at = tuple([self.compiled(argument)(scope) for argument in assignment.arguments])
                    new = self.compiled(value)(scope)
                    self._require_inside(action, function, at, new)
                    yield function, at, new

    def _require_inside(self, action: Action, function: Function, arguments: tuple[Value, ...], value: Value) -> None:
        """Raise SpecificationError for values outside the universe, because quantifiers would not range over them."""
        for sort, one in zip((*function.arguments, function.result), (*arguments, value), strict=True):
            if one not in self.universe.domain(sort):
                where = ", ".join(map(repr, arguments))
                raise SpecificationError(f"{action.name} leaves the universe: {function.name}[{where}] := {value!r}")

    # Formulas

    def value(self, expression: Expression, state: State, after: State = EMPTY, **bindings: Value) -> Any:
        """Return the value of an expression; `after` is needed only for formulas about two states."""
        return self.compiled(expression)(Scope(state, after, dict(bindings)))

    def broken(self, propositions: Iterable[Proposition], state: State, after: State = EMPTY) -> list[str]:
        return [proposition.name for proposition in propositions if not self.value(proposition.formula, state, after)]

    def compiled(self, expression: Expression) -> Compiled:
        if expression not in self._compiled:
            self._compiled[expression] = self._compile(expression)
        return self._compiled[expression]

    def _compile(self, expression: Expression) -> Compiled:
        if isinstance(expression, ForAll):
            return self._for_all(expression)
        operands = tuple(map(self.compiled, operands_of(expression)))
        match expression:
            case Variable(name):
                return lambda scope: scope.bindings[name]
            case Constant(value):
                return lambda scope: value
            case Application(function, is_after=is_after):
                return self._apply(function, operands, is_after)
            case DefinitionCall(definition):
                given = [(p.name, operand) for p, operand in zip(definition.parameters, operands, strict=True)]
                body = self.compiled(definition.body)
                return lambda scope: body(Scope(scope.state, scope.after, {name: of(scope) for name, of in given}))
            case Operator(sign):
                return operation(sign, operands)
        raise TypeError(f"unknown expression {expression!r}")

    def _apply(self, function: Function, operands: tuple[Compiled, ...], is_after: bool) -> Compiled:
        name = function.name
        if function.kind is FunctionKind.CONSTANT:
            constant = self.universe.constants[name]
            return lambda scope: constant(*[of(scope) for of in operands])
        default = self.default(function)
        if is_after:
            return lambda scope: scope.after[name].get(tuple([of(scope) for of in operands]), default)
        return lambda scope: scope.state[name].get(tuple([of(scope) for of in operands]), default)

    def _for_all(self, formula: ForAll) -> Compiled:
        """Nest one loop per variable, and skip the inner loops as soon as a premise is false."""
        premises, conclusion = premises_of(formula.body)
        names = [variable.name for variable in formula.variables]
        domains = [self.universe.domain(variable.sort) for variable in formula.variables]
        stages = [[self.compiled(premise) for premise in stage] for stage in staged(premises, names)]
        concludes = self.compiled(conclusion)

        def holds(scope: Scope, position: int) -> bool:
            if not all(premise(scope) for premise in stages[position]):
                return True
            if position == len(names):
                return bool(concludes(scope))
            for value in domains[position]:
                scope.bindings[names[position]] = value
                if not holds(scope, position + 1):
                    return False
            return True

        return lambda scope: holds(scope._replace(bindings=dict(scope.bindings)), 0)


def operation(sign: Sign, operands: Sequence[Compiled]) -> Compiled:
    """Return the compiled form of an operator and its operands. Logical operators short-circuit, as in Python."""
    match sign, operands:
        case "if", (condition, then, otherwise):
            return lambda scope: (then if condition(scope) else otherwise)(scope)
        case "and", _:
            return lambda scope: all(operand(scope) for operand in operands)
        case "or", _:
            return lambda scope: any(operand(scope) for operand in operands)
        case "not", (operand,):
            return lambda scope: not operand(scope)
        case "implies", (premise, conclusion):
            return lambda scope: not premise(scope) or conclusion(scope)
    left, right = operands
    compute = BINARY[sign]
    return lambda scope: compute(left(scope), right(scope))


def premises_of(body: Expression) -> tuple[tuple[Expression, ...], Expression]:
    """Split a formula into its premises and its conclusion."""
    match body:
        case Operator("implies", (Operator("and", premises), conclusion)):
            return premises, conclusion
        case Operator("implies", (premise, conclusion)):
            return (premise,), conclusion
    return (), body


def staged(premises: Sequence[Expression], names: Sequence[str]) -> list[list[Expression]]:
    """Group premises by the number of leading variables that must be bound to evaluate them."""
    stages: list[list[Expression]] = [[] for _ in range(len(names) + 1)]
    for premise in premises:
        used = free_variables(premise)
        needed = max((count for count, name in enumerate(names, 1) if name in used), default=0)
        stages[needed].append(premise)
    return stages
