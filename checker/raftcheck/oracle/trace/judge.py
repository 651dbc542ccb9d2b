"""Judges traces in raftproof's own format.

Every step should be a sequence of actions of the specification, and must not break a promise of Raft.
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import replace as with_fields
from typing import Any

import msgspec
from msgspec.structs import replace

from raftcheck.explain import steps as msg
from raftcheck.explain.actions import ACTIONS, Actions, ActionSequence, Append, Refused
from raftcheck.explain.inference import (
    Content,
    check_sent,
    content_of,
    infer_actions,
    require_equal,
    unexplained_counts,
)
from raftcheck.explain.log import Log, LogEntry
from raftcheck.explain.server import Server
from raftcheck.model import ModelError
from raftcheck.oracle.judgement import Difference, Rejection, UnreadableError
from raftcheck.oracle.lines import Lines
from raftcheck.oracle.trace.network import NETWORKS, UndecidedError, UnknownStateError
from raftcheck.oracle.trace.properties import SafetyProperties

HEADER, STEP = msgspec.json.Decoder(msg.TraceHeader), msgspec.json.Decoder(msg.TraceStep)

RULES = (*ACTIONS, "Network")
"""The rules from which a step may differ."""


class MalformedStepError(ModelError):
    """Raised for a step that contradicts itself: an error of the recording, not of the implementation."""


class StepJudge:
    """Judges the steps of a cluster one by one. `checked` counts them.

    After a step that no action explains, while no promise of Raft is broken, judging continues from the reported state.
    `differences` has these steps: one for each action and false condition. If `strict`, the first one whose rule is not
    in `allow` is rejected.
    """

    unit = "steps"
    against = "the actions of the specification (raftspec.raft) and the safety properties of Raft (Figure 3)"

    def __init__(
        self,
        header: msg.TraceHeader,
        network: msg.NetworkName | None = None,
        *,
        allow: Collection[str] = (),
        strict: bool = False,
    ) -> None:
        members = msg.TraceConfiguration(frozenset(header.servers), learners=frozenset(header.learners))
        self.checked = 0
        self._network = NETWORKS[network or header.network]()
        self.assumptions = (self._network.meaning, "the changes of a step are durable before its messages are sent")
        when_appended = header.configuration_from == "appended"
        self._actions = Actions(lambda change, _, members: change == members, when_appended)
        self._servers: dict[str, Server] = {}
        self._first = {name: initial_server(members) for name in (*header.servers, *header.learners)}
        self._matches: dict[str, tuple[int, dict[str, int]]] = {}
        self._properties = SafetyProperties()
        self._taken: Counter[str] = Counter()
        self._allow, self._is_strict = allow, strict
        self.differences: dict[tuple[str, str], Difference] = {}
        self._line = 0
        for server in self._first:
            self._actions.add_server(server)

    @property
    def details(self) -> dict[str, Any]:
        taken = ", ".join(f"{name} {count:,}" for name, count in sorted(self._taken.items()))
        return {"servers": len(self._servers), "actions": taken or "none"}

    def log_of(self, server: str) -> Log:
        return self._servers[server].log if server in self._servers else Log()

    def members(self, server: str) -> frozenset[str]:
        """Return the members of the cluster, as a server knows them."""
        configuration = self._servers[server].configuration
        return configuration.voters | configuration.learners

    def line(self, lines: Lines, text: str) -> Rejection | None:
        """Judge the step in a line. Raises UnreadableError if it is invalid."""
        self._line = lines.number
        try:
            return self.step(STEP.decode(text))
        except (msgspec.DecodeError, MalformedStepError, RecursionError) as error:
            raise lines.error(f"invalid step in format {msg.FORMAT}: {error}") from error

    def step(self, step: msg.TraceStep) -> Rejection | None:
        """Judge a step; return a rejection or None. Raises UndecidedError. Do not call it again after a rejection."""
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
        is_allowed = refusal.action in self._allow
        if self._is_strict and not is_allowed:
            raise refusal
        kind = (refusal.action, refusal.guard)
        known = self.differences.get(kind) or Difference(self._rejection(step, refusal), 0, is_allowed)
        self.differences[kind] = with_fields(known, count=known.count + 1)

    def _judge(self, step: msg.TraceStep, before: Server | None) -> None:
        self._require_fields(step, before)
        known, content = before or self._first_of(step.server), self._receive(step)
        sequence = ActionSequence(self._actions, step.server, known)
        self._explain(sequence, step, content)
        self._check_known(sequence, step)
        for sent in step.sends:
            try:
                check_sent(sequence, sent)
            except Refused as refusal:
                self._note(step, refusal)
        self._properties.check(step.server, known, sequence.now, step.sends, starts=step.event == "start")
        for sent in step.sends:
            self._network.send((sent.sender, sent.to), without_id(sent), content_of(sent, sequence.now))
            if isinstance(sent, msg.AppendEntries):
                self._properties.check_data(sent.prev_index, sent.entries)
        self._servers[step.server] = sequence.now
        self._taken.update(sequence.taken)

    def _explain(self, sequence: ActionSequence, step: msg.TraceStep, content: Content) -> None:
        """Take the actions that lead to the reported state. If no action explains it, take over the state."""
        log = self._log_after(sequence.now.log, step, content)
        try:
            if step.event != "start":
                infer_actions(sequence, step, content, log)
            elif step.server in self._servers:
                restart(sequence, step)
            require_equal(sequence, step.state, log)
        except Refused as refusal:
            self._note(step, refusal)
            if step.state.last > log.last:
                reason = f"the log of {step.server} is unknown: it ends at {step.state.last}, not at {log.last}"
                raise UnknownStateError(reason) from refusal
            log = log.cut(step.state.last)
            leaders = self._properties.log_of_leader(step.state.term)
            sequence.observe(step.state, log, log.common_with(leaders) if leaders else 0)

    def _receive(self, step: msg.TraceStep) -> Content:
        message = step.message
        if message is None:
            return None
        try:
            content: Content = self._network.receive((message.sender, message.to), without_id(message))
        except Refused as refusal:
            self._note(step, refusal)
            return content_of(message, self._servers.get(message.sender) or self._first_of(message.sender))
        return content

    def _require_fields(self, step: msg.TraceStep, before: Server | None) -> None:
        """Raise MalformedStepError if a step contradicts itself, UndecidedError if the trace begins too late."""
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
            raise UndecidedError(f"server {step.server} does not start with an empty log in term 0")

    def _first_of(self, server: str) -> Server:
        """Return the initial state of a server. One that joins later does not know the members."""
        return self._first.get(server, initial_server(msg.TraceConfiguration()))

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
        self._properties.check_data(change.keep, change.entries)
        entries = (LogEntry(entry.term, entry.configuration) for entry in change.entries)
        return log.cut(change.keep).followed_by(entries)

    def _check_known(self, sequence: ActionSequence, step: msg.TraceStep) -> None:
        """Check the match indexes of a leader and the votes of a candidate."""
        state, now = step.state, sequence.now
        if step.event == "start":
            self._matches.pop(step.server, None)
        term, matched = self._matches.get(step.server, (0, {}))
        matched = matched if term == now.current_term else {}
        members = now.configuration  # a server that is removed and added again starts at 0
        matched = {name: index for name, index in matched.items() if members.is_voter(name) or name in members.learners}
        for refusal in unexplained_counts(sequence, state, matched):
            self._note(step, refusal)
            known = dict(now.match_index)
            counted = {follower: max(index, known.get(follower, 0)) for follower, index in (state.match or {}).items()}
            votes = now.votes_granted | (state.votes or frozenset())
            sequence.now = replace(now, votes_granted=votes, match_index=tuple({**known, **counted}.items()))
        if state.match is not None:
            self._matches[step.server] = (now.current_term, {**matched, **state.match})


def restart(sequence: ActionSequence, step: msg.TraceStep) -> None:
    """Start a server after a crash, with the reported configuration if it was ever in force there."""
    past, wanted = sequence.now.configurations, step.state.configuration
    index, members = next((one for one in past if one[1] == wanted), past[-1])
    sequence.restart(step.state.commit, index, members)


def read_header(lines: Lines) -> msg.TraceHeader:
    """Read the first line of a trace. Raises UnreadableError if it is missing or invalid."""
    text = next(iter(lines), None)
    if text is None:
        raise UnreadableError(lines.name, 0, "the trace has no steps")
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


def initial_server(members: msg.TraceConfiguration) -> Server:
    return Server(configuration=members, configurations=((0, members),))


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
