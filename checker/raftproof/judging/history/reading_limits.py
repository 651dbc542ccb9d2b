"""Apply the limits on time and memory to the reading of a history, which is most of the work for an easy one."""

import os
import threading
from collections.abc import Callable
from pathlib import Path

from raftproof.common.errors import RECORDS
from raftproof.common.line_reader import Poll
from raftproof.common.resource_limits import OUT_OF_MEMORY, Budget, Limit, LimitError, interrupt_after
from raftproof.judging.history.loading import LoadedHistory


def load_within(budget: Budget, source: object, load: Callable[[Poll], LoadedHistory]) -> LoadedHistory | Limit:
    """Load a history, or return the limit that has stopped its reading."""

    def poll() -> None:
        budget.require_time_left()
        budget.afford(0)

    try:
        try:
            with interrupt_after(budget.limits.max_seconds if needs_alarm(source) else None):
                return load(poll)
        except KeyboardInterrupt:
            budget.require_time_left()
            raise
    except LimitError as error:
        return error.limit
    except MemoryError:
        return OUT_OF_MEMORY


def needs_alarm(source: object) -> bool:
    """Return whether reading may wait for a pipe, so that only a signal can end it. Only the main thread gets one."""
    if not isinstance(source, str | Path) or os.path.isfile(source) or os.path.isdir(source):
        return False
    return threading.current_thread() is threading.main_thread()


def name_of_source(source: object) -> str:
    if not isinstance(source, str | Path):
        return RECORDS
    return "stdin" if source == "-" else str(source)
