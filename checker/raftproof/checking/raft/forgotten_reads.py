"""The reads that a leader has accepted, but has neither answered nor listed among its waiting reads.

A leader's state shows no trace of a read that its rules have dropped, so the model remembers the read in the leader's
node. Liveness Under Synchrony then requires an answer for as long as the server stays in office. Raft lists every
waiting read, so this record stays empty for Raft and adds no states.
"""

from collections.abc import Iterator
from typing import NamedTuple

from raftimpl.core import types as core
from raftimpl.core.checks import leads


class OpenRead(NamedTuple):
    """A read without an answer, and the server whose client has asked for it."""

    origin: int
    request_id: int


OpenReads = frozenset[OpenRead]

NO_READS: OpenReads = frozenset()


def unlisted_reads_after(unlisted: OpenReads, before: core.ServerState, input: object, step: core.Step) -> OpenReads:
    """Return the reads that a leader still owes after a step, except those that its state lists."""
    after = step.state
    if not (leads(before) and leads(after) and before.current_term == after.current_term):
        return NO_READS  # the driver repeats a read after a change of leader
    owed = {*unlisted, *listed_reads(before), *accepted_reads(before, input, step)}
    if not owed:
        return NO_READS
    return frozenset(read for read in owed - {*listed_reads(after)} if not may_answer(before, input, step, read))


def listed_reads(leader: core.ServerState) -> Iterator[OpenRead]:
    """Yield the reads that wait for a round of heartbeats, or for an entry that is in the leader's log."""
    yield from (OpenRead(read.origin, read.request_id) for read in leader.pending_reads)
    for read in leader.confirmed_reads:
        if read.read_index <= leader.log.last_index:
            yield OpenRead(leader.id, read.request_id)


def accepted_reads(leader: core.ServerState, input: object, step: core.Step) -> Iterator[OpenRead]:
    """Yield the read that a step accepts. Ignoring a forwarded read is like losing the message, which may happen."""
    match input:
        case core.ReadRequest(request_id):
            yield OpenRead(leader.id, request_id)
        case core.Receive(sender, core.ReadIndexRequest(request_id=request_id)) if step != core.Step(leader):
            yield OpenRead(sender, request_id)


def may_answer(leader: core.ServerState, input: object, step: core.Step, read: OpenRead) -> bool:
    """Return whether a step answers or refuses a read, or may do so in a way that only the design understands.

    A design may answer another server with a message or a field of its own, or with an entry that no client has sent.
    """
    is_write = isinstance(getattr(input, "message", input), core.ClientRequest | core.ForwardedRequest)
    if core.RefuseNoLeader() in step.outputs and not is_write:
        return True
    if read.origin == leader.id:
        return core.ReadReady(read.request_id) in step.outputs
    if step.state.log.last_index > leader.log.last_index and not is_write:
        return True
    return any(
        type(output.message).__module__ != core.__name__
        or (isinstance(output.message, core.ReadIndexResponse) and output.message.request_id == read.request_id)
        for output in step.outputs
        if isinstance(output, core.Send) and output.to == read.origin
    )
