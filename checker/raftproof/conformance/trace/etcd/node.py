"""A server in a trace of etcd's raft, with all states that it may be in.

A trace does not show when a received message is handled; only later events do. So a server may be in one of several
states, the alternatives, and every event excludes those that do not match it.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple, TypeVar

import msgspec
from msgspec.structs import replace

from raftproof.conformance.trace.etcd.events import BECOME_FOLLOWER, PRE_CANDIDATE, EtcdEvent, EtcdMessage, SingleChange
from raftproof.conformance.trace.network import InconclusiveError
from raftproof.refinement.actions import Actions, ActionSequence, Append, Refused
from raftproof.refinement.log import Log
from raftproof.refinement.server import Server

T = TypeVar("T")

MAX_ALTERNATIVES = 64
MAX_VERSIONS = 10_000


class PendingMessage(NamedTuple):
    """A received message that may still be handled, and its entries if it has any."""

    message: EtcdMessage
    append: Append | None

    def handle(self, sequence: ActionSequence) -> bool:
        """Handle a message of the current term; return whether it can change anything. Raises Refused."""
        if self.message.type == "MsgVote":
            self.vote(sequence)
        elif self.append is None or sequence.now.leader:
            return False
        else:
            sequence.handle(self.contents(sequence.now.log))
        return True

    def vote(self, sequence: ActionSequence) -> None:
        sequence.vote(self.message.source, self.message.term, self.message.index, self.message.log_term)

    def contents(self, log: Log) -> Append:
        """Return the entries; for a snapshot, only those that the log does not have."""
        assert self.append is not None
        return self.append.without_known_entries(log) if self.message.type == "MsgSnap" else self.append


class Alternative(NamedTuple):
    """A possible state of a server. `lost` has the ranges of versions that crashes have removed: after, up to."""

    server: Server
    pending: PendingMessage | None = None
    lost: tuple[tuple[int, int], ...] = ()

    def has_lost(self, number: int) -> bool:
        """Return whether a crash has removed a version of the state."""
        return any(after < number <= until for after, until in self.lost)


class EtcdServer(msgspec.Struct):
    """A server.

    `versions` are the possible states of its disk: each entry has the number of an event and the alternatives from then
    on. The first entry is known to be durable. `proposed` and `changes` will be appended next. `restored` has the
    voters after a restart, once an event has shown them. `is_pre_candidate` is true for a pre-candidate. `last_certain`
    is the latest certain state; the properties of Raft were checked for it.
    """

    name: str
    actions: Actions
    alternatives: list[Alternative] = msgspec.field(default_factory=lambda: [Alternative(Server())])
    phase: str = "new"
    number: int = 0
    versions: list[tuple[int, tuple[Alternative, ...]]] = msgspec.field(
        default_factory=lambda: [(0, (Alternative(Server()),))]
    )
    has_forgotten: bool = False
    proposed: int = 0
    changes: tuple[tuple[SingleChange, ...], ...] = ()
    restarts: int = 0
    bootstrapped: tuple[str, ...] = ()
    last_certain: Server = Server()
    is_pre_candidate: bool = False
    restored: frozenset[str] | None = None

    def record(self, alternatives: list[Alternative]) -> None:
        if len(alternatives) > MAX_ALTERNATIVES:
            raise InconclusiveError(f"server {self.name} may be in more than {MAX_ALTERNATIVES} states")
        self.alternatives = alternatives
        self.number += 1
        if self.phase == "bootstrap":
            return  # only the complete set of first members is ever written to disk
        number, latest = self.versions[-1]
        if len(alternatives) == len(latest) == 1 and alternatives[0].server is latest[0].server:
            return
        possible = distinct(alternative._replace(pending=None) for alternative in alternatives)
        if all(any(durable(one.server) == durable(other.server) for other in latest) for one in possible):
            self.versions[-1] = (number, possible)
        else:
            self.versions.append((self.number, possible))
        if len(self.versions) > MAX_VERSIONS:
            del self.versions[: MAX_VERSIONS // 2]
            self.has_forgotten = True

    def on_disk(self, last: int) -> list[Alternative]:
        """Return the possible states of the disk with a log up to `last`, with the versions lost in the crash."""
        untils = [number - 1 for number, _ in self.versions[1:]] + [self.number]
        return [
            one._replace(lost=(*one.lost, (until, self.number)))
            for until, (_, possible) in zip(untils, self.versions, strict=True)
            for one in possible
            if one.server.log.last == last
        ]

    def keep_only(self, remaining: list[Alternative]) -> None:
        """Keep only some alternatives, and the earlier versions that can lead to them."""
        self.alternatives = remaining
        if self.phase == "restarting":
            return  # the earlier versions are dropped at the end of the restart
        losses = {one.lost for one in remaining}
        kept = [(number, tuple(one for one in possible if one.lost in losses)) for number, possible in self.versions]
        self.versions = [version for version in kept if version[1]]

    def mark_durable(self, number: int) -> None:
        """Conclude that a version is durable, because another server has received a message that confirms it."""
        while len(self.versions) > 1 and self.versions[1][0] <= number:
            del self.versions[0]

    def sequence(self, alternative: Alternative) -> ActionSequence:
        return ActionSequence(self.actions, self.name, alternative.server)

    def matching(self, event: EtcdEvent, *, with_configuration: bool = True) -> list[Alternative]:
        """Return the alternatives that match an event, after handling pending messages.

        Raises Refused if there are none, with the reason of the closest one.
        """
        found: list[Alternative] = []
        for alternative in self.alternatives:
            for stage in self.handling_stages(alternative, may_follow=event.name == BECOME_FOLLOWER):
                for one in (stage, *as_pre_candidate(stage, event)):
                    difference = event.difference(one.server)
                    if difference is None or difference[0] == "configuration":
                        found.append(one)
        if not found:
            raise self._mismatch(event)
        found = without_repetitions(found)
        right = [one for one in found if event.difference(one.server) is None] if with_configuration else found
        if not right:
            known = found[0].server.configuration
            raise Refused("Apply", f"the configuration is {known}, but {event.members} is reported")
        return right

    def handling_stages(self, alternative: Alternative, *, may_follow: bool = False) -> Iterator[Alternative]:
        """Yield an alternative before, during and after the handling of its pending message.

        A later response handles the message again, which changes nothing. Only an event BecomeFollower may update the
        term or make a candidate follow a leader.
        """
        yield alternative
        if alternative.pending is None:
            return
        sequence, (message, append) = self.sequence(alternative), alternative.pending
        with suppress(Refused):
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
        """Return the alternatives that match an event after some actions. Raises Refused if there are none."""

        def step(alternative: Alternative) -> Alternative:
            sequence = self.sequence(alternative)
            take(sequence)
            return require_match(sequence, event, alternative)

        return apply_to_each(self.alternatives if possible is None else possible, step)

    def _mismatch(self, event: EtcdEvent) -> Refused:
        """Return why no alternative matches: the impossible action, or the difference."""
        first, sequence = self.alternatives[0], self.sequence(self.alternatives[0])
        difference = event.difference(first.server)
        assert difference is not None
        try:
            if first.pending and first.pending.message.term > sequence.now.current_term:
                sequence.take("UpdateTerm", t=first.pending.message.term)
            if first.pending and first.pending.message.term == sequence.now.current_term:
                if first.pending.append is not None:
                    sequence.follow_leader(first.pending.append)
                first.pending.handle(sequence)
        except Refused as refusal:
            name, known, shown = difference
            reason = f"{refusal.reason}; the {name} is {known}, but {shown} is reported"
            return Refused(refusal.action, reason)
        return sequence.mismatch(*(event.difference(sequence.now) or difference))


def distinct(values: Iterable[T]) -> tuple[T, ...]:
    """Return the distinct values in order. Compares them, because a hash would read whole logs."""
    found: list[T] = []
    for value in values:
        if value not in found:
            found.append(value)
    return tuple(found)


def durable(server: Server) -> tuple[Any, ...]:
    """Return the state that must be durable before the server confirms it. The commit index need not be."""
    return server.current_term, server.voted_for, server.log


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
    """Return the alternative after the actions. Raises Refused unless it matches the event."""
    difference = event.difference(sequence.now)
    if difference is not None:
        raise sequence.mismatch(*difference)
    return alternative._replace(server=sequence.now)


def apply_to_each(possible: Iterable[T], step: Callable[[T], Alternative]) -> list[Alternative]:
    """Return the results of a step for all alternatives that allow it. Raises the last Refused if none does."""
    found: list[Alternative] = []
    refusal = Refused("no action", "no alternative is left")
    for one in possible:
        try:
            found.append(step(one))
        except Refused as error:
            refusal = error
    if not found:
        raise refusal
    return found
