"""Decide where modules come from, so that a Python file runs only if the user has asked for it.

The current folder may contain someone else's files, such as saved counterexamples or a student's submission. It is
therefore never put on `sys.path`, neither here nor in the processes that raftproof starts. Even the end of `sys.path`
would be unsafe, because many libraries try to import optional modules, and would find a `scipy.py` in the folder.
"""

import os
import sys
from collections.abc import Mapping, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from traceback import walk_stack
from types import ModuleType
from typing import Any


def interpreter_command(*arguments: str) -> list[str]:
    """Return the command that starts this Python without the current folder, or a script's folder, on `sys.path`."""
    return [sys.executable, "-P", *arguments]


def environment_with_import_path() -> dict[str, str]:
    """Return the environment for a child process, with a PYTHONPATH that lets it import this process's modules."""
    return os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}


def drop_current_folder() -> None:
    """Remove the current folder from the front of `sys.path`, where `python -m` puts it."""
    if not sys.flags.safe_path and sys.path[0] == os.getcwd():
        del sys.path[0]


class UserModuleFinder:
    """Finds the modules that the user has named, and the modules that those import from their own folder.

    It is the last finder that Python asks, so a user's file never replaces an installed module.
    """

    def __init__(self) -> None:
        self.folders: dict[str, Path] = {}
        """The folder of each top-level module that the user has named."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if path is not None:  # Python finds a submodule through its package
            return None
        folder = self.folders.get(name) or import_root(importing_module())
        if folder not in self.folders.values():
            return None
        return PathFinder.find_spec(name, [str(folder)])


USER_MODULES = UserModuleFinder()


def is_module_name(text: str) -> bool:
    """Return whether a text names a module, such as "package.rules", rather than a file."""
    return all(part.isidentifier() for part in text.split(".")) and not text.endswith(".py")


def allow_user_module(name: str, folder: Path) -> None:
    """Let a module that the user has named be imported from a folder, and let it import its neighbours there."""
    USER_MODULES.folders[name.partition(".")[0]] = folder
    if USER_MODULES not in sys.meta_path:
        sys.meta_path.append(USER_MODULES)


def importing_module() -> Mapping[str, Any]:
    """Return the global variables of the module whose import is being resolved."""
    for frame, _ in walk_stack(sys._getframe()):
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        if frame.f_globals is not globals() and package not in ("importlib", "pkgutil"):  # they import for others
            return frame.f_globals
    return {}


def import_root(module: Mapping[str, Any]) -> Path | None:
    """Return the folder that contains a module or its outermost package, given the module's global variables."""
    file = module.get("__file__")
    if not file:
        return None
    package = module.get("__package__")
    folder = Path(file).parent
    for _ in package.split(".") if package else ():
        folder = folder.parent
    return folder
