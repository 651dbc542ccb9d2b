"""Computes which messages can no longer matter to a process state (node).

The *effect* of a message in a node is the result of its delivery there, as a number (see `effects`). An effect that
only sends messages is a *reply*. For one node, the kernels build a table of the effects in all nodes that it can still
reach:

                  the node   reachable A   reachable B
    message 0     none       none          none           always irrelevant
    message 1     effect 4   none          effect 7       1 and 2 form a *group*: either makes the other irrelevant
    message 2     effect 4   none          effect 7
    message 3     none       none          effect 7       irrelevant next to 1 or 2, but not the reverse

Two kinds of effects count as none in this table:

- A step that the constraint will never allow again.
- A reply that sends only messages that the *immediate reply* sends too: the reply to the same message in the node
  itself. The search has sent these already, because it takes all steps that only send at once.

`find_reachable` finds the columns, `group_messages` finds the distinct rows, and `compare_groups` compares them.
"""

from typing import NamedTuple

import numpy as np

from raftproof.engine.jit.kernel import inline, kernel
from raftproof.engine.subsumption.bit_kernels import add_bit
from raftproof.engine.tables.kernels import NO_LABEL, UNKNOWN
from raftproof.engine.tables.miss_kernels import MISS_DELIVERY, record_miss
from raftproof.engine.tables.row_kernels import hash_row, intern_row

NO_EFFECT = 0

# The rows of one entry in `RelevanceArrays.irrelevant`.
ALWAYS_ROW = 0  # the messages that are always irrelevant
FIRST_GROUP_ROW = 1  # plus a group: the messages that are irrelevant next to a message of that group


class RelevanceArrays(NamedTuple):
    """The results, as the search reads them. `relevance.Relevance` owns these arrays.

    An *entry* has the results for one node under one class of ghosts.
    """

    ghost_classes: np.ndarray
    """int32[ghost] -> class."""
    entries: np.ndarray
    """int32[node, class] -> entry, or UNKNOWN (MISS_CLOSURE)."""
    groups: np.ndarray
    """int32[entry, place of a message] -> group; UNKNOWN for a message newer than the guess, which is relevant."""
    starts: np.ndarray
    """int64[entry] -> where its rows start in `irrelevant`."""
    irrelevant: np.ndarray
    """uint64[row, word]: sets of messages to the node, as bits by place; see the rows above."""
    is_used: bool
    """If False, no message is irrelevant, and the arrays mean nothing."""


class EffectArrays(NamedTuple):
    """The effect of each message in each node. `effects.Effects` owns these arrays; all are int32 but `is_reply`.

    Only the least permutation of a node has a row. So the label and the replies of an effect name the processes as
    that least node does; `from_least` translates them back.
    """

    table: np.ndarray
    """[row, place of a message] -> effect, or UNKNOWN."""
    rows: np.ndarray
    """[node] -> the row of its least permutation."""
    to_least: np.ndarray
    """[node] -> the permutation that turns it into the least one."""
    from_least: np.ndarray
    """[node] -> the inverse of that permutation."""
    is_reply: np.ndarray
    """bool[effect] -> whether it only sends: it changes no state, and has no label."""
    labels: np.ndarray
    """[effect] -> label; NO_LABEL if it has none, or one that the search had not met."""
    reply_starts: np.ndarray
    """[effect] -> where the envelopes of a reply start in `envelopes`."""
    reply_lengths: np.ndarray
    """[effect] -> the number of these envelopes."""
    envelopes: np.ndarray
    """The envelopes of all replies, one list after another. They are numbered apart from the messages of the search."""
    permuted_envelopes: np.ndarray
    """[envelope, permutation] -> envelope."""
    places: np.ndarray
    """[message] -> its number among the messages to its receiver."""
    permuted_messages: np.ndarray
    """[message, permutation] -> message."""
    permuted_nodes: np.ndarray
    """[node, permutation] -> node."""


class NodeGraph(NamedTuple):
    """The guess: an edge for each step between two nodes that the search had seen when the guess was made."""

    starts: np.ndarray
    """int64[node] -> its first edge. One more item marks the end. Newer nodes have no item, and no edges."""
    targets: np.ndarray
    """int32[edge] -> node."""
    labels: np.ndarray
    """int32[edge] -> label; NO_LABEL if no class of ghosts rules it out."""
    is_possible: np.ndarray
    """bool[class of ghosts, label] -> whether the constraint may allow it now or later. Newer labels are possible."""
    permuted_labels: np.ndarray
    """int32[label, permutation] -> label; NO_LABEL if no class of ghosts rules it out."""


class EntryScratch(NamedTuple):
    """The arrays in which one entry is computed."""

    rows: np.ndarray
    """int32[group] -> its effect in each reachable node, then its immediate reply."""
    slots: np.ndarray
    """With `rows`, a row set."""
    row: np.ndarray
    """The row of the current message."""
    groups: np.ndarray
    """The result for `RelevanceArrays.groups`."""
    irrelevant: np.ndarray
    """The result for `RelevanceArrays.irrelevant`."""


@kernel
def find_reachable(node, ghost_class, graph, is_reached, reached):
    """Write the nodes that are reachable from `node` to `reached`, starting with itself; return their number.

    `is_reached` is scratch. It is all False before and after the call.
    """
    reached[0] = node
    is_reached[node] = True
    count = 1
    expanded = 0
    while expanded < count:
        source = reached[expanded]
        expanded += 1
        if source + 1 >= graph.starts.size:
            continue
        for edge in range(graph.starts[source], graph.starts[source + 1]):
            target = graph.targets[edge]
            if not is_reached[target] and is_possible(graph.labels[edge], ghost_class, graph):
                is_reached[target] = True
                reached[count] = target
                count += 1
    for position in range(count):
        is_reached[reached[position]] = False
    return count


@inline
def is_possible(label, ghost_class, graph):
    """Return whether the constraint may still allow a step with this label."""
    return label == NO_LABEL or label >= graph.is_possible.shape[1] or graph.is_possible[ghost_class, label]


@inline
def effect_in(node, message, effects):
    permuted = effects.permuted_messages[message, effects.to_least[node]]
    return effects.table[effects.rows[node], effects.places[permuted]]


@inline
def label_in(node, effect, effects, graph):
    """Return the label of an effect, with the processes named as in `node`."""
    label = effects.labels[effect]
    if label == NO_LABEL or label >= graph.permuted_labels.shape[0]:
        return np.int32(NO_LABEL)
    return graph.permuted_labels[label, effects.from_least[node]]


@kernel
def require_effects(reached, messages, effects, misses):
    """Return whether the effects of all messages in all reached nodes are known; record a miss for each other one.

    The key of such a miss is `(row << 32) | message`. It is for `Effects.compute`, not for the tables of the search.
    """
    known = True
    for node in reached:
        for message in messages:
            if effect_in(node, message, effects) == UNKNOWN:
                permuted = effects.permuted_messages[message, effects.to_least[node]]
                known = record_miss(misses, MISS_DELIVERY, (np.int64(effects.rows[node]) << 32) | permuted)
    return known


@kernel
def group_messages(reached, messages, ghost_class, effects, graph, scratch):
    """Fill `scratch.rows` and `scratch.groups` for the node `reached[0]`; return the number of groups."""
    node = reached[0]
    none = np.int32(NO_EFFECT)
    group_count = 0
    for message in messages:
        immediate_reply = effect_in(node, message, effects)
        if not effects.is_reply[immediate_reply]:
            immediate_reply = none
        for column in range(reached.size):
            later = reached[column]
            effect = effect_in(later, message, effects)
            if effects.is_reply[effect]:
                if is_redundant_reply(effect, later, immediate_reply, node, none, node, effects):
                    effect = none
            elif not is_possible(label_in(later, effect, effects, graph), ghost_class, graph):
                effect = none
            scratch.row[column] = effect
        scratch.row[reached.size] = immediate_reply
        row_hash = hash_row(scratch.row, scratch.row.size)
        group = intern_row(scratch.rows, scratch.slots, group_count, scratch.row, row_hash)
        group_count = max(group_count, group + 1)
        scratch.groups[effects.places[message]] = group
    return group_count


@kernel
def compare_groups(reached, group_count, messages, effects, scratch):
    """Fill `scratch.irrelevant`."""
    scratch.irrelevant[: FIRST_GROUP_ROW + group_count] = 0
    for group in range(group_count):
        has_no_effect = True
        for column in range(reached.size):
            has_no_effect &= scratch.rows[group, column] == NO_EFFECT
        if has_no_effect:
            mark_irrelevant(group, ALWAYS_ROW, messages, effects, scratch)
        for other in range(group_count):
            if other == group or is_subsumed(group, other, reached, effects, scratch):
                mark_irrelevant(group, FIRST_GROUP_ROW + other, messages, effects, scratch)


@inline
def mark_irrelevant(group, row, messages, effects, scratch):
    """Add all messages of a group to a row of `scratch.irrelevant`."""
    for message in messages:
        place = effects.places[message]
        if scratch.groups[place] == group:
            add_bit(scratch.irrelevant[row], place)


@kernel
def is_subsumed(group, other, reached, effects, scratch):
    """Return whether, in every reachable node, a group has no effect beyond that of another group."""
    node = reached[0]
    immediate_reply = scratch.rows[group, reached.size]
    for column in range(reached.size):
        effect = scratch.rows[group, column]
        other_effect = scratch.rows[other, column]
        if effect == NO_EFFECT or effect == other_effect:
            continue
        if not effects.is_reply[effect]:
            return False
        later = reached[column]
        if not is_redundant_reply(effect, later, immediate_reply, node, other_effect, later, effects):
            return False
    return True


@kernel
def is_redundant_reply(reply, node, first, first_node, second, second_node, effects):
    """Return whether each envelope of a reply is also in the reply `first` or `second`. Each is given with its node."""
    start = effects.reply_starts[reply]
    for position in range(start, start + effects.reply_lengths[reply]):
        envelope = effects.permuted_envelopes[effects.envelopes[position], effects.from_least[node]]
        if not (
            replies_with(first, first_node, envelope, effects) or replies_with(second, second_node, envelope, effects)
        ):
            return False
    return True


@inline
def replies_with(effect, node, envelope, effects):
    """Return whether an effect in a node is a reply that sends an envelope."""
    if effect == NO_EFFECT or not effects.is_reply[effect]:
        return False
    permutation = effects.from_least[node]
    start = effects.reply_starts[effect]
    for position in range(start, start + effects.reply_lengths[effect]):
        if effects.permuted_envelopes[effects.envelopes[position], permutation] == envelope:
            return True
    return False
