"""Evaluates expressions. Local variables are kept in a dict, which an assignment copies instead of mutating."""

import ast
from collections import ChainMap
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache
from types import FunctionType, GeneratorType, GenericAlias
from typing import Any, Protocol

from raftproof.proving.interpreter.built_ins import as_arguments, as_key, looked_up
from raftproof.proving.interpreter.conversion import lifted
from raftproof.proving.interpreter.loops import assigned_value
from raftproof.proving.interpreter.operators import as_set, compared, computed
from raftproof.proving.interpreter.path import UnsupportedError, path
from raftproof.proving.interpreter.sequences import as_sequence, backwards, item_at, length, sliced, truth
from raftproof.proving.interpreter.source_checks import (
    Function,
    bindings,
    bound_names,
    definition_of,
    global_value,
    inside,
)
from raftproof.proving.interpreter.terms import Term, negation
from raftproof.proving.interpreter.values import (
    ItemRange,
    Items,
    RecordValue,
    Union,
    Value,
    branch,
    kind,
    mapped,
    number,
    parts_of,
    split,
)

Variables = dict[Any, Value]
"""The local variables of a call, by name. Keys in angle brackets, like "<super>", are internal to the interpreter."""

SUPER = "<super>"
HOLDS = "<holds>"


class Callee:
    """The base class of values that capture other values for a later call, such as closures and bound methods."""


@dataclass(eq=False)
class Closure(Callee):
    """A lambda or a nested function, with the variables that it saw when it was made."""

    function: FunctionType
    node: Function
    variables: Variables
    defaults: dict[str, Value]


@dataclass(eq=False)
class Super(Callee):
    """The result of `super()`: the classes in which to look, and the instance."""

    classes: tuple[type, ...]
    instance: Value


class Caller(Protocol):
    """The interface through which expressions make calls. `calls.Interpreter` implements it."""

    def call(self, function: Value, /, *arguments: Value, **keywords: Value) -> Value: ...

    def attribute(self, owner: Value, name: str) -> Value: ...


def is_lazy(value: Value) -> bool:
    """Return whether a value is or contains an iterator or a `Callee`, such as a closure.

    CPython lets such a value read variables later, whereas the interpreter has read them already. The two would
    disagree if a variable changed in between.
    """
    match value:
        case Union():
            return any(is_lazy(case.value) for case in value.cases)
        case RecordValue():
            return any(map(is_lazy, value.fields.values()))
        case Items():
            return value.cls is GeneratorType or any(is_lazy(part.item) for part in value.parts)
    return isinstance(value, Callee)


def eager(value: Value) -> Value:
    if is_lazy(value):
        raise UnsupportedError("a lambda or an iterator that is stored for later")
    return value


@cache
def captured_names(node: ast.AST) -> frozenset[str]:
    """Return the names that occur in the lambdas, nested functions and generator expressions within a node."""
    lazy = inside(node, ast.Lambda, ast.FunctionDef, ast.GeneratorExp)
    return frozenset(name.id for scope in lazy for name in inside(scope, ast.Name))


class ExpressionEvaluator:
    """Evaluates the expressions of one call. `node` is the definition of `function`, or of a closure within it.

    Attributes:
        forks: Whether a condition forks the path; otherwise both sides are merged.
        pinned: Variables that must not be assigned again, because a lazy value reads them.
    """

    def __init__(self, caller: Caller, function: FunctionType, node: Function, forks: bool) -> None:
        self.caller = caller
        self.function = function
        self.node = node
        self.forks = forks
        self.pinned: set[str] = set()

    def load(self, name: str, variables: Variables) -> Value:
        if name in variables:
            return assigned_value(name, variables[name])
        if name in bound_names(definition_of(self.function)) or name == "__class__":
            raise UnsupportedError(f"a variable that may have no value ({name})")
        function: Any = self.function  # mypy does not always know `__builtins__`
        return lifted(global_value(ChainMap(function.__globals__, function.__builtins__), name))

    def bind(self, target: ast.expr, value: Value, variables: Variables) -> Variables:
        """Return the variables after an assignment to a name, or to a tuple of targets."""
        if isinstance(target, ast.Name):
            return {**variables, target.id: value}
        if not isinstance(target, ast.Tuple | ast.List):
            raise UnsupportedError(f"an assignment to `{ast.unparse(target)}`")
        items = Items(parts_of(value))
        path.raises_unless(can_unpack(items, target.elts), "ValueError")
        for inner, item in zip(target.elts, unpacked(items, target.elts), strict=True):
            variables = self.bind(inner.value if isinstance(inner, ast.Starred) else inner, item, variables)
        return variables

    def assign(self, target: ast.expr, value: Value, variables: Variables) -> Variables:
        self.require_unpinned(bound_names(target), variables)
        return self.bind(target, value, variables)

    def require_unpinned(self, names: frozenset[str], variables: Variables) -> None:
        for name in sorted(self.pinned & names & variables.keys()):
            raise UnsupportedError(f"an assignment to a variable that a lambda or a generator reads ({name})")

    def condition(self, test: ast.expr, variables: Variables) -> tuple[Term, Variables]:
        """Evaluate a condition, and return its truth value and the updated variables.

        The variables change if the condition, or one of its `and` or `or` operands, begins with a `:=` assignment.
        """
        if not (isinstance(test, ast.BoolOp) and inside(test, ast.NamedExpr)):
            variables = self._after_walrus(test, variables)
            return self.test(test, variables), variables
        is_or = isinstance(test.op, ast.Or)

        def after(operands: list[ast.expr], before: Variables) -> Variables:
            holds, new = self.condition(operands[0], before)
            new = new | {HOLDS: holds}
            is_decided = len(operands) == 1 or (holds if is_or else negation(holds))
            return branch(is_decided, lambda: new, lambda: after(operands[1:], new))  # type: ignore[no-any-return]

        last = after(test.values, variables)
        return last[HOLDS], last

    def _after_walrus(self, test: ast.expr, variables: Variables) -> Variables:
        match test:
            case ast.NamedExpr(target, node):
                value = eager(self.value(node, variables))
                return {**self.assign(target, value, variables), test: value}
            case ast.Compare(left=start) | ast.BoolOp(values=[start, *_]) | ast.UnaryOp(operand=start):
                return self._after_walrus(start, variables)
        return variables

    def _inner_condition(self, test: ast.expr, variables: Variables) -> tuple[Term, Variables]:
        """Evaluate a condition inside an expression, and return its truth value and the updated variables.

        The interpreter discards any `:=` assignments after the expression. A name that is assigned in this way must
        therefore not be bound anywhere else in the function.
        """
        for assignment in inside(test, ast.NamedExpr):
            if bindings(definition_of(self.function)).count(assignment.target.id) > 1:
                raise UnsupportedError(
                    f"`:=` within an expression, to a name also bound elsewhere ({assignment.target.id})"
                )
        return self.condition(test, variables)

    def test(self, node: ast.expr, variables: Variables) -> Term:
        """Return the truth of an expression."""
        if not isinstance(node, ast.BoolOp):
            return truth(self.value(node, variables))
        return self._tests(isinstance(node.op, ast.Or), node.values, variables)

    def _tests(self, is_or: bool, operands: Sequence[ast.expr], variables: Variables) -> Term:
        if not operands:
            return not is_or
        holds = self.test(operands[0], variables)
        if len(operands) == 1:
            return holds
        is_decided = holds if is_or else negation(holds)
        return branch(is_decided, lambda: is_or, lambda: self._tests(is_or, operands[1:], variables))

    def value(self, node: ast.expr, variables: Variables) -> Value:  # noqa: C901 - one case for each construct
        match node:
            case ast.Name() | ast.NamedExpr() if node in variables:  # see `_after_walrus` and `loops.size_reads`
                return variables[node]
            case ast.Name(name):
                return self.load(name, variables)
            case ast.Attribute(owner, name):
                return self.caller.attribute(self.value(owner, variables), name)
            case ast.Constant(constant):
                return lifted(constant)
            case ast.Call():
                return self._call(node, variables)
            case ast.Compare(left, signs, operands):
                return self._chain(self.value(left, variables), signs, operands, variables)
            case ast.BinOp(left, sign, right):
                return computed(sign, self.value(left, variables), self.value(right, variables))
            case ast.BoolOp(sign, operands):
                return self._junction(isinstance(sign, ast.Or), operands, variables)
            case ast.UnaryOp(ast.Not(), operand):
                return negation(self.test(operand, variables))
            case ast.UnaryOp(ast.USub(), operand):
                return -number(self.value(operand, variables))
            case ast.IfExp():
                return self._conditional(node, variables)
            case ast.Subscript(owner, index):
                return split(
                    self.value(owner, variables), lambda container: self._subscript(container, index, variables)
                )
            case ast.Tuple(items):
                return self._display(items, variables)
            case ast.List(items):
                return Items(self._display(items, variables).parts, list)
            case ast.Set(items):
                return as_set(self._display(items, variables), set)
            case ast.Dict(keys, values):
                return self._table(list(zip(keys, values, strict=True)), variables)
            case ast.GeneratorExp():
                return Items(self._comprehension(node, variables), GeneratorType)
            case ast.ListComp():
                return Items(self._comprehension(node, variables), list)
            case ast.SetComp():
                return as_set(Items(self._comprehension(node, variables)), set)
            case ast.Lambda():
                return self.closure(node, variables)
            case ast.JoinedStr():
                path.raises("formatted text, which is only supported for errors")
        raise UnsupportedError(f"`{ast.unparse(node)}`")

    def closure(self, node: Function, variables: Variables) -> Closure:
        if inside(node, ast.Yield, ast.YieldFrom):
            raise UnsupportedError("a nested generator function")
        parameters = node.args
        positional = [*parameters.posonlyargs, *parameters.args][::-1]
        pairs = [
            *zip(positional, parameters.defaults[::-1], strict=False),
            *zip(parameters.kwonlyargs, parameters.kw_defaults, strict=True),
        ]
        defaults = {parameter.arg: self.value(default, variables) for parameter, default in pairs if default}
        hidden = {SUPER, *bound_names(node)}
        visible = {name: value for name, value in variables.items() if name not in hidden}
        return Closure(self.function, node, visible, defaults)

    def _conditional(self, node: ast.IfExp, variables: Variables) -> Value:
        holds, inner = self._inner_condition(node.test, variables)
        value = branch(holds, lambda: self.value(node.body, inner), lambda: self.value(node.orelse, inner), self.forks)
        return eager(value) if inside(node.test, ast.NamedExpr) else value  # a later iteration may rebind the name

    def _call(self, node: ast.Call, variables: Variables) -> Value:
        function = self.value(node.func, variables)
        if function is super:
            if node.args or node.keywords or ast.unparse(node.func) != "super" or SUPER not in variables:
                raise UnsupportedError("super() with arguments, or within a comprehension or a lambda")
            return replace(variables[SUPER])  # a new object, as in CPython
        arguments, keywords = self.arguments(node, variables)
        return self.caller.call(function, *arguments, **keywords)

    def arguments(self, node: ast.Call, variables: Variables) -> tuple[list[Value], dict[str, Value]]:
        given = as_arguments(self._display(node.args, variables))
        keywords: dict[str, Value] = {}
        for keyword in node.keywords:
            value = self.value(keyword.value, variables)
            new = {keyword.arg: value} if keyword.arg else fields_of_table(value)
            path.raises_unless(keywords.keys().isdisjoint(new), "TypeError")
            keywords |= new
        return given, keywords

    def _subscript(self, owner: Value, index: ast.expr, variables: Variables) -> Value:
        if isinstance(index, ast.Slice):
            if ast.unparse(index) == "::-1":
                return Items(backwards(as_sequence(owner).parts), as_sequence(owner).cls)
            if index.step:
                raise UnsupportedError("a slice with a step")
            start, stop = (bound and self.value(bound, variables) for bound in (index.lower, index.upper))
            items = as_sequence(owner)
            return split(start, lambda low: split(stop, lambda high: sliced(items, bound_of(low), bound_of(high))))
        key = self.value(index, variables)
        if any(owner is cls for cls in (tuple, list, set, frozenset, dict)):
            return GenericAlias(owner, ())  # in an annotation; no operation supports it
        if isinstance(owner, RecordValue) and owner.cls is dict:
            return looked_up(owner, key, lambda: path.raises("KeyError"))
        return item_at(as_sequence(owner), number(key))

    def _display(self, items: Sequence[ast.expr], variables: Variables) -> Items:
        parts = []
        for item in items:
            if isinstance(item, ast.Starred):
                parts += parts_of(self.value(item.value, variables))
            else:
                parts.append(ItemRange(self.value(item, variables)))
        return Items(parts)

    def _table(self, pairs: Sequence[tuple[ast.expr | None, ast.expr]], variables: Variables) -> RecordValue:
        fields: dict[Any, Value] = {}
        for key, item in pairs:
            if key is None:
                fields |= fields_of_table(self.value(item, variables))
                continue
            constant = as_key(self.value(key, variables))
            fields[constant] = self.value(item, variables)
        return RecordValue(dict, fields)

    def _comprehension(
        self, node: ast.GeneratorExp | ast.ListComp | ast.SetComp, variables: Variables
    ) -> list[ItemRange]:
        source = node.generators[0]
        if len(node.generators) > 1 or source.is_async:
            raise UnsupportedError("a comprehension with several `for`")
        outer = {name: value for name, value in variables.items() if name != SUPER}

        def one_item(item: Value) -> tuple[Term, Value]:
            inner = self.bind(source.target, item, outer)
            keep, inner = self._inner_condition(filter_of(source), inner)
            results = [] if keep is False else path.attempt(keep, lambda: eager(self.value(node.elt, inner)))
            return (keep, results[0]) if results else (False, None)

        return mapped(self.value(source.iter, variables), one_item)

    def _junction(self, is_or: bool, operands: Sequence[ast.expr], variables: Variables) -> Value:
        def decided(value: Value) -> Value:
            stops = truth(value) if is_or else negation(truth(value))
            result = is_or if kind(value) is bool else value
            return branch(stops, lambda: result, lambda: self._junction(is_or, operands[1:], variables))

        value = self.value(operands[0], variables)
        return split(value, decided) if len(operands) > 1 else value

    def _chain(
        self, left: Value, signs: Sequence[ast.cmpop], operands: Sequence[ast.expr], variables: Variables
    ) -> Term:
        right = self.value(operands[0], variables)
        holds = compared(signs[0], left, right)
        if len(signs) == 1:
            return holds
        return branch(holds, lambda: self._chain(right, signs[1:], operands[1:], variables), lambda: False)


@cache
def filter_of(source: ast.comprehension) -> ast.expr:
    return ast.BoolOp(ast.And(), source.ifs)


def is_star(target: ast.AST) -> bool:
    return isinstance(target, ast.Starred | ast.MatchStar)


def can_unpack(items: Items, targets: Sequence[ast.AST]) -> Term:
    return length(items) >= len(targets) - 1 if any(map(is_star, targets)) else length(items) == len(targets)


def unpacked(items: Items, targets: Sequence[ast.AST]) -> Iterator[Value]:
    """Yield the item of a sequence that each target of an unpacking assignment or a sequence pattern receives."""
    index = 0
    for position, target in enumerate(targets):
        if is_star(target):
            index = position + 1 - len(targets)  # the other targets count from the end
            yield Items(sliced(items, position, index or None).parts, list)
        else:
            yield item_at(items, index)
            index += 1


def bound_of(value: Value) -> Term | None:
    return None if value is None else number(value)


def fields_of_table(value: Value) -> dict[Any, Value]:
    if not (isinstance(value, RecordValue) and value.cls is dict):
        raise UnsupportedError("** with something other than a dict")
    return value.fields
