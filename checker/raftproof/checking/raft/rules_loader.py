"""Load user-defined rules: a subclass of `Raft`, specified as "module:Class" or "file.py:Class".

A design is named by a mutant's name, by "module:Class" for user-defined rules, or by "mutant+module:Class" for a
mutant applied to user-defined rules.
"""

import ast
import hashlib
import inspect
import re
import shlex
import sys
import sysconfig
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from itertools import accumulate
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

from raftimpl.core.raft import Raft as Raft
from raftimpl.description import STANDARD, Description, Tool, describe, refusal
from raftimpl.timers import Timers, timers_of
from raftproof.checking.engine.semantics import describe as error_text
from raftproof.checking.raft.mutants import MUTANTS, mutant_named
from raftproof.common.errors import UsageError
from raftproof.common.safe_imports import allow_user_module, is_module_name
from raftproof.common.wording import find_name
from raftproof.common.worker_process import PACKAGES, digest_of, source_digest

DIGESTS: dict[ModuleType, str] = {}
"""For each imported module of custom rules, the hash of its source files at the time of the import."""

AUDITED_CORE = "8d7810af74f630b987902cdc2d12560496a0e9b48b770bee6e40700eae47c478"
"""The `core_digest` of the core whose symmetry `make soak` has verified under all permutations.

Checks of that core try fewer permutations. After an edit of its code, checks make the full audit themselves.
"""


@cache
def core_digest() -> str:
    """Return a hash of the core's code. It ignores comments, docstrings and layout, and is the same on every Python."""
    files = sorted(Path(inspect.getfile(Raft)).parent.glob("[!.]*.py"))
    code = plain_syntax([ast.parse(file.read_bytes()) for file in files])
    return hashlib.sha256(ascii(code).encode()).hexdigest()


def plain_syntax(node: object) -> object:
    """Return a syntax tree without its docstrings, and without empty fields, of which each new Python has more."""
    match node:
        case ast.Expr(ast.Constant(str())):
            return None
        case ast.Constant(value):
            return [value]
        case ast.AST():
            fields = {name: plain_syntax(value) for name, value in ast.iter_fields(node)}
            return type(node).__name__, sorted((name, value) for name, value in fields.items() if value)
        case list():  # None can be an item, as the key of ** in a dict
            return [plain for item in node if (plain := plain_syntax(item)) or item is None]
    return node


def needs_full_audit(design: Description) -> bool:
    """Return whether rules may be asymmetric in a way that only the audit of all permutations reveals."""
    return not design.is_standard or core_digest() != AUDITED_CORE


def design_from_options(mutant: str | None, rules: str | None) -> Description:
    """Return the design for the options --mutant and --rules, and print its warnings. Raises UsageError for the rules.

    An unknown mutant is reported only when the class is needed, because `torture` has further mutants.
    """
    if rules is not None:
        own = describe(import_rules(rules))
        require_supported(Tool.CHECK, own)
        if own.changes_nothing and not own.waivers:
            print(f"raftproof: warning: {rules} overrides no method of Raft", file=sys.stderr)
        for warning in own.warnings:
            print(f"raftproof: warning: {warning}", file=sys.stderr)
        if "+" in rules and not (rules.startswith(".") or Path(rules).anchor):
            rules = f"./{rules}"  # otherwise the start of the path would be read as a mutant
    mutant = mutant and (find_name(mutant, MUTANTS) or mutant)
    return Description(ClassFinder(mutant, rules), mutant, rules) if mutant or rules else STANDARD


def design_of(rules: str | type[Raft] | Description | None) -> Description:
    """Return the description of a class, or of the rules with a name. None stands for our own Raft.

    The name leads to the import of a module, so it must never come from a file.
    """
    if not isinstance(rules, str):
        return describe(rules or Raft)
    mutant, location = split_name(rules)
    return Description(ClassFinder(mutant, location), mutant, location)


@dataclass(frozen=True)
class ClassFinder:
    """Finds a class by name, also on a worker. A class that combines a mutant with a design could not be pickled."""

    mutant: str | None
    location: str | None

    def __call__(self) -> type[Raft]:
        own = import_rules(self.location) if self.location else Raft
        broken = mutant_named(self.mutant).variant if self.mutant else Raft
        if issubclass(own, broken):
            return own
        return broken if own is Raft else type(broken.__name__, (broken, own), {"__doc__": broken.__doc__})


def require_supported(tool: Tool, design: Description) -> None:
    """Raise UsageError if a tool cannot run a design."""
    if reason := refusal(tool, design):
        raise UsageError(reason)


def split_name(name: str | None) -> tuple[str | None, str | None]:
    """Split the name of a design into the name of its mutant and the location of its custom rules."""
    parts = re.fullmatch(r"(?:(?P<mutant>[^+./:]+)\+)?(?P<rules>.*:.*)", name or "", re.DOTALL)
    return (parts["mutant"], parts["rules"]) if parts else (name, None)


def design_options(design: Description) -> list[str]:
    """Return the command-line options, --mutant and --rules, that select a design."""
    options = ["--mutant", design.mutant] if design.mutant else []
    return [*options, "--rules", design.location] if design.location else options


def command_for(design: Description, *words: str) -> str:
    """Return a command line to suggest: `raftproof` with these words, and the options that select the design.

    Without those options, the command would check the unchanged Raft, and could report HOLDS for broken rules.
    """
    return shlex.join(["raftproof", *words, *design_options(design)])


def design_suffix(design: Description) -> str:
    """Return a design as the end of a list, such as ", mutant forget-log", or no text for our own Raft."""
    return "" if design.is_standard else f", {design_text(design)}"


def design_text(design: Description) -> str:
    parts = {"mutant": design.mutant, "rules": design.location if design.name else design.title}
    return ", ".join(f"{kind} {value}" for kind, value in parts.items() if value)


def code_of(design: Description) -> str:
    """Return a hash of the code of raftproof and of a design. Raises UsageError."""
    if not design.location:
        return source_digest()
    import_rules(design.location)
    _, digest = import_with_digest(locate_rules(design.location).module)
    return source_digest() + digest


def import_with_digest(name: str) -> tuple[ModuleType, str]:
    """Import a module; also return a hash of its file and of those that it imports, except installed libraries."""
    before = set(sys.modules)
    module = import_module(name)
    if module not in DIGESTS:
        libraries = tuple(sysconfig.get_path(kind) for kind in ("stdlib", "purelib", "platlib"))
        # A worker imports the enclosing packages anew, so they count even if this process had already imported them.
        enclosing = accumulate(name.split("."), lambda package, part: f"{package}.{part}")
        files = []
        for imported in sorted({*enclosing, *sys.modules.keys() - before}):
            file = getattr(sys.modules.get(imported), "__file__", None) or ""
            package = imported.partition(".")[0]
            is_own = package == name.partition(".")[0] or not file.startswith(libraries)
            if is_own and package not in PACKAGES and Path(file).is_file():
                files.append(Path(file))
        DIGESTS[module] = digest_of(files)
    return module, DIGESTS[module]


class RulesLocation(NamedTuple):
    """Where a class of custom rules is defined. `file` is None if the user has named a module."""

    module: str
    attribute: str
    file: Path | None = None


def locate_rules(name: str) -> RulesLocation:
    """Read "module:Class" or "file.py:Class". Raises UsageError for any other form."""
    source, _, attribute = name.rpartition(":")
    file = Path(source)
    if attribute.isidentifier() and file.suffix == ".py" and "." not in file.stem:
        return RulesLocation(file.stem, attribute, file.absolute())
    if attribute.isidentifier() and is_module_name(source):
        return RulesLocation(source, attribute)
    raise UsageError(f"invalid --rules {name!r}: expected FILE.py:CLASS or MODULE:CLASS, such as my_rules.py:MyRaft")


def require_importable(file: Path, name: str) -> None:
    """Raise UsageError unless importing a module by its name would load this file, and not some other module."""
    if not file.is_file():
        raise UsageError(f"cannot load --rules {name}: there is no file {file}")
    loaded = sys.modules.get(file.stem)
    origin = getattr(loaded, "__file__", None) if loaded else getattr(find_spec(file.stem), "origin", None)
    if not origin or Path(origin).resolve() != file.resolve():
        raise UsageError(f"cannot load --rules {name}: another module is called {file.stem}; rename the file")


def import_rules(name: str) -> type[Raft]:
    """Import a class from a file, an installed module, or a module in the current directory. Raises UsageError."""
    module, attribute, source_file = locate_rules(name)
    allow_user_module(module, source_file.parent if source_file else Path.cwd())
    if source_file:
        require_importable(source_file, name)
    try:
        loaded, _ = import_with_digest(module)
        found = getattr(loaded, attribute, None)
        if isinstance(found, type) and issubclass(found, Raft):
            raft = found(3, 1, 1, spares=0, pre_vote=False)  # all commands call the constructor like this
            timers = timers_of(found)
            if not (isinstance(timers, type) and issubclass(timers, Timers)):
                raise TypeError(f"its attribute `timers` is {timers!r}: expected a subclass of raftimpl.timers.Timers")
            timers(raft, 1, 10)
            return found
    except (Exception, SystemExit) as error:
        raise UsageError(f"cannot load --rules {name}: {error_text(error)}") from error
    if not isinstance(found, type):
        file = getattr(loaded, "__file__", None)  # it shows if another module of that name was imported
        place = f" (imported from {file})" if file else ""
        raise UsageError(f"invalid --rules {name!r}: {module} has no class {attribute}{place}")
    raise UsageError(f"invalid --rules {name!r}: expected a subclass of raftimpl.core.raft.Raft")
