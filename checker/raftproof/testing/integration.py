"""Adjust Hypothesis's settings for the tests that draw from our strategies. raftproof's pytest plugin applies them.

Hypothesis's defaults suit small functions, and do harm here:

- The deadline of 200 ms would fail a correct Raft on a busy machine.
- The phase "explain" blames the lines that only failing examples run, which are those of the oracle.
- The phase "shrink" takes many runs to find a smaller seed, although a smaller seed is no simpler schedule.
"""

from typing import Any, TypeVar
from weakref import WeakKeyDictionary

from hypothesis import Phase, settings
from hypothesis.strategies import SearchStrategy

T = TypeVar("T")

IS_WORTH_SHRINKING = WeakKeyDictionary[SearchStrategy[Any], bool]()
"""The strategies that `raftproof.testing` has made, each with whether Hypothesis can simplify its values."""


def without_deadline(strategy: SearchStrategy[T], *, is_worth_shrinking: bool) -> SearchStrategy[T]:
    """Register a strategy for `adjust_settings`, and return the strategy."""
    IS_WORTH_SHRINKING[strategy] = is_worth_shrinking
    return strategy


def adjust_settings(test: Any) -> None:
    """Change the settings of a test function if its `@given` names one of our strategies.

    Hypothesis has no public way to read a test's strategies or to replace its settings, so this function uses the same
    two attributes as Hypothesis's own pytest plugin and HypoFuzz. Without them, the test keeps its settings.
    """
    strategies = getattr(getattr(test, "hypothesis", None), "_given_kwargs", {}).values()
    current = getattr(test, "_hypothesis_internal_use_settings", None)
    if current is None or not any(strategy in IS_WORTH_SHRINKING for strategy in strategies):
        return
    phases = set(current.phases) - {Phase.explain}
    if not any(IS_WORTH_SHRINKING.get(strategy, True) for strategy in strategies):
        phases -= {Phase.shrink}
    test._hypothesis_internal_use_settings = settings(current, deadline=None, phases=phases)
