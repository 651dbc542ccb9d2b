"""Judge traces in raftproof's own format, step by step.

Each step shows the whole state of one server after an event. So there is nothing to search for: the validator takes the
actions of the specification that the step suggests, and compares their result with the reported state.

A step can be wrong in two ways. If no actions explain it, it *differs* from the specification; many safe libraries do,
so the judgement goes on from the reported state. If it violates a safety property, it is *rejected*.
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import replace as with_fields
from functools import partial
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from raftproof.errors import FormatError
from raftproof.judgement import Deviation, Violation
from raftproof.lines import Lines
from raftproof.model import Network
from raftproof.oracle import steps as msg
from raftproof.oracle.actions import ActionEvaluator, Append, StepViolation
from raftproof.oracle.errors import InconclusiveError, MalformedStepError
from raftproof.oracle.inference import Content, check_sent, content_of, infer_actions, unexplained_counts
from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.sequence import ActionSequence
from raftproof.oracle.server import AppliedConfiguration, SpecServer
from raftproof.oracle.trace.details import TraceDetails
from raftproof.oracle.trace.formats import format_of, require_no_history
from raftproof.oracle.trace.guards import allowed_guards, guard_of
from raftproof.oracle.trace.network import NETWORKS, DuplicatingNetwork
from raftproof.oracle.trace.observed import ObservedStep
from raftproof.oracle.trace.properties import SafetyProperties, check_installed
from raftproof.oracle.trace.reads import LinearizableReads
from raftproof.wording import counted

HEADER = msgspec.json.Decoder(msg.TraceHeader)
STEP = msgspec.json.Decoder(msg.TraceStep)

NO_MEMBERS = msg.TraceConfiguration()


class ReportedMatches(NamedTuple):
    """The match indexes that a leader has last reported in a term. They must not go back in this term."""

    term: int
    by_server: dict[str, int]


class TraceValidator:
    """Judges the steps of a cluster one by one. The arguments are those of `judge_trace`.

    Attributes:
        checked: The number of steps that were judged and not rejected.
        differences: The false conditions so far, by name.
        assumptions: The conditions under which an accepted trace is safe.
    """

    unit = "steps"
    against = "the actions of the specification (raftspec.raft) and the safety properties of Raft (Figure 3)"

    def __init__(
        self,
        header: msg.TraceHeader,
        network: Network | None = None,
        *,
        allow: Collection[str] = (),
        strict: bool = False,
    ) -> None:
        members = msg.TraceConfiguration(frozenset(header.servers), learners=frozenset(header.learners))
        network = network or header.network
        self.checked = 0
        self.deviations: dict[str, Deviation] = {}
        self._network = NETWORKS[network]()
        # A second network that never removes a message tells one that arrives too often or too late (harmless) from one
        # that was never sent (unsafe).
        self._all_sent = None if network is Network.DUPLICATING else DuplicatingNetwork()
        self.assumptions = (self._network.meaning, "the changes of a step are durable before its messages are sent")
        self._actions = ActionEvaluator(when_appended=header.configuration_from == "appended")
        self._servers: dict[str, SpecServer] = {}
        self._initial = SpecServer(configuration=members, configurations=(AppliedConfiguration(0, members),))
        self._matches: dict[str, ReportedMatches] = {}
        self._properties = SafetyProperties()
        self._reads = LinearizableReads()
        self._action_counts: Counter[str] = Counter()
        self._allowed = allowed_guards(allow)
        self._is_strict = strict
        self._line = 0
        for server in (*header.servers, *header.learners):
            self._actions.add_server(server)

    @property
    def details(self) -> TraceDetails:
        return TraceDetails(len(self._servers), dict(sorted(self._action_counts.items())))

    def log_of(self, server: str) -> SpecLog:
        """Return the log of a server after its last judged step."""
        return self._servers[server].log if server in self._servers else SpecLog()

    def members(self, server: str) -> frozenset[str]:
        """Return the members of the cluster, as a server knows them."""
        configuration = self._newest_configuration(self._servers[server])
        return configuration.voters | configuration.learners

    def _newest_configuration(self, server: SpecServer) -> msg.TraceConfiguration:
        """Return the last configuration that may be in force: a trace need not show that a change is applied."""
        if self._actions.when_appended:
            return server.configuration
        return server.configuration_at(server.log.last_change(server.commit_index)) or server.configuration

    def line(self, lines: Lines, text: str) -> Violation | None:
        """Judge the step in a line. Raises FormatError if it is invalid."""
        self._line = lines.number
        try:
            return self.step(STEP.decode(text))
        except (msgspec.DecodeError, MalformedStepError, RecursionError) as error:
            raise lines.error(f"invalid step in format {msg.FORMAT}: {error}") from error

    def step(self, step: msg.TraceStep) -> Violation | None:
        """Judge a step; return a rejection or None. Raises InconclusiveError. Do not call it after a rejection."""
        try:
            self._judge(step, self._servers.get(step.server))
        except StepViolation as refusal:
            return self._rejection(step, refusal)
        self.checked += 1
        return None

    def _rejection(self, step: msg.TraceStep, refusal: StepViolation) -> Violation:
        before = self._servers.get(step.server)
        where = f"step {self.checked + 1:,}" + (f" (line {self._line:,})" if self._line else "")
        known = before.described() if before else {}
        return Violation(where, str(step), refusal.action, refusal.reason, known, reported(step))

    def _note_difference(self, step: msg.TraceStep, refusal: StepViolation) -> None:
        """Record a difference. Raises the refusal if it is not tolerated."""
        condition = guard_of(refusal)
        is_allowed = condition.name in self._allowed
        if self._is_strict and not is_allowed:
            raise refusal
        known = self.deviations.get(condition.name)
        if known is None:
            known = Deviation(self._rejection(step, refusal), condition.name, condition.is_needed, 0, is_allowed)
        self.deviations[condition.name] = with_fields(known, count=known.count + 1)

    def _judge(self, step: msg.TraceStep, before: SpecServer | None) -> None:
        """Judge a step of a server; `before` is None for its first one. Raises StepViolation for a rejection."""
        self._require_fields(step, before)
        step = self._with_first_members(step)
        sequence = self._explain(step, before)
        known = before or self._initial
        after = sequence.now
        self._properties.check(step.server, known, after, step.sends, starts=step.event == "start")
        if isinstance(step.message, msg.InstallSnapshot):
            check_installed(step.message, known, after, step.state.configuration)
        self._properties.check_applied(step, after)
        self._check_reads(step)
        for message in step.sends:
            self._send(message, after)
        self._servers[step.server] = after
        self._action_counts.update(sequence.taken)

    def _explain(self, step: msg.TraceStep, before: SpecServer | None) -> ObservedStep:
        """Take the actions of a step, and note its differences from them. The sequence ends at the reported state."""
        known = before or self._initial
        content = self._receive(step)
        log = self._log_after(known.log, step, content)
        sequence = ObservedStep(self._actions, step, known, log, partial(self._note_difference, step))
        if step.event != "start":
            infer_actions(sequence, step, content, log)
        elif before is not None:
            sequence.start_again()
        sequence.compare(self._properties.log_of_leader(step.state.term))
        if isinstance(content, Append):
            sequence.note_commit(content)
        self._check_counts(sequence, step)
        for message in step.sends:
            check_sent(sequence, message)
        return sequence

    def _check_reads(self, step: msg.TraceStep) -> None:
        self._reads.check(step, self._properties.applied_by(step.server))

    def _with_first_members(self, step: msg.TraceStep) -> msg.TraceStep:
        """Return the step with the initial members if a server that joins does not know any yet.

        In the specification, every server begins with the initial members.
        """
        first = self._initial.configuration
        if step.state.configuration != NO_MEMBERS or step.server in first.voters | first.learners:
            return step
        return replace(step, state=replace(step.state, configuration=first))

    def _send(self, message: msg.Message, sender: SpecServer) -> None:
        link = (message.sender, message.to)
        content = content_of(message, sender)
        self._network.send(link, without_id(message), content)
        if self._all_sent is not None:
            self._all_sent.send(link, without_id(message), content)
        if isinstance(message, msg.AppendEntries):
            self._properties.check_entries(message.prev_index, message.entries)

    def _receive(self, step: msg.TraceStep) -> Content:
        """Take the message of a step from the network, if it has one; return its content."""
        if step.message is None:
            return None
        message = without_id(step.message)
        try:
            content: Content = self._network.receive((message.sender, message.to), message)
        except StepViolation:
            return self._receive_unexpected(step, message)
        return content

    def _receive_unexpected(self, step: msg.TraceStep, message: msg.Message) -> Content:
        """Return the content of a message that the network cannot deliver."""
        try:
            content: Content = (self._all_sent or self._network).receive((message.sender, message.to), message)
        except StepViolation:
            self._note_difference(step, StepViolation("Network", "the sender has sent no such message", "never sent"))
            return content_of(message, self._servers.get(message.sender, self._initial))
        self._note_difference(
            step, StepViolation("Network", "the message has already arrived, or a later one has", "delivery")
        )
        return content

    def _require_fields(self, step: msg.TraceStep, before: SpecServer | None) -> None:
        """Raise MalformedStepError if a step contradicts itself, InconclusiveError if the trace begins too late."""
        for server in (step.server, *(message.to for message in step.sends)):
            self._actions.add_server(server)
        if (step.event == "receive") != (step.message is not None):
            raise MalformedStepError('a step must have a message if, and only if, its event is "receive"')
        if (step.event == "read") != (step.read is not None):
            raise MalformedStepError('a step must have the field "read" if, and only if, its event is "read"')
        if step.message is not None and step.message.to != step.server:
            raise MalformedStepError(f"{step.server} receives a message for {step.message.to}")
        for message in step.sends:
            if message.sender != step.server:
                raise MalformedStepError(f"{step.server} sends a message from {message.sender}")
        if step.state.match and step.state.role != "leader":
            raise MalformedStepError(f"{step.server} reports match indexes but is not a leader")
        if before is None and step.event != "start":
            raise MalformedStepError('the first event of a server must be "start"')
        if before is None and (step.state.term or step.state.last):
            raise InconclusiveError(f"server {step.server} does not start with an empty log in term 0")

    def _log_after(self, log: SpecLog, step: msg.TraceStep, content: Content) -> SpecLog:
        """Return the reported log. A step that installs a snapshot need not contain its entries."""
        change = step.log
        if change is None:
            if isinstance(step.message, msg.InstallSnapshot) and isinstance(content, Append):
                sent = content.entries
                has_new_entries = log.first_difference(sent) <= sent.last
                if has_new_entries and step.state.commit >= sent.last:
                    return sent
            return log
        if change.keep > log.last:
            raise MalformedStepError(
                f"a step keeps {counted(change.keep, 'entry', 'entries')} of a log that ends at {log.last}"
            )
        self._properties.check_entries(change.keep, change.entries)
        entries = (LogEntry(entry.term, entry.configuration) for entry in change.entries)
        return log.cut(change.keep).followed_by(entries)

    def _check_counts(self, sequence: ActionSequence, step: msg.TraceStep) -> None:
        """Check the match indexes of a leader and the votes of a candidate."""
        state = step.state
        now = sequence.now
        if step.event == "start":
            self._matches.pop(step.server, None)
        earlier = self._earlier_matches(step.server, now)
        for refusal in unexplained_counts(sequence, state, earlier):
            self._note_difference(step, refusal)
            sequence.now = with_reported_counts(now, state)
        if state.match is not None:
            self._matches[step.server] = ReportedMatches(now.current_term, earlier | state.match)

    def _earlier_matches(self, name: str, server: SpecServer) -> dict[str, int]:
        """Return the match indexes that a server has reported in its current term."""
        matches = self._matches.get(name)
        if matches is None or matches.term != server.current_term:
            return {}
        # A server that is removed and added again starts at 0, so its old index is dropped.
        members = self._newest_configuration(server)
        return {
            follower: index
            for follower, index in matches.by_server.items()
            if members.is_voter(follower) or follower in members.learners
        }


def with_reported_counts(server: SpecServer, state: msg.TraceState) -> SpecServer:
    """Return a server that also counts the reported votes and acknowledgements, although nobody has sent them."""
    match_index = dict(server.match_index)
    for follower, index in (state.match or {}).items():
        match_index[follower] = max(index, match_index.get(follower, 0))
    votes = server.votes_granted | (state.votes or frozenset())
    return replace(server, votes_granted=votes, match_index=tuple(match_index.items()))


def read_header(lines: Lines) -> msg.TraceHeader:
    """Read the first line of a trace. Raises FormatError if it is missing or invalid."""
    text = next(iter(lines), None)
    if text is None:
        raise FormatError(lines.name, 0, "the trace has no steps")
    try:
        header = HEADER.decode(text)
    except (msgspec.DecodeError, RecursionError) as error:
        if format_of(text) == "etcd":
            raise lines.error("this is a trace of etcd's raft: use --format etcd") from error
        require_no_history(lines, text)
        raise lines.error(f"invalid header in format {msg.FORMAT}: {error}") from error
    if header.format != msg.FORMAT:
        raise lines.error(f"the format is {header.format!r}, expected {msg.FORMAT!r}")
    if not header.servers:
        raise lines.error("the header names no servers")
    if len({*header.servers, *header.learners}) < len(header.servers) + len(header.learners):
        raise lines.error("the header names a server twice")
    return header


def without_id(message: msg.Message) -> msg.Message:
    """Return a message without its id, which may differ between sending and receiving."""
    return message if message.id is None else replace(message, id=None)


def reported(step: msg.TraceStep) -> dict[str, Any]:
    """Return the state and the messages in a step, for the report."""
    known = step.state.described()
    if step.log:
        known["log"] = f"{step.log.keep} kept, then terms {[entry.term for entry in step.log.entries]}"
    if step.sends:
        known["sends"] = "; ".join(map(str, step.sends))
    return known
