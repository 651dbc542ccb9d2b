"""The inner loops of the subsumption search: `expand_kept` computes successors, `absorb_maximal` keeps some.

A *network* is a set of messages, as a row of bits. It has the same number of words for each receiver; these words are
the receiver's *inbox*, in which the bit of a message is its place. With two processes and one word each:

    [0b001, 0b110]    the message with place 0 to process 0, and those with places 1 and 2 to process 1

The *closure* of a network also has every message that is irrelevant next to it (see `relevance`). A kept state
*subsumes* a state of the same vector if its closure contains that state's network: it can do all that the other can.

A successor goes through these stages:

1. `saturate` adds the messages of all steps that only send. Such a step leads to a state that subsumes its source, so
   it is taken at once, and never counts as a transition.
2. `is_subsumed` drops the successor if a kept state subsumes it.
3. `compute_closure` computes its closure, and `unlink_subsumed` drops the kept states that it subsumes.
4. `remove_irrelevant` removes the messages that need not be delivered, and `keep` stores it.

States of different vectors are never compared. So the kept states are divided into shards by vector, and each
thread absorbs into its own shard, without locks.

Functions that "return False after a miss" follow the protocol of `tables.miss_kernels`.
"""

from typing import NamedTuple

import numpy as np

from raftproof.engine.jit.kernel import inline, kernel
from raftproof.engine.subsumption.bit_kernels import (
    WORD_BITS,
    add_bit,
    has_bit,
    lowest_bit,
    remove_bit,
    without_lowest_bit,
)
from raftproof.engine.subsumption.relevance_kernels import ALWAYS_ROW, FIRST_GROUP_ROW, RelevanceArrays
from raftproof.engine.tables.kernels import (
    AFTER,
    DISABLED,
    FIRST_SEND,
    FORBIDDEN_MOVE,
    LABEL,
    NO_LABEL,
    OVERFLOWED,
    PERMUTATION_BITS,
    PERMUTATION_MASK,
    SEND_COUNT,
    SUCCESSOR_COUNT,
    UNKNOWN,
    LocalArrays,
    VectorArrays,
    permute_vector,
)
from raftproof.engine.tables.miss_kernels import (
    MISS_CLOSURE,
    MISS_DELIVERY,
    MISS_INPUTS,
    MISS_MOVE,
    CacheMisses,
    defer,
    record_miss,
)
from raftproof.engine.tables.row_kernels import EMPTY, compare_rows, copy_row, hash_row, intern_row, map_get

SHARDS = 8
"""A vector belongs to shard `vector % SHARDS`, in which it is number `vector // SHARDS`."""

NO_STATE = -1
"""Ends a list of kept states. It is also the parent of the initial state."""

# A *reference* names a kept state in any shard: `(shard << STATE_BITS) | state`.
STATE_BITS = 40
STATE_MASK = (1 << STATE_BITS) - 1


class MessageBits(NamedTuple):
    """The bit of each message in a network. It changes when networks get more words."""

    bits: np.ndarray
    """int32[message] -> bit."""
    messages: np.ndarray
    """int32[bit] -> message; UNKNOWN for a bit that is not used yet."""
    permuted: np.ndarray
    """int32[message, permutation] -> message."""


class SubsumptionTables(NamedTuple):
    """The tables that all shards share. The kernels here only read them."""

    local: LocalArrays
    vectors: VectorArrays
    message_bits: MessageBits
    relevance: RelevanceArrays


# Positions in `AntichainArrays.counts`.
KEPT_COUNT = 0  # states that were ever kept
SUBSUMED_COUNT = 1  # those of them that a later state subsumes
INBOX_COUNT = 2


class AntichainArrays(NamedTuple):
    """The kept states of one shard, numbered in the order of their arrival. `antichains.Antichains` owns these arrays.

    The maximal states of each vector form a linked list, from the newest to the oldest. A state that becomes
    subsumed leaves the list but keeps its number, because the path to a violation may lead through it.
    """

    heads: np.ndarray
    """int32[vector // SHARDS] -> the first state in its list, or NO_STATE."""
    nexts: np.ndarray
    """int32[state] -> the next state in its list, or NO_STATE."""
    subsumed: np.ndarray
    """uint8[state] -> 1 if it has left its list."""
    vectors: np.ndarray
    """int32[state] -> vector."""
    networks: np.ndarray
    """int32[state, pid] -> inbox: the messages that are delivered when the state is expanded."""
    closures: np.ndarray
    """int32[state, pid] -> inbox: the messages that count when states are compared. A superset of the network."""
    inboxes: np.ndarray
    """uint64[inbox, word]. Few inboxes are distinct, so each is stored once, and states have their numbers."""
    inbox_slots: np.ndarray
    """With `inboxes`, a row set."""
    parents: np.ndarray
    """int64[state] -> a reference to its predecessor, or NO_STATE."""
    steps: np.ndarray
    """int32[state] -> the step from the predecessor."""
    permutations: np.ndarray
    """int32[state] -> the permutation that was applied after that step."""
    counts: np.ndarray
    """int64[KEPT_COUNT, SUBSUMED_COUNT or INBOX_COUNT]."""


class SubsumptionSuccessors(NamedTuple):
    """The buffer to which one thread writes the successors of a chunk of states, one for each transition."""

    vectors: np.ndarray
    """int32[successor] -> vector."""
    networks: np.ndarray
    """uint64[successor, word]: its network, permuted like the vector, and not saturated yet."""
    sources: np.ndarray
    """int64[successor] -> a reference to its predecessor."""
    steps: np.ndarray
    """int32[successor] -> the step from the predecessor."""
    permutations: np.ndarray
    """int32[successor] -> the permutation that was applied after that step."""
    counts: np.ndarray
    """int64[SUCCESSOR_COUNT or OVERFLOWED]."""
    misses: CacheMisses
    """The deferred items are kept states. None of their successors is in the buffer."""


class SubsumptionScratch(NamedTuple):
    """The temporary arrays of one shard in `absorb_maximal`. The first three are networks: uint64[word]."""

    network: np.ndarray
    """The network of the successor that is being absorbed."""
    closure: np.ndarray
    """Its closure."""
    permuted: np.ndarray
    """A permutation of one of these two."""
    vector: np.ndarray
    """A row like those of `VectorArrays.rows`."""


@inline
def words_per_inbox(network, tables):
    return network.size // tables.local.permutations.shape[1]


@inline
def find_move(vector, step, tables, misses):
    """Return the move of a step in a vector; EMPTY after a miss."""
    key = (vector << 32) | step
    move = map_get(tables.vectors.move_keys, tables.vectors.move_values, key)
    if move == EMPTY:
        record_miss(misses, MISS_MOVE, key)
    return move


@kernel
def permute_network(network, permutation, tables, permuted):
    """Write a permutation of a network to `permuted`."""
    if permutation == 0:
        copy_row(network, permuted)
        return
    message_bits = tables.message_bits
    permuted[:] = 0
    for word in range(network.size):
        rest = network[word]
        while rest:
            message = message_bits.messages[word * WORD_BITS + lowest_bit(rest)]
            rest = without_lowest_bit(rest)
            add_bit(permuted, message_bits.bits[message_bits.permuted[message, permutation]])


# Expanding


@kernel
def expand_kept(kept, shard, chunk, tables, output, network):
    """Write the successors of the kept states in `chunk` to `output`. `network` is scratch."""
    output.counts[:] = 0
    output.misses.counts[:] = 0
    words = kept.inboxes.shape[1]
    for state in chunk:
        count_before = output.counts[SUCCESSOR_COUNT]
        for pid in range(kept.networks.shape[1]):
            copy_row(kept.inboxes[kept.networks[state, pid]], network[pid * words : (pid + 1) * words])
        if not expand_state(kept, shard, state, network, tables, output):
            # The state will be expanded again, and no transition may count twice.
            output.counts[SUCCESSOR_COUNT] = count_before
            defer(output.misses, state)
        if output.counts[OVERFLOWED]:
            return


@kernel
def expand_state(kept, shard, state, network, tables, output):
    """Take every input and deliver every message in one state; return False after a miss."""
    local = tables.local
    words = words_per_inbox(network, tables)
    known = True  # go on after a miss, so that one pass finds as many missing entries as possible
    for pid in range(local.permutations.shape[1]):
        node = tables.vectors.rows[kept.vectors[state], pid]
        first_input = local.input_starts[node]
        if first_input == UNKNOWN:
            known = record_miss(output.misses, MISS_INPUTS, np.int64(node))
            continue
        for position in range(first_input, first_input + local.input_counts[node]):
            known &= take_step(local.input_steps[position], kept, shard, state, network, tables, output)
        for word in range(words):
            rest = network[pid * words + word]
            while rest:
                place = word * WORD_BITS + lowest_bit(rest)
                rest = without_lowest_bit(rest)
                step = local.deliveries[node, place]
                if step == UNKNOWN:
                    message = tables.message_bits.messages[pid * words * WORD_BITS + place]
                    known = record_miss(output.misses, MISS_DELIVERY, (np.int64(node) << 32) | message)
                elif step != DISABLED:
                    known &= take_step(step, kept, shard, state, network, tables, output)
    return known


@kernel
def take_step(step, kept, shard, state, network, tables, output):
    """Write the successor of a state by one step; return False after a miss."""
    vector = np.int64(kept.vectors[state])
    move = find_move(vector, step, tables, output.misses)
    if move == EMPTY:
        return False
    only_sends = move == (vector << PERMUTATION_BITS)  # `saturate` took this step before the state was kept
    if move == FORBIDDEN_MOVE or only_sends:
        return True
    successor = output.counts[SUCCESSOR_COUNT]
    if successor == output.vectors.size:
        output.counts[OVERFLOWED] = 1
        return True
    local = tables.local
    message_bits = tables.message_bits
    permutation = move & PERMUTATION_MASK
    permute_network(network, permutation, tables, output.networks[successor])
    first_send = local.steps[step, FIRST_SEND]
    for send in range(first_send, first_send + local.steps[step, SEND_COUNT]):
        message = message_bits.permuted[local.sends[send], permutation]
        add_bit(output.networks[successor], message_bits.bits[message])
    output.vectors[successor] = move >> PERMUTATION_BITS
    output.sources[successor] = (np.int64(shard) << STATE_BITS) | state
    output.steps[successor] = step
    output.permutations[successor] = permutation
    output.counts[SUCCESSOR_COUNT] += 1
    return True


# Absorbing


@kernel
def absorb_maximal(kept, successors, first, output, tables, scratch, misses):
    """Keep the maximal ones of `successors[first:]`; return the position of the first without room, or the end.

    `successors` are numbers in `output`, all of this shard. Those that miss an entry are deferred.
    """
    max_new_inboxes = 2 * kept.networks.shape[1]  # of a network and its closure
    for position in range(first, successors.size):
        has_room = kept.counts[KEPT_COUNT] < kept.vectors.size and kept.counts[INBOX_COUNT] + max_new_inboxes <= len(
            kept.inboxes
        )
        if not has_room:
            return position
        successor = successors[position]
        vector = np.int64(output.vectors[successor])
        copy_row(output.networks[successor], scratch.network)
        if not saturate(vector, tables, scratch.network, misses):
            defer(misses, successor)
            continue
        if is_subsumed(vector, kept, tables, scratch):
            continue
        if not compute_closure(vector, tables, scratch, misses):
            defer(misses, successor)
            continue
        unlink_subsumed(vector, kept, tables, scratch)
        remove_irrelevant(vector, tables, scratch.network)
        keep(vector, successor, kept, output, scratch)
    return successors.size


@kernel
def saturate(vector, tables, network, misses):
    """Add the messages of all steps that only send, until there are no new ones; return False after a miss."""
    local = tables.local
    words = words_per_inbox(network, tables)
    known = True
    has_grown = True
    while known and has_grown:
        has_grown = False
        for pid in range(local.permutations.shape[1]):
            node = tables.vectors.rows[vector, pid]
            first_input = local.input_starts[node]
            if first_input == UNKNOWN:
                known = record_miss(misses, MISS_INPUTS, np.int64(node))
                continue
            for position in range(first_input, first_input + local.input_counts[node]):
                added = add_sends(vector, node, local.input_steps[position], tables, network, misses)
                known &= added != UNKNOWN
                has_grown |= added > 0
            for word in range(words):
                rest = network[pid * words + word]
                while rest:
                    place = word * WORD_BITS + lowest_bit(rest)
                    rest = without_lowest_bit(rest)
                    step = local.deliveries[node, place]
                    if step == UNKNOWN:
                        message = tables.message_bits.messages[pid * words * WORD_BITS + place]
                        known = record_miss(misses, MISS_DELIVERY, (np.int64(node) << 32) | message)
                    elif step != DISABLED:
                        added = add_sends(vector, node, step, tables, network, misses)
                        known &= added != UNKNOWN
                        has_grown |= added > 0
    return known


@inline
def add_sends(vector, node, step, tables, network, misses):
    """If a step only sends, add its messages. Return the number of new ones; UNKNOWN after a miss."""
    local = tables.local
    added = 0
    after = local.steps[step, AFTER]
    if after != node and after != UNKNOWN:
        return added
    # Only a step with a label can be forbidden or change the ghost. For the others, the lookup of a move is saved.
    if after == UNKNOWN or local.steps[step, LABEL] != NO_LABEL:
        move = find_move(vector, step, tables, misses)
        if move == EMPTY:
            return UNKNOWN
        if move != (vector << PERMUTATION_BITS):
            return added
    first_send = local.steps[step, FIRST_SEND]
    for send in range(first_send, first_send + local.steps[step, SEND_COUNT]):
        bit = tables.message_bits.bits[local.sends[send]]
        if not has_bit(network, bit):
            add_bit(network, bit)
            added += 1
    return added


# If a permutation leaves a vector unchanged, the permuted network gives an equivalent state of that vector.
# A least network would not help to find subsets, so the next two kernels compare under each such permutation.


@kernel
def is_subsumed(vector, kept, tables, scratch):
    """Return whether a kept state subsumes `scratch.network`."""
    head = kept.heads[vector // SHARDS]
    if head == NO_STATE:
        return False
    for permutation in range(permutations_to_try(vector, tables)):
        if leaves_unchanged(permutation, vector, tables, scratch):
            permute_network(scratch.network, permutation, tables, scratch.permuted)
            state = np.int64(head)
            while state != NO_STATE:
                if is_within_closure(scratch.permuted, kept, state):
                    return True
                state = np.int64(kept.nexts[state])
    return False


@kernel
def unlink_subsumed(vector, kept, tables, scratch):
    """Remove the kept states that `scratch.closure` subsumes from the list of their vector."""
    for permutation in range(permutations_to_try(vector, tables)):
        if not leaves_unchanged(permutation, vector, tables, scratch):
            continue
        permute_network(scratch.closure, permutation, tables, scratch.permuted)
        previous = np.int64(NO_STATE)
        state = np.int64(kept.heads[vector // SHARDS])
        while state != NO_STATE:
            following = np.int64(kept.nexts[state])
            if contains_closure(scratch.permuted, kept, state):
                kept.subsumed[state] = 1
                kept.counts[SUBSUMED_COUNT] += 1
                if previous == NO_STATE:
                    kept.heads[vector // SHARDS] = following
                else:
                    kept.nexts[previous] = following
            else:
                previous = state
            state = following


@inline
def permutations_to_try(vector, tables):
    """Return the number of all permutations; 1 if only the identity leaves the vector unchanged."""
    return tables.local.permutations.shape[0] if tables.vectors.stabiliser_sizes[vector] > 1 else 1


@inline
def leaves_unchanged(permutation, vector, tables, scratch):
    if permutation == 0:
        return True
    row = tables.vectors.rows[vector]
    permute_vector(permutation, tables.local, row, scratch.vector)
    return compare_rows(row, scratch.vector, row.size) == 0


@inline
def is_within_closure(network, kept, state):
    """Return whether a network is a subset of a kept state's closure."""
    words = kept.inboxes.shape[1]
    for pid in range(kept.closures.shape[1]):
        inbox = kept.closures[state, pid]
        for word in range(words):
            if network[pid * words + word] & ~kept.inboxes[inbox, word]:
                return False
    return True


@inline
def contains_closure(network, kept, state):
    """Return whether a network is a superset of a kept state's closure."""
    words = kept.inboxes.shape[1]
    for pid in range(kept.closures.shape[1]):
        inbox = kept.closures[state, pid]
        for word in range(words):
            if kept.inboxes[inbox, word] & ~network[pid * words + word]:
                return False
    return True


@kernel
def compute_closure(vector, tables, scratch, misses):
    """Write the closure of `scratch.network` to `scratch.closure`; return False after a miss."""
    relevance = tables.relevance
    network = scratch.network
    copy_row(network, scratch.closure)
    if not relevance.is_used:
        return True
    words = words_per_inbox(network, tables)
    processes = tables.local.permutations.shape[1]
    ghost_class = relevance.ghost_classes[tables.vectors.rows[vector, processes]]
    known = True
    for pid in range(processes):
        node = tables.vectors.rows[vector, pid]
        entry = relevance.entries[node, ghost_class]
        if entry == UNKNOWN:
            known = record_miss(misses, MISS_CLOSURE, (np.int64(node) << 32) | ghost_class)
            continue
        start = relevance.starts[entry]
        add_to_inbox(scratch.closure, pid, words, relevance.irrelevant[start + ALWAYS_ROW])
        for word in range(words):
            rest = network[pid * words + word]
            while rest:
                group = relevance.groups[entry, word * WORD_BITS + lowest_bit(rest)]
                rest = without_lowest_bit(rest)
                if group != UNKNOWN:
                    add_to_inbox(scratch.closure, pid, words, relevance.irrelevant[start + FIRST_GROUP_ROW + group])
    return known


@inline
def add_to_inbox(network, pid, words, messages):
    for word in range(words):
        network[pid * words + word] |= messages[word]


@kernel
def remove_irrelevant(vector, tables, network):
    """Remove every message that the remaining ones make irrelevant. `compute_closure` has found all entries.

    Messages are removed one at a time, so that one remains of two that make each other irrelevant.
    """
    relevance = tables.relevance
    if not relevance.is_used:
        return
    words = words_per_inbox(network, tables)
    processes = tables.local.permutations.shape[1]
    ghost_class = relevance.ghost_classes[tables.vectors.rows[vector, processes]]
    for pid in range(processes):
        entry = relevance.entries[tables.vectors.rows[vector, pid], ghost_class]
        inbox = network[pid * words : (pid + 1) * words]
        for word in range(words):
            rest = inbox[word]
            while rest:
                place = word * WORD_BITS + lowest_bit(rest)
                rest = without_lowest_bit(rest)
                if is_irrelevant(place, entry, relevance, inbox):
                    remove_bit(inbox, place)


@inline
def is_irrelevant(place, entry, relevance, inbox):
    """Return whether a message is always irrelevant, or next to another message in the inbox."""
    if relevance.groups[entry, place] == UNKNOWN:
        return False
    start = relevance.starts[entry]
    if has_bit(relevance.irrelevant[start + ALWAYS_ROW], place):
        return True
    for word in range(inbox.size):
        rest = inbox[word]
        while rest:
            other = word * WORD_BITS + lowest_bit(rest)
            rest = without_lowest_bit(rest)
            group = relevance.groups[entry, other]
            if other == place or group == UNKNOWN:
                continue
            if has_bit(relevance.irrelevant[start + FIRST_GROUP_ROW + group], place):
                return True
    return False


@inline
def keep(vector, successor, kept, output, scratch):
    """Store `scratch.network` and `scratch.closure` as a new state, at the head of its vector's list."""
    state = kept.counts[KEPT_COUNT]
    kept.counts[KEPT_COUNT] += 1
    intern_inboxes(scratch.network, kept, kept.networks[state])
    intern_inboxes(scratch.closure, kept, kept.closures[state])
    kept.vectors[state] = vector
    kept.parents[state] = output.sources[successor]
    kept.steps[state] = output.steps[successor]
    kept.permutations[state] = output.permutations[successor]
    kept.subsumed[state] = 0
    kept.nexts[state] = kept.heads[vector // SHARDS]
    kept.heads[vector // SHARDS] = state


@kernel
def intern_inboxes(network, kept, numbers):
    """Write the number of each inbox of a network to `numbers[pid]`, adding the new inboxes."""
    words = kept.inboxes.shape[1]
    for pid in range(numbers.size):
        inbox = network[pid * words : (pid + 1) * words]
        count = kept.counts[INBOX_COUNT]
        numbers[pid] = intern_row(kept.inboxes, kept.inbox_slots, count, inbox, hash_row(inbox, words))
        if numbers[pid] == count:
            kept.counts[INBOX_COUNT] += 1
