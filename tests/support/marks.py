"""Marks for single cases of a parametrized test. A case with the mark `thorough` is omitted of `make test`."""

from collections.abc import Callable, Iterable
from typing import Any

import pytest

Key = Callable[[Any], object]


def thorough(*values: object, id: str | None = None) -> object:
    """Return a slow case."""
    return pytest.param(*values, marks=pytest.mark.thorough, id=id)


def thorough_among(cases: Iterable[Any], *slow: object, key: Key = lambda case: case) -> list[Any]:
    """Return the cases of a test with one parameter. Those whose key is in `slow` are slow."""
    return [thorough(case) if key(case) in slow else case for case in having(slow, cases, key)]


def thorough_except(cases: Iterable[Any], *quick: object, key: Key = lambda case: case) -> list[Any]:
    """Return the cases of a test with one parameter. All are slow, except those whose key is in `quick`."""
    return [case if key(case) in quick else thorough(case) for case in having(quick, cases, key)]


def having(keys: Iterable[object], cases: Iterable[Any], key: Key) -> list[Any]:
    """Return the cases. Raises ValueError if a key has none: a renamed case must not lose its place unnoticed."""
    cases = list(cases)
    if unknown := [each for each in keys if each not in map(key, cases)]:
        raise ValueError(f"unknown cases: {unknown}")
    return cases
