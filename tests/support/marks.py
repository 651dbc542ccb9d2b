"""Marks for single cases of a parametrized test. A case with the mark `thorough` is left out of `make test`."""

from collections.abc import Callable, Iterable
from typing import Any

import pytest


def thorough(*values: object, id: str | None = None) -> object:
    """Return a slow case."""
    return pytest.param(*values, marks=pytest.mark.thorough, id=id)


def thorough_except(
    cases: Iterable[Any], *quick: object, key: Callable[[Any], object] = lambda case: case
) -> list[Any]:
    """Return the cases of a test with one parameter. All are slow, except those whose key is in `quick`.

    Raises ValueError if one of `quick` is not a case: a renamed case must not leave `make test` unnoticed.
    """
    cases = list(cases)
    if unknown := [each for each in quick if each not in map(key, cases)]:
        raise ValueError(f"unknown cases: {unknown}")
    return [case if key(case) in quick else thorough(case) for case in cases]
