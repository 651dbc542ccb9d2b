"""What a narration says about a design: the terms on which it is judged, and the steps that only those terms allow.

The checker judges a design by its own quorums and members, and ignores what it waives. So "no violation" does not mean
"as in Raft". To tell the two apart, each step is judged a second time, as if it were a step of Raft itself.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

from raftimpl.description import Description
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.process import ModelNode
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME, Refinement, refinement
from raftproof.checking.raft.properties.waivers import guard_name, is_waived, waivers_of
from raftproof.checking.raft.stages.waived_steps import waived_properties
from raftproof.checking.report.behaviour import ExecutedEvent
from raftproof.checking.report.evidence import FaultContext, add_evidence_to
from raftproof.checking.report.model_narrator import arguments_after, note_if_false
from raftproof.checking.report.rule_experiments import CANNOT_JUDGE
from raftproof.common.wording import listed, name_the_server, requirement_text, sentence
from raftproof.narration.records import Difference, NarratedStep, Note, ShownDesign
from raftproof.oracle.action_sequence import USUAL_ACTION_OF
from raftproof.oracle.actions import StepViolation
from raftspec.proof import RAFT
from raftspec.quorum import majority

DIFFERS = "Differs from Raft"

ModelStep = tuple[ModelNode, Any, Any]
"""A server before a step, its input, and the step's result."""


def quorums_text(bounds: Bounds, design: Description) -> str:
    """Return the quorums by which the checker judges a design, with the sizes for the first voters."""
    voters = bounds.servers
    if bounds.has_custom_quorums:
        rules = {"elections": bounds.election_rule, "commits": bounds.commit_rule}
        return listed([f"{rule or 'a majority'} for {purpose}" for purpose, rule in rules.items()])
    if quorums := design.quorums:
        sizes = f"{quorums.election_size(voters)} of {voters} voters can elect, and any {quorums.commit_size(voters)}"
        return f"{sizes} can commit or confirm a read (inferred by calling its rules)"
    if design.has_own_members:
        return "a majority of the voters in a server's own configuration, which is kept outside the log"
    return f"any majority of the voters ({majority(voters)} of {voters}), as in Raft"


def shown_design(bounds: Bounds, design: Description) -> ShownDesign | None:
    """Return the terms on which some rules are judged; None for our own Raft and its mutants, which have Raft's."""
    if not (design.is_user_defined or design.quorums or bounds.has_custom_quorums):
        return None
    omitted = f" It omits {listed(design.omitted_names)}." if design.omits else ""
    terms = f"is judged by these quorums: {quorums_text(bounds, design)}.{omitted}"
    return ShownDesign(design.title, terms, dict(waivers_of(design)))


class DesignMarks:
    """Compares the steps of a design with Raft's specification, and with the properties that the design waives."""

    def __init__(self, bounds: Bounds, design: Description) -> None:
        self._waivers = waivers_of(design)
        self._quorums = quorums_text(bounds, design)
        self._has_custom_quorums = bounds.has_custom_quorums
        self._has_own_quorums = bool(design.quorums or design.has_own_members)
        self._own_quorums = "the inferred quorums" if design.quorums else "the quorums of its own members"
        self._waived_properties = waived_properties(bounds, design) if self._waivers else {}
        # Both return a validator, given the names of the guards that it should ignore.
        self._as_raft: Callable[..., Refinement] = partial(refinement, bounds.servers, bounds.spares, None)
        members = bounds.raft(design) if design.has_own_members else None
        self._as_design = partial(Refinement, bounds.servers, bounds.spares, design.quorums, own_members=members)

    def actions(self, step: ModelStep) -> list[str]:
        """Return the actions of Raft's specification that a step consists of; none if Raft forbids any part of it."""
        raft = self._as_raft(frozenset())
        names = raft.actions(*step)
        if names and raft.violation(*step):  # in its handling of reads
            return []
        return [f"{name} ({RAFT.action(name).source})" for name in names]

    def explain_forbidden(self, note: Note, violation: StepViolation, step: ModelStep) -> None:
        """Reword the note on a step that fails the refinement check. It is not always Raft that forbids the step."""
        note.text = deviation_text(violation)
        if self._has_own_quorums and guard_name(violation) not in false_guards(self._as_raft, step):
            note.title = f"{self._own_quorums.capitalize()} forbid this"
            note.text += f" Raft's quorums would suffice, but the design is judged by others: {self._quorums}."

    def differences(
        self, step: ModelStep, transition: ExecutedEvent, earlier: Sequence[NarratedStep]
    ) -> list[Difference]:
        """Return what would make a step faulty without the design's waivers, or by Raft's quorums."""
        if not (self._waivers or self._has_own_quorums or self._has_custom_quorums):
            return []
        by_title: dict[str, Difference] = {}
        for difference in (*self._of_guards(step), *self._of_properties(transition, earlier)):
            by_title.setdefault(difference.title, difference)  # the waiver of an action covers all its guards
        return list(by_title.values())

    def _of_guards(self, step: ModelStep) -> Iterator[Difference]:
        in_raft = false_guards(self._as_raft, step)
        in_design = false_guards(self._as_design, step) if self._has_own_quorums else in_raft
        for guard, violation in (in_design | in_raft).items():
            waiver = next((waiver for waiver in self._waivers if is_waived(violation, [waiver.name])), None)
            if waiver:
                start = DIFFERS if guard in in_raft else f"Differs from {self._own_quorums} (not from Raft's)"
                title, reason = f'{start}, waived as "{waiver.name}"', waiver.reason
            elif guard not in in_design:
                title, reason = f"{DIFFERS}, allowed by {self._own_quorums}", self._quorums
            elif self._has_custom_quorums and guard in in_raft:
                title, reason = DIFFERS, "with custom quorums, the specification is not checked"
            else:
                continue  # the step is forbidden, and has a note
            yield Difference(REFINEMENT_NAME, title, deviation_text(violation), reason=reason)

    def _of_properties(self, transition: ExecutedEvent, earlier: Sequence[NarratedStep]) -> Iterator[Difference]:
        for name, reason in self._waivers:
            if name not in self._waived_properties:
                continue
            waived = self._waived_properties[name]
            try:
                note = note_if_false(waived, arguments_after(waived, transition))
            except CANNOT_JUDGE:  # a design may have waived the property for that very reason
                continue
            if note:
                add_evidence_to(note, FaultContext.after(transition.after, earlier))
                yield Difference(note.property, f'{DIFFERS}, waived as "{name}"', note.text, note.places, reason)


def false_guards(validator: Callable[[frozenset[str]], Refinement], step: ModelStep) -> dict[str, StepViolation]:
    """Return all violations in a step by their names. A validator names only the first that it does not ignore."""
    found: dict[str, StepViolation] = {}
    while not (judge := validator(frozenset(found))).holds(*step) and (violation := judge.violation(*step)):
        if guard_name(violation) in found:  # not every name can be waived
            break
        found[guard_name(violation)] = violation
    return found


def deviation_text(violation: StepViolation) -> str:
    """Return a sentence that says how a step differs from the specification."""
    if violation.precondition:
        return f"{requirement_text(violation.action, violation.precondition)}."
    # A wrong value belongs to no action for certain. The model never takes Apply: its members change when appended.
    if violation.guard in USUAL_ACTION_OF or violation.action == "Apply":
        return sentence(name_the_server(violation.reason))
    return f"The server does not follow {violation.action}: {violation.reason}."
