"""Our own Raft gets the same verdicts through its adapter as directly."""

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import check
from raftproof.checking.engine import Counterexample
from raftproof.checking.raft import MUTANTS, Bounds, raft_system
from raftproof.judging.adapter.model_checking.search import LibraryExploration
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.replay import replay
from raftproof.model import Network
from tests.checker.judging.adapter.adapters import mutant
from tests.checker.judging.adapter.model_checking.support import checked, explored
from tests.support.detectors import ADAPTER_SEARCH, mutants_detected_by, one_per_property
from tests.support.sizes import sized

CORRECT = {
    "crashes": Bounds(terms=1, writes=0, crashes=1, crash_points=True, candidates={1: 0}),
    "snapshots": Bounds(terms=1, writes=0, compactions=1, heartbeats=1, candidates={1: 0}),
    "reads": Bounds(servers=2, terms=1, writes=1, reads=1, forwarding=True, candidates={1: 0}),
    "members": Bounds(servers=1, terms=1, writes=0, changes=2, spares=1, learners=True),
    "transfer": Bounds(servers=2, writes=0, transfers=1, quorum_timeouts=1, pre_vote=True, candidates={1: 0, 2: 1}),
}


@pytest.mark.slow
@pytest.mark.parametrize("subject", sized(["members"], CORRECT))
def test_the_reference_holds(subject: str) -> None:
    result = explored(ReferenceAdapter(), CORRECT[subject])
    assert (result.ending, result.deviations) == ("complete", ())
    assert result.audited_steps >= result.library_steps > 0


@pytest.mark.slow
@pytest.mark.parametrize("network", Network)
@pytest.mark.parametrize("symmetry", [True, False])
def test_the_states_are_those_of_the_direct_model(network: Network, symmetry: bool) -> None:
    bounds = Bounds(servers=2, terms=1, writes=0, network=network)
    direct = check(raft_system(bounds), [], mode="bfs", symmetry=symmetry)
    result = explored(ReferenceAdapter(), bounds, mode="bfs", symmetry=symmetry)
    assert (result.ending, result.states) == ("complete", direct.states)


class UntilTheFirstFault(LibraryExploration):
    """The way from a deviation to its harm can take minutes."""

    def _follow(self, found: Counterexample) -> str:
        return super()._follow(found) or "a fault is found"


@pytest.mark.parametrize(
    "name",
    sized(
        [
            "half-rounded-down",
            "send-before-persist",
            "overwrite-uncommitted",
            "followers-apply-garbage",
            "sticky-server-grants-votes",
            "leave-joint-early",
        ],
        one_per_property(mutants_detected_by(ADAPTER_SEARCH)),
    ),
)
def test_an_unsafe_mutant_is_violated(name: str) -> None:
    search = UntilTheFirstFault(mutant(name), MUTANTS[name].bounds)
    summary = search.explore()
    assert summary.ending != "unsound hash", summary.explanation
    assert search.runs
    for run in search.runs:
        correct = replay(ReferenceAdapter(), run.schedule).cluster
        assert (correct.violation, correct.validator.deviations) == (None, {})


@pytest.mark.parametrize("network", Network)
def test_the_search_goes_on_from_a_deviation_to_its_harm(network: Network) -> None:
    search = LibraryExploration(mutant("half-rounded-up"), Bounds(servers=2, terms=1, writes=0, network=network))
    assert search.explore(mode="bfs").ending == "finding"
    assert search.runs[0].cluster.violation is None
    assert replay(mutant("half-rounded-up"), search.runs[-1].schedule).cluster.violation is not None


class OneServerForgetsItsVote(Raft):
    """Only the last server has the bug."""

    def follower_in_term(self, state: core.ServerState, term: int, voted_for: int | None = None) -> core.ServerState:
        follower = super().follower_in_term(state, term, voted_for)
        return core.ServerState(state.id, term, None, state.log) if state.id == 1 else follower


def test_symmetry_hides_no_bug_of_one_server() -> None:
    result = checked(ReferenceAdapter(OneServerForgetsItsVote))
    assert result.verdict in ("violated", "deviates")
    assert result.explorations[0].deviations


class Idle(Raft):
    def handle_election_timeout(self, state: core.ServerState) -> core.Step:
        return core.Step(state)


def test_a_library_that_does_nothing_is_vacuous() -> None:
    assert explored(ReferenceAdapter(Idle)).ending == "vacuous"
    assert checked(ReferenceAdapter(Idle)).verdict == "vacuous"


class WithoutNoOp(Raft):
    def replicate(self, state: core.ServerState, command: bytes | None, change: core.Change | None = None) -> core.Step:
        return super().replicate(state, command, change) if command else core.Step(state)


def test_a_write_stands_in_for_a_missing_no_op() -> None:
    """Otherwise, bounds without writes would never see an entry."""
    assert explored(ReferenceAdapter(WithoutNoOp)).ending == "complete"
