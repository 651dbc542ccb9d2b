"""Describe a library's steps in sentences while a user steps through the library in the explorer."""

from collections.abc import Sequence
from typing import Any, cast

from raftproof.checking.raft.process import CrashWithin
from raftproof.checking.report.behaviour import ExecutedEvent, SentEnvelope
from raftproof.checking.report.labels import PlainLabels
from raftproof.checking.report.model_narrator import Narrator
from raftproof.checking.report.raft_model_narrator import values_of
from raftproof.common.wording import counted
from raftproof.judging.adapter.model_checking.library_states import ReportedSteps
from raftproof.judging.adapter.model_checking.process import LibraryMessage, LibraryNode, LibrarySteps, ViolationError
from raftproof.judging.adapter.model_checking.system import node_of
from raftproof.judging.adapter.schedule_labels import describe_result
from raftproof.judging.trace.single_server_validator import ServerValidator
from raftproof.model import Deliver, Property, Send
from raftproof.narration.english_sentences import add_sentence, message_text
from raftproof.narration.records import NarratedStep, Note, ShownEntry, ShownMessage, ShownState
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.errors import UnknownStateError
from raftspec import properties


class LibraryLabels(PlainLabels):
    """Formats a library's servers and messages for display. Servers are numbered from 1, as in the adapter."""

    def process(self, pid: int) -> str:
        return str(pid + 1)

    def value(self, value: Any) -> str:
        return repr(value)

    def sends(self, sends: Sequence[Send]) -> list[str]:
        return list(dict.fromkeys(f"sends {message!r}" for _, message in sends))

    def changes(self, before: Any, after: Any) -> list[str]:
        return []


class LibraryNarrator(Narrator):
    """Describes a library's steps for the explorer, and marks those that the specification forbids.

    The explorer lets a run continue after a deviation, so this class validates each step itself.
    """

    def __init__(self, steps: LibrarySteps, invariants: Sequence[Property], footer: str, is_lagging: bool) -> None:
        super().__init__(invariants, LibraryLabels())
        self._steps = steps
        self._is_lagging = is_lagging
        spares = steps.library.names[steps.bounds.servers :]
        self._judge = ServerValidator(steps.library.header, spares, allow=(), remembers_past=steps.remembers_past)
        self.footer = footer

    def values(self, state: LibraryNode) -> dict[str, Any]:
        return values_of(self.state(state))

    def state(self, state: LibraryNode) -> ShownState:
        server = node_of(state).server
        log = (ShownEntry(e.term, "change" if e.configuration else e.data or "") for e in state.state.view.log)
        vote = "" if server.voted_for is None else self.labels.process(server.voted_for)
        return ShownState(server.role.value, server.current_term, vote, tuple(log), commit=server.commit_index)

    def message(self, sent: SentEnvelope) -> ShownMessage:
        to, sender, _ = sent.envelope
        shown = cast(LibraryMessage, sent.envelope.message).shown
        return ShownMessage(sender, to, sent.step, shown.term, f"{message_text(shown)} (term {shown.term})")

    def add_details(self, told: NarratedStep, transition: ExecutedEvent) -> None:
        node = cast(LibraryNode, transition.before.processes[told.lane])
        input: Any = transition.event.input
        if isinstance(input, CrashWithin):
            told.text = told.input = f"will crash in its next step, after {counted(input.outputs, 'output')}"
            return
        if transition.event.lost:
            return
        library_input = self._steps.library_input_of(node, input)
        told.text = told.input = str(library_input)
        if len(library_input.requests) > 1:
            told.kind = "crash"
        outcome = self._steps.library.outcome(node.state, library_input)
        if outcome is not None and outcome.report is not None and outcome.report.steps:
            steps = outcome.report.steps
            told.changes = [describe_result(step) for step in steps]
            if told.kind != "crash":
                add_sentence(told, self.state(node), steps[0], self._is_lagging)
            told.text += "".join(f"; it answers read {answer.read}" for step in steps for answer in step.answers)
            told.notes += self._deviation(node, input, outcome.report) if transition.error is None else []
        if transition.error is not None:
            try:  # a transition stores only the exception's text, so repeat the step to get the exception itself
                self._steps.step(node, input)
            except ViolationError as error:
                told.notes = [Note(error.violated, f"This step breaks {error.violated}", error.reason)]

    def _deviation(self, node: LibraryNode, input: Any, report: ReportedSteps) -> list[Note]:
        content = cast(LibraryMessage, input.message).content if isinstance(input, Deliver) else None
        message = self._steps.library_input_of(node, input).message
        try:
            self._judge.judge(node.monitor, node.state.view.log, report.steps, message, content)
        except (StepViolation, UnknownStateError) as error:
            reason = f"{error.action}: {error.reason}" if isinstance(error, StepViolation) else str(error)
            return [Note(properties.REFINES_THE_SPECIFICATION.name, "Raft forbids this", reason)]
        return []
