"""The versions of a key: their writers, their readers, and the part of their order that the reads show.

A transaction is named by its index in the list of calls. A version is named by the transaction that wrote it.
"""

from collections import defaultdict
from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from raftproof.judging.history.values import distinct, same

INITIAL = -1
"""A dummy transaction number that stands for the writer of a key's initial value."""

READ_COMMITTED = "read-committed"
READ_UNCOMMITTED = "read-uncommitted"


class VersionRead(NamedTuple):
    """One read of a key by the transaction `reader`.

    `elements` are the values that it saw from other transactions, at most one for a register. `own` are the reader's
    own appends, which follow them.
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
        ordered: The first versions, whose order the reads show. All others follow them, in an unknown order.
        readers: For each version, the transactions that read it.
    """

    key: Hashable
    write_noun: str
    writes: dict[int, list[Any]] = field(default_factory=dict)
    reads: list[VersionRead] = field(default_factory=list)
    ordered: list[int] = field(default_factory=lambda: [INITIAL])
    readers: dict[int, list[int]] = field(default_factory=lambda: defaultdict(list))

    def add_read(self, read: VersionRead, may_differ: bool) -> bool:
        """Record a read. Return False if its transaction read a different value before, unless `may_differ` is set."""
        if not may_differ and self.reads and self.reads[-1].reader == read.reader:
            return same(self.reads[-1].elements, read.elements)
        self.reads.append(read)
        return True

    def writers_by_value(self) -> dict[Hashable, int]:
        """Map each written value, as `distinct(value)`, to the transaction that wrote it."""
        return {distinct(value): writer for writer, values in self.writes.items() for value in values}
