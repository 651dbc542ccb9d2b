"""Libraries with other habits than our own Raft. Each of these once got a wrong verdict."""

import asyncio
import time
from collections.abc import Mapping
from dataclasses import replace as with_fields
from functools import partial
from typing import Any

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft import Bounds
from raftproof.judging.adapter import check_adapter
from raftproof.judging.adapter.model_checking.search import LibraryExploration
from raftproof.judging.adapter.protocol import AdapterError
from raftproof.judging.adapter.reference import ReferenceAdapter, ReferenceServer
from raftproof.judging.report.explorations import result_text
from raftproof.judging.report.narrators.schedules import narrate_schedule
from raftproof.kit import Cluster, Host
from raftproof.kit.python.stepped_loop import SteppedLoop
from raftproof.model import Network
from tests.checker.judging.adapter.adapters import Ask, Changed, mutant
from tests.checker.judging.adapter.model_checking.support import TINY, adapter_of, checked, explored
from tests.checker.judging.adapter.test_liveness import NeverRests
from tests.support.sizes import sized


class CountsRefusals(Raft):
    """The server that refuses stays the same."""

    def handle_request_vote(self, state: core.ServerState, candidate: int, request: core.RequestVote) -> core.Step:
        if self.has_vote_for(state, candidate):
            return super().handle_request_vote(state, candidate, request)
        return core.Step(state, (core.Send(candidate, core.RequestVoteResponse(state.current_term, False)),))

    def counts_vote(self, state: core.ServerState, response: core.VoteResponse) -> bool:
        return super().counts_vote(state, replace(response, vote_granted=True))


class LeadsOnInANewTerm(Raft):
    def follower_in_term(self, state: core.ServerState, term: int, voted_for: int | None = None) -> core.ServerState:
        if state.role is core.Role.LEADER:
            return replace(state, current_term=term)
        return super().follower_in_term(state, term, voted_for)

    def recognize_leader(self, state: core.ServerState, leader: int) -> core.ServerState:
        return super().recognize_leader(replace(state, role=core.Role.FOLLOWER), leader)


class CandidateSendsEntries(Raft):
    def to_leader(self, state: core.ServerState, request: core.ClientMessage) -> core.Step:
        if state.role is not core.Role.CANDIDATE:
            return super().to_leader(state, request)
        return core.Step(state, (core.Send(1 - state.id, core.AppendEntries(state.current_term, 0, 0)),))


class CandidateSendsHeartbeats(CandidateSendsEntries):
    def handle_heartbeat_timeout(self, state: core.ServerState) -> core.Step:
        if state.role is not core.Role.CANDIDATE:
            return super().handle_heartbeat_timeout(state)
        return self.to_leader(state, core.ForwardedRequest(state.current_term, None))


class StatusClearsTheVote(Raft):
    """Followers send a message that is no client's request, and that the specification does not know."""

    def handle_append_entries(self, state: core.ServerState, leader: int, request: core.AppendEntries) -> core.Step:
        follower, outputs = super().handle_append_entries(state, leader, request)
        return core.Step(follower, (*outputs, core.Send(leader, core.ReadIndexResponse(follower.current_term, 1, 9))))

    def handle_read_index_response(self, state: core.ServerState, response: core.ReadIndexResponse) -> core.Step:
        return core.Step(replace(state, read_round=1, voted_for=None if state.read_round else state.voted_for))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "bounds"),
    sized(
        [
            (CountsRefusals, TINY),
            (LeadsOnInANewTerm, Bounds(servers=2, writes=0, candidates={1: 0, 2: 1})),
            (StatusClearsTheVote, TINY),
        ],
        plus=[
            (CandidateSendsEntries, with_fields(TINY, writes=1)),
            (CandidateSendsHeartbeats, with_fields(TINY, heartbeats=1)),
        ],
    ),
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_a_bug_is_found(rules: type[Raft], bounds: Bounds) -> None:
    search = LibraryExploration(ReferenceAdapter(rules), bounds)
    assert search.explore().ending != "unsound hash"
    assert search.runs


class WritesTwice(ReferenceServer):
    """After term, vote and log, it writes something else. It also counts its starts, up to 3."""

    starts = 0

    def start(self) -> None:
        self.starts = min(3, self.starts + 1)
        super().start()

    def _step(self, input: core.Input) -> None:
        send = self.host.send
        sends: list[Any] = []
        self.host.send = lambda *sent: sends.append(sent)
        super()._step(input)
        del self.host.send
        self.host.may_write()
        for sent in sends:
            send(*sent)


@pytest.mark.slow
def test_a_crash_between_two_writes_is_no_violation() -> None:
    result = explored(adapter_of(WritesTwice), with_fields(TINY, crashes=1, crash_points=True, candidates={1: 0}))
    assert result.ending == "complete", result


@pytest.mark.slow
def test_forwarded_writes_are_bounded() -> None:
    bounds = with_fields(TINY, writes=1, forwarding=True, network=Network.UNORDERED)
    assert explored(ReferenceAdapter(), bounds, mode="bfs").ending == "complete"


def test_a_snapshot_without_its_entries_is_a_fault_of_the_adapter() -> None:
    def change(request: Any, ask: Ask) -> Any:
        response = ask(request)
        for step in (step for result in response.get("results", ()) for step in result.get("steps", ())):
            if step.get("message", {}).get("type") == "InstallSnapshot":
                step.pop("log", None)
        return response

    with pytest.raises(AdapterError, match='expected the field "log"'):
        explored(Changed(change), Bounds(terms=1, writes=0, compactions=1, heartbeats=1, candidates={1: 0}))


class FailsAtAppendEntries(ReferenceServer):
    def receive(self, sender: str, message: core.Message) -> None:
        assert not isinstance(message, core.AppendEntries), "the follower fails"
        super().receive(sender, message)


def test_the_step_in_which_a_library_fails_is_shown_and_drawn() -> None:
    result = checked(adapter_of(FailsAtAppendEntries))
    (finding,) = result.findings
    assert finding.kind == "panic"
    server = finding.main.saved.numbered_steps[-1].server
    shown = " ".join(result_text(result, verbose=True).partition("✗ This step fails")[0].split())
    assert f"{len(finding.main.saved.numbered_steps)}. server {server} gets " in shown
    assert "because it receives AppendEntries" in shown
    narration = narrate_schedule(finding.main.saved)
    last = narration.steps[-1]
    assert (last.kind, narration.lanes[last.lane]) == ("receive", server)
    assert narration.messages[last.message].to == last.lane


class NumbersItsRequests(ReferenceServer):
    """Each AppendEntries has a new number, and a follower ignores one that is older than the last."""

    def __init__(self, variant: type[Raft], host: Host) -> None:
        super().__init__(variant, host)
        self.sent = 0
        self.received = 0

    def _step(self, input: core.Input) -> None:
        send = self.host.send

        def send_numbered(to: str, message: core.Message) -> None:
            self.sent += isinstance(message, core.AppendEntries)
            send(to, (self.sent if isinstance(message, core.AppendEntries) else 0, message))

        self.host.send = send_numbered
        super()._step(input)
        del self.host.send

    def receive(self, sender: str, message: Any) -> None:
        number, content = message
        if not 0 < number < self.received:
            self.received = max(self.received, number)
            super().receive(sender, content)

    def describe(self, message: Any) -> Any:
        return super().describe(message[1])


@pytest.mark.slow
def test_a_counter_in_messages_is_bounded_and_accepted() -> None:
    result = checked(
        Cluster("numbered", partial(NumbersItsRequests, NeverRests)),
        with_fields(TINY, candidates={1: 0}),
        max_states=20_000,
    )
    (summary,) = result.explorations
    assert (result.verdict, summary.ending) == ("holds", "complete")
    assert "NumbersItsRequests.sent" in summary.growing_fields
    assert "change only hidden state" in " ".join(str(result).split())


def test_an_exploration_names_the_guard_of_a_deviation() -> None:
    result = checked(mutant("half-rounded-up"), with_fields(TINY, candidates={1: 0}))
    assert "Raft forbids this (lead-without-a-quorum)" in str(result)


class WaitsInAFuture(ReferenceServer):
    def start(self) -> None:
        super().start()
        self.waiting = asyncio.Future(loop=SteppedLoop(0))


def test_a_state_that_cannot_be_hashed_is_one_clear_error() -> None:
    with pytest.raises(AdapterError, match=r'WaitsInAFuture\.waiting: it holds suspended code, so remove "run"'):
        checked(adapter_of(WaitsInAFuture))


@pytest.mark.slow
@pytest.mark.parametrize("requests", [30, 1_550])
def test_the_time_limit_ends_an_exploration_at_the_next_request(requests: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each request takes a second. The limits fall into the self-check, and into the exploration."""
    asked = []

    def ask_slowly(request: Mapping[str, Any], ask: Ask) -> Any:
        asked.append(request)
        return ask(request)

    monkeypatch.setattr(time, "time", lambda: float(len(asked)))
    result = check_adapter(Changed(ask_slowly), Bounds(servers=2, terms=1, writes=0), max_seconds=requests)
    assert (result.verdict, result.conclusion.open_conditions[0]) == ("inconclusive", "the time limit was reached")
    assert len(asked) <= requests + 100  # a run that has begun is finished
