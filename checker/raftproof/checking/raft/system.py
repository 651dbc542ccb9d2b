"""Raft as a system to explore; its constraint enforces the bounds and records the history."""

from typing import Any

from msgspec.structs import replace

from raftimpl.additions import is_own_message
from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftimpl.design import term_of
from raftimpl.timed_design import TimedState, TimerExpired
from raftproof.checking.engine.permutations import Permutation
from raftproof.checking.raft.bounds import MAX_COUNT, Bounds
from raftproof.checking.raft.clocks import Clocks, ExactClocks, TimerChanges, Timing, permute_timing
from raftproof.checking.raft.kept_fields import KeptFields, durable_own_fields, permute_kept_fields
from raftproof.checking.raft.membership import members_in
from raftproof.checking.raft.own_timers import drift_of, timer_changes
from raftproof.checking.raft.process import (
    Crash,
    CrashWithin,
    ExtraRequest,
    ModelInput,
    ModelNode,
    RaftProcess,
    campaign_term,
    is_delivery,
)
from raftproof.checking.raft.state_machine import applied_after, command, whole
from raftproof.checking.raft.symmetry import (
    permute_disk,
    permute_entry,
    permute_log,
    permute_message,
    permute_node,
    permute_outputs,
)
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import UsageError
from raftproof.model import FORBID, Deliver, LabelledConstraint, Network, Prohibition, Step, System


@checks_arguments
def raft_system(
    bounds: Bounds, rules: type[Raft] | Description = Raft, process: type[RaftProcess] = RaftProcess
) -> System:
    """Return a system for `check` or `simulate`, in which each server runs the real Raft implementation.

    Args:
        bounds: The cluster size, the kind of network, and the limits on terms, writes, crashes and other events.
        rules: The class that implements Raft's rules: `Raft` itself, a mutant's `variant`, or your own subclass.
        process: The class that wraps each server in the model. It passes inputs to the server, and carries out the
            server's outputs, such as disk writes and messages.

    Returns:
        The system. Each of its states consists of one `ModelNode` per server, the network and the `HistoryVariables`.

    Raises:
        UsageError: The constructor of `rules` refuses the bounds, or a bound is "any".

    Examples:
        >>> from raftproof import check
        >>> from raftproof.checking.raft import raft_properties
        >>> bounds = Bounds(servers=2, terms=1, writes=0)
        >>> check(raft_system(bounds), raft_properties(bounds), mode="reference").verdict
        'holds'
    """
    for name in bounds.unlimited:
        raise UsageError(f"invalid {name} 'any': expected a number, because only check_raft can cover any number")
    raft = bounds.raft(rules)
    voter = process(raft, bounds, bounds.cut)
    spare = process(raft, bounds, bounds.cut)  # another object, so that symmetry never swaps the two
    return System(
        processes=[voter] * bounds.servers + [spare] * bounds.spares,
        network=bounds.network,
        lossy=bounds.lossy,
        constraint=BoundsConstraint(bounds),
        permute=permute_raft if bounds.is_symmetric else None,
        permute_outputs=permute_outputs,
        abstraction_key=abstraction_key,
        audit=False,  # the audit takes time, and this model has its own tests
    )


class AbstractionKey(core.Value, frozen=True):
    """The facts about a server that others rely on: its term, log and votes, and its logs and reads as a leader.

    Abstraction mode merges server states that differ only in other fields, such as match_index and commit_index.
    """

    term: int
    log: core.Log
    past_terms: tuple[core.DurableState, ...]
    """What the server has done in each term: its log if it was the leader, or its vote if it voted for another."""
    reads: frozenset[tuple[int, int, int]]
    """The term, heartbeat round and request id of each read that the server has started as a leader.

    A design with timers may also start a round for a lease, which is listed with the request id 0.
    """
    own: KeptFields | None
    """The durable fields that a variant adds."""


def abstraction_key(before: AbstractionKey | None, node: ModelNode) -> AbstractionKey:
    """Return a server's abstraction key after a step. `before` is its previous key, or None at the start."""
    server = node.server
    term = node.server.current_term
    past_terms = {past.current_term: past for past in before.past_terms} if before else {}
    if server.role is core.Role.LEADER:
        past_terms[term] = core.durable(server)
    elif server.voted_for not in (None, server.id):
        past_terms[term] = core.DurableState(term, server.voted_for)
    reads = frozenset((term, read.read_round, read.request_id) for read in server.pending_reads)
    if isinstance(server, TimedState):  # a lease relies on who has started a round, and on who has not campaigned
        reads |= {(term, server.read_round, 0)} if server.read_round else set()
        if server.voted_for == server.id:
            past_terms.setdefault(term, core.DurableState(term, server.id))
    if before:
        reads |= before.reads
    return AbstractionKey(term, server.log, tuple(past_terms.values()), reads, durable_own_fields(node))


def permute_raft(value: Any, permutation: Permutation) -> Any:
    """Rename the servers in a node, a history, an abstraction key, a message or an input."""
    if isinstance(value, ModelNode):
        return permute_node(value, permutation)
    if isinstance(value, HistoryVariables):
        return replace(
            value,
            elected=tuple(sorted((term, permutation[leader]) for term, leader in value.elected)),
            committed=tuple(
                replace(record, entry=permute_entry(record.entry, permutation))
                if record.entry.configuration
                else record
                for record in value.committed
            ),
            timing=value.timing and permute_timing(value.timing, permutation),
        )
    if isinstance(value, AbstractionKey):
        past_terms = tuple(permute_disk(past, permutation) for past in value.past_terms)
        own = permute_kept_fields(value.own, permutation)
        return AbstractionKey(value.term, permute_log(value.log, permutation), past_terms, value.reads, own)
    if isinstance(value, KeptFields):
        return permute_kept_fields(value, permutation)
    if isinstance(value, ExtraRequest):  # it may name the first unused id, which keeps its name
        return ExtraRequest(permute_message(value.request, (*permutation, len(permutation))))
    return permute_message(value, permutation)


class Committed(core.Value, frozen=True):
    """An applied entry, and the term of the server that applied it first.

    No client can get an answer before the entry is first applied, so the entry counts as acknowledged from then on.
    """

    entry: core.Entry
    term: int


class ModelRead(core.Value, frozen=True):
    """A linearizable read, with the number of entries committed when it started, and the number its answer reflects."""

    number: int
    committed_before: int
    answered_from: int | None = None


class Counts(core.Value, frozen=True):
    """The number of times that each bounded event has occurred."""

    writes: int = 0
    forwards: int = 0
    read_rounds: int = 0
    heartbeats: int = 0
    crashes: int = 0
    compactions: int = 0
    transfers: int = 0
    quorum_timeouts: int = 0
    changes: int = 0


LIMITED_BY = {name: name for name in Counts.__struct_fields__} | {
    "writes": "writes",
    "forwards": "writes",
    "read_rounds": "reads",
}
"""Maps each field of `Counts` to the field of `Bounds` that limits it."""


Election = tuple[int, int]
"""The term and the winner of an election. It is a plain pair because saved counterexamples store it in that form."""


class HistoryVariables(Counts, frozen=True):
    """The history so far: facts that the properties need, but no server keeps. This is the system's ghost."""

    elected: tuple[Election, ...] = ()
    """Every election won so far, as (term, winner), in order of terms."""
    committed: tuple[Committed, ...] = ()
    """The entry at each index that was ever applied anywhere, as it was first applied."""
    reads: tuple[ModelRead, ...] = ()
    timing: Timing = ()
    """What is known about the ages of a design's running timers."""


class AppliedAt(core.Value, frozen=True):
    """An entry that a step applies, and its index."""

    index: int
    committed: Committed


class ModelReadAnswer(core.Value, frozen=True):
    """The answer to a read, and the number of applied entries that it reflects."""

    request_id: int
    applied: int


class ActionLabel(Counts, frozen=True):
    """The facts about a step that the constraint needs. They are independent of the history, so they can be cached."""

    forbidden: bool = False
    """Whether the bounds forbid the step regardless of the history."""
    command: bytes | None = None
    """The command, if the input is a client's write."""
    read: int | None = None
    """The request id, if the input is a client's read."""
    elected: Election | None = None
    applied: tuple[AppliedAt, ...] = ()
    answered: tuple[ModelReadAnswer, ...] = ()
    timers: TimerChanges | None = None


NOTHING = ActionLabel()

UNLIMITED = core.LogMessage | core.VoteRequest | core.VoteResponse
"""The types of message whose deliveries do not count towards any bound."""


class BoundsConstraint(LabelledConstraint):
    """Forbids steps outside the bounds, and records the history. By default, it measures a design's timers exactly."""

    def __init__(self, bounds: Bounds, clocks: Clocks | None = None) -> None:
        self.bounds = bounds
        self._clocks = clocks or ExactClocks(drift_of(bounds))
        self.initial = HistoryVariables()
        self._commands = frozenset(map(command, range(1, min(bounds.writes, MAX_COUNT) + 1)))

    def label(self, pid: int, before: ModelNode, input: ModelInput | Deliver, step: Step) -> ActionLabel | None:
        """Return the facts about a step that matter to the bounds or the history, or None if there are none."""
        after: ModelNode = step.state  # type: ignore[assignment]
        was = before.server
        server = after.server
        led = was.role is core.Role.LEADER
        is_elected = server.role is core.Role.LEADER and not (led and was.current_term == server.current_term)
        applied = applied_in(before, input, step)
        answered = answered_in(before, step)
        is_forbidden = self._is_forbidden(pid, before, input, step)
        timers = None
        if type(was) is not core.ServerState or type(server) is not core.ServerState:  # only a subclass has timers
            is_restart = isinstance(input, Crash) or before.crash_after is not None
            timers = timer_changes(was, input, server, step.outputs, is_restart)
        if is_delivery(input, UNLIMITED) and not (is_elected or applied or answered or is_forbidden or timers):
            return None  # most steps
        command = input.command if isinstance(input, core.ClientRequest) else None
        read = input.request_id if isinstance(input, core.ReadRequest) else None
        # A duplicating network is a set, so merely forwarding a write again adds nothing to the state.
        is_repeatable = self.bounds.network is Network.DUPLICATING and server == was
        label = ActionLabel(
            forbidden=is_forbidden,
            command=command,
            read=read,
            writes=int(led and (command is not None or self._relays_write(was, input, server))),
            forwards=int(command is not None and not (led or is_repeatable)),
            read_rounds=int(led and (read is not None or self._relays_read(was, input, server))),
            heartbeats=int(isinstance(input, core.HeartbeatTimeout) and not self._ends_joint(was, step)),
            crashes=int(isinstance(input, Crash | CrashWithin)),
            compactions=int(isinstance(input, core.Compact)),
            transfers=int(isinstance(input, core.TransferLeadership)),
            quorum_timeouts=int(isinstance(input, core.CheckQuorum)),
            changes=int(isinstance(input, core.ClientRequest) and input.change is not None),
            elected=(server.current_term, pid) if is_elected else None,
            applied=applied,
            answered=answered,
            timers=timers,
        )
        return None if label == NOTHING else label

    def _relays_write(self, leader: core.ServerState, input: ModelInput | Deliver, after: core.ServerState) -> bool:
        """Return whether a message brings a client's write to a leader. A design may use its own message for that."""
        if not is_own_delivery(input):
            return is_delivery(input, core.ForwardedRequest)
        return any(entry.command in self._commands for entry in whole(after.log)[leader.log.last_index :])

    def _relays_read(self, leader: core.ServerState, input: ModelInput | Deliver, after: core.ServerState) -> bool:
        """Return whether a message brings a client's read to a leader. A design may use its own message for that."""
        if not is_own_delivery(input):
            return is_delivery(input, core.ReadIndexRequest)
        return any(
            1 <= read.request_id <= self.bounds.reads for read in after.pending_reads[len(leader.pending_reads) :]
        )

    def _ends_joint(self, before: core.ServerState, step: Step) -> bool:
        """Return whether a heartbeat timeout has ended joint consensus, which it does by appending an entry.

        Such a timeout is part of a membership change, so it does not count as a heartbeat. The result is also True if a
        leader's step has no effect at all. `forbids` substitutes such an empty step for a step that raised an
        exception, and the real step might have ended joint consensus.
        """
        after: core.ServerState = step.state.server  # type: ignore[attr-defined]
        is_missing = after is before and before.role is core.Role.LEADER and not (step.sends or step.outputs)
        return self.bounds.joint and (is_missing or after.log.last_index > before.log.last_index)

    def forbids(self, history: HistoryVariables, pid: int, before: ModelNode, input: Any) -> bool:
        """Return whether the bounds forbid an input for which the server raised an exception.

        There is no step to judge, so a step without any effect takes its place. The bounds are most lenient with such a
        step, so they do not hide an exception that could occur within them.
        """
        return self.observe(history, pid, before, input, Step(before)) is FORBID

    def _is_forbidden(self, pid: int, before: ModelNode, input: ModelInput | Deliver, step: Step) -> bool:
        """Return whether a step crosses a cut link, or starts a campaign that `terms` or `candidates` excludes."""
        bounds = self.bounds
        if isinstance(input, Deliver) and ((pid, input.sender) in bounds.cut or (input.sender, pid) in bounds.cut):
            return True
        if not self._may_cause_campaign(before.server, input):
            return False
        after: ModelNode = step.state  # type: ignore[assignment]
        term = campaign_term(before.server, heard_term(before, input), after.server, step.outputs)
        return term is not None and (term > bounds.terms or bounds.candidates.get(term, pid) != pid)

    def _may_cause_campaign(self, server: core.ServerState, input: ModelInput | Deliver) -> bool:
        """Return whether an input is one of the causes of a campaign that the bounds limit.

        These are an election timeout, a TimeoutNow, a vote request that makes a learner campaign, and a variant's own
        message or timer. Other campaigns of faulty rules stay unlimited, so that the properties see them.
        """
        if self.bounds.learners and is_delivery(input, core.VoteRequest):
            return server.id in members_in(whole(server.log), self.bounds).learners
        is_timeout = isinstance(input, core.ElectionTimeout | TimerExpired)
        return is_timeout or is_delivery(input, core.TimeoutNow) or is_own_delivery(input)

    def update(self, history: HistoryVariables, label: ActionLabel) -> HistoryVariables | Prohibition:
        """Return the history after a step, or FORBID if the step exceeds the bounds."""
        counts = {name: getattr(history, name) + getattr(label, name) for name in LIMITED_BY}
        # Clients send their writes in the order of their numbers: any other order would only rename them.
        is_next_write = label.command in (None, command(history.writes + 1))
        is_next_read = label.read in (None, len(history.reads) + 1)
        is_within = all(counts[name] <= getattr(self.bounds, bound) for name, bound in LIMITED_BY.items())
        if label.forbidden or not (is_next_write and is_next_read and is_within):
            return FORBID
        timing = self._clocks.after(history.timing, label.timers) if label.timers else history.timing
        if timing is None:
            return FORBID
        elected = history.elected
        committed = history.committed
        reads = history.reads
        if label.read is not None:
            reads = (*reads, ModelRead(label.read, len(committed)))
        if label.elected is not None:
            elected = tuple(sorted({*elected, label.elected}))
        for applied in label.applied:
            if applied.index == len(committed) + 1:
                committed = (*committed, applied.committed)
        for answer in label.answered:
            reads = with_answer(reads, answer)
        return HistoryVariables(**counts, elected=elected, committed=committed, reads=reads, timing=timing)


def is_own_delivery(input: ModelInput | Deliver) -> bool:
    return isinstance(input, Deliver) and is_own_message(input.message)


def applied_in(before: ModelNode, input: ModelInput | Deliver, step: Step) -> tuple[AppliedAt, ...]:
    outputs = [output for output in step.outputs if isinstance(output, core.Apply)]
    if not outputs:
        return ()
    after: ModelNode = step.state  # type: ignore[assignment]
    term = after.server.current_term if before.crash_after is None else term_during(before, input)
    return tuple(AppliedAt(output.index, Committed(output.entry, term)) for output in outputs)


def heard_term(before: ModelNode, input: ModelInput | Deliver) -> int:
    """Return the server's term, or the term of the message that it receives if that is newer."""
    term = before.server.current_term
    return max(term, term_of(input.message)) if isinstance(input, Deliver) else term


def term_during(before: ModelNode, input: ModelInput | Deliver) -> int:
    """Return the server's term while it applies entries in a step, even if a crash erases that term."""
    term = heard_term(before, input)
    starts_election = isinstance(input, core.ElectionTimeout) or is_delivery(input, core.TimeoutNow)
    return term + 1 if starts_election else term


def answered_in(before: ModelNode, step: Step) -> tuple[ModelReadAnswer, ...]:
    """Return the reads that the step answers, each with the number of entries that are applied at that moment."""
    return tuple(
        ModelReadAnswer(output.request_id, len(applied_after(before.applied, step.outputs[:position])))
        for position, output in enumerate(step.outputs)
        if isinstance(output, core.ReadReady)
    )


def with_answer(reads: tuple[ModelRead, ...], answer: ModelReadAnswer) -> tuple[ModelRead, ...]:
    """Return the reads with `answer` recorded. Only the first answer to a read counts, as it would for a client."""
    return tuple(
        replace(read, answered_from=answer.applied)
        if read.number == answer.request_id and read.answered_from is None
        else read
        for read in reads
    )
