"""Convert the state that a library reports to the format of our Raft model, to reuse the model's safety checks."""

from collections.abc import Sequence
from typing import NamedTuple

from raftimpl.core import types as core
from raftproof.checking.raft.process import ModelNode
from raftproof.common.wording import counted
from raftproof.oracle.errors import MalformedStepError
from raftproof.oracle.trace_format import InstallSnapshot, LogChange, TracedEntry, TraceStep


class ReportedView(NamedTuple):
    """A server's state as its adapter reports it. `node` is in our model's format, and `log` in the adapter's."""

    log: tuple[TracedEntry, ...]
    node: ModelNode


class Viewer:
    """Reconstructs each server's full state, a `ReportedView`, from the changes that its adapter reports.

    Args:
        names: The servers' names, indexed by their IDs in the model.
        voters: The number of initial voters.
        reports_applied: Whether the steps report the state machine. Otherwise the committed entries count as applied.
        first_term: The library's term before its first election.
    """

    def __init__(self, names: Sequence[str], voters: int, reports_applied: bool, first_term: int) -> None:
        self._names = names
        self._first_term = first_term
        self._first_members = frozenset(range(voters))
        self._reports_applied = reports_applied

    def empty(self, pid: int) -> ReportedView:
        return ReportedView((), ModelNode(core.ServerState(pid), core.EMPTY_DISK))

    def after(self, before: ReportedView, step: TraceStep) -> ReportedView:
        """Return a server's state after the change that `step` reports. Raises MalformedStepError."""
        log = before.log if step.log is None else changed(before.log, step.log)
        if isinstance(step.message, InstallSnapshot) and step.log is None and step.state.last > len(log):
            raise MalformedStepError(f'{step}: in "run", expected the field "log" with the entries of the snapshot')
        entries = self._entries(log)
        state = step.state
        server = core.ServerState(
            self.pid(step.server),
            self.model_term(state.term),
            None if state.vote is None else self.pid(state.vote),
            core.EMPTY_LOG.extended(entries),
            role=core.Role(state.role),
            commit_index=state.commit,
        )
        applied = 0 if step.event == "start" else len(before.node.applied)
        if step.applied:
            applied = step.applied.keep + len(step.applied.entries)
        # The judge compares the applied entries with the log.
        machine = entries[: applied if self._reports_applied else state.commit]
        return ReportedView(log, ModelNode(server, core.durable(server), applied=machine))

    def model_term(self, term: int) -> int:
        """Convert a library's term to the model's numbering, in which the first election is for term 1."""
        return max(0, term - self._first_term)

    def pid(self, name: str) -> int:
        if name not in self._names:
            raise MalformedStepError(f"unknown server {name!r}")
        return self._names.index(name)

    def _entries(self, log: Sequence[TracedEntry]) -> core.Entries:
        entries = []
        ever = self._first_members
        for entry in log:
            members = None
            if entry.configuration is not None:
                voters = frozenset(map(self.pid, entry.configuration.voters))
                outgoing = frozenset(map(self.pid, entry.configuration.outgoing))
                learners = frozenset(map(self.pid, entry.configuration.learners))
                ever |= voters | learners
                members = core.Configuration(voters, learners, ever - voters - learners - outgoing, outgoing or None)
            data = None if entry.data is None else entry.data.encode()
            entries.append(core.Entry(self.model_term(entry.term), data, members))
        return tuple(entries)


def changed(log: tuple[TracedEntry, ...], change: LogChange) -> tuple[TracedEntry, ...]:
    if change.keep > len(log):
        raise MalformedStepError(
            f"a step keeps {counted(change.keep, 'entry', 'entries')} of a log that ends at {len(log)}"
        )
    return log[: change.keep] + change.entries
