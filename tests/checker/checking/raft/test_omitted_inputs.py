"""The search follows every input that a design handles, also where our own core would ignore or forward it."""

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import Raft
from raftimpl.design import Design
from raftimpl.timers import Timers
from raftproof import always, check, check_raft
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.narrow_process import NarrowProcess, OmittedInputError
from raftproof.checking.raft.properties import safety
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.raft_check import new_check
from tests.support.sizes import sized

TWO = {"servers": 2, "terms": 1, "writes": 0, "crashes": 0}
REPLICA = 2


def search(rules: type[Raft], *names: str, **bounds):
    """Search exhaustively, without the random runs that follow a deviation."""
    return new_check(Bounds(**TWO | bounds), design_of(rules), names).search(())


class Reader(core.ServerState, frozen=True):
    waiting: frozenset[int] = frozenset()


class ReadReplica(Design):
    """Answers a read with the commit index of the leader's next message, which may be older than the read."""

    state_class = Reader

    def handle_read_request(self, state, origin, request):
        if state.id == REPLICA and state.leader_id not in (None, state.id):
            return core.Step(replace(state, waiting=state.waiting | {request.request_id}))
        return super().handle_read_request(state, origin, request)

    def handle_append_entries(self, state, leader, request):
        after, outputs = super().handle_append_entries(state, leader, request)
        reads = tuple(core.ConfirmedRead(read, request.leader_commit) for read in sorted(after.waiting))
        return core.Step(replace(after, waiting=frozenset(), confirmed_reads=after.confirmed_reads + reads), outputs)


class PatientReplica(ReadReplica):
    """Also waits for the leader's next message, but then asks the leader."""

    def handle_append_entries(self, state, leader, request):
        after, outputs = Design.handle_append_entries(self, state, leader, request)
        asks = (core.Send(leader, core.ReadIndexRequest(after.current_term, read)) for read in sorted(after.waiting))
        return core.Step(replace(after, waiting=frozenset()), (*outputs, *asks))


class TrustsTheResponse(Raft):
    """Forwards a read as Raft does, but answers it without waiting for the read index."""

    def handle_read_index_response(self, state, response):
        return core.Step(state, (core.ReadReady(response.request_id),))


class AskForRead(core.Value, frozen=True):
    term: int
    request_id: int


class ForwardsReadsItsOwnWay(Design):
    messages = (AskForRead,)

    def to_leader(self, state, request):
        is_read = isinstance(request, core.ReadIndexRequest)
        return super().to_leader(state, AskForRead(request.term, request.request_id) if is_read else request)

    def handle_own_message(self, state, sender, message):
        return self.start_read(state, sender, message.request_id) if leads(state) else core.Step(state)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "verdict"),
    [
        (ReadReplica, "violated"),
        (TrustsTheResponse, "violated"),
        (PatientReplica, "holds"),
        (ForwardsReadsItsOwnWay, "holds"),
    ],
)
def test_a_read_may_arrive_at_any_server(rules: type[Raft], verdict: str) -> None:
    assert search(rules, "Linearizable Reads", servers=3, reads=1, candidates={1: 0}).verdict == verdict


class Noting(core.ServerState, frozen=True):
    has_noted: bool = False


def noting(is_noted) -> type[Raft]:
    """Return rules that take Raft's steps, but note in a field of their own that an input has occurred."""

    class Notes(Design):
        state_class = Noting

        def step(self, state, input):
            if not is_noted(state, input):
                return super().step(state, input)
            if isinstance(input, core.ElectionTimeout | core.TransferLeadership):
                return core.Step(replace(state, has_noted=True))
            return super().step(replace(state, has_noted=True), input)

    return Notes


def follows(state: core.ServerState) -> bool:
    return state.leader_id not in (None, state.id)


def is_message(input: object, kind: type) -> bool:
    return isinstance(input, core.Receive) and isinstance(input.message, kind)


REDUNDANT = core.ClientRequest(None, core.Change(0, core.Membership.VOTER))

FORMERLY_OMITTED = {
    "a write at a follower": ({"writes": 1}, lambda s, i: follows(s) and i == core.ClientRequest(b"w1")),
    "a forwarded write": ({"writes": 1}, lambda _, i: is_message(i, core.ForwardedRequest)),
    "a change at a follower": ({"changes": 1}, lambda s, i: follows(s) and i == REDUNDANT),
    "a redundant change": ({"changes": 1}, lambda s, i: leads(s) and s.commit_index == 1 and i == REDUNDANT),
    "a transfer to a spare": (
        {"transfers": 1, "changes": 1, "spares": 1},
        lambda s, i: leads(s) and not s.log.changes and i == core.TransferLeadership(2),
    ),
    "a timeout in the last term": ({}, lambda s, i: follows(s) and i == core.ElectionTimeout()),
    "a timeout of no candidate": (
        {"candidates": {1: 0}},
        lambda s, i: (s.id, s.current_term) == (1, 0) and i == core.ElectionTimeout(),
    ),
    "a message while a leader is heard": ({}, lambda _, i: isinstance(i, core.Receive) and i.hears_leader),
}

NEVER_NOTED = always("Nothing is noted", lambda node: not node.server.has_noted, over="process")


@pytest.mark.parametrize("name", FORMERLY_OMITTED)
def test_the_state_after_an_input_that_raft_would_not_need_is_explored(name: str) -> None:
    more, is_noted = FORMERLY_OMITTED[name]
    bounds, rules = Bounds(**TWO | more), noting(is_noted)
    assert new_check(bounds, design_of(rules), [NEVER_NOTED]).search(()).verdict == "violated"
    assert check(raft_system(bounds, rules), [NEVER_NOTED], mode="reference").verdict == "violated"


def test_a_server_without_a_leader_gets_every_write_if_it_does_not_refuse_them() -> None:
    bounds = Bounds(writes=20)
    for rules, offered in ((noting(lambda _, input: isinstance(input, core.ClientRequest)), 20), (Raft, 0)):
        process = raft_system(bounds, rules).processes[0]
        assert sum(isinstance(input, core.ClientRequest) for input in process.inputs(process.initial(0))) == offered


class CommitsForwardedWritesAlone(Raft):
    def handle_client_request(self, state, request):
        after, outputs = super().handle_client_request(state, request)
        if leads(after) and isinstance(request, core.ForwardedRequest):
            after = replace(after, commit_index=after.log.last_index)
        return core.Step(after, outputs)


class Buffer(core.ServerState, frozen=True):
    buffered: tuple[bytes, ...] = ()


class BuffersWrites(Design):
    """A follower keeps its clients' writes, and forwards them when it next hears from the leader."""

    state_class = Buffer

    def handle_client_request(self, state, request):
        if follows(state) and isinstance(request, core.ClientRequest):
            return core.Step(replace(state, buffered=(*state.buffered, request.command)))
        return super().handle_client_request(state, request)

    def handle_append_entries(self, state, leader, request):
        after, outputs = super().handle_append_entries(state, leader, request)
        writes = (core.Send(leader, core.ForwardedRequest(after.current_term, write)) for write in after.buffered)
        return core.Step(replace(after, buffered=()), (*outputs, *writes))


class AppendsBufferedWrites(BuffersWrites):
    def handle_append_entries(self, state, leader, request):
        after, outputs = Design.handle_append_entries(self, state, leader, request)
        entries = tuple(core.Entry(after.current_term, write) for write in after.buffered)
        return core.Step(replace(after, buffered=(), log=after.log.extended(entries)), outputs)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "verdict"),
    [(CommitsForwardedWritesAlone, "violated"), (AppendsBufferedWrites, "violated"), (BuffersWrites, "holds")],
)
def test_writes_at_followers_are_followed_term_by_term(rules: type[Raft], verdict: str) -> None:
    names = ["Log Matching", "Acknowledged Writes Are Never Lost"]
    result = search(rules, *names, terms=sized(1, 2), writes=2, crashes="any")
    assert (result.verdict, result.by_epochs) == (verdict, True)


class VotesLoudlyAndWritesLast(Raft):
    def order_outputs(self, writes, others):
        is_vote = any(isinstance(getattr(output, "message", None), core.RequestVoteResponse) for output in others)
        return (*[core.ResetElectionTimer()] * 9, *others, *writes) if is_vote else (*writes, *others)


@pytest.mark.slow
def test_a_crash_may_come_just_before_the_write_of_a_long_step() -> None:
    result = search(VotesLoudlyAndWritesLast, "Election Safety", servers=3, crashes=1, crash_points=True)
    assert result.verdict == "violated"


class Dispatches(Raft):
    def handle(self, state, input):
        return super().handle(state, input)


def test_rules_that_treat_the_omitted_inputs_like_raft_cost_no_further_states() -> None:
    bounds = Bounds(**TWO | {"writes": 1})

    def states(rules: type[Raft], *process: type) -> int:
        return check(raft_system(bounds, rules, *process), safety(bounds), mode="reference").states

    assert states(Raft) == states(Dispatches, NarrowProcess) < states(Dispatches)
    with pytest.raises(OmittedInputError):
        states(CommitsForwardedWritesAlone, NarrowProcess)


def repeated(outputs):
    if len(outputs) > 5:
        return outputs
    return outputs * 2


class SendsTwice(Raft):
    def merged_log(self, log, prev_log_index, entries):
        if log.last_index > 5:
            return log
        return super().merged_log(log, prev_log_index, entries)

    def become_leader(self, state):
        leader, outputs = super().become_leader(state)
        return core.Step(leader, repeated(outputs))


class PatientTimers(Timers):
    def after_pause(self, timers, duration, draw):
        return super().after_pause(timers, duration, 1)


class Patient(Raft):
    timers = PatientTimers


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "properties", "places"),
    [
        (SendsTwice, [], "test_omitted_inputs.repeated and SendsTwice.merged_log"),
        (Patient, ["leader-stability"], "PatientTimers.after_pause"),
    ],
)
def test_the_verdict_itself_says_that_changed_code_never_ran(rules: type[Raft], properties: list, places: str) -> None:
    first_line = str(check_raft(**TWO, rules=rules, properties=properties)).partition("\n  bounds")[0]
    assert " ".join(first_line.split()).endswith(f"but some changed code never ran, in {places}.")
    assert first_line.startswith("HOLDS")
