"""Rows of integers, each stored once; equal rows share an index, in order of occurrence.

`rows` holds the rows one after another; `slots` is an open-addressing hash table of their indexes, -1 where empty. Rows
are compared by all their items, so two different rows never share an index.
"""

import numpy as np

from raftproof.engine.jit.kernel import inline, kernel

EMPTY = -1


@inline
def mixed(value):
    """Scatter the bits of a 64-bit number (the finaliser of MurmurHash3)."""
    value = np.uint64(value)
    value ^= value >> np.uint64(33)
    value *= np.uint64(0xFF51AFD7ED558CCD)
    value ^= value >> np.uint64(33)
    value *= np.uint64(0xC4CEB9FE1A85EC53)
    return value ^ (value >> np.uint64(33))


@inline
def hash_of(row, start, stop):
    value = np.uint64(0x9E3779B97F4A7C15)
    for position in range(start, stop):
        value = (value ^ np.uint64(row[position])) * np.uint64(0x9FB21C651E98DF25)
        value ^= value >> np.uint64(29)
    return mixed(value)


@inline
def scattered(key):
    """Return a cheap hash of a 64-bit number; only the upper half is good, as `home_of` needs."""
    return np.uint64(key) * np.uint64(0x9E3779B97F4A7C15)


@inline
def home_of(value, size):
    """Return the home slot of a hash in a table of `size` slots."""
    return np.int64(((value >> np.uint64(32)) * np.uint64(size)) >> np.uint64(32))


@inline
def same(rows, index, row, start):
    """Return whether the row at `index` equals the items of `row` from `start` on."""
    for position in range(rows.shape[1]):
        if rows[index, position] != row[start + position]:
            return False
    return True


@inline
def find_row(rows, slots, row, value):
    """Return the index of a row, or ~slot for its free slot. `value` is its hash."""
    slot = home_of(value, slots.size)
    while slots[slot] != EMPTY:
        if same(rows, slots[slot], row, 0):
            return np.int64(slots[slot])
        slot += 1
        if slot == slots.size:
            slot = 0
    return np.int64(~slot)


@inline
def put_row(rows, slots, count, row, value):
    """Return the index of a row; `count` if it was added. `value` is its hash."""
    index = find_row(rows, slots, row, value)
    if index >= 0:
        return index
    slots[~index] = count
    for position in range(rows.shape[1]):
        rows[count, position] = row[position]
    return np.int64(count)


@kernel
def fill_slots(rows, slots, count):
    """Insert the first `count` rows into empty slots."""
    for index in range(count):
        slot = home_of(hash_of(rows[index], 0, rows.shape[1]), slots.size)
        while slots[slot] != EMPTY:
            slot += 1
            if slot == slots.size:
                slot = 0
        slots[slot] = index


@inline
def get(keys, values, key):
    """Return the value of a key (never negative), EMPTY if it is absent."""
    slot = home_of(scattered(key), keys.size)
    while keys[slot] != EMPTY:
        if keys[slot] == key:
            return values[slot]
        slot += 1
        if slot == keys.size:
            slot = 0
    return values.dtype.type(EMPTY)


@kernel
def put(keys, values, key, value):
    slot = home_of(scattered(key), keys.size)
    while keys[slot] != EMPTY:
        slot += 1
        if slot == keys.size:
            slot = 0
    keys[slot] = key
    values[slot] = value


@kernel
def move_entries(old_keys, old_values, keys, values):
    for slot in range(old_keys.size):
        if old_keys[slot] != EMPTY:
            put(keys, values, old_keys[slot], old_values[slot])


WORD = 64


@inline
def lowest_bit(word):
    """Return the position of the lowest set bit of a word, which must not be 0."""
    return count_bits((word & (~word + np.uint64(1))) - np.uint64(1))


@inline
def count_bits(word):
    word = word - ((word >> np.uint64(1)) & np.uint64(0x5555555555555555))
    word = (word & np.uint64(0x3333333333333333)) + ((word >> np.uint64(2)) & np.uint64(0x3333333333333333))
    word = (word + (word >> np.uint64(4))) & np.uint64(0x0F0F0F0F0F0F0F0F)
    return np.int64((word * np.uint64(0x0101010101010101)) >> np.uint64(56))


@inline
def has_bit(row, bit):
    return (row[bit // WORD] >> np.uint64(bit % WORD)) & np.uint64(1) != 0


@inline
def add_bit(row, bit):
    row[bit // WORD] |= np.uint64(1) << np.uint64(bit % WORD)
