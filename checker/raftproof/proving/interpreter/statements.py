"""Executes statements in continuation-passing style, so that `return` and `break` need no flag.

Each statement passes the new variables to its continuation. A `raise` becomes the goal that its line is unreachable.
"""

import ast
import inspect
from collections.abc import Callable, Sequence
from dataclasses import replace
from types import GeneratorType
from typing import NamedTuple

from raftproof.proving.interpreter import loops
from raftproof.proving.interpreter.built_ins import is_instance, range_of
from raftproof.proving.interpreter.expressions import (
    ExpressionEvaluator,
    Variables,
    can_unpack,
    captured_names,
    eager,
    is_lazy,
    unpacked,
)
from raftproof.proving.interpreter.operators import as_set, computed, equal, identical, integer
from raftproof.proving.interpreter.path import Choice, SourceLine, UnsupportedError, path
from raftproof.proving.interpreter.sequences import before, first_position, greater, lesser, with_item
from raftproof.proving.interpreter.source_checks import bound_names, definition_of, inside
from raftproof.proving.interpreter.terms import Term, all_of, any_of
from raftproof.proving.interpreter.values import (
    UNASSIGNED,
    ItemRange,
    Items,
    Value,
    branch,
    cases,
    explicit,
    kind,
    mapped,
    number,
    parts_of,
)

YIELDED = "<yielded>"
EXITS = "<exits>"

Continuation = Callable[[Variables], Value]


class Next(NamedTuple):
    """The continuations of a statement: after its end, and after `return`, `break` and `continue`."""

    at_end: Continuation
    at_return: Callable[[ast.expr | None, Variables], Value]
    at_break: Continuation
    at_continue: Continuation


def unchanged(variables: Variables) -> Variables:
    return variables


class Frame(ExpressionEvaluator):
    """Executes the body of one call."""

    def run(self, variables: Variables) -> Value:
        """Return the result of the call."""
        if isinstance(self.node, ast.Lambda):
            return self.value(self.node.body, variables)
        if not (inspect.isgeneratorfunction(self.function) and self.node is definition_of(self.function)):
            return self.body(variables, lambda value, _: value)
        yielded = self.body({**variables, YIELDED: Items([])}, lambda _, last: last[YIELDED])
        return Items(yielded.parts, GeneratorType)

    def body(self, variables: Variables, result: Callable[[Value, Variables], Value]) -> Value:
        """Execute the function's body, and return `result(returned value, final variables)`."""

        def at_return(node: ast.expr | None, last: Variables) -> Value:
            return result(node and self.value(node, last), last)

        assert isinstance(self.node, ast.FunctionDef)
        return self.block(
            self.node.body, variables, Next(lambda last: result(None, last), at_return, unchanged, unchanged)
        )

    def block(self, statements: Sequence[ast.stmt], variables: Variables, then: Next) -> Value:
        for position, node in enumerate(statements):
            self.arrive_at(node)
            if inside(node, ast.Return, ast.Break, ast.Continue):
                rest = statements[position + 1 :]
                return self.statement(node, variables, then._replace(at_end=lambda new: self.block(rest, new, then)))  # noqa: B023
            variables = self.statement(node, variables, then._replace(at_end=unchanged))
        return then.at_end(variables)

    def arrive_at(self, node: ast.stmt) -> None:
        code = self.function.__code__
        path.arrive_at(SourceLine(code.co_filename, node.lineno, code.co_qualname))

    def statement(self, node: ast.stmt, variables: Variables, then: Next) -> Value:
        match node:
            case ast.Return(value):
                return then.at_return(value, variables)
            case ast.Break():
                return then.at_break(variables)
            case ast.Continue():
                return then.at_continue(variables)
            case ast.Raise(error):
                path.raises(ast.unparse(getattr(error, "func", error or node)))
            case ast.If(test, body, otherwise):
                holds, variables = self.condition(test, variables)
                return branch(
                    holds,
                    lambda: self.block(body, variables, then),
                    lambda: self.block(otherwise, variables, then),
                    self.forks,
                )
            case ast.Match(subject, options):
                return self.match(self.stored(subject, variables), options, variables, then)
            case ast.For():
                parts = parts_of(self.stored(node.iter, variables))
                return self.loop(node, parts, variables, then, lambda new: self.block(node.orelse, new, then))
            case ast.While():
                return self.count(loops.counting(node), variables, then)
        return then.at_end(self.simple_statement(node, variables))

    def simple_statement(self, node: ast.stmt, variables: Variables) -> Variables:  # noqa: C901 - one case for each
        match node:
            case ast.Pass() | ast.Expr(ast.Constant()) | ast.AnnAssign(ast.Name(), value=None):
                return variables
            case ast.Assign([ast.Subscript(ast.Name(name), index)], value) if not isinstance(index, ast.Slice):
                item = eager(self.value(value, variables))
                old = self.changed(node, name, list, variables)
                return {**variables, name: with_item(old, number(self.value(index, variables)), item)}
            case ast.Assign([target], value) | ast.AnnAssign(ast.Name() as target, value=ast.expr() as value):
                return self.assign(target, self.stored(value, variables), variables)
            case ast.AugAssign(ast.Name(name) as target, sign, value):
                old = self.load(name, variables)
                if any(getattr(case.value, "cls", None) in (list, set, dict) for case in cases(old)):
                    self.require_unshared(name)
                return self.assign(target, computed(sign, old, eager(self.value(value, variables))), variables)
            case ast.Expr(ast.Call(ast.Attribute(ast.Name(name), method), [value], [])) if method in loops.MUTATORS:
                argument = self.value(value, variables)
                if method in ("extend", "update") and is_used_up_at_once(value, name):
                    argument = Items(parts_of(argument))
                return self.mutate(node, name, method, eager(argument), variables)
            case ast.Expr(ast.Yield(value)):
                new = [ItemRange(eager(value and self.value(value, variables)))]
                return {**variables, YIELDED: Items(variables[YIELDED].parts + new)}
            case ast.Expr(ast.YieldFrom(value)):
                new = eager(Items(parts_of(self.value(value, variables)))).parts
                return {**variables, YIELDED: Items(variables[YIELDED].parts + new)}
            case ast.Expr(value):
                self.value(value, variables)
                return variables
            case ast.Assert(test):
                path.raises_unless(self.test(test, variables), "AssertionError")
                return variables
            case ast.FunctionDef(name, decorator_list=[]):
                for annotation in filter(
                    None, [node.returns, *(parameter.annotation for parameter in inside(node.args, ast.arg))]
                ):
                    self.value(annotation, variables)  # CPython evaluates annotations, which may raise
                self.pinned |= captured_names(node)
                return self.assign(ast.Name(name, ast.Store()), self.closure(node, variables), variables)
        raise UnsupportedError(f"`{ast.unparse(node).splitlines()[0]}`")

    # Assignments

    def stored(self, node: ast.expr, variables: Variables) -> Value:
        """Evaluate an expression whose value will be stored for later use.

        A lazy value, such as a generator, reads its variables later, so those variables must not be assigned again.
        """
        value = self.value(node, variables)
        if captured_names(node) and is_lazy(value):
            self.pinned |= captured_names(node)
        return value

    def mutate(self, node: ast.stmt, name: str, method: str, argument: Value, variables: Variables) -> Variables:
        old = self.changed(node, name, loops.MUTATORS[method], variables)
        new = explicit([argument]) if method in ("append", "add") else argument
        if kind(old) is set:
            return {**variables, name: computed(ast.BitOr(), old, as_set(new))}
        return {**variables, name: Items(old.parts + parts_of(new), list)}

    def changed(self, node: ast.stmt, name: str, cls: type, variables: Variables) -> Value:
        """Return the list or set that a statement mutates, after checking its class and that it has no alias."""
        old = self.load(name, variables)
        if kind(old) is not cls:
            raise UnsupportedError(f"`{ast.unparse(node)}`")
        self.require_unshared(name)
        return old

    def require_unshared(self, name: str) -> None:
        has_built_ins = all(self.load(built_in.__name__, {}) is built_in for built_in in (list, set, len))
        if not (has_built_ins and loops.is_unshared(self.node, name)):
            raise UnsupportedError(f"a change of an object that may have an alias ({name})")

    # Patterns

    def match(self, subject: Value, options: Sequence[ast.match_case], variables: Variables, then: Next) -> Value:
        if not options:
            return then.at_end(variables)
        option = options[0]
        captures: Variables = {}
        fits = self.fits(option.pattern, subject, variables, captures)

        def with_captures() -> Value:
            self.require_unpinned(frozenset(captures), variables)
            inner = variables | captures
            holds, inner = self.condition(option.guard, inner) if option.guard else (True, inner)
            return branch(
                holds,
                lambda: self.block(option.body, inner, then),
                lambda: self.match(subject, options[1:], inner, then),
                self.forks,
            )

        return branch(fits, with_captures, lambda: self.match(subject, options[1:], variables, then), self.forks)

    def fits(self, pattern: ast.pattern, subject: Value, variables: Variables, captures: Variables) -> Term:
        """Return whether a value matches a pattern, and add the names that it then binds to `captures`."""
        match pattern:
            case ast.MatchOr(patterns) if not bound_names(pattern):
                return any_of(*(self.fits(option, subject, variables, captures) for option in patterns))
            case ast.MatchAs(inner, name):
                captures |= {name: subject} if name else {}
                return self.fits(inner, subject, variables, captures) if inner else True
            case ast.MatchSingleton(constant):
                return identical(subject, constant)
            case ast.MatchValue(node):
                return equal(subject, self.value(node, variables))
            case ast.MatchStar(name):
                captures |= {name: subject} if name else {}
                return True
            case ast.MatchSequence(patterns) if kind(subject) in (tuple, list):

                def has_items() -> Term:
                    pairs = zip(patterns, unpacked(subject, patterns), strict=True)
                    return all_of(*(self.fits(*pair, variables, captures) for pair in pairs))

                return branch(can_unpack(subject, patterns), has_items, lambda: False)
            case ast.MatchClass():
                return self.fits_class(pattern, subject, variables, captures)
        raise UnsupportedError(f"the pattern `{ast.unparse(pattern)}`")

    def fits_class(self, pattern: ast.MatchClass, subject: Value, variables: Variables, captures: Variables) -> Term:
        cls = self.value(pattern.cls, variables)
        path.raises_unless(isinstance(cls, type), "TypeError")
        names = [*getattr(cls, "__match_args__", ())[: len(pattern.patterns)], *pattern.kwd_attrs]
        patterns = [*pattern.patterns, *pattern.kwd_patterns]
        if len(set(names)) != len(patterns) or type(getattr(cls, "__match_args__", ())) is not tuple:
            raise UnsupportedError(f"the pattern `{ast.unparse(pattern)}`")

        def has_fields() -> Term:
            fields = [self.caller.attribute(subject, name) for name in names]
            return all_of(*(self.fits(*pair, variables, captures) for pair in zip(patterns, fields, strict=True)))

        return branch(is_instance(subject, cls), has_fields, lambda: False)

    # Loops

    def count(self, counting: loops.Counting, variables: Variables, then: Next) -> Value:
        self.value(counting.end, variables)  # evaluated twice, to refuse an end that consumes an iterator
        start = integer(self.load(counting.counter, variables))
        stop = number(self.value(counting.end, variables)) + counting.step * counting.reaches_end
        last = greater(start, stop) if counting.step > 0 else lesser(start, stop)
        parts = range_of(start, stop, counting.step).parts
        return self.loop(counting.loop, parts, variables, then, lambda new: then.at_end(new | {counting.counter: last}))

    def loop(
        self, node: ast.For, parts: list[ItemRange], variables: Variables, then: Next, finish: Continuation
    ) -> Value:
        """Execute a loop over the items of `parts`, and then call `finish`, unless an iteration breaks or returns."""
        if not parts:
            return finish(variables)
        part = parts[0]
        # Drop the arbitrary sizes that `any_iterations` has chosen earlier for this loop.
        variables = {key: value for key, value in variables.items() if key not in loops.size_reads(node)}

        def rest(new: Variables) -> Value:
            return self.loop(node, parts[1:], new, then, finish)

        if not part.is_single:
            return self.any_iterations(node, part, variables, then, rest)
        if inside(node, ast.Return, ast.Break):
            within = Next(rest, then.at_return, then.at_end, rest)
            return branch(
                part.keep, lambda: self.iteration(node, part.item, variables, within), lambda: rest(variables)
            )
        within = then._replace(at_end=unchanged, at_continue=unchanged)
        return rest(branch(part.keep, lambda: self.iteration(node, part.item, variables, within), lambda: variables))

    def iteration(self, node: ast.For, item: Value, variables: Variables, then: Next) -> Value:
        return self.block(node.body, self.assign(node.target, item, variables), then)

    def any_iterations(
        self, node: ast.For, part: ItemRange, variables: Variables, then: Next, rest: Continuation
    ) -> Value:
        """Execute a loop over a part of unknown length, as described in the module `loops`.

        All iterations before the first `break` or `return` are summarized together. The iteration that exits is then
        executed on its own. If no iteration exits, execution continues with `rest`.
        """
        collected = [name for name in (*loops.accumulators(node), YIELDED) if name in variables]
        assigned = loops.assigned_names(node) - set(collected)
        start = variables | dict.fromkeys(assigned, UNASSIGNED)
        start |= {name: loops.emptied(variables[name]) for name in collected}
        self.require_unpinned(assigned, variables)
        running = {name: loops.RunningNumber(part, variables[name]) for name in loops.running_names(node, variables)}
        for use in loops.size_reads(node):
            self.require_unshared(use.id)  # even if no iteration reaches the `append`
        sizes = loops.any_sizes(node, collected)
        kept = [*collected, *sorted(assigned & (loops.names_read_outside(self.node, node) | running.keys()))]

        def next_iteration(last: Variables) -> Variables:
            return {EXITS: False} | {name: last[name] for name in kept}

        def exits(*_: object) -> Variables:
            return {EXITS: True} | {name: 0 if name in running else start[name] for name in kept}

        def any_iteration(item: Value) -> tuple[Term, Variables]:
            numbers = {name: variable.before_iteration(path.binders[-1]) for name, variable in running.items()}
            before_iteration = start | numbers | sizes.at(path.binders[-1]).fields
            return True, self.iteration(
                node, item, before_iteration, Next(next_iteration, exits, exits, next_iteration)
            )

        summaries = mapped(Items([part]), any_iteration)
        if not summaries:
            return rest(variables)
        iterations = summaries[0]
        exiting = replace(iterations, keep=all_of(iterations.keep, iterations.item[EXITS]))
        stop = Choice(False, 0) if exiting.keep is False else first_position(exiting)
        after = {name: value for name, value in variables.items() if name not in assigned}
        for name in kept:
            results = replace(iterations, item=iterations.item[name])
            if name in running:
                after[name] = running[name].after_iterations(results, stop)
            else:
                combine = loops.accumulated if name in collected else loops.last_assigned
                after[name] = combine(variables.get(name, UNASSIGNED), before(results, stop))

        def last_iteration() -> Value:
            within = Next(never, then.at_return, then.at_end, never)
            return self.iteration(node, part.at(stop.value), after | sizes.at(stop.value).fields, within)

        return branch(stop.is_found, last_iteration, lambda: rest(after), self.forks)


def never(_: Variables) -> Value:
    raise UnsupportedError("a loop whose last iteration is not known to exit")


def is_used_up_at_once(argument: ast.expr, extended: str) -> bool:
    """Return whether the argument of `extend` or `update` is a generator expression that can be evaluated first.

    That is the case if the generator does not mention `extended`, the name of the list or set that is being changed.
    """
    return isinstance(argument, ast.GeneratorExp) and all(use.id != extended for use in inside(argument, ast.Name))
