"""Tracks, for one key, which transactions wrote and read each version, and what is known of the version order.

A transaction is identified by its index in the list of calls, and a version by the transaction that wrote it.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from raftproof.judging.history.values import distinct, same

INITIAL = -1
"""A dummy transaction number that stands for the writer of a key's initial value."""


class VersionRead(NamedTuple):
    """One read of a key by the transaction `reader`.

    The list that was read is split in two: `elements` came from other transactions, and `own` is the tail that `reader`
    itself had appended. For a register, `elements` has at most one value.
    """

    reader: int
    elements: tuple[Any, ...]
    own: tuple[Any, ...] = ()


@dataclass
class Versions:
    """The versions of one key.

    Attributes:
        key: The key.
        write_noun: The name of a write in reports: "write" or "append".
        writes: For each writer, its values in order.
        reads: The reads of the key, in the order of their transactions.
        ordered: The start of the version order, as far as the reads reveal it. The order of the rest is unknown.
        readers: For each version, the transactions that read it. An intermediate write is not a version.
    """

    key: Hashable
    write_noun: str
    writes: dict[int, list[Any]] = field(default_factory=dict)
    reads: list[VersionRead] = field(default_factory=list)
    ordered: list[int] = field(default_factory=lambda: [INITIAL])
    readers: dict[int, list[int]] = field(default_factory=lambda: defaultdict(list))

    def add_read(self, read: VersionRead, may_differ: bool) -> bool:
        """Add a read of this key. Return False if the same transaction's previous read saw a different value.

        If `may_differ` is set, such non-repeatable reads are allowed, and the result is always True.
        """
        if not may_differ and self.reads and self.reads[-1].reader == read.reader:
            return same(self.reads[-1].elements, read.elements)
        self.reads.append(read)
        return True

    def writers_by_value(self) -> dict[Hashable, int]:
        """Map each value of this key to the transaction that wrote it. Look a value up with `distinct(value)`."""
        return {distinct(value): writer for writer, values in self.writes.items() for value in values}

    def writers_and_readers(self) -> Iterator[tuple[int, int]]:
        """Yield each transaction that wrote a version with each transaction that read that version."""
        for writer, readers in self.readers.items():
            yield from ((writer, reader) for reader in readers if writer != INITIAL)
