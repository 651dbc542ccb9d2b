"""Sets of small numbers as rows of uint64 *words*: number n is bit `n % 64` of word `n // 64`.

Kernels visit the members of a word like this:

    rest = row[word]
    while rest:
        member = word * WORD_BITS + lowest_bit(rest)
        rest = without_lowest_bit(rest)

Every constant is wrapped in `np.uint64`, because mixing uint64 with a signed integer gives a float or a signed result.
"""

import numpy as np

from raftproof.engine.jit.kernel import inline

WORD_BITS = 64


@inline
def has_bit(row, bit):
    return ((row[bit // WORD_BITS] >> np.uint64(bit % WORD_BITS)) & np.uint64(1)) != 0


@inline
def add_bit(row, bit):
    row[bit // WORD_BITS] |= np.uint64(1) << np.uint64(bit % WORD_BITS)


@inline
def remove_bit(row, bit):
    row[bit // WORD_BITS] &= ~(np.uint64(1) << np.uint64(bit % WORD_BITS))


@inline
def lowest_bit(word):
    """Return the position of the lowest set bit of a word, which must not be 0."""
    only_lowest = word & (~word + np.uint64(1))
    return count_bits(only_lowest - np.uint64(1))


@inline
def without_lowest_bit(word):
    return word & (word - np.uint64(1))


@inline
def count_bits(word):
    """Return the number of set bits: add them in groups of 2, 4 and 8, and then add the 8 bytes."""
    word = word - ((word >> np.uint64(1)) & np.uint64(0x5555555555555555))
    word = (word & np.uint64(0x3333333333333333)) + ((word >> np.uint64(2)) & np.uint64(0x3333333333333333))
    word = (word + (word >> np.uint64(4))) & np.uint64(0x0F0F0F0F0F0F0F0F)
    return np.int64((word * np.uint64(0x0101010101010101)) >> np.uint64(56))
