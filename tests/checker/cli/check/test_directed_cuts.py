"""The syntax of one-way and two-way cuts."""

import pytest

from raftproof.cli.options import parse_directed_cut
from raftproof.common.errors import UsageError

NAMES = ("s0", "s1", "s2")


@pytest.mark.parametrize("text", ["0-2,1>0", "s0-s2, s1 -> s0", "0>2,2>0,1->0,2-0"])
def test_a_cut_has_one_or_both_directions(text: str) -> None:
    assert parse_directed_cut(text, NAMES) == {(0, 2), (2, 0), (1, 0)}


@pytest.mark.parametrize(
    ("text", "error"),
    [("0-2,1", "in quotes"), ("1-", "in quotes"), ("", "a list"), ("1>1", "s1>s1: expected two"), ("0>3", "s0 to s2")],
)
def test_an_invalid_cut_is_explained(text: str, error: str) -> None:
    with pytest.raises(UsageError, match=error):
        parse_directed_cut(text, NAMES)
