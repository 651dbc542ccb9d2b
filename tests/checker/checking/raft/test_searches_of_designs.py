"""The searches of rules with their own fields, messages and quorums: they decide them, and lose no real state."""

from dataclasses import replace as with_fields
from typing import Any

import pytest
from msgspec.structs import replace

from examples.designs.flexiraft import FlexiRaft, FlexiState
from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.design import Design, ServerId
from raftproof.checking.engine import ResultData
from raftproof.checking.engine.case_split import WHOLE
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.interchangeable import interchangeable_servers, with_groups
from raftproof.checking.raft.kept_fields import every_own_field
from raftproof.checking.raft.properties.refinement import refinement_of
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.raft_check import new_check
from raftproof.checking.raft.suite.explorations import FOR_DESIGNS, SAMPLED, SUITE
from raftproof.checking.raft.suite.selection import select_explorations
from raftproof.checking.raft.term_by_term import by_terms, is_evidence
from raftproof.common.errors import ModelError
from tests.support.exact import abstract_vectors, reachable_vectors
from tests.support.sizes import sized

TWO = Bounds(servers=2, writes=0)
THREE = Bounds(servers=3, writes=0)
RE_ELECTIONS = Bounds(servers=2, writes=0, quorum_timeouts=1)
"""Bounds in which a search that forgets who has led lets both servers succeed themselves, unless it uses symmetry."""


class OneServerPerRegion(FlexiRaft):
    """The last known leader's vote alone elects its successor, so only an own field tells who may win."""

    region_size = 1
    waivers = FlexiRaft.waivers | {"A conflicting suffix is truncated": "each leader needs its predecessor's vote"}


class VolatileLastLeader(OneServerPerRegion):
    """This is safe too: a server that has forgotten its last leader needs the pessimistic quorum."""

    durable_fields = ()


class ComputesLastLeaderLate(VolatileLastLeader):
    """Until a server leaves its term, only the core's `leader_id` knows the last leader."""

    def handle(self, state: Any, input: Any) -> core.Step:
        return Design.handle(self, state, input)

    def follower_in_term(self, state: Any, term: int, voted_for: int | None = None) -> core.ServerState:
        if self.knows_leader(state):
            state = replace(state, last_leader=state.leader_id, last_leader_term=state.current_term)
        return super().follower_in_term(state, term, voted_for)


class TwoServersPerRegion(OneServerPerRegion):
    region_size = 2


class Pledge(core.Value, frozen=True):
    term: int


class Pledged(core.ServerState, frozen=True):
    pledged_to: ServerId | None = None
    supporters: frozenset[ServerId] = frozenset()


class Pledging(Design):
    """A follower records its leader on disk and tells it so, and the leader collects these messages."""

    state_class = Pledged
    durable_fields = ("pledged_to",)
    messages = (Pledge,)

    def handle_append_entries(self, state: Any, leader: int, request: Any) -> core.Step:
        after, outputs = super().handle_append_entries(state, leader, request)
        if after.leader_id != leader:
            return core.Step(after, outputs)
        return core.Step(replace(after, pledged_to=leader), (*outputs, core.Send(leader, Pledge(after.current_term))))

    def handle_own_message(self, state: Any, sender: int, message: Any) -> core.Step:
        return core.Step(replace(state, supporters=state.supporters | {sender}))  # even from an earlier term


def search(bounds: Bounds, rules: type[Raft], name: str = "Election Safety", **options: Any) -> ResultData:
    return new_check(bounds, design_of(rules), [name], **options).search(WHOLE, workers=1)


@pytest.mark.slow
@pytest.mark.parametrize("finer_key", [None, every_own_field])
@pytest.mark.parametrize(
    ("rules", "bounds"),
    sized(
        [(OneServerPerRegion, with_fields(TWO, crashes=1)), (Pledging, TWO)],
        plus=[(TwoServersPerRegion, THREE), (ComputesLastLeaderLate, with_fields(TWO, terms=3))],
    ),
)
def test_both_searches_reach_every_real_vector(rules: type[Raft], bounds: Bounds, finer_key: Any) -> None:
    system = with_groups(raft_system(bounds, rules), interchangeable_servers(bounds, design_of(rules)))
    real = reachable_vectors(system)
    assert abstract_vectors(system, finer_key=finer_key) >= real
    sorted_by_terms = abstract_vectors(by_terms(system, bounds), finer_key=finer_key)
    assert {nodes for nodes, _ in sorted_by_terms} >= {nodes for nodes, _ in real}


@pytest.mark.slow
@pytest.mark.parametrize(("rules", "servers"), [(VolatileLastLeader, 2), (ComputesLastLeaderLate, 3)])
def test_the_search_by_terms_decides_rules_that_rely_on_volatile_fields(rules: type[Raft], servers: int) -> None:
    result = search(with_fields(RE_ELECTIONS, servers=servers), rules, symmetry=False)
    assert (result.verdict, result.by_epochs, result.clock_failure) == ("holds", True, None)


@pytest.mark.slow
def test_durable_fields_need_no_second_search(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.checking.raft.stages.raft_check.every_own_field", None)
    result = search(RE_ELECTIONS, OneServerPerRegion, symmetry=False)
    assert (result.verdict, result.by_epochs, result.clock_failure) == ("holds", True, None)


@pytest.mark.parametrize("rules", [OneServerPerRegion, VolatileLastLeader])
def test_the_ordinary_key_tells_own_fields_apart(rules: type[Raft]) -> None:
    node = raft_system(TWO, rules).processes[0].initial(0)
    other = replace(node, server=replace(node.server, last_leader=1))
    key = raft_system(TWO, rules).abstraction_key
    assert (key(None, node) != key(None, other)) == bool(rules.durable_fields)
    assert every_own_field(node) != every_own_field(other)


class TrustsAnOlderLeader(OneServerPerRegion):
    def is_quorum(self, state: Any, servers: Any) -> bool:
        return super().is_quorum(replace(state, last_leader_term=state.current_term - 1), servers)


class VolatileTrustsAnOlderLeader(TrustsAnOlderLeader):
    durable_fields = ()


@pytest.mark.slow
@pytest.mark.parametrize("mode", [None, "abstraction"])
@pytest.mark.parametrize("rules", [TrustsAnOlderLeader, VolatileTrustsAnOlderLeader])
def test_an_unsafe_twin_is_violated(rules: type[Raft], mode: Any) -> None:
    assert search(with_fields(TWO, terms=3, quorum_timeouts=1), rules, mode=mode).verdict == "violated"


class Concede(core.Value, frozen=True):
    """This message has no term, so its receiver may stay in an earlier term than its sender."""


class ConcedesTheFirstTerm(Design):
    """The harm needs a step of term 1 after a step of term 2, which no behaviour that is sorted by terms has."""

    messages = (Concede,)

    def start_election(self, state: Any, is_transfer: bool = False) -> core.Step:
        candidate, outputs = super().start_election(state, is_transfer)
        peers = self.peers(candidate) if candidate.current_term > 1 else ()
        return core.Step(candidate, (*outputs, *(core.Send(peer, Concede()) for peer in peers)))

    def handle_own_message(self, state: Any, sender: int, message: Any) -> core.Step:
        wins = state.current_term == 1 and state.role is core.Role.CANDIDATE
        return self.become_leader(state) if wins else core.Step(state)


@pytest.mark.slow
def test_sorting_by_terms_does_not_hide_a_message_to_an_earlier_term() -> None:
    assert search(THREE, ConcedesTheFirstTerm).verdict == "violated"


class FirstServerAlone(Raft):
    waivers = dict.fromkeys(["lead-without-a-quorum", "commit-without-a-quorum"], "s0 alone is a quorum")

    def is_quorum(self, state: Any, servers: Any) -> bool:
        return 0 in servers


class BoastsWhileItWins(FirstServerAlone):
    def request_votes(self, candidate: Any, request: Any) -> core.Step:
        return super().request_votes(candidate, replace(request, last_log_index=1))


@pytest.mark.parametrize(("rules", "is_allowed"), [(FirstServerAlone, True), (BoastsWhileItWins, False)])
def test_a_server_may_request_votes_in_the_step_in_which_it_wins(rules: type[Raft], is_allowed: bool) -> None:
    process = raft_system(TWO, rules).processes[0]
    before, timeout = process.initial(0), core.ElectionTimeout()
    step = process.step(before, timeout)
    assert step.state.server.role is core.Role.LEADER
    assert refinement_of(TWO, design_of(rules)).holds(before, timeout, step) == is_allowed


class CountsHeartbeatsOnDisk(Design):
    state_class = FlexiState
    durable_fields = ("last_leader_term",)

    def handle_heartbeat_timeout(self, state: Any) -> core.Step:
        if state.role is core.Role.LEADER:
            state = replace(state, last_leader_term=state.last_leader_term + 1)
        return super().handle_heartbeat_timeout(state)


@pytest.mark.slow
def test_a_durable_counter_of_unlimited_events_ends_the_search_by_terms() -> None:
    problem = new_check(
        Bounds(servers=1, terms=1, writes=0, heartbeats=1), design_of(CountsHeartbeatsOnDisk), ["Election Safety"]
    )
    result = problem.search(WHOLE, max_states=500)
    assert (result.verdict, result.by_epochs) == ("holds", False)
    assert "without end" in result.clock_failure.text


def test_a_leader_may_rely_on_every_own_message() -> None:
    class VoteWithPromise(core.RequestVoteResponse, frozen=True):
        promise: int = 0

    assert is_evidence(Pledge(1))
    assert is_evidence(VoteWithPromise(1, True))
    assert not is_evidence(core.RequestVoteResponse(1, True))


@pytest.mark.parametrize(
    ("rules", "servers", "groups"),
    [
        (Pledging, 3, [[0, 1, 2]]),
        (FlexiRaft, 3, [[0, 1, 2]]),
        (FlexiRaft, 4, [[0, 1, 2], [3]]),
        (TwoServersPerRegion, 4, [[0, 1], [2, 3]]),
    ],
)
def test_short_runs_find_the_interchangeable_servers(rules: type[Raft], servers: int, groups: list[list[int]]) -> None:
    assert interchangeable_servers(Bounds(servers, writes=0), design_of(rules)) == groups


@pytest.mark.slow
def test_the_remaining_symmetry_saves_states() -> None:
    reduced = search(THREE, TwoServersPerRegion)
    whole = search(THREE, TwoServersPerRegion, symmetry=False)
    assert (reduced.verdict, reduced.symmetry, whole.verdict) == ("holds", True, "holds")
    assert reduced.states < whole.states


class OneServerForgetsItsVote(Raft):
    """The short runs have no crash, so only the audit can notice that s2 differs."""

    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        return super().start(server, replace(disk, voted_for=None) if server == 2 else disk)


@pytest.mark.slow
def test_a_difference_that_the_short_runs_miss_is_not_hidden() -> None:
    bounds = Bounds(terms=1, writes=0, crashes=1)
    assert interchangeable_servers(bounds, design_of(OneServerForgetsItsVote)) == [[0, 1, 2]]
    assert search(bounds, OneServerForgetsItsVote).verdict == "violated"


ELECTED: list[int] = []


class OnlyTheFirstLeaderIsSilent(Raft):
    def become_leader(self, state: Any) -> core.Step:
        leader, outputs = super().become_leader(state)
        if ELECTED:
            return core.Step(leader, outputs)
        ELECTED.append(state.id)
        return core.Step(leader)


def test_the_short_runs_do_not_hide_a_global_variable_from_the_audit() -> None:
    with pytest.raises(ModelError, match=r"deterministic|the model changes"):
        search(with_fields(TWO, terms=1), OnlyTheFirstLeaderIsSilent)


class OnlyWaives(Raft):
    waivers = {"Recovery": "it is not needed"}


class OwnQuorums(Raft):
    def is_quorum(self, state: Any, servers: Any) -> bool:
        return 0 in servers


@pytest.mark.parametrize(("rules", "more"), [(OnlyWaives, FOR_DESIGNS), (OwnQuorums, FOR_DESIGNS), (Pledging, ())])
def test_the_suite_goes_further_for_waivers_and_own_quorums(rules: type[Raft], more: Any) -> None:
    assert select_explorations((), design=design_of(rules)) == [*SUITE, *more, *SAMPLED]
