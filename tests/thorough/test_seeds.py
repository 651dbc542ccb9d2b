"""`discover` tolerates unlucky seeds, but not a search that has become too weak."""

import pytest

from tests.support.seeds import discover


def test_the_search_stops_after_enough_successes() -> None:
    results = iter(["", "first", "", "second", "unused"])
    assert discover(lambda _: next(results), at_least=2, of=5) == "second"
    assert list(results) == ["unused"]


def test_too_few_successes_fail() -> None:
    with pytest.raises(pytest.fail.Exception, match="1 of 5 seeds succeeded, expected at least 2"):
        discover(lambda seed: seed % 5 == 0, at_least=2, of=5)
