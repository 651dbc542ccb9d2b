"""The explorers on small systems whose states were counted by hand or by other tools."""

import pytest

from examples import two_phase_commit as commit
from raftproof import Network, check
from raftproof.checking.engine import Mode
from tests.support.models import token_ring as ring
from tests.support.sizes import sized

EVERY_STATE: list[Mode] = ["reference", "bfs"]
MODES: list[Mode] = [*EVERY_STATE, "abstraction"]


@pytest.mark.parametrize("mode", EVERY_STATE)
@pytest.mark.parametrize(("resources", "states"), sized([(3, 288)], plus=[(5, 8_832)]))
def test_two_phase_commit_has_the_states_that_stateright_and_tlc_count(resources: int, states: int, mode: Mode) -> None:
    result = check(commit.two_phase_commit(resources), commit.PROPERTIES, mode=mode)
    assert (result.verdict, result.all_states) == ("holds", states)


@pytest.mark.parametrize("mode", MODES)
def test_a_manager_that_is_content_with_a_majority_is_caught(mode: Mode) -> None:
    result = check(commit.two_phase_commit(3, needed=2), commit.PROPERTIES, mode=mode)
    assert result.verdict == "violated"
    assert result.counterexample is not None
    assert result.counterexample.violated == "Consistency"
    assert result.counterexample.length == 7  # prepare and receive twice, commit, one commits, one aborts


@pytest.mark.parametrize("mode", EVERY_STATE)
@pytest.mark.parametrize("size", [2, 3, 5])
def test_a_token_that_cannot_be_lost_goes_round(size: int, mode: Mode) -> None:
    properties = [*ring.PROPERTIES, ring.TOKEN_RETURNS]
    for network in (Network.UNORDERED, Network.FIFO):
        result = check(ring.token_ring(size, network, lossy=False), properties, mode=mode)
        assert result.verdict == "holds"
        assert (result.all_states, result.transitions, result.depth) == (2 * size, 2 * size, 2 * size - 1)


@pytest.mark.parametrize("mode", EVERY_STATE)
@pytest.mark.parametrize("network", [Network.UNORDERED, Network.FIFO])
def test_a_token_that_can_be_lost_may_never_return(network: Network, mode: Mode) -> None:
    system = ring.token_ring(3, network, lossy=True)
    held = check(system, ring.PROPERTIES, mode=mode)
    assert (held.verdict, held.all_states, held.transitions) == ("holds", 7, 9)
    result = check(system, [*ring.PROPERTIES, ring.TOKEN_RETURNS], mode=mode)
    assert (result.verdict, result.complete) == ("violated", True)
    assert result.counterexample is not None
    assert [event.lost for event in result.counterexample.events] == [False, True]


@pytest.mark.parametrize("mode", MODES)
def test_a_token_that_is_duplicated_breaks_mutual_exclusion(mode: Mode) -> None:
    system = ring.token_ring(3, Network.DUPLICATING, lossy=True)
    result = check(system, ring.PROPERTIES, mode=mode)
    assert result.counterexample is not None
    assert result.counterexample.violated == "Mutual Exclusion"
    # Sent, received, sent, received by the last process; then the first message arrives again.
    assert result.counterexample.length == 5


def test_a_ring_that_nobody_leaves_is_vacuous() -> None:
    system = ring.token_ring(1, Network.UNORDERED, lossy=False)
    never = ring.sometimes("Two hold the token", lambda states, _: sum(s.holds for s in states) == 2, over="cluster")
    result = check(system, [never], mode="reference")
    assert result.verdict == "vacuous"
    assert [checked.verdict for checked in result.properties] == ["missing"]
