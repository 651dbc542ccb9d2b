"""A tour checks each step that leaves it, and nothing behind such a step."""

from typing import Any

import pytest

from raftproof import Network, Process, Result, Send, Step, System, always
from raftproof.checking.engine import Event
from raftproof.checking.engine.runner import run_check
from raftproof.checking.engine.tour import Tour
from raftproof.common.errors import UsageError
from raftproof.model import Deliver


class Letters(Process):
    """Appends its inputs and its messages to a word. The input "s" also sends "m" to process 0."""

    def initial(self, pid: int) -> str:
        return ""

    def inputs(self, word: str) -> tuple[str, ...]:
        return ("a", "b", "s") if word.endswith("?") else ("a", "b", "s", "?")

    def step(self, word: str, input: Any) -> Step:
        if word + str(input) == "aaaab":
            raise ValueError("too long")
        letter = input.message if isinstance(input, Deliver) else input
        return Step(word + letter, (Send(0, "m"),) if input == "s" else ())


EVENTS = (Event(0, "a"), Event(0, "a"), Event(1, "s"), Event(0, "a"))


def toured(forbidden: str, events: tuple[Event, ...] = EVENTS, **options: Any) -> Result:
    system = System([Letters(), Letters()], network=options.pop("network", Network.DUPLICATING))
    tour = Tour(lambda _: events, is_choice=lambda input: input == "?")
    return run_check(system, [always("Allowed", lambda word: word != forbidden)], tour=tour, **options)


@pytest.mark.parametrize(
    ("word", "length"), [("", 0), ("b", 1), ("aaa", 3), ("aaab", 4), ("aam", 4), ("aaam", 5), ("a?b", 3), ("aa?m", 5)]
)
def test_a_violation_on_the_tour_or_one_step_off_it_is_found_and_shrunk(word: str, length: int) -> None:
    found = toured(word).counterexample
    assert found is not None
    assert (found.states[-1].processes[0], found.length) == (word, length)


@pytest.mark.parametrize("word", ["abb", "am", "a?bb"])
def test_other_behaviours_are_not_explored(word: str) -> None:
    result = toured(word)
    assert (result.verdict, result.mode, result.depth) == ("holds", "tour", len(EVENTS))
    assert result.has_tour


def test_an_exception_in_a_detour_is_a_violation() -> None:
    found = toured("none", (Event(0, "a"),) * 4).counterexample
    assert found is not None
    assert found.error == "ValueError: too long"


@pytest.mark.parametrize("limit", [{"max_depth": 2}, {"max_states": 3}])
def test_a_limit_is_inconclusive(limit: dict[str, int]) -> None:
    assert toured("none", **limit).verdict == "inconclusive"


def test_other_networks_are_refused() -> None:
    with pytest.raises(UsageError, match="needs a duplicating network"):
        toured("none", network=Network.FIFO)
