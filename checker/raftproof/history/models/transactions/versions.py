"""The versions of a key: who wrote them, who read them, and what the reads show of their order.

A transaction is named by its index in the list of calls. A version is named by the transaction that wrote it.
"""

from collections import defaultdict
from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Any

from raftproof.history.values import distinct

INITIAL = -1
"""The writer of the initial version of a key."""


@dataclass
class Versions:
    """The versions of one key.

    Attributes:
        key: The key.
        writes: For each writer, its values in order.
        reads: For each reader, the value that it found before its own writes.
        ordered: The first versions, whose order the reads show. All others follow them, in an unknown order.
        readers: For each version, the transactions that read it.
    """

    key: Hashable
    writes: dict[int, list[Any]] = field(default_factory=dict)
    reads: dict[int, Any] = field(default_factory=dict)
    ordered: list[int] = field(default_factory=lambda: [INITIAL])
    readers: dict[int, list[int]] = field(default_factory=lambda: defaultdict(list))

    def writers_by_value(self) -> dict[Hashable, int]:
        """Return the writer of each value, by its `distinct` form."""
        return {distinct(value): writer for writer, values in self.writes.items() for value in values}
