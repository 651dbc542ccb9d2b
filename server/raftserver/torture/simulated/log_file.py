"""The log file of a simulated run."""

import asyncio
import codecs
import logging
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, TextIO, cast

import structlog
from structlog.contextvars import merge_contextvars

from raftproof.server_support.files import replacing


@contextmanager
def logging_to(path: Path) -> Iterator[None]:
    """Write the logs of all servers to one file, with the time of the running loop.

    The log replaces an older file when the block ends, even if the run has failed, unless a write has failed.
    """
    now = asyncio.get_running_loop().time

    def render(_: object, __: str, fields: Any) -> str:
        head = f"{now():8.3f} {fields.pop('server', ''):4} {fields.pop('event')}"
        return "  ".join([head, *(f"{name}={value}" for name, value in fields.items())])

    before = structlog.get_config() if structlog.is_configured() else None
    with ExitStack() as stack:
        file = cast("TextIO", codecs.getwriter("utf-8")(stack.enter_context(replacing(path))))
        structlog.configure(
            processors=[merge_contextvars, render],
            wrapper_class=structlog.make_filtering_bound_logger(logging.INFO),
            logger_factory=structlog.WriteLoggerFactory(file),
        )
        try:
            yield
        except BaseException as error:
            if not isinstance(error, OSError):
                stack.close()  # the log explains the failure
            raise
        finally:
            if before:
                structlog.configure(**before)
            else:  # nodes use `logging` only while structlog is not configured
                structlog.reset_defaults()
