"""Decide whether changed rules or timers have had an effect. Merely updating a custom field does not count."""

from contextlib import suppress

from msgspec import Struct

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftimpl.timed_design import TimedState
from raftproof.checking.raft.bounds import Bounds


def differ(changed: object, standard: object) -> bool:
    """Return whether two results of a step differ in anything but the fields that subclasses have added."""
    if changed == standard:
        return False
    if isinstance(changed, tuple) and isinstance(standard, tuple):
        return len(changed) != len(standard) or any(map(differ, changed, standard, strict=True))
    if isinstance(standard, Struct):
        for base in type(standard).__mro__:
            is_ours = base.__module__.startswith(("raftimpl.", "raftproof.")) and base is not TimedState
            if issubclass(base, Struct) and is_ours:
                fields = (differ(getattr(changed, name), getattr(standard, name)) for name in base.__struct_fields__)
                return not isinstance(changed, base) or any(fields)
    return True


class StepWatch:
    """Notes whether a step differs from Raft's in the runs that a property of progress makes on its own."""

    has_differed = False


def watched_rules(bounds: Bounds, design: Description, watch: StepWatch | None) -> Raft:
    """Return the rules of a design, which report to `watch` until one of their steps has differed."""
    rules, standard = bounds.raft(design), bounds.raft()
    own_step = rules.step

    def step(state: core.ServerState, input: core.Input) -> core.Step:
        taken = own_step(state, input)
        if watch and not watch.has_differed:
            with suppress(core.RaftError):  # Raft knows neither a design's own messages nor its timers
                watch.has_differed = differ(taken, standard.step(state, input))
        return taken

    if watch and not design.is_standard:
        vars(rules)["step"] = step
    return rules
