"""Checks that a function does what its source code says, and that a class has no hidden behaviour.

The interpreter reads the objects that CPython would call. These checks refuse every way in which such an object could
differ from its text: an edited file, a decorator, a patch, a changed global, or a special method such as `__eq__`.
"""

import ast
import enum
import linecache
import tokenize
from collections import namedtuple
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple

import msgspec

from raftproof.proving.interpreter.path import SourceLine, UnsupportedError, path

Function = ast.FunctionDef | ast.Lambda

NAMING_NODES = (ast.FunctionDef, ast.MatchAs, ast.MatchStar)
"""The syntax nodes that bind a variable through a string attribute `name`, instead of through an `ast.Name`."""

METACLASSES = (type, enum.EnumType, type(msgspec.Struct))
BUILT_IN_BASES = (object, tuple, enum.Enum, *msgspec.Struct.__mro__)
HARMLESS_SPECIAL_NAMES = {
    *("__doc__", "__module__", "__firstlineno__", "__static_attributes__", "__orig_bases__", "__final__"),
    *("__annotations__", "__annotations_cache__", "__annotate__", "__annotate_func__", "__classdictcell__"),
    *("__dict__", "__weakref__", "__slots__", "__match_args__"),
    "__slotnames__",  # a cache that `copy` and `pickle` add to a class
    "__mutant__",  # the name of a planted bug, which means nothing to Python
    "__init_subclass__",  # it runs only when a class is defined, and the interpreter reads the finished class
    *("__repr__", "__str__", "__getnewargs__", "__replace__"),
    *("__msgspec_cached_hash__", "__msgspec_cache__", "__struct_fields__", "__struct_encode_fields__"),
}
"""The special attributes that a user's class may define without being refused by the interpreter."""

REFUSED_STATEMENTS = {
    ast.Global: "global",
    ast.Nonlocal: "nonlocal",
    ast.Import: "import",
    ast.ImportFrom: "import",
    ast.ClassDef: "class",
    ast.Delete: "del",
    ast.Try: "try",
    ast.TryStar: "try",
    ast.With: "with",
    ast.AsyncFunctionDef: "async def",
}
"""The statements that are refused even in dead code, because they can change which names are local."""


class SourceFile(NamedTuple):
    """The syntax tree of a file, and the code objects that it compiles to."""

    tree: ast.Module
    codes: list[CodeType]


@cache
def inside(node: ast.AST, *kinds: type) -> list[Any]:
    """Return all nodes of the given classes in a syntax tree, including its root."""
    return [inner for inner in ast.walk(node) if isinstance(inner, kinds)]


def source_text(name: str) -> str:
    if name.startswith("<") and name in linecache.cache:  # generated code
        return "".join(linecache.getlines(name))
    with tokenize.open(name) as file:
        return file.read()


@cache
def source_file(name: str) -> SourceFile:
    try:
        text = source_text(name)
        codes = [compile(text, name, "exec", dont_inherit=True)]
    except (OSError, SyntaxError, ValueError) as error:
        raise UnsupportedError(f"code without a readable source file ({name})") from error
    for code in codes:  # grows meanwhile
        codes += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
    return SourceFile(ChosenOwners().visit(ast.parse(text)), codes)


class ChosenOwners(ast.NodeTransformer):
    """Rewrites `(a if c else b).append(x)` as an `if` statement, so that each `append` is called on a variable."""

    def visit_Expr(self, node: ast.Expr) -> ast.stmt:
        match node.value:
            case ast.Call(ast.Attribute(ast.IfExp(test, a, b), "append"), [item], []):
                calls = [ast.Call(ast.Attribute(owner, "append", ast.Load()), [item], []) for owner in (a, b)]
                then, otherwise = (self.visit_Expr(ast.copy_location(ast.Expr(call), node)) for call in calls)
                return ast.copy_location(ast.If(test, [then], [otherwise]), node)
        return node


def definition_of(function: FunctionType) -> ast.FunctionDef:
    """Return the `def` statement of a function. Raises UnsupportedError."""
    code = function.__code__
    if set(code.co_freevars) - {"__class__"} or vars(function).keys() - {"__override__", "__final__"}:
        raise UnsupportedError(f"a decorator or a closure ({function.__qualname__})")
    return definition_in(code.co_filename, code)


@cache
def definition_in(file: str, code: CodeType) -> ast.FunctionDef:
    source = source_file(file)
    if code not in source.codes:
        raise UnsupportedError(f"a function that differs from its source file ({code.co_qualname} in {file})")
    for node in inside(source.tree, ast.FunctionDef):
        first_line = min(part.lineno for part in (node, *node.decorator_list))
        if (node.name, first_line) == (code.co_name, code.co_firstlineno):
            for refused in inside(node, *REFUSED_STATEMENTS):
                path.place = SourceLine(file, refused.lineno, code.co_qualname)
                raise UnsupportedError(f"the statement `{REFUSED_STATEMENTS[type(refused)]}`")
            for generic in filter(reads_type_parameter, inside(node, ast.FunctionDef)):
                path.place = SourceLine(file, generic.lineno, code.co_qualname)
                raise UnsupportedError(f"a type parameter in the body of a function ({code.co_qualname})")
            for name in names_in(node):
                if name.startswith("__") and not name.endswith("__"):
                    raise UnsupportedError(f"a private name, which Python renames ({name})")
            return node  # type: ignore[no-any-return]
    raise UnsupportedError(f"a lambda or a coroutine outside a function ({code.co_qualname})")


def reads_type_parameter(function: ast.FunctionDef) -> bool:
    """Return whether the body names a type parameter, which the interpreter would mistake for an outer variable."""
    parameters = {next(names_in(parameter)) for parameter in function.type_params}
    return any(name in parameters for statement in function.body for name in names_in(statement))


def names_in(node: ast.AST) -> Iterator[str]:
    for inner in ast.walk(node):
        yield from (
            name for field in ("id", "attr", "arg", "name") if isinstance(name := getattr(inner, field, 0), str)
        )


@cache
def bound_names(node: ast.AST) -> frozenset[str]:
    """Return the names that are bound anywhere within a node, for example by an assignment or as a parameter."""
    return frozenset(bindings(node))


def bindings(node: ast.AST) -> list[str]:
    """Return the names that are bound within a node, with one list item for each place that binds a name."""
    stored = [use.id for use in inside(node, ast.Name) if isinstance(use.ctx, ast.Store)]
    named = [inner.name for inner in inside(node, *NAMING_NODES) if inner is not node]
    rests = [pattern.rest for pattern in inside(node, ast.MatchMapping)]
    return list(filter(None, [*stored, *named, *rests, *(parameter.arg for parameter in inside(node, ast.arg))]))


def binds(nodes: Iterable[ast.AST], name: str) -> bool:
    """Return whether any of the statements or expressions binds `name`."""
    return any(name in bound_names(node) or getattr(node, "name", None) == name for node in nodes)


def global_value(names: Mapping[str, Any], name: str) -> Any:
    """Return the value of a module's global variable.

    Raises UnsupportedError if the variable is undefined, or if a `global` statement in the module could let it change.
    """
    file = names.get("__file__") or ""
    if file.endswith(".py") and any(
        name in statement.names for statement in inside(source_file(file).tree, ast.Global)
    ):
        raise UnsupportedError(f"a global variable that changes ({name})")
    if name not in names:
        raise UnsupportedError(f"an unknown name ({name})")
    return names[name]


def is_constant(value: object) -> bool:
    """Return whether a value is a class, a function or another object that the interpreter uses without conversion."""
    if isinstance(value, enum.Enum):
        require_plain(type(value))
        return True
    kinds = (str, type(None), type(...), type(int | str), FunctionType, type(len), ModuleType, *METACLASSES)
    return type(value) in kinds


def require_plain(cls: type) -> None:
    """Raise UnsupportedError if a class customizes how its instances are created, read or compared."""
    if cls in path.plain_classes:
        return
    if type(cls) not in METACLASSES:
        raise UnsupportedError(f"a class with a metaclass ({cls.__name__})")
    if issubclass(cls, msgspec.Struct) and not (cls.__struct_config__.frozen and cls.__struct_config__.eq):
        raise UnsupportedError(f"a Struct that is not frozen, or not compared by its fields ({cls.__name__})")
    if issubclass(cls, msgspec.Struct) and cls.__struct_config__.dict:
        raise UnsupportedError(f"a Struct with attributes other than its fields ({cls.__name__})")
    built_in = (*BUILT_IN_BASES, str) if issubclass(cls, enum.Enum) else BUILT_IN_BASES
    for base in cls.__mro__:
        for name, member in () if base in built_in else vars(base).items():
            is_special = name.startswith("__") and name.endswith("__") and name not in HARMLESS_SPECIAL_NAMES
            if is_special and not is_generated(base, name, member):
                raise UnsupportedError(f"a class with its own {name} ({base.__name__})")
    path.plain_classes.add(cls)


def is_generated(cls: type, name: str, member: Any) -> bool:
    """Return whether a special method is one that the interpreter models."""
    if name == "__init__":
        return type(member) is FunctionType and not issubclass(cls, tuple | enum.Enum | msgspec.Struct)
    if name in ("__new__", "__format__", "__reduce_ex__") and issubclass(cls, enum.Enum):
        return member is getattr(enum.Enum, name)
    if name == "__new__" and issubclass(cls, tuple):
        is_named = getattr(member.__func__, "__module__", None) == f"namedtuple_{cls.__name__}"
        return is_named and generated_codes(cls) == generated_codes(namedtuple("Fresh", vars(cls)["_fields"]))
    return False


def generated_codes(named_tuple: type) -> list[CodeType | None]:
    return [getattr(getattr(named_tuple, name), "__code__", None) for name in ("__new__", "_make", "_replace")]


def class_member(classes: tuple[type, ...], name: str) -> Any:
    """Return the attribute `name` of the first of `classes` that defines it. Raises KeyError if none defines it."""
    for cls in classes:
        if name in vars(cls):
            member = vars(cls)[name]
            function = member.fget if type(member) is property else getattr(member, "__func__", member)
            if type(function) is FunctionType and not is_written_as_method(function, name):
                raise UnsupportedError(f"a patched or decorated method ({cls.__name__}.{name})")
            return member
    raise KeyError(name)


def is_written_as_method(function: FunctionType, name: str) -> bool:
    """Return whether the body of some class defines a function under this name. Another class may have copied it."""
    owner, _, own_name = function.__code__.co_qualname.rpartition(".")
    return own_name == name and owner.rpartition(".")[2].isidentifier()
