"""Kernels of the exact search: `expand` computes successors and only reads the tables; `absorb` stores new states."""

from typing import NamedTuple

import numpy as np

from raftproof.engine.bfs.inbox_kernels import ADD, COUNT, COUNT_BITS, LOST, RENAME, Inboxes, Options, operation
from raftproof.engine.jit.kernel import inline, kernel, read_ahead
from raftproof.engine.tables.kernels import *
from raftproof.engine.tables.row_kernels import EMPTY, find_row, get, hash_of, home_of, put_row, scattered

BLOCK = 32
"""Number of states to expand, or rows to absorb, at a time."""


class Shard(NamedTuple):
    """The states of one shard, as keys: combination << 32 | network.

    `counts`: states, networks, and states including renamings.
    """

    states: np.ndarray
    state_slots: np.ndarray  # a hash table of the keys themselves
    networks: np.ndarray  # network -> inboxes by pid
    network_slots: np.ndarray
    counts: np.ndarray
    block: np.ndarray  # scratch: the keys of a block of states, and their home slots


class Work(NamedTuple):
    """Scratch space of one thread: inboxes before and after a step, renamings, a combination."""

    before: np.ndarray
    after: np.ndarray
    first: np.ndarray
    renamed: np.ndarray
    best: np.ndarray
    combination: np.ndarray


class Output(NamedTuple):
    """Successors: rows of (inboxes by pid, combination, network, size of the stabiliser).

    The stabiliser is the set of renamings that leave the state unchanged. The network is UNKNOWN unless it equals that
    of the source state. A row belongs to the shard given by the hash of its network; `order[starts[s] : starts[s + 1]]`
    are the rows of shard s.

    States with open questions wait. `counts`: rows, transitions, and whether the output was too small.
    """

    rows: np.ndarray
    hashes: np.ndarray  # hash of each row's network; for a known network, its shard
    sources: np.ndarray  # position of each row's source among the expanded states
    order: np.ndarray
    starts: np.ndarray
    questions: CacheMisses
    counts: np.ndarray
    work: Work
    options: np.ndarray  # scratch space: the options of each process, in each state of a block


class Model(NamedTuple):
    """All tables that the shards share."""

    local: Local
    inboxes: Inboxes
    options: Options
    combinations: Combinations


class Source(NamedTuple):
    """The state being expanded."""

    position: int
    shard: int
    combination: int
    network: int


@kernel
def expand(states, networks, own, todo, model, output):
    """Write all successors of the states numbered in `todo` (of shard `own`) to `output`."""
    work = output.work
    output.counts[:] = 0
    output.questions.counts[:] = 0
    for block in range(0, todo.size, BLOCK):
        stop = min(block + BLOCK, todo.size)
        find_options(states, networks, todo, block, stop, model, output)
        for position in range(block, stop):
            state = states[todo[position]]
            source = Source(position, own, state >> 32, state & 0xFFFFFFFF)
            copy(networks[source.network], work.before)
            rows, transitions = output.counts[0], output.counts[1]
            known = True
            for pid in range(networks.shape[1]):
                options = output.options[position - block, pid]
                known &= take_options(options, pid, networks.shape[1], model, output, work, source)
            if not known:
                output.counts[0], output.counts[1] = rows, transitions
                wait(output.questions, todo[position])
            if output.counts[2]:
                return
    sort_by_shard(output)


@inline
def find_options(states, networks, todo, block, stop, model, output):
    """Find the options of all processes in a block of states, and prefetch the data about them.

    Each loop prefetches the data that the next loop reads, for all states of the block.
    """
    options, processes = model.options, networks.shape[1]
    for position in range(block, stop):
        read_ahead(networks, (states[todo[position]] & 0xFFFFFFFF) * processes)
    for position in range(block, stop):
        for pid in range(processes):
            home = home_of(scattered(options_key(states[todo[position]], pid, networks, model)), options.keys.size)
            read_ahead(options.keys, home)
            read_ahead(options.values, home)
    for position in range(block, stop):
        for pid in range(processes):
            found = get(options.keys, options.values, options_key(states[todo[position]], pid, networks, model))
            if found == EMPTY:
                record_miss(output.questions, OPTIONS, options_key(states[todo[position]], pid, networks, model))
            output.options[position - block, pid] = found
            read_ahead(options.items, (found >> COUNT_BITS) * 2)
    for position in range(block, stop):
        for pid in range(processes):
            fetch_moves(output.options[position - block, pid], states[todo[position]], networks, model)


@inline
def options_key(state, pid, networks, model):
    node = np.int64(model.combinations.rows[state >> 32, pid])
    return (node << 32) | networks[state & 0xFFFFFFFF, pid]


@inline
def fetch_moves(found, state, networks, model):
    """Prefetch the table entries for the options of a process."""
    local, moves, inboxes = model.local, model.combinations, model.inboxes
    first = found >> COUNT_BITS
    for position in range(first, first + (found & COUNT) if found != EMPTY else first):
        step = model.options.items[position, 0]
        if step != LOST:
            home = home_of(scattered(((state >> 32) << 32) | step), moves.keys.size)
            read_ahead(moves.keys, home)
            read_ahead(moves.values, home)
            start = local.steps[step, FIRST_SEND]
            for send in range(start, start + local.steps[step, SENDS]):
                message = local.sends[send]
                key = operation(networks[state & 0xFFFFFFFF, local.receivers[message]], message, ADD)
                home = home_of(scattered(key), inboxes.keys.size)
                read_ahead(inboxes.keys, home)
                read_ahead(inboxes.values, home)


@kernel
def write_initial(combination, inboxes, orbit, output):
    """Write the initial state to the output. It must be symmetric."""
    row = output.rows[0]
    processes = row.size - 3
    copy(inboxes, row)
    row[processes], row[processes + 1], row[processes + 2] = combination, UNKNOWN, orbit
    output.hashes[0] = hash_of(row, 0, processes)
    output.counts[0] = 1
    sort_by_shard(output)


@inline
def take_options(found, pid, processes, model, output, work, source):
    """Take all options of a process; return False if an answer is missing."""
    if found == EMPTY:
        return False
    options = model.options
    known, first = True, found >> COUNT_BITS
    for position in range(first, first + (found & COUNT)):
        copy(work.before, work.after)
        work.after[pid] = options.items[position, 1]
        step = options.items[position, 0]
        if step == LOST:
            known &= emit(source.combination, 0, processes, model, output, work, source)
        else:
            known &= take(step, processes, model, output, work, source)
    return known


@inline
def take(step, processes, model, output, work, source):
    """Take a step; return False if an answer is missing.

    `work.after` holds the network without the received message.
    """
    local, combinations = model.local, model.combinations
    key = (source.combination << 32) | step
    move = get(combinations.keys, combinations.values, key)
    if move == EMPTY:
        return record_miss(output.questions, MOVE, key)
    if move == FORBIDDEN:
        return True
    start = local.steps[step, FIRST_SEND]
    for position in range(start, start + local.steps[step, SENDS]):
        message = local.sends[position]
        pid = local.receivers[message]
        key = operation(work.after[pid], message, ADD)
        inbox = get(model.inboxes.keys, model.inboxes.values, key)
        if inbox < 0:
            return record_miss(output.questions, CHANGE, key)
        work.after[pid] = inbox
    renaming = move & ((1 << RENAMING_BITS) - 1)
    return emit(move >> RENAMING_BITS, renaming, processes, model, output, work, source)


@inline
def emit(combination, renaming, processes, model, output, work, source):
    """Write a successor, under its least name, to the output; return False without an answer.

    The successor has the inboxes `work.after`. Renaming it by `renaming` turns its combination into `combination`.
    """
    stays = renaming == 0 and compare(work.after, work.before, processes) == 0
    if stays and combination == source.combination:
        return True
    number = output.counts[0]
    if number == output.rows.shape[0]:
        output.counts[2] = 1
        return True
    row = output.rows[number]
    ties = model.combinations.ties[combination]
    if renaming == 0 and ties == 1:
        copy(work.after, row)
        row[processes + 2] = 1
    else:
        stays = False
        stabiliser = least_network(combination, renaming, ties, processes, model, output, work)
        if stabiliser == 0:
            return False
        copy(work.best, row)
        row[processes + 2] = stabiliser
    row[processes] = combination
    if stays:
        row[processes + 1] = source.network
        output.hashes[number] = source.shard
    else:
        row[processes + 1] = UNKNOWN
        output.hashes[number] = hash_of(row, 0, processes)
    output.sources[number] = source.position
    output.counts[0] = number + 1
    output.counts[1] += 1
    return True


@inline
def least_network(combination, renaming, ties, processes, model, output, work):
    """Write the least renaming of `work.after` that fits the combination to `work.best`.

    Candidates are `renaming`, followed by any of the `ties` renamings that leave the combination unchanged. Return how
    many candidates give the least network, or 0 if an answer is missing.
    """
    rows = model.combinations.rows
    if not rename_network(renaming, processes, model, output, work.after, work.first):
        return 0
    copy(work.first, work.best)
    found = 1
    for other in range(1, model.local.permutations.shape[0] if ties > 1 else 1):
        rename_combination(other, model.local, rows[combination], work.combination)
        if compare(work.combination, rows[combination], processes + 1) != 0:
            continue
        if not rename_network(other, processes, model, output, work.first, work.renamed):
            return 0
        order = compare(work.renamed, work.best, processes)
        if order < 0:
            found = 1
            copy(work.renamed, work.best)
        elif order == 0:
            found += 1
    return found


@inline
def rename_network(renaming, processes, model, output, row, renamed):
    for pid in range(processes):
        key = operation(row[pid], renaming, RENAME)
        inbox = get(model.inboxes.keys, model.inboxes.values, key)
        if inbox < 0:
            return record_miss(output.questions, CHANGE, key)
        renamed[model.local.permutations[renaming, pid]] = inbox
    return True


@inline
def sort_by_shard(output):
    """Sort the rows by shard, keeping the order of rows within a shard. The number of shards is a power of two."""
    rows, starts, shards = output.counts[0], output.starts, output.starts.size - 1
    starts[:] = 0
    lowest_bits = np.uint64(shards - 1)
    for number in range(rows):
        starts[np.int64(output.hashes[number] & lowest_bits)] += 1
    for shard in range(1, shards + 1):
        starts[shard] += starts[shard - 1]
    for number in range(rows - 1, -1, -1):
        own = np.int64(output.hashes[number] & lowest_bits)
        starts[own] -= 1
        output.order[starts[own]] = number


@inline
def find_state(slots, key, home):
    """Return the slot of a state, or the free slot where it belongs. `home` is its home slot."""
    slot = home
    while slots[slot] != EMPTY and slots[slot] != key:
        slot += 1
        if slot == slots.size:
            slot = 0
    return slot


@kernel
def absorb(shard, own, output, first, orbit):
    """Add the new states among a shard's rows, from `first` on, while there is room.

    Return the number of rows that are done.

    `orbit` is the number of all renamings. A state has `orbit` / (size of its stabiliser) distinct renamings.

    The tables are larger than the processor's cache, and each row accesses other places in them. So the data for a
    whole block of rows is prefetched: this waits for memory once per block instead of once per row.
    """
    processes, counts = shard.networks.shape[1], shard.counts
    room = min(shard.states.size, shard.state_slots.size * 7 // 10)
    room_for_networks = min(shard.networks.shape[0], shard.network_slots.size * 7 // 10)
    start, end = output.starts[own], output.starts[own + 1]
    for block in range(start + first, end, BLOCK):
        if counts[0] + BLOCK > room or counts[1] + BLOCK > room_for_networks:
            return block - start
        stop = min(block + BLOCK, end)
        for done in range(block, stop):
            number = output.order[done]
            read_ahead(output.rows, number * output.rows.shape[1])
            read_ahead(shard.network_slots, home_of(output.hashes[number], shard.network_slots.size))
        for done in range(block, stop):
            slot = home_of(output.hashes[output.order[done]], shard.network_slots.size)
            read_ahead(shard.networks, shard.network_slots[slot] * processes)
        for done in range(block, stop):
            number = output.order[done]
            row = output.rows[number]
            network = np.int64(row[processes + 1])
            if network == UNKNOWN:
                network = put_row(shard.networks, shard.network_slots, counts[1], row, output.hashes[number])
                counts[1] = max(counts[1], network + 1)
            key = (np.int64(row[processes]) << 32) | network
            home = home_of(scattered(key), shard.state_slots.size)
            shard.block[done - block, 0], shard.block[done - block, 1] = key, home
            read_ahead(shard.state_slots, home)
        for done in range(block, stop):
            key = shard.block[done - block, 0]
            slot = find_state(shard.state_slots, key, shard.block[done - block, 1])
            if shard.state_slots[slot] == EMPTY:
                shard.state_slots[slot] = key
                shard.states[counts[0]] = key
                counts[0] += 1
                counts[2] += orbit // output.rows[output.order[done], processes + 2]
    return end - start


@kernel
def move_states(old_slots, slots):
    for position in range(old_slots.size):
        key = old_slots[position]
        if key != EMPTY:
            slots[find_state(slots, key, home_of(scattered(key), slots.size))] = key


@kernel
def number_slots(states, count, slots, numbers):
    """Write to `numbers` the number of the state in each slot."""
    for number in range(count):
        numbers[find_state(slots, states[number], home_of(scattered(states[number]), slots.size))] = number


@kernel
def find_states(shard, numbers, rows, found):
    """Write the numbers of states, given as rows; `numbers` has the number for each slot."""
    processes = shard.networks.shape[1]
    for position in range(rows.shape[0]):
        value = hash_of(rows[position], 0, processes)
        network = find_row(shard.networks, shard.network_slots, rows[position], value)
        found[position] = UNKNOWN
        if network >= 0:
            key = (np.int64(rows[position, processes]) << 32) | network
            slot = find_state(shard.state_slots, key, home_of(scattered(key), shard.state_slots.size))
            if shard.state_slots[slot] != EMPTY:
                found[position] = numbers[slot]


@kernel
def mark_backwards(starts, sources, marked, queue):
    """Mark every state from which a marked one is reachable.

    `sources[starts[s] : starts[s + 1]]` are the predecessors of s. `queue` has room for all states.
    """
    waiting = 0
    for state in range(marked.size):
        if marked[state]:
            queue[waiting] = state
            waiting += 1
    while waiting > 0:
        waiting -= 1
        state = queue[waiting]
        for position in range(starts[state], starts[state + 1]):
            before = sources[position]
            if not marked[before]:
                marked[before] = True
                queue[waiting] = before
                waiting += 1
