"""Logging of unexpected exceptions and rate-limited warnings."""

import asyncio
from time import monotonic
from typing import Any

from raftimpl.logs import logger

WARNING_INTERVAL_S = 1.0
"""Minimum time in seconds between two warnings of one kind."""


def report(error: BaseException) -> None:
    """Pass an unexpected exception to the event loop's handler, which logs the traceback."""
    asyncio.get_running_loop().call_exception_handler({"message": "a request made the server fail", "exception": error})


def report_failure(task: "asyncio.Task[None]") -> None:
    """Report the exception of a background task; for `add_done_callback`."""
    if not task.cancelled() and (error := task.exception()) is not None:
        report(error)


class RateLimitedWarning:
    """A warning that clients can trigger at will. It is logged at most once a second."""

    def __init__(self, event: str) -> None:
        self._event = event
        self._due = 0.0
        self._suppressed = 0

    def __call__(self, **fields: Any) -> None:
        if monotonic() < self._due:
            self._suppressed += 1
            return
        logger.warning(self._event, **fields, suppressed=self._suppressed)
        self._due = monotonic() + WARNING_INTERVAL_S
        self._suppressed = 0
