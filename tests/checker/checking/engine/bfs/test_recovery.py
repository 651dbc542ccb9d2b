"""`recoverable`: every state can reach the goal, even if all current messages are lost."""

from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftproof import Deliver, Network, Property, Send, Step, System, check, recoverable
from raftproof.checking.engine import GlobalState, Mode
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.report.counterexample_text import counterexample_text
from raftproof.checking.report.narrator import Narrator
from raftproof.checking.report.text import result_text
from tests.conftest import cases
from tests.support.models import tables

LIMIT = 150


class Caller:
    """Process 0 calls process 1, once or as often as it likes."""

    def __init__(self, again: bool) -> None:
        self.again = again

    def initial(self, pid: int) -> str:
        return "idle" if pid == 0 else "waiting"

    def inputs(self, state: str) -> tuple[str, ...]:
        return ("call",) if state == "idle" or (state == "called" and self.again) else ()

    def step(self, state: str, input: Any) -> Step:
        return Step("reached") if isinstance(input, Deliver) else Step("called", (Send(1, "hello"),))


REACHED = recoverable("Reached", lambda states, ghost: states[1] == "reached", over="cluster")


@pytest.mark.parametrize("mode", ["reference", "bfs"])
def test_a_message_that_may_still_arrive_is_no_recovery(mode: Mode) -> None:
    assert check(System([Caller(True)] * 2), [REACHED], mode=mode).verdict == "holds"
    found = check(System([Caller(False)] * 2), [REACHED], mode=mode).counterexample
    assert found is not None
    assert found.states[-1].processes == ("called", "waiting")
    text = counterexample_text(found, Narrator().counterexample(found))
    assert text.endswith("Step 1: if all messages are lost now, the goal can never be reached again")


@pytest.mark.parametrize("mode", ["reference", "bfs"])
@pytest.mark.parametrize("network", [Network.UNORDERED, Network.FIFO])
def test_where_nothing_is_lost_a_message_that_will_arrive_is(network: Network, mode: Mode) -> None:
    for lossy, verdict in ((False, "holds"), (True, "violated")):
        result = check(System([Caller(False)] * 2, network, lossy), [REACHED], mode=mode)
        assert result.verdict == verdict
        assert ("recoverable, even if all messages are lost" in result_text(result, "")) is lossy


def reachable(semantics: Semantics, start: GlobalState, most: int | None = None) -> list[GlobalState]:
    """Return all states that can follow, the start included, breadth first."""
    found = {start: None}
    states = [start]
    for state in states:  # grows during the loop
        new = [s.state for s in semantics.successors(state) if s.state is not None and s.state not in found]
        found.update(dict.fromkeys(new))
        states += dict.fromkeys(new)
        if most is not None and len(states) > most:
            break
    return states


def lost(system: System, state: GlobalState) -> GlobalState:
    return state._replace(network=frozenset()) if system.network is Network.DUPLICATING else state


def can_always(system: System, states: list[GlobalState], goal: Callable[[Any], bool]) -> bool:
    """Tell by one forward search for each state whether the goal can be reached from all."""
    semantics = Semantics(system)
    return all(
        any(goal(local) for after in reachable(semantics, lost(system, state)) for local in after.processes)
        for state in states
    )


@settings(max_examples=cases(100))
@given(st.sampled_from(Network).flatmap(tables.systems), st.sampled_from(tables.STATES), st.booleans())
def test_all_engines_agree_with_a_forward_search_from_every_state(system: System, at: int, symmetry: bool) -> None:
    semantics = Semantics(system)
    states = reachable(semantics, semantics.initial(), LIMIT)
    if len(states) > LIMIT:
        return
    goal: Property = recoverable("can be there", lambda state: state.at == at)
    expected = "holds" if can_always(system, states, lambda state: state.at == at) else "violated"
    if expected == "holds" and len(states) == 1:
        expected = "vacuous"
    assert check(system, [goal], mode="reference").verdict == expected
    assert check(system, [goal], mode="bfs", symmetry=symmetry).verdict == expected
