"""`discover` tolerates unlucky seeds, but not a search that finds nothing."""

import pytest

from tests.support.seeds import discover


def test_the_search_stops_at_the_first_success() -> None:
    results = iter(["", "first", "unused"])
    assert discover(lambda _: next(results), of=5) == "first"
    assert list(results) == ["unused"]


def test_a_search_without_a_success_fails() -> None:
    with pytest.raises(pytest.fail.Exception, match="none of 5 seeds succeeded"):
        discover(lambda _: None, of=5)
