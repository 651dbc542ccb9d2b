"""Describe an exception for raftproof: its text, its traceback, and which lines belong to the adapter."""

import linecache
import sys
from asyncio import CancelledError
from collections.abc import Mapping
from os.path import basename
from traceback import walk_tb
from types import FrameType, ModuleType
from typing import Any, TypeGuard

from raftproof.common.errors import UsageError

KIT = "raftproof.kit"

MAX_FRAMES = 30

FAILURES = (Exception, SystemExit, CancelledError)
"""The exception types that count as a failure of the library when a server raises them."""

FIRST_MISUSE: list[UsageError] = []
"""The first usage error that the kit has raised into the library's code during the present request, if any."""


def misuse(problem: str) -> UsageError:
    """Return a usage error to raise into the library's code. It ends the request even if the library catches it."""
    error = UsageError(problem)
    if not FIRST_MISUSE:
        FIRST_MISUSE.append(error)
    return error


def is_interruption(error: BaseException | None) -> TypeGuard[BaseException]:
    """Return whether an exception stops the test from outside, like Ctrl-C or the time limit of pytest-timeout."""
    return error is not None and not isinstance(error, FAILURES)


def describe_failure(error: BaseException) -> dict[str, Any]:
    """Return the response for an exception. Its traceback omits the kit and the standard library."""
    frames = [
        {
            "file": frame.f_code.co_filename,
            "line": line,
            "function": frame.f_code.co_qualname,
            "code": linecache.getline(frame.f_code.co_filename, line).strip(),
            "in_adapter": uses_kit(frame.f_globals),
        }
        for frame, line in walk_tb(error.__traceback__)
        if not is_runtime(frame)
    ]
    return {"error": f"{type(error).__name__}: {error}", **({"traceback": frames[-MAX_FRAMES:]} if frames else {})}


def is_runtime(frame: FrameType) -> bool:
    """Return whether a frame belongs to the kit or to the standard library."""
    module: str = frame.f_globals.get("__name__", "")
    return module.startswith((KIT, "time_machine")) or module.partition(".")[0] in sys.stdlib_module_names


def user_frame(frame: FrameType | None) -> FrameType | None:
    """Return the innermost caller that belongs neither to the kit nor to the standard library, if there is one."""
    while frame is not None and is_runtime(frame):
        frame = frame.f_back
    return frame


def user_line(frame: FrameType) -> str:
    """Return the place of the `user_frame`, such as "raft.py:42"."""
    frame = user_frame(frame) or frame
    return f"{basename(frame.f_code.co_filename)}:{frame.f_lineno}"


def uses_kit(namespace: Mapping[str, Any]) -> bool:
    """Return whether a module imports the kit or one of its classes. Such a module is a part of the adapter."""
    for value in list(namespace.values()):
        if isinstance(value, ModuleType) and value.__name__ in ("raftproof", KIT):
            return True
        if isinstance(value, type) and any(base.__module__.startswith(KIT) for base in value.__mro__):
            return True
    return False
