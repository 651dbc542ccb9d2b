"""Reads the event log of a run.

go/simulation prints the events as JSON text sequences (RFC 7464), mixed with the library's own output.
"""

import re
from typing import Literal

import msgspec
from msgspec import Struct

from raftproof.judging.threads.schedules import SingleFault

FIRST_COMMAND = 1_000_000_001
NOBODY = -1

RECORD = re.compile(rb"\x1e(\{\"kind\".*\})\n")


class RecordedEntry(Struct, frozen=True, gc=False):
    """A log entry. `command` is 0 for an entry that the simulation did not propose, such as a no-op."""

    term: int
    command: int


class RecordedState(Struct, frozen=True):
    """A server's Raft state (Figure 2 of the paper), as read from the library.

    `log` contains only the entries after index `offset`. `saved` is the last index of the snapshot on disk.
    """

    term: int
    vote: int
    commit: int
    offset: int
    log: tuple[RecordedEntry, ...] = ()
    saved: int = 0


class RecordedMessage(Struct, frozen=True):
    """A request or a reply, as go/simulation/library.go defines it."""

    type: str
    term: int = 0
    index: int = 0
    index_term: int = 0
    entries: tuple[RecordedEntry, ...] = ()
    commit: int = 0
    ok: bool = False
    content: int | None = None


class RunEvent(Struct, frozen=True, gc=False):
    """One record in the event log of a run.

    `time` is in microseconds. The meaning of the other fields depends on `kind`:

    - library: The first event, which gives the library's name and `features`.
    - end: The last event. If the run reached a limit, `text` names it.
    - step: The schedule's step with the id `index` begins.
    - start, crash, failure: `server` starts, is crashed, or is about to panic or exit.
    - partition, elect, transfer, watch: The `ScheduleStep` of this name takes effect.
    - recover, recovery_ends: A liveness test begins or ends. `servers` stay down during the test. If `ok` is set,
      the other servers must apply `command` or a later command.
    - waiter: After a stall, a goroutine is waiting at `place` for `text`. `ok` means that it holds a lock.
    - fault: A `fault` hits the message of `call`, or the goroutine at `place`. `ok` means that a lock is held.
    - resume: A paused goroutine continues.
    - leadership: The server reports its `term`, and `ok` if it leads. It was asked `age` microseconds earlier.
    - propose: The server is given `command`.
    - promise: The server accepts `command`, and returns the `index` and `term` of the new entry.
    - vote: The server votes for `peer` in `term`.
    - apply: The server applies `command` at `index`. When an index is first applied, `servers` lists the servers that
      have the command on disk.
    - snapshot, restore: The server takes or restores a snapshot up to `index`. `content` is the index at which the
      restored data really ends.

    If an apply or a restore came through a channel, the goroutine `sender` sent it at `place`, and `ok` means that this
    goroutine held a lock.

    A detailed run also records these kinds:

    - call, deliver, reply, return: The four stages of the RPC `call` between `server` and `peer`. `text` shows the
      library's own message fields.
    - saved: The entries in `call` reached the disk before the reply was sent.
    - state: The server's `state` changed before it reached `place`, possibly while handling `call`.
    - unreadable: The server's state cannot be read, for the reason in `text`.
    """

    kind: Literal[
        "library", "end", "step", "start", "crash", "failure", "partition", "elect", "transfer", "watch", "recover",
        "recovery_ends", "waiter", "fault", "resume", "leadership", "propose", "promise", "vote", "apply",
        "snapshot", "restore", "call", "deliver", "reply", "return", "saved", "state", "unreadable",
    ]  # fmt: skip
    time: int = 0
    age: int = 0
    server: int = 0
    peer: int = 0
    servers: tuple[int, ...] = ()
    term: int = 0
    index: int = 0
    command: int = 0
    content: int = 0
    ok: bool = False
    call: int = 0
    sender: int = 0
    message: RecordedMessage | None = None
    state: RecordedState | None = None
    fault: SingleFault | None = None
    place: str = ""
    text: str = ""
    features: tuple[str, ...] = ()
    work: int = 0
    digest: int = 0
    """A hash of the times, the senders and the receivers of all messages so far."""


DETAILS = frozenset(["call", "deliver", "reply", "return", "saved", "state", "unreadable"])

DECODER = msgspec.json.Decoder(list[RunEvent])


def events_in(output: bytes) -> list[RunEvent]:
    return DECODER.decode(b"[" + b",".join(RECORD.findall(output)) + b"]")


def server_name(server: int) -> str:
    return f"s{server}"


def command_name(command: int, no_op: str = "a no-op") -> str:
    return f"x{command - FIRST_COMMAND + 1}" if command >= FIRST_COMMAND else no_op
