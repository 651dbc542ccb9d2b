"""Test that a random search finds a bug, without depending on one lucky seed.

Almost any change to a search, or to the code that it runs, gives each seed a different run. Setting SEED_OFFSET has
the same effect, so `SEED_OFFSET=100 pytest PATH` shows whether a test would survive such a change.
"""

import os
from collections.abc import Callable
from typing import TypeVar

import pytest

T = TypeVar("T")

SEED_OFFSET = int(os.environ.get("SEED_OFFSET", "0"))


def discover(
    search: Callable[[int], T],
    is_found: Callable[[T], object] = bool,
    *,
    at_least: int = 1,
    of: int = 5,
    start: int = 0,
) -> T:
    """Call `search` with one seed after another, and fail unless `at_least` out of `of` results satisfy `is_found`.

    The last successful result is returned as soon as there are enough, so any files that it wrote are still in place.
    An exception is never treated as bad luck: it fails the test at once. To save time, `start` can name a seed that
    currently succeeds.
    """
    successes = 0
    last_miss = None
    for seed in range(SEED_OFFSET + start, SEED_OFFSET + start + of):
        result = search(seed)
        if not is_found(result):
            last_miss = result
            continue
        successes += 1
        if successes == at_least:
            return result
    pytest.fail(f"{successes} of {of} seeds succeeded, expected at least {at_least}. The last miss:\n{last_miss}")


def first_run_seed(seed: int) -> int:
    """Return the first seed for a search whose runs use consecutive seeds, so that no two searches share a run."""
    return 1 + seed * 1_000_000
