"""Mutants that break the contract with the driver: they give wrong outputs, or ignore an input."""

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.mutants.catalogue import OUTPUTS, mutant
from raftspec import properties


def without(step: core.Step, kind: type) -> core.Step:
    return core.Step(step.state, tuple(output for output in step.outputs if not isinstance(output, kind)))


@mutant(
    properties.STATE_MACHINE_SAFETY, Bounds(terms=1, writes=0), "Raft paper, Figure 2 (All servers)", invisible=OUTPUTS
)
class FollowersApplyGarbage(Raft):
    """A follower applies a command that differs from the committed command."""

    def step(self, state: core.ServerState, input: core.Input) -> core.Step:
        after, outputs = super().step(state, input)
        if state.role is not core.Role.LEADER and after.role is not core.Role.LEADER:
            garbage = core.Entry(1, b"garbage")
            outputs = tuple(replace(o, entry=garbage) if isinstance(o, core.Apply) else o for o in outputs)
        return core.Step(after, outputs)


@mutant(
    properties.APPLIES_COMMITTED_ENTRIES_IN_ORDER,
    Bounds(terms=1, writes=1, compactions=1),
    "atomix #417",
    "HandleAppendEntries",  # once the follower compacts its log: its own snapshot lacks entries that it has stored
)
class SnapshotNotRestored(Raft):
    """An installed snapshot never reaches the state machine."""

    def step(self, state: core.ServerState, input: core.Input) -> core.Step:
        return without(super().step(state, input), core.Restore)


@mutant(
    properties.ELECTION_TIMER_IS_RESET_CORRECTLY,
    Bounds(terms=1, writes=0),
    "Raft paper, Figure 2 (Followers)",
    invisible=OUTPUTS,
)
class NeverResetTimer(Raft):
    """The election timer is never restarted."""

    def step(self, state: core.ServerState, input: core.Input) -> core.Step:
        return without(super().step(state, input), core.ResetElectionTimer)


@mutant(properties.ELECTION_TIMER_IS_RESET_CORRECTLY, Bounds(terms=2, writes=0), "redpanda #30817", invisible=OUTPUTS)
class RejectionKeepsTimer(Raft):
    """A follower that rejects its leader's entries does not restart its timer."""

    def handle_append_entries(self, state: core.ServerState, leader: int, request: core.AppendEntries) -> core.Step:
        step = super().handle_append_entries(state, leader, request)
        matches = self.log_matches(state.log, request.prev_log_index, request.prev_log_term)
        return step if matches else without(step, core.ResetElectionTimer)


@mutant(properties.NO_DISRUPTIVE_ELECTION, Bounds(terms=2, writes=0), "openraft #1839", "Timeout")
class CampaigningLeaderSendsHeartbeats(Raft):
    """A leader starts an election, but keeps sending heartbeats for its old term."""

    def handle_election_timeout(self, state: core.ServerState) -> core.Step:
        if state.role is not core.Role.LEADER:
            return super().handle_election_timeout(state)
        after, outputs = self.start_election(state)
        return core.Step(after, (*outputs, *self.broadcast(state)))


@mutant(
    properties.NO_DISRUPTIVE_ELECTION,
    Bounds(terms=2, writes=0, pre_vote=True, candidates={1: 0, 2: 1}),
    "Raft thesis, section 9.6",
    invisible="the specification lets a leader step down at any time",
)
class StepsDownForPreVote(Raft):
    """A leader steps down when a server in the same term asks for a pre-vote."""

    def handle_message(self, state: core.ServerState, input: core.Receive) -> core.Step:
        is_asked = isinstance(input.message, core.RequestPreVote) and input.message.term == state.current_term
        if is_asked and state.role is core.Role.LEADER:
            return core.Step(self.step_down_in_term(state), (core.ResetElectionTimer(),))
        return super().handle_message(state, input)


@mutant(
    properties.REQUESTS_ARE_EXECUTED_FAITHFULLY,
    Bounds(terms=1, writes=0, quorum_timeouts=1),
    "Raft thesis, section 6.2",
    invisible=OUTPUTS,
)
class IsolatedLeaderStays(Raft):
    """A leader does not step down when it loses contact with a quorum."""

    def handle_check_quorum(self, state: core.ServerState) -> core.Step:
        return core.Step(state)


@mutant(
    properties.ONLY_CURRENT_ANSWERS_CONFIRM_READS,
    Bounds(servers=2, terms=2, writes=0, reads=2, quorum_timeouts=1),
    "Raft thesis, section 6.4",
    "AcknowledgeReads",
)
class OldTermConfirmsRead(Raft):
    """To serve a read, a re-elected leader confirms its leadership with responses from its earlier term."""

    def handle_append_entries_response(
        self, state: core.ServerState, follower: int, response: core.AppendEntriesResponse
    ) -> core.Step:
        is_old = response.term < state.current_term
        if state.role is core.Role.LEADER and is_old and 0 < response.read_round <= state.read_round:
            return core.Step(*self.confirm_reads(state, follower, response.read_round))
        return super().handle_append_entries_response(state, follower, response)


@mutant(
    properties.MESSAGES_KEEP_THEIR_LIMITS,
    Bounds(terms=1, writes=2, batch=1),
    "Raft thesis, section 10.2.2",
    invisible=OUTPUTS,
)
class UnlimitedBatch(Raft):
    """A leader sends all missing entries in one message, however many there are."""

    def entries_from(self, log: core.Log, next_index: int, limit: int) -> tuple[int, core.Entries]:
        return super().entries_from(log, next_index, len(log.entries))
