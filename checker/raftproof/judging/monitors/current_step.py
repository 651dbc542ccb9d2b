"""Remember which step is being judged, and describe it for a report."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from raftproof.common.line_reader import Lines
from raftproof.common.wording import listed
from raftproof.judging.judgement import Violation
from raftproof.oracle import trace_format as msg
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.guards import GUARDS_OF_SENDS, guard_of
from raftproof.oracle.server_state import SpecServer


class TraceFile(NamedTuple):
    """The file from which the steps come. Unlike an adapter's run, it may lack steps and optional fields."""

    lines: Lines
    has_ended: Callable[[str], bool]
    """Returns whether the file has no further steps of a server."""
    is_merged: bool = False
    """Whether it was merged from the files of our own servers."""


class CurrentStep:
    """The step that is being judged, or was judged last. Describing it is slow, and so happens only on demand."""

    step: msg.TraceStep

    def __init__(self, file: TraceFile | None) -> None:
        self._file = file
        self._number = 0
        self._before: SpecServer | None = None
        self._last_sends: dict[str, tuple[msg.Message, ...]] = {}

    def begin(self, number: int, step: msg.TraceStep, before: SpecServer | None) -> None:
        """Move on to the next step. `before` is the state of its server, or None if that is unknown."""
        self.step = step
        self._number = number
        self._before = before
        if step.sends and step.event != "start":
            self._last_sends[step.server] = step.sends

    @property
    def where(self) -> str:
        if self._file is None:
            return f"step {self._number:,}"
        lines = self._file.lines
        of_file = f" of {lines.name}" if self._file.is_merged else ""
        return f"step {self._number:,} (line {lines.number:,}{of_file})"

    def describe(self, violation: StepViolation) -> Violation:
        """Turn a StepViolation into a `Violation` for the report. It names a wrong or escaped message."""
        step = self.step
        event = str(step)
        if step.sends and guard_of(violation).name in GUARDS_OF_SENDS:
            event += f", and sends {messages_text(step.sends)}"
        if step.event == "start" and (escaped := self._last_sends.get(step.server)):
            event += f"; before the crash, it last sent {messages_text(escaped)}"
        known = self._before.described() if self._before else {}
        return Violation(
            self.where, event, violation.action, violation.reason, known, reported(step), violation.precondition
        )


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
