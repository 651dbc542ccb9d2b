"""Split a history into parts without common keys.

A history is linearizable if and only if each part is (P-compositionality, Horn & Kroening 2015). The cost of a search
is exponential in the number of concurrent operations, so many small searches are far cheaper than a large one.
"""

from collections import defaultdict
from collections.abc import Hashable, Sequence
from dataclasses import dataclass

from raftproof.judging.history.events import ClientCall
from raftproof.judging.history.models.base import InternalKey, Model
from raftproof.judging.history.values import distinct

KeySet = dict[Hashable, Hashable]
"""A set of keys, stored as {distinct(key): key}, because a plain set would confuse the keys 1 and true."""


@dataclass(frozen=True)
class HistoryPart:
    """The operations on one group of keys, which can be checked independently of the rest of the history.

    If `keys` is empty, the part covers the whole store, or has no key at all.
    """

    keys: tuple[Hashable, ...]
    calls: tuple[ClientCall, ...]


def parts_of(model: Model, calls: Sequence[ClientCall]) -> list[HistoryPart]:
    """Split `calls` into groups that share no key, so that each group can be checked separately.

    The groups are ordered by their first operations.
    """
    key_sets: list[KeySet] = []
    for call in calls:
        keys = model.keys(call.operation)
        if keys is None:
            return [HistoryPart((), tuple(calls))]
        key_sets.append({distinct(key): key for key in keys})
    representative = representatives(key_sets)
    part_keys: dict[Hashable, KeySet] = defaultdict(dict)
    part_calls: dict[Hashable, list[ClientCall]] = defaultdict(list)
    for call, key_set in zip(calls, key_sets, strict=True):
        # An operation without keys is a part of its own.
        part = representative[next(iter(key_set))] if key_set else call
        part_keys[part] |= key_set
        part_calls[part].append(call)
    return [HistoryPart(named_keys(part_keys[part]), tuple(members)) for part, members in part_calls.items()]


def named_keys(keys: KeySet) -> tuple[Hashable, ...]:
    return tuple(sorted((key for key in keys.values() if not isinstance(key, InternalKey)), key=repr))


def representatives(key_sets: Sequence[KeySet]) -> dict[Hashable, Hashable]:
    """Merge overlapping sets of keys into groups, and map each key to one key that identifies its group."""
    if all(len(key_set) <= 1 for key_set in key_sets):
        return {key: key for key_set in key_sets for key in key_set}
    from networkx.utils import UnionFind  # slow to import

    connected: UnionFind[Hashable] = UnionFind()
    for key_set in key_sets:
        connected.union(*key_set)
    return {key: connected[key] for key in connected}
