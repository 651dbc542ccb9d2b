"""Judge traces in raftproof's own format, step by step.

Each step shows the whole state of one server after an event. So there is nothing to search for: the validator takes the
actions of the specification that the step suggests, and compares their result with the reported state.

A step can be wrong in two ways. If no actions explain it, it deviates from the specification; many safe libraries
deviate, so the judgement goes on from the reported state. If it violates a safety property, it is rejected:
`SafetyValidator` checks only that.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from dataclasses import replace as with_fields
from functools import partial
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from raftproof.common.errors import FormatError
from raftproof.common.line_reader import Lines
from raftproof.common.saved_files import FileKind, parse_signature
from raftproof.common.wording import counted
from raftproof.judging.judgement import Deviation, OpenCondition, Violation
from raftproof.judging.trace.deviations import ObservedStep
from raftproof.judging.trace.formats import SUPPORTED_FORMATS, require_json_line
from raftproof.judging.trace.guards import JudgedGuard, allowed_guards, guard_of
from raftproof.judging.trace.late_messages import find_unsent, is_timely
from raftproof.judging.trace.missing_servers import UnprovedDeviation
from raftproof.judging.trace.network import MAX_REMEMBERED, NETWORKS, DuplicatingNetwork
from raftproof.judging.trace.pending_writes import DiskGuarantees, own_count
from raftproof.judging.trace.promises import Promise, promise_in, promise_of_disks, why_ruled_out
from raftproof.judging.trace.properties import SafetyMonitorState, Vote
from raftproof.judging.trace.read_quorums import ReadConfirmations
from raftproof.judging.trace.safety_only_validator import SafetyValidator, without_id
from raftproof.judging.trace.statistics import TraceDetails
from raftproof.judging.trace.voters import last_change_of_voters
from raftproof.model import Network
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import (
    FROM_LEADER,
    PRE_VOTES,
    Content,
    LeaderNotice,
    check_sent,
    content_of,
    infer_actions,
    is_refusal,
    unexplained_counts,
)
from raftproof.oracle.action_sequence import ActionSequence
from raftproof.oracle.actions import ActionEvaluator, Append, StepViolation
from raftproof.oracle.errors import MalformedStepError
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer
from raftspec import properties

__all__ = ["STEP", "SafetyValidator", "TraceValidator", "read_header", "without_id"]

HEADER = msgspec.json.Decoder(msg.TraceHeader)
STEP = msgspec.json.Decoder(msg.TraceStep)

NO_MATCHES: dict[str, int] = {}


class ReportedMatches(msgspec.Struct):
    """The match indexes that a leader has last reported in a term. They must not go back in this term."""

    term: int
    by_server: dict[str, int]


class FalseGuard(NamedTuple):
    """A precondition of the specification that a step has violated, with the data needed to report it later."""

    guard: JudgedGuard
    violation: StepViolation
    step: msg.TraceStep
    before: SpecServer | None
    number: int


class TraceValidator(SafetyValidator):
    """Checks each step against the specification as well as the safety properties. See `judge_trace` for arguments."""

    unit = "steps"
    against = "the specification (raftspec.raft) and the safety properties in Figure 3 of the Raft paper"
    allowable_conditions: tuple[OpenCondition, ...] = ()
    """The guesses that `--allow` could accept. There are none, because this trace format reports the whole state."""

    def __init__(
        self,
        header: msg.TraceHeader,
        network: Network | None = None,
        *,
        allow: Collection[str] = (),
        strict: bool = False,
        confirmations: ReadConfirmations | None = None,
        has_ended: Callable[[str], bool] | None = None,
        from_server_files: bool = False,
    ) -> None:
        super().__init__(header, network, has_ended)
        self._from_server_files = from_server_files
        self._arrived_promises = defaultdict[str, Promise](Promise)
        network = network or header.network
        self._network = NETWORKS[network]()
        # This second network keeps delivered messages. It distinguishes a message that arrives too often or too late
        # (harmless) from a message that was never sent (unsafe).
        self._all_sent = None if network is Network.DUPLICATING else DuplicatingNetwork()
        self._actions = ActionEvaluator(when_appended=self._when_appended, changed_at=last_change_of_voters)
        self._matches: dict[str, ReportedMatches] = {}
        self.unsent: dict[Hashable, tuple[str, int]] = {}
        """The messages that were received without having been sent, each with the file and the line of that step."""
        self._file = ""
        self._step: msg.TraceStep
        self._false_guards: list[FalseGuard] = []
        self._action_counts = defaultdict[str, int](int)
        self._writes: dict[str, DiskGuarantees] = {}
        self._allowed = allowed_guards(allow)
        self._is_strict = strict
        self._confirmations = confirmations
        self._actions.servers = self._names  # the list grows when a step mentions another server

    @property
    def details(self) -> TraceDetails:
        actions = dict(sorted(self._action_counts.items()))
        return TraceDetails(len(self._servers), actions, self.queue_steps[True], self.queue_steps[False])

    @property
    def open_conditions(self) -> tuple[str, ...]:
        """The reasons why the verdict is inconclusive: data or servers that the trace lacks, but that a check needs."""
        gaps = list(self.client_writes.doubts.values())
        is_decided = any(not deviation.is_allowed for deviation in self.deviations.values())
        if not is_decided and (gap := self._missing.describe_gap()):  # otherwise, it is a caveat
            gaps.append(gap)
        return (*gaps, self.why_unknown) if self.why_unknown else tuple(gaps)

    @property
    def caveats(self) -> tuple[str, ...]:
        caveats = list(self._properties.find_caveats(set(self._names) - self._servers.keys()))
        if gap := self._missing.describe_gap():
            caveats.append(gap)
        if self._properties.lacks_data:
            caveats.append('no entry has "data", so the commands were not compared')
        if entry := self._properties.copy_without_data:
            caveats.append(f'a copy of entry {entry.at} of term {entry.term} lacks its "data", and was not compared')
        if self.client_writes.has_repeated_values:
            caveats.append("commands repeat, so each acknowledgement was matched with the earliest possible entry")
        if beyond := self.queue_steps[False]:
            caveats.append(f"the proof does not cover the pending writes of {counted(beyond, 'step')}")
        return tuple(caveats)

    @property
    def step_deviations(self) -> Sequence[Deviation]:
        return [self._deviation(false_guard) for false_guard in self._false_guards]

    def judge_step(
        self, server: msg.TraceState, log: Sequence[msg.TracedEntry], step: msg.TraceStep
    ) -> Violation | None:
        """Judge a single step without the trace that has led to it. Use a new validator for each call.

        `server` and `log` are the server's state and entries before the step. They are assumed to be legal, as is the
        received message. Return the violation, or None; any deviations are in `step_deviations`.
        """
        name = step.server
        self._remembers_past = False
        before = replace(
            self._initial,
            current_term=server.term,
            voted_for=server.vote,
            log=SpecLog().followed_by(map(msg.term_and_change, log)),
            candidate=server.role == "candidate",
            leader=server.role == "leader",
            commit_index=server.commit,
        )
        self._servers[name] = with_reported_counts(before, server)
        self._matches[name] = ReportedMatches(server.term, server.match or {})
        vote = Vote(server.term, server.vote) if server.vote else None
        self._properties.restore(name, SafetyMonitorState(vote, must_keep=server.commit))
        self._properties.check_entries(0, log)
        if message := step.message:
            self._actions.reached.add(message.term)
            self._send(message, content_of(message, self._initial))
            if type(message) is msg.AppendEntries:
                self._properties.check_entries(message.prev_index, message.entries)
        return self.step(step)

    def members(self, server: str) -> frozenset[str]:
        configuration = self._newest_configuration(self._servers[server])
        return configuration.voters | configuration.learners

    def _newest_configuration(self, server: SpecServer) -> msg.TraceConfiguration:
        """Return the newest configuration that may be in effect. A trace need not show when a change is applied."""
        if self._actions.when_appended:
            return server.configuration
        return server.configuration_at(server.log.last_change(server.commit_index)) or server.configuration

    def line(self, lines: Lines, text: str) -> Violation | None:
        self._file = lines.name
        self._line = lines.number
        try:
            step = STEP.decode(text)
            self._require_known_cluster(step)
            return self.step(step)
        except (msgspec.DecodeError, MalformedStepError, RecursionError) as error:
            require_json_line(lines, text)
            raise lines.error(f"invalid step in format {msg.FORMAT}: {error}") from error

    def _where(self, number: int) -> str:
        if self._from_server_files:
            return f"step {number:,} (line {self._line:,} of {self._file})"
        return super()._where(number)

    def _require_known_cluster(self, step: msg.TraceStep) -> None:
        """Raise MalformedStepError if a server leads although no server of the header has recorded a step."""
        voters = self._initial.configuration.voters
        if step.state.role == "leader" and step.server not in voters and voters.isdisjoint(self._servers):
            raise MalformedStepError(
                f'server {step.server} leads, but the header\'s "servers" are {msg.in_braces(voters)}, which have no '
                "steps yet: expected the same names in the header and the steps, and the steps in time order"
            )

    def messages_sent_in(self, lines: Lines, text: str) -> list[Hashable]:
        """Return the messages that a line sends, without judging it. An invalid line sends none."""
        try:
            return [without_id(message) for message in STEP.decode(text).sends]
        except (msgspec.DecodeError, RecursionError):
            return []

    def _deviation(self, false_guard: FalseGuard) -> Deviation:
        guard, violation, step, before, number = false_guard
        first = self._described(violation, step, before, number)
        return Deviation(first, guard.name, guard.is_needed, 1, guard.name in self._allowed)

    def _note_deviation(self, violation: StepViolation) -> None:
        """Record a deviation from the specification. In strict mode, raise it unless the user has allowed it."""
        guard = guard_of(violation)
        if any(earlier.guard == guard for earlier in self._false_guards):
            return  # a guard counts once per step, even if the message to each follower violates it
        if guard.name not in self._allowed and (missing := self._could_justify(violation)):
            self._missing.excuse(self._where(self.checked + 1), missing)
            return
        step = self._step
        false_guard = FalseGuard(guard, violation, step, self._servers.get(step.server), self.checked + 1)
        self._false_guards.append(false_guard)
        if self._is_strict and guard.name not in self._allowed:
            raise violation
        known = self.deviations.get(guard.name)
        self.deviations[guard.name] = (
            with_fields(known, count=known.count + 1) if known else self._deviation(false_guard)
        )

    def _could_justify(self, violation: StepViolation) -> frozenset[str]:
        """Return the missing servers whose unrecorded steps could justify a deviation."""
        if type(violation) is UnprovedDeviation:
            return violation.missing
        step = self._step
        if violation.guard == "skip-terms":  # they may have started an election in that term
            return self._missing.names
        if not may_be_interrupted(step):
            return frozenset()
        # The step does not report its input, which may have been their entries or their votes.
        before, missing = self._servers[step.server], self._missing.names
        if violation.guard == "lead-without-a-quorum":
            return missing if before.configuration.is_quorum(before.votes_granted | missing) else frozenset()
        if violation.guard != "log-changes-without-entries":
            return frozenset()
        leader = self._properties.leader_of(step.state.term)
        return missing & {leader} if leader else missing

    def _server_after(self, step: msg.TraceStep, before: SpecServer) -> SpecServer:
        """Check `step` against the specification, note its deviations, and return the server's state after it."""
        self._step = step
        self._false_guards.clear()
        content = None if step.message is None else self._receive(step.message)
        log = before.log if step.log is None and content is None else self._log_after(before.log, step, content)
        self._remember(step, before, log)
        if self._has_pending_writes:
            sequence = self._explained_with_pending_writes(step, before, content, log)
        else:
            sequence = self._explained_with_sends(step, before, content, log)
        if sequence.now.leader and not before.leader and (rival := self._missing.leader_of(step.state.term)):
            self._note_second_leader(rival, step.server, step.state.term)
        for action in sequence.taken:
            self._action_counts[action] += 1
        if self._confirmations:
            self._confirmations.note_step(step, sequence.now)
            for answer in step.answers:
                if violation := self._confirmations.check_answer(step.server, answer):
                    self._note_deviation(violation)
        return sequence.now

    def _state_before_first_start(self, step: msg.TraceStep) -> SpecServer:
        server = super()._state_before_first_start(step)
        self._actions.reached.add(server.current_term)
        self._writes[step.server] = DiskGuarantees(server.current_term)
        return server

    def _check_content(self, step: msg.TraceStep, prev: int, entries: Sequence[msg.TracedEntry], is_sent: bool) -> None:
        """Check Log Matching for stored or sent entries: the same index and term must always have the same content.

        A mismatch is also noted as a deviation, so that the report can name the action that changed the entry. No other
        check would notice, because the specification does not model the commands in entries.
        """
        try:
            super()._check_content(step, prev, entries, is_sent)
        except StepViolation as violation:
            before = self._servers.get(step.server, self._initial)
            blamed = None
            if is_sent:
                blamed = ("AppendEntries", "append_entry")
            elif type(step.message) is msg.AppendEntries:
                blamed = ("HandleAppendEntries", "log")
            elif before.leader and step.state.role == "leader" and prev < before.log.last:
                blamed = (properties.LEADER_APPEND_ONLY.name, "log")
            if blamed and not self._is_strict:
                self._note_deviation(StepViolation(blamed[0], violation.reason, blamed[1]))
            raise

    def _explained(self, step: msg.TraceStep, before: SpecServer, content: Content, log: SpecLog) -> ObservedStep:
        """Reproduce `step` with actions of the specification, note each deviation, and return those actions."""
        may_have_crashed = may_be_interrupted(step)
        if may_have_crashed and step.state.role == "candidate" and log.term_at(log.last) == step.state.term:
            step = replace(step, state=replace(step.state, role="follower"))  # it has won, so its campaign is over
        sequence = ObservedStep(self._actions, step, before, log, self._note_deviation)
        state = step.state
        if may_have_crashed and state.role == "follower":
            sequence.store_part_of(content for _, content in self._deliverable_to(step.server))
            sequence.count_unreported_vote(message for message, _ in self._deliverable_to(step.server))
            sequence.delete_divergent_entries(content for _, content in self._deliverable_to(step.server))
        elif type(content) is LeaderNotice:
            sequence.delete_divergent_entries([content])
        sequence.return_from_pre_votes()
        if step.event != "start":
            infer_actions(sequence, step, content, log)
        else:
            self._start(sequence, step.server)
        if not sequence.is_explained():
            sequence.commit_acknowledged(content)
            sequence.compare(self._properties.log_of_leader(state.term))
        if type(content) is Append:
            sequence.note_commit(content)
        if state.match is not None or state.votes is not None:
            self._check_counts(sequence, state)
        sequence.note_pre_votes(self._step.sends)
        if sequence.led is not None and sequence.led is not before:
            self._remember(step, sequence.led, log)
        return sequence

    def _deliverable_to(self, server: str) -> Iterable[tuple[msg.Message, Content]]:
        """Return the messages that `server` may have been handling when it crashed.

        The trace does not report which message that was, so any message sent to the server qualifies.
        """
        sent = (self._all_sent or self._network).all_sent()
        return ((message, content) for message, content in sent if message.to == server)

    def _explained_with_sends(
        self, step: msg.TraceStep, before: SpecServer, content: Content, log: SpecLog
    ) -> ObservedStep:
        """Check a step and its sent messages against the specification, if the library writes to disk synchronously.

        Return the specification's actions that reproduce the step.
        """
        late_contents = {}
        for position, message in enumerate(step.sends):
            if origin := self._earlier_origin(message, before):
                late_contents[position] = self._content_of(message, origin)
        own_step = step
        if late_contents:  # a late response says nothing about how the server handles the present request
            own_sends = (message for position, message in enumerate(step.sends) if position not in late_contents)
            own_step = replace(step, sends=tuple(own_sends))
        sequence = self._explained(own_step, before, content, log)
        for position, message in enumerate(step.sends):
            if position in late_contents:
                self._send(message, late_contents[position])
            else:
                self._check_sent(sequence, message)
        if self._remembers_past and (unsent := list(find_unsent(own_step, sequence.now))):
            self._pasts[step.server] = self._pasts[step.server].with_unsent(unsent)
            if type(content) is Append:
                sequence.note_matching_entries(content)
        return sequence

    def _earlier_origin(self, message: msg.Message, before: SpecServer) -> SpecServer | None:
        """If `message` is being sent late, return the state that its sender had when it created the message.

        A library may create a message in one step and send it in a later one. Such a message must be checked against
        the earlier state. Returns None if the message should be checked as part of the current step, either because it
        is not late or because the earlier state does not justify it.
        """
        if not self._remembers_past or self._step.event == "start":
            return None
        past = self._pasts[message.sender]
        is_held = bool(past.unsent) and past.may_hold(message)
        if not is_held and is_timely(message, self._step.state):
            return None
        if not getattr(message, "commit", 0) and (type(message) in PRE_VOTES or is_refusal(message)):
            return before if is_held else None
        origin = past.origin_of(message, before).server
        trial = ActionSequence(self._actions, message.sender, origin)
        return origin if trial.allows(partial(check_sent, message=message)) else None

    def _check_sent(self, sequence: ActionSequence, message: msg.Message) -> None:
        content = self._content_of(message, sequence.now)
        check_sent(sequence, message, content)
        self._send(message, content)

    def _content_of(self, message: msg.Message, sender: SpecServer) -> Content:
        if type(message) is msg.Other and self._remembers_past:
            is_current = message.term == sender.current_term
            leader = sender if sender.leader and is_current else self._pasts[message.sender].leader_of(message.term)
            # An announced commit index must keep the term in which the sender has learned it.
            if leader is not None and (is_current or not message.commit):
                return LeaderNotice.from_leader(leader)
        return content_of(message, sender)

    def _explained_with_pending_writes(
        self, step: msg.TraceStep, before: SpecServer, content: Content, log: SpecLog
    ) -> ObservedStep:
        """Check a step and its sent messages against the specification, if the library writes to disk asynchronously.

        A message may have waited for a write, so it is checked against the state in which it was built. Each vote,
        acknowledgement and commit is also checked against the disk. Return the specification's actions that reproduce
        the change in memory.
        """
        writes = self._writes[step.server]
        writes.begin_step(step)
        start = before
        if step.event == "start":
            invented = list(writes.invented_state(before))
            has_campaigned = bool(invented) and step.state.role in ("candidate", "leader")
            for violation in () if has_campaigned else invented:
                self._note_deviation(violation)
            start = self._actions.configured(writes.after_crash(before, has_campaigned))
        elif step.event == "fail":
            start = self._actions.configured(writes.after_rollback(before, log))
        # Other messages are checked separately below, because they may have waited for the writes of earlier steps.
        pre_votes = [sent for sent in step.sends if type(sent) in PRE_VOTES and not self._earlier_origin(sent, before)]
        own_step = replace(step, sends=tuple(pre_votes))
        sequence = self._explained(own_step, start, content, log)
        if type(content) is Append:
            sequence.note_matching_entries(content)
        now = sequence.now
        writes.leave(before, sequence.led or now)
        writes.leave(sequence.led or now, now)
        if step.event == "start":
            writes.forget_past()
        for violation in writes.invented_state(start, before, now):
            self._note_deviation(violation)
        self._check_queued_sends(sequence, own_step)
        leader = now if now.leader else sequence.led
        counted_itself = own_count(step.server, start, leader) if leader else 0
        for violation in writes.broken_guarantees(step, now, self._pasts[step.server], counted_itself):
            self._note_deviation(violation)
        self.queue_steps[writes.is_within_queue_model(step)] += 1
        return sequence

    def _check_queued_sends(self, sequence: ActionSequence, own_step: msg.TraceStep) -> None:
        """Check each sent message against the state in which it was built. Those in `own_step` were built just now."""
        server, now = sequence.n, sequence.now
        past = self._pasts[server]
        for message in self._step.sends:
            origin = past.origin_of(message, now).server
            if message in own_step.sends:
                self._check_sent(sequence, message)
            elif type(message) in PRE_VOTES:  # `_earlier_origin` has found the step that built it
                self._send(message, content_of(message, origin))
            else:
                self._check_sent(ActionSequence(self._actions, server, origin, self._note_deviation), message)
        if own_step.state.role == "pre-candidate" or type(own_step.message) is msg.PreVote:
            self._pasts[server] = past.with_unsent(find_unsent(own_step, now))

    def _start(self, sequence: ObservedStep, server: str) -> None:
        self._actions.add_server(server)
        self._matches.pop(server, None)
        closed_term = self._pasts[server].closed_term if self._remembers_past else self._step.state.term
        sequence.start(self._servers.get(server), closed_term)

    def _send(self, message: msg.Message, content: Content) -> None:
        link = (message.sender, message.to)
        message = without_id(message)
        self._network.send(link, message, content)
        if self._is_recording:
            self._actions.add_server(message.to)
            self._missing.note_shared(message.to, content)
        if self._all_sent is not None:
            self._all_sent.send(link, message, content)

    def _receive(self, message: msg.Message) -> Content:
        """Remove a received message from the simulated network, and return what it carried when it was sent."""
        message = without_id(message)
        try:
            content: Content = self._network.receive((message.sender, message.to), message)
        except StepViolation:
            return self._receive_unexpected(message)
        if self._from_server_files:
            self._arrived_promises[message.sender] = self._arrived_promises[message.sender].joined(promise_in(message))
        return content

    def _receive_unexpected(self, message: msg.Message) -> Content:
        """Record a deviation for a message that should not have arrived, and return its likely content.

        The message was either never sent, or was duplicated or reordered by a network that should not do so. A missing
        sender may instead have sent it, or sent it again, in an unrecorded step.
        """
        sender = message.sender
        self._actions.add_server(sender)
        missing = frozenset([sender] if sender in self._missing else [])
        try:
            content: Content = (self._all_sent or self._network).receive((sender, message.to), message)
        except StepViolation:
            reason, excusing = "the sender has sent no such message", missing
            if not missing:
                self._note_unsent(message)
            elif impossibility := self._why_impossible(message):
                reason, excusing = impossibility, frozenset()
            self._note_deviation(UnprovedDeviation("Network", reason, "receive-what-nobody-sent", excusing))
            return self._receive_from_missing(self._step, message) if missing else self._content_if_sent_now(message)
        reason = "the message has already arrived, or a later one has"
        self._note_deviation(UnprovedDeviation("Network", reason, "repeat-or-reorder-messages", missing))
        return content

    def _why_impossible(self, message: msg.Message) -> str:
        """Say why no unrecorded step of a missing server can have sent `message`, or return "" if one can."""
        sender = message.sender
        if not self._missing.may_have_sent(message):
            return f"server {sender} acknowledges an entry that was never sent to it"
        if sender not in self._servers:
            return ""
        states = [self._servers[sender], *(past.server for past in self._pasts[sender].states)]
        why = why_ruled_out(message, self._promise_of(sender), states)
        return why and f"server {sender} cannot have sent this message after its last recorded step, because {why}"

    def _promise_of(self, server: str) -> Promise:
        """Return the term and the vote of a recorded server that no crash can undo."""
        if self._from_server_files:  # they record a step before it is durable, so only an arrival proves that it was
            return self._arrived_promises[server]
        if self._has_pending_writes:
            return self._writes[server].promise
        return promise_of_disks([*self._pasts[server].fallbacks, self._servers[server]])

    def _note_unsent(self, message: msg.Message) -> None:
        # A finding from before the first such message does not depend on the order of the lines, and must stay.
        has_finding = any(found.is_unsafe and not found.is_allowed for found in self.deviations.values())
        if (self.unsent or not has_finding) and len(self.unsent) < MAX_REMEMBERED:
            self.unsent.setdefault(message, (self._file, self._line))

    def _receive_from_missing(self, step: msg.TraceStep, message: msg.Message) -> Content:
        content = super()._receive_from_missing(step, message)
        leader = self._properties.leader_of(message.term) or self._missing.leader_of(message.term)
        if type(message) in FROM_LEADER:
            self._properties.note_unrecorded_leader(message.sender, message.term)
            if leader != message.sender:
                self._note_second_leader(message.sender, leader, message.term)
        return None if leader not in (None, message.sender) and type(content) is LeaderNotice else content

    def _note_second_leader(self, missing: str, leader: str | None, term: int) -> None:
        """Record the least that has gone wrong: without its steps, the `missing` server need not have been elected."""
        reason = f"server {missing} sends a leader's messages in term {term}, but server {leader} leads that term"
        self._note_deviation(StepViolation("AppendEntries", reason, "append-entries-from-anyone"))

    def _check_counts(self, sequence: ActionSequence, state: msg.TraceState) -> None:
        """Check that a leader's match indexes and a candidate's votes are justified by the replies it has received."""
        now = sequence.now
        earlier = NO_MATCHES
        if state.match is not None:
            last = self._matches.get(sequence.n)
            if last is None or last.term != now.current_term or last.by_server != state.match:
                earlier = self._earlier_matches(sequence.n, now)
                self._matches[sequence.n] = ReportedMatches(now.current_term, earlier | state.match)
        for violation in unexplained_counts(sequence, state, earlier):
            self._note_deviation(violation)
            sequence.now = with_reported_counts(now, state)
            for server in (*(state.votes or ()), *(state.match or ())):
                self._actions.add_server(server)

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


def may_be_interrupted(step: msg.TraceStep) -> bool:
    """Return whether a step looks like the writes that a server has made for an unreported input before a crash."""
    return step.event == "other" and step.log is not None and not step.sends


def with_reported_counts(server: SpecServer, state: msg.TraceState) -> SpecServer:
    """Return `server` with the reported votes and match indexes added, even if no message justifies them.

    This lets checking continue after a server has miscounted.
    """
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
        if parse_signature(text).file_kind is FileKind.ETCD_TRACE:
            raise lines.error("this is a trace of etcd's raft: omit --format raftproof") from error
        require_json_line(lines, text, is_first=True)
        advice = "" if msg.FORMAT in text else f"; {SUPPORTED_FORMATS}"
        raise lines.error(f"invalid header in format {msg.FORMAT}: {error}{advice}") from error
    if header.format != msg.FORMAT:
        raise lines.error(f"the format is {header.format!r}, expected {msg.FORMAT!r}")
    if not header.servers:
        raise lines.error("the header names no servers")
    if len({*header.servers, *header.learners}) < len(header.servers) + len(header.learners):
        raise lines.error("the header names a server twice")
    return header
