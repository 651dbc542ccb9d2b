"""Collect the checksums that servers report, and work out which servers agree with each other."""

from collections import OrderedDict, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from raftserver.node.records import Checksum, ChecksumKind

MAX_CHECKSUMS = 8_192
"""How many checksums are kept per server: over an hour's worth, for a node that is catching up from the log."""

Servers = frozenset[int]


class Grouping(NamedTuple):
    """The servers that have reported one kind of checksum at a comparison point, grouped by equal values."""

    kind: ChecksumKind
    groups: frozenset[Servers]

    def group_of(self, server: int) -> Servers:
        """Return the servers that agree with a server, itself included; none if it has not reported."""
        return next((group for group in self.groups if server in group), frozenset())


def grouping_of(kind: ChecksumKind, values: Mapping[int, int]) -> Grouping:
    groups = defaultdict(set)
    for server, value in values.items():
        groups[value].add(server)
    return Grouping(kind, frozenset(map(frozenset, groups.values())))


class Tally:
    """Compares checksums of the same kind and log index. A mismatch counts until one of its servers is forgotten."""

    def __init__(self) -> None:
        self._values: OrderedDict[tuple[int, ChecksumKind], dict[int, int]] = OrderedDict()
        # There are few different groupings, so these outlive the values from which they derive.
        self._last_indexes: dict[Grouping, int] = {}
        self._mismatches: dict[Grouping, int] = {}  # with the first index of each

    def add(self, server: int, checksum: Checksum) -> None:
        values = self._values.setdefault((checksum.log_index, checksum.kind), {})
        values[server] = checksum.value
        self._note(grouping_of(checksum.kind, values), checksum.log_index)
        if len(self._values) > MAX_CHECKSUMS:
            self._values.popitem(last=False)

    def _note(self, grouping: Grouping, index: int) -> None:
        self._last_indexes[grouping] = max(index, self._last_indexes.get(grouping, 0))
        if len(grouping.groups) > 1:
            self._mismatches.setdefault(grouping, index)

    def forget(self, server: int) -> None:
        """Forget the checksums of a server whose replica was replaced."""
        for values in self._values.values():
            values.pop(server, None)
        known = [*self._mismatches.items(), *self._last_indexes.items()]
        self._mismatches.clear()
        self._last_indexes.clear()
        for (kind, groups), index in known:
            self._note(Grouping(kind, frozenset(group - {server} for group in groups if group != {server})), index)

    def checksums_of(self, server: int) -> list[Checksum]:
        return [Checksum(*key, values[server]) for key, values in self._values.items() if server in values]

    def differing_from(self, server: int) -> Servers:
        """Return the servers whose checksum has ever differed from the given server's."""
        reported = (grouping for grouping in self._mismatches if grouping.group_of(server))
        return Servers().union(*(group for grouping in reported for group in grouping.groups if server not in group))

    def are_united(self, servers: Servers) -> bool:
        return not any(self.differing_from(server) & servers for server in servers)

    def first_mismatch(self, server: int, other: int) -> Checksum | None:
        """Return a server's earliest remaining checksum that differs from another server's."""
        for checksum in sorted(self.checksums_of(server), key=lambda checksum: checksum.log_index):
            if self._values[checksum.log_index, checksum.kind].get(other, checksum.value) != checksum.value:
                return checksum
        return None

    def outvoted_at(
        self, server: int, trusted: Servers, is_majority: Callable[[Collection[int]], bool]
    ) -> tuple[int, ChecksumKind] | None:
        """Return the index and the kind of a checksum on which a majority agrees against a server, if any.

        Only `trusted` servers count, and only if they have never disagreed. Otherwise a machine with random
        results could get each server outvoted in turn.
        """
        for grouping, index in self._mismatches.items():
            for group in grouping.groups if grouping.group_of(server) else ():
                opponents = group & trusted
                if server not in group and is_majority(opponents) and self.are_united(opponents):
                    return index, grouping.kind
        return None

    def agreeing_since(self, server: int, index: int) -> Iterator[Servers]:
        """Yield each group of servers that has had the same state hash as this server, at or after an index."""
        for grouping, last_index in self._last_indexes.items():
            if grouping.kind is ChecksumKind.STATE and last_index >= index:
                yield grouping.group_of(server)

    def agreeing_at(self, server: int, index: int, kind: ChecksumKind) -> Servers:
        return grouping_of(kind, self._values.get((index, kind), {})).group_of(server)
