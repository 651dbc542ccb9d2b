"""The refinement check for reads. It needs the core's internal state, which a trace does not show.

For other implementations, only the answers are checked: see `raftproof.judging.monitors.linearizable_reads`.

The core numbers its rounds of heartbeats, but the specification does not. The refinement mapping says that a server has
sent the specification's `read_ack` for a pending read if it has answered that read's round or a later one. This mapping
is correct if each read starts a new round, a follower echoes only the round that it has received, and a leader counts
only answers from its own term. These three conditions are checked here, too.
"""

from collections.abc import Iterator
from functools import cache
from typing import Any

from raftimpl.core import types as core
from raftimpl.description.quorums import FlexibleQuorums
from raftproof.oracle.actions import (
    ACTIONS,
    WITHOUT_GHOSTS,
    GuardViolation,
    OnDeviation,
    StepViolation,
    raise_violation,
)
from raftspec.logic.evaluator import FormulaEvaluator, Universe
from raftspec.universe import Entry, VoterSets, cluster


@cache
def evaluator_for(members: VoterSets, quorums: FlexibleQuorums | None) -> FormulaEvaluator:
    universe = cluster(1 + max(members.voters | members.outgoing), 0, 0, configurations=(members,), when_appended=True)
    if quorums:
        universe = Universe(universe.domains, {**universe.constants, **quorums.constants})
    return FormulaEvaluator(WITHOUT_GHOSTS, universe)


def involves_reads(before: core.ServerState, step: core.Step) -> bool:
    """Return whether a step may involve reads. Most steps do not, so this quick test saves validating them."""
    after = step.state
    if before.read_round or after.read_round or after.pending_reads or after.confirmed_reads or any(after.acked_round):
        return True
    return any(
        type(output) is core.ReadReady
        or (
            type(output) is core.Send
            and (isinstance(output.message, core.ReadIndexResponse) or round_of(output.message))
        )
        for output in step.outputs
    )


def round_of(message: object) -> int:
    return message.read_round if isinstance(message, core.LogMessage) else 0


class ReadValidator:
    """Validates how one step handles reads. `first` is the cluster's initial configuration."""

    def __init__(
        self,
        first: core.Configuration,
        before: core.ServerState,
        input: Any,
        step: core.Step,
        quorums: FlexibleQuorums | None = None,
    ) -> None:
        self._quorums = quorums
        self._before = before
        self._after = after = step.state
        self._outputs = step.outputs
        self._sender = input.sender if isinstance(input, core.Receive) else before.id
        self._input = input.message if isinstance(input, core.Receive) else input
        members = after.log.configuration_at(after.log.last_index) or first
        self._members = VoterSets(members.voters, members.outgoing or frozenset())
        self._has_led = before.role is core.Role.LEADER and before.current_term == after.current_term
        self._acked = dict(enumerate(before.acked_round)) if self._has_led else {}
        if isinstance(self._input, core.AppendEntriesResponse) and self._input.term == after.current_term:
            self._acked[self._sender] = max(self._acked.get(self._sender, 0), self._input.read_round)

    def validate(self, deviate: OnDeviation = raise_violation) -> None:
        """Report each way in which the specification forbids the step's handling of reads, by default by raising it."""
        self._deviate = deviate
        self._check_rounds()
        pending = [*(self._before.pending_reads if self._has_led else ()), *self._started()]
        for read in self._after.pending_reads:
            if read not in pending:
                reason = f"the pending read {read.request_id} was never requested"
                self._deviate(StepViolation("ChooseReadIndex", reason, "unrequested-read"))
        confirmed = set(self._before.confirmed_reads)
        if isinstance(self._input, core.ReadIndexResponse):
            confirmed.add(core.ConfirmedRead(self._input.request_id, self._input.read_index))
        for new in self._confirmations():
            if new not in confirmed:
                self._confirm(new.request_id, new.read_index, pending)
        for output in self._outputs:
            if isinstance(output, core.ReadReady):
                self._answer(output.request_id, confirmed, pending)

    def _sent(self) -> list[core.Message]:
        return [output.message for output in self._outputs if isinstance(output, core.Send)]

    def _check_rounds(self) -> None:
        """Report it if the server counts an answer that it never received, or sends an unknown round."""
        after = self._after
        for server, answered in enumerate(after.acked_round):
            if server != after.id and answered > self._acked.get(server, 0):
                reason = f"s{server} has not answered round {answered} in this term"
                self._deviate(StepViolation("AcknowledgeReads", reason, "unanswered-round"))
        last_round = max(after.read_round, self._before.read_round if self._has_led else 0)
        for message in self._sent():
            known = last_round
            if isinstance(message, core.AppendEntriesResponse):
                known = round_of(self._input) if message.term == getattr(self._input, "term", None) else 0
            if round_of(message) > known:
                reason = f"it sends round {round_of(message)}, which it does not know"
                self._deviate(StepViolation("AcknowledgeReads", reason, "unknown-round"))

    def _confirmations(self) -> Iterator[core.ConfirmedRead]:
        yield from self._after.confirmed_reads
        for message in self._sent():
            if isinstance(message, core.ReadIndexResponse):
                yield core.ConfirmedRead(message.request_id, message.read_index)

    def _started(self) -> list[core.PendingRead]:
        """Validate and return the read that a leader starts in this step, as a list of at most one item."""
        request = self._input
        if not (self._has_led and isinstance(request, core.ReadRequest | core.ReadIndexRequest)):
            return []
        new = [read for read in self._after.pending_reads if read not in self._before.pending_reads]
        if not new and self._after.read_round == self._before.read_round:
            return []
        # A read that is confirmed at once is never pending. If it is also answered, the commit index stands in for its
        # read index.
        indexes = [read.read_index for read in self._confirmations() if read.request_id == request.request_id]
        index = indexes[-1] if indexes else self._after.commit_index
        read = new[0] if new else core.PendingRead(request.request_id, self._sender, self._after.read_round, index)
        if read.read_round <= self._before.read_round:
            reason = f"round {read.read_round} started before the read arrived"
            self._deviate(StepViolation("AcknowledgeReads", reason, "earlier-round"))
        requested = {(request.request_id,): True}
        self._take("ChooseReadIndex", {"requested": requested}, x=read.request_id, i=read.read_index)
        return [read]

    def _confirm(self, request_id: int, index: int, pending: list[core.PendingRead]) -> None:
        """Check the action ConfirmRead: a quorum must have answered the read's round of heartbeats, or a later one."""
        term = self._after.current_term
        rounds = [read.read_round for read in pending if read.request_id == request_id and read.read_index <= index]
        answered = {server for server, last in self._acked.items() if rounds and last >= min(rounds)}
        messages = {
            "read_index": {(request_id, term, index): bool(rounds)},
            "read_ack": {(server, term, request_id): True for server in answered},
        }
        self._take("ConfirmRead", messages, x=request_id, k=index, q=frozenset({self._after.id, *answered}))

    def _answer(self, request_id: int, confirmed: set[core.ConfirmedRead], pending: list[core.PendingRead]) -> None:
        """Check the action AnswerRead, preceded by ConfirmRead if the read is confirmed in this same step."""
        indexes = [read.read_index for read in confirmed if read.request_id == request_id]
        chosen = [read.read_index for read in pending if read.request_id == request_id]
        if chosen and not any(index <= self._after.commit_index for index in indexes):
            self._confirm(request_id, min(chosen), pending)
            indexes.append(min(chosen))
        index = min(indexes, default=0)
        self._take("AnswerRead", {"confirmed": {(request_id, index): bool(indexes)}}, x=request_id, k=index)

    def _take(self, name: str, messages: dict[str, Any], **arguments: Any) -> None:
        """Report a false guard unless the action `name` is enabled in the state after the step.

        A leader that steps down in this step without changing its term still counts as the leader.
        """
        after = self._after
        n = after.id
        members = self._members
        known = range(after.log.first_index - 1, after.log.last_index + 1)
        state: Any = {
            "leader": {(n,): self._has_led},
            "current_term": {(n,): after.current_term},
            "commit_index": {(n,): after.commit_index},
            "applied": {(n,): after.commit_index},
            "last_index": {(n,): after.log.last_index},
            "log": {(n, index): Entry(after.log.term_at(index), members=members) for index in known},
        }
        guard = evaluator_for(members, self._quorums).false_guard(
            ACTIONS[name], state | messages, {"n": n, **arguments}
        )
        if guard is not None:
            self._deviate(GuardViolation(name, guard))
