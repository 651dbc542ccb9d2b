# mypy: ignore-errors
# ruff: noqa
"""Attempts at a wrong proof through options, fields and quorums. Each names a theorem, its verdict, and some words."""

from typing import Optional

from msgspec import Struct
from msgspec.structs import asdict, replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import *
from raftspec.quorum import greatest_index_held_by
from tests.checker.proving.code.safe_rules import FlexibleQuorums, RankedRequest, StateWithNote, WaitsItsTurn

WRONG = {}


def wrong(theorem, verdict, words):
    def add(variant):
        WRONG[variant] = (theorem, verdict, words)
        return variant

    return add


# Options


@wrong("ReadRequest", "deviates", "'fast_reads': True")
class CustomOption(Raft):
    def __init__(self, *arguments, fast_reads=False, **keywords):
        super().__init__(*arguments, **keywords)
        self.fast_reads = fast_reads

    def is_read_confirmed(self, state, read):
        return self.fast_reads or super().is_read_confirmed(state, read)


class MayForget(Raft):
    def start(self, server, disk=EMPTY_DISK):
        return super().start(server, replace(disk, voted_for=None) if self.forgets else disk)


@wrong("Start", "refuted", "'level': 77")
class PositionalOption(MayForget):
    def __init__(self, servers, entries=64, size=100, spares=0, pre_vote=False, level=0):
        super().__init__(servers, entries, size, spares, pre_vote)
        self.forgets = level == 77


@wrong("Start", "refuted", "'level': 77")
class InheritedOption(PositionalOption):
    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **keywords)


@wrong("Start", "refuted", "'limit': None")
class OptionalOption(MayForget):
    def __init__(self, *arguments, limit: "Optional[int]" = 1, **keywords):
        super().__init__(*arguments, **keywords)
        self.forgets = limit is None


@wrong("Start", "refuted", "'limit': None")
class DefaultOutsideItsType(MayForget):
    def __init__(self, *arguments, limit: int = None, **keywords):
        super().__init__(*arguments, **keywords)
        self.forgets = limit is None


@wrong("Start", "refuted", "'limit': 5")
class RefusesTooFewValues(MayForget):
    def __init__(self, *arguments, limit=0, **keywords):
        super().__init__(*arguments, **keywords)
        if limit > 5:
            raise ValueError("too great")
        self.forgets = limit >= 5


@wrong("Start", "inconclusive", "the option lease has no type")
class UntypedOption(MayForget):
    def __init__(self, *arguments, lease=None, **keywords):
        super().__init__(*arguments, **keywords)
        self.forgets = lease is not None


@wrong("Start", "inconclusive", "the option mode")
class TextOption(MayForget):
    def __init__(self, *arguments, mode="safe", **keywords):
        super().__init__(*arguments, **keywords)
        self.forgets = mode == "fast"


@wrong("Start", "inconclusive", "the option flags")
class SetOfTexts(MayForget):
    def __init__(self, *arguments, flags: frozenset[str] = frozenset(), **keywords):
        super().__init__(*arguments, **keywords)
        self.forgets = "fast" in flags


@wrong("Start", "inconclusive", "'fast'")
class OptionInKeywords(MayForget):
    def __init__(self, *arguments, spares=0, pre_vote=False, **others):
        super().__init__(*arguments, spares=spares, pre_vote=pre_vote)
        self.forgets = others.get("fast", False)


@wrong("Start", "inconclusive", "read from arguments")
class OptionInArguments(MayForget):
    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments[:3], **keywords)
        self.forgets = len(arguments) > 3


@wrong("Start", "inconclusive", "'level'")
class DefaultInADict(PositionalOption):
    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **({"level": 0} | keywords))


@wrong("Start", "inconclusive", "forgets")
class OptionOverAClassAttribute(MayForget):
    forgets = False

    def __init__(self, *arguments, forgets=False, **keywords):
        super().__init__(*arguments, **keywords)
        if forgets:
            self.forgets = True


# Fields


@wrong("RequestVote", "inconclusive", "PatientState.has_waited that may be unreachable")
class VotesAgainAfterWaiting(WaitsItsTurn):
    def has_vote_for(self, state, candidate):
        return state.has_waited or super().has_vote_for(state, candidate)


@wrong("CheckQuorum", "refuted", "voted_for")
class BugBesideAField(WaitsItsTurn):
    def step_down_in_term(self, state):
        return self.follower_in_term(state, state.current_term)


@wrong("CheckQuorum", "inconclusive", "PatientState.has_waited may get a value of another type")
class FieldLeavesItsType(WaitsItsTurn):
    def step_down_in_term(self, state):
        return replace(super().step_down_in_term(state), has_waited=None)

    def has_vote_for(self, state, candidate):
        return state.has_waited is None or super().has_vote_for(state, candidate)


@wrong("CheckQuorum", "inconclusive", "a result of class ServerState")
class LosesItsClassLate(WaitsItsTurn):
    def follower_in_term(self, state, term, voted_for=None):
        if term == 10**6:
            return Raft.follower_in_term(self, state, term, voted_for)
        return super().follower_in_term(state, term, voted_for)


HIDDEN = (StateWithNote,)


@wrong("CheckQuorum", "inconclusive", "StateWithNote, with the fields note")
class HidesItsClass(Raft):
    def step_down_in_term(self, state):
        return HIDDEN[0](**asdict(super().step_down_in_term(state)))

    def has_vote_for(self, state, candidate):
        return type(state) is not ServerState or super().has_vote_for(state, candidate)


@wrong("RequestVote", "inconclusive", "RankedRequest")
class TrustsARareMessage(Raft):
    def request_votes(self, candidate, request):
        is_rare = request.term == 10**6 and isinstance(request, RequestVote)
        return super().request_votes(candidate, RankedRequest(**asdict(request)) if is_rare else request)

    def is_log_up_to_date(self, request, log):
        return isinstance(request, RankedRequest) or super().is_log_up_to_date(request, log)


@wrong("TimeoutNow", "deviates", "a sent RequestVote is justified")
class LiesInASubclass(Raft):
    def request_votes(self, candidate, request):
        if isinstance(request, RequestVote) and request.last_log_index:
            request = RankedRequest(request.term, request.last_log_index + 1, request.last_log_term, True)
        return super().request_votes(candidate, request)


@wrong("TimeoutNow", "deviates", "RankedRequest.priority is not negative")
class SendsANegativeNumber(Raft):
    def request_votes(self, candidate, request):
        is_real = isinstance(request, RequestVote)
        return super().request_votes(candidate, RankedRequest(**asdict(request), priority=-1) if is_real else request)


class TimedState(ServerState, frozen=True):
    deadline: float | None = None


@wrong("Start", "inconclusive", "the field TimedState.deadline")
class FieldOfAnUnsupportedType(Raft):
    def start(self, server, disk=EMPTY_DISK):
        return TimedState(**asdict(super().start(server, disk)))


class NotedLog(Log, frozen=True):
    note: int = 0


@wrong("Start", "inconclusive", "NotedLog, with the fields note")
class FieldInTheLog(Raft):
    def start(self, server, disk=EMPTY_DISK):
        return replace(super().start(server, disk), log=NotedLog(**asdict(disk.log)))


# Quorums


@wrong("AppendEntriesResponse", "deviates", "AdvanceCommitIndex")
class HalfCommitsWhileMembersChange(Raft):
    def index_held_by_quorum(self, state):
        return min(
            greatest_index_held_by((len(voters) + 1) // 2, [state.match_index[voter] for voter in voters])
            for voters in self.configuration(state).voter_sets
        )


@wrong("ClientRequest", "deviates", "")
class ChangesMembersLate(FlexibleQuorums):
    def configuration_after(self, state, change):
        return Raft.configuration_after(self, state, change) if state.current_term == 7 else None


@wrong("AppendEntriesResponse", "deviates", "AdvanceCommitIndex")
class LessThanHalfCommits(FlexibleQuorums):
    def index_held_by_quorum(self, state):
        voters = self.configuration(state).voters
        return greatest_index_held_by(max(1, len(voters) // 2), [state.match_index[voter] for voter in voters])


@wrong("RequestVoteResponse", "deviates", "BecomeLeader")
class HalfElectsToo(FlexibleQuorums):
    def quorum(self, voters):
        return (voters + 1) // 2


@wrong("RequestVoteResponse", "deviates", "BecomeLeader")
class QuorumsByAnOption(LessThanHalfCommits):
    """Each value is safe, but not a cluster whose servers have both."""

    def __init__(self, *arguments, all_elect=True, **keywords):
        super().__init__(*arguments, **keywords)
        self.all_elect = all_elect

    def quorum(self, voters):
        return voters if self.all_elect else super().quorum(voters)

    def index_held_by_quorum(self, state):
        return super().index_held_by_quorum(state) if self.all_elect else Raft.index_held_by_quorum(self, state)


# Values that the proof would leave out


@wrong("TimeoutNow", "inconclusive", "RankedRequest.priority")
class SeesARefusedMessage(Raft):
    def __init__(self, *arguments, priority: int = -1, **keywords):
        super().__init__(*arguments, **keywords)
        self.priority = priority

    def request_votes(self, candidate, request):
        if isinstance(request, RequestVote):
            request = RankedRequest(**asdict(request), priority=self.priority)
        return super().request_votes(candidate, request)

    def step(self, state, input):
        if isinstance(input, Receive) and isinstance(input.message, RankedRequest) and input.message.priority < 0:
            input = replace(input, message=replace(input.message, priority=0))
            state = replace(state, voted_for=None)
        return super().step(state, input)


@wrong("Start", "inconclusive", "the option sync")
class OptionInThePlaceOfALimit(MayForget):
    def __init__(self, servers, sync=True, verbose=False, **keywords):
        super().__init__(servers, **keywords)
        self.forgets = not sync


class Policy(Struct, frozen=True):
    def forgets(self):
        return False


class FastPolicy(Policy, frozen=True):
    def forgets(self):
        return True


@wrong("Start", "inconclusive", "the option policy")
class OptionWithASubclass(MayForget):
    def __init__(self, *arguments, policy: Policy | None = None, **keywords):
        super().__init__(*arguments, **keywords)
        self.forgets = policy is not None and policy.forgets()


# A server that was cut off


@wrong("RequestPreVote", "refuted", "ignores candidates")
class StepsDownForPreVote(Raft):
    def handle_message(self, state, input):
        if state.role is Role.LEADER and isinstance(input.message, RequestPreVote):
            if input.message.term == state.current_term:
                return Step(self.step_down_in_term(state), (ResetElectionTimer(),))
        return super().handle_message(state, input)


@wrong("RequestVote", "refuted", "ignores candidates")
class ForgetsItsLeader(Raft):
    def handle_message(self, state, input):
        if state.role is Role.FOLLOWER and self.ignores_candidate(input):
            return Step(replace(state, leader_id=None))
        return super().handle_message(state, input)


@wrong("TimeoutNow", "refuted", "a late message deposes no leader")
class StepsDownForAnOldMessage(Raft):
    def handle_timeout_now(self, state, request):
        return self.handle_check_quorum(state)
