"""Finds irrelevant messages, which the covering search can ignore: guesses them, and verifies the guess.

See "Guess and verify" in docs/design/exploration.md. The nodes that a process can reach also depend on the steps that
the scenario still allows. Ghosts that may still allow the same notices form a *class*.
"""

from collections.abc import Callable, Sequence
from typing import Any, NoReturn

import numpy as np

from raftproof.engine.audit.determinism import MIN_CALLS, Repetition
from raftproof.engine.covering import relevance_kernels as kernels
from raftproof.engine.covering.kernels import Closures
from raftproof.engine.monitor import Monitor
from raftproof.engine.semantics import Semantics, execute_step, without_traceback
from raftproof.engine.symmetry import Symmetry, inverse
from raftproof.engine.tables.columns import Array, Column, ExactInterner, Interner, by_kind, questions, with_room
from raftproof.engine.tables.kernels import AFTER, CLOSE, JUDGED, NOTICE, UNKNOWN
from raftproof.engine.tables.row_kernels import WORD
from raftproof.engine.tables.transitions import FORBIDDEN, Tables
from raftproof.errors import ModelError
from raftproof.model import Deliver, Envelope, NoticingScenario, Step, System, Value
from raftproof.model.equality import is_identical


class Effects:
    """The effects of all messages in all nodes, each computed for one of the node's renamings.

    `executed` counts the deliveries. For the audit, `probed_once` has those that were executed under only one renaming.
    """

    def __init__(self, semantics: Semantics, symmetry: Symmetry, monitor: Monitor, tables: Tables) -> None:
        self._semantics, self._symmetry, self._monitor, self._tables = semantics, symmetry, monitor, tables
        scenario = semantics.system.scenario
        self._scenario = scenario if isinstance(scenario, NoticingScenario) else None
        self._repetition = Repetition(semantics)
        self._probes = symmetry.step_probes
        self._table: Array = np.full((16, 16), UNKNOWN, np.int32)
        self._least: list[int] = []
        self._row_of: dict[int, int] = {}
        self._rows, self._to_least, self._from_least = Column(), Column(), Column()
        self._results: Interner[Value] = ExactInterner()
        self._effects: list[int] = []  # by result
        self._is_reply, self._notices = Column(dtype=np.bool_), Column()
        self._word_starts, self._word_counts, self._words = Column(), Column(), Column()
        self._word_numbers: Interner[Envelope] = ExactInterner()
        self._renamed_words = Column(len(symmetry.permutations))
        self._awaited: list[tuple[int, int]] = []
        self.executed = 0
        self.probed_once: list[tuple[int, Value, Deliver]] = []
        self._new_effect(is_reply=False)

    def arrays(self) -> kernels.Effects:
        """Return the tables for compiled code; valid until the next effects are computed."""
        tables = self._tables
        for node in range(self._rows.count, len(tables.nodes)):
            self._meet_node(node)
        self._table = with_room(self._table, len(self._least), tables.most_places, fill=UNKNOWN)
        return kernels.Effects(
            self._table,
            self._rows.array,
            self._to_least.array,
            self._from_least.array,
            self._is_reply.array,
            self._notices.array,
            self._word_starts.array,
            self._word_counts.array,
            self._words.array,
            self._renamed_words.array,
            tables.places.array,
            tables.renamed_messages.array,
            tables.renamed_nodes.array,
        )

    def _meet_node(self, node: int) -> None:
        """Assign a new node to the row of its least renaming."""
        renamed = self._tables.renamed_nodes.array[node]
        to_least = int(np.argmin(renamed))
        least = int(renamed[to_least])
        if least not in self._row_of:
            self._row_of[least] = len(self._least)
            self._least.append(least)
        self._rows.append(self._row_of[least])
        self._to_least.append(to_least)
        self._from_least.append(self._symmetry.number_of[inverse(self._symmetry.permutations[to_least])])

    def compute(self, asked: Array) -> None:
        """Execute deliveries, given as row << 32 | message."""
        for key in asked.tolist():
            row, message = key >> 32, key & 0xFFFFFFFF
            self._table[row, self._tables.places.array[message]] = self._effect(row, message)

    def look_again(self) -> None:
        """Forget effects that counted as relevant only because a witness was still missing."""
        for row, place in self._awaited:
            self._table[row, place] = UNKNOWN
        self._awaited.clear()

    def _effect(self, row: int, message: int) -> int:
        """Return the number of an effect.

        If a predicate or the scenario raises, the delivery counts as relevant: it will raise again if really made.
        """
        pid, before, input = self._delivery(row, message, 0)
        step = self._execute(pid, before, input)
        self.executed += 1
        if self._probes:
            self._verify(row, message, step, self._probes[(row + message) % len(self._probes)])
        if len(self._probes) > 1 and self._semantics.system.audit and not isinstance(step, Exception):
            self.probed_once.append((pid, before, input))
        if step is None:
            return kernels.NOTHING
        if isinstance(step, Exception):
            return self._new_effect(is_reply=False)
        try:
            is_remarkable = self._is_remarkable(row, message, step)
            notice = self._scenario.notice(pid, before, input, step) if self._scenario else None
        except MemoryError:
            raise
        except Exception:
            is_remarkable = True
        return self._new_effect(is_reply=False) if is_remarkable else self._number(pid, before, step, notice)

    def _delivery(self, row: int, message: int, renaming: int) -> tuple[int, Value, Deliver]:
        """Return a renamed delivery: receiver, its state and the message."""
        tables = self._tables
        pid, before = tables.nodes.values[tables.renamed_nodes.array[self._least[row], renaming]]
        _, sender, content = tables.messages.values[tables.renamed_messages.array[message, renaming]]
        return pid, before, Deliver(sender, content)

    def _execute(self, pid: int, before: Value, input: Deliver) -> Step | Exception | None:
        """Execute one delivery without caching it, because there are too many.

        The delivery may be impossible in a real behaviour, so an unknown receiver counts as an exception too.
        """
        step = execute_step(self._semantics.system.processes[pid], before, input)
        if not self._probes:
            for _ in range(max(1, MIN_CALLS // (self.executed + 1))):
                self._repetition.verify_result(pid, before, input, step)
        try:
            if isinstance(step, Step):
                self._semantics.envelopes(pid, step.sends)
        except ModelError as error:
            return without_traceback(error)
        return step

    def _verify(self, row: int, message: int, step: Step | Exception | None, renaming: int) -> None:
        """Raise ModelError unless the process does the same under one renaming, chosen in turn."""
        pid, before, input = self._delivery(row, message, renaming)
        renamed = self._execute(pid, before, input)
        if isinstance(step, Exception) or isinstance(renamed, Exception):
            is_same = isinstance(step, Exception) and isinstance(renamed, Exception)
        elif step is not None and renamed is not None and does_nothing(renamed, before):
            is_same = does_nothing(step, self._delivery(row, message, 0)[1])
        else:
            is_same = self._symmetry.is_renamed(step, self._symmetry.permutations[renaming], renamed)
        if not is_same:
            self._refuse(pid, before, input)

    def _is_remarkable(self, row: int, message: int, step: Step) -> bool:
        """Return whether the step, under any renaming, breaks a property or is a missing witness."""
        _, before, input = self._delivery(row, message, 0)
        is_broken, is_witness = self._monitor.remark_on_step(before, input, step)
        for renaming in self._probes if self._monitor.steps_tell_names_apart else ():
            pid, before, input = self._delivery(row, message, renaming)
            renamed = self._execute(pid, before, input)
            if not isinstance(renamed, Step):
                self._refuse(pid, before, input)
            breaks, witnesses = self._monitor.remark_on_step(before, input, renamed)
            is_broken, is_witness = is_broken or breaks, is_witness or witnesses
        if is_witness and not is_broken:
            self._awaited.append((row, int(self._tables.places.array[message])))
        return is_witness or is_broken

    def _refuse(self, pid: int, before: Value, input: Deliver) -> NoReturn:
        self._symmetry.refuse(f"process {pid} in {before!r} does with {input!r} other than its permutations")

    def _number(self, pid: int, before: Value, step: Step, notice: Value | None) -> int:
        """Return the number of an effect; identical state, sends and notice give the same number."""
        stays = step.state is before or (step.state == before and is_identical(step.state, before))
        sent = frozenset(self._semantics.envelopes(pid, step.sends))
        if stays and notice is None and not sent:
            return kernels.NOTHING
        result = self._results.number((stays, None if stays else step.state, sent, notice))
        if result == len(self._effects):
            known = UNKNOWN if notice is None else self._tables.notices.known(notice)
            self._effects.append(self._new_effect(stays and notice is None, known, sent))
        return self._effects[result]

    def _new_effect(self, is_reply: bool, notice: int = UNKNOWN, sent: frozenset[Envelope] = frozenset()) -> int:
        words = []
        for envelope in sent if is_reply else ():
            if envelope not in self._word_numbers:
                self._tables.number_orbit(self._word_numbers, self._renamed_words, envelope, self._symmetry.envelope)
            words.append(self._word_numbers.number(envelope))
        self._notices.append(notice)
        self._word_starts.append(self._words.count)
        self._word_counts.append(len(words))
        for word in sorted(words):
            self._words.append(word)
        return self._is_reply.append(is_reply)


def does_nothing(step: Step, before: Value) -> bool:
    return not step.sends and step.state == before


Each = Callable[[Sequence[int], Callable[[int], Any]], list[Any]]
"""Runs a task for each number, on all threads."""

MOST_QUESTIONS = 1 << 16


class Relevance:
    """The current guess and the irrelevant messages that follow from it.

    `words` is the number of words per process in a network.
    """

    def __init__(self, system: System, tables: Tables, effects: Effects, each: Each) -> None:
        scenario = system.scenario
        self.is_used = scenario is None or isinstance(scenario, NoticingScenario)
        self._processes = len(system.processes)
        self._tables, self._effects, self._each = tables, effects, each
        tables.answers[CLOSE] = self._answer
        self._seen = (-1, -1)
        self._words = 1
        self.refresh(1)

    def is_stale(self) -> bool:
        """Return whether the search has seen new steps since the last `refresh`."""
        return self.is_used and self._seen != (self._tables.steps_that_move, self._tables.ghosts_that_change)

    def refresh(self, words: int) -> None:
        """Renew the guess from all steps seen so far."""
        tables = self._tables
        self._seen = (tables.steps_that_move, tables.ghosts_that_change)
        self._words = words
        self._effects.look_again()
        receivers = tables.receivers.array[: len(tables.messages)]
        self._messages = [np.flatnonzero(receivers == pid).astype(np.int32) for pid in range(self._processes)]
        possible, classes = possible_notices(tables) if self.is_used else (np.ones((1, 0), np.bool_), np.zeros(0, int))
        limited = np.flatnonzero(~possible.all(axis=0))
        renamed_notices = tables.renamed_notices(limited)
        self._is_shared = bool((renamed_notices[limited] == limited[:, np.newaxis]).all())
        self._graph = graph_of(tables, possible, renamed_notices) if self.is_used else None
        self._classes = classes
        self._ghost_classes = Column()
        self._ghost_classes.reserve(len(classes))
        self._ghost_classes.array[: len(classes)] = classes
        self._entries: Array = np.full((16, len(possible)), UNKNOWN, np.int32)
        self._kinds = Column(words * WORD, fill=UNKNOWN)
        self._starts = Column(dtype=np.int64)
        self._downs = Column(words, dtype=np.uint64)

    def settle(self) -> bool:
        """Renew the guess; return whether every message ignored so far is still irrelevant."""
        before = self._kinds.array, self._downs.array, self._starts.array, self._ghost_classes.array
        nodes, classes = np.nonzero(self._entries != UNKNOWN)
        entries = self._entries[nodes, classes]
        if not len(entries):
            self.refresh(self._words)
            return True
        known = len(self._classes)
        self.refresh(self._words)
        successors = [np.unique(self._classes[:known][before[3][:known] == old]) for old in range(classes.max() + 1)]
        if any(len(successors[old]) > 1 for old in classes if old):
            return False
        new = np.array([int(successors[old][0]) if old else 0 for old in range(len(successors))])[classes]
        self._answer((nodes.astype(np.int64) << 32) | new)
        now = self._entries[nodes, new]
        return all(self._still_follows(before, old, entry) for old, entry in zip(entries, now, strict=True))

    def _still_follows(self, before: tuple[Array, Array, Array, Array], old: int, entry: int) -> bool:
        """Return whether an entry's irrelevant messages are all still irrelevant."""
        kinds, downs, starts, _ = before
        places = np.flatnonzero(kinds[old] != UNKNOWN)
        was = downs[starts[old] + np.append(1 + kinds[old, places], 0)]
        now = self._downs.array[self._starts.array[entry] + np.append(1 + self._kinds.array[entry, places], 0)]
        return not (was & ~now).any()

    def widen(self, words: int) -> None:
        self._kinds.widen(words * WORD)
        self._downs.widen(words)
        self._words = words

    def arrays(self) -> Closures:
        """Return the irrelevant messages for compiled code.

        Ghosts that were seen later belong to class 0, for which every notice is possible.
        """
        self._ghost_classes.reserve(len(self._tables.ghosts))
        self._entries = with_room(self._entries, len(self._tables.nodes), fill=UNKNOWN)
        starts, downs = self._starts.array, self._downs.array
        return Closures(self._ghost_classes.array, self._entries, self._kinds.array, starts, downs, self.is_used)

    def _answer(self, keys: Array) -> None:
        """Compute entries, given as node << 32 | class of ghosts.

        The entry of a node is computed for its least renaming and then renamed, unless the scenario treats processes
        differently by name.
        """
        self.arrays()
        effects = self._effects.arrays()
        nodes, classes = keys >> 32, keys & 0xFFFFFFFF
        least = effects.renamed_nodes[nodes, effects.to_least[nodes]] if self._is_shared else nodes
        self._work_out(np.unique((least.astype(np.int64) << 32) | classes))
        for node, of_ghost, original in zip(nodes, classes, least, strict=True):
            if self._entries[node, of_ghost] == UNKNOWN:
                self._rename(int(self._entries[original, of_ghost]), int(original), int(node), int(of_ghost))

    def _work_out(self, keys: Array) -> None:
        """Compute entries, a few at a time."""
        keys = keys[self._entries[keys >> 32, keys & 0xFFFFFFFF] == UNKNOWN]
        scratch = np.zeros(len(self._tables.nodes), np.bool_), np.zeros(len(self._tables.nodes), np.int32)
        for first in range(0, len(keys), 2):
            chosen = [(key >> 32, np.int64(key & 0xFFFFFFFF)) for key in keys[first : first + 2].tolist()]
            reached = [self._reached_from(node, of_ghost, *scratch) for node, of_ghost in chosen]
            effects = self._effects.arrays()
            entries: dict[int, tuple[Array, Array]] = {}

            def compute(number: int) -> None:
                entries[number] = self._entry(*chosen[number], reached[number], effects)  # noqa: B023 (runs at once)

            self._each(range(len(chosen)), compute)
            for number, (node, of_ghost) in enumerate(chosen):
                self._add(node, int(of_ghost), *entries[number])

    def _messages_to(self, node: int) -> Array:
        return self._messages[self._tables.nodes.values[node][0]]

    def _reached_from(self, node: int, of_ghost: np.int64, is_reached: Array, reached: Array) -> Array:
        """Return all nodes that are reachable from a node, after computing the effects of messages in them."""
        count = kernels.reach(node, of_ghost, self._graph, is_reached, reached)
        nodes, asked = reached[:count].copy(), questions(MOST_QUESTIONS, 0)
        while not kernels.ask_effects(nodes, self._messages_to(node), self._effects.arrays(), asked):
            for _, about in by_kind([asked]):
                self._effects.compute(about)
            asked.counts[:] = 0
        return nodes

    def _entry(self, node: int, of_ghost: np.int64, reached: Array, effects: kernels.Effects) -> tuple[Array, Array]:
        messages = self._messages_to(node)
        scratch = kernels.Scratch(
            np.zeros((len(messages) + 1, len(reached) + 1), np.int32),
            np.full(2 * len(messages) + 8, UNKNOWN, np.int32),
            np.zeros(len(reached) + 1, np.int32),
            np.full(self._words * WORD, UNKNOWN, np.int32),
            np.zeros((len(messages) + 2, self._words), np.uint64),
        )
        found = kernels.classify(reached, messages, of_ghost, effects, self._graph, scratch)
        kernels.compare_kinds(reached, found, messages, effects, scratch)
        return scratch.kinds, scratch.downs[: found + 1].copy()

    def _rename(self, entry: int, original: int, node: int, of_ghost: int) -> None:
        effects = self._effects.arrays()
        messages = self._messages_to(original)
        places = effects.places[messages]
        renamed = effects.places[effects.renamed_messages[messages, effects.from_least[node]]]
        kinds = np.full(self._words * WORD, UNKNOWN, np.int32)
        kinds[renamed] = self._kinds.array[entry, places]
        rows = 2 + int(kinds.max(initial=UNKNOWN))
        downs = self._downs.array[self._starts.array[entry] : self._starts.array[entry] + rows]
        bits = np.unpackbits(downs.view(np.uint8), axis=1, bitorder="little")
        bits_renamed = np.zeros_like(bits)
        bits_renamed[:, renamed] = bits[:, places]
        self._add(node, of_ghost, kinds, np.packbits(bits_renamed, axis=1, bitorder="little").view(np.uint64))

    def _add(self, node: int, of_ghost: int, kinds: Array, downs: Array) -> None:
        self._kinds.append(kinds)
        self._entries[node, of_ghost] = self._starts.append(self._downs.count)
        self._downs.count += len(downs)
        self._downs.reserve(self._downs.count)
        self._downs.array[self._downs.count - len(downs) : self._downs.count] = downs


def possible_notices(tables: Tables) -> tuple[Array, Array]:
    """Return the notices that each class of ghosts may still allow, and each ghost's class.

    A ghost may still allow every notice that some later ghost allows. Class 0 is for unknown ghosts.
    """
    is_entry = tables.ghost_after.keys >= 0
    keys, after = tables.ghost_after.keys[is_entry], tables.ghost_after.values[is_entry]
    limited = np.unique(keys[after == FORBIDDEN] & 0xFFFFFFFF).tolist()
    changes, renamed = after != FORBIDDEN, tables.renamed_ghosts.array
    sources, targets = (renamed[ghosts].T.reshape(-1) for ghosts in (keys[changes] >> 32, after[changes]))
    allowed = np.array([[tables.allows(ghost, n) for n in limited] for ghost in range(len(tables.ghosts))], np.bool_)
    allowed = allowed.reshape(len(tables.ghosts), len(limited))
    while len(limited):
        before = allowed.copy()
        np.logical_or.at(allowed, sources, before[targets])
        if (allowed == before).all():
            break
    rows, classes = np.unique(allowed, axis=0, return_inverse=True)
    possible = np.ones((1 + len(rows), len(tables.notices)), np.bool_)
    possible[1:, limited] = rows
    return possible, 1 + classes.reshape(-1)


def graph_of(tables: Tables, possible: Array, renamed_notices: Array) -> kernels.Graph:
    """Return the steps between nodes that were taken, under every renaming."""
    count = tables.befores.count
    steps, befores = tables.step_rows.array[:count], tables.befores.array[:count]
    chosen = (steps[:, JUDGED] != 0) & (steps[:, AFTER] != befores)
    steps, befores = steps[chosen], befores[chosen]
    # The last row is for steps without a notice, which have the notice -1.
    notices = np.append(renamed_notices, np.full((1, renamed_notices.shape[1]), UNKNOWN, np.int32), axis=0)
    names = tables.renamed_nodes.array
    columns = names[befores], names[steps[:, AFTER]], notices[steps[:, NOTICE]]
    edges = np.unique(np.stack(columns, axis=-1).reshape(-1, 3), axis=0)
    starts = np.searchsorted(edges[:, 0], np.arange(len(tables.nodes) + 1)).astype(np.int64)
    return kernels.Graph(
        starts,
        np.ascontiguousarray(edges[:, 1]),
        np.ascontiguousarray(edges[:, 2]),
        np.ascontiguousarray(possible),
        renamed_notices,
    )
