"""Guesses which messages can no longer matter to each process state (node), and verifies the guess.

A message is irrelevant if it has no effect in any node that its receiver can still reach; `relevance_kernels` defines
the exact rule. But these nodes are known only at the end of the search. So a *guess* takes them from the steps that the
search has seen so far. It may miss steps, and so call too many messages irrelevant. After a round of the search,
`Relevance.confirm` recomputes the guess, and tests whether all results of the old guess still hold. "Guess and verify"
in docs/design/exploration.md explains why that is safe.

The reachable nodes also depend on the ghost: after the last crash that the constraint allows, the nodes that require
another crash are out of reach. Ghosts that may still allow the same labels form a *class*. The results are computed on
demand, as one *entry* for each node and class.
"""

from functools import partial
from typing import NamedTuple

import numpy as np

from raftproof.engine.subsumption import relevance_kernels as kernels
from raftproof.engine.subsumption.bit_kernels import WORD_BITS
from raftproof.engine.subsumption.effects import Effects
from raftproof.engine.subsumption.relevance_kernels import (
    ALWAYS_ROW,
    FIRST_GROUP_ROW,
    EffectArrays,
    EntryScratch,
    NodeGraph,
    RelevanceArrays,
)
from raftproof.engine.tables.columns import Array, Column, with_room
from raftproof.engine.tables.kernels import AFTER, FORBIDDEN_GHOST, HAS_OUTCOME, LABEL, NO_LABEL, UNKNOWN
from raftproof.engine.tables.miss_kernels import MISS_CLOSURE
from raftproof.engine.tables.misses import keys_by_kind, new_misses
from raftproof.engine.tables.row_kernels import EMPTY, LOW_32
from raftproof.engine.tables.search import Threads
from raftproof.engine.tables.transitions import Tables
from raftproof.model import LabelledConstraint

NEW_GHOSTS = 0
"""The class of the ghosts that are newer than the guess. Every label is possible for them."""

ENTRIES_AT_ONCE = 2
"""Entries that are computed in parallel. Each needs a table of all its messages and reachable nodes."""

MAX_MISSES = 1 << 16
"""Missing effects that are collected before they are computed."""


class GhostClasses(NamedTuple):
    """The ghosts, grouped by the labels that the constraint may allow now or after further steps."""

    of_ghost: Array
    """[ghost] -> class, never NEW_GHOSTS."""
    is_possible: Array
    """bool[class, label]."""


class EntryTask(NamedTuple):
    """The input for computing one entry."""

    node: int
    ghost_class: int
    reached: Array
    """The nodes that are reachable from `node`, starting with itself."""


class RelevanceEntry(NamedTuple):
    """The results for one node and class of ghosts, as in `RelevanceArrays`."""

    groups: Array
    irrelevant: Array


class Relevance:
    """The current guess. Owns the `RelevanceArrays` that follow from it, and resolves MISS_CLOSURE."""

    _entries: Array

    def __init__(self, tables: Tables, effects: Effects, threads: Threads) -> None:
        constraint = tables.semantics.system.constraint
        # A plain constraint may react to any step, so no delivery can be known to have no effect.
        self.is_used = constraint is None or isinstance(constraint, LabelledConstraint)
        self._tables = tables
        self._effects = effects
        self._threads = threads
        self._words = 1  # of an inbox
        tables.resolvers[MISS_CLOSURE] = self._resolve_entries
        self.renew()

    def arrays(self) -> RelevanceArrays:
        """Return the arrays for kernels; valid until the next miss is resolved."""
        self._make_room()
        return RelevanceArrays(
            ghost_classes=self._ghost_classes.array,
            entries=self._entries,
            groups=self._groups.array,
            starts=self._starts.array,
            irrelevant=self._irrelevant.array,
            is_used=self.is_used,
        )

    def widen(self, words: int) -> None:
        """Give each inbox more words."""
        self._groups.widen(words * WORD_BITS)
        self._irrelevant.widen(words)
        self._words = words

    def _make_room(self) -> None:
        self._ghost_classes.reserve(len(self._tables.ghosts))
        self._entries = with_room(self._entries, len(self._tables.nodes), fill=UNKNOWN)

    # Guessing and verifying

    def is_stale(self) -> bool:
        """Return whether the search has seen a new change of a node or ghost since the guess."""
        return self.is_used and self._changes_seen != (self._tables.state_changes, self._tables.ghost_changes)

    def renew(self) -> None:
        """Make a new guess from all steps seen so far, and forget all entries."""
        tables = self._tables
        self._changes_seen = (tables.state_changes, tables.ghost_changes)
        self._effects.forget_witnesses()
        receivers = tables.receivers.array[: len(tables.messages)]
        pids = range(len(tables.semantics.system.processes))
        self._messages_by_pid = [np.flatnonzero(receivers == pid).astype(np.int32) for pid in pids]

        if self.is_used:
            classes = classify_ghosts(tables)
        else:
            classes = GhostClasses(of_ghost=np.zeros(0, int), is_possible=np.ones((1, 0), np.bool_))
        limited = np.flatnonzero(~classes.is_possible.all(axis=0))  # the labels that some class rules out
        permuted_labels = tables.permuted_labels(limited)
        # If the limits name no process, the permutations of a node can share the work for their entries.
        self._limits_are_symmetric = bool((permuted_labels[limited] == limited[:, np.newaxis]).all())
        self._graph = node_graph(tables, classes.is_possible, permuted_labels) if self.is_used else None

        self._ghost_classes = Column(fill=NEW_GHOSTS)
        self._ghost_classes.extend(classes.of_ghost)
        self._entries = np.full((16, len(classes.is_possible)), UNKNOWN, np.int32)
        self._groups = Column(self._words * WORD_BITS, fill=UNKNOWN)
        self._starts = Column(dtype=np.int64)
        self._irrelevant = Column(self._words, dtype=np.uint64)

    def confirm(self) -> bool:
        """Renew the guess; return whether every message that the old one called irrelevant still is."""
        old = self.arrays()
        old_ghost_count = self._ghost_classes.count
        self.renew()
        nodes, old_classes = np.nonzero(old.entries != UNKNOWN)
        if not len(nodes):
            return True
        # The new guess numbers its classes anew. An old entry can be compared only if its class was not split.
        new_class_of = np.full(old_classes.max() + 1, NEW_GHOSTS)
        for old_class in set(old_classes.tolist()) - {NEW_GHOSTS}:
            members = np.flatnonzero(old.ghost_classes[:old_ghost_count] == old_class)
            parts = np.unique(self._ghost_classes.array[members])
            if len(parts) > 1:
                return False
            new_class_of[old_class] = parts[0]
        new_classes = new_class_of[old_classes]
        self._resolve_entries((nodes.astype(np.int64) << 32) | new_classes)
        new = self.arrays()
        pairs = zip(old.entries[nodes, old_classes], new.entries[nodes, new_classes], strict=True)
        return all(is_still_irrelevant(old, old_entry, new, new_entry) for old_entry, new_entry in pairs)

    # Computing entries

    def _resolve_entries(self, keys: Array) -> None:
        """Compute entries, given as `(node << 32) | class`; if possible by permuting that of the least node."""
        self._make_room()
        effects = self._effects.arrays()
        nodes = keys >> 32
        classes = keys & LOW_32
        originals = effects.permuted_nodes[nodes, effects.to_least[nodes]] if self._limits_are_symmetric else nodes
        self._compute_entries(np.unique((originals.astype(np.int64) << 32) | classes))
        for node, ghost_class, original in zip(nodes.tolist(), classes.tolist(), originals.tolist(), strict=True):
            if self._entries[node, ghost_class] == UNKNOWN:
                self._store(node, ghost_class, self._permuted_entry(original, node, ghost_class))

    def _compute_entries(self, keys: Array) -> None:
        keys = keys[self._entries[keys >> 32, keys & LOW_32] == UNKNOWN]
        is_reached = np.zeros(len(self._tables.nodes), np.bool_)
        reached = np.zeros(len(self._tables.nodes), np.int32)
        for first in range(0, len(keys), ENTRIES_AT_ONCE):
            # Effects call the model, so they are computed on this thread. Only the kernels run in parallel.
            tasks = []
            local_states = 0
            for key in keys[first : first + ENTRIES_AT_ONCE].tolist():
                node = key >> 32
                ghost_class = key & LOW_32
                count = kernels.find_reachable(node, ghost_class, self._graph, is_reached, reached)
                task = EntryTask(node, ghost_class, reached[:count].copy())
                self._compute_effects(task)
                tasks.append(task)
                local_states += count
            entries = self._threads.map(partial(self._new_entry, self._effects.arrays()), tasks, local_states)
            for task, entry in zip(tasks, entries, strict=True):
                self._store(task.node, task.ghost_class, entry)

    def _messages_to(self, node: int) -> Array:
        """Return the messages to a node's process that were known at the guess."""
        pid, _ = self._tables.nodes.values[node]
        return self._messages_by_pid[pid]

    def _compute_effects(self, task: EntryTask) -> None:
        misses = new_misses(MAX_MISSES, max_deferred=0)
        while not kernels.require_effects(task.reached, self._messages_to(task.node), self._effects.arrays(), misses):
            for keys in keys_by_kind([misses]).values():
                self._effects.compute(keys)
            misses.counts[:] = 0

    def _new_entry(self, effects: EffectArrays, task: EntryTask) -> RelevanceEntry:
        messages = self._messages_to(task.node)
        max_groups = len(messages) + 1
        columns = len(task.reached) + 1
        scratch = EntryScratch(
            rows=np.zeros((max_groups, columns), np.int32),
            slots=np.full(2 * len(messages) + 8, EMPTY, np.int32),
            row=np.zeros(columns, np.int32),
            groups=np.full(self._words * WORD_BITS, UNKNOWN, np.int32),
            irrelevant=np.zeros((FIRST_GROUP_ROW + max_groups, self._words), np.uint64),
        )
        group_count = kernels.group_messages(task.reached, messages, task.ghost_class, effects, self._graph, scratch)
        kernels.compare_groups(task.reached, group_count, messages, effects, scratch)
        return RelevanceEntry(scratch.groups, scratch.irrelevant[: FIRST_GROUP_ROW + group_count])

    def _permuted_entry(self, least: int, node: int, ghost_class: int) -> RelevanceEntry:
        """Return the entry of a node: that of its least permutation, with each message moved to its new place."""
        effects = self._effects.arrays()
        entry = self._entries[least, ghost_class]
        messages = self._messages_to(least)
        old_places = effects.places[messages]
        new_places = effects.places[effects.permuted_messages[messages, effects.from_least[node]]]

        groups = np.full(self._words * WORD_BITS, UNKNOWN, np.int32)
        groups[new_places] = self._groups.array[entry, old_places]
        group_count = int(groups.max(initial=UNKNOWN)) + 1

        start = self._starts.array[entry]
        rows = self._irrelevant.array[start : start + FIRST_GROUP_ROW + group_count]
        old_bits = np.unpackbits(rows.view(np.uint8), axis=1, bitorder="little")
        new_bits = np.zeros_like(old_bits)
        new_bits[:, new_places] = old_bits[:, old_places]
        return RelevanceEntry(groups, np.packbits(new_bits, axis=1, bitorder="little").view(np.uint64))

    def _store(self, node: int, ghost_class: int, entry: RelevanceEntry) -> None:
        self._entries[node, ghost_class] = self._groups.append(entry.groups)
        self._starts.append(self._irrelevant.count)
        self._irrelevant.extend(entry.irrelevant)


def is_still_irrelevant(old: RelevanceArrays, old_entry: int, new: RelevanceArrays, new_entry: int) -> bool:
    """Return whether the new entry calls irrelevant all that the old one does: always, and next to each message."""
    places = np.flatnonzero(old.groups[old_entry] != UNKNOWN)

    def irrelevant_sets(arrays: RelevanceArrays, entry: int) -> Array:
        rows = np.append(FIRST_GROUP_ROW + arrays.groups[entry, places], ALWAYS_ROW)
        sets: Array = arrays.irrelevant[arrays.starts[entry] + rows]
        return sets

    return not (irrelevant_sets(old, old_entry) & ~irrelevant_sets(new, new_entry)).any()


def classify_ghosts(tables: Tables) -> GhostClasses:
    """Group the known ghosts. A label is possible for a ghost if it, or any ghost after it, allows the label."""
    keys, next_ghosts = tables.next_ghosts.entries()
    is_forbidden = next_ghosts == FORBIDDEN_GHOST
    limited = np.unique(keys[is_forbidden] & LOW_32).tolist()  # all other labels are possible for every ghost
    possible = np.zeros((len(tables.ghosts), len(limited)), np.bool_)
    for ghost in range(len(tables.ghosts)):
        possible[ghost] = [tables.allows(ghost, label) for label in limited]

    # Spread the labels backwards along the steps between ghosts, under every permutation, up to a fixed point.
    sources = tables.permuted_ghosts.array[keys[~is_forbidden] >> 32].reshape(-1)
    targets = tables.permuted_ghosts.array[next_ghosts[~is_forbidden]].reshape(-1)
    while limited:
        before = possible.copy()
        np.logical_or.at(possible, sources, before[targets])
        if (possible == before).all():
            break

    distinct_rows, row_of_ghost = np.unique(possible, axis=0, return_inverse=True)
    first_class = NEW_GHOSTS + 1
    is_possible = np.ones((first_class + len(distinct_rows), len(tables.labels)), np.bool_)
    is_possible[first_class:, limited] = distinct_rows
    return GhostClasses(first_class + row_of_ghost.reshape(-1), is_possible)


def node_graph(tables: Tables, is_possible: Array, permuted_labels: Array) -> NodeGraph:
    """Return the steps that the search has taken from one node to another, under every permutation."""
    steps = tables.step_rows.array[: tables.step_rows.count]
    befores = tables.befores.array[: tables.step_rows.count]
    changes_node = (steps[:, HAS_OUTCOME] != 0) & (steps[:, AFTER] != befores)
    steps = steps[changes_node]
    befores = befores[changes_node]

    # Each of these three is indexed by step and permutation.
    sources = tables.permuted_nodes.array[befores]
    targets = tables.permuted_nodes.array[steps[:, AFTER]]
    labels = np.full(sources.shape, NO_LABEL, np.int32)
    has_label = steps[:, LABEL] != NO_LABEL
    labels[has_label] = permuted_labels[steps[has_label, LABEL]]

    edges = np.stack([sources, targets, labels], axis=-1).reshape(-1, 3)
    edge_sources, edge_targets, edge_labels = np.unique(edges, axis=0).T  # sorted by source
    return NodeGraph(
        starts=np.searchsorted(edge_sources, np.arange(len(tables.nodes) + 1)).astype(np.int64),
        # numba would compile the kernels once more for arrays with another layout.
        targets=np.ascontiguousarray(edge_targets),
        labels=np.ascontiguousarray(edge_labels),
        is_possible=np.ascontiguousarray(is_possible),
        permuted_labels=permuted_labels,
    )
