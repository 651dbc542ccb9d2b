"""Describe the steps of a recorded trace in sentences, for the explorer.

A trace records only the changes to each log. The validator reconstructs the full logs, so the steps are collected while
it runs. Only the last steps are kept, because a trace can have millions.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Sequence
from pathlib import Path
from typing import NamedTuple

from raftproof.common.errors import UsageError
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.judgement import Deviation
from raftproof.judging.monitors.network import without_id
from raftproof.judging.report.judgements import printed_text
from raftproof.judging.report.traces import trace_report
from raftproof.judging.trace.etcd.events import DECODER, NO_VOTE, ROLES, EtcdEvent, EtcdMessage
from raftproof.judging.trace.etcd.validator import EtcdTraceValidator
from raftproof.judging.trace.formats import FormatName
from raftproof.judging.trace.judge import check_trace
from raftproof.judging.trace.own_format import STEP, TraceValidator
from raftproof.narration.english_sentences import add_sentence, escaped_text, message_text
from raftproof.narration.records import (
    NarratedStep,
    Narration,
    Note,
    Place,
    ShownEntry,
    ShownMessage,
    ShownState,
)
from raftproof.oracle import trace_format as trace
from raftproof.oracle.guards import GUARDS_OF_SENDS
from raftproof.oracle.log import LogEntry, SpecLog

MAX_STEPS = 300
"""How many steps are shown from the end of a long run."""

MAX_ENTRIES = 10
"""How many entries are shown from the end of a long log."""

MAX_SERVERS = 50
MAX_COMMAND_LENGTH = 40

NEW_SERVER = ShownState("follower", term=0)

VERDICTS = {
    "accept": "The trace is accepted",
    "reject": "The trace is rejected",
    "inconclusive": "The trace is inconclusive",
    "deviates": "The trace deviates from Raft",
}

RecordedStep = trace.TraceStep | EtcdEvent
RecordedMessage = trace.Message | EtcdMessage


class ValidatedStep(NamedTuple):
    """A step of a trace, with what the validator knows about it.

    `log` is the server's log after the step. `deviations` lists the kinds of deviation that first occur in this step.
    """

    step: RecordedStep
    server: str
    log: SpecLog
    deviations: list[Deviation]


class MessageMatcher:
    """Pairs each received message with the step that sent it, so that the diagram can draw an arrow between them.

    Messages are matched by their content. With `has_ids`, their unique ids are compared too.
    """

    def __init__(self, narration: Narration, has_ids: bool = False) -> None:
        self._key: Callable[[RecordedMessage], Hashable] = (lambda message: message) if has_ids else content_of
        self._narration = narration
        # Positions in `narration.messages`, by the content of the message
        self._newest: dict[Hashable, int] = {}
        self._in_flight: dict[Hashable, deque[int]] = defaultdict(deque)

    def send(self, message: RecordedMessage, step: int) -> None:
        """Record that a step has sent a message. It is ignored if its sender or receiver is not in the diagram."""
        if isinstance(message, EtcdMessage):
            sender = message.source
            text = message.type
        else:
            sender = message.sender
            text = message_text(message)
        lanes = self._narration.lanes
        messages = self._narration.messages
        if sender in lanes and message.to in lanes:
            self._newest[self._key(message)] = len(messages)
            self._in_flight[self._key(message)].append(len(messages))
            messages.append(ShownMessage(lanes.index(sender), lanes.index(message.to), step, message.term, text))

    def receive(self, message: RecordedMessage) -> int | None:
        """Record that a message has arrived, and return its position in `narration.messages`.

        Equal messages are assumed to arrive in the order of sending. If all of them have already arrived, this one
        counts as a duplicate of the last.
        """
        content = self._key(message)
        if content not in self._newest:  # it was sent before the first step that is kept
            self.send(message, step=0)
        waiting = self._in_flight[content]
        return waiting.popleft() if waiting else self._newest.get(content)


def content_of(message: RecordedMessage) -> Hashable:
    return message if isinstance(message, EtcdMessage) else without_id(message)


class TraceWindow:
    """Collects the most recent steps of a trace while it is validated. Steps after number `end` are ignored."""

    def __init__(self, end: int | None = None) -> None:
        self._end = end
        self._steps: deque[ValidatedStep] = deque()
        self._earlier: dict[str, ValidatedStep] = {}  # the last step of each server before the window
        self._step_count = 0
        self._deviation_count = 0
        # The validator's logs have no commands. These are by index and term: of any server, and of each one, because
        # a faulty implementation may give two entries the same index and term.
        self._commands: dict[tuple[int, int], str] = {}
        self._own_commands: dict[str, dict[tuple[int, int], str]] = defaultdict(dict)
        self._logs: dict[str, dict[int, trace.TracedEntry]] = defaultdict(dict)  # as far as the window shows them

    def add(self, validator: TraceValidator | EtcdTraceValidator, step: RecordedStep) -> None:
        if self._step_count == self._end:
            return
        server = step.nid if isinstance(step, EtcdEvent) else step.server
        log = validator.log_of(server)
        if isinstance(step, trace.TraceStep) and step.log:  # the validator does not apply a rejected step
            log = log.cut(step.log.keep).followed_by(LogEntry(e.term, e.configuration) for e in step.log.entries)
        deviations = list(validator.deviations.values())
        self._steps.append(ValidatedStep(step, server, log, deviations[self._deviation_count :]))
        self._step_count += 1
        self._deviation_count = len(deviations)
        if len(self._steps) > MAX_STEPS:
            oldest = self._steps.popleft()
            self._earlier[oldest.server] = oldest

    def narration(self, title: str, footer: str) -> Narration:
        """Narrate the steps. Raises UsageError for too many servers."""
        servers = {*self._earlier, *(judged.server for judged in self._steps)}
        if len(servers) > MAX_SERVERS:
            raise UsageError(f"cannot draw {len(servers):,} servers: expected at most {MAX_SERVERS}")
        names = sorted(servers, key=lambda name: (len(name), name))  # "s2" before "s10"
        for judged in reversed(self._steps):
            self._commands |= commands_in(judged.step)
        states = {name: self._state_after(judged) for name, judged in self._earlier.items()}
        start = [states.get(name, NEW_SERVER) for name in names]
        narration = Narration(title, names, start, footer=footer, skipped=self._step_count - len(self._steps))
        matcher = MessageMatcher(narration)
        for number, judged in enumerate(self._steps, 1):
            self._own_commands[judged.server] |= commands_in(judged.step)
            told = self._step(judged, names.index(judged.server), states.get(judged.server))
            received = received_in(judged.step)
            if received is not None:
                told.kind = "receive"
                told.message = matcher.receive(received)
            for message in sent_in(judged.step):
                matcher.send(message, number)
            narration.steps.append(told)
            states[judged.server] = told.state
        return narration

    def _step(self, judged: ValidatedStep, lane: int, before: ShownState | None) -> NarratedStep:
        step = judged.step
        text = step.name if isinstance(step, EtcdEvent) else trace.EVENTS[step.event]
        told = NarratedStep(lane, "input", text, str(step), self._state_after(judged))
        told.notes = [
            Note("", f"Raft forbids this ({deviation.guard})", deviation.first.reason)
            for deviation in judged.deviations
        ]
        if isinstance(step, EtcdEvent):  # etcd records parts of steps, so its own names say more than a sentence
            told.is_key = step.name in ("BecomeLeader", "Commit")
            told.badge = step.state.term if step.name == "BecomeLeader" else None
            return told
        if before and step.event == "start":
            told.kind = "crash"
            told.text = "restarts"
        if step.log:
            kept = {index: entry for index, entry in self._logs[judged.server].items() if index <= step.log.keep}
            self._logs[judged.server] = kept | dict(enumerate(step.log.entries, step.log.keep + 1))
        members = [entry.configuration for entry in step.log.entries if entry.configuration] if step.log else []
        if step.event == "propose" and members:
            told.text = f"changes the membership to {members[-1]}"
        add_sentence(told, before or NEW_SERVER, step, self._logs[judged.server])
        if not told.text.startswith("sends") and any(found.guard in GUARDS_OF_SENDS for found in judged.deviations):
            told.text += escaped_text(step.sends, crashes=False)
        return told

    def _state_after(self, judged: ValidatedStep) -> ShownState:
        step = judged.step
        if isinstance(step, EtcdEvent):
            role = ROLES[step.role]
            vote = "" if step.state.vote == NO_VOTE else step.state.vote
            last = step.log
        else:
            role = step.state.role
            vote = step.state.vote or ""
            last = step.state.last
        offset = max(0, last - MAX_ENTRIES)
        log = []
        for index in range(offset + 1, last + 1):
            entry = judged.log.entry(index)
            key = (index, entry.term)
            command = self._own_commands[judged.server].get(key, self._commands.get(key, ""))
            if entry.change:
                command = str(entry.change) if isinstance(entry.change, trace.TraceConfiguration) else "change"
            log.append(ShownEntry(entry.term, command))
        return ShownState(role, step.state.term, vote, tuple(log), offset, step.state.commit, has_snapshot=False)


def commands_in(step: RecordedStep) -> dict[tuple[int, int], str]:
    """Return the commands that a step adds to its server's log, keyed by index and term."""
    if isinstance(step, EtcdEvent) or step.log is None:
        return {}
    entries = enumerate(step.log.entries, step.log.keep + 1)
    return {(index, entry.term): (entry.data or "")[:MAX_COMMAND_LENGTH] for index, entry in entries}


def received_in(step: RecordedStep) -> RecordedMessage | None:
    if isinstance(step, EtcdEvent):
        return None if step.name.startswith("Send") else step.msg
    return step.message


def sent_in(step: RecordedStep) -> Sequence[RecordedMessage]:
    if isinstance(step, EtcdEvent):
        return [step.msg] if step.msg and step.name.startswith("Send") else []
    return step.sends


def add_violation(narration: Narration, requirement: str, reason: str) -> None:
    breaks = f"neglects the duty {requirement}" if requirement in DUTIES else f"breaks {requirement}"
    narration.title = f"Step {narration.skipped + len(narration.steps)} {breaks}"
    if narration.steps:
        step = narration.steps[-1]
        subject = f"server {narration.lanes[step.lane]}" if requirement in DUTIES else "it"
        predicate = reason.removeprefix(subject) if reason.startswith(f"{subject} ") else f": {reason}"
        narration.explanation = f"Server {narration.lanes[step.lane]}{predicate}."
        others = [note for note in step.notes if note.text != reason]
        step.notes = [Note(requirement, f"This step {breaks}", reason, [Place(step.lane)]), *others]


def narrate_trace(path: Path, format: FormatName, end: int | None = None) -> Narration:
    """Validate a trace file, and describe its steps in sentences.

    The narration stops at the first rejected step, or at step number `end`. Raises UsageError and FormatError.
    """
    window = TraceWindow(end)

    def observe(validator: TraceValidator | EtcdTraceValidator, line: str) -> None:
        if validator.why_unknown:
            return  # the logs cannot be drawn
        window.add(validator, DECODER.decode(line).event if format == "etcd" else STEP.decode(line))

    judgement = check_trace(path, format, observe=observe)
    narration = window.narration(VERDICTS[judgement.verdict], printed_text(trace_report(judgement)))
    skipped = narration.skipped
    if skipped:
        narration.remarks.append(
            f"Not shown: the steps before step {skipped + 1:,}. To see them, pass an earlier step number to --at."
        )
    if judgement.violation and skipped + len(narration.steps) > judgement.checked:
        add_violation(narration, judgement.violation.requirement, judgement.violation.reason)
    return narration
