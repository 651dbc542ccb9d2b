"""The extensions of basic Raft that can decide whether writes resume, and the rules without each of them.

A reader may apply an answer to any Raft, so a report names the extensions on which the answer rests. PreVote is not
listed here, because it is a setting of the question.
"""

from enum import Enum

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.timers import Timers, TimerState, timers_of


class Extension(Enum):
    """An extension. Its value is its name in JSON."""

    STICKINESS = "leader stickiness"
    CHECK_QUORUM = "CheckQuorum"
    GRACE_PERIOD = "the grace period after a pause"

    @property
    def title(self) -> str:
        sections = {Extension.STICKINESS: "4.2.3", Extension.CHECK_QUORUM: "6.2"}
        return f"{self.value} (thesis {sections[self]})" if self in sections else self.value


class WithoutStickiness(Raft):
    """Handles vote requests even while it hears a leader."""

    def ignores_candidate(self, input: core.Receive) -> bool:
        return False


class WithoutCheckQuorum(Raft):
    """Stays in office even if no quorum answers."""

    def handle_check_quorum(self, state: core.ServerState) -> core.Step:
        return core.Step(state)


class WithoutGracePeriod(Timers):
    """Lets a timeout that has expired during a pause fire at once."""

    def after_pause(self, timers: TimerState, duration: float, draw: float) -> TimerState:
        return timers


def rules_without(extension: Extension, rules: type[Raft]) -> type[Raft]:
    """Return a subclass of the rules in which the extension is switched off."""
    if extension is Extension.GRACE_PERIOD:
        timers = type("Timers", (WithoutGracePeriod, timers_of(rules)), {})
        return type(rules.__name__, (rules,), {"timers": timers})
    switch = WithoutStickiness if extension is Extension.STICKINESS else WithoutCheckQuorum
    return type(rules.__name__, (switch, rules), {})
