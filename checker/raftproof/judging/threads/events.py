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

    Each field has one meaning, but an event sets only the fields that its `kind` needs:

    - library: The first event, which gives the `library`'s name and its `features`.
    - end: The last event. It names the `limit` that stopped the run, if any.
    - step: The schedule's step with the id `step` begins.
    - start, crash, failure: `server` starts, is crashed, or is about to panic or exit.
    - partition, elect, transfer, watch: The `ScheduleStep` of this name takes effect.
    - recover, recovery_ends: A liveness test begins or ends. The servers that are not `cut_off` must elect a leader
      or, with `needs_commit`, apply `command` or a later command.
    - waiter: After a stall, a goroutine at `place` `waits_for` something, such as "sync.Mutex.Lock".
    - fault: A `fault` hits the message of `call`, or the goroutine at `place`.
    - resume: A paused goroutine continues.
    - leadership: The server reports its `term` and whether it `is_leader`. It was asked `age` microseconds earlier.
    - propose: The server is given `command`.
    - accept: The server accepts `command`, and returns the `index` and `term` of the new entry.
    - vote: The server votes for `peer` in `term`.
    - apply: The server applies `command` at `index`. The first event for an index lists in `stored_on` the servers
      that have the command on disk.
    - snapshot, restore: The server takes or restores a snapshot up to `index`. `content` is the index at which the
      restored data really ends. If an apply or a restore came through a channel, the goroutine `sender` sent it.

    A detailed run also records these kinds:

    - call, deliver, reply, return: The four stages of the RPC `call` between `server` and `peer`. `message_fields`
      shows the `message` in the library's own format.
    - saved: The entries in `call` reached the disk before the reply was sent.
    - state: The server's `state` changed before it reached `place`, possibly while handling `call`.
    - unreadable: The server's state cannot be read, for the reason in `why_unreadable`.
    """

    kind: Literal[
        "library", "end", "step", "start", "crash", "failure", "partition", "elect", "transfer", "watch", "recover",
        "recovery_ends", "waiter", "fault", "resume", "leadership", "propose", "accept", "vote", "apply",
        "snapshot", "restore", "call", "deliver", "reply", "return", "saved", "state", "unreadable",
    ]  # fmt: skip
    time: int = 0  # in microseconds
    step: int = 0
    age: int = 0
    server: int = 0
    peer: int = 0
    cut_off: tuple[int, ...] = ()
    stored_on: tuple[int, ...] = ()
    term: int = 0
    index: int = 0
    command: int = 0
    content: int = 0
    is_leader: bool = False
    needs_commit: bool = False
    call: int = 0
    sender: int = 0
    message: RecordedMessage | None = None
    message_fields: str = ""
    state: RecordedState | None = None
    fault: SingleFault | None = None
    place: str = ""  # the source line at which a goroutine is
    holds_lock: bool = False  # whether that goroutine holds a lock
    waits_for: str = ""
    why_unreadable: str = ""
    limit: str = ""
    library: str = ""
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
