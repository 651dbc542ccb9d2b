"""Filter out messages that no correct server could send at this point. The core itself rejects malformed messages.

A driver calls `admit_message` before it passes a message to the core. A filter that is too strict could stall a
cluster, so `raftproof prove liveness` interprets that function, and proves that it admits the messages of correct
servers.
"""

from raftimpl.core import types as core
from raftimpl.core.checks import number_faults

MAX_PENDING_READS = 100
"""Pending ReadIndex requests of one server at the leader. A server repeats a request only if the response is late."""

MAX_NUMBER_IN_1970 = 2**50
NANOSECONDS_PER_NUMBER = 1_000

MAX_NUMBER_AHEAD = 1_000
"""A number may exceed this server's own by this much, even if the clock is wrong."""


class ReadIds:
    """The ids of the ReadIndex requests that this server has sent since it started, counting from `first_id`."""

    def __init__(self, first_id: int) -> None:
        self._first_id = first_id  # responses to earlier runs may still arrive, and must confirm nothing
        self._next_id = first_id  # a new read gets this id, so no request that was already sent confirms it

    def has_sent(self, request_id: int) -> bool:
        return self._first_id <= request_id < self._next_id


def admit_message(
    state: core.ServerState, input: core.Receive, clock: int, nanoseconds_since_1970: int, reads: ReadIds
) -> bool:
    """Return whether the core needs a message. Raises MalformedInputError if no correct server can have sent it.

    Messages about reads may be superfluous: a server could fill another one's memory by repeating them.

    Args:
        state: The state of the receiver.
        input: The message and its sender.
        clock: The sender's logical clock.
        nanoseconds_since_1970: The receiver's wall clock.
        reads: The receiver's own ReadIndex requests.
    """
    require_plausible(state, input, clock, nanoseconds_since_1970)
    match input.message:
        case core.ReadIndexRequest():
            return sum(read.origin == input.sender for read in state.pending_reads) < MAX_PENDING_READS
        case core.ReadIndexResponse(request_id=request_id):
            is_known = any(read.request_id == request_id for read in state.confirmed_reads)
            return reads.has_sent(request_id) and not is_known
        case _:
            return True


def require_plausible(state: core.ServerState, input: core.Receive, clock: int, nanoseconds_since_1970: int) -> None:
    """Raise MalformedInputError if no correct server can have sent the message; `clock` is its sender's."""
    message = input.message
    greatest = max_number(state, nanoseconds_since_1970)
    for fault in number_faults(message, greatest):
        raise core.MalformedInputError(f"{type(message).__name__}: {fault}")
    if not 0 <= clock <= greatest:
        raise core.MalformedInputError(f"the logical clock {clock} is not from 0 to {greatest}")
    if isinstance(message, core.AppendEntriesResponse):
        is_counted = state.role is core.Role.LEADER and message.term == state.current_term
        if is_counted and message.read_round > state.read_round:
            raise core.MalformedInputError(
                f"a response to round {message.read_round}; the latest is {state.read_round}"
            )


def max_number(state: core.ServerState, nanoseconds_since_1970: int) -> int:
    """Return the greatest term or index that a correct server can have reached by now.

    Each election uses one term, each entry one index, so the limit grows faster than any cluster needs. A faulty server
    can neither exhaust the 64 bits, nor raise the numbers so far that servers which were offline refuse them. A limit
    relative to this server's term would allow both. Clocks matter only after a server has sent a false number.
    """
    by_now = MAX_NUMBER_IN_1970 + max(0, nanoseconds_since_1970) // NANOSECONDS_PER_NUMBER
    return max(by_now, state.current_term + MAX_NUMBER_AHEAD, state.log.last_index + MAX_NUMBER_AHEAD)
