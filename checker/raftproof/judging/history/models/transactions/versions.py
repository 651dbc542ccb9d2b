"""The versions of a key: their writers, their readers, and the part of their order that the reads show.

A transaction is named by its index in the list of calls. A version is named by the transaction that wrote it.
"""

from collections import defaultdict
from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from raftproof.judging.history.values import distinct, same

INITIAL = -1
"""The writer of the initial version of a key."""

READ_COMMITTED = "read-committed"
READ_UNCOMMITTED = "read-uncommitted"


class VersionRead(NamedTuple):
    """The written values that a read shows: a list, or at most one. Its transaction's `own` appends follow them."""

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
        reads: In the order of their transactions.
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
        """Return False if its transaction has read something else before, unless that `may_differ`."""
        if not may_differ and self.reads and self.reads[-1].reader == read.reader:
            return same(self.reads[-1].elements, read.elements)
        self.reads.append(read)
        return True

    def writers_by_value(self) -> dict[Hashable, int]:
        """Return the writer of each value, by its `distinct` form."""
        return {distinct(value): writer for writer, values in self.writes.items() for value in values}
