"""The input and the result of a diagnosis."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from raftproof.judging.judgement import Deviation, Violation
from raftproof.judging.threads.events import RunEvent
from raftproof.judging.threads.monitor import RunViolation
from raftproof.judging.threads.server_steps import ServerMoment


class RunCause(NamedTuple):
    """A faulty moment. `name` is that of the specification's guard, if the specification has a guard for the fault."""

    moment: ServerMoment
    name: str
    reason: str

    @property
    def deviation(self) -> Deviation:
        return Deviation(Violation(self.moment.place, "", self.name, self.reason), self.name, is_unsafe=True)


@dataclass(frozen=True)
class RunEvidence:
    """A detailed run with a violation. The `moments` end at the violation, whereas the `events` may go on."""

    violation: RunViolation
    events: Sequence[RunEvent]
    moments: Sequence[ServerMoment]
    servers: int
    is_readable: bool

    @property
    def witnesses(self) -> list[ServerMoment]:
        """The moments that show the violation; the last one completes it."""
        return [moment for moment in self.moments if moment.position in self.violation.witnesses and not moment.input]

    def history(self, server: int, first: int = 0, last: int | None = None) -> list[ServerMoment]:
        """Return the moments of a server between two positions, both included."""
        positions = range(first, (self.violation.position if last is None else last) + 1)
        return [moment for moment in self.moments if moment.server == server and moment.position in positions]

    def request(self, call: int) -> RunEvent:
        return next(event for event in self.events if (event.kind, event.call) == ("call", call))

    def is_majority(self, count: int) -> bool:
        return 2 * count > self.servers
