"""A leader that accepts a read and stays in office must answer or refuse it."""

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import Raft
from raftimpl.design import Design
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.liveness.synchrony import LIVENESS
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.raft_check import new_check
from raftproof.checking.raft.suite import SUITE

TWO_READS = Bounds(servers=2, terms=1, writes=0, reads=2, candidates={1: 0})


class AnswersOnlyTheLast(Raft):
    def answer_confirmed_reads(self, leader):
        leader, responses = super().answer_confirmed_reads(leader)
        return leader, responses[-1:]


class IgnoresEarlyReads(Raft):
    def start_read(self, state, origin, request_id):
        return super().start_read(state, origin, request_id) if self.has_committed_in_term(state) else core.Step(state)


class EarlyReadsWaitForAWrite(Raft):
    def read_index(self, state):
        return super().read_index(state) + (not self.has_committed_in_term(state))


class RefusesEarlyReads(Raft):
    def start_read(self, state, origin, request_id):
        if self.has_committed_in_term(state):
            return super().start_read(state, origin, request_id)
        return core.Step(state, (core.RefuseNoLeader(),) if origin == state.id else ())


class Postponing(core.ServerState, frozen=True):
    postponed: tuple[tuple[int, int], ...] = ()


class PostponesEarlyReads(Design):
    state_class = Postponing

    def start_read(self, state, origin, request_id):
        if self.has_committed_in_term(state):
            return super().start_read(state, origin, request_id)
        return core.Step(replace(state, postponed=(*state.postponed, (origin, request_id))))

    def commit(self, state):
        state, outputs = super().commit(state)
        if leads(state) and self.has_committed_in_term(state):
            for origin, request_id in self.resumed(state.postponed):
                state, more = self.start_read(state, origin, request_id)
                outputs += more
            state = replace(state, postponed=())
        return core.Step(state, outputs)

    def resumed(self, postponed):
        return postponed


class ResumesOnlyOneRead(PostponesEarlyReads):
    def resumed(self, postponed):
        return postponed[:1]


class ReadAnswers(core.Value, frozen=True):
    term: int
    answers: tuple[core.ReadIndexResponse, ...]


class AnswersInOneMessage(Design):
    messages = (ReadAnswers,)

    def answer_confirmed_reads(self, leader):
        leader, sends = super().answer_confirmed_reads(leader)
        answers = {send.to: tuple(other.message for other in sends if other.to == send.to) for send in sends}
        return leader, tuple(core.Send(to, ReadAnswers(leader.current_term, batch)) for to, batch in answers.items())

    def handle_own_message(self, state, sender, message):
        for answer in message.answers:
            state = self.handle_read_index_response(state, answer).state
        return core.Step(state)


@pytest.mark.slow
@pytest.mark.parametrize("rules", [AnswersOnlyTheLast, IgnoresEarlyReads, EarlyReadsWaitForAWrite, ResumesOnlyOneRead])
def test_a_forgotten_read_is_a_liveness_violation(rules: type[Raft]) -> None:
    found = new_check(TWO_READS, design_of(rules), [LIVENESS]).search(()).counterexample
    assert "but never answers or refuses it" in found.explanation


@pytest.mark.slow
@pytest.mark.parametrize("rules", [RefusesEarlyReads, PostponesEarlyReads, AnswersInOneMessage])
def test_a_read_may_be_refused_postponed_or_answered_in_another_way(rules: type[Raft]) -> None:
    assert new_check(TWO_READS, design_of(rules), [LIVENESS]).search(()).verdict == "holds"


def test_the_suite_checks_liveness_with_two_reads() -> None:
    assert any(part.bounds.reads > 1 and LIVENESS in part.properties for part in SUITE if part.is_exhaustive)
