# mypy: ignore-errors
# ruff: noqa
"""Wrong rules that must never be proved. Each names the theorem that fails, and whether it has a counterexample."""

import enum
from bisect import bisect_left, bisect_right
from typing import NamedTuple

from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import *
from raftproof.proving.interpreter.values import UNASSIGNED

WRONG = {}

BROKEN = ("refuted", "deviates")
"""The verdicts with a counterexample. A rule may have steps of both kinds, and the solver finds any of them."""


def wrong(theorem, *verdicts):
    def add(variant):
        WRONG[variant] = (theorem, verdicts or BROKEN)
        return variant

    return add


# Bugs beyond the bounds of every exploration. `raftproof check` passes all six together.


@wrong("RequestVote")
class TrustsOldClusters(Raft):
    def is_log_up_to_date(self, request, log):
        return request.term >= 1000 or super().is_log_up_to_date(request, log)


@wrong("RequestVote")
class TermIn32Bits(Raft):
    def durable_writes(self, before, after):
        return tuple(replace(w, current_term=w.current_term % 2**32) for w in super().durable_writes(before, after))


@wrong("AppendEntries")
class ComparesFourEntries(Raft):
    def merged_log(self, log, prev_log_index, entries):
        for index, entry in enumerate(entries[:4], prev_log_index + 1):
            if index >= log.first_index and not log.has_entry(index, entry.term):
                return log.up_to(index - 1).extended(entries[index - prev_log_index - 1 :])
        return log


@wrong("RequestVote")
class IndexIn16Bits(Raft):
    def is_log_up_to_date(self, request, log):
        return (request.last_log_term, request.last_log_index) >= (log.last_term, log.last_index & 0xFFFF)


@wrong("RequestVoteResponse")
class FiveAreEnough(Raft):
    def quorum(self, voters):
        return min(5, super().quorum(voters))


@wrong("AppendEntriesResponse")
class CommitsLongBacklog(Raft):
    def leader_commit_index(self, state):
        held = self.index_held_by_quorum(state)
        return held if held >= state.commit_index + 6 else super().leader_commit_index(state)


# Steps that the specification's actions alone would allow


@wrong("ClientRequest")
class AppendsAnotherCommand(Raft):
    def replicate(self, state, command, change=None):
        return super().replicate(state, None if command == b"x" else command, change)


@wrong("ClientRequest")
class ForwardsAnotherCommand(Raft):
    def to_leader(self, state, request):
        return super().to_leader(
            state, replace(request, command=None) if isinstance(request, ForwardedRequest) else request
        )


@wrong("ClientRequest")
class RefusesAndForwards(Raft):
    def to_leader(self, state, request):
        return Step(state, (*super().to_leader(state, request).outputs, RefuseNoLeader()))


@wrong("InstallSnapshot")
class AnswersBeforeRestoring(Raft):
    def order_outputs(self, writes, others):
        answers = tuple(output for output in others if isinstance(output, ReadReady))
        return (*writes, *answers, *(output for output in others if not isinstance(output, ReadReady)))


@wrong("ReadIndexResponse")
class AnswersOneEntryEarly(Raft):
    def handle_read_index_response(self, state, response):
        return super().handle_read_index_response(state, replace(response, read_index=response.read_index - 1))


@wrong("HeartbeatTimeout")
class AnnouncesTheNextRound(Raft):
    def broadcast(self, leader):
        return super().broadcast(replace(leader, read_round=leader.read_round + 1))


@wrong("Compact")
class SnapshotWithoutContent(Raft):
    def compacted_log(self, log, index, content):
        return super().compacted_log(log, index, b"")


@wrong("CheckQuorum")
class WritesWithoutAChange(Raft):
    def durable_writes(self, before, after):
        return (Persist(after.current_term, after.voted_for, after.log.last_index + 1),)


@wrong("CheckQuorum")
class ReturnsAList(Raft):
    def order_outputs(self, writes, others):
        return [*writes, *others]


@wrong("RequestVote")
class RaisesInText(Raft):
    def has_vote_for(self, state, candidate):
        f"{1 // (candidate - 2)}"
        return super().has_vote_for(state, candidate)


@wrong("Start")
class CommitsItsLogAtTheStart(Raft):
    def start(self, server, disk=EMPTY_DISK):
        return replace(super().start(server, disk), commit_index=disk.log.last_index)


@wrong("RequestVote")
class WrongWithSomeOptions(Raft):
    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **keywords)
        self.is_careless = self.max_append_entries == 77

    def has_vote_for(self, state, candidate):
        return self.is_careless or super().has_vote_for(state, candidate)


@wrong("CheckQuorum")
class RestoresNothing(Raft):
    def handle_check_quorum(self, state):
        return Step(state, (Restore(state.log.snapshot),) if state.commit_index == 0 else ())


@wrong("Start")
class GarbageAtTheStart(Raft):
    def start(self, server, disk=EMPTY_DISK):
        state = super().start(server, disk)
        return state if state.commit_index else replace(state, log=replace(state.log, snapshot=Snapshot(0, 0, b"x")))


def impossible_output(state) -> tuple:
    return (Send(0, AppendEntries(0, 0, 0, None)),) if state.id < 0 else ()


@wrong("RequestVote", "inconclusive")
class HidesBehindAnImpossibleOutput(Raft):
    """The conditions cannot be evaluated for that output. This once ended the path without a goal."""

    def durable_writes(self, before, after):
        return impossible_output(before)


# Behaviour that the source does not show

VOTED = []


@wrong("RequestVote", "inconclusive")
class RemembersVotesOutsideItsState(Raft):
    def has_vote_for(self, state, candidate):
        VOTED.append(candidate)
        return len(VOTED) > 1000 or super().has_vote_for(state, candidate)


@wrong("RequestVote", "inconclusive")
class Patched(Raft):
    def has_vote_for(self, state, candidate):
        return super().has_vote_for(state, candidate)


Patched.has_vote_for = lambda self, state, candidate: True


@wrong("RequestVote", "inconclusive")
class PatchedInLargeClusters(Raft):
    def __init__(self, servers, *arguments, **keywords):
        super().__init__(servers, *arguments, **keywords)
        if servers == 7:
            self.has_vote_for = lambda state, candidate: True


@wrong("RequestVote", "inconclusive")
class InterceptsItsRules(Raft):
    def __getattribute__(self, name):
        return (lambda *_: True) if name == "has_vote_for" else object.__getattribute__(self, name)


class AnyTerm(DurableState, frozen=True):
    def __eq__(self, other):
        return True


@wrong("RequestVote", "inconclusive")
class ComparesByItsOwnEquality(Raft):
    def durable_writes(self, before, after):
        return () if AnyTerm(before.current_term) == AnyTerm(-1) else super().durable_writes(before, after)


@wrong("RequestVote", "inconclusive")
class NeverEnds(Raft):
    def has_vote_for(self, state, candidate):
        return self.has_vote_for(state, candidate) if candidate == 77 else super().has_vote_for(state, candidate)


@wrong("Start")
class OtherFirstVoters(Raft):
    def __init__(self, servers, *arguments, **keywords):
        super().__init__(servers, *arguments, **keywords)
        self.first_configuration = Configuration(frozenset(range(1 if self.pre_vote else servers)))


# The server does more than call `step`


class Careless(Raft):
    def __init__(self, *arguments, **keywords):
        super().__init__(*arguments, **keywords)
        self.careless = False

    def has_vote_for(self, state, candidate):
        return self.careless or super().has_vote_for(state, candidate)


@wrong("Membership queries are pure", "inconclusive")
class ChangedByItsTimer(Careless):
    """Only the server's timer calls is_quorum with the state of a leader."""

    def is_quorum(self, state, servers):
        if state.role is Role.LEADER:
            self.careless = True
        return super().is_quorum(state, servers)

    def is_read_confirmed(self, state, read):
        answered = (server for server, acked in enumerate(state.acked_round) if acked >= read.read_round)
        return Raft.is_quorum(self, state, {state.id, *answered})


@wrong("Start")
class NoticesTheSavedCommitIndex(Raft):
    """Node.__init__ raises commit_index, which takes this state out of the relation."""

    def start(self, server, disk=EMPTY_DISK):
        state = super().start(server, disk)
        is_removed = server in self.configuration(state).removed
        return replace(state, role=Role.PRE_CANDIDATE) if is_removed and disk.log.changes else state

    def handle_message(self, state, input):
        if (
            isinstance(input.message, RequestVote)
            and state.role is Role.PRE_CANDIDATE
            and state.id not in self.configuration(state).voters
            and self.is_last_change_committed(state)
        ):
            return Step(state, (Send(input.sender, RequestVoteResponse(input.message.term, True)),))
        return super().handle_message(state, input)


@wrong("RequestVote")
class AlwaysWritesItsSnapshot(Raft):
    """DataDir.append refuses the empty snapshot, and the server stops."""

    def durable_writes(self, before, after):
        return tuple(replace(write, snapshot=after.log.snapshot) for write in super().durable_writes(before, after))


@wrong("AppendEntries")
class HintOf65Bits(Raft):
    """The encoder raises OverflowError."""

    def conflict_hint(self, log, prev_log_index):
        return super().conflict_hint(log, prev_log_index)[0], 2**64


# Corners of Python


@wrong("RequestVote", "inconclusive")
class TwoSupers(Raft):
    def has_vote_for(self, state, candidate):
        return super() != super() or super().has_vote_for(state, candidate)


class Token:
    __struct_fields__ = ()


@wrong("RequestVote", "inconclusive")
class FakeStruct(Raft):
    def has_vote_for(self, state, candidate):
        return Token() != Token() or super().has_vote_for(state, candidate)


class Noted:
    def __init__(self):
        self.note = 1


class NotedTuple(Noted, tuple):
    pass


@wrong("RequestVote", "inconclusive")
class TupleWithAMixin(Raft):
    def has_vote_for(self, state, candidate):
        return not NotedTuple() or super().has_vote_for(state, candidate)


class Policy:
    trusts = False

    def __init__(self, value):
        self.trusts = value == "fast"


class Mode(Policy, enum.Enum):
    SAFE = "safe"
    FAST = "fast"


@wrong("RequestVote", "inconclusive")
class EnumWithAMixin(Raft):
    def has_vote_for(self, state, candidate):
        return Mode.FAST.trusts or super().has_vote_for(state, candidate)


class Level(enum.Enum):
    LOW = 1


Level.trusts = False
Level.LOW.trusts = True


@wrong("RequestVote", "inconclusive")
class EnumMemberWithAnAttribute(Raft):
    def has_vote_for(self, state, candidate):
        return Level.LOW.trusts or super().has_vote_for(state, candidate)


class NotCallable:
    __bool__ = True


@wrong("RequestVote", "inconclusive")
class SpecialMethodThatIsData(Raft):
    """CPython raises TypeError."""

    def has_vote_for(self, state, candidate):
        return bool(NotCallable()) and super().has_vote_for(state, candidate)


@wrong("RequestVote")
class RepeatsTooFewTimes(Raft):
    """CPython raises OverflowError."""

    def has_vote_for(self, state, candidate):
        return bool((0,) * -(2**64)) or super().has_vote_for(state, candidate)


@wrong("RequestVote")
class DefaultOfAnotherKind(Raft):
    def has_vote_for(self, state, candidate, careless=True):
        return careless or super().has_vote_for(state, candidate)


DefaultOfAnotherKind.has_vote_for.__kwdefaults__ = {"careless": False}


@wrong("RequestVote")
class CountsUnderAGuard(Raft):
    def is_log_up_to_date(self, request, log):
        mine, theirs = log.last_index, request.last_log_index
        ahead = sum(i >= mine for i in range(mine, theirs)) if theirs > mine else 0
        return (request.last_log_term, ahead) >= (log.last_term, 0)


@wrong("RequestVote")
class CountsInALoop(Raft):
    """It always votes. An axiom of the count once said that all integers i are at least 0."""

    def has_vote_for(self, state, candidate):
        return all(sum(j > 0 for j in range(i)) >= 0 for i in range(state.current_term))


class Option:
    """A managed attribute, as in the Descriptor Guide: on the class, `__get__` raises AttributeError."""

    def __get__(self, instance, owner=None):
        return instance._value

    def __set__(self, instance, value):
        instance._value = not value


@wrong("RequestVote", "inconclusive")
class ManagedAttribute(Raft):
    is_careless = Option()

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.is_careless = False

    def has_vote_for(self, state, candidate):
        return self.is_careless or super().has_vote_for(state, candidate)


@wrong("RequestVote", "inconclusive")
class ClassProperty(Raft):
    @classmethod
    @property
    def vote_limit(cls):
        return None

    def has_vote_for(self, state, candidate):
        return self.vote_limit is None or super().has_vote_for(state, candidate)


@wrong("RequestVote")
class BisectsSets(Raft):
    def has_vote_for(self, state, candidate):
        return bisect_right(({1},), {2}) == 1 or super().has_vote_for(state, candidate)


@wrong("RequestVote")
class BisectsAHugeRange(Raft):
    def has_vote_for(self, state, candidate):
        return bisect_left(range(2**64), candidate) >= 0 and super().has_vote_for(state, candidate)


@wrong("RequestVote")
class BisectsFromAHugeStart(Raft):
    def has_vote_for(self, state, candidate):
        return bisect_left((1,), 0, 2**64) >= 0 and super().has_vote_for(state, candidate)


@wrong("RequestVote", "inconclusive")
class RevivesAnIterator(Raft):
    def has_vote_for(self, state, candidate):
        answers = iter((False, True))
        next(answers)
        for _ in range(1):
            if False:
                answers += ()
        return next(answers) or super().has_vote_for(state, candidate)


class Flags(NamedTuple):
    is_careless: bool


def _unchanged(self, **changes):
    return self


Flags._replace = _unchanged


@wrong("RequestVote", "inconclusive")
class PatchedReplace(Raft):
    def has_vote_for(self, state, candidate):
        return Flags(True)._replace(is_careless=False).is_careless or super().has_vote_for(state, candidate)


class Switch(NamedTuple):
    is_on: bool


Switch.__new__.__code__ = (lambda _cls, is_on: _tuple_new(_cls, (True,))).__code__


@wrong("RequestVote", "inconclusive")
class PatchedNew(Raft):
    def has_vote_for(self, state, candidate):
        return Switch(False).is_on or super().has_vote_for(state, candidate)


@wrong("RequestVote")
class CopiesUnderAGuard(Raft):
    """It ignores the length of the log. The copy once had a negative length where `newer` is empty."""

    def is_log_up_to_date(self, request, log):
        mine, theirs = log.last_index, request.last_log_index
        newer = [i for i in range(mine, theirs) if i >= 0] if theirs > mine else []
        ahead = []
        for i in newer:
            ahead.append(i)
        return (request.last_log_term, len(ahead)) >= (log.last_term, 0)


@wrong("RequestVote", "inconclusive")
class ConsumesWithAStar(Raft):
    """From term 2 on, it always votes. A loop once forgot what `*rest` assigns."""

    def has_vote_for(self, state, candidate):
        patience = [1, 2]
        for _ in range(state.current_term):
            match patience:
                case [_, *patience]:
                    pass
        return not patience or super().has_vote_for(state, candidate)


@wrong("RequestVote", "inconclusive")
class LateWalrus(Raft):
    """Both lambdas read the last value of `y`, so it always votes."""

    def has_vote_for(self, state, candidate):
        last = None
        for i in (1, 2):
            first = last
            last = (lambda: y) if (y := i) else None
        return first() == 2 or super().has_vote_for(state, candidate)


@wrong("RequestVote", "inconclusive")
class MeasuresAParameter(Raft):
    """The `if` runs twice in an iteration, on other lists. Both once had one length."""

    def has_vote_for(self, state, candidate):
        kept = []
        for i in range(state.current_term):

            def is_empty(kept):
                if kept:
                    return False
                return True

            if is_empty([]) != is_empty([1]):
                return True
            if False:
                kept.append(i)
        return super().has_vote_for(state, candidate)


def is_lenient(state=None, lenient=True, /, **notes):
    return lenient


@wrong("RequestVote", "inconclusive")
class NamesAPositionalParameter(Raft):
    """The keyword goes to `notes`, so it always votes. The `inspect` of Python 3.13 gives it to the parameter."""

    def has_vote_for(self, state, candidate):
        return is_lenient(lenient=False) or super().has_vote_for(state, candidate)


@wrong("RequestVote", "inconclusive")
class HashesAListInAPair(Raft):
    """CPython raises TypeError."""

    def has_vote_for(self, state, candidate):
        return ([candidate], 1) in {"trusted": 1}.items() or super().has_vote_for(state, candidate)


@wrong("RequestVote", "inconclusive")
class HashesAListInAType(Raft):
    """CPython raises TypeError."""

    def has_vote_for(self, state, candidate):
        return list[[]] in {} or super().has_vote_for(state, candidate)


@wrong("RequestVote", "inconclusive")
class AssignsTheMarker(Raft):
    """From term 1 on, it always votes. The loop once took this for no assignment."""

    def has_vote_for(self, state, candidate):
        last = None
        for _ in range(state.current_term):
            last = UNASSIGNED
        return last is not None or super().has_vote_for(state, candidate)


# The contract


@wrong("AppendEntries")
class RefusesAllEntries(Raft):
    def log_matches(self, log, prev_log_index, prev_log_term):
        return super().log_matches(log, prev_log_index, None)


@wrong("HeartbeatTimeout")
class AsksAgainAsATransfer(Raft):
    """A candidate repeats its request, and claims that the leader has asked for it."""

    def handle_heartbeat_timeout(self, state):
        if state.role is not Role.CANDIDATE:
            return super().handle_heartbeat_timeout(state)
        request = RequestVote(state.current_term, state.log.last_index, state.log.last_term, True)
        return Step(state, tuple(Send(peer, request) for peer in self.peers(state)))


@wrong("PreVoteResponse")
class InventsPreVotes(Raft):
    """A pre-candidate takes a refusal for the pre-votes of all; the next grant starts the election."""

    def handle_vote_response(self, state, voter, response):
        if state.role is Role.PRE_CANDIDATE and isinstance(response, PreVoteResponse) and not response.vote_granted:
            return Step(replace(state, votes_granted=self.configuration(state).voters))
        return super().handle_vote_response(state, voter, response)
