"""Logs that are stored as runs of terms say what lists of terms say."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftproof.oracle.log import LogEntry, SpecLog

TERMS = st.lists(st.integers(0, 4), max_size=12).map(sorted)


def log_of(terms: list[int], start: int = 0) -> SpecLog:
    return SpecLog(start, start).followed_by(map(LogEntry, terms))


@given(TERMS, st.integers(0, 12), st.integers(0, 12))
def test_cut_and_part(terms: list[int], start: int, last: int) -> None:
    log = log_of(terms)
    start = min(start, len(terms))
    last = min(last, len(terms))
    assert [entry.term for entry in log.cut(last)] == terms[:last]
    part = log.part(min(start, last), last)
    assert [entry.term for entry in part] == terms[min(start, last) : last]
    assert all(one < other for one, other in pairwise(log.firsts))


@given(TERMS, TERMS, st.integers(0, 4))
def test_the_first_difference(one: list[int], other: list[int], start: int) -> None:
    """Compared with another whole log, and with the entries of a message."""
    for begin in (0, min(start, len(other))):
        mine = dict(enumerate(one, 1))
        theirs = dict(enumerate(other[begin:], begin + 1))
        different = [index for index, term in theirs.items() if mine.get(index) != term]
        assert log_of(one).first_difference(log_of(other[begin:], begin)) == min(different, default=len(other) + 1)


@given(TERMS, TERMS, st.integers(0, 12), st.integers(0, 12))
def test_the_first_difference_of_a_range(one: list[int], other: list[int], start: int, last: int) -> None:
    start = min(start, len(other))
    last = min(last, len(other))
    places = [place for place in range(start + 1, last + 1) if one[place - 1 : place] != other[place - 1 : place]]
    expected = min(places, default=max(start, last) + 1)
    assert log_of(one).first_difference(log_of(other), start, last) == expected


@given(TERMS, TERMS)
def test_common_entries_and_a_match_after_the_first_difference(one: list[int], other: list[int]) -> None:
    log = log_of(one)
    theirs = log_of(other)
    same = [mine == their for mine, their in zip(one, other, strict=False)]
    common = same.index(False) if False in same else len(same)
    assert log.common_with(theirs) == common
    assert log.match_after_difference(theirs) == next((at + 1 for at in range(common, len(same)) if same[at]), 0)


@pytest.mark.parametrize("index", [0, 4])
def test_there_is_no_entry_outside(index: int) -> None:
    assert log_of([1, 2, 2]).entry(index) == LogEntry(0)


def test_an_entry_of_term_0_is_an_entry() -> None:
    """No entry has that term, but a trace may claim one."""
    log = SpecLog().followed_by([LogEntry(0), LogEntry(1)])
    assert (log.last, log.entry(1), log.entry(2)) == (2, LogEntry(0), LogEntry(1))
    assert SpecLog().first_difference(log) == 1
