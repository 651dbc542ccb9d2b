"""The replicated state machine: applies batches of writes from the log to the store, each batch once.

A server combines its clients' writes into numbered batches. A batch that occurs twice in the log is recognized by its
number and skipped the second time (thesis, section 6.3).
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import chain
from typing import NamedTuple

from raftimpl.codec import ENCODER, decoder
from raftimpl.core.types import Configuration, InvariantViolationError, MalformedInputError
from raftimpl.store.contents import Steps, result_of
from raftimpl.store.errors import RequestError
from raftimpl.store.requests import Member, MemberChange, Response, StoreMessage, Write
from raftimpl.store.snapshots import Sessions, decode_frames, encode_frame, from_records
from raftimpl.store.store import Store

MAX_INCARNATION_INCREASE = 2**32
"""The largest increase of a server's incarnation between two batches. Other batches are ignored, because an invalid one
must not use up the numbers."""


BatchNumber = tuple[int, int]
"""The incarnation and the sequence number of a batch; later batches are greater. A plain tuple, because every log entry
makes one."""

NO_BATCH: BatchNumber = (0, 0)


class Batch(StoreMessage, frozen=True):
    """The content of a log entry: writes from clients of one server.

    `origin` is the server, `incarnation` increases with each of its starts, `sequence` numbers the batches of an
    incarnation from 1.
    """

    origin: int
    incarnation: int
    sequence: int
    requests: tuple[Write, ...]


encode_batch: Callable[[Batch], bytes] = ENCODER.encode
decode_batch = decoder(Batch, "invalid batch")
decode_member_change = decoder(MemberChange, "invalid member change")


class Applied(NamedTuple):
    """An applied batch: the response or error for each request. A repeated batch has none."""

    origin: int
    incarnation: int
    sequence: int
    answers: tuple[Response | RequestError, ...]
    is_repeated: bool


class Machine:
    """The replicated state machine: the store, and the number of each server's last batch.

    All servers that have applied the same log have equal machines.
    """

    def __init__(self) -> None:
        self.store = Store()
        self.sessions: dict[int, BatchNumber] = {}
        """The last applied batch of each server."""
        self.applied_index = 0
        self.members: dict[int, Member] = {}
        """The members that have changed since the cluster began, by number."""
        self.last_change = 0
        """The index of the last entry that has changed them."""

    def apply(
        self, index: int, command: bytes | None, with_reads: bool = True, configuration: Configuration | None = None
    ) -> Applied | None:
        """Apply a log entry without interruption; see `apply_in_steps`."""
        applied = result_of(self.apply_in_steps(index, command, with_reads, configuration))
        result_of(self.store.collect_garbage())
        return applied

    def apply_in_steps(
        self, index: int, command: bytes | None, with_reads: bool = True, configuration: Configuration | None = None
    ) -> Steps[Applied | None]:
        """Apply the log entry at an index, which must be the next; `command` is None for a no-op.

        `configuration` is that of an entry that changes it. Its command is a MemberChange. Between the steps, the store
        may be read, but `to_snapshot` must not be called.

        Without `with_reads`, the ranges of transactions are not read: no client of this server waits for the results.

        Returns None for a no-op, a changed member, and an invalid batch, which all servers skip. Raises
        InvariantViolationError for any other index: applying an entry twice, or skipping one, would make this server's
        store differ.
        """
        if index != self.applied_index + 1:
            raise InvariantViolationError(f"cannot apply entry {index} after entry {self.applied_index}")
        applied = None
        if configuration is None:
            applied = yield from self._apply_batch(command, with_reads)
        else:
            self._change_member(index, command, configuration)
        self.applied_index = index
        return applied

    def _apply_batch(self, command: bytes | None, with_reads: bool) -> Steps[Applied | None]:
        try:
            batch = decode_batch(command or b"")
        except MalformedInputError:
            return None
        number = (batch.incarnation, batch.sequence)
        last = self.sessions.get(batch.origin)
        last_incarnation, _ = last or NO_BATCH
        if batch.incarnation > last_incarnation + MAX_INCARNATION_INCREASE:
            return None
        if last and number <= last:
            return Applied(batch.origin, *number, (), is_repeated=True)
        self.sessions[batch.origin] = number
        answers: list[Response | RequestError] = []
        for request in batch.requests:
            try:
                answers.append((yield from self.store.apply_in_steps(request, with_reads)))
            except RequestError as error:
                answers.append(error.with_traceback(None))  # a traceback would keep the objects in its frames alive
        return Applied(batch.origin, *number, tuple(answers), is_repeated=False)

    def _change_member(self, index: int, command: bytes | None, configuration: Configuration) -> None:
        """Update the data of a member. Of two concurrent updates, the second has no effect."""
        with suppress(MalformedInputError):
            change = decode_member_change(command or b"")
            if change.member.number not in self.members or change.last_change == self.last_change:
                self.members[change.member.number] = change.member
        self.members = {
            number: self.members[number] for number in sorted(self.members) if number in configuration.members
        }
        self.last_change = index

    def to_snapshot(self) -> Iterator[bytes]:
        """Return the encoded state, in pieces of limited size. Equal machines have equal encodings.

        The machine may change before they are read. Takes about 0.1 us per key; reading the pieces takes longer.
        """
        sessions = tuple((origin, *number) for origin, number in self.sessions.items())
        first = Sessions(self.applied_index, sessions, tuple(self.members.values()), self.last_change)
        return chain((encode_frame(first),), self.store.to_snapshot().chunks())


def from_snapshot(chunks: Iterable[bytes]) -> Machine:
    """Return the machine for an encoded snapshot, in pieces of any size. Raises MalformedInputError."""
    stream = decode_frames(chunks)
    first = next(stream, None)
    if not isinstance(first, Sessions):
        raise MalformedInputError("invalid snapshot: expected a Sessions record first")
    machine = Machine()
    machine.store = Store(from_records(stream))
    machine.applied_index = first.applied_index
    machine.sessions = {origin: (incarnation, sequence) for origin, incarnation, sequence in first.sessions}
    machine.members = {member.number: member for member in first.members}
    machine.last_change = first.last_change
    return machine
