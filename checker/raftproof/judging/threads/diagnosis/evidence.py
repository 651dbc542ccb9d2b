"""The data types for finding the cause of a violation: the evidence from a failing run, and the cause found."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from raftproof.judging.judgement import Deviation, Violation
from raftproof.judging.threads.events import RunEvent
from raftproof.judging.threads.monitor import RunViolation
from raftproof.judging.threads.server_steps import ServerStep


class RunCause(NamedTuple):
    """The step that caused a violation, with a name and an explanation for the mistake.

    If the step breaks a guard of the specification, `name` is the name of that guard.
    """

    step: ServerStep
    name: str
    reason: str

    @property
    def deviation(self) -> Deviation:
        return Deviation(Violation(self.step.place, "", self.name, self.reason), self.name, is_unsafe=True)


@dataclass(frozen=True)
class RunEvidence:
    """Everything that a diagnosis knows about a failing run.

    `steps` ends at the violation, whereas `events` covers the whole run. `is_readable` says whether the servers'
    internal states could be read.
    """

    violation: RunViolation
    events: Sequence[RunEvent]
    steps: Sequence[ServerStep]
    servers: int
    is_readable: bool

    @property
    def violating_steps(self) -> list[ServerStep]:
        """The steps that together violate the property, in order, such as the elections of two rival leaders."""
        return [step for step in self.steps if step.position in self.violation.positions and not step.input]

    def history(self, server: int, first: int = 0, last: int | None = None) -> list[ServerStep]:
        """Return the steps of `server` from event number `first` to `last`, or by default to the violation."""
        positions = range(first, (self.violation.position if last is None else last) + 1)
        return [step for step in self.steps if step.server == server and step.position in positions]

    def request(self, call: int) -> RunEvent:
        return next(event for event in self.events if (event.kind, event.call) == ("call", call))

    def is_majority(self, count: int) -> bool:
        return 2 * count > self.servers
