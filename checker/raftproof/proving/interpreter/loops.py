"""Models the variables of a loop over any number of items, without a hand-written invariant.

The body is executed once, for an arbitrary iteration. In that iteration, a variable that the loop assigns is
UNASSIGNED at first, and reading it then is unsupported. A variable that the loop only extends starts empty. So no
iteration depends on an earlier one, and the result of all iterations can be stated directly: the last assigned value,
or all additions together. The one exception is a number that is computed from its own last value: see `RunningNumber`.

Changing a list or a set in place is modelled as an assignment. That is sound only if the object has no alias; see
`is_unshared`.
"""

import ast
from collections.abc import Iterable
from dataclasses import replace
from functools import cache
from typing import Any, NamedTuple

from raftproof.proving.interpreter.conversion import natural
from raftproof.proving.interpreter.operators import computed
from raftproof.proving.interpreter.path import Choice, UnsupportedError, for_all, path
from raftproof.proving.interpreter.sequences import backwards, exists, first, total
from raftproof.proving.interpreter.source_checks import NAMING_NODES, Function, binds, bound_names, inside
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, substitute
from raftproof.proving.interpreter.values import (
    ASCENDING,
    UNASSIGNED,
    UNORDERED,
    ItemRange,
    Items,
    RecordValue,
    Set,
    Union,
    Value,
    cases,
    kind,
    kind_name,
    ranged,
    set_of,
    split,
)

MUTATORS = {"append": list, "extend": list, "add": set, "update": set}
"""The supported methods that mutate an object, each with the class that it belongs to."""

COUNTING_STEPS = {(ast.Lt, ast.Add): 1, (ast.LtE, ast.Add): 1, (ast.Gt, ast.Sub): -1, (ast.GtE, ast.Sub): -1}


def extended_variable(statement: ast.AST) -> ast.Name | None:
    """Return the variable that a statement extends with `+=`, `|=` or one of MUTATORS, or None if there is none."""
    match statement:
        case ast.AugAssign(target=ast.Name() as variable, op=ast.Add() | ast.BitOr()):
            return variable
        case ast.Expr(ast.Call(ast.Attribute(ast.Name() as variable, method))) if method in MUTATORS:
            return variable
    return None


def changed_variable(statement: ast.AST) -> ast.Name | None:
    """Return the variable whose object a statement may change in place."""
    match statement:
        case ast.Assign([ast.Subscript(ast.Name() as variable)]) | ast.AugAssign(ast.Name() as variable):
            return variable
    return extended_variable(statement)


def uses(node: ast.AST, name: str) -> list[ast.Name]:
    return [use for use in inside(node, ast.Name) if use.id == name]


def measured_names(conditions: Iterable[ast.If]) -> list[ast.Name]:
    """Return the places in `if` conditions where a variable is used only for its truth value or its length."""
    tested = [condition.test for condition in conditions]
    for test in tested:  # grows meanwhile
        match test:
            case ast.BoolOp(values=operands):
                tested += operands
            case ast.UnaryOp(ast.Not(), operand):
                tested.append(operand)
            case ast.Compare(ast.Call(ast.Name("len"), [measured], [])):
                tested.append(measured)
    return [test for test in tested if isinstance(test, ast.Name)]


@cache
def size_reads(loop: ast.For) -> list[ast.Name]:
    """Return the places where a loop tests the size of a list that it appends to.

    Tests inside nested loops are excluded, so each returned test runs at most once per iteration.
    """
    repeated = [
        test for inner in inside(loop, ast.For, ast.While) if inner is not loop for test in inside(inner, ast.If)
    ]
    conditions = [test for statement in loop.body for test in inside(statement, ast.If) if test not in repeated]
    methods = [ast.unparse(attribute) for attribute in inside(loop, ast.Attribute)]
    return [use for use in measured_names(conditions) if f"{use.id}.append" in methods]


def any_sizes(loop: ast.For, collected: list[str]) -> ItemRange:
    """Return placeholder lists for the `collected` variables, for use wherever a loop reads their size.

    In every iteration, each size test gets its own list of arbitrary length, which it measures instead of the real
    list.
    """

    def lists(_: Term) -> RecordValue:
        reads = [use for use in size_reads(loop) if use.id in collected]
        return RecordValue(dict, {use: Items([ranged(0, natural("length"), lambda _: None)], list) for use in reads})

    return ranged(0, 0, lists)


@cache
def accumulators(loop: ast.For) -> list[str]:
    """Return the variables that a loop only extends, and never reads except in `size_reads`."""
    extended = list(filter(None, map(extended_variable, inside(loop, ast.stmt))))
    captured = {node.name for node in inside(loop, *NAMING_NODES)}
    names = dict.fromkeys(variable.id for variable in extended)
    return [
        name for name in names if name not in captured and {*extended, *size_reads(loop)}.issuperset(uses(loop, name))
    ]


@cache
def is_unshared(function: Function, name: str) -> bool:
    """Return whether the list or set in the variable `name` has no alias while the function mutates it.

    The function must create the object itself. Until the last mutation, the function may only mutate the object, test
    its size, or use it in a `return` statement.
    """
    changes = [
        statement for statement in inside(function, ast.stmt) if changed_variable(statement) in uses(function, name)
    ]
    loops = [loop for loop in inside(function, ast.For, ast.While) if set(changes) & set(inside(loop, ast.stmt))]
    last_line = max((statement.end_lineno or 0 for statement in (*changes, *loops)), default=0)
    created: list[ast.expr] = []
    for assignment in inside(function, ast.Assign, ast.AnnAssign):
        targets = assignment.targets if isinstance(assignment, ast.Assign) else [assignment.target]
        if len(targets) == 1 and is_new_object(assignment.value):
            created += targets
    returned = [use for statement in inside(function, ast.Return) for use in uses(statement, name)]
    nested = [use for inner in inside(function, ast.FunctionDef) if inner is not function for use in uses(inner, name)]
    allowed = {*created, *returned, *map(changed_variable, changes), *measured_names(inside(function, ast.If))} - set(
        nested
    )
    others = [use for use in uses(function, name) if use not in allowed]
    is_bound_otherwise = name in [parameter.arg for parameter in inside(function, ast.arg)] + [
        pattern.name for pattern in inside(function, ast.MatchAs)
    ]
    is_created = any(use in created for use in uses(function, name))
    return is_created and not is_bound_otherwise and all(use.lineno > last_line for use in others)


def is_new_object(node: ast.AST | None) -> bool:
    match node:
        case ast.List() | ast.ListComp() | ast.Set() | ast.SetComp() | ast.Call(ast.Name("list" | "set")):
            return True
    return False


def emptied(value: Value) -> Value:
    """Return the value with which an accumulator starts an iteration."""
    if isinstance(value, Items) and value.cls in (tuple, list):
        return Items([], value.cls)
    if isinstance(value, Set):
        return set_of(lambda _: False, value.cls)
    if kind(value) is not int:
        raise UnsupportedError(f"a loop that adds to {kind_name(value)}")
    return 0


def accumulated(start: Value, iterations: ItemRange) -> Value:
    """Return an accumulator's value after a loop, given its `start` value and what the `iterations` have added."""
    added = iterations.item
    if kind(added) != kind(start):
        raise UnsupportedError("a loop that changes the type of a variable")
    if isinstance(start, Set):
        members = set_of(lambda member: exists(Items([iterations]), lambda additions: additions.has(member)))
        return computed(ast.BitOr(), start, members)
    if not isinstance(start, Items):
        return start + total(iterations)
    if len(added.parts) > 1 or not all(part.is_single for part in added.parts):
        raise UnsupportedError("a loop that appends several items in one iteration")
    parts = [replace(iterations, item=part.item, keep=all_of(iterations.keep, part.keep)) for part in added.parts]
    return Items(start.parts + list(map(without_needless_filter, parts)), start.cls)


def without_needless_filter(part: ItemRange) -> ItemRange:
    """Return `part` without its filter if the filter provably keeps all items.

    The filter is removed only if `low <= high` is also known, which `ItemRange` does not always guarantee.
    """
    if part.low is None:
        return part
    whole = replace(part, keep=True)
    keeps_all = for_all(lambda x: implies(whole.has(x), part.has(x)))
    return whole if path.knows(all_of(part.low <= part.high, keeps_all)) else part


def last_assigned(start: Value, iterations: ItemRange) -> Value:
    """Return the value from the last of the `iterations` that assigns a variable, or `start` if none assigns it."""
    if iterations.order == UNORDERED:
        raise UnsupportedError("a result that depends on the order of a set")
    assigned = [case for case in cases(iterations.item) if case.value is not UNASSIGNED]
    if not assigned:
        return start
    item = Union(assigned) if len(assigned) > 1 else assigned[0].value
    keep = all_of(iterations.keep, any_of(*(case.condition for case in assigned)))
    return first(backwards([replace(iterations, item=item, keep=keep)]), lambda: start)


def running_names(loop: ast.For, variables: dict[Any, Value]) -> list[str]:
    """Return the integer variables, other than accumulators, that a loop computes from their own previous value."""
    names = [name.id for assignment in inside(loop, ast.AugAssign) for name in inside(assignment.target, ast.Name)]
    for assignment in inside(loop, ast.Assign):
        names += [
            name.id for name in assignment.targets if isinstance(name, ast.Name) and uses(assignment.value, name.id)
        ]
    excluded = {*accumulators(loop), *bound_names(loop.target)}
    return [name for name in dict.fromkeys(names) if name not in excluded and kind(variables.get(name)) is int]


class RunningNumber:
    """An integer that each iteration computes from its previous value. Proofs treat all these values as arbitrary."""

    def __init__(self, part: ItemRange, start: Term) -> None:
        if not Items([part]).is_dense:
            raise UnsupportedError("a counter or running total in a loop over a set or a filtered sequence")
        self._start = start
        self._step = part.order
        self._first = part.low if part.order == ASCENDING else part.high - 1
        self._end = part.high if part.order == ASCENDING else part.low - 1
        with path.bound() as self._x:
            self._value = path.unknown("running")

    def before_iteration(self, x: Term) -> Term:
        return substitute(self._value, self._x, x)

    def after_iterations(self, iterations: ItemRange, stop: Choice) -> Term:
        """Return the number's value after the loop. `iterations` contains the value that each iteration computes.

        If the loop ends early in the iteration `stop`, the result is the value at the start of that iteration.
        """
        if kind(iterations.item) is not int:
            raise UnsupportedError("a loop that changes the type of a variable")
        follows = for_all(
            lambda x: implies(iterations.has(x), self.before_iteration(x + self._step) == iterations.at(x))
        )
        path.describe_for_examples(all_of(self.before_iteration(self._first) == self._start, follows))
        return self.before_iteration(if_else(stop.is_found, stop.value, self._end))


def assigned_value(name: str, value: Value) -> Value:
    """Return `value` as the result of reading the variable `name`. Reading an UNASSIGNED variable is unsupported."""

    def checked(alternative: Value) -> Value:
        if alternative is UNASSIGNED:
            raise UnsupportedError(f"a variable that may have no value, or a value from an earlier iteration ({name})")
        return alternative

    return split(value, checked) if any(case.value is UNASSIGNED for case in cases(value)) else value


@cache
def assigned_names(loop: ast.For) -> frozenset[str]:
    """Return the variables that a loop assigns or changes, without those of its comprehensions and lambdas."""
    changed = {variable.id for variable in filter(None, map(changed_variable, inside(loop, ast.stmt)))}
    local = [name for clause in inside(loop, ast.comprehension) for name in inside(clause.target, ast.Name)]
    stored = {use.id for use in inside(loop, ast.Name) if isinstance(use.ctx, ast.Store) and use not in local}
    named = {node.name for node in inside(loop, *NAMING_NODES) if node.name}
    return frozenset(changed | stored | named)


@cache
def names_read_outside(function: Function, loop: ast.For) -> frozenset[str]:
    """Return the variables that a function reads outside the body of `loop`. Their values must survive the loop."""
    within = {name for statement in loop.body for name in inside(statement, ast.Name)}
    own = {
        name
        for comprehension in inside(function, ast.GeneratorExp, ast.ListComp, ast.SetComp)
        for name in comprehension_variables(comprehension)
    }
    names = [use for use in inside(function, ast.Name) if use not in within and use not in own]
    extended = {assignment.target for assignment in inside(function, ast.AugAssign)}
    return frozenset(use.id for use in names if isinstance(use.ctx, ast.Load) or use in extended)


def comprehension_variables(node: ast.GeneratorExp | ast.ListComp | ast.SetComp) -> list[ast.Name]:
    targets = {name.id for name in inside(node.generators[0].target, ast.Name)}
    return [name for name in inside(node, ast.Name) if name.id in targets]


class Counting(NamedTuple):
    """The loop `while counter < end and test: body; counter += 1`, rewritten as a `for` loop that starts with the test.

    `step` is 1, or -1 for a loop that counts down with > and -=. `reaches_end` is true for <= and >=.
    """

    loop: ast.For
    counter: str
    end: ast.expr
    step: int
    reaches_end: bool


@cache
def counting(loop: ast.While) -> Counting:
    """Rewrite a counting `while` loop as a `for` loop. Raises UnsupportedError for other loops, which may never end."""
    is_conjunction = isinstance(loop.test, ast.BoolOp) and isinstance(loop.test.op, ast.And)
    bound, *tests = loop.test.values if is_conjunction else [loop.test]  # type: ignore[attr-defined]
    *body, last = loop.body
    match bound, last:
        case ast.Compare(ast.Name(counter), [sign], [end]), ast.AugAssign(ast.Name(name) as target, direction, amount):
            step = COUNTING_STEPS.get((type(sign), type(direction)))
            exits = [ast.If(test, [], [ast.Break(lineno=loop.lineno)], lineno=loop.lineno) for test in tests]
            for_loop = ast.For(target, end, [*exits, *body], [], lineno=loop.lineno)
            is_end_fixed = assigned_names(for_loop).isdisjoint(use.id for use in inside(end, ast.Name))
            is_regular = not inside(loop, ast.Continue) and not binds([*tests, *body], counter)
            if (
                step
                and name == counter
                and ast.unparse(amount) == "1"
                and is_end_fixed
                and is_regular
                and not loop.orelse
            ):
                return Counting(for_loop, counter, end, step, isinstance(sign, ast.LtE | ast.GtE))
    raise UnsupportedError("a `while` loop that does not count up or down to a fixed end")
