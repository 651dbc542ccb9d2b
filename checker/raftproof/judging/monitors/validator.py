"""Judge the steps of one run: compute each server's next state, and show the step to the monitors."""

from collections.abc import Collection, Sequence
from typing import Protocol

from msgspec.structs import replace

from raftproof.judging.judgement import Deviation, Violation
from raftproof.judging.monitors.catalogue import DEVIATION_MONITORS, SAFETY_MONITORS
from raftproof.judging.monitors.client_view import ClientView
from raftproof.judging.monitors.cluster_state import ClusterState
from raftproof.judging.monitors.contract import RAFT_CONTRACT, Contract
from raftproof.judging.monitors.current_step import TraceFile
from raftproof.judging.monitors.missing_servers import UnknownSnapshotError
from raftproof.judging.monitors.network import NETWORKS
from raftproof.judging.monitors.reported_states import ReportedStates
from raftproof.judging.monitors.specification import Specification
from raftproof.model import Network
from raftproof.oracle import trace_format as msg
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.errors import MalformedStepError
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer
from raftspec import properties

AGAINST = "the specification (raftspec.raft) and the safety properties in Figure 3 of the Raft paper"

CHECKED_PROPERTIES = frozenset(
    checked.name
    for checked in (
        properties.ELECTION_SAFETY,
        properties.LEADER_APPEND_ONLY,
        properties.LOG_MATCHING,
        properties.LEADER_COMPLETENESS,
        properties.TERMS_NEVER_GO_BACK,
        properties.COMMIT_INDEX_NEVER_GOES_BACK,
        properties.ONE_VOTE_PER_TERM,
        properties.APPLIED_ENTRIES_STAY,
        properties.ACKNOWLEDGED_ENTRIES_STAY,
        properties.APPLIES_COMMITTED_ENTRIES_IN_ORDER,
    )
)
"""The properties that the monitors check, and that a design can waive."""

DURABILITY = {
    False: "servers write to disk before sending messages, but a leader may send entries before they reach its disk",
    True: "data that is reported to be on disk survives every crash",
}
"""The sentence about durability that the report lists as an assumption, by whether the trace has pending writes."""


class StateTracker(Protocol):
    """Follows the servers' states, of which a step reports only a part."""

    def state_after(self, before: SpecServer, step: msg.TraceStep) -> SpecServer: ...


class StepValidator:
    """Checks each step of a cluster against the specification and the safety properties.

    `network` replaces the one in the header. With `only_safety`, the check is faster and finds no deviations; it cannot
    be combined with a `file`. See `judge_trace` for `allow` and `strict`.

    Attributes:
        checked: The number of steps that were judged and not rejected.
        deviations: The guards violated so far, by name.
        assumptions: The premises under which an accepted run is safe.
        waived_violation: The first violation of a waived property. After it, only what clients see is checked.
        waived_step: The number of the step with that violation.
    """

    def __init__(
        self,
        header: msg.TraceHeader,
        network: Network | None = None,
        *,
        only_safety: bool = False,
        allow: Collection[str] = (),
        strict: bool = False,
        file: TraceFile | None = None,
        contract: Contract = RAFT_CONTRACT,
    ) -> None:
        assert not (only_safety and file), "only the specification can make up for the steps that a file lacks"
        header = replace(header, network=network or header.network)
        self.cluster = ClusterState(header, file, allow, strict, reports_deviations=not only_safety, contract=contract)
        self.only_safety = only_safety
        self.checked = 0
        self.deviations = self.cluster.deviations.by_guard
        self.queue_steps = self.cluster.queue_steps
        self.client_writes = self.cluster.client_writes
        self.assumptions = (NETWORKS[header.network].meaning, DURABILITY[header.pending_writes])
        self._tracker: StateTracker = ReportedStates(self.cluster) if only_safety else Specification(self.cluster)
        monitors = SAFETY_MONITORS if only_safety else DEVIATION_MONITORS + SAFETY_MONITORS
        self._monitors = [create(self.cluster) for create in monitors]
        self.waived_violation: Violation | None = None
        self.waived_step = 0
        self._waived_properties = CHECKED_PROPERTIES.intersection(contract.waived)
        self._client_view = ClientView(self.cluster) if self._waived_properties else None

    @property
    def step_deviations(self) -> Sequence[Deviation]:
        """The deviations of the last step in order, even if they are allowed or the step was rejected."""
        log = self.cluster.deviations
        return [log.describe(guard) for guard in log.false_guards]

    def find[T](self, kind: type[T]) -> T:
        """Return the monitor or the state tracker of the given class."""
        return next(part for part in (self._tracker, *self._monitors) if isinstance(part, kind))

    def log_of(self, server: str) -> SpecLog:
        return self.cluster.servers.get(server, self.cluster.initial).log

    def step(self, step: msg.TraceStep) -> Violation | None:
        """Judge a step; return a violation or None. Do not call it after a violation.

        Raises MalformedStepError and InconclusiveError.
        """
        cluster = self.cluster
        is_known = step.server not in cluster.missing.unknown_logs
        before = cluster.servers.get(step.server) if is_known else None
        cluster.current.begin(self.checked + 1, step, before)
        cluster.deviations.begin_step()
        try:
            if self.waived_violation is None:
                self._judge_if_known(step, before, is_known)
            if self._client_view:
                self._client_view.check(step)
        except StepViolation as violation:
            return cluster.current.describe(violation)
        self.checked += 1
        return None

    def _judge_if_known(self, step: msg.TraceStep, before: SpecServer | None, is_known: bool) -> None:
        """Check as much of a step as its server's log allows. A violation of a waived property is only a deviation."""
        cluster = self.cluster
        try:
            if is_known:
                self._judge(step, before)
            else:
                cluster.properties.check_elections(step)
        except UnknownSnapshotError as error:  # the other servers may still prove a violation
            cluster.missing.unknown_logs[step.server] = f"{error} ({cluster.current.where})"
        except StepViolation as violation:
            if violation.action not in self._waived_properties:
                raise
            self.waived_violation, self.waived_step = cluster.current.describe(violation), self.checked + 1
            cluster.deviations.note(StepViolation(violation.action, violation.reason, violation.action))

    def _judge(self, step: msg.TraceStep, before: SpecServer | None) -> None:
        """Check one step, and raise StepViolation if it is wrong. `before` is None for a server's first step."""
        cluster = self.cluster
        require_fields(step, cluster.has_pending_writes)
        before = before or cluster.state_before_first_start(step)
        if step.event == "start":
            before = cluster.state_at_crash(step, before)
        members = step.state.configuration
        if members is not None and not members.voters:
            step = cluster.with_first_members(step)
        after = self._tracker.state_after(before, step)
        if step.message is not None and cluster.file is not None:
            cluster.missing.note_received(step.message)
        cluster.client_writes.note_logs(step, before)
        for monitor in self._monitors:
            monitor.check(before, step, after)
        cluster.servers[step.server] = after


def require_fields(step: msg.TraceStep, has_pending_writes: bool) -> None:
    """Raise MalformedStepError if a step contradicts itself or the header."""
    if (step.event == "receive") != (step.message is not None):
        raise MalformedStepError('a step must have a message if, and only if, its event is "receive"')
    if (step.event == "read") != (step.read is not None):
        raise MalformedStepError('a step must have the field "read" if, and only if, its event is "read"')
    if step.message is not None and step.message.to != step.server:
        raise MalformedStepError(f"{step.server} receives a message for {step.message.to}")
    for message in step.sends:
        if message.sender != step.server:
            raise MalformedStepError(f"{step.server} sends a message from {message.sender}")
        if getattr(message, "commit_term", None) == 0 and getattr(message, "commit", 0):
            raise MalformedStepError(
                f'a {type(message).__name__} has "commit": expected the "commit_term" of that entry'
            )
    if step.lost_write:
        raise MalformedStepError('a step has "lost_write", as in an adapter\'s response: expected only the saved part')
    if step.state.match and step.state.role != "leader":
        raise MalformedStepError(f"{step.server} reports match indexes but is not a leader")
    if (step.disk or step.pending or step.event in msg.WRITE_EVENTS) and not has_pending_writes:
        raise MalformedStepError(
            'a step has "disk" or "pending", or ends a write: expected "pending_writes" in the header'
        )
