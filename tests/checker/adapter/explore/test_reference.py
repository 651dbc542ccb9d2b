"""Our own Raft gets the same verdicts through its adapter as directly."""

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import check
from raftproof.adapter.api import replay_adapter
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.model import Network
from raftproof.raft import MUTANTS, Bounds, raft_system
from tests.checker.adapter.explore.support import TINY, explored
from tests.checker.adapter.mutants import UNSAFE
from tests.support.marks import thorough_except

CORRECT = {
    "crashes": Bounds(terms=1, writes=0, crashes=1, crash_points=True, candidates={1: 0}),
    "snapshots": Bounds(terms=1, writes=0, compactions=1, heartbeats=1, candidates={1: 0}),
    "reads": Bounds(servers=2, terms=1, writes=1, reads=1, forwarding=True, candidates={1: 0}),
    "members": Bounds(servers=1, terms=1, writes=0, changes=2, spares=1, learners=True),
    "transfer": Bounds(servers=2, writes=0, transfers=1, quorum_timeouts=1, pre_vote=True, candidates={1: 0, 2: 1}),
}


@pytest.mark.parametrize("subject", thorough_except(CORRECT, "members"))
def test_the_reference_holds(subject: str) -> None:
    result = explored(ReferenceAdapter(), CORRECT[subject])
    assert (result.verdict, result.differences) == ("holds", ())
    assert result.audited >= result.calls > 0


@pytest.mark.parametrize("network", Network)
@pytest.mark.parametrize("symmetry", [True, False])
def test_the_states_are_those_of_the_direct_model(network: Network, symmetry: bool) -> None:
    bounds = Bounds(servers=2, terms=1, writes=0, network=network)
    direct = check(raft_system(bounds), [], mode="bfs", symmetry=symmetry)
    result = explored(ReferenceAdapter(), bounds, mode="bfs", symmetry=symmetry)
    assert (result.verdict, result.states, result.symmetry) == ("holds", direct.states, symmetry)


@pytest.mark.parametrize(
    "name",
    thorough_except(
        UNSAFE,
        "half-rounded-down",
        "send-before-persist",
        "overwrite-uncommitted",
        "followers-apply-garbage",
        "sticky-server-grants-votes",
        "leave-joint-early",
    ),
)
def test_an_unsafe_mutant_is_violated(name: str) -> None:
    result = explored(ReferenceAdapter(MUTANTS[name].variant), MUTANTS[name].bounds)
    assert result.verdict == "violated", result.unsound
    assert result.schedule is not None
    correct = replay_adapter(ReferenceAdapter(), result.schedule, name, strict=True)
    assert correct.violation is None


@pytest.mark.parametrize("network", Network)
def test_without_refinement_the_harm_is_shown(network: Network) -> None:
    adapter = ReferenceAdapter(MUTANTS["half-rounded-up"].variant)
    result = explored(adapter, Bounds(servers=2, terms=1, writes=0, network=network), ["election-safety"], mode="bfs")
    assert result.counterexample is not None
    assert result.counterexample.violated == "Election Safety"
    assert result.schedule is not None
    assert replay_adapter(adapter, result.schedule, "").verdict == "reject"


class OneServerForgetsItsVote(Raft):
    """Only the last server has the bug."""

    def follower_in_term(self, state: core.ServerState, term: int, voted_for: int | None = None) -> core.ServerState:
        follower = super().follower_in_term(state, term, voted_for)
        return core.ServerState(state.id, term, None, state.log) if state.id == 1 else follower


def test_symmetry_hides_no_bug_of_one_server() -> None:
    result = explored(ReferenceAdapter(OneServerForgetsItsVote), TINY)
    assert (result.verdict, result.symmetry) == ("violated", False)


class Idle(Raft):
    def handle_election_timeout(self, state: core.ServerState) -> core.Step:
        return core.Step(state)


def test_a_library_that_does_nothing_is_vacuous() -> None:
    assert explored(ReferenceAdapter(Idle)).verdict == "vacuous"


class WithoutNoOp(Raft):
    def replicate(self, state: core.ServerState, command: bytes | None, change: core.Change | None = None) -> core.Step:
        return super().replicate(state, command, change) if command else core.Step(state)


def test_a_write_stands_in_for_a_missing_no_op() -> None:
    """Otherwise, bounds without writes would never see an entry."""
    assert explored(ReferenceAdapter(WithoutNoOp)).verdict == "holds"
