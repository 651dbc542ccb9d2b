"""Wrapped text keeps what a user may want to click or copy."""

import pytest

from raftproof.common.report.wrapping import wrapped


@pytest.mark.parametrize("place", ["/My Projects/a b.py:12:", r"(C:\Users\A B\raft.py:3).", f"/{'deep/' * 30}a.py:1"])
def test_a_source_location_stays_on_one_line(place: str) -> None:
    for words in range(20):
        text = f"{'a ' * words}{place} {'b ' * 30}"
        lines = wrapped(text, columns=40)
        assert any(place in line for line in lines)
        assert all(len(line) <= 40 or line == place for line in lines)
        assert " ".join(lines) == text.strip()


def test_prose_between_a_key_and_a_location_is_wrapped() -> None:
    text = "the key /registry/pods was written by a client that no longer had the lock, see model.py:12"
    assert max(map(len, wrapped(text, columns=40))) <= 40


def test_a_duration_keeps_its_unit() -> None:
    assert wrapped("explored in 2.2 s, 3 steps", columns=16) == ["explored in", "2.2 s, 3 steps"]
