"""Checks that a read without a lease is answered only after a quorum has confirmed the leader (thesis 6.4).

Libraries confirm a read with heartbeats, log entries or custom messages, so the check follows causality instead of any
one protocol. A server can confirm a read only if it is on a round trip: a chain of messages leads from the start of the
read to that server, and another chain leads back to the answer. The acknowledgement of a heartbeat that was sent before
the read therefore never counts, however late it arrives.

The server must also have been in no later term than the leader, or have had no entry that the answer lacks, and a
refusal from a later term does not count. The confirming servers must be a quorum of some configuration that the leader
or the reader may have used during the read. As for commits, half of the voters are no quorum.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from raftproof.judging.monitors.cluster_state import ClusterState
from raftproof.judging.monitors.voters import configurations_from
from raftproof.oracle import trace_format as msg
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.guards import UNCONFIRMED_READ
from raftproof.oracle.server_state import SpecServer

MessageIds = tuple[str | int | None, ...]

RESPONSES = (msg.AppendEntriesResponse, msg.HeartbeatResponse)


class CausalPoint(NamedTuple):
    """A node in the happens-before graph: one server's state at one moment, and the messages received or sent then.

    To count a quorum, the server may be using the configuration at log index `settled`, or any later one.
    """

    server: str
    state: SpecServer
    settled: int
    received: MessageIds
    sent: MessageIds


class ReadConfirmations:
    """Checks that a quorum confirmed the leader between the start of each read and its first answer.

    Only the reads that are reported with `note_read` are checked, because a library with leases needs no quorum. The
    caller must then also report every delivery, and messages must have unique ids.
    """

    def __init__(self, cluster: ClusterState) -> None:
        self._cluster = cluster
        self._points: list[CausalPoint] = []
        self._open_reads: dict[tuple[str, str], int] = {}
        """For each server and read name, the position in `_points` at which the read began."""

    def note_read(self, server: str, read: str) -> None:
        self._open_reads.setdefault((server, read), len(self._points))
        self._add_point(server, self._cluster.servers[server])

    def note_delivery(self, message: msg.Message) -> None:
        if self._open_reads:
            state = self._cluster.servers[message.to]
            is_deposing = type(message) in RESPONSES and message.term > state.current_term
            self._add_point(message.to, state, received=() if is_deposing else (message.id,))

    def check(self, before: SpecServer, step: msg.TraceStep, after: SpecServer) -> None:
        if self._open_reads:
            self._add_point(step.server, after, sent=tuple(sent.id for sent in step.sends))
            for answer in step.answers:
                self._check_answer(step.server, answer)

    def _add_point(self, server: str, state: SpecServer, received: MessageIds = (), sent: MessageIds = ()) -> None:
        settled = state.commit_index if self._cluster.when_appended else state.applied
        self._points.append(CausalPoint(server, state, settled, received, sent))

    def _check_answer(self, server: str, answer: msg.ReadAnswer) -> None:
        start = self._open_reads.pop((server, answer.read), None)
        if start is None:
            return
        on_round_trips = find_round_trips(server, self._points[start:])
        confirming = find_confirming(on_round_trips, answer.applied)
        # The members may change during a read, and no step shows when the library has counted.
        counting = [point for point in on_round_trips if point.state.leader or point.server == server]
        is_confirmed = partial(self._cluster.contract.quorums.commits, confirming)
        if any(map(is_confirmed, possible_configurations(counting))):
            return
        leader = next((point for point in counting if point.state.leader), counting[0])
        reason = (
            f"read {answer.read} is answered, but since it began, a leader has been confirmed at most by "
            f"{msg.in_braces(confirming)}, which is no quorum of {leader.state.configuration}"
        )
        self._cluster.deviations.note(StepViolation("ConfirmRead", reason, UNCONFIRMED_READ))
        self._cluster.divergences.trace_to_members(UNCONFIRMED_READ, leader.server, is_confirmed)


def find_round_trips(reader: str, points: Sequence[CausalPoint]) -> list[CausalPoint]:
    """Return the points that happen after a read's start and before its answer, in Lamport's sense, latest first.

    Only at these points can a server have confirmed the leader for this read.
    """
    after_read = list(follow_messages(reader, points, is_forward=True))
    return list(follow_messages(reader, reversed(after_read), is_forward=False))


def follow_messages(origin: str, points: Iterable[CausalPoint], is_forward: bool) -> Iterator[CausalPoint]:
    """Yield the points that the server `origin` has influenced through chains of messages.

    If `is_forward` is false, `points` must be in reverse order, and the result is the points that influenced `origin`.
    """
    servers = {origin}
    messages: set[str | int | None] = set()
    for point in points:
        entering, leaving = (point.received, point.sent) if is_forward else (point.sent, point.received)
        if point.server in servers or not messages.isdisjoint(entering):
            servers.add(point.server)
            messages.update(leaving)
            yield point


def find_confirming(on_round_trips: Sequence[CausalPoint], applied: int) -> frozenset[str]:
    """Return the servers that count towards the quorum for a read that was answered at index `applied`.

    `on_round_trips` holds the states of the servers that were consulted during the read. A server counts if it cannot
    have helped a newer leader to commit more entries: either its term was at most the leader's, or its log had no entry
    after `applied`.
    """
    reader = on_round_trips[0].state
    answered_term = reader.log.term_at(min(applied, reader.commit_index))
    term = max([answered_term, *(point.state.current_term for point in on_round_trips if point.state.leader)])
    return frozenset(
        point.server for point in on_round_trips if point.state.current_term <= term or point.state.log.last <= applied
    )


def possible_configurations(points: Iterable[CausalPoint]) -> Iterator[msg.TraceConfiguration]:
    for point in points:
        yield from configurations_from(point.state, point.settled)
