"""Kernels of the covering search: `expand` takes steps from kept states, `absorb` keeps the uncovered results.

A network is a row of bits: first the messages to process 0, then those to process 1, and so on, with the same number of
words for each process. A kept state has two rows: a minimal set of messages in flight, and its *closure*, which also
contains every irrelevant message (`kernels.relevance`). The part of a row for one process is an *inbox*. Few inboxes
are distinct, so kept states store their numbers.
"""

from typing import NamedTuple

import numpy as np

from raftproof.engine.jit.kernel import inline, kernel
from raftproof.engine.tables.kernels import *
from raftproof.engine.tables.row_kernels import EMPTY, WORD, add_bit, get, has_bit, hash_of, lowest_bit, put_row

NOBODY = -1

SHARDS = 8
"""Number of shards. A combination belongs to shard `combination % SHARDS`."""


class Mail(NamedTuple):
    """Messages as bits, and their renamings."""

    bits: np.ndarray  # message -> bit
    messages: np.ndarray  # bit -> message
    renamed: np.ndarray  # message, renaming -> message


class Closures(NamedTuple):
    """Irrelevant messages, computed by `raftproof.engine.covering.relevance.Relevance`.

    An entry describes a node under a class of ghosts. `downs[starts[e]]` are the messages to the node that never
    matter, and `downs[starts[e] + 1 + kind]` those that do not matter if a message of that kind is in flight.
    """

    ghost_classes: np.ndarray  # ghost -> class
    entries: np.ndarray  # node, class -> entry, UNKNOWN
    kinds: np.ndarray  # entry, place -> kind of message, UNKNOWN for messages that were seen later
    starts: np.ndarray
    downs: np.ndarray  # rows of bits, for one receiver
    is_used: bool


class Model(NamedTuple):
    """All tables that the shards share."""

    local: Local
    combinations: Combinations
    mail: Mail
    closures: Closures


class Kept(NamedTuple):
    """The kept states of one shard. `counts`: states ever kept, states covered now, inboxes."""

    heads: np.ndarray  # combination // SHARDS -> its newest kept state, NOBODY
    nexts: np.ndarray  # kept state -> the previous one of the same combination, NOBODY
    combinations: np.ndarray
    networks: np.ndarray  # kept state, pid -> inbox
    closures: np.ndarray
    inboxes: np.ndarray
    slots: np.ndarray  # hash table of the inboxes
    parents: np.ndarray  # shard << 40 | kept state before the step
    steps: np.ndarray  # the step that led here
    renamings: np.ndarray  # the renaming after the step
    covered: np.ndarray
    counts: np.ndarray


class Output(NamedTuple):
    """Successors found by `expand`. `counts`: rows, transitions, 1 if the output was too small."""

    combinations: np.ndarray
    networks: np.ndarray
    sources: np.ndarray
    steps: np.ndarray
    renamings: np.ndarray
    counts: np.ndarray
    questions: CacheMisses


class Work(NamedTuple):
    """Scratch space of one thread: three networks and a combination."""

    network: np.ndarray
    closure: np.ndarray
    renamed: np.ndarray
    combination: np.ndarray


@inline
def words_of(model, row):
    return row.size // model.local.permutations.shape[1]


@kernel
def expand(kept, shard, todo, model, output, network):
    """Write the successors of the kept states in `todo`, except for steps that only send. `network` is scratch."""
    output.counts[:] = 0
    output.questions.counts[:] = 0
    for number in todo:
        rows, transitions = output.counts[0], output.counts[1]
        words = kept.inboxes.shape[1]
        for pid in range(kept.networks.shape[1]):
            copy(kept.inboxes[kept.networks[number, pid]], network[pid * words : (pid + 1) * words])
        if not expand_one(kept, shard, number, network, model, output):
            output.counts[0], output.counts[1] = rows, transitions
            wait(output.questions, number)
        if output.counts[2]:
            return


@kernel
def expand_one(kept, shard, number, network, model, output):
    """Expand one kept state; return False if an answer is missing."""
    local = model.local
    words = words_of(model, network)
    known = True
    for pid in range(local.permutations.shape[1]):
        node = model.combinations.rows[kept.combinations[number], pid]
        start = local.input_starts[node]
        if start == UNKNOWN:
            known = record_miss(output.questions, OPEN, np.int64(node))
            continue
        for position in range(start, start + local.input_counts[node]):
            known &= take(local.input_steps[position], kept, shard, number, network, model, output)
        for word in range(pid * words, (pid + 1) * words):
            rest = network[word]
            while rest:
                place = (word - pid * words) * WORD + lowest_bit(rest)
                rest &= rest - np.uint64(1)
                step = local.reactions[node, place]
                if step == UNKNOWN:
                    message = model.mail.messages[pid * words * WORD + place]
                    known = record_miss(output.questions, REACT, (np.int64(node) << 32) | message)
                elif step != DISABLED:
                    known &= take(step, kept, shard, number, network, model, output)
    return known


@kernel
def take(step, kept, shard, number, network, model, output):
    """Write the state after a step that does not only send; return False without an answer."""
    source = np.int64(kept.combinations[number])
    move = move_of(source, step, model, output.questions)
    if move == EMPTY:
        return False
    if move == FORBIDDEN or move == source << RENAMING_BITS:
        return True
    row = output.counts[0]
    if row == output.combinations.size:
        output.counts[2] = 1
        return True
    renaming = move & ((1 << RENAMING_BITS) - 1)
    rename_network(network, renaming, model, output.networks[row])
    local, mail = model.local, model.mail
    start = local.steps[step, FIRST_SEND]
    for position in range(start, start + local.steps[step, SENDS]):
        add_bit(output.networks[row], mail.bits[mail.renamed[local.sends[position], renaming]])
    output.combinations[row] = move >> RENAMING_BITS
    output.sources[row] = (np.int64(shard) << 40) | number
    output.steps[row], output.renamings[row] = step, renaming
    output.counts[0] += 1
    output.counts[1] += 1
    return True


@inline
def move_of(combination, step, model, questions):
    """Return the effect of a step on a combination. If it is not computed yet, request it and return EMPTY."""
    key = (combination << 32) | step
    move = get(model.combinations.keys, model.combinations.values, key)
    if move == EMPTY:
        record_miss(questions, MOVE, key)
    return move


@kernel
def rename_network(network, renaming, model, renamed):
    if renaming == 0:
        copy(network, renamed)
        return
    renamed[:] = 0
    for word in range(network.size):
        rest = network[word]
        while rest:
            message = model.mail.messages[word * WORD + lowest_bit(rest)]
            rest &= rest - np.uint64(1)
            add_bit(renamed, model.mail.bits[model.mail.renamed[message, renaming]])


@kernel
def absorb(kept, todo, first, output, model, work, questions):
    """Keep the uncovered rows of `todo`, from `first` on, while there is room.

    Return the number of rows that are done. Rows with missing answers wait in `questions`.
    """
    for done in range(first, todo.size):
        if kept.counts[0] == kept.combinations.size or kept.counts[2] + 2 * kept.networks.shape[1] > len(kept.inboxes):
            return done
        row = todo[done]
        combination = np.int64(output.combinations[row])
        copy(output.networks[row], work.network)
        if not saturate(combination, model, work, questions):
            wait(questions, row)
        elif not is_covered(combination, kept, model, work):
            if not close(combination, model, work, questions):
                wait(questions, row)
                continue
            leave_out_covered(combination, kept, model, work)
            leave_out_needless(combination, model, work)
            keep(combination, row, kept, output, work)
    return todo.size


@kernel
def saturate(combination, model, work, questions):
    """Add all messages that can be sent without another change; return False without an answer."""
    local, network = model.local, work.network
    words = words_of(model, network)
    known, is_growing = True, True
    while is_growing:
        is_growing = False
        for pid in range(local.permutations.shape[1]):
            node = model.combinations.rows[combination, pid]
            start = local.input_starts[node]
            if start == UNKNOWN:
                known = record_miss(questions, OPEN, np.int64(node))
                continue
            for position in range(start, start + local.input_counts[node]):
                added = add_sends(combination, node, local.input_steps[position], model, network, questions)
                known &= added != UNKNOWN
                is_growing |= added > 0
            for word in range(pid * words, (pid + 1) * words):
                rest = network[word]
                while rest:
                    place = (word - pid * words) * WORD + lowest_bit(rest)
                    rest &= rest - np.uint64(1)
                    step = local.reactions[node, place]
                    if step == UNKNOWN:
                        message = model.mail.messages[pid * words * WORD + place]
                        known = record_miss(questions, REACT, (np.int64(node) << 32) | message)
                    elif step != DISABLED:
                        added = add_sends(combination, node, step, model, network, questions)
                        known &= added != UNKNOWN
                        is_growing |= added > 0
        if not known:
            return False
    return True


@inline
def add_sends(combination, node, step, model, network, questions):
    """Add the messages of a step that only sends; return the number of new ones, or UNKNOWN."""
    local, added = model.local, 0
    after = local.steps[step, AFTER]
    if after != node and after != UNKNOWN:
        return added
    if after == UNKNOWN or local.steps[step, NOTICE] >= 0:
        move = move_of(combination, step, model, questions)
        if move == EMPTY:
            return UNKNOWN
        if move != combination << RENAMING_BITS:
            return added
    start = local.steps[step, FIRST_SEND]
    for position in range(start, start + local.steps[step, SENDS]):
        bit = model.mail.bits[local.sends[position]]
        if not has_bit(network, bit):
            add_bit(network, bit)
            added += 1
    return added


@inline
def renamings_of(combination, model):
    """Return the end of the renamings that may leave a combination unchanged."""
    return model.local.permutations.shape[0] if model.combinations.ties[combination] > 1 else 1


@inline
def is_stabiliser(combination, renaming, model, work):
    """Return whether a renaming leaves a combination unchanged."""
    if renaming == 0:
        return True
    row = model.combinations.rows[combination]
    rename_combination(renaming, model.local, row, work.combination)
    return compare(row, work.combination, row.size) == 0


@inline
def compare_with_closure(network, kept, number, is_smaller):
    """Return whether a network is a subset of a kept state's closure; without `is_smaller`, a superset."""
    words = kept.inboxes.shape[1]
    for pid in range(kept.closures.shape[1]):
        inbox = kept.closures[number, pid]
        for word in range(words):
            own, other = network[pid * words + word], kept.inboxes[inbox, word]
            if own & ~other if is_smaller else other & ~own:
                return False
    return True


@kernel
def is_covered(combination, kept, model, work):
    """Return whether a kept state covers `work.network`, perhaps after a renaming."""
    head = kept.heads[combination // SHARDS]
    for renaming in range(renamings_of(combination, model) if head != NOBODY else 0):
        if is_stabiliser(combination, renaming, model, work):
            rename_network(work.network, renaming, model, work.renamed)
            number = np.int64(head)
            while number != NOBODY:
                if compare_with_closure(work.renamed, kept, number, True):
                    return True
                number = np.int64(kept.nexts[number])
    return False


@kernel
def close(combination, model, work, questions):
    """Write the closure of `work.network`; return False if an answer is missing."""
    closures, network = model.closures, work.network
    copy(network, work.closure)
    if not closures.is_used:
        return True
    words, known = words_of(model, network), True
    processes = model.local.permutations.shape[1]
    of_ghost = closures.ghost_classes[model.combinations.rows[combination, processes]]
    for pid in range(processes):
        node = model.combinations.rows[combination, pid]
        entry = closures.entries[node, of_ghost]
        if entry == UNKNOWN:
            known = record_miss(questions, CLOSE, (np.int64(node) << 32) | of_ghost)
            continue
        include(pid * words, words, closures.downs[closures.starts[entry]], work.closure)
        for word in range(pid * words, (pid + 1) * words):
            rest = network[word]
            while rest:
                kind = closures.kinds[entry, (word - pid * words) * WORD + lowest_bit(rest)]
                rest &= rest - np.uint64(1)
                if kind != UNKNOWN:
                    include(pid * words, words, closures.downs[closures.starts[entry] + 1 + kind], work.closure)
    return known


@inline
def include(first, words, messages, network):
    for word in range(words):
        network[first + word] |= messages[word]


@kernel
def leave_out_covered(combination, kept, model, work):
    """Remove the kept states that `work.closure` covers from the list of their combination."""
    for renaming in range(renamings_of(combination, model)):
        if not is_stabiliser(combination, renaming, model, work):
            continue
        rename_network(work.closure, renaming, model, work.renamed)
        before, number = np.int64(NOBODY), np.int64(kept.heads[combination // SHARDS])
        while number != NOBODY:
            following = np.int64(kept.nexts[number])
            if not compare_with_closure(work.renamed, kept, number, False):
                before = number
            else:
                kept.covered[number] = 1
                kept.counts[1] += 1
                if before == NOBODY:
                    kept.heads[combination // SHARDS] = following
                else:
                    kept.nexts[before] = following
            number = following


@kernel
def leave_out_needless(combination, model, work):
    """Remove every message from `work.network` that the remaining ones make irrelevant."""
    closures, network = model.closures, work.network
    if not closures.is_used:
        return
    words, processes = words_of(model, network), model.local.permutations.shape[1]
    of_ghost = closures.ghost_classes[model.combinations.rows[combination, processes]]
    for pid in range(processes):
        entry = closures.entries[model.combinations.rows[combination, pid], of_ghost]
        inbox = network[pid * words : (pid + 1) * words]
        for word in range(words):
            rest = inbox[word]
            while rest:
                place = word * WORD + lowest_bit(rest)
                rest &= rest - np.uint64(1)
                if is_needless(place, entry, closures, inbox):
                    inbox[word] &= ~(np.uint64(1) << np.uint64(place % WORD))


@inline
def is_needless(place, entry, closures, inbox):
    """Return whether the other messages in the inbox make a message irrelevant."""
    if closures.kinds[entry, place] == UNKNOWN:
        return False
    if has_bit(closures.downs[closures.starts[entry]], place):
        return True
    for word in range(inbox.size):
        rest = inbox[word]
        while rest:
            other = word * WORD + lowest_bit(rest)
            rest &= rest - np.uint64(1)
            kind = closures.kinds[entry, other]
            if other != place and kind != UNKNOWN and has_bit(closures.downs[closures.starts[entry] + 1 + kind], place):
                return True
    return False


@kernel
def number_inboxes(network, kept, numbers):
    words = kept.inboxes.shape[1]
    for pid in range(numbers.size):
        inbox = network[pid * words : (pid + 1) * words]
        numbers[pid] = put_row(kept.inboxes, kept.slots, kept.counts[2], inbox, hash_of(inbox, 0, words))
        kept.counts[2] += numbers[pid] == kept.counts[2]


@inline
def keep(combination, row, kept, output, work):
    """Add `work.network` and `work.closure` to the kept states of a combination."""
    number = kept.counts[0]
    kept.counts[0] += 1
    number_inboxes(work.network, kept, kept.networks[number])
    number_inboxes(work.closure, kept, kept.closures[number])
    kept.combinations[number] = combination
    kept.parents[number], kept.steps[number] = output.sources[row], output.steps[row]
    kept.renamings[number], kept.covered[number] = output.renamings[row], 0
    kept.nexts[number] = kept.heads[combination // SHARDS]
    kept.heads[combination // SHARDS] = number
