"""The messages in flight to one process, as lists of numbers; equal lists share a number.

- set (DUPLICATING): in increasing order, without repetitions.
- multiset (UNORDERED): in increasing order, with repetitions.
- queues (FIFO): by sender, then in the order of sending.

So every kind of network adds a message by one insertion, and removes it by one deletion. A map caches the results of
all operations, so that exploration only looks them up.

The *options* of a process are all its inputs, and the delivery of every message in its inbox. They depend only on the
process's state and its inbox. So they are listed once for each such pair, and exploration only reads the lists.
"""

from typing import NamedTuple

import numpy as np

from raftproof.engine.jit.kernel import inline, kernel
from raftproof.engine.tables.kernels import CHANGE, DISABLED, OPEN, REACT, UNKNOWN, record_miss, wait
from raftproof.engine.tables.row_kernels import EMPTY, get, hash_of, home_of, put

SET, MULTISET, QUEUES = 0, 1, 2
ADD, REMOVE, RENAME = 0, 1, 2

LOST = -1
"""Takes the place of a step when a message is lost."""

COUNT_BITS = 20
COUNT = (1 << COUNT_BITS) - 1


class Inboxes(NamedTuple):
    """All inboxes: `items[starts[i] : starts[i] + lengths[i]]` is inbox i; inbox 0 is empty.

    `counts`: inboxes, items and known operations.
    """

    kind: int
    senders: np.ndarray  # message -> pid
    renamed: np.ndarray  # message, renaming -> message
    starts: np.ndarray
    lengths: np.ndarray
    items: np.ndarray
    slots: np.ndarray
    keys: np.ndarray  # operations (see `operation`) -> inbox
    values: np.ndarray
    counts: np.ndarray


class Options(NamedTuple):
    """Lists of options: each is a step, and the inbox without the received message.

    `counts`: options and lists.
    """

    keys: np.ndarray  # node << 32 | inbox -> position of the first option << COUNT_BITS | number of options
    values: np.ndarray
    items: np.ndarray
    counts: np.ndarray


@inline
def operation(inbox, operand, kind):
    """Return the key of an operation on an inbox: ADD or REMOVE a message, or RENAME."""
    return (np.int64(inbox) << 32) | (np.int64(operand) << 2) | kind


@inline
def deliverable(inboxes, inbox, position):
    """Return whether the message at a position is deliverable and differs from the one before."""
    if inboxes.kind == SET or position == 0:
        return True
    start = inboxes.starts[inbox]
    last, this = inboxes.items[start + position - 1], inboxes.items[start + position]
    if inboxes.kind == MULTISET:
        return last != this
    return inboxes.senders[last] != inboxes.senders[this]


@kernel
def insert(inboxes, items, length, message):
    """Add a message to a list, unless a set already has it; return the new length."""
    place = 0
    if inboxes.kind == QUEUES:
        while place < length and inboxes.senders[items[place]] <= inboxes.senders[message]:
            place += 1
    else:
        while place < length and items[place] < message:
            place += 1
        if inboxes.kind == SET and place < length and items[place] == message:
            return length
    for position in range(length, place, -1):
        items[position] = items[position - 1]
    items[place] = message
    return length + 1


@kernel
def result_of(inboxes, key, items):
    """Write the result of an operation on an inbox to `items`; return its length."""
    inbox, operand, kind = key >> 32, (key & 0xFFFFFFFF) >> 2, key & 3
    start, length = inboxes.starts[inbox], 0
    if kind == RENAME:
        # Queues stay in order: messages of one sender are renamed together and inserted one after another.
        for position in range(inboxes.lengths[inbox]):
            message = inboxes.renamed[inboxes.items[start + position], operand]
            length = insert(inboxes, items, length, message)
        return length
    removed = False
    for position in range(inboxes.lengths[inbox]):
        message = inboxes.items[start + position]
        if kind == REMOVE and not removed and message == operand:
            removed = True
        else:
            items[length] = message
            length += 1
    return insert(inboxes, items, length, operand) if kind == ADD else length


@kernel
def find_inbox(inboxes, items, length):
    """Return the number of a list, or ~slot for the free slot where it belongs."""
    slots = inboxes.slots
    slot = home_of(hash_of(items, 0, length), slots.size)
    while slots[slot] != EMPTY:
        inbox = slots[slot]
        if inboxes.lengths[inbox] == length:
            start, position = inboxes.starts[inbox], 0
            while position < length and inboxes.items[start + position] == items[position]:
                position += 1
            if position == length:
                return np.int64(inbox)
        slot += 1
        if slot == slots.size:
            slot = 0
    return np.int64(~slot)


@kernel
def number_of(inboxes, items, length):
    inbox = find_inbox(inboxes, items, length)
    if inbox >= 0:
        return inbox
    counts = inboxes.counts
    new, start = counts[0], counts[1]
    inboxes.slots[~inbox] = new
    inboxes.starts[new], inboxes.lengths[new] = start, length
    for position in range(length):
        inboxes.items[start + position] = items[position]
    counts[0] += 1
    counts[1] += length
    return new


@kernel
def perform(inboxes, keys, first, items):
    """Perform operations, from `first` on, while there is room; return how many are done."""
    longest = items.size
    counts = inboxes.counts
    for done in range(first, keys.size):
        is_full = counts[0] >= inboxes.starts.size or counts[1] + longest > inboxes.items.size
        is_crowded = counts[0] * 10 > inboxes.slots.size * 7 or counts[2] * 10 > inboxes.keys.size * 7
        if is_full or is_crowded:
            return done
        key = keys[done]
        if get(inboxes.keys, inboxes.values, key) == EMPTY:
            length = result_of(inboxes, key, items)
            put(inboxes.keys, inboxes.values, key, number_of(inboxes, items, length))
            counts[2] += 1
    return keys.size


@kernel
def fill_inbox_slots(inboxes):
    for inbox in range(inboxes.counts[0]):
        start, length = inboxes.starts[inbox], inboxes.lengths[inbox]
        inboxes.slots[~find_inbox(inboxes, inboxes.items[start : start + length], length)] = inbox


@kernel
def enter_options(keys, first, local, inboxes, lossy, options, questions):
    """List options, from the first key on, while there is room; return how many lists are done.

    Keys with missing answers wait in `questions`.
    """
    counts = options.counts
    for done in range(first, keys.size):
        key = keys[done]
        most = local.input_counts[key >> 32] + 2 * inboxes.lengths[key & 0xFFFFFFFF]
        if counts[0] + most > options.items.shape[0] or counts[1] * 10 > options.keys.size * 6:
            return done
        count = list_options(key >> 32, key & 0xFFFFFFFF, local, inboxes, lossy, options, questions)
        if count < 0:
            wait(questions, key)
        else:
            put(options.keys, options.values, key, counts[0] << COUNT_BITS | count)
            counts[0] += count
            counts[1] += 1
    return keys.size


@kernel
def list_options(node, inbox, local, inboxes, lossy, options, questions):
    """Append the options of a process; return their number, UNKNOWN if an answer is missing."""
    end = options.counts[0]
    known, inputs = True, local.input_starts[node]
    if inputs == UNKNOWN:
        known = record_miss(questions, OPEN, node)
    else:
        for position in range(inputs, inputs + local.input_counts[node]):
            options.items[end, 0], options.items[end, 1] = local.input_steps[position], inbox
            end += 1
    for position in range(inboxes.lengths[inbox]):
        message = inboxes.items[inboxes.starts[inbox] + position]
        step = local.reactions[node, local.places[message]]
        if not deliverable(inboxes, inbox, position) or (step == DISABLED and not lossy):
            continue
        if step == UNKNOWN:
            known = record_miss(questions, REACT, (np.int64(node) << 32) | message)
            continue
        rest = inbox
        if inboxes.kind != SET:
            rest = np.int64(get(inboxes.keys, inboxes.values, operation(inbox, message, REMOVE)))
            if rest < 0:
                known = record_miss(questions, CHANGE, operation(inbox, message, REMOVE))
                continue
        if lossy:
            options.items[end, 0], options.items[end, 1] = LOST, rest
            end += 1
        if step != DISABLED:
            options.items[end, 0], options.items[end, 1] = step, rest
            end += 1
    return end - options.counts[0] if known else np.int64(UNKNOWN)
