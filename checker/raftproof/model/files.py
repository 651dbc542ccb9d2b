"""A model in a Python file, as the commands `check`, `simulate` and `explorer` take it."""

import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

from raftproof.errors import FormatError, RaftproofError, UsageError, unknown_name
from raftproof.model.properties import Property
from raftproof.model.system import System

MODULE = "raftproof_model"
"""The name of the module. That of the file could replace a module in use, such as `queue`."""


class ModelFile(NamedTuple):
    """The file, and the system and properties that it defines."""

    path: Path
    system: System
    properties: tuple[Property, ...]


def is_model_file(argument: str) -> bool:
    return argument.endswith(".py") or argument.rpartition(":")[0].endswith(".py")


def load_model(argument: str) -> ModelFile:
    """Run FILE.py or FILE.py:NAME; return its PROPERTIES, and the system in NAME, by default in SYSTEM.

    Raises:
        UsageError: There is no such file or name.
        FormatError: The file raises an exception, or a variable is of another type.
    """
    if not is_model_file(argument):
        raise UsageError(f"invalid model {argument!r}: expected FILE.py, or FILE.py:NAME")
    file, _, name = (f"{argument}:SYSTEM" if argument.endswith(".py") else argument).rpartition(":")
    variables = vars(_executed(Path(file)))
    system = variables.get(name)
    if not isinstance(system, System):
        systems = [each for each, value in variables.items() if isinstance(value, System)]
        if systems and name not in variables:
            raise unknown_name(f"system in {file}:", name, systems, f"expected {file}:{systems[0]}")
        raise FormatError(file, 0, f"expected {name} = System([...]), or {name} = shared_variables(initial, actions)")
    properties = variables.get("PROPERTIES")
    is_list = isinstance(properties, list | tuple)
    if not (is_list and properties and all(isinstance(each, Property) for each in properties)):
        raise FormatError(file, 0, "expected a list of properties, such as PROPERTIES = [always(name, predicate)]")
    for each in properties:
        if each.over == "pair" and len(system.processes) < 2:
            raise FormatError(file, 0, f"{each.name} is over pairs, but there is only one process: it says nothing")
    return ModelFile(Path(file), system, tuple(properties))


def _executed(path: Path) -> ModuleType:
    if not path.is_file():
        raise UsageError(f"cannot read {path}: there is no such file")
    resolved = path.resolve()
    module = ModuleType(MODULE)
    module.__file__ = str(resolved)
    sys.modules[MODULE] = module  # dataclasses look up their module
    if str(resolved.parent) not in sys.path:
        sys.path.append(str(resolved.parent))  # for the modules in its directory
    try:
        # Not by `import`: its cached bytecode would miss an edit within the same second.
        with redirect_stdout(sys.stderr):  # stdout is the report's, and may be JSON
            exec(compile(resolved.read_bytes(), resolved, "exec", dont_inherit=True), vars(module))
    except SyntaxError as error:
        raise FormatError(error.filename or str(path), error.lineno or 0, f"SyntaxError: {error.msg}") from error
    except (Exception, SystemExit) as error:
        raise _located(error, path) from error
    return module


@contextmanager
def blaming(model: ModelFile) -> Iterator[None]:
    """Raise FormatError for an exception from the model's file, such as one in `inputs`: it is no bug of ours."""
    try:
        yield
    except RaftproofError:
        raise
    except Exception as error:
        located = _located(error, model.path)
        if not located.line:
            raise
        raise located from error


def _located(error: BaseException, path: Path) -> FormatError:
    """Return an exception with its last line in a file, or else in a module next to it; line 0 if it has none there."""
    text = f"{type(error).__name__}: {error}"
    places = [(Path(frame.f_code.co_filename), line) for frame, line in traceback.walk_tb(error.__traceback__)]
    own = [(path, line) for file, line in places if file == path.resolve()]
    nearby = [(file, line) for file, line in places[1:] if file.parent == path.resolve().parent]
    file, line = (own or nearby or [(path, 0)])[-1]
    return FormatError(str(file), line, text)
