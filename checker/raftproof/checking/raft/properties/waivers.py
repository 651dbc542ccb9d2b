"""Waivers: the guards, internal properties and expected situations that a design declares not to apply to it.

A design lists them in its class, each with a reason:

    class Witness(Raft):
        waivers = {"Log Matching": "a witness stores no commands"}

A waiver removes a check of how Raft works, but never one of what clients see. It is a claim that the difference is
harmless, which `stages.waived_steps` tries to refute. The judges honour waivers too, so a waiver may also name a duty
or a guard that only they check.
"""

from collections.abc import Collection, Mapping, Sized
from functools import cache
from typing import NamedTuple

from raftimpl.description import Description
from raftproof.checking.raft.properties.reachability import ESSENTIAL_SITUATIONS, SITUATIONS
from raftproof.common.errors import UsageError, unknown_name
from raftproof.common.wording import counted, find_name, spelling_key
from raftproof.oracle.actions import ACTIONS, MEANINGS, GuardViolation, StepViolation
from raftproof.oracle.duty_names import DUTY_NAMES
from raftproof.oracle.guards import GUARDS, SERVED_FEATURE, UNCOMMITTED_WRITE
from raftspec import properties

MAJORITY_STORAGE = "Majority Storage"
"""The part of Acknowledged Writes Are Never Lost that clients cannot see: on how many disks an applied entry is."""

SEEN_BY_CLIENTS = (
    properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name,
    properties.STATE_MACHINE_SAFETY.name,
    properties.APPLIED_ENTRIES_ARE_A_COMMON_PREFIX.name,
    properties.LINEARIZABLE_READS.name,
    properties.NO_PANIC.name,
)

NAMES = (*properties.CATALOGUE, MAJORITY_STORAGE, *SITUATIONS, *MEANINGS, *ACTIONS)
"""The names that a waiver can have, apart from an action's wrong effect, such as "AppendEntries.command"."""

JUDGED_NAMES = (*DUTY_NAMES, *GUARDS)
"""The names in the judges' reports, which a waiver can have as well."""


class Waiver(NamedTuple):
    """The name of what does not apply to a design, as reports spell it, and the design's reason."""

    name: str
    reason: str


def waivers_of(design: Description) -> tuple[Waiver, ...]:
    """Return the waivers of a class, in its order. Raises UsageError for one that is invalid or not allowed."""
    declared = design.waivers
    if not isinstance(declared, Mapping):
        raise UsageError(f"invalid {design.title}.waivers: expected a dict from each name to its reason")
    waivers = [Waiver(waivable_name(str(name)), reason) for name, reason in declared.items()]
    for name, reason in waivers:
        if not isinstance(reason, str) or not reason.strip():
            raise UsageError(f"the waiver of {name!r} has no reason: expected a sentence on why it does not apply")
    return tuple(waivers)


def waived_names(design: Description) -> frozenset[str]:
    return frozenset(waiver.name for waiver in waivers_of(design))


@cache
def waivable_name(given: str) -> str:
    """Return the name that `given` spells. Raises UsageError if there is none, or if it cannot be waived."""
    start, _, effect = given.partition(".")
    if effect and (action := find_name(start, (*ACTIONS, *properties.CATALOGUE))):
        return f"{action}.{effect}"
    # The duty "time-out" and the action "Timeout" differ only in their spelling.
    name = given if given in JUDGED_NAMES else find_name(given, NAMES) or find_name(given, JUDGED_NAMES)
    if name is None:
        expected = "expected a guard, a property, a situation or a duty, as a report names it"
        raise unknown_name("waiver", given, (*NAMES, *JUDGED_NAMES), expected)
    if name == properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name:
        raise UsageError(f"cannot waive {name}: to commit on fewer disks than a majority, waive {MAJORITY_STORAGE!r}")
    if name in (*SEEN_BY_CLIENTS, UNCOMMITTED_WRITE):
        raise UsageError(f"cannot waive {name}, because clients rely on it")
    if name == SERVED_FEATURE:
        raise UsageError(f"cannot waive {name}: remove the feature from `omits` instead")
    if name in ESSENTIAL_SITUATIONS:
        raise UsageError(f"cannot waive {name!r}, because a design that does nothing is vacuous")
    return name


def guard_name(violation: StepViolation) -> str:
    """Return the name of a forbidden step's false guard, or else of its action and its wrong effect."""
    return violation.guard if isinstance(violation, GuardViolation) else f"{violation.action}.{violation.guard}"


def is_waived(violation: StepViolation, waived: Collection[str]) -> bool:
    """Return whether the names in `waived` cover a forbidden step: by its guard, its action or the whole refinement."""
    names = (guard_name(violation), violation.action, properties.REFINES_THE_SPECIFICATION.name)
    return not {*map(spelling_key, names)}.isdisjoint(spelling_key(name) for name in waived if name not in DUTY_NAMES)


def require_not_waived(names: Collection[object], design: Description) -> None:
    """Raise UsageError if a user asks for a property that the design has waived, since nothing would be checked."""
    reasons = dict(waivers_of(design))
    for name in names:
        if isinstance(name, str) and (waived := find_name(name, reasons)):
            raise UsageError(f"cannot check {waived}, which {design.title} waives: {reasons[waived]}")


def waivers_clause(waivers: Sized) -> str:
    """Return the words that qualify a verdict, or no text without waivers."""
    return f"apart from {counted(len(waivers), 'waiver')}, " if waivers else ""
