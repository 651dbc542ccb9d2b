"""The data that every judge returns: accept, deviates, reject or inconclusive, with its reasons and assumptions.

A judgement can have two kinds of limitations:

- A *caveat* means that the whole input was checked, but shows little, for example because no leader was elected. The
  first line of the report names the caveats, and they do not change the verdict.
- An *open condition* means that a part of the input was not checked, or that the judge had to guess something about the
  input. An open condition makes the verdict inconclusive.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from raftproof.common.verdict import BaseResult, Conclusion, Verdict


@dataclass(frozen=True)
class Violation:
    """The first event that could not have occurred in a correct system.

    Attributes:
        where: The number of the event, and its line.
        event: A description of the event.
        requirement: The property or the action of the specification that the event violates.
        reason: Why the event violates the requirement, such as the guard that is false.
        before: The known state before the event.
        after: The state or result that the event reports.
        precondition: The meaning of the false guard, if the event breaks a guard of the specification.
    """

    where: str
    event: str
    requirement: str
    reason: str
    before: Mapping[str, Any] = field(default_factory=dict)
    after: Mapping[str, Any] = field(default_factory=dict)
    precondition: str = ""


def deviation_text(violation: Violation, subject: str) -> str:
    """Return a sentence that says how `subject`, such as "server 2", deviates from the specification."""
    return f"{subject} deviates from the specification: {violation.reason}."


OUTSIDE_THE_PROOF = "outside the proof"
"""How reports describe a step that breaks a needed guard. They call it unsafe only if a run has shown its harm."""


@dataclass(frozen=True)
class Deviation:
    """A *deviation*: a server does something that the specification forbids, although no property is violated yet.

    For example, it votes for a candidate with an outdated log. One `Deviation` stands for all events that break the
    same guard (a precondition in the specification). The adapter judge also reports a deviation if a server neglects a
    duty (something that it must do, such as sending heartbeats).

    Attributes:
        first: The first event that breaks the guard.
        guard: The name of the false guard or the neglected duty, as `--allow` takes it.
        is_unsafe: Whether the proof of Raft's safety needs this guard. Reports say that such a step lies outside the
            proof, because the library may still be safe for a reason of its own.
        count: The number of events that break the guard.
        is_allowed: Whether the caller accepts this deviation.
        is_neglect: Whether `guard` is the name of a duty.
        is_harmless: Whether nothing that such a step leaves behind can endanger safety. A deviation may be neither
            unsafe nor harmless: the proof does not need the guard, but the rest of a library may rely on it.
        origin: An earlier deviation, if the first event only acts on the wrong state that this one has left behind.
        waiver: The waiver of the design that allows this deviation, if there is one.
    """

    first: Violation
    guard: str
    is_unsafe: bool
    count: int = 1
    is_allowed: bool = False
    is_neglect: bool = False
    is_harmless: bool = False
    origin: Deviation | None = None
    waiver: str | None = None

    @property
    def title(self) -> str:
        """The deviation in a few words, such as "deviation outside the proof: vote-twice"."""
        if self.is_neglect:
            return f"neglected duty: {self.guard}"
        if self.is_unsafe:
            return f"deviation {OUTSIDE_THE_PROOF}: {self.guard}"
        return f"{'harmless ' if self.is_harmless else ''}deviation: {self.guard}"

    def __str__(self) -> str:
        return "\n".join(self.lines())

    def lines(self) -> Iterator[str]:
        first = self.first
        labels = {
            "neglected duty": self.is_neglect,
            OUTSIDE_THE_PROOF: self.is_unsafe,
            "harmless": self.is_harmless,
            "waived" if self.waiver else "allowed": self.is_allowed,
        }
        remark = ", ".join(label for label, applies in labels.items() if applies)
        times = f"{self.count:,} times, first in" if self.count > 1 else "once, in"
        yield f"{self.guard}{remark and f' ({remark})'} occurred {times} {first.where}:"
        yield f"  {first.event}"
        if self.is_neglect:
            yield f"  {first.reason[:1].upper()}{first.reason[1:]}."
        else:
            yield f"  {deviation_text(first, 'The server')}"
        if self.origin:
            yield f"  This follows from {self.origin.guard} in {self.origin.first.where}."


@dataclass(frozen=True)
class Details:
    """The base class for results that only one kind of judge produces, such as statistics about a history.

    A subclass's fields appear under `details` in the JSON output.
    """


@dataclass(frozen=True)
class JudgedDesign:
    """The design that an implementation was judged against.

    Attributes:
        name: The name of its class.
        rules: The value of `--rules` that loads the class, or None if the caller has passed the class itself.
        waivers: The reason for each waiver.
        omits: The features that the design lacks.
        quorums: For each number of voters, how many elect a leader and how many commit. Empty for majorities.
    """

    name: str
    rules: str | None
    waivers: Mapping[str, str]
    omits: tuple[str, ...]
    quorums: Mapping[int, tuple[int, int]]


def with_caveats(summary: str, caveats: Sequence[str]) -> str:
    """Return the summary of a check that found no violation, followed by what the check does not cover."""
    return f"{summary}, but {'; '.join(caveats)}" if caveats else summary


class OpenCondition(NamedTuple):
    """A reason for an inconclusive verdict that the user can accept with `--allow`.

    Either a part of the input was skipped, or the judge had to guess something about the input. If the user allows the
    condition, the report still mentions it, but it no longer affects the verdict.

    Attributes:
        name: The name that `--allow` takes.
        text: A clause such as "the field :revision was ignored".
        advice: The case in which the user can accept the condition, as a clause that starts with "if".
    """

    name: str
    text: str
    advice: str


def describe_unallowed(allowable: Iterable[OpenCondition], allow: Collection[str]) -> tuple[str, ...]:
    """Describe each reason for an inconclusive verdict that the user has not waived, and name its `--allow` option."""
    return tuple(
        f"{condition.text}; {condition.advice}, add --allow {condition.name}"
        for condition in allowable
        if condition.name not in allow
    )


def describe_allowed(allowable: Iterable[OpenCondition], allow: Collection[str]) -> tuple[str, ...]:
    """Describe each limitation of the check that the user has waived with `--allow`, so that reports can mention it."""
    return tuple(condition.text for condition in allowable if condition.name in allow)


@dataclass(frozen=True)
class JudgementData(BaseResult):
    """The result of checking an implementation: its servers' trace, its clients' history, or its running code.

    Read `verdict` for the outcome in one word, or call `str()` on the judgement for the full report.

    Attributes:
        subject: What was checked, such as a file name.
        checked: The number of events checked. If there is a violation, only the events before it count.
        unit: What `checked` counts: "events", "operations" or "steps".
        against: The specification or model that the subject was checked against.
        assumptions: What the verdict assumes, beyond the recorded events.
        violation: The first event that violates a property, if there is one.
        open_conditions: The reasons why the check is incomplete, such as a limit or a part of the input that was
            skipped. Unless there is a violation, any open condition makes the verdict inconclusive.
        details: Additional results, whose type depends on what was checked.
        seconds: How long the check took.
        deviations: The ways in which the implementation departed from the specification without violating a property.
        caveats: What an "accept" verdict does not cover. For example, if no compare-and-set ever succeeded, that case
            was never tested. These caveats appear in the report's first line, and do not change the verdict. For a
            rejected history, the caveats name the input that was skipped.
        has_unconfirmed_violation: Whether one of the open conditions is a violation that the judge saw but could not
            confirm, for example because the failing run was not reproducible.
        design: The design that the subject was judged against, or None for Raft.
    """

    subject: str
    checked: int
    unit: str
    against: str
    assumptions: tuple[str, ...] = ()
    violation: Violation | None = None
    open_conditions: tuple[str, ...] = ()
    details: Details = Details()
    seconds: float = 0.0
    deviations: tuple[Deviation, ...] = ()
    caveats: tuple[str, ...] = ()
    has_unconfirmed_violation: bool = False
    design: JudgedDesign | None = None

    @property
    def title(self) -> str:
        """The subject, and the design that it was judged against, unless the subject is that design."""
        if self.design is None or (self.design.rules and self.design.rules in self.subject):
            return self.subject
        return f"{self.subject} against {self.design.name}"

    @property
    def conclusion(self) -> Conclusion:
        """The result in the form that all commands share: the statement that was checked, and the verdict on it.

        The verdict is the first of these that applies:

        - "reject": a property was violated.
        - "inconclusive": the check is incomplete, for the reasons in `open_conditions`.
        - "deviates": there is a deviation from the specification that you did not allow.
        - "accept": none of the above.
        """
        return Conclusion(self._claim, self._outcome, self.open_conditions)

    @property
    def _claim(self) -> str:
        return f"the {self.unit} of {self.subject} pass the check against {self.against}"

    @property
    def _outcome(self) -> Verdict:
        if self.violation:
            return "reject"
        return "accept" if all(deviation.is_allowed for deviation in self.deviations) else "deviates"

    @property
    def inconclusive_reason(self) -> str:
        """The main reason why the check is incomplete, or "" if it is complete."""
        return next(iter(self.open_conditions), "")

    @property
    def is_accepted(self) -> bool:
        """Whether the verdict is "accept". An inconclusive result is not accepted."""
        return self.verdict == "accept"

    @property
    def unsafe(self) -> tuple[Deviation, ...]:
        """The deviations from the specification that could lead to a safety violation in a longer run.

        Each of them breaks a precondition that Raft's safety proof relies on. They are listed here even if you tolerate
        them with the `allow` option.
        """
        return tuple(deviation for deviation in self.deviations if deviation.is_unsafe)


class JudgeInterrupt(KeyboardInterrupt):
    """Raised when the user presses Ctrl-C during a check. `judgement` contains the result so far."""

    def __init__(self, judgement: JudgementData) -> None:
        super().__init__()
        self.judgement = judgement
