"""The event log of a run, which go/simulation prints as JSON text sequences (RFC 7464) amid the library's output."""

import re
from typing import Literal

import msgspec
from msgspec import Struct

from raftproof.judging.threads.schedules import SingleFault

FIRST_COMMAND = 1_000_000_001
NOBODY = -1

RECORD = re.compile(rb"\x1e(\{\"kind\".*\})\n")


class RecordedEntry(Struct, frozen=True, gc=False):
    """A log entry. The command is 0 if it is none of the simulation's, such as a no-op."""

    term: int
    command: int


class RecordedState(Struct, frozen=True):
    """The variables of Figure 2. The log has the entries after `offset`; the disk's snapshot ends at `saved`."""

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
    """Something that happens at `time`, in microseconds. Most kinds happen at a `server`.

    | `kind` | Meaning |
    |---|---|
    | library, end | the first event, with the name and `features`; the last one, with a reached limit in `text` |
    | step | the step with the id `index` begins |
    | start, crash, failure | `failure`: a panic or an exit is next |
    | partition, elect, transfer, watch | the steps of these names |
    | recover, liveness_test_ends | `servers` are down. If `ok`, the others must apply `command` or a later one |
    | waiter | in a stall, a goroutine waits at `place` for `text`; `ok`: it holds a lock |
    | fault, resume | a fault, of the message of `call` or at `place`; `ok`: under a lock. A pause ends |
    | leadership | the server says that it is in `term`; `ok`: it leads. It was asked `age` microseconds earlier |
    | propose, promise | it gets `command`; it says that this will be at `index` in `term` |
    | vote | it grants its vote in `term` to `peer` |
    | apply | of `command` at `index`. For the first time of an index, `servers` have the command on their disks |
    | snapshot, restore | up to `index`; `content` is the index that the restored data really has |

    If an apply or a restore came through a channel, the goroutine `sender` sent it at `place`; `ok`: under a lock.

    Only in a detailed run:

    | call, deliver, reply, return | the way of `call` between `server` and `peer`; `text` has its own fields |
    | saved | the entries of `call` are on the disk before the reply |
    | state, unreadable | its `state` has changed, before `place`, in the handler of `call`; `text`: why it is unknown |
    """

    kind: Literal[
        "library", "end", "step", "start", "crash", "failure", "partition", "elect", "transfer", "watch", "recover",
        "liveness_test_ends", "waiter", "fault", "resume", "leadership", "propose", "promise", "vote", "apply", "snapshot",
        "restore", "call", "deliver", "reply", "return", "saved", "state", "unreadable",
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
