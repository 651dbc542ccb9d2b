"""Detect, at a reproducible moment, that the library will never retrieve the exception of a failed future.

asyncio logs such an exception when the future is destroyed. If the future is part of a reference cycle, that moment
depends on the garbage collector, so the same schedule could fail in a different step each time.
"""

import asyncio
import gc
import weakref
from collections import OrderedDict
from collections.abc import Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import Any, ClassVar

ErrorContext = dict[str, Any]
"""The type of the `context` argument of an asyncio exception handler."""


class UnreadExceptions:
    """Keeps failed futures alive, so that they can be garbage-collected only at a known point, in `take_lost`."""

    _phases: ClassVar[OrderedDict[str, None]] = OrderedDict(stop=None, start=None)
    """The last key is the garbage collector's latest phase. While nobody observes it, the collector may be at work."""

    def __init__(self) -> None:
        self._futures: list[asyncio.Future[Any]] = []
        self._released: dict[int, ErrorContext | None] = {}  # by the id of the future, in the order of their failures
        self._lost: list[ErrorContext] = []

    @classmethod
    @contextmanager
    def observing_collector(cls) -> Iterator[None]:
        """During a block, distinguish the garbage collector's work from that of reference counting."""
        # A callback written in Python would swallow a Ctrl-C that arrives during a collection. The collector passes its
        # phase and a dictionary of statistics, which counts as `last=True`.
        note_collection: Any = cls._phases.move_to_end
        gc.callbacks.append(note_collection)
        note_collection("stop")
        try:
            yield
        finally:
            gc.callbacks.remove(note_collection)
            note_collection("start")

    def watch(self, ended: asyncio.Future[Any]) -> None:
        if is_unread(ended):
            self._futures.append(ended)

    def note_destruction(self, context: ErrorContext) -> None:
        """Record the "exception was never retrieved" report that asyncio makes when it destroys a failed future."""
        if id(context["future"]) in self._released:
            self._released[id(context["future"])] = context
        elif next(reversed(self._phases)) == "stop":
            # The loop has not created this future, so only its reference count gives a reproducible moment.
            self._lost.append(context)

    def take_instances(self, types: tuple[type[BaseException], ...]) -> list[BaseException]:
        """Retrieve and return all unread exceptions of the given types, even if the library might still read them."""
        matching = [future for future in self._futures if is_unread(future) and isinstance(future._exception, types)]
        return [error for future in matching if (error := future.exception())]

    def take_lost(self, owner: object) -> list[ErrorContext]:
        """Return asyncio's reports for the failed futures to which the library no longer has a reference.

        If all remaining futures can be reached from `owner`, a slow garbage collection is skipped.
        """
        if self._futures:
            references = [weakref.ref(future) for future in self._futures if is_unread(future)]
            self._released = {id(reference()): None for reference in references}
            self._futures.clear()
            survivors = {id(reference()) for reference in references if reference() is not None}
            if not refers_to_all(owner, survivors):  # this only saves time, because a collection scans the whole heap
                gc.collect()
            alive = [future for reference in references if (future := reference()) is not None]
            self._futures = list(filter(is_unread, alive))
            self._lost += filter(None, self._released.values())
            self._released = {}
        lost, self._lost = self._lost, []
        return lost


def is_unread(future: asyncio.Future[Any]) -> bool:
    return future._log_traceback


def refers_to_all(root: object, wanted_ids: set[int]) -> bool:
    """Return whether all objects in `wanted_ids` are reachable from `root`, ignoring classes and modules."""
    seen: set[int] = set()
    level = [root]
    while level and not wanted_ids <= seen:
        found = {id(value): value for value in filter(gc.is_tracked, gc.get_referents(*level))}
        level = [value for key, value in found.items() if key not in seen and not is_global(value)]
        seen.update(found)
    return wanted_ids <= seen


def is_global(value: object) -> bool:
    return issubclass(type(value), (type, ModuleType)) or (type(value) is dict and "__spec__" in value)
