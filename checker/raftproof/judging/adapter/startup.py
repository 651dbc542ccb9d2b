"""Start an adapter from what the user has passed: a command, a server class, or an adapter object."""

import os
import pickle
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

from raftproof.common.errors import UsageError
from raftproof.common.worker_process import can_pickle
from raftproof.judging.adapter.child_process import AdapterProcess
from raftproof.judging.adapter.coverage.recording import CoverageRecording
from raftproof.judging.adapter.protocol import Adapter
from raftproof.kit import Cluster, Host, Server

Command = str | Path | Sequence[str | Path]

AdapterOrCommand = Command | type[Server] | Callable[[Host], Server] | Adapter
"""The ways to specify an adapter: a command, or a server class, server factory or `Adapter` to run in this process."""


def is_command(given: AdapterOrCommand) -> bool:
    return isinstance(given, Path | Sequence)


@contextmanager
def running(given: AdapterOrCommand, timeout: float, recording: CoverageRecording | None = None) -> Iterator[Adapter]:
    """Start an adapter for the duration of a `with` block.

    If `given` is already an adapter object, it is used as it is, and is not stopped afterwards.
    """
    if isinstance(given, Path | Sequence):
        with closing(AdapterProcess(command_words(given), timeout, recording)) as process:
            yield process
    elif callable(given):
        with closing(Cluster(getattr(given, "__name__", "your server"), given)) as cluster:
            yield cluster
    else:
        yield given


def command_words(command: Command) -> str | list[str]:
    if isinstance(command, Path):
        return [str(command.absolute())]  # Path("./adapter") drops the dot, and would be searched for on the PATH
    return command if isinstance(command, str) else [os.fspath(word) for word in command]


def require_importable(adapter: Adapter) -> None:
    """Raise UsageError if an in-process adapter cannot be pickled and sent to worker processes."""
    # A worker has another main module, so it would not find a class that is defined in the user's script.
    if not can_pickle(adapter) or b"__main__" in pickle.dumps(adapter):
        raise UsageError(
            f"other processes cannot import {adapter.name}: omit `workers` and `ray` to run it in this process, or "
            "define it at the top level of a module that is not the main script"
        )
