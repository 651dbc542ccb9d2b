"""One copy of the replicated state: the state machine, the members, and the number of each server's last batch.

A server groups its clients' commands into numbered batches. If a batch appears twice in the log, the replica recognizes
its number and skips the duplicate (thesis, section 6.3). It also skips a batch that a later batch has overtaken. When a
client sends a command twice, the duplicate is recognized by its request id, if the client gave one.
"""

import reprlib
from asyncio import CancelledError
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import Any, NamedTuple

import msgspec
from msgspec import inspect as schema
from msgspec.structs import replace

from raftimpl.core.types import Configuration, InvariantViolationError, MalformedInputError
from raftserver.common.codec import ENCODER, decoder
from raftserver.common.time_slicing import Steps, result_of, split
from raftserver.node.checksums import ResultChecksum
from raftserver.node.disk_machine import OnDisk
from raftserver.node.errors import DiskError, StateMachineError
from raftserver.node.machine import (
    InOneStep,
    SteppedMachine,
    copied,
    dropped_field,
    encodes_as,
    failure,
    name_of,
    result_type_of,
    schema_of,
)
from raftserver.node.records import (
    BatchWithIds,
    Checksum,
    ChecksumKind,
    Member,
    Sessions,
    SessionsWithHorizon,
    decode_cluster_id,
    decode_comparison_point,
    decode_envelope,
    decode_envelope_with_ids,
    decode_first_horizon,
    decode_member_change,
    decode_sessions,
)
from raftserver.node.request_ids import AppliedRequests

MAX_INCARNATION_INCREASE = 2**32
"""The largest increase of a server's incarnation between two batches. Other batches are ignored, because an invalid one
must not use up the numbers."""

LENGTH_BYTES = 4
"""The size of the length prefix of a snapshot's Sessions record. The state machine's pieces follow that record."""

BatchNumber = tuple[int, int]
"""A batch's (incarnation, sequence number), which is greater for later batches. It is a plain tuple for speed, because
every log entry creates one."""

NO_BATCH: BatchNumber = (0, 0)

ENVELOPE_SCHEMA = schema_of(BatchWithIds[msgspec.Raw])

NewMachine = Callable[[], Any]
"""A factory that returns a `StateMachine` or a `SteppedMachine` in its initial state."""


class Applied(NamedTuple):
    """An applied batch, with the result of each command. A duplicate batch has no results."""

    origin: int
    incarnation: int
    sequence: int
    results: tuple[Any, ...]
    is_repeated: bool


class Replica:
    """One server's copy of the replicated state. Servers that have applied the same log have equal replicas.

    Raises ConfigurationError for an invalid state machine.
    """

    def __init__(self, new_machine: NewMachine) -> None:
        made = new_machine()
        self.stepped = made if isinstance(made, SteppedMachine) else InOneStep(made)
        self.on_disk = made if isinstance(made, OnDisk) else None
        self.machine: Any = self.on_disk.thread.machine if self.on_disk else made
        """The user's state machine, without any of our wrappers."""
        self.sessions: dict[int, BatchNumber] = {}
        """The number of the last applied batch from each server."""
        self.applied_index = 0
        self.members: dict[int, Member] = {}
        """The members that have changed since the cluster began, by number."""
        self.last_change = 0
        """The index of the last log entry that changed `members`."""
        self.cluster_id: int | None = None
        """The cluster's random id. None until it is applied, and in clusters that an earlier version bootstrapped."""
        self.requests = AppliedRequests(self.stepped.command_type, result_type_of(self.machine))
        self.offers_hash = callable(getattr(self.machine, "state_hash", None))
        self.comparison_version = str(getattr(self.machine, "comparison_version", ""))
        self.has_unchecked_commands = False
        """Whether commands were applied since the last comparison point."""
        self.hash_index = 0
        """The index of the last comparison point that asks for a state hash."""
        self.checksums: list[Checksum] = []
        """The checksums since the last call of `take_checksums`."""
        self.results = ResultChecksum(getattr(self.machine, "compared_result", None))
        self._copies_results = self.stepped is not self.machine  # a user's own `SteppedMachine` does that itself
        self._compares_results = self._copies_results or hasattr(self.machine, "compared_result")
        self.decode_batch = decoder(BatchWithIds[self.stepped.command_type], "invalid batch")  # type: ignore[name-defined]

    @cached_property
    def _command_schema(self) -> schema.Type:
        return schema_of(self.stepped.command_type)

    @property
    def awaits_cluster_id(self) -> bool:
        """Whether a ClusterId takes effect: only the first one does, and only before all batches.

        This ensures that the id never changes after a client has written to the cluster.
        """
        return self.cluster_id is None and not self.sessions

    @property
    def is_replaced_in_any_thread(self) -> bool:
        """Whether any thread may load a snapshot into a new machine. Only a user's own `SteppedMachine` allows that."""
        return self.stepped is self.machine

    @property
    def may_snapshot(self) -> bool:
        return not self.on_disk or (self.on_disk.thread.streamed.done() and not self.on_disk.is_ahead)

    def apply(
        self, index: int, content: bytes | None, is_awaited: bool = True, configuration: Configuration | None = None
    ) -> Applied | None:
        """Apply a log entry without interruption; see `apply_in_steps`."""
        applied = result_of(self.apply_in_steps(index, content, is_awaited, configuration))
        collection = self.stepped.tidy_in_steps()
        if collection:
            result_of(collection)
        return applied

    def apply_in_steps(
        self, index: int, content: bytes | None, is_awaited: bool = True, configuration: Configuration | None = None
    ) -> Steps[Applied | None]:
        """Apply the log entry at an index, which must be the next; `content` is None for a no-op.

        `configuration` is the new configuration, if the entry changes it. Between steps, the machine may be read, but
        `to_snapshot` must not be called. If `is_awaited` is false, no client of this server needs the results.

        Returns None for all entries but batches, and for an invalid batch, which all servers skip. Raises
        StateMachineError. Raises InvariantViolationError for any other index: applying an entry twice, or skipping one,
        would make this replica differ.
        """
        if index != self.applied_index + 1:
            raise InvariantViolationError(f"cannot apply entry {index} after entry {self.applied_index}")
        applied = None
        if configuration is not None:
            self._change_members(index, content, configuration)
        elif batch := self._batch_in(content):
            applied = yield from self._apply_batch(batch, is_awaited)
        elif content:
            self._apply_own_record(index, content)
        self.applied_index = index
        return applied

    def _apply_own_record(self, index: int, content: bytes) -> None:
        """Apply an entry that a leader has appended by itself. Entries of later versions are skipped."""
        with suppress(MalformedInputError):
            if self.awaits_cluster_id:
                record = decode_cluster_id(content)
                self.cluster_id = record.id
                self.requests.begin_cluster(record.id, record.keeps_horizon)
        with suppress(MalformedInputError):
            self.requests.begin_horizon(index, decode_first_horizon(content))
        with suppress(MalformedInputError):
            if decode_comparison_point(content).hashes_state:
                self.hash_index = index
            self.has_unchecked_commands = False
            if (checksum := self.results.take()) is not None:
                self.checksums.append(Checksum(index, ChecksumKind.RESULTS, checksum))

    def take_checksums(self) -> list[Checksum]:
        checksums = self.checksums
        self.checksums = []
        return checksums

    def _batch_in(self, content: bytes | None) -> BatchWithIds[Any] | None:
        try:
            batch = self.decode_batch(content or b"")
        except MalformedInputError as error:
            if self.stepped.skips_invalid_commands or not is_batch(content):
                return None
            raise self._unknown_command(str(error)) from error
        if self.stepped.skips_invalid_commands:
            return batch
        if field := self._unknown_field(content or b"", batch):
            raise self._unknown_command(f"unknown field {field}")
        return batch

    def _unknown_field(self, content: bytes, batch: BatchWithIds[Any]) -> str | None:
        """Return the path of an undeclared field in a batch, if any. Each command is checked alone, as in `propose`."""
        if encodes_as(batch.as_sent(), content):
            return None
        envelope = decode_envelope_with_ids(content)
        for encoded, command in zip(envelope.commands, batch.commands, strict=True):
            if field := dropped_field(bytes(encoded), command, self._command_schema):
                return field
        return dropped_field(content, envelope.as_sent(), ENVELOPE_SCHEMA)

    def _unknown_command(self, detail: str) -> StateMachineError:
        return StateMachineError(
            f"entry {self.applied_index + 1} has a command that this version of {name_of(self.machine)} does not"
            f" know: {detail}. Start the node with a version that accepts all commands in its log"
        )

    def _apply_batch(self, batch: BatchWithIds[Any], is_awaited: bool) -> Steps[Applied | None]:
        number = (batch.incarnation, batch.sequence)
        last = self.sessions.get(batch.origin)
        last_incarnation, _ = last or NO_BATCH
        if batch.incarnation > last_incarnation + MAX_INCARNATION_INCREASE:
            return None
        if last and number <= last:
            return Applied(batch.origin, *number, (), is_repeated=True)
        self.sessions[batch.origin] = number
        self.has_unchecked_commands |= bool(batch.commands)
        if batch.commands and self.on_disk and self.on_disk.is_ahead:
            self.results.skip()
        work = self._apply_commands(batch, is_awaited)
        results = yield from (self.on_disk.thread.in_steps(result_of, work) if self.on_disk else work)
        return Applied(batch.origin, *number, results, is_repeated=False)

    def _apply_commands(self, batch: BatchWithIds[Any], is_awaited: bool) -> Steps[tuple[Any, ...]]:
        results = []
        if batch.request_ids:
            self.requests.begin_entry(self.applied_index + 1)
        for position, command in enumerate(batch.commands):
            request_id = batch.request_ids.get(position)
            if request_id is not None:
                if record := self.requests.records.get(request_id):
                    results.append(self.requests.answer(request_id, record, command))
                    continue
                if expired := self.requests.answer_unknown(request_id):
                    results.append(expired)
                    continue
                digest = self.requests.digest(command)  # before the machine can change the command
            try:
                # The retry of a request may come to any node, so all of them need the result.
                result = yield from self.stepped.apply_in_steps(command, is_awaited or request_id is not None)
            except (Exception, CancelledError) as error:
                doing = f"apply {reprlib.repr(command)} in entry {self.applied_index + 1}"
                raise failure(self.machine, doing, error) from error
            if request_id is not None:
                self.requests.add(request_id, digest, result, batch.window)
            if self._compares_results and type(result) in self.results.plain_types:
                self.results.batch.append(result)
            elif self._compares_results:
                self.results.add(result)
            results.append(copied(result) if is_awaited and self._copies_results else result)
        self.results.end_batch()
        return tuple(results)

    def _change_members(self, index: int, content: bytes | None, configuration: Configuration) -> None:
        """Apply a membership change to the member records. Of two concurrent updates, the second has no effect."""
        with suppress(MalformedInputError):  # the entries of joint consensus have no such data
            change = decode_member_change(content or b"")
            if change.member.number not in self.members or change.last_change == self.last_change:
                self.members[change.member.number] = change.member
        if configuration.outgoing:
            for number in configuration.voters & self.members.keys():
                self.members[number] = replace(self.members[number], is_learner=False)
        self.members = {
            number: self.members[number] for number in sorted(self.members) if number in configuration.members
        }
        self.last_change = index

    def to_snapshot(self) -> Generator[bytes]:
        """Return the encoded state in pieces, which stay valid if the replica changes. Requires `may_snapshot`."""
        sessions = tuple((origin, *number) for origin, number in self.sessions.items())
        members = tuple(self.members.values())
        header = SessionsWithHorizon(self.applied_index, sessions, members, self.last_change, self.cluster_id)
        with snapshot_errors(self.machine):
            return joined(self.machine, self.requests.saving(header), self.stepped.snapshot_in_pieces())


@contextmanager
def snapshot_errors(machine: object) -> Iterator[None]:
    """Turn a machine's exception into a StateMachineError, so that it is not mistaken for a failure of the disk."""
    try:
        yield
    except StateMachineError, DiskError:
        raise
    except Exception as error:
        raise failure(machine, "snapshot", error) from error


def joined(machine: object, header: Callable[[], Sessions], pieces: Iterator[bytes]) -> Generator[bytes]:
    try:
        yield encoded_header(header())
        with snapshot_errors(machine):
            yield from pieces
    finally:
        if isinstance(pieces, Generator):  # a disk machine must learn that its reader has given up
            pieces.close()


def encoded_header(header: Sessions) -> bytes:
    record = ENCODER.encode(header)
    return len(record).to_bytes(LENGTH_BYTES) + record


def split_snapshot(pieces: Iterable[bytes]) -> tuple[SessionsWithHorizon, Iterator[bytes]]:
    """Return the header of a snapshot, and the pieces of its state machine. Raises MalformedInputError."""
    length, rest = split(pieces, LENGTH_BYTES)
    record, rest = split(rest, int.from_bytes(length))
    if len(length) < LENGTH_BYTES or len(record) < int.from_bytes(length):
        raise MalformedInputError(f"invalid snapshot: incomplete record of {len(length + record)} bytes at the end")
    return decode_sessions(record), rest


def is_batch(content: bytes | None) -> bool:
    try:
        decode_envelope(content or b"")
    except MalformedInputError as error:
        return isinstance(error.__cause__, RecursionError)  # then another server may have read it
    return True


def from_snapshot(pieces: Iterable[bytes], new_machine: NewMachine) -> Replica:
    """Return the replica in a snapshot, whose pieces have any size. Raises MalformedInputError, StateMachineError."""
    first, state = split_snapshot(pieces)
    replica = Replica(new_machine)
    replica.stepped.restore_from_pieces(state)
    replica.applied_index = first.applied_index
    replica.sessions = {origin: (incarnation, sequence) for origin, incarnation, sequence in first.sessions}
    replica.members = {member.number: member for member in first.members}
    replica.last_change = first.last_change
    replica.cluster_id = first.cluster_id
    replica.requests.load(first)
    replica.results.skip()  # the snapshot may contain commands since the last comparison point
    return replica
