"""Finds the messages that can never matter to a process.

A message is irrelevant if its delivery does nothing in every node that its receiver can still reach. It is irrelevant
next to another message if, in every such node, it does nothing or the same as the other.

The result of a delivery is an *effect*, a number; 0 is no effect. An effect that only sends is a *reply*; its *words*
are the messages it sends. A reply is also irrelevant where the same messages were sent before, so comparisons include
the replies that are possible now.
"""

from typing import NamedTuple

import numpy as np

from raftproof.engine.jit.kernel import inline, kernel
from raftproof.engine.tables.kernels import REACT, UNKNOWN, record_miss
from raftproof.engine.tables.row_kernels import add_bit, hash_of, put_row

NOTHING = 0


class Effects(NamedTuple):
    """The effect of each message in each node, stored under the least name of the node."""

    table: np.ndarray  # row, place of the message -> effect, UNKNOWN
    rows: np.ndarray  # node -> row of its least renaming in `table`
    to_least: np.ndarray  # node -> renaming that leads to its least renaming
    from_least: np.ndarray  # node -> renaming that leads back from it
    is_reply: np.ndarray
    notices: np.ndarray  # effect -> notice of the scenario, UNKNOWN if none
    word_starts: np.ndarray
    word_counts: np.ndarray
    words: np.ndarray
    renamed_words: np.ndarray  # word, renaming -> word
    places: np.ndarray  # message -> place at its receiver
    renamed_messages: np.ndarray
    renamed_nodes: np.ndarray


class Graph(NamedTuple):
    """Steps between nodes: `targets[starts[n] : starts[n + 1]]`, if their notice is possible."""

    starts: np.ndarray
    targets: np.ndarray
    notices: np.ndarray  # step -> notice; UNKNOWN if the scenario never forbids the step
    is_possible: np.ndarray  # class of ghosts, notice -> whether the scenario may still allow it
    renamed_notices: np.ndarray  # notice, renaming -> notice; UNKNOWN stays the same


class Scratch(NamedTuple):
    """Scratch space for one entry: a row of effects for each kind of message, and related data."""

    rows: np.ndarray  # kind -> effect in each reachable node; last, its reply in the current node
    slots: np.ndarray
    row: np.ndarray
    kinds: np.ndarray  # place -> kind
    downs: np.ndarray  # first the messages that never matter, then one row per kind


@kernel
def reach(node, of_ghost, graph, is_reached, reached):
    """Write the nodes reachable from `node` to `reached`; return their number."""
    reached[0] = node
    is_reached[node] = True
    count, done = 1, 0
    while done < count:
        at = reached[done]
        done += 1
        if at + 1 >= graph.starts.size:
            continue
        for position in range(graph.starts[at], graph.starts[at + 1]):
            target = graph.targets[position]
            if not is_reached[target] and is_possible(graph.notices[position], of_ghost, graph):
                is_reached[target] = True
                reached[count] = target
                count += 1
    for position in range(count):
        is_reached[reached[position]] = False
    return count


@inline
def is_possible(notice, of_ghost, graph):
    """Return whether the scenario may still allow a step with this notice."""
    return notice < 0 or notice >= graph.is_possible.shape[1] or graph.is_possible[of_ghost, notice]


@inline
def effect_in(node, message, effects):
    least = effects.renamed_messages[message, effects.to_least[node]]
    return effects.table[effects.rows[node], effects.places[least]]


@inline
def notice_in(node, effect, effects, graph):
    notice = effects.notices[effect]
    if notice < 0 or notice >= graph.renamed_notices.shape[0]:
        return np.int32(UNKNOWN)
    return graph.renamed_notices[notice, effects.from_least[node]]


@inline
def is_among(word, renaming, effect, other_renaming, effects):
    """Return whether a renamed word of a reply is among the renamed words of an effect."""
    if effect == NOTHING or not effects.is_reply[effect]:
        return False
    wanted = effects.renamed_words[word, renaming]
    for position in range(effects.word_starts[effect], effects.word_starts[effect] + effects.word_counts[effect]):
        if effects.renamed_words[effects.words[position], other_renaming] == wanted:
            return True
    return False


@kernel
def is_said(effect, node, other, other_node, third, third_node, effects):
    """Return whether two other effects, each in its node, send every message of a reply."""
    start = effects.word_starts[effect]
    for position in range(start, start + effects.word_counts[effect]):
        word, renaming = effects.words[position], effects.from_least[node]
        if not is_among(word, renaming, other, effects.from_least[other_node], effects) and not is_among(
            word, renaming, third, effects.from_least[third_node], effects
        ):
            return False
    return True


@kernel
def ask_effects(reached, messages, effects, questions):
    """Ask for unknown effects of messages in the reached nodes; return whether all are known."""
    known = True
    for node in reached:
        for message in messages:
            if effect_in(node, message, effects) == UNKNOWN:
                least = effects.renamed_messages[message, effects.to_least[node]]
                known = record_miss(questions, REACT, (np.int64(effects.rows[node]) << 32) | least)
    return known


@kernel
def classify(reached, messages, of_ghost, effects, graph, scratch):
    """Group messages with equal effects in all reached nodes; return the number of groups."""
    node, count, kinds = reached[0], reached.size, 0
    for message in messages:
        at_once = effect_in(node, message, effects)
        if not effects.is_reply[at_once]:
            at_once = np.int32(NOTHING)
        for position in range(count):
            at = reached[position]
            effect = effect_in(at, message, effects)
            if effects.is_reply[effect]:
                if is_said(effect, at, at_once, node, np.int32(NOTHING), node, effects):
                    effect = np.int32(NOTHING)
            elif not is_possible(notice_in(at, effect, effects, graph), of_ghost, graph):
                effect = np.int32(NOTHING)
            scratch.row[position] = effect
        scratch.row[count] = at_once
        value = hash_of(scratch.row, 0, scratch.row.size)
        kind = put_row(scratch.rows, scratch.slots, kinds, scratch.row, value)
        kinds = max(kinds, kind + 1)
        scratch.kinds[effects.places[message]] = kind
    return kinds


@kernel
def compare_kinds(reached, kinds, messages, effects, scratch):
    """Write the messages that never matter, and those that do not matter next to each kind."""
    scratch.downs[: kinds + 1] = 0
    for kind in range(kinds):
        makes_no_difference = True
        for position in range(reached.size):
            makes_no_difference &= scratch.rows[kind, position] == NOTHING
        if makes_no_difference:
            add_all_of(kind, messages, effects, scratch, 0)
        for other in range(kinds):
            if other == kind or is_no_more_than(kind, other, reached, effects, scratch):
                add_all_of(kind, messages, effects, scratch, 1 + other)


@inline
def add_all_of(kind, messages, effects, scratch, down):
    """Add all messages of a kind to a row of bits."""
    for message in messages:
        place = effects.places[message]
        if scratch.kinds[place] == kind:
            add_bit(scratch.downs[down], place)


@kernel
def is_no_more_than(kind, other, reached, effects, scratch):
    """Return whether messages of a kind have no effect beyond that of another kind."""
    at_once = scratch.rows[kind, reached.size]
    for position in range(reached.size):
        effect, others = scratch.rows[kind, position], scratch.rows[other, position]
        if effect == NOTHING or effect == others:
            continue
        if not effects.is_reply[effect]:
            return False
        at = reached[position]
        if not is_said(effect, at, at_once, reached[0], others, at, effects):
            return False
    return True
