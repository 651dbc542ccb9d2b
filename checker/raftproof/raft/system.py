"""Raft as a system to explore; its scenario enforces the bounds and records the history."""

from typing import Any

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.engine.symmetry import Permutation
from raftproof.model import FORBID, Deliver, Network, NoticingScenario, Prohibition, Step, System
from raftproof.raft.bounds import Bounds
from raftproof.raft.process import (
    Crash,
    CrashWithin,
    ModelInput,
    Node,
    RaftProcess,
    applied_after,
    command,
    is_delivery,
    permute_disk,
    permute_entry,
    permute_log,
    permute_message,
    permute_node,
)


def raft_system(bounds: Bounds, variant: type[Raft] = Raft, process: type[RaftProcess] = RaftProcess) -> System:
    """Return a cluster of real servers as a system, perhaps with the rules of a mutant."""
    raft = bounds.raft(variant)
    return System(
        processes=[process(raft, bounds)] * bounds.servers + [process(raft, bounds)] * bounds.spares,
        network=bounds.network,
        lossy=bounds.lossy,
        scenario=Observer(bounds),
        permute=permute_raft if bounds.is_symmetric else None,
        summarize=summarize,
        audit=False,  # it costs time, and this model has tests of its own
    )


class ServerSummary(core.Value, frozen=True):
    """The facts that others rely on: a server's term and log, its votes for others, its logs and reads as a leader.

    Merging mode does not tell servers apart by other fields, such as match_index and commit_index.
    """

    term: int
    log: core.Log
    promises: tuple[core.DurableState, ...]  # in the order of terms
    reads: frozenset[tuple[int, int, int]]  # term, heartbeat round and request id


def summarize(before: ServerSummary | None, node: Node) -> ServerSummary:
    server, term = node.server, node.server.current_term
    promises = {promise.current_term: promise for promise in before.promises} if before else {}
    if server.role is core.Role.LEADER:
        promises[term] = core.durable(server)
    elif server.voted_for not in (None, server.id):
        promises[term] = core.DurableState(term, server.voted_for)
    reads = frozenset((term, read.read_round, read.request_id) for read in server.pending_reads)
    return ServerSummary(term, server.log, tuple(promises.values()), reads | before.reads if before else reads)


def permute_raft(value: Any, permutation: Permutation) -> Any:
    """Rename the servers in a node, a history, a summary, a message or an input."""
    if isinstance(value, Node):
        return permute_node(value, permutation)
    if isinstance(value, History):
        return replace(
            value,
            elected=tuple(sorted((term, permutation[leader]) for term, leader in value.elected)),
            committed=tuple(
                replace(each, entry=permute_entry(each.entry, permutation)) if each.entry.configuration else each
                for each in value.committed
            ),
        )
    if isinstance(value, ServerSummary):
        promises = tuple(permute_disk(promise, permutation) for promise in value.promises)
        return ServerSummary(value.term, permute_log(value.log, permutation), promises, value.reads)
    return permute_message(value, permutation)


class Committed(core.Value, frozen=True):
    """An applied entry, and the term of the server that applied it first.

    No client can have an answer before that, so an entry counts as acknowledged from then on.
    """

    entry: core.Entry
    term: int


class Read(core.Value, frozen=True):
    """A linearizable read: committed entries at its start, and entries in its answer."""

    number: int
    committed_before: int
    answered_from: int | None = None


class Counts(core.Value, frozen=True):
    """Numbers of the events that the bounds limit."""

    requests: int = 0
    forwards: int = 0
    read_rounds: int = 0
    heartbeats: int = 0
    crashes: int = 0
    compactions: int = 0
    transfers: int = 0
    quorum_timeouts: int = 0
    changes: int = 0


LIMITED_BY = {name: name for name in Counts.__struct_fields__} | {
    "requests": "entries",
    "forwards": "entries",
    "read_rounds": "reads",
}
"""The bound of each count."""


class History(Counts, frozen=True):
    """The history so far; this is the ghost.

    `elected` has a (term, leader) pair for every election won, in order of terms. `committed` has the entry at each
    index that was ever applied anywhere, as it was first applied.
    """

    elected: tuple[tuple[int, int], ...] = ()
    committed: tuple[Committed, ...] = ()
    reads: tuple[Read, ...] = ()


class Notice(Counts, frozen=True):
    """The relevant facts about a step, independent of the history.

    `command` and `read` identify a client's request. `elected` is the term and the leader of an election won. `applied`
    has (index, entry and term) of each applied entry, `answered` has (request, index that the answer reflects) of each
    read.
    """

    forbidden: bool = False
    command: bytes | None = None
    read: int | None = None
    elected: tuple[int, int] | None = None
    applied: tuple[tuple[int, Committed], ...] = ()
    answered: tuple[tuple[int, int], ...] = ()


NOTHING = Notice()

UNLIMITED = core.LogMessage | core.VoteRequest | core.VoteResponse
"""Messages whose deliveries no bound counts."""


class Observer(NoticingScenario):
    """Forbids steps outside the bounds, and records the history."""

    def __init__(self, bounds: Bounds) -> None:
        self.bounds = bounds
        self.initial = History()
        # On a network that is a set, a repeated forward adds nothing; elsewhere it is another message.
        self._counts_forwards = bounds.network is not Network.DUPLICATING

    def notice(self, pid: int, before: Node, input: ModelInput | Deliver, step: Step) -> Notice | None:
        after: Node = step.state  # type: ignore[assignment]
        was, server = before.server, after.server
        led = was.role is core.Role.LEADER
        is_elected = server.role is core.Role.LEADER and not (led and was.current_term == server.current_term)
        applied, answered = applied_in(before, input, step), answered_in(before, step)
        if is_delivery(input, UNLIMITED) and not (is_elected or applied or answered or self.bounds.cut):
            return None  # most steps
        command = input.command if isinstance(input, core.ClientRequest) else None
        read = input.request_id if isinstance(input, core.ReadRequest) else None
        noticed = Notice(
            forbidden=self._is_forbidden(pid, before, input, is_ignored=server == was and not step.outputs),
            command=command,
            read=read,
            requests=int(led and (command is not None or is_delivery(input, core.ForwardedRequest))),
            forwards=int(self._counts_forwards and command is not None and not led),
            read_rounds=int(led and (read is not None or is_delivery(input, core.ReadIndexRequest))),
            heartbeats=int(isinstance(input, core.HeartbeatTimeout)),
            crashes=int(isinstance(input, Crash | CrashWithin)),
            compactions=int(isinstance(input, core.Compact)),
            transfers=int(isinstance(input, core.TransferLeadership)),
            quorum_timeouts=int(isinstance(input, core.CheckQuorum)),
            changes=int(isinstance(input, core.ClientRequest) and input.change is not None),
            elected=(server.current_term, pid) if is_elected else None,
            applied=applied,
            answered=answered,
        )
        return None if noticed == NOTHING else noticed

    def forbids(self, history: History, pid: int, before: Node, input: Any) -> bool:
        """A step without an effect stands for the missing one: the bounds forbid it least."""
        return self.observe(history, pid, before, input, Step(before)) is FORBID

    def _is_forbidden(self, pid: int, before: Node, input: ModelInput | Deliver, is_ignored: bool) -> bool:
        bounds = self.bounds
        if isinstance(input, Deliver) and ((pid, input.sender) in bounds.cut or (input.sender, pid) in bounds.cut):
            return True
        if isinstance(input, core.ElectionTimeout) or (is_delivery(input, core.TimeoutNow) and not is_ignored):
            term = term_during(before, input)
            return term > bounds.terms or bounds.candidates.get(term, pid) != pid
        return False

    def update(self, history: History, noticed: Notice) -> History | Prohibition:
        """Return the history after a step, FORBID if the step is out of bounds."""
        counts = {name: getattr(history, name) + getattr(noticed, name) for name in LIMITED_BY}
        is_next_write = noticed.command in (None, command(history.requests + 1))
        is_next_read = noticed.read in (None, len(history.reads) + 1)
        is_within = all(counts[name] <= getattr(self.bounds, bound) for name, bound in LIMITED_BY.items())
        if noticed.forbidden or not (is_next_write and is_next_read and is_within):
            return FORBID
        elected, committed, reads = history.elected, history.committed, history.reads
        if noticed.read is not None:
            reads = (*reads, Read(noticed.read, len(committed)))
        if noticed.elected is not None:
            elected = tuple(sorted({*elected, noticed.elected}))
        for index, entry in noticed.applied:
            if index == len(committed) + 1:
                committed = (*committed, entry)
        for number, index in noticed.answered:
            reads = answered(reads, number, index)
        return History(**counts, elected=elected, committed=committed, reads=reads)


def applied_in(before: Node, input: ModelInput | Deliver, step: Step) -> tuple[tuple[int, Committed], ...]:
    outputs = [output for output in step.outputs if isinstance(output, core.Apply)]
    if not outputs:
        return ()
    after: Node = step.state  # type: ignore[assignment]
    term = after.server.current_term if before.crash_after is None else term_during(before, input)
    return tuple((output.index, Committed(output.entry, term)) for output in outputs)


def term_during(before: Node, input: ModelInput | Deliver) -> int:
    """Return the server's term while it handles an input, even if a crash erases it."""
    term = before.server.current_term
    if isinstance(input, Deliver):
        message: core.Message = input.message  # type: ignore[assignment]
        term = max(term, message.term)
    return term + (isinstance(input, core.ElectionTimeout) or is_delivery(input, core.TimeoutNow))


def answered_in(before: Node, step: Step) -> tuple[tuple[int, int], ...]:
    """Return the reads that the step answers, each with the number of entries that are applied at that moment."""
    return tuple(
        (output.request_id, len(applied_after(before.applied, step.outputs[:position])))
        for position, output in enumerate(step.outputs)
        if isinstance(output, core.ReadReady)
    )


def answered(reads: tuple[Read, ...], number: int, commit_index: int) -> tuple[Read, ...]:
    """Return the reads with one answered; a client ignores further answers."""
    return tuple(
        replace(read, answered_from=commit_index) if read.number == number and read.answered_from is None else read
        for read in reads
    )
