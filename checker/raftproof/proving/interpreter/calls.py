"""Evaluates function calls, attribute access and constructors."""

import ast
import enum
import inspect
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache, lru_cache, partial, reduce
from operator import attrgetter
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import Any

import msgspec

from raftproof.proving.interpreter.built_ins import CALLBACKS, FILTERS, FUNCTIONS, METHODS, replaced, type_of
from raftproof.proving.interpreter.conversion import field_names, lifted
from raftproof.proving.interpreter.expressions import SUPER, Callee, Closure, Super, Variables, eager
from raftproof.proving.interpreter.path import SourceLine, TooComplexError, UnsupportedError, path
from raftproof.proving.interpreter.source_checks import (
    binds,
    class_member,
    definition_of,
    global_value,
    inside,
    require_plain,
)
from raftproof.proving.interpreter.statements import Frame
from raftproof.proving.interpreter.values import RecordValue, Union, Value, explicit, kind_name, split

MAX_CALL_DEPTH = 30

Summary = Callable[..., Value]
"""A function that maps a call's result and arguments to an equal or more general value, which replaces the result."""


@dataclass(eq=False)
class BoundMethod(Callee):
    """A function that is bound to its first argument, `owner`."""

    function: FunctionType
    owner: Value


@dataclass(eq=False)
class BuiltInMethod(Callee):
    """A model of a built-in function or method, with any leading arguments already bound."""

    model: Callable[..., Value]


class Interpreter:
    """Executes calls symbolically on the current path.

    `forks` selects the functions in which a condition forks the path. In all others, both branches are merged. Forking
    creates more paths and merging creates larger formulas, so the choice only affects speed. `summaries` also serve
    speed: they replace the results of some functions by simpler values.

    Examples:
        >>> from calendar import isleap
        >>> year = path.unknown("year")
        >>> path.knows(Interpreter().call(isleap, 4 * year + 1) == False)
        True
    """

    def __init__(
        self,
        forks: Callable[[FunctionType], bool] = lambda _: False,
        summaries: Mapping[object, Summary] | None = None,
    ) -> None:
        self._forks = forks
        self._summaries = summaries or {}
        self._depth = 0

    def call(self, function: Value, /, *arguments: Value, **keywords: Value) -> Value:
        """Return a call's result. Call within `path.explore`, which handles UnsupportedError and NoValueError."""
        match function:
            case Union():
                return split(function, lambda callee: self.call(callee, *arguments, **keywords))
            case BoundMethod():
                return self.call(function.function, function.owner, *arguments, **keywords)
            case BuiltInMethod():
                return call_model(function.model, arguments, keywords)
            case Closure():
                given = bound_arguments(function.node.args, function.defaults, arguments, keywords)
                return self._run(Frame(self, function.function, function.node, False), function.variables | given)
            case _ if callable(function) and function in FUNCTIONS:
                return self._call_built_in(function, list(arguments), keywords)
            case FunctionType():
                frame = Frame(self, function, definition_of(function), self._forks(function))
                variables = first_variables(function, arguments, keywords)
                result = self._run(frame, variables)
                if function not in self._summaries:
                    return result
                return self._summaries[function](
                    result, *(variables[parameter.arg] for parameter in frame.node.args.args)
                )
            case _ if function is getattr or function is attrgetter or function is partial:
                return self._call_reflective(function, arguments, keywords)
            case type():
                return self._construct(function, arguments, keywords)
        raise UnsupportedError(f"a call of {getattr(function, '__name__', kind_name(function))}")

    def _run(self, frame: Frame, variables: Variables) -> Value:
        if self._depth >= MAX_CALL_DEPTH:
            raise TooComplexError(f"calls that are nested more than {MAX_CALL_DEPTH} deep")
        place = path.place
        code = frame.function.__code__
        path.place = SourceLine(code.co_filename, frame.node.lineno, code.co_qualname)
        path.modules.add(frame.function.__globals__.get("__name__", ""))
        self._depth += 1
        try:
            return frame.run(variables)
        finally:
            self._depth -= 1
            path.place = place

    def _call_built_in(self, function: Any, arguments: list[Value], keywords: dict[str, Value]) -> Value:
        where = CALLBACKS.get(function)
        if where == 0 and arguments and not (function in FILTERS and arguments[0] is None):
            arguments[0] = partial(self._call_eagerly, arguments[0])
        if where in keywords:
            keywords[where] = partial(self._call_eagerly, keywords[where])
        return call_model(FUNCTIONS[function], arguments, keywords)

    def _call_reflective(self, function: Any, arguments: tuple[Value, ...], keywords: dict[str, Value]) -> Value:
        """Call a built-in function whose model needs the interpreter itself."""
        match arguments:
            case owner, str(name) if function is getattr and not keywords:
                return self.attribute(owner, name)
            case owner, str(name), default if function is getattr and not keywords:
                return split(owner, lambda record: default if lacks(record, name) else self.attribute(record, name))
            case (str(names),) if function is attrgetter and not keywords:
                return BuiltInMethod(lambda owner, /: reduce(self.attribute, names.split("."), owner))
            case (FunctionType() | BuiltinFunctionType() | type() | BoundMethod() | Closure(), *_) if (
                function is partial
            ):
                return BuiltInMethod(partial(self.call, *arguments, **keywords))
        raise UnsupportedError(f"{function.__name__} with these arguments")

    def _call_eagerly(self, function: Value, *items: Value) -> Value:
        return eager(self.call(function, *items))

    def _construct(self, cls: type, arguments: tuple[Value, ...], keywords: dict[str, Value]) -> RecordValue:
        if field_names(cls) is None:
            return self.initialize(RecordValue(cls, {}), cls.__mro__, arguments, keywords)
        signature = real_signature(cls)
        try:
            given = signature.bind(*arguments, **keywords).arguments
        except TypeError:
            path.raises("TypeError")
        fields = {n: given[n] if n in given else self._default(cls, n) for n in field_names(cls) or ()}
        return RecordValue(cls, fields)

    def _default(self, cls: type, name: str) -> Value:
        for field in msgspec.structs.fields(cls) if issubclass(cls, msgspec.Struct) else ():
            if field.name == name and field.default_factory is not msgspec.NODEFAULT:
                return self.call(lifted(field.default_factory))
        return lifted(real_signature(cls).parameters[name].default)

    def initialize(
        self, instance: RecordValue, classes: tuple[type, ...], arguments: Any, keywords: dict[str, Value]
    ) -> RecordValue:
        """Initialize `instance` with the first `__init__` found in `classes`, and return the initialized instance."""
        require_plain(instance.cls)
        function = class_member(classes, "__init__")
        does_nothing = function is object.__init__ and not arguments and not keywords
        if issubclass(instance.cls, tuple | enum.Enum) or not (does_nothing or isinstance(function, FunctionType)):
            raise UnsupportedError(f"a call of {instance.cls.__name__}")
        if does_nothing:
            return instance
        frame = Constructor(self, function, definition_of(function), False)
        return self._run(frame, first_variables(function, (instance, *arguments), keywords))  # type: ignore[no-any-return]

    def attribute(self, owner: Value, name: str) -> Value:
        """Return `owner.name`."""
        if isinstance(owner, Union):
            return split(owner, lambda alternative: self.attribute(alternative, name))
        if name.startswith("__"):
            raise UnsupportedError(f"the attribute {name}")
        if isinstance(owner, ModuleType):
            return lifted(global_value(vars(owner), name))
        if isinstance(owner, type):
            require_plain(owner)
            members: Any = owner.__members__ if isinstance(owner, enum.EnumType) else {}
            return lifted(members[name]) if name in members else self._member(owner.__mro__, name, owner, None)
        if isinstance(owner, Super):
            return self._member(owner.classes, name, owner.instance.cls, owner.instance)
        if isinstance(owner, enum.Enum) and name in ("name", "value") and is_of_enum(type(owner), name):
            return lifted(getattr(owner, name))
        if isinstance(owner, enum.Enum) and name in vars(owner):
            raise UnsupportedError(f"an attribute of a member of an enum ({name})")
        cls = type_of(owner)
        if name in METHODS.get(cls, ()):
            return BuiltInMethod(partial(METHODS[cls][name], owner))
        if isinstance(owner, RecordValue) and cls is not dict and name in owner.fields:
            return owner.fields[name]
        return self._member(cls.__mro__, name, cls, owner)

    def _member(self, classes: tuple[type, ...], name: str, cls: type, instance: Value) -> Value:
        """Return an attribute that one of `classes` defines. `instance` is None for an access on the class itself."""
        if name == "_replace" and isinstance(instance, RecordValue) and issubclass(cls, tuple):
            return BuiltInMethod(partial(replaced, tuple, instance))
        try:
            member = class_member(classes, name)
        except KeyError:
            if isinstance(instance, RecordValue) and classes == cls.__mro__ and hasattr(cls, "__getattr__"):
                return self.call(class_member(classes, "__getattr__"), instance, name)
            path.raises("AttributeError")
        if type(member) is property and instance is not None:
            return self.call(member.fget, instance)
        if type(member) is staticmethod:
            return lifted(member.__func__)
        if type(member) is classmethod and type(member.__func__) is FunctionType:
            return BoundMethod(member.__func__, cls)
        return (
            BoundMethod(member, instance) if type(member) is FunctionType and instance is not None else lifted(member)
        )


class Constructor(Frame):
    """Executes an `__init__` method.

    The method may use `self` only to assign and read attributes. This ensures that the new object has no alias.
    """

    caller: Interpreter

    @property
    def own_name(self) -> str:
        return self.function.__code__.co_varnames[0]

    def run(self, variables: Variables) -> Value:
        statements = definition_of(self.function).body
        if inside(self.node, ast.Yield, ast.YieldFrom, ast.Lambda, ast.GeneratorExp, ast.For, ast.While):
            raise UnsupportedError("a constructor with a loop, a lambda or a generator")
        if len(inside(self.node, ast.FunctionDef)) > 1 or any(
            statement.value for statement in inside(self.node, ast.Return)
        ):
            raise UnsupportedError("a constructor with a nested function, or one that returns a value")
        if not self.function.__code__.co_argcount or binds(statements, self.own_name):
            raise UnsupportedError("a constructor that assigns its first parameter, or has none")
        return self.body(variables, lambda _, last: last[self.own_name])

    def simple_statement(self, node: ast.stmt, variables: Variables) -> Variables:
        instance = variables[self.own_name]
        match node:
            case ast.Expr(ast.Call(ast.Attribute(ast.Call(ast.Name("super"), [], []), "__init__")) as call):
                if self.load("super", variables) is super:
                    new = self.caller.initialize(instance, variables[SUPER].classes, *self.arguments(call, variables))
                    return {**variables, self.own_name: new}
            case ast.Assign([ast.Attribute(ast.Name(self.own_name), name)], value):
                is_of_class = any(name in vars(base) for base in instance.cls.__mro__)
                if is_of_class or name.startswith("__") or not instance.cls.__dictoffset__:
                    raise UnsupportedError(f"a patched method or a replaced attribute of the class ({name})")
                return {**variables, self.own_name: instance.but(**{name: eager(self.value(value, variables))})}
        return super().simple_statement(node, variables)

    def value(self, node: ast.expr, variables: Variables) -> Value:
        match node:
            case ast.Attribute(ast.Name(self.own_name), name) if name in variables[self.own_name].fields:
                return variables[self.own_name].fields[name]
            case ast.Name(self.own_name | "super"):
                raise UnsupportedError("a constructor that calls methods or passes the new object on")
        return super().value(node, variables)


def lacks(owner: Value, name: str) -> bool:
    """Return whether a value certainly has no attribute of this name."""
    if not isinstance(owner, RecordValue) or owner.cls is dict:
        raise UnsupportedError(f"getattr with a default on {kind_name(owner)}")
    return name not in owner.fields and not any({name, "__getattr__"} & vars(cls).keys() for cls in owner.cls.__mro__)


def is_of_enum(cls: type, name: str) -> bool:
    return next(base for base in cls.__mro__ if name in vars(base)) is enum.Enum


def call_model(model: Callable[..., Value], arguments: Any, keywords: dict[str, Value]) -> Value:
    try:
        real_signature(model).bind(*arguments, **keywords)
    except TypeError:
        raise UnsupportedError("a built-in function with these arguments") from None
    return model(*arguments, **keywords)


def first_variables(function: FunctionType, arguments: tuple[Value, ...], keywords: dict[str, Value]) -> Variables:
    """Return the local variables at the start of a call: the parameters and, in a method, the value of `super()`."""
    node = definition_of(function)
    names = function.__code__.co_varnames[: function.__code__.co_argcount]
    real = dict(zip(names[::-1], (function.__defaults__ or ())[::-1], strict=False))
    keyword_only = [parameter.arg for parameter in node.args.kwonlyargs]
    real |= {name: value for name, value in (function.__kwdefaults__ or {}).items() if name in keyword_only}
    variables = bound_arguments(node.args, {name: lifted(value) for name, value in real.items()}, arguments, keywords)
    if function.__closure__ and names and not binds(node.body, names[0]):
        cls = function.__closure__[0].cell_contents
        instance = variables[names[0]]
        if isinstance(instance, RecordValue) and cls in instance.cls.__mro__:
            classes = instance.cls.__mro__
            variables[SUPER] = Super(classes[classes.index(cls) + 1 :], instance)
    return variables


def bound_arguments(
    parameters: ast.arguments, defaults: dict[str, Value], arguments: tuple[Value, ...], keywords: dict[str, Value]
) -> Variables:
    if any(
        parameter.arg in keywords for parameter in parameters.posonlyargs
    ):  # `inspect` may bind it to that parameter
        raise UnsupportedError("a keyword with the name of a positional-only parameter")
    signature = signature_of(parameters)
    try:
        given = defaults | signature.bind_partial(*arguments, **keywords).arguments
    except TypeError:
        path.raises("TypeError")
    if parameters.vararg:
        given[parameters.vararg.arg] = explicit(given.get(parameters.vararg.arg, ()))
    if parameters.kwarg:
        given[parameters.kwarg.arg] = RecordValue(dict, given.get(parameters.kwarg.arg, {}))
    path.raises_unless(given.keys() == signature.parameters.keys(), "TypeError")
    return given


@cache
def signature_of(parameters: ast.arguments) -> inspect.Signature:
    groups: dict[Any, Any] = {
        inspect.Parameter.POSITIONAL_ONLY: parameters.posonlyargs,
        inspect.Parameter.POSITIONAL_OR_KEYWORD: parameters.args,
        inspect.Parameter.VAR_POSITIONAL: [parameters.vararg],
        inspect.Parameter.KEYWORD_ONLY: parameters.kwonlyargs,
        inspect.Parameter.VAR_KEYWORD: [parameters.kwarg],
    }
    return inspect.Signature(
        [inspect.Parameter(parameter.arg, kind) for kind, group in groups.items() for parameter in group if parameter]
    )


real_signature = lru_cache(maxsize=256)(inspect.signature)
