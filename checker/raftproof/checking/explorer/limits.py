"""The bounds of a cluster in the explorer.

A check needs bounds to finish, but a user who steps by hand or presses Play does not. So the explorer's model has no
bounds. A bound that the user asks for is applied to the list of next steps instead, where the page can name it. Only a
search needs a finite model, and gets bounds that leave room beyond the current state.
"""

import sys
from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import Any

from raftproof.checking.raft import Bounds
from raftproof.checking.raft.system import LIMITED_BY, Counts
from raftproof.common.wording import listed

NO_LIMIT = sys.maxsize

EVERYDAY_EVENTS = ("writes", "crashes", "heartbeats")
"""The events that the explorer offers unless the user sets their bound to 0."""

OPTIONAL_EVENTS = ("reads", "compactions", "transfers", "quorum_timeouts", "changes")
"""The events that the explorer offers only if their bound is not 0."""


class OpenBounds(Bounds):
    """Bounds that are derived from valid ones, and whose counts may exceed the maximum of a check."""

    def __post_init__(self) -> None:
        pass


@dataclass(frozen=True)
class ExplorerLimits:
    """The `bounds` of the command line or of a saved file. Only those `named` by the user apply while stepping."""

    bounds: Bounds
    named: Collection[str] = ()

    def for_inputs(self) -> Bounds:
        """Return the bounds from which a server lists its inputs. Any write in the list stands for the next write."""
        events = {name: max(1, getattr(self.bounds, name)) for name in EVERYDAY_EVENTS}
        return self._with(terms=NO_LIMIT, candidates={}, cut=(), **events)

    def for_constraint(self) -> Bounds:
        """Return bounds that forbid none of the inputs."""
        bounds = self.for_inputs()
        events: dict[str, Any] = {name: NO_LIMIT for name in LIMITED_BY.values() if getattr(bounds, name)}
        return replace(bounds, **events)

    def for_display(self) -> Bounds:
        """Return the bounds that the user experiences while stepping."""
        return replace(self.for_constraint(), **{name: getattr(self.bounds, name) for name in self.named})

    def for_search(self, term: int, counts: Counts) -> Bounds:
        """Return finite bounds that allow at least one more term, and one more event of each kind that they contain."""
        used = {"terms": term} | dict.fromkeys(LIMITED_BY.values(), 0)
        for count, name in LIMITED_BY.items():
            used[name] = max(used[name], getattr(counts, count))
        numbers = {}
        for name, so_far in used.items():
            bound = getattr(self.bounds, name)
            numbers[name] = max(bound, so_far + (bound > 0 and name not in self.named))
        return self._with(**numbers)

    def exceeded(self, term: int, before: Counts, after: Counts) -> set[str]:
        """Return the named bounds that forbid a step, given the term that it starts, if any, and its counts."""
        reached = [("terms", term)]
        for count, name in LIMITED_BY.items():
            if getattr(after, count) > getattr(before, count):
                reached.append((name, getattr(after, count)))
        return {name for name, number in reached if name in self.named and number > getattr(self.bounds, name)}

    def explain(self, exceeded: Collection[str]) -> str:
        """Return a notice that tells the user which of their bounds forbid further steps."""
        names = sorted(exceeded)
        options = [f"{option_of(name)} {getattr(self.bounds, name)}" for name in names]
        events = [name.replace("_", " ") for name in names]
        return (
            f"You started the explorer with {listed(options)}, so no further {listed(events, 'or')} are possible. "
            f"To allow more, restart it with {'higher numbers' if names[1:] else 'a higher number'}."
        )

    def describe_optional(self, omitted: Collection[str]) -> str:
        """Return a sentence that names the options for the events that are turned off, but not `omitted`."""
        options = [option_of(name) for name in OPTIONAL_EVENTS if not (getattr(self.bounds, name) or name in omitted)]
        return f"For other kinds of events, start the explorer with {listed(options, 'or')}." if options else ""

    def _with(self, **changes: Any) -> Bounds:
        return OpenBounds(**(vars(self.bounds) | changes))


def option_of(bound: str) -> str:
    return "--" + bound.replace("_", "-")
