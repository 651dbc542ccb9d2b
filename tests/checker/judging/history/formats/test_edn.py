"""The reader of EDN reads what an independent one reads, and knows the lines."""

import contextlib
from io import BytesIO
from pathlib import Path
from typing import Any

import edn_format
import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftproof.common.errors import FormatError
from raftproof.common.line_reader import Lines
from raftproof.judging.history import judge_history
from raftproof.judging.history.formats.edn import EdnReader
from raftproof.judging.history.values import MappingItems, Name, to_hashable

SCALARS = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(10**20), 10**20),
    st.floats(allow_nan=False, allow_infinity=False),
    st.text(st.characters(codec="utf-8", exclude_characters="\r\x85  \x0b\x0c\x1c\x1d\x1e"), max_size=8),
    st.sampled_from(["a", "jepsen.core/read", "cas!", "+", "b*"]).map(edn_format.Keyword),
)
VALUES = st.recursive(
    SCALARS,
    lambda inner: st.one_of(
        st.lists(inner, max_size=4), st.dictionaries(st.text("abc", max_size=3), inner, max_size=3)
    ),
    max_leaves=12,
)


def read(text: str) -> list[Any]:
    return list(EdnReader(Lines("text", BytesIO(text.encode()))).items())


def plain(value: Any) -> Any:
    """What the independent reader read, in our values."""
    if isinstance(value, edn_format.Keyword):
        return Name(str(value))
    if isinstance(value, dict) or hasattr(value, "items"):
        return MappingItems(frozenset((plain(key), plain(item)) for key, item in value.items()))
    if isinstance(value, str | int | float | None):
        return value
    return tuple(plain(item) for item in value)


@pytest.mark.slow
@given(VALUES)
def test_the_reader_agrees_with_an_independent_library(value: Any) -> None:
    text = edn_format.dumps({"v": value})
    (item,) = read(text)
    assert to_hashable(item) == plain(edn_format.loads(text))


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("", []),
        (" , ; nothing\n", []),
        ("1 2", [1, 2]),
        ("[1 2]", [1, 2]),
        ("([1 2] #_ 3 #_ #_ 4 5 nil)", [(1, 2), None]),
        ("#{1 2}", [frozenset({1, 2})]),
        ("{:a 1, :b [x y]}", [{Name(":a"): 1, Name(":b"): (Name("x"), Name("y"))}]),
        ('"two\nlines" "\\u00e9\\n"', ["two\nlines", "é\n"]),
        ("12N -3 4.5M 1e3", [12, -3, 4.5, 1000.0]),
        ("\\a \\newline ##NaN", [Name("\\a"), Name("\\newline"), Name("##NaN")]),
        ('#inst "2020"', [(Name("#inst"), "2020")]),
        ("#jepsen.history.Op{:a 1}", [{Name(":a"): 1}]),
        ("; a comment\n{:f ; another\n 1}", [{Name(":f"): 1}]),
    ],
)
def test_values(text: str, values: list[Any]) -> None:
    assert read(text) == values


def test_the_line_of_a_value_is_where_it_begins() -> None:
    reader = EdnReader(Lines("text", BytesIO(b'[\n1\n{:a\n2} "x\ny"\n 3]')))
    assert [(reader.line, value) for value in reader.items()] == [
        (2, 1),
        (3, {Name(":a"): 2}),
        (5, "x\ny"),
        (6, 3),
    ]


@given(st.text('[](){}#_"\\:;a1 \n', max_size=30))
def test_any_text_is_read_or_raises_format_error(text: str) -> None:
    with contextlib.suppress(FormatError):
        read(text)


def test_a_time_may_be_any_number(tmp_path: Path) -> None:
    file = tmp_path / "history.edn"
    events = (f"{{:process 0, :type {kind}, :f :read, :time {'9' * 399}}}" for kind in (":invoke", ":ok"))
    file.write_text("\n".join(events), encoding="utf-8")
    assert judge_history(file, format="edn").is_accepted
