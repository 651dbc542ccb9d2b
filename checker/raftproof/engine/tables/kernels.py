"""Tables that all searches share, the questions that compiled code asks when they lack an answer, and combinations."""

from typing import NamedTuple

import numpy as np

from raftproof.engine.jit.kernel import inline, kernel
from raftproof.engine.tables.row_kernels import get, hash_of, put, put_row

UNKNOWN, DISABLED = -1, -2
AFTER, NOTICE, JUDGED, FIRST_SEND, SENDS, PROCESS = range(6)


class Local(NamedTuple):
    """The steps of each process, filled by `raftproof.engine.tables.transitions.Tables`.

    A node is a process in one of its states. A step without a notice of the scenario has the notice -1.
    """

    input_starts: np.ndarray  # node -> first of its inputs' steps; UNKNOWN before they are computed
    input_counts: np.ndarray
    input_steps: np.ndarray
    reactions: np.ndarray  # node, message's place at its receiver -> step, UNKNOWN or DISABLED
    places: np.ndarray  # message -> its place among the messages to its receiver
    receivers: np.ndarray  # message -> pid
    steps: np.ndarray  # step -> AFTER (node), NOTICE, JUDGED (have the properties seen it), FIRST_SEND, SENDS, PROCESS
    sends: np.ndarray  # messages
    ghost_keys: np.ndarray  # ghost << 32 | notice -> ghost, or `forbidden`
    ghost_values: np.ndarray
    forbidden: int
    renamed_nodes: np.ndarray  # node, renaming -> node
    renamed_ghosts: np.ndarray
    permutations: np.ndarray  # renaming, pid -> pid; the first is the identity


OPEN, REACT, OBSERVE, JUDGE, CHANGE, OPTIONS, MOVE, CLOSE = range(8)
"""InputKinds of questions.

- OPEN, REACT, OBSERVE, JUDGE (for `raftproof.engine.tables.transitions`): the inputs of a node; a delivery; the
  scenario's view of a step; the properties' view of a step.
- CHANGE: an operation on an inbox (`kernels.inboxes`).
- OPTIONS: the options of a process (`kernels.inboxes`).
- MOVE: the move of a combination by a step.
- CLOSE: the messages that matter to a node (`kernels.relevance`).
"""


class CacheMisses(NamedTuple):
    """CacheMisses, as (kind, key), and the items that wait for answers. `counts`: both numbers.

    If there is no room for a question, it is dropped: the waiting item will ask again.
    """

    asked: np.ndarray
    waiting: np.ndarray
    counts: np.ndarray


@inline
def record_miss(questions, kind, key):
    """Record a question. Always returns False, meaning that the answer is not known yet."""
    number = questions.counts[0]
    if number < questions.asked.shape[0]:
        questions.asked[number, 0], questions.asked[number, 1] = kind, key
        questions.counts[0] = number + 1
    return False


@inline
def wait(questions, who):
    questions.waiting[questions.counts[1]] = who
    questions.counts[1] += 1


FORBIDDEN = -2
"""Marks a step that the scenario forbids."""

RENAMING_BITS = 16


class Combinations(NamedTuple):
    """All known combinations of process states and ghost, each under its least name, and the moves between them.

    Messages do not affect how a step changes a combination, so each move is computed once per step and combination.
    `counts`: combinations and moves.
    """

    rows: np.ndarray  # combination -> nodes by pid, ghost
    slots: np.ndarray
    ties: np.ndarray  # combination -> number of renamings that leave it unchanged
    keys: np.ndarray  # combination << 32 | step -> combination << RENAMING_BITS | renaming that makes it least
    values: np.ndarray
    counts: np.ndarray
    scratch: np.ndarray  # three rows


@inline
def copy(row, target):
    """Copy a row into another. For so few numbers, a loop is faster than a slice."""
    for position in range(row.size):
        target[position] = row[position]


@inline
def compare(row, other, width):
    """Return a negative number, 0 or a positive one if `row` is less, equal or greater."""
    for position in range(width):
        if row[position] != other[position]:
            return row[position] - other[position]
    return 0


@inline
def rename_combination(renaming, local, row, renamed):
    processes = local.permutations.shape[1]
    for pid in range(processes):
        renamed[local.permutations[renaming, pid]] = local.renamed_nodes[row[pid], renaming]
    renamed[processes] = local.renamed_ghosts[row[processes], renaming]


@kernel
def enter(local, table, row):
    """Return the number of a combination's least renaming, and the renaming that leads to it.

    The result is `number << RENAMING_BITS | renaming`. There must be room for one more combination.
    """
    best, renamed = table.scratch[1], table.scratch[2]
    copy(row, best)
    first, ties = 0, 1
    for renaming in range(1, local.permutations.shape[0]):
        rename_combination(renaming, local, row, renamed)
        order = compare(renamed, best, renamed.size)
        if order < 0:
            copy(renamed, best)
            first, ties = renaming, 1
        elif order == 0:
            ties += 1
    number = put_row(table.rows, table.slots, table.counts[0], best, hash_of(best, 0, best.size))
    if number == table.counts[0]:
        table.ties[number] = ties
        table.counts[0] += 1
    return number << RENAMING_BITS | first


@kernel
def enter_moves(keys, first, local, table, questions):
    """Compute and store moves, from `first` on, while there is room; return how many are done.

    Moves with missing answers wait in `questions`.
    """
    counts, row = table.counts, table.scratch[0]
    processes = local.permutations.shape[1]
    for done in range(first, keys.size):
        is_full = counts[0] >= table.rows.shape[0] or counts[0] >= table.ties.size
        if is_full or counts[0] * 10 > table.slots.size * 6 or counts[1] * 10 > table.keys.size * 6:
            return done
        key = keys[done]
        step = key & 0xFFFFFFFF
        copy(table.rows[key >> 32], row)
        notice = local.steps[step, NOTICE]
        is_allowed = True
        if notice >= 0:
            observed = (np.int64(row[processes]) << 32) | notice
            ghost = get(local.ghost_keys, local.ghost_values, observed)
            if ghost < 0:
                record_miss(questions, OBSERVE, observed)
                wait(questions, key)
                continue
            is_allowed = ghost != local.forbidden
            row[processes] = ghost
        if is_allowed and not local.steps[step, JUDGED]:
            record_miss(questions, JUDGE, step)
            wait(questions, key)
            continue
        row[local.steps[step, PROCESS]] = local.steps[step, AFTER]
        put(table.keys, table.values, key, enter(local, table, row) if is_allowed else np.int64(FORBIDDEN))
        counts[1] += 1
    return keys.size
