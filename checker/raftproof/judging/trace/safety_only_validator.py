"""Check the safety properties in a trace, from the reported states alone.

This is the fast half of the judge: it finds every safety violation that `TraceValidator` finds, at the same step, but
no deviations from the specification.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from typing import Any

from msgspec.structs import replace

from raftproof.common.wording import counted, listed
from raftproof.judging.judgement import Deviation, Violation
from raftproof.judging.trace.acknowledged_writes import AcknowledgedWrites
from raftproof.judging.trace.guards import GUARDS_OF_SENDS, guard_of
from raftproof.judging.trace.late_messages import ServerPast, possible_disks, undo_steps
from raftproof.judging.trace.linearizable_reads import LinearizableReads
from raftproof.judging.trace.missing_servers import MissingServers, UnknownSnapshotError
from raftproof.judging.trace.network import NETWORKS, DuplicatingNetwork
from raftproof.judging.trace.properties import SafetyProperties
from raftproof.model import Network
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import Content, content_of
from raftproof.oracle.actions import Append, StepViolation
from raftproof.oracle.errors import InconclusiveError, MalformedStepError, UnknownStateError
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import AppliedConfiguration, SpecServer

NO_MEMBERS = msg.TraceConfiguration()

DURABILITY = {
    False: "servers write to disk before sending messages, but a leader may send entries before they reach its disk",
    True: "data that is reported to be on disk survives every crash",
}
"""The sentence about durability that the report lists as an assumption, by whether the trace has pending writes."""


class SafetyValidator:
    """Checks the safety properties after each step of a cluster. `network` replaces the one in the header.

    `has_ended` is given for a file, which may lack steps and optional fields: see `MissingServers`.

    Attributes:
        checked: The number of steps that were judged and not rejected.
        deviations: The guards violated so far, by name. Only `TraceValidator` detects deviations.
        queue_steps: For traces with pending writes, how many steps the queue model covers (under the key True) and does
            not cover (under False).
        client_writes: The writes that clients have requested, and those that servers have acknowledged.
        assumptions: The premises under which an accepted trace is safe.
    """

    def __init__(
        self, header: msg.TraceHeader, network: Network | None = None, has_ended: Callable[[str], bool] | None = None
    ) -> None:
        members = msg.TraceConfiguration(frozenset(header.servers), learners=frozenset(header.learners))
        self.checked = 0
        self.deviations: dict[str, Deviation] = {}
        self.queue_steps = Counter[bool]()
        self.assumptions = (NETWORKS[network or header.network].meaning, DURABILITY[header.pending_writes])
        self._has_pending_writes = header.pending_writes
        self._when_appended = header.configuration_from == "appended"
        self._servers: dict[str, SpecServer] = {}
        self._names = [*header.servers, *header.learners]
        self._is_recording = has_ended is not None
        self._missing = MissingServers(self._names, self._servers, has_ended)
        self._initial = SpecServer(configuration=members, configurations=(AppliedConfiguration(0, members),))
        self._properties = SafetyProperties()
        self._reads = LinearizableReads()
        self.client_writes = AcknowledgedWrites(self._is_recording)
        self._snapshots = DuplicatingNetwork()
        self._pasts = defaultdict[str, ServerPast](ServerPast)
        self._last_sends: dict[str, tuple[msg.Message, ...]] = {}
        self._remembers_past = True
        self._first_term = 0
        self._line = 0

    @property
    def step_deviations(self) -> Sequence[Deviation]:
        """The deviations of the last step, in order.

        The list includes allowed deviations, and is available even if the step was rejected.
        """
        return []

    @property
    def why_unknown(self) -> str:
        """Why the log of some server cannot be followed any more, or "" if all can."""
        return next(iter(self._missing.unknown_logs.values()), "")

    def log_of(self, server: str) -> SpecLog:
        return self._servers[server].log if server in self._servers else SpecLog()

    def step(self, step: msg.TraceStep) -> Violation | None:
        """Judge a step; return a violation or None. Do not call it after a violation.

        Raises MalformedStepError and InconclusiveError.
        """
        before = self._servers.get(step.server)
        try:
            if step.server in self._missing.unknown_logs:
                self._properties.check_elections(step)
            else:
                self._judge(step, before)
        except UnknownSnapshotError as error:  # the other servers may still prove a violation
            self._missing.unknown_logs[step.server] = f"{error} ({self._where(self.checked + 1)})"
        except StepViolation as violation:
            before = None if step.server in self._missing.unknown_logs else before
            return self._described(violation, step, before, self.checked + 1)
        if step.sends and step.event != "start":
            self._last_sends[step.server] = step.sends
        self.checked += 1
        return None

    def _described(
        self, violation: StepViolation, step: msg.TraceStep, before: SpecServer | None, number: int
    ) -> Violation:
        """Turn a StepViolation into a `Violation` for the report. It names a wrong or escaped message."""
        where = self._where(number)
        remark = ""
        if step.sends and guard_of(violation).name in GUARDS_OF_SENDS:
            remark = f", and sends {messages_text(step.sends)}"
        if step.event == "start" and (escaped := self._last_sends.get(step.server)):
            remark += f"; before the crash, it last sent {messages_text(escaped)}"
        known = before.described() if before else {}
        return Violation(
            where, f"{step}{remark}", violation.action, violation.reason, known, reported(step), violation.precondition
        )

    def _where(self, number: int) -> str:
        return f"step {number:,}" + (f" (line {self._line:,})" if self._line else "")

    def _judge(self, step: msg.TraceStep, before: SpecServer | None) -> None:
        """Check one step, and raise StepViolation if it is wrong. `before` is None for a server's first step."""
        require_fields(step)
        if (step.disk or step.pending or step.event in msg.WRITE_EVENTS) and not self._has_pending_writes:
            raise MalformedStepError(
                'a step has "disk" or "pending", or ends a write: expected "pending_writes" in the header'
            )
        known = before or self._state_before_first_start(step)
        if step.event == "start":
            known = self._state_at_crash(step, known)
        members = step.state.configuration
        if members is not None and not members.voters:
            step = self._with_first_members(step)
        after = self._server_after(step, known)
        properties = self._properties
        if step.log is not None:  # checked after `_server_after`, so that deviations are recorded first
            self._check_content(step, step.log.keep, step.log.entries, is_sent=False)
        starts = step.event == "start"
        if self._has_pending_writes:
            self._check_with_pending_writes(step, known, after)
        else:
            properties.check(step.server, known, after, self._without_old_guarantees(step, after), starts)
        if step.message is not None:
            self._missing.note_received(step.message)
            properties.check_received(step.message, known, after, step.state.configuration)
        self.client_writes.note_logs(step, known)
        if starts or step.applied is not None or step.read is not None or step.answers:
            properties.check_applied(step, after, self.client_writes.excuse_missing_data)
            self._check_reads(step)
        for message in step.sends:
            if type(message) is msg.AppendEntries and message.entries:
                self._check_content(step, message.prev_index, message.entries, is_sent=True)
        self._check_writes(step, known, after)
        self._servers[step.server] = after

    def _check_writes(self, step: msg.TraceStep, before: SpecServer, after: SpecServer) -> None:
        writes = self.client_writes
        committed = self._properties.committed
        if step.acknowledged:
            servers = self._servers | {step.server: after}
            for deviation in writes.check(step, before, servers, committed, self._has_pending_writes, self._missing):
                self._note_deviation(deviation)
        if step.acknowledged or after.last_committed > before.last_committed:
            writes.check_losses(committed)

    def _note_deviation(self, violation: StepViolation) -> None:
        """Ignore a deviation. Only `TraceValidator` reports them."""

    def _state_at_crash(self, start: msg.TraceStep, reported: SpecServer) -> SpecServer:
        """Return the state in which a server crashed, to compare its restart against.

        This is the last `reported` state, unless the crash has undone steps that nothing had revealed.
        """
        fallbacks = self._pasts[start.server].fallbacks
        if not fallbacks:
            return reported
        server = undo_steps([*fallbacks, reported], start.state, self._log_after(reported.log, start, None))
        self._properties.lose_unsynced(start.server, kept=server.log.common_with(reported.log))
        self._properties.forget_leadership(start.server, after_term=server.current_term)
        return server

    def _without_old_guarantees(self, step: msg.TraceStep, after: SpecServer) -> Sequence[msg.Message]:
        """Return the messages that `step` sends, except delayed votes and acknowledgements from earlier terms.

        Those were valid when they were built, so they must not be checked against the server's current state.
        """
        for message in step.sends:
            if message.term < after.current_term:
                return [sent for sent in step.sends if not self._pasts[step.server].is_old_guarantee(sent, after)]
        return step.sends

    def _remember(self, step: msg.TraceStep, before: SpecServer, log: SpecLog) -> None:
        """Save the state `before` if the server may later send a message built in it, or return to it in a crash.

        This is mainly the case when `step` changes the term or the role, or truncates the log. `log` is the log after
        the step.
        """
        if not self._remembers_past:
            return
        state = step.state
        past = self._pasts[step.server]
        has_new_role = before.leader != (state.role == "leader") or before.candidate != (state.role == "candidate")
        is_disk_unchanged = log is before.log and before.current_term == state.term and before.voted_for == state.vote
        if is_disk_unchanged and not has_new_role and not past.fallbacks and step.event != "start":
            return  # most steps end here
        kept = log.last if log is before.log else log.common_with(before.log)
        if has_new_role or before.current_term != state.term or kept < before.log.last:
            past = past.with_state(before, kept, self._has_pending_writes)
        if log is not before.log and log.changes != before.log.changes:
            past = replace(past, closed_term=max(past.closed_term, state.term))
        if not self._has_pending_writes:
            fallbacks = possible_disks(past.fallbacks if is_disk_unchanged else (*past.fallbacks, before), step, log)
            past = replace(past, fallbacks=fallbacks) if fallbacks or past.fallbacks else past
        self._pasts[step.server] = past.after_crash(self._has_pending_writes) if step.event == "start" else past

    def _check_content(self, step: msg.TraceStep, prev: int, entries: Sequence[msg.TracedEntry], is_sent: bool) -> None:
        """Check Log Matching for stored or sent entries: the same index and term must always have the same content."""
        self._properties.check_entries(prev, entries)

    def _check_with_pending_writes(self, step: msg.TraceStep, before: SpecServer, after: SpecServer) -> None:
        """Check the safety properties for one step of a library that writes to disk asynchronously.

        Such a library may send a vote request before its own vote is on disk. That does not bind it to its vote yet.
        """
        starts = step.event == "start"
        if step.disk and step.disk.log:
            self._properties.check_entries(step.disk.log.keep, step.disk.log.entries)
        if starts:
            before = self._properties.lose_pending_writes(step.server, before, after)
        for message in step.sends:
            if type(message) is msg.AppendEntries:
                self._properties.note_sent(message)
        binding = [sent for sent in self._without_old_guarantees(step, after) if type(sent) is not msg.RequestVote]
        self._properties.check(step.server, before, after, binding, starts)

    def _state_before_first_start(self, step: msg.TraceStep) -> SpecServer:
        """Return the state before a server's first step. Raises InconclusiveError if the trace begins too late."""
        if step.event != "start":
            raise MalformedStepError('the first event of a server must be "start"')
        state = step.state
        elects_itself = self._initial.configuration.voters == {step.server} and state.role in ("candidate", "leader")
        self._first_term = self._first_term or state.term
        if elects_itself:
            entries = step.log.entries if step.log else ()
            is_new = state.term <= 1 or (
                state.last == len(entries) and all(entry.term == state.term for entry in entries)
            )
        else:
            is_new = state.last == 0 and (state.term == 0 or (state.term, state.vote) == (self._first_term, None))
        if not is_new:
            raise InconclusiveError(
                f"server {step.server} does not start with an empty log and no vote, in term 0 or in the first term "
                "of the other servers"
            )
        return replace(self._initial, current_term=max(0, state.term - 1) if elects_itself else state.term)

    def _server_after(self, step: msg.TraceStep, before: SpecServer) -> SpecServer:
        """Return the server's full state after `step`, rebuilding its log from `before` and the reported changes."""
        state = step.state
        message = step.message
        content = self._snapshot_content(step, message) if type(message) is msg.InstallSnapshot else None
        log = before.log if step.log is None and content is None else self._log_after(before.log, step, content)
        if state.last != log.last:
            require_known(step, log)
            log = log.cut(state.last)
        self._remember(step, before, log)
        members = before.configuration
        if self._when_appended and log.changes is not before.log.changes:
            members = log.changes[-1].change if log.changes else before.first_configuration
        role = state.role
        after = SpecServer(
            state.term,
            state.vote,
            log,
            role == "candidate",
            role == "leader",
            state.commit,
            configuration=members,
            configurations=before.configurations,
        )
        # Of the sent messages, only snapshots matter later: for all others, the receiver's step shows the entries.
        for sent in step.sends:
            if type(sent) is msg.InstallSnapshot:
                origin = self._pasts[step.server].origin_of(sent, after).server
                has_entries = after.log.contains(sent.index, sent.index_term)
                content = content_of(sent, after if has_entries else origin)
                self._snapshots.send((sent.sender, sent.to), without_id(sent), content)
        return after

    def _snapshot_content(self, step: msg.TraceStep, message: msg.InstallSnapshot) -> Content:
        try:
            content: Content = self._snapshots.receive((message.sender, message.to), without_id(message))
        except StepViolation:
            if message.sender in self._missing:
                return self._receive_from_missing(step, message)
            return self._content_if_sent_now(message)
        return content

    def _receive_from_missing(self, step: msg.TraceStep, message: msg.Message) -> Content:
        """Return what the message that `step` receives may carry, if it was sent in an unrecorded step."""
        before = self._servers[step.server]
        logs = [self._log_after(before.log, step, None), self._properties.committed]
        logs += (server.log for server in self._servers.values())
        is_installed = step.log is None and step.state.last_committed > before.last_committed
        return self._missing.receive(message, logs, is_installed)

    def _content_if_sent_now(self, message: msg.Message) -> Content:
        """Guess what a message carries, such as a snapshot's entries, from its sender's current state.

        This lets checking continue when a server receives a message that the trace never showed being sent.
        """
        return content_of(message, self._servers.get(message.sender, self._initial))

    def _check_reads(self, step: msg.TraceStep) -> None:
        applied = self._properties.applied_by(step.server)
        is_unknown = self._reads.is_from_unknown_state(step, applied)
        if relays := self._missing.relays_to(step.server) if is_unknown else None:
            self._missing.excuse(self._where(self.checked + 1), relays)
        self._reads.check(step, applied, self.client_writes.last_index, may_be_relayed=bool(relays))

    def _with_first_members(self, step: msg.TraceStep) -> msg.TraceStep:
        """Return `step`, with the initial members filled in if a joining server reports an empty configuration.

        In the specification, every server begins with the initial members.
        """
        first = self._initial.configuration
        if step.state.configuration != NO_MEMBERS or step.server in first.voters | first.learners:
            return step
        return replace(step, state=replace(step.state, configuration=first))

    def _log_after(self, log: SpecLog, step: msg.TraceStep, content: Content) -> SpecLog:
        """Return the server's log after `step`.

        If the step installs a snapshot, the entries may come from `content`.
        """
        change = step.log
        if change is None:
            if type(step.message) is msg.InstallSnapshot and isinstance(content, Append):
                sent = content.entries
                has_new_entries = log.first_difference(sent) <= sent.last
                if has_new_entries and step.state.last_committed >= sent.last:
                    return sent
            return log
        if change.keep > log.last:
            raise MalformedStepError(
                f"a step keeps {counted(change.keep, 'entry', 'entries')} of a log that ends at {log.last}"
            )
        if not all(entry.term for entry in change.entries):  # no log can hold such an entry
            self._properties.check_entries(change.keep, change.entries)
        return log.cut(change.keep).followed_by(map(msg.term_and_change, change.entries))


def require_fields(step: msg.TraceStep) -> None:
    """Raise MalformedStepError if a step contradicts itself."""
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
    if step.state.match and step.state.role != "leader":
        raise MalformedStepError(f"{step.server} reports match indexes but is not a leader")


def require_known(step: msg.TraceStep, log: SpecLog) -> None:
    """Raise UnknownStateError if a server reports more entries than the trace has shown."""
    if step.state.last > log.last:
        raise UnknownStateError(
            f"the log of {step.server} is unknown: it ends at {step.state.last}, not at {log.last}, "
            'but the field "log" lacks the new "entries"'
        )


def without_id(message: msg.Message) -> msg.Message:
    return message if message.id is None else replace(message, id=None)


def messages_text(sends: Sequence[msg.Message]) -> str:
    """Describe sent messages with their terms and receivers. A broadcast is named once."""
    receivers = defaultdict[str, list[str]](list)
    for message in sends:
        receivers[message.content_text()].append(f"server {message.to}")
    return ", and ".join(f"{content} to {listed(names)}" for content, names in receivers.items())


def reported(step: msg.TraceStep) -> dict[str, Any]:
    """Return what a step reports about its server's state, log and sent messages, for display in a violation."""
    known = step.state.described()
    if step.log:
        known["log"] = f"{step.log.keep} kept, then terms {[entry.term for entry in step.log.entries]}"
    if step.sends:
        known["sends"] = "; ".join(map(str, step.sends))
    return known
