"""Recover the longest possible log from the intact snapshots and the readable parts of a damaged write-ahead log.

A fragment is the result of replaying consecutive valid records. Two fragments are never joined, because the lost
records between them may have replaced entries. Every recovered log is therefore a prefix of a log that the server once
had.
"""

import itertools
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from raftimpl.core.types import Entry, Log, Persist, Snapshot
from raftserver.node.errors import DamageError, DiskError
from raftserver.node.storage import wal
from raftserver.node.storage.files import Files

RECORD_START = re.compile(rb"(?=.{4}[\x02\x03].{4}.\xa4type\xa7Persist)", re.DOTALL)
"""Matches the start of a log record: its length, kind and checksum, and the first bytes of an encoded Persist."""

MAX_SEARCH_BYTES = 8 << 30
"""The most bytes to checksum when searching for valid records after damage. Commands may contain false matches."""


@dataclass
class Fragment:
    """The log suffix that a run of consecutive records produces: all entries from `first_index`, even if compacted.

    `snapshots` lists each snapshot that the log started from during those records.
    """

    first_index: int = 1
    entries: list[Entry] = field(default_factory=list)
    snapshots: list[Snapshot] = field(default_factory=list)
    current_term: int = 0
    voted_for: int | None = None

    @property
    def last_index(self) -> int:
        return self.first_index - 1 + len(self.entries)

    def term_at(self, index: int) -> int | None:
        """Return the term of an entry; None if the fragment does not have it."""
        return self.entries[index - self.first_index].term if self.first_index <= index <= self.last_index else None

    def has_last_entry_of(self, snapshot: Snapshot) -> bool:
        """Return whether the snapshot has the same history as the fragment (Log Matching, section 5.3)."""
        return self.term_at(snapshot.last_included_index) == snapshot.last_included_term

    def is_continued_by(self, write: Persist) -> bool:
        snapshot = write.snapshot
        if snapshot and snapshot.last_included_index >= self.first_index and not self.has_last_entry_of(snapshot):
            return False  # the snapshot of a leader has replaced the whole log
        return self.first_index <= write.first_index <= self.last_index + 1

    def apply(self, write: Persist) -> None:
        self.entries[write.first_index - self.first_index :] = write.entries
        self.current_term = write.current_term
        self.voted_for = write.voted_for
        if write.snapshot:
            self.snapshots.append(write.snapshot)

    def log_after(self, snapshot: Snapshot) -> Log | None:
        """Return the log that begins with a snapshot; None if entries are missing, or may not belong to it."""
        skipped = snapshot.last_included_index + 1 - self.first_index
        is_directly_before = skipped == 0 and snapshot in (Snapshot(), *self.snapshots)
        if is_directly_before or self.has_last_entry_of(snapshot):
            return Log(snapshot=snapshot).extended(tuple(self.entries[skipped:]))
        return None

    def terms(self) -> Iterator[tuple[int, int]]:
        """Yield the index and the term of each entry that the fragment knows."""
        for snapshot in self.snapshots:
            yield snapshot.last_included_index, snapshot.last_included_term
        for index, entry in enumerate(self.entries, self.first_index):
            yield index, entry.term


class Fragments:
    """All valid records in the segments of a log. Raises DiskError if the system refuses to read one.

    Attributes:
        identity: The log's owner, as given by the caller or else as read from the first valid segment header.
        damage: The places at which no valid record begins.
        reaches_end: Whether the last fragment is known to end with the last fsynced record.
    """

    def __init__(
        self, files: Files, directory: Path, identity: wal.Identity | None, synced: wal.Position | None
    ) -> None:
        self.identity = identity
        self.damage: list[str] = []
        self.reaches_end = False
        self._fragments = [Fragment()]
        self._synced = synced
        self._checksum = 0  # of the last record in the last fragment
        self._searched_bytes = 0
        names = files.names(directory) if files.system.isdir(str(directory)) else []
        numbers = sorted(number for number in map(wal.segment_number, names) if number is not None)
        for at, number in enumerate(numbers):
            if at and number != numbers[at - 1] + 1:
                self._note(f"{wal.segment_path(directory, number - 1)} is missing")
            path = wal.segment_path(directory, number)
            try:
                self._read_segment(memoryview(files.read(path)), path)
            except DamageError as error:
                self._note(error.description)

    @property
    def last(self) -> Fragment:
        return self._fragments[-1]

    @property
    def snapshots(self) -> list[Snapshot]:
        """The snapshots that the records name, oldest first, after the empty one."""
        return list(
            dict.fromkeys([Snapshot(), *(snapshot for fragment in self._fragments for snapshot in fragment.snapshots)])
        )

    def longest_log(self, intact: Collection[bytes]) -> Log:
        """Return the log that reaches the highest index. `intact` are the names of the usable snapshots."""
        usable = [snapshot for snapshot in self.snapshots if snapshot.content in intact or snapshot == Snapshot()]
        logs = [Log(snapshot=snapshot) for snapshot in usable]
        for at, fragment in enumerate(self._fragments):
            for log in filter(None, map(fragment.log_after, usable)):
                later = [other for other in self._fragments[at + 1 :] if other.current_term >= fragment.current_term]
                logs.append(without_replaced_entries(log, later))
        return max(logs, key=lambda log: (log.last_index, log.first_index))

    def _note(self, description: str) -> None:
        self.damage.append(description)
        self.reaches_end = False

    def _advance(self, checksum: int) -> None:
        self._checksum = checksum
        self.reaches_end |= self._synced is not None and checksum == self._synced.checksum

    def _read_segment(self, data: memoryview, path: Path) -> None:
        offset = self._read_header(data, path)
        while offset < len(data):
            found = wal.record_at(data, offset, self._checksum)
            write = write_in(found)
            if write is None:
                offset = self._skip_damage(data, offset, path)
                continue
            if not self.last.is_continued_by(write):
                self._fragments.append(Fragment(write.first_index))
            self.last.apply(write)
            self._advance(found.checksum)
            offset = found.end

    def _read_header(self, data: memoryview, path: Path) -> int:
        """Return the offset after the header; 0 if it is invalid. Raises DamageError for another server's segment."""
        found = wal.record_at(data, 0, 0)
        header = None
        with suppress(msgspec.DecodeError):
            header = None if found.fault else wal.SEGMENT_HEADER_DECODER.decode(found.payload)
        if header is None:
            if not data:
                self._note(f"{path} is empty")
            return 0
        if header.format != wal.FORMAT:
            raise DiskError(f"{path} has format {header.format}; this version reads format {wal.FORMAT}")
        self.identity = self.identity or header.identity
        if header.identity != self.identity:
            raise DamageError(f"{path} belongs to another server")
        hard = header.hard
        if (header.previous_checksum, hard.last_index) != (self._checksum, self.last.last_index):
            self._fragments.append(Fragment(hard.last_index + 1))
        self.last.apply(Persist(hard.current_term, hard.voted_for, hard.last_index + 1, snapshot=hard.snapshot))
        self._advance(header.previous_checksum)
        return found.end

    def _skip_damage(self, data: memoryview, offset: int, path: Path) -> int:
        """Return the offset of the next valid record, or the end; begin a new fragment if records are lost."""
        resumed, checksum = self._next_record(data, offset)
        self._note(f"{path} is damaged at offset {offset}: {resumed - offset} bytes are unreadable")
        write = write_in(wal.record_at(data, resumed, checksum))
        if write and checksum != self._checksum:
            self._fragments.append(Fragment(write.first_index))
            self._checksum = checksum
        return resumed

    def _next_record(self, data: memoryview, offset: int) -> tuple[int, int]:
        """Return the offset of the first valid record after a damaged one, and the checksum to which it is chained.

        A record can only be verified with the checksum in the one before it. The length in the damaged record is tried
        first, so that its commands are not searched.
        """
        for start in itertools.chain([offset], (match.start() for match in RECORD_START.finditer(data, offset + 1))):
            first = wal.record_at(data, start, self._checksum)
            if write_in(first):
                return start, self._checksum
            second = wal.record_at(data, first.end, first.checksum)
            if write_in(second):
                return first.end, first.checksum
            self._searched_bytes += len(first.payload) + len(second.payload)
            if self._searched_bytes > MAX_SEARCH_BYTES:
                break
        return len(data), self._checksum


def write_in(record: wal.LogRecord) -> Persist | None:
    """Return the content of a record; None unless it is a valid Persist."""
    if not record.fault:
        with suppress(msgspec.DecodeError):
            return wal.PERSIST_DECODER.decode(record.payload)
    return None


def without_replaced_entries(log: Log, later: list[Fragment]) -> Log:
    """Truncate a log at the first entry whose term differs in a later fragment, since a leader replaced that entry."""
    replaced = (
        index
        for fragment in later
        for index, term in fragment.terms()
        if log.first_index <= index <= log.last_index and log.term_at(index) != term
    )
    return log.up_to(min(replaced, default=log.last_index + 1) - 1)
