"""Track what the steps so far have shown of a cluster. All monitors read this state."""

from collections import Counter, defaultdict
from collections.abc import Collection

from msgspec.structs import replace

from raftproof.common.wording import counted
from raftproof.judging.monitors.acknowledged_writes import AcknowledgedWrites
from raftproof.judging.monitors.contract import Contract
from raftproof.judging.monitors.current_step import CurrentStep, TraceFile
from raftproof.judging.monitors.deviation_log import DeviationLog
from raftproof.judging.monitors.divergences import Divergences
from raftproof.judging.monitors.late_messages import ServerPast, possible_disks, undo_steps
from raftproof.judging.monitors.missing_servers import MissingServers
from raftproof.judging.monitors.properties import SafetyProperties
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import Content, content_of
from raftproof.oracle.actions import Append
from raftproof.oracle.errors import InconclusiveError, MalformedStepError, UnknownStateError
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import AppliedConfiguration, SpecServer

NO_MEMBERS = msg.TraceConfiguration()


class ClusterState:
    """The states of a cluster's servers, and the facts that several monitors need.

    Attributes:
        names: The names of all servers. The list grows when a step mentions another server.
        servers: The state of each server that has started. It changes only after all monitors have accepted a step.
        pasts: The earlier states of each server, unless `remembers_past` is false.
        client_writes: The writes that clients have requested, and those that servers have acknowledged.
        divergences: The parts of the servers' states that have stayed wrong since a deviation.
        queue_steps: For traces with pending writes, how many steps the queue model covers (under the key True) and does
            not cover (under False).
    """

    def __init__(
        self,
        header: msg.TraceHeader,
        file: TraceFile | None,
        allow: Collection[str],
        strict: bool,
        reports_deviations: bool,
        contract: Contract,
    ) -> None:
        members = msg.TraceConfiguration(frozenset(header.servers), learners=frozenset(header.learners))
        self.file = file
        self.contract = contract
        self.network = header.network
        self.has_pending_writes = header.pending_writes
        self.when_appended = header.configuration_from == "appended"
        self.initial = SpecServer(configuration=members, configurations=(AppliedConfiguration(0, members),))
        self.names = [*header.servers, *header.learners]
        self.servers: dict[str, SpecServer] = {}
        self.pasts = defaultdict[str, ServerPast](ServerPast)
        self.remembers_past = True
        self.properties = SafetyProperties()
        self.client_writes = AcknowledgedWrites(contract.quorums, is_recording=file is not None)
        has_ended = file.has_ended if file else None
        self.missing = MissingServers(self.names, self.servers, self.properties, has_ended, contract.quorums)
        self.current = CurrentStep(file)
        self.deviations = DeviationLog(self.current, self.missing, allow, strict, reports_deviations, contract)
        self.divergences = Divergences(self.deviations, self.when_appended, contract.quorums)
        self.queue_steps = Counter[bool]()
        self._first_term = 0

    def state_before_first_start(self, step: msg.TraceStep) -> SpecServer:
        """Return the state before a server's first step. Raises InconclusiveError if the trace begins too late."""
        if step.event != "start":
            raise MalformedStepError('the first event of a server must be "start"')
        state = step.state
        elects_itself = self.initial.configuration.voters == {step.server} and state.role in ("candidate", "leader")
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
        return replace(self.initial, current_term=max(0, state.term - 1) if elects_itself else state.term)

    def state_at_crash(self, start: msg.TraceStep, reported: SpecServer) -> SpecServer:
        """Return the state in which a server crashed, to compare its restart against.

        This is the last `reported` state, unless the crash has undone steps that nothing had revealed.
        """
        fallbacks = self.pasts[start.server].fallbacks
        if not fallbacks:
            return reported
        server = undo_steps([*fallbacks, reported], start.state, self.log_after(reported.log, start, None))
        kept = server.log.common_with(reported.log)
        self.properties.lose_unsynced(start.server, kept)
        self.properties.forget_leadership(start.server, server.current_term, kept)
        return server

    def with_first_members(self, step: msg.TraceStep) -> msg.TraceStep:
        """Return `step`, with the initial members filled in if a joining server reports an empty configuration.

        In the specification, every server begins with the initial members.
        """
        first = self.initial.configuration
        if step.state.configuration != NO_MEMBERS or step.server in first.voters | first.learners:
            return step
        return replace(step, state=replace(step.state, configuration=first))

    def log_after(self, log: SpecLog, step: msg.TraceStep, content: Content) -> SpecLog:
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
            self.properties.check_entries(change.keep, change.entries)
        return log.cut(change.keep).followed_by(map(msg.term_and_change, change.entries))

    def remember(self, step: msg.TraceStep, before: SpecServer, log: SpecLog) -> None:
        """Save the state `before` if the server may later send a message built in it, or return to it in a crash.

        This is mainly the case when `step` changes the term or the role, or truncates the log. `log` is the log after
        the step.
        """
        if not self.remembers_past:
            return
        state = step.state
        past = self.pasts[step.server]
        has_new_role = before.leader != (state.role == "leader") or before.candidate != (state.role == "candidate")
        is_disk_unchanged = log is before.log and before.current_term == state.term and before.voted_for == state.vote
        if is_disk_unchanged and not has_new_role and not past.fallbacks and step.event != "start":
            return  # most steps end here
        kept = log.last if log is before.log else log.common_with(before.log)
        if has_new_role or before.current_term != state.term or kept < before.log.last:
            past = past.with_state(before, kept, self.has_pending_writes)
        if log is not before.log and log.changes != before.log.changes:
            past = replace(past, closed_term=max(past.closed_term, state.term))
        if not self.has_pending_writes:
            fallbacks = possible_disks(past.fallbacks if is_disk_unchanged else (*past.fallbacks, before), step, log)
            past = replace(past, fallbacks=fallbacks) if fallbacks or past.fallbacks else past
        self.pasts[step.server] = past.after_crash(self.has_pending_writes) if step.event == "start" else past

    def content_if_sent_now(self, message: msg.Message) -> Content:
        """Guess what a message carries, such as a snapshot's entries, from its sender's current state.

        This lets checking continue when a server receives a message that the trace never showed being sent.
        """
        return content_of(message, self.servers.get(message.sender, self.initial))


def require_known(step: msg.TraceStep, log: SpecLog) -> None:
    """Raise UnknownStateError if a server reports more entries than the trace has shown."""
    if step.state.last > log.last:
        raise UnknownStateError(
            f"the log of {step.server} is unknown: it ends at {step.state.last}, not at {log.last}, "
            'but the field "log" lacks the new "entries"'
        )
