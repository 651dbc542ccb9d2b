"""Check a run while it happens: first each step against the properties and the specification, and then the duties."""

from typing import Literal

from raftproof.judging.adapter.duties.monitor import DutyMonitor
from raftproof.judging.adapter.duties.reported_state import ReportedServer, view_of
from raftproof.judging.adapter.duties.run_history import RunHistory
from raftproof.judging.adapter.late_requests import require_handled_on_receipt
from raftproof.judging.adapter.protocol import ClusterEvent
from raftproof.judging.adapter.record import Executed, RunRecord
from raftproof.judging.judgement import Deviation
from raftproof.judging.monitors.read_quorums import ReadConfirmations
from raftproof.judging.monitors.validator import StepValidator
from raftproof.oracle.trace_format import Message, TraceStep

Checks = Literal["specification", "properties", "nothing"]
"""How strictly steps are checked: against safety properties and duties, or also (much more slowly) against guards."""


class RunChecker:
    """Checks a run up to its first violation, and writes what it finds into the run's record.

    Attributes:
        validator: Checks each step that the adapter reports.
        duties: Checks and counts what the servers must do. Neglecting a mandatory duty counts as a deviation.
    """

    def __init__(self, record: RunRecord, checks: Checks) -> None:
        support = record.support
        self._record = record
        self._is_on = checks != "nothing"
        self.validator = StepValidator(
            support.header, support.network, only_safety=checks != "specification", contract=support.contract
        )
        needs_quorums = "lease_free_reads" in support.can and not self.validator.only_safety
        self._confirmations = self.validator.find(ReadConfirmations) if needs_quorums else None
        history = RunHistory(record.setup.options, support.can, support.clock, support.has_ticks)
        self.duties = DutyMonitor(history, support.promises, record.duty_counts, record.neglects)

    @property
    def deviations(self) -> dict[str, Deviation]:
        """The first deviation from the specification of each kind in this run, keyed by the kind's name."""
        record = self._record
        found = [deviation for neglect in record.neglects for deviation in record.executed[neglect.position].deviations]
        return {deviation.guard: deviation for deviation in reversed(found)} | self.validator.deviations

    def begin(self) -> None:
        """Begin to watch the duties. Call this after the steps with which the servers start."""
        self.duties.begin({server: self._view_of(server) for server in self._record.servers}, self._record.start.steps)

    def note_input(self, event: ClusterEvent, message: Message | None) -> None:
        """Note what a server has received. Call this before checking the steps of that event."""
        if event.do == "propose":
            self.validator.client_writes.note_request(event.value)
        if self._confirmations and not (self._record.violation or self.validator.waived_violation):
            if message is not None:
                self._confirmations.note_delivery(message)
            elif event.do == "read":
                self._confirmations.note_read(event.server, event.value)

    def check_step(self, step: TraceStep, executed: Executed) -> None:
        """Check the latest step of the record, which belongs to the event `executed`."""
        record = self._record
        if not self._is_on or record.violation is not None:
            return
        try:
            record.violation = self.validator.step(step)
        finally:  # a deviation may also leave the state unknown
            if self.validator.deviations and (deviations := self.validator.step_deviations):
                executed.deviations.extend(deviations)
                record.step_deviations[len(record.steps) - 1] = deviations
        if record.violation is None and step.timer and executed.deviations:
            events = (earlier for earlier in record.executed[:-1] if earlier.event.server == step.server)
            reactions = ((earlier.message, earlier.steps) for earlier in events)
            require_handled_on_receipt(step, self.validator.step_deviations, reactions)

    def check_duties(self, executed: Executed, is_whole_reaction: bool = True) -> None:
        """Check that a server has done what Raft requires in the latest event, or in a part of that event."""
        record = self._record
        if not self._is_on or record.violation is not None:
            return
        known = len(record.neglects)
        view = self._view_after(executed)
        self.duties.observe(len(record.executed) - 1, executed.event, executed.message, executed.steps, view)
        if neglects := record.neglects[known:]:
            if not is_whole_reaction:  # another part may meet this input's duties, but not those of earlier inputs
                neglects = [neglect for neglect in neglects if neglect.event != executed.event]
                record.neglects[known:] = neglects
            executed.deviations.extend(record.deviation_of(neglect) for neglect in neglects if neglect.is_promised)

    def _view_after(self, executed: Executed) -> ReportedServer:
        """Return a server's state and log after an event, for checking whether it has done what Raft requires."""
        server = executed.event.server
        view = self.duties.history.views[server]
        is_same = self._record.states[server] == view.state and self._record.pending[server] == view.pending
        if is_same and not any(step.log or step.applied or step.event == "start" for step in executed.steps):
            return view
        return self._view_of(server)

    def _view_of(self, server: str) -> ReportedServer:
        record = self._record
        state = record.states[server]
        applied = record.applied[server] if "applied" in record.support.can else state.last_committed
        return view_of(
            server,
            state,
            record.logs[server],
            applied,
            record.pending[server],
            record.first_configuration,
            record.support.contract.quorums,
        )
