"""The input and the result of a diagnosis."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from raftproof.judging.judgement import Deviation, Violation
from raftproof.judging.threads.events import RunEvent
from raftproof.judging.threads.monitor import RunViolation
from raftproof.judging.threads.server_steps import ServerStep


class RunCause(NamedTuple):
    """A faulty step. `name` is that of the specification's guard, if the specification has a guard for the fault."""

    step: ServerStep
    name: str
    reason: str

    @property
    def deviation(self) -> Deviation:
        return Deviation(Violation(self.step.place, "", self.name, self.reason), self.name, is_unsafe=True)


@dataclass(frozen=True)
class RunEvidence:
    """A detailed run with a violation. The `steps` end at the violation, whereas the `events` may go on."""

    violation: RunViolation
    events: Sequence[RunEvent]
    steps: Sequence[ServerStep]
    servers: int
    is_readable: bool

    @property
    def violating_steps(self) -> list[ServerStep]:
        """The steps that show the violation; the last one completes it."""
        return [step for step in self.steps if step.position in self.violation.positions and not step.input]

    def history(self, server: int, first: int = 0, last: int | None = None) -> list[ServerStep]:
        """Return the steps of a server between two positions, both included."""
        positions = range(first, (self.violation.position if last is None else last) + 1)
        return [step for step in self.steps if step.server == server and step.position in positions]

    def request(self, call: int) -> RunEvent:
        return next(event for event in self.events if (event.kind, event.call) == ("call", call))

    def is_majority(self, count: int) -> bool:
        return 2 * count > self.servers
