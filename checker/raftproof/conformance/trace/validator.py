"""Judges traces in raftproof's own format.

Every step should be a sequence of actions of the specification, and must not break a promise of Raft.
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import replace as with_fields
from functools import partial
from typing import Any

import msgspec
from msgspec.structs import replace

from raftproof.conformance.trace.conditions import allowed_conditions, condition_of
from raftproof.conformance.trace.network import NETWORKS, DuplicatingNetwork, InconclusiveError
from raftproof.conformance.trace.observed import ObservedStep
from raftproof.conformance.trace.properties import SafetyProperties, check_installed
from raftproof.errors import FormatError, RaftproofError
from raftproof.judgement import Difference, Rejection
from raftproof.lines import Lines
from raftproof.model import Network
from raftproof.refinement import steps as msg
from raftproof.refinement.actions import Actions, ActionSequence, Append, Refused
from raftproof.refinement.inference import Content, check_sent, content_of, infer_actions, unexplained_counts
from raftproof.refinement.log import Log, LogEntry
from raftproof.refinement.server import Server

HEADER, STEP = msgspec.json.Decoder(msg.TraceHeader), msgspec.json.Decoder(msg.TraceStep)

NO_MEMBERS = msg.TraceConfiguration()


class MalformedStepError(RaftproofError):
    """Raised for a step that contradicts itself: an error of the recording, not of the implementation."""


class TraceValidator:
    """Judges the steps of a cluster one by one. `checked` counts them.

    A false condition does not end the judgement: the rest of the step is judged, and the next steps begin at the
    reported state. `differences` has the false conditions by name. If `strict`, the first one that is not in `allow` is
    rejected. Raises UsageError for an unknown name in `allow`.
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
        self.checked = 0
        self._network = NETWORKS[network or header.network]()
        # It tells a message that arrives too often or too late from one that was never sent.
        self._all_sent = None if (network or header.network) is Network.DUPLICATING else DuplicatingNetwork()
        self.assumptions = (self._network.meaning, "the changes of a step are durable before its messages are sent")
        when_appended = header.configuration_from == "appended"
        self._actions = Actions(lambda change, _, members: change == members, when_appended)
        self._servers: dict[str, Server] = {}
        self._first = Server(configuration=members, configurations=((0, members),))
        self._matches: dict[str, tuple[int, dict[str, int]]] = {}
        self._properties = SafetyProperties()
        self._taken: Counter[str] = Counter()
        self._allowed = allowed_conditions(allow)
        self._is_strict = strict
        self.differences: dict[str, Difference] = {}
        self._line = 0
        for server in (*header.servers, *header.learners):
            self._actions.add_server(server)

    @property
    def details(self) -> dict[str, Any]:
        taken = ", ".join(f"{name} {count:,}" for name, count in sorted(self._taken.items()))
        return {"servers": len(self._servers), "actions": taken or "none"}

    def log_of(self, server: str) -> Log:
        return self._servers[server].log if server in self._servers else Log()

    def members(self, server: str) -> frozenset[str]:
        """Return the members of the cluster, as a server knows them."""
        configuration = self._newest_configuration(self._servers[server])
        return configuration.voters | configuration.learners

    def _newest_configuration(self, server: Server) -> msg.TraceConfiguration:
        """Return the last configuration that may be in force: a trace need not show that a change is applied."""
        if self._actions.when_appended:
            return server.configuration
        return server.configuration_at(server.log.last_change(server.commit_index)) or server.configuration

    def line(self, lines: Lines, text: str) -> Rejection | None:
        """Judge the step in a line. Raises FormatError if it is invalid."""
        self._line = lines.number
        try:
            return self.step(STEP.decode(text))
        except (msgspec.DecodeError, MalformedStepError, RecursionError) as error:
            raise lines.error(f"invalid step in format {msg.FORMAT}: {error}") from error

    def step(self, step: msg.TraceStep) -> Rejection | None:
        """Judge a step; return a rejection or None. Raises InconclusiveError. Do not call it after a rejection."""
        try:
            self._judge(step, self._servers.get(step.server))
        except Refused as refusal:
            return self._rejection(step, refusal)
        self.checked += 1
        return None

    def _rejection(self, step: msg.TraceStep, refusal: Refused) -> Rejection:
        before = self._servers.get(step.server)
        where = f"step {self.checked + 1:,}" + (f" (line {self._line:,})" if self._line else "")
        known = before.described() if before else {}
        return Rejection(where, str(step), refusal.action, refusal.reason, known, reported(step))

    def _note(self, step: msg.TraceStep, refusal: Refused) -> None:
        """Record a difference. Raises the refusal if it is not tolerated."""
        condition = condition_of(refusal)
        is_allowed = condition.name in self._allowed
        if self._is_strict and not is_allowed:
            raise refusal
        known = self.differences.get(condition.name)
        if known is None:
            known = Difference(self._rejection(step, refusal), condition.name, condition.is_needed, 0, is_allowed)
        self.differences[condition.name] = with_fields(known, count=known.count + 1)

    def _judge(self, step: msg.TraceStep, before: Server | None) -> None:
        self._require_fields(step, before)
        step = self._with_first_members(step)
        known = before or self._first
        content = self._receive(step)
        log = self._log_after(known.log, step, content)
        sequence = ObservedStep(self._actions, step, known, log, partial(self._note, step))
        if step.event != "start":
            infer_actions(sequence, step, content, log)
        elif before is not None:
            sequence.start_again()
        sequence.compare(self._properties.log_of_leader(step.state.term))
        if isinstance(content, Append):
            sequence.note_commit(content)
        self._check_known(sequence, step)
        for sent in step.sends:
            check_sent(sequence, sent)
        self._properties.check(step.server, known, sequence.now, step.sends, starts=step.event == "start")
        if isinstance(step.message, msg.InstallSnapshot):
            check_installed(step.message, known, sequence.now, step.state.configuration)
        for sent in step.sends:
            for network in filter(None, (self._network, self._all_sent)):
                network.send((sent.sender, sent.to), without_id(sent), content_of(sent, sequence.now))
            if isinstance(sent, msg.AppendEntries):
                self._properties.check_entries(sent.prev_index, sent.entries)
        self._servers[step.server] = sequence.now
        self._taken.update(sequence.taken)

    def _with_first_members(self, step: msg.TraceStep) -> msg.TraceStep:
        """Return the step with the first members if a server that joins does not know any yet.

        In the specification, every server begins with the first members.
        """
        first = self._first.configuration
        if step.state.configuration != NO_MEMBERS or step.server in first.voters | first.learners:
            return step
        return replace(step, state=replace(step.state, configuration=first))

    def _receive(self, step: msg.TraceStep) -> Content:
        if step.message is None:
            return None
        message = without_id(step.message)
        try:
            content: Content = self._network.receive((message.sender, message.to), message)
        except Refused:
            return self._receive_unexpected(step, message)
        return content

    def _receive_unexpected(self, step: msg.TraceStep, message: msg.Message) -> Content:
        """Return the content of a message that the network cannot deliver."""
        try:
            content: Content = (self._all_sent or self._network).receive((message.sender, message.to), message)
        except Refused:
            self._note(step, Refused("Network", "the sender has sent no such message", "never sent"))
            return content_of(message, self._servers.get(message.sender, self._first))
        self._note(step, Refused("Network", "the message has already arrived, or a later one has", "delivery"))
        return content

    def _require_fields(self, step: msg.TraceStep, before: Server | None) -> None:
        """Raise MalformedStepError if a step contradicts itself, InconclusiveError if the trace begins too late."""
        for server in (step.server, *(message.to for message in step.sends)):
            self._actions.add_server(server)
        if (step.event == "receive") != (step.message is not None):
            raise MalformedStepError('a step must have a message if, and only if, its event is "receive"')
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

    def _log_after(self, log: Log, step: msg.TraceStep, content: Content) -> Log:
        """Return the reported log. A step that installs a snapshot need not contain its entries."""
        change = step.log
        if change is None:
            if isinstance(step.message, msg.InstallSnapshot) and isinstance(content, Append):
                sent = content.entries
                return sent if step.state.commit >= sent.last >= log.first_difference(sent) else log
            return log
        if change.keep > log.last:
            raise MalformedStepError(f"a step keeps {change.keep} entries of a log that ends at {log.last}")
        self._properties.check_entries(change.keep, change.entries)
        entries = (LogEntry(entry.term, entry.configuration) for entry in change.entries)
        return log.cut(change.keep).followed_by(entries)

    def _check_known(self, sequence: ActionSequence, step: msg.TraceStep) -> None:
        """Check the match indexes of a leader and the votes of a candidate."""
        state, now = step.state, sequence.now
        if step.event == "start":
            self._matches.pop(step.server, None)
        term, matched = self._matches.get(step.server, (0, {}))
        matched = matched if term == now.current_term else {}
        members = self._newest_configuration(now)  # a server that is removed and added again starts at 0
        matched = {name: index for name, index in matched.items() if members.is_voter(name) or name in members.learners}
        for refusal in unexplained_counts(sequence, state, matched):
            self._note(step, refusal)
            known = dict(now.match_index)
            counted = {follower: max(index, known.get(follower, 0)) for follower, index in (state.match or {}).items()}
            votes = now.votes_granted | (state.votes or frozenset())
            sequence.now = replace(now, votes_granted=votes, match_index=tuple({**known, **counted}.items()))
        if state.match is not None:
            self._matches[step.server] = (now.current_term, {**matched, **state.match})


def read_header(lines: Lines) -> msg.TraceHeader:
    """Read the first line of a trace. Raises FormatError if it is missing or invalid."""
    text = next(iter(lines), None)
    if text is None:
        raise FormatError(lines.name, 0, "the trace has no steps")
    try:
        header = HEADER.decode(text)
    except (msgspec.DecodeError, RecursionError) as error:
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
    state = step.state
    known: dict[str, Any] = state.described()
    if step.log:
        known["log"] = f"{step.log.keep} kept, then terms {[entry.term for entry in step.log.entries]}"
    if step.sends:
        known["sends"] = "; ".join(map(str, step.sends))
    return known
