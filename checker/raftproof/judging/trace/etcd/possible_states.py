"""A server in a trace of etcd's raft, with all states that it may be in.

Two things are not in the trace, so every possibility is kept until a later event excludes it:

- When a received message is handled. So the server may be in one of several states, its *alternatives*.
- When the disk is written. So after a crash, the server may restart from any of its recent states, its *versions*. A
  version is known to be durable once another server has received a vote or an acknowledgement that depends on it.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from enum import Enum, auto
from itertools import product
from typing import NamedTuple, TypeVar

import msgspec
from msgspec.structs import replace

from raftproof.judging.trace.etcd.events import BECOME_FOLLOWER, PRE_CANDIDATE, EtcdEvent, EtcdMessage, SingleChange
from raftproof.oracle.actions import ActionEvaluator, Append, StepViolation
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.log import SpecLog
from raftproof.oracle.sequence import ActionSequence
from raftproof.oracle.server import SpecServer, TermIndex

T = TypeVar("T")

MAX_ALTERNATIVES = 64
"""With more possible states of a server, the answer is inconclusive."""

MAX_VERSIONS = 10_000
"""With more versions, the older half is forgotten."""


class PendingMessage(NamedTuple):
    """A received message that may still be handled, and its entries if it has any."""

    message: EtcdMessage
    append: Append | None

    def handle(self, sequence: ActionSequence) -> bool:
        """Handle a message of the current term; return whether it can change anything. Raises StepViolation."""
        if self.message.type == "MsgVote":
            self.vote(sequence)
        elif self.append is None or sequence.now.leader:
            return False
        else:
            sequence.handle(self.contents(sequence.now.log))
        return True

    def vote(self, sequence: ActionSequence) -> None:
        sequence.vote(self.message.source, self.message.term, self.message.index, self.message.log_term)

    def contents(self, log: SpecLog) -> Append:
        """Return the entries; for a snapshot, only those that the log does not have."""
        assert self.append is not None
        return self.append.without_known_entries(log) if self.message.type == "MsgSnap" else self.append


class LostEvents(NamedTuple):
    """The events of a server whose effects a crash has undone: those with the numbers `after` + 1 to `until`."""

    after: int
    until: int


class Alternative(NamedTuple):
    """A possible state of a server."""

    server: SpecServer
    pending: PendingMessage | None = None
    lost: tuple[LostEvents, ...] = ()
    """One item for each crash. No message that confirms the state after a lost event may ever arrive."""

    def has_lost(self, number: int) -> bool:
        """Return whether a crash has undone the event with this number."""
        return any(lost.after < number <= lost.until for lost in self.lost)


class DiskVersion(NamedTuple):
    """A possible content of the disk: the alternatives from an event on, up to the next change of durable state."""

    number: int
    alternatives: tuple[Alternative, ...]


class StartPhase(Enum):
    """How far a server has come since its start. The first events only show how it loads its state."""

    NEW = auto()
    """It has started with an empty disk, and has not become a follower yet."""
    FRESH = auto()
    """It is a follower with an empty log. Its next event shows whether it is bootstrapped."""
    BOOTSTRAP = auto()
    """It gets its initial members, one in each event."""
    FROM_SNAPSHOT = auto()
    """It has started for the first time, with a snapshot, and has not shown its term and members yet."""
    RESTARTING = auto()
    """It has started after a crash, and has not shown its term and vote yet."""
    RUNNING = auto()


LOADING = (StartPhase.RESTARTING, StartPhase.FROM_SNAPSHOT)
"""The phases in which the events do not show the state of the server yet."""


class DiskContent(NamedTuple):
    """The state that must be on disk before a server confirms it. The commit index need not be."""

    term: int
    vote: str | None
    log: SpecLog


class Survived(NamedTuple):
    """The last event that a part of the disk includes completely, and what the server had acknowledged by then."""

    number: int
    acknowledged: TermIndex


INITIAL = Alternative(SpecServer())


class EtcdServer(msgspec.Struct):
    """Everything that is known about a server."""

    name: str
    actions: ActionEvaluator
    alternatives: list[Alternative] = msgspec.field(default_factory=lambda: [INITIAL])
    last_certain: SpecServer = SpecServer()
    """The latest state in which the terms of its entries were certain. The safety properties were checked for it."""
    phase: StartPhase = StartPhase.NEW
    is_pre_candidate: bool = False
    number: int = 0
    """The number of its latest event."""
    restarts: int = 0

    versions: list[DiskVersion] = msgspec.field(default_factory=lambda: [DiskVersion(0, (INITIAL,))])
    """The possible contents of its disk, the oldest first. The disk is at least as new as the first one."""
    has_forgotten: bool = False
    """Whether old versions were dropped to save memory."""

    proposed: int = 0
    """The number of proposed client entries that it will append next."""
    changes: tuple[tuple[SingleChange, ...], ...] = ()
    """The proposed membership changes that it will append next."""
    bootstrapped: tuple[str, ...] = ()
    """The initial members that it has got so far."""
    restored: frozenset[str] | None = None
    """The voters after a restart, once an event has shown them."""
    compacted: int = 0
    """The index before the first entry on its disk at the latest restart."""
    delivered: int = 0
    """The highest commit index at a Ready or a restart. The application cannot have seen any later entry."""
    repeatable_changes: int = 0
    """How many old changes it may still apply although its members, from a snapshot or its disk, include them."""

    def record(self, alternatives: list[Alternative]) -> None:
        """Record the alternatives after an event; they are a new version if their durable state is new."""
        if len(alternatives) > MAX_ALTERNATIVES:
            raise InconclusiveError(f"server {self.name} may be in more than {MAX_ALTERNATIVES} states")
        self.alternatives = alternatives
        self.number += 1
        if self.phase is StartPhase.BOOTSTRAP:
            return  # only the complete set of initial members is ever written to disk
        number, latest = self.versions[-1]
        if len(alternatives) == len(latest) == 1 and alternatives[0].server is latest[0].server:
            return
        possible = distinct(alternative._replace(pending=None) for alternative in alternatives)
        known = [durable(one.server) for one in latest]
        if all(durable(one.server) in known for one in possible):
            self.versions[-1] = DiskVersion(number, possible)
        else:
            self.versions.append(DiskVersion(self.number, possible))
        if len(self.versions) > MAX_VERSIONS:
            del self.versions[: MAX_VERSIONS // 2]
            self.has_forgotten = True

    def on_disk(self, last: int) -> list[Alternative]:
        """Return the possible states of the disk with a log up to `last`, each with the events lost in the crash.

        A write need not be atomic, so the term and vote may be from another version than the log. The state machine
        has its own storage, so the commit index and the members may be the latest ones.
        """
        found = []
        for latest in self.versions[-1].alternatives:
            votes, logs = self._written_parts(latest.lost, last)
            for (term, vote), log in product(votes, logs):
                end, acknowledged = min(votes[term, vote], logs[log])
                commit = min(latest.server.commit_index, log.common_with(latest.server.log))
                server = replace(latest.server, current_term=term, voted_for=vote, log=log, commit_index=commit)
                lost = (*latest.lost, LostEvents(after=end, until=self.number))
                found.append(Alternative(replace(server, acknowledged=acknowledged), None, lost))
        return found

    def _written_parts(
        self, lost: tuple[LostEvents, ...], last: int
    ) -> tuple[dict[tuple[int, str | None], Survived], dict[SpecLog, Survived]]:
        """Return the terms with their votes, and the logs up to `last`, that may be on disk after these crashes."""
        votes = {}
        logs = {}
        ends = [version.number - 1 for version in self.versions[1:]] + [self.number]
        earlier: list[SpecServer] = []
        for version, end in zip(self.versions, ends, strict=True):
            servers = [one.server for one in version.alternatives if one.lost == lost]
            for server in servers:
                survived = Survived(end, server.acknowledged)
                votes[server.current_term, server.voted_for] = survived
                if server.log.last == last:
                    logs[server.log] = survived
                elif earlier and max(server.log.common_with(old.log) for old in earlier) <= last < server.log.last:
                    logs[server.log.cut(last)] = Survived(version.number - 1, earlier[0].acknowledged)  # a torn write
            earlier = servers
        return votes, logs

    def keep_only(self, remaining: list[Alternative]) -> None:
        """Keep only some alternatives, and the earlier versions that can lead to them."""
        self.alternatives = remaining
        if self.phase is StartPhase.RESTARTING:
            return  # the earlier versions are dropped at the end of the restart
        losses = {one.lost for one in remaining}
        versions = []
        for version in self.versions:
            kept = tuple(one for one in version.alternatives if one.lost in losses)
            if kept:
                versions.append(DiskVersion(version.number, kept))
        self.versions = versions

    def mark_durable(self, number: int) -> None:
        """Conclude that the state after an event is durable: another server has received a message that confirms it."""
        while len(self.versions) > 1 and self.versions[1].number <= number:
            del self.versions[0]

    def sequence(self, alternative: Alternative) -> ActionSequence:
        return ActionSequence(self.actions, self.name, alternative.server)

    def matching(self, event: EtcdEvent, *, with_configuration: bool = True) -> list[Alternative]:
        """Return the alternatives that match an event, after handling pending messages.

        Raises StepViolation if there are none, with the reason of the closest one.
        """
        found: list[Alternative] = []
        for alternative in self.alternatives:
            for stage in self.handling_stages(alternative, may_follow=event.name == BECOME_FOLLOWER):
                for one in (stage, *as_pre_candidate(stage, event)):
                    mismatch = event.mismatch(one.server)
                    if mismatch is None or mismatch.name == "configuration":
                        found.append(one)
        if not found:
            raise self._mismatch(event)
        found = without_repetitions(found)
        right = [one for one in found if event.mismatch(one.server) is None] if with_configuration else found
        if not right:
            known = found[0].server.configuration
            raise StepViolation("Apply", f"the configuration should be {known}, but it is {event.members}")
        return right

    def handling_stages(self, alternative: Alternative, *, may_follow: bool = False) -> Iterator[Alternative]:
        """Yield an alternative before, during and after the handling of its pending message.

        A later response handles the message again, which changes nothing. Only an event BecomeFollower may update the
        term or make a candidate follow a leader.
        """
        yield alternative
        if alternative.pending is None:
            return
        sequence = self.sequence(alternative)
        message, append = alternative.pending
        with suppress(StepViolation):
            if may_follow and message.term > sequence.now.current_term:
                sequence.take("UpdateTerm", t=message.term)
                yield alternative._replace(server=sequence.now)
            if message.term != sequence.now.current_term:
                return
            if may_follow and append is not None and sequence.now.candidate:
                sequence.follow_leader(append)
                yield alternative._replace(server=sequence.now)
            if alternative.pending.handle(sequence):
                yield alternative._replace(server=sequence.now)

    def all_stages(self) -> list[Alternative]:
        """Return all alternatives before, during and after the handling of their pending messages."""
        return [stage for one in self.alternatives for stage in self.handling_stages(one)]

    def after(
        self,
        event: EtcdEvent,
        take: Callable[[ActionSequence], None] = lambda sequence: None,
        possible: Iterable[Alternative] | None = None,
    ) -> list[Alternative]:
        """Return the alternatives that match an event after some actions. Raises StepViolation if there are none."""

        def step(alternative: Alternative) -> Alternative:
            sequence = self.sequence(alternative)
            take(sequence)
            return require_match(sequence, event, alternative)

        return apply_to_each(self.alternatives if possible is None else possible, step)

    def _mismatch(self, event: EtcdEvent) -> StepViolation:
        """Return why no alternative matches: the impossible action, or the mismatch."""
        first = self.alternatives[0]
        sequence = self.sequence(self.alternatives[0])
        mismatch = event.mismatch(first.server)
        assert mismatch is not None
        try:
            if first.pending and first.pending.message.term > sequence.now.current_term:
                sequence.take("UpdateTerm", t=first.pending.message.term)
            if first.pending and first.pending.message.term == sequence.now.current_term:
                if first.pending.append is not None:
                    sequence.follow_leader(first.pending.append)
                first.pending.handle(sequence)
        except StepViolation as violation:
            name, known, shown = mismatch
            reason = f"{violation.reason}; the {name} should be {known}, but it is {shown}"
            return StepViolation(violation.action, reason)
        return sequence.mismatch(*(event.mismatch(sequence.now) or mismatch))


def distinct(values: Iterable[T]) -> tuple[T, ...]:
    """Return the distinct values in order. Compares them, because a hash would read whole logs."""
    found: list[T] = []
    for value in values:
        if value not in found:
            found.append(value)
    return tuple(found)


def durable(server: SpecServer) -> DiskContent:
    return DiskContent(server.current_term, server.voted_for, server.log)


def as_pre_candidate(alternative: Alternative, event: EtcdEvent) -> Iterator[Alternative]:
    """Yield a candidate as a pre-candidate: this change has no event of its own."""
    if event.role == PRE_CANDIDATE and alternative.server.candidate:
        yield alternative._replace(server=replace(alternative.server, candidate=False))


def without_repetitions(found: list[Alternative]) -> list[Alternative]:
    """Remove the alternatives that another one includes: one with more acknowledged entries permits more."""
    kept: list[Alternative] = []
    for one in sorted(found, key=lambda one: one.server.acknowledged, reverse=True):
        acknowledged = one.server.acknowledged
        if not any(one == other._replace(server=replace(other.server, acknowledged=acknowledged)) for other in kept):
            kept.append(one)
    return kept


def require_match(sequence: ActionSequence, event: EtcdEvent, alternative: Alternative) -> Alternative:
    """Return the alternative after the actions. Raises StepViolation unless it matches the event."""
    mismatch = event.mismatch(sequence.now)
    if mismatch is not None:
        raise sequence.mismatch(*mismatch)
    return alternative._replace(server=sequence.now)


def apply_to_each(possible: Iterable[T], step: Callable[[T], Alternative]) -> list[Alternative]:
    """Return the results of a step for all alternatives that allow it. Raises the last StepViolation if none does."""
    found: list[Alternative] = []
    violation = StepViolation("no action", "no alternative is left")
    for one in possible:
        try:
            found.append(step(one))
        except StepViolation as error:
            violation = error
    if not found:
        raise violation
    return found
