"""Run a command, and find the files that it uses before and after it fixes its exit code."""

import ast
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterable, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

from tests.conftest import ROOT
from tests.structure.test_source_conventions import PACKAGES
from tests.structure.trust import recorder
from tests.support.programs import program_of


class Call(NamedTuple):
    file: str
    function: str
    names: list[str]
    """The global variables and attributes that the function mentions."""


class UsedFiles(NamedTuple):
    before_exit_code: set[Path]
    after_exit_code: set[Path]


def run_traced(arguments: Sequence[str], logs: Path) -> subprocess.CompletedProcess[str]:
    """Run a command. Each of its Python processes writes its calls to a file in the new directory `logs`."""
    logs.mkdir()
    shutil.copy(recorder.__file__, logs / "sitecustomize.py")
    command = [sys.executable, "-m", program_of(arguments[0]).name, *arguments]
    environment = os.environ | {"PYTHONPATH": str(logs)}
    return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)


def read_logs(logs: Path) -> UsedFiles:
    """Split each log at its last call of `exit_code`. A worker has no such call, so all of its work comes before."""
    used = UsedFiles(set(), set())
    for log in logs.glob("*.calls"):
        calls = [Call(*json.loads(line)) for line in log.read_text(encoding="utf-8").splitlines()]
        ends = [number for number, call in enumerate(calls, 1) if call.function == "exit_code"]
        end = max(ends, default=len(calls))
        used.before_exit_code.update(files_used_by(calls[:end]))
        used.after_exit_code.update(files_used_by(calls[end:]))
    return used


def files_used_by(calls: Iterable[Call]) -> set[Path]:
    """Return the files of some functions and of the constants that they mention, since a table can decide a verdict."""
    files = set()
    for call in calls:
        path = Path(call.file)
        constants = imported_constants(path)
        files |= {path, *(constants[name] for name in call.names if name in constants)}
    return files


@cache
def imported_constants(path: Path) -> dict[str, Path]:
    """Return the defining file of each constant that a file imports, by name or as a part of a whole module."""
    constants: dict[str, Path] = {}
    stub = path.with_suffix(".pyi")
    for node in ast.walk(syntax_of(stub if stub.is_file() else path)):
        if isinstance(node, ast.ImportFrom) and node.level:
            node.module = ".".join([*path.parent.relative_to(ROOT / "checker").parts, str(node.module)])
        if isinstance(node, ast.ImportFrom) and (source := file_of(str(node.module))):
            for alias in node.names:
                if module := file_of(f"{node.module}.{alias.name}"):
                    constants |= dict.fromkeys(defined_constants(module), module)
                elif alias.name.isupper():
                    passed_on = imported_constants(source) if source.name == "__init__.py" else {}
                    constants[alias.asname or alias.name] = passed_on.get(alias.name, source)
    return constants


@cache
def defined_constants(path: Path) -> list[str]:
    names = (node for node in ast.walk(syntax_of(path)) if isinstance(node, ast.Name))
    return [name.id for name in names if name.id.isupper() and isinstance(name.ctx, ast.Store)]


def syntax_of(path: Path) -> ast.Module:
    return ast.parse(path.read_bytes())


@cache
def file_of(module: str) -> Path | None:
    """Return the file of a module of a traced package; None for any other name."""
    package = module.partition(".")[0]
    if package not in recorder.TRACED_PACKAGES:
        return None
    stem = PACKAGES[package].joinpath(*module.split("."))
    return next((path for path in (stem.with_suffix(".py"), stem / "__init__.py") if path.is_file()), None)
