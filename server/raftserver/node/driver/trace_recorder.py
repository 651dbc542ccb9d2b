"""Record every step of one server, with a logical timestamp, in the server's own trace file.

A step is written to the file before any of its effects are visible to other servers. Together, the files therefore
contain every step that another server could have observed, even if servers were killed.

The files may also contain steps that a crash undid before they became visible. To identify such steps, each step's
`records` field holds the number of the last record that must be durable before the step is visible, and each restart
logs how many records it recovered. `raftproof judge trace` drops undone steps when it merges the files,
except where a leader sent its entries before writing them.

Timestamps come from a Lamport clock, which increases with each step and exceeds the clock of every received message.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

import msgspec

from raftimpl import trace_encoding
from raftimpl.core.types import Input, Log, Receive, ServerState, Step
from raftserver.node.storage.files import FILE_MODE, open_for_owner

ENCODER = msgspec.json.Encoder()


class Line(msgspec.Struct, frozen=True, omit_defaults=True):
    """A step (`trace_encoding.step_record`), its logical time, and the last record on disk that it needs.

    A start also names the initial voters in `servers`, because no step shows them.
    """

    clock: int
    records: int
    step: msgspec.Raw
    servers: tuple[str, ...] = ()


class StepRecorder:
    """Writes a node's steps to a file.

    `names` lists all servers, of which the first `initial_size` (by default all) are the initial voters. `clock` is the
    last line's logical time.
    """

    def __init__(self, file: BinaryIO, names: Sequence[str], clock: int = 0, initial_size: int | None = None) -> None:
        self._file = file
        self._names = names
        self._first_voters = tuple(names[:initial_size])
        self._last = clock
        self._unwritten: list[Line] = []  # written once per iteration of the driver, to save system calls

    def started(self, state: ServerState, records: int) -> int:
        """Record a start with the recovered log; return the logical clock to continue from."""
        self._last += 1
        start = trace_encoding.start_record(self._names, state, Log((), state.log.snapshot))
        start.setdefault("log", {"keep": state.log.last_index})  # a leader may have lost all entries after its snapshot
        self._add_line(self._last, records, start, self._first_voters)
        self.flush()
        return self._last

    def stepped(self, clock: int, before: ServerState, input: Input, step: Step, records: int) -> None:
        """Record a step, unless it is a timer without any effect."""
        self._last = clock
        if step.state == before and not step.outputs and not isinstance(input, Receive):
            return
        self._add_line(clock, records, trace_encoding.step_record(self._names, before, input, step.state, step.outputs))

    def _add_line(self, clock: int, records: int, step: trace_encoding.Json, servers: tuple[str, ...] = ()) -> None:
        self._unwritten.append(Line(clock, records, msgspec.Raw(ENCODER.encode(step)), servers))

    def flush(self, visible_after: int | None = None) -> None:
        """Write the recorded steps to the operating system, so that they survive a crash of this process.

        `visible_after` is the last record that they need, if they do not wait for their own records.
        """
        if visible_after is not None:
            self._unwritten = [Line(line.clock, visible_after, line.step) for line in self._unwritten]
        if self._unwritten:
            self._file.write(ENCODER.encode_lines(self._unwritten))
            self._file.flush()
            self._unwritten.clear()

    def close(self) -> None:
        self.flush()
        self._file.close()


def open_recorder(path: Path, names: Sequence[str], initial_size: int | None = None) -> StepRecorder:
    """Continue a trace file, or create one. An incomplete last line is removed.

    The trace contains the commands, so only its owner may read it, and it must not be a symbolic link.

    Raises OSError, or msgspec.DecodeError if the file is not a trace; it is not changed then.
    """
    file = open(path, "a+b", opener=open_for_owner)  # noqa: SIM115
    try:
        clock = truncate_incomplete_line(file)
        with suppress(PermissionError):  # the file may belong to another user, who has chosen its mode
            os.fchmod(file.fileno(), FILE_MODE)
        return StepRecorder(file, names, clock, initial_size)
    except BaseException:
        file.close()
        raise


def truncate_incomplete_line(file: BinaryIO) -> int:
    """Remove an incomplete last line. Return the clock of the last complete line; 0 if there is none."""
    end = file.seek(0, os.SEEK_END)
    tail = b""
    start = end
    while start > 0 and tail.count(b"\n") < 2:
        start = max(0, start - (1 << 16))
        file.seek(start)
        tail = file.read(end - start)
    whole = tail[: tail.rfind(b"\n") + 1]
    lines = whole.splitlines()
    clock = msgspec.json.decode(lines[-1], type=Line).clock if lines else 0
    file.truncate(start + len(whole))
    file.seek(0, os.SEEK_END)
    return clock
