"""For each duty, a variant of our own Raft that neglects it. Most of them still recover from every fault."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft import MUTANTS
from raftproof.judging.adapter.protocol import Adapter
from raftproof.judging.adapter.reference.server import ReferenceAdapter, ReferenceServer, configuration_record
from raftproof.judging.adapter.reference.timers import MAX_ELECTION_TICKS
from raftproof.kit import Cluster, Host, Json

LEADER = core.Role.LEADER


def adapter_of(server: type[ReferenceServer], **attributes: object) -> Adapter:
    return Cluster(server.__name__, partial(type(server.__name__, (server,), attributes), Raft))


def with_rules(**methods: Callable[..., object]) -> Adapter:
    return ReferenceAdapter(type("Variant", (Raft,), methods))


def ignoring(is_ignored: Callable[[Raft, core.ServerState, Any], bool], kind: type) -> Adapter:
    """Return a variant that ignores some inputs or messages of one type."""

    def handle(rules: Raft, state: core.ServerState, input: core.Input) -> core.Step:
        content = input.message if isinstance(input, core.Receive) else input
        if isinstance(content, kind) and is_ignored(rules, state, content):
            return core.Step(state)
        return Raft.handle(rules, state, input)

    return with_rules(handle=handle)


def withholding(is_withheld: Callable[[core.ServerState, core.ServerState, core.Input, core.Send], bool]) -> Adapter:
    """Return a variant that does not send some messages. The test gets the states before and after the input."""

    def handle(rules: Raft, state: core.ServerState, input: core.Input) -> core.Step:
        after, outputs = Raft.handle(rules, state, input)
        kept = (
            each for each in outputs if not (isinstance(each, core.Send) and is_withheld(state, after, input, each))
        )
        return core.Step(after, tuple(kept))

    return with_rules(handle=handle)


def ignoring_unknown_servers(kind: type) -> Adapter:
    def handle_message(rules: Raft, state: core.ServerState, input: core.Receive) -> core.Step:
        if isinstance(input.message, kind) and input.sender not in rules.configuration(state).members:
            return core.Step(state)
        return Raft.handle_message(rules, state, input)

    return with_rules(handle_message=handle_message)


def is_follower(_: Raft, state: core.ServerState, *__: object) -> bool:
    return state.role is core.Role.FOLLOWER


def is_idle(state: core.ServerState) -> bool:
    return state.commit_index == state.log.last_index


class ActsEverySecondTime(ReferenceServer):
    """A subclass skips every other call of one method."""

    calls = 0

    def skips(self) -> bool:
        self.calls += 1
        return self.calls % 2 == 1


class SkipsTimeouts(ActsEverySecondTime):
    def timeout(self) -> None:
        if not self.skips():
            super().timeout()


class SkipsWrites(ActsEverySecondTime):
    def propose(self, value: str) -> None:
        if not self.skips():
            super().propose(value)


class CampaignsAtReads(ReferenceServer):
    def read(self, name: str) -> None:
        super().timeout()
        super().read(name)


class ResignsAtReads(ReferenceServer):
    def read(self, name: str) -> None:
        self.check_quorum()


class UsesAppliedMembers(ReferenceServer):
    """A follower takes the members from its state machine, but campaigns without waiting for it."""

    def promises(self) -> Sequence[str]:
        return ["apply-changes-before-campaigning"]

    def state(self) -> Json:
        applied = [entry.configuration for entry in self.machine if entry.configuration]
        if self.server.role is not core.Role.FOLLOWER:
            return super().state()
        members = applied[-1] if applied else self.raft.first_configuration
        return super().state() | {"configuration": configuration_record(self.names, members)}


class SkipsPreVote(Raft):
    def campaign(self, state: core.ServerState) -> core.Step:
        return self.start_election(state)


class ForgetsReads(Raft):
    def handle_heartbeat_timeout(self, state: core.ServerState) -> core.Step:
        return super().handle_heartbeat_timeout(replace(state, pending_reads=()))


class WaitsForAllVotes(Raft):
    def count_vote(self, state: core.ServerState, voter: int) -> core.Step:
        granted = state.votes_granted | {voter}
        if state.current_term % 2 and not granted >= self.configuration(state).all_voters:
            return core.Step(replace(state, votes_granted=granted))
        return super().count_vote(state, voter)


class GivesUpAtWrites(Raft):
    def handle_client_request(self, state: core.ServerState, request: Any) -> core.Step:
        is_campaigning = state.role in (core.Role.CANDIDATE, core.Role.PRE_CANDIDATE)
        return super().handle_client_request(self.step_down_in_term(state) if is_campaigning else state, request)


class AcknowledgesOneEntry(Raft):
    def handle_append_entries(self, state: core.ServerState, leader: int, request: core.AppendEntries) -> core.Step:
        after, (response, *others) = super().handle_append_entries(state, leader, request)
        if response.message.success and len(request.entries) > 1:
            response = replace(response, message=replace(response.message, index=request.prev_log_index + 1))
        return core.Step(after, (response, *others))


class LeadsWithoutNoOp(Raft):
    def replicate(self, state: core.ServerState, command: bytes | None, change: Any = None) -> core.Step:
        if command is None and change is None:
            return core.Step(state, self.broadcast(state))
        return super().replicate(state, command, change)


class CommitsOneBehind(Raft):
    def leader_commit_index(self, state: core.ServerState) -> int:
        index = super().leader_commit_index(state)
        return state.commit_index if index == 2 else index


class ResetByEveryInput(ReferenceServer):
    def _step(self, input: core.Input) -> None:
        if self.timers:
            self.timers.reset_election()
        super()._step(input)


def keeping_timer_at(kind: type) -> Adapter:
    def handle(rules: Raft, state: core.ServerState, input: core.Input) -> core.Step:
        after, outputs = Raft.handle(rules, state, input)
        if isinstance(getattr(input, "message", None), kind):
            outputs = tuple(output for output in outputs if not isinstance(output, core.ResetElectionTimer))
        return core.Step(after, outputs)

    return with_rules(handle=handle)


# Transfers


class ConductsTransfers(ReferenceServer):
    """A correct server that also does the part of a driver in a transfer, and so fulfils all optional duties."""

    def __init__(self, variant: type[Raft], host: Host) -> None:
        super().__init__(variant, host)
        self.target: int | None = None
        self.target_term = self.target_ticks = 0

    def promises(self) -> Sequence[str]:
        return (*super().promises(), "finish-a-transfer", "hold-writes-during-a-transfer")

    @property
    def is_transferring(self) -> bool:
        is_in_office = self.server.role is LEADER and self.server.current_term == self.target_term
        return is_in_office and self.target in self.raft.configuration(self.server).voters

    def transfer(self, member: str) -> None:
        target = self.names.index(member)
        if self.server.role is LEADER and target in self.raft.configuration(self.server).voters - {self.server.id}:
            self.target, self.target_term, self.target_ticks = target, self.server.current_term, 0
        super().transfer(member)

    def give_up(self) -> None:
        self.target = None

    def timeout(self) -> None:
        self.give_up()
        super().timeout()

    def advance_clock(self) -> None:
        self.target_ticks += 1
        if self.target_ticks > MAX_ELECTION_TICKS:
            self.give_up()
        super().advance_clock()

    def propose(self, value: str) -> None:
        if self.is_transferring:
            self.host.refuse(value)
        else:
            super().propose(value)

    def receive(self, sender: str, message: core.Message) -> None:
        super().receive(sender, message)
        is_from_target = self.names.index(sender) == self.target and isinstance(message, core.AppendEntriesResponse)
        if is_from_target and self.is_transferring and self.raft.may_take_over(self.server, self.target):
            self._step(core.TransferLeadership(self.target))


class TransfersToAnyMember(ReferenceServer):
    def transfer(self, member: str) -> None:
        if self.server.role is LEADER:
            self._execute([core.Send(self.names.index(member), core.TimeoutNow(self.server.current_term))])


class TransfersAtCompaction(ReferenceServer):
    def compact(self) -> None:
        self.transfer("2")


def promising(duty: str) -> Adapter:
    return adapter_of(ReferenceServer, promises=lambda _: [duty])


def commits_change(before: core.ServerState, after: core.ServerState) -> bool:
    return any(before.commit_index < index <= after.commit_index for index in after.log.changes)


def is_early(rules: Raft, state: core.ServerState, _: object) -> bool:
    return state.role is LEADER and not rules.has_committed_in_term(state)


def is_old(_: Raft, state: core.ServerState, message: core.Message) -> bool:
    return message.term < state.current_term


def is_learner(rules: Raft, state: core.ServerState, _: object) -> bool:
    return state.id in rules.configuration(state).learners


def always(*_: object) -> bool:
    return True


def never(*_: object) -> bool:
    return False


def sends_nothing_new(rules: Raft, log: core.Log, next_index: int, limit: int) -> tuple[int, Iterable[core.Entry]]:
    return Raft.entries_from(rules, log, next_index, limit if next_index >= log.last_index else 0)


VARIANTS: Mapping[str, Adapter] = {
    "campaign-at-timeout": adapter_of(SkipsTimeouts),
    "campaign-for-a-reason": adapter_of(CampaignsAtReads),
    "ask-before-a-new-term": ReferenceAdapter(SkipsPreVote),
    "apply-changes-before-campaigning": adapter_of(UsesAppliedMembers),
    "ask-all-voters": withholding(lambda _, __, ___, send: isinstance(send.message, core.RequestVote) and send.to == 2),
    "win-with-a-quorum": ReferenceAdapter(WaitsForAllVotes),
    "wait-for-pre-votes": with_rules(
        counts_vote=lambda rules, state, response: (
            Raft.counts_vote(rules, state, response) or state.role is core.Role.PRE_CANDIDATE
        )
    ),
    "keep-campaigning": ReferenceAdapter(GivesUpAtWrites),
    "grant-a-free-vote": ignoring(lambda _, state, request: request.term == 1, core.RequestVote),
    "vote-as-a-learner": ignoring(is_learner, core.RequestVote),
    "vote-for-an-unknown-server": ignoring_unknown_servers(core.RequestVote),
    "ignore-disruptive-servers": with_rules(ignores_candidate=never),
    "adopt-a-newer-term": ignoring(lambda _, state, each: each.term > state.current_term, core.AppendEntriesResponse),
    "answer-an-old-leader": ignoring(is_old, core.AppendEntries),
    "answer-an-old-candidate": ignoring(is_old, core.RequestPreVote),
    "time-out": adapter_of(ResetByEveryInput),
    "wait-after-a-heartbeat": keeping_timer_at(core.AppendEntries),
    "wait-after-a-vote": keeping_timer_at(core.RequestVote),
    "send-heartbeats": ignoring(lambda _, state, __: is_idle(state), core.HeartbeatTimeout),
    "keep-leading": adapter_of(ResignsAtReads),
    "step-down-without-a-quorum": ignoring(always, core.CheckQuorum),
    "step-down-when-removed": with_rules(must_step_down=never),
    "follow-the-leader": ignoring(lambda _, state, __: state.role is core.Role.CANDIDATE, core.AppendEntries),
    "follow-an-unknown-leader": ignoring_unknown_servers(core.AppendEntries),
    "acknowledge-all-entries": ReferenceAdapter(AcknowledgesOneEntry),
    "announce-the-election": withholding(lambda before, after, *_: before.role is not LEADER is after.role),
    "begin-with-a-no-op": ReferenceAdapter(LeadsWithoutNoOp),
    "back-off": with_rules(counts_rejection=never),
    "replicate-in-time": with_rules(entries_from=sends_nothing_new),
    "commit-in-time": ReferenceAdapter(CommitsOneBehind),
    "send-entries-at-once": withholding(
        lambda before, _, input, __: before.role is LEADER and hasattr(input, "command")
    ),
    "send-commits-at-once": withholding(
        lambda before, after, *_: after.role is LEADER and after.commit_index > before.commit_index
    ),
    "send-committed-changes-at-once": withholding(
        lambda before, after, *_: after.role is LEADER and commits_change(before, after)
    ),
    "append-writes": adapter_of(SkipsWrites),
    "pipeline-writes": ignoring(lambda _, state, __: state.role is LEADER and not is_idle(state), core.ClientRequest),
    "append-or-refuse-writes": ignoring(is_follower, core.ClientRequest),
    "forward-writes": ignoring(is_follower, core.ClientRequest),
    "append-forwarded-writes": ignoring(always, core.ForwardedRequest),
    "accept-a-change": with_rules(configuration_after=lambda *_: None),
    "forward-reads": ignoring(is_follower, core.ReadRequest),
    "serve-reads": ReferenceAdapter(ForgetsReads),
    "serve-early-reads": ignoring(is_early, core.ReadRequest),
    "serve-late-reads": ignoring(is_old, core.ReadIndexRequest),
    "forward-transfers": promising("forward-transfers"),
    "start-a-transfer": ignoring(always, core.TransferLeadership),
    "finish-a-transfer": promising("finish-a-transfer"),
    "hold-writes-during-a-transfer": promising("hold-writes-during-a-transfer"),
    "give-up-a-transfer": adapter_of(ConductsTransfers, give_up=never),
    "transfer-only-to-voters": adapter_of(TransfersToAnyMember),
    "transfer-only-on-request": adapter_of(TransfersAtCompaction),
    "transfer-only-when-ready": with_rules(may_take_over=always),
    "take-over": with_rules(obeys_timeout_now=never),
    "vote-for-a-successor": ReferenceAdapter(MUTANTS["stickiness-blocks-transfer"].variant),
}
