"""Constructor parameters added by custom rules. Each may be any value of its type, and may differ between servers."""

import ast
from collections.abc import Collection
from inspect import Parameter
from types import FunctionType, SimpleNamespace
from typing import Any, NamedTuple, get_args, get_type_hints

from raftimpl.core.raft import Raft
from raftproof.common.argument_checks import signature_of
from raftproof.proving.interpreter.calls import Interpreter
from raftproof.proving.interpreter.conversion import (
    arbitrary_named,
    field_names,
    field_types,
    has_type,
    lifted,
    normalized,
)
from raftproof.proving.interpreter.path import Goal, SourceLine, UnsupportedError, path
from raftproof.proving.interpreter.source_checks import class_member, definition_of, inside
from raftproof.proving.interpreter.values import RecordValue, Value


class CustomOption(NamedTuple):
    """A custom option: its type, and a symbolic value that stands for every value of that type."""

    hint: Any
    value: Value


class Construction(Interpreter):
    """Calls the constructor of a `Raft` class with an arbitrary value for each option that a caller could set.

    Attributes:
        options: The arbitrary value of each custom option, by name. The `standard` options are not included.
    """

    def __init__(self, cls: type[Raft], standard: Collection[str]) -> None:
        super().__init__()
        self.options: dict[str, CustomOption] = {}
        self._cls = cls
        self._standard = standard
        self._gets_callers_arguments = True
        self._positional: dict[str, Value] = {}
        self._refusals: set[tuple[SourceLine, str]] = set()

    def make(self, *arguments: Value, **keywords: Value) -> RecordValue:
        """Return the constructed instance. Raises UnsupportedError, naming the option, if an option is unsupported."""
        first = path.name_count
        rules = self.call(self._cls, *arguments, **keywords)
        limits = [rules.fields.get(name) for name in ("max_append_entries", "max_append_bytes")]
        for given, limit in zip(arguments[1:], limits, strict=False):
            for name, value in self._positional.items():
                # A custom option in this position would get only the limit's values, perhaps not even its default.
                if value is given and value is not limit and name not in self._standard:
                    raise UnsupportedError(
                        f"the option {name} takes the position of a parameter of Raft: make it keyword-only"
                    )
        for goal in list(path.goals):
            # No server runs with a value that its constructor refuses.
            if self._is_refusal(goal) and self.options and path.depends_on([goal.formula], path.names_since(first)):
                path.goals = [other for other in path.goals if other is not goal]
                path.assume(goal.formula)
        return rules  # type: ignore[no-any-return]

    def _is_refusal(self, goal: Goal) -> bool:
        return goal.kind == "exception" and (goal.place, goal.name) in self._refusals

    def initialize(
        self, instance: RecordValue, classes: tuple[type, ...], arguments: Any, keywords: dict[str, Value]
    ) -> RecordValue:
        function = class_member(classes, "__init__")
        if not (instance.cls is self._cls and isinstance(function, FunctionType) and self._gets_callers_arguments):
            return super().initialize(instance, classes, arguments, keywords)
        node = definition_of(function)
        path.place = SourceLine(function.__code__.co_filename, node.lineno, function.__code__.co_qualname)
        require_only_forwarded(node, self._standard)
        for statement in inside(node, ast.Raise, ast.Assert):
            is_assert = isinstance(statement, ast.Assert)
            error = (
                "AssertionError"
                if is_assert
                else ast.unparse(getattr(statement.exc, "func", statement.exc or statement))
            )
            self._refusals.add((path.place._replace(line=statement.lineno), error))
        unknowns = {
            parameter.name: self._any_value(function, parameter)
            for parameter in self._unset(function, arguments, keywords)
        }
        self._gets_callers_arguments = bool(node.args.vararg or node.args.kwarg)
        try:
            return super().initialize(instance, classes, arguments, keywords | unknowns)
        finally:
            self._gets_callers_arguments = True

    def _unset(self, function: FunctionType, arguments: Any, keywords: dict[str, Value]) -> list[Parameter]:
        try:
            given = signature_of(function).bind_partial(None, *arguments, **keywords).arguments
        except TypeError:
            path.raises("TypeError")
        self._positional |= given
        known = {*given, *(self._standard if function is Raft.__init__ else ())}
        starred = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
        parameters = signature_of(function).parameters.values()
        return [parameter for parameter in parameters if parameter.name not in known and parameter.kind not in starred]

    def _any_value(self, function: FunctionType, parameter: Parameter) -> Value:
        name = parameter.name
        if parameter.kind is Parameter.POSITIONAL_ONLY or name in self.options or name in self._standard:
            raise UnsupportedError(f"the option {name} is positional-only, or has a default in two constructors")
        hint = type_of_option(function, parameter)
        value = arbitrary_named(hint, f"the option {name}")
        if has_subclasses(hint):
            raise UnsupportedError(f"the type of the option {name} has subclasses, which may behave differently")
        if parameter.default is not Parameter.empty and not path.knows(has_type(lifted(parameter.default), hint)):
            raise UnsupportedError(f"the default of the option {name} is not of its type")
        self.options[name] = CustomOption(hint, value)
        return value


def has_subclasses(hint: Any) -> bool:
    """Return whether a supported type is, or contains, a record class that has subclasses."""
    if isinstance(hint, type) and field_names(hint) is not None:
        return bool(hint.__subclasses__()) or any(map(has_subclasses, field_types(hint).values()))
    return any(map(has_subclasses, get_args(hint)))


def type_of_option(function: FunctionType, parameter: Parameter) -> Any:
    """Return the annotation of a parameter, or else the type of its default. Raises UnsupportedError."""
    default = parameter.default
    if parameter.annotation is not Parameter.empty:
        annotated = SimpleNamespace(__annotations__={"option": parameter.annotation})
        try:
            hint = normalized(get_type_hints(annotated, function.__globals__)["option"])
            return hint | None if default is None else hint
        except Exception as error:  # an annotation may be any expression
            raise UnsupportedError(f"the type of the option {parameter.name}: {error}") from None
    if type(default) in (tuple, frozenset) and set(map(type, default)) == {int}:
        return tuple[int, ...] if type(default) is tuple else frozenset[int]
    if default is None or default is Parameter.empty or type(default) in (tuple, frozenset):
        raise UnsupportedError(f"the option {parameter.name} has no type: annotate it")
    return type(default)


def require_only_forwarded(constructor: ast.FunctionDef, standard: Collection[str]) -> None:
    """Raise UnsupportedError if a constructor may read a custom option from *args or **kwargs.

    Such an option has no declared type, so the proof cannot create an arbitrary value for it.
    """
    starred = {parameter.arg for parameter in (constructor.args.vararg, constructor.args.kwarg) if parameter}
    harmless: list[ast.AST] = []
    for node in ast.walk(constructor):
        match node:
            case ast.Call(ast.Attribute(ast.Call(ast.Name("super")), "__init__"), arguments, keywords):
                harmless += [argument.value for argument in arguments[-1:] if isinstance(argument, ast.Starred)]
                # `kwargs | {...}` only forwards, because the caller's arguments cannot override the right operand.
                harmless += [
                    getattr(keyword.value, "left", keyword.value) for keyword in keywords if keyword.arg is None
                ]
            case ast.Subscript(owner, ast.Constant(key)) | ast.Call(
                ast.Attribute(owner, "get"), [ast.Constant(key), *_]
            ):
                harmless += [owner] if key in standard or key == 0 else []
    for statement in constructor.body:
        for name in inside(statement, ast.Name):
            if name.id in starred and name not in harmless:
                line = ast.unparse(statement).partition("\n")[0]
                raise UnsupportedError(f"an option that is read from {name.id}, in `{line}`: make it a parameter")
