"""The result of `raftproof judge`: accept, deviates, reject or inconclusive, with its reasons and assumptions.

A judgement can have two kinds of limitations:

- A *caveat* means that the whole input was checked, but shows little, for example because no leader was elected. The
  first line of the report names the caveats, and they do not change the verdict.
- An *open condition* means that a part of the input was not checked, or that the judge had to guess something about the
  input. An open condition makes the verdict inconclusive.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any, NamedTuple

from raftproof.common.verdict import BaseResult, Conclusion, Verdict
from raftproof.common.wording import counted, join_lines, name_the_server

UNSAFE_MEANS = (
    "An unsafe deviation breaks an assumption of the safety proof, so a longer run may violate a property. "
    "To accept an unsafe deviation, pass its exact name to --allow."
)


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


def violation_text(violation: Violation) -> str:
    if violation.precondition:
        return f"This violates the specification: {name_the_server(violation.reason)}."
    # Advice gets no parenthesis or full stop, because it may end with an option to copy, such as "--initial 0".
    reason, _, advice = violation.reason.partition("; ")
    if ": " in reason:
        return f"This violates {violation.requirement} ({reason})" + (f"; {advice}" if advice else ".")
    return f"This violates {violation.requirement}: {violation.reason}"


@dataclass(frozen=True)
class Deviation:
    """A *deviation*: a server does something that the specification forbids, although no property is violated yet.

    For example, it votes for a candidate with an outdated log. One `Deviation` stands for all events that break the
    same guard (a precondition in the specification). The adapter judge also reports a deviation if a server neglects a
    duty (something that it must do, such as sending heartbeats).

    Attributes:
        first: The first event that breaks the guard.
        guard: The name of the false guard or the neglected duty, as `--allow` takes it.
        is_unsafe: Whether the proof of Raft's safety needs this guard.
        count: The number of events that break the guard.
        is_allowed: Whether the caller accepts this deviation.
        is_neglect: Whether `guard` is the name of a duty.
    """

    first: Violation
    guard: str
    is_unsafe: bool
    count: int = 1
    is_allowed: bool = False
    is_neglect: bool = False

    def __str__(self) -> str:
        return "\n".join(self.lines())

    def lines(self) -> Iterator[str]:
        first = self.first
        kind = "neglected duty" if self.is_neglect else "unsafe" if self.is_unsafe else "harmless"
        allowed = ", allowed" if self.is_allowed else ""
        times = f"{self.count:,} times, first in" if self.count > 1 else "once, in"
        yield f"{self.guard} ({kind}{allowed}) occurred {times} {first.where}:"
        yield f"  {first.event}"
        if self.is_neglect:
            yield f"  {first.reason[:1].upper()}{first.reason[1:]}."
        else:
            yield f"  {deviation_text(first, 'The server')}"


@dataclass(frozen=True)
class Details:
    """The base class for results that only one kind of judge produces, such as statistics about a history.

    A subclass's fields appear under `details` in the JSON output. Its methods format them for the text report.
    """

    def evidence(self) -> Iterator[str]:
        """Yield the report lines that explain a violation."""
        yield from ()

    def overview(self) -> Iterator[str]:
        """Yield a line or two about the size of the input. A short report shows these instead of all statistics."""
        yield from ()

    def lines(self) -> Iterator[str]:
        """Yield the statistics at the end of a full report."""
        yield from ()


def titled(title: str, items: Iterable[str]) -> Iterator[str]:
    """Yield a heading and then its items, indented, as lines for a report."""
    yield f"{title}:"
    yield from (f"  {item}" for item in items)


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
class Judgement(BaseResult):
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

    @property
    def summary(self) -> str:
        """A short explanation of the verdict. If there is a violation, the text says at which event it occurred."""
        if self.violation:
            return self.violation.where
        names = [f"{one.guard}, which is allowed" if one.is_allowed else one.guard for one in self.unsafe]
        there_are = "there is an unsafe deviation" if len(names) == 1 else "there are unsafe deviations"
        warnings = [f"{there_are} ({'; '.join(names)})"] if names else []
        if self.open_conditions:
            return "; ".join([self.inconclusive_reason, *warnings])
        return with_caveats(self._passed(self._checked_text), [*warnings, *self.caveats])

    @property
    def headline(self) -> str:
        """The first line of the report: the verdict, the subject, the summary and the duration."""
        return f"{self.verdict.upper()}: {self.subject}: {self.summary} ({self.seconds:.1f} s)"

    @property
    def _checked_text(self) -> str:
        return counted(self.checked, self.unit.removesuffix("s"))

    def __str__(self) -> str:
        return join_lines(self._lines())

    def _passed(self, checked: str) -> str:
        """Return the start of the summary for a check that has passed, such as "no violation in 20 events"."""
        if self.deviations:
            return f"no property is violated in {checked}"
        if self.caveats:
            return f"no violation in {checked}"
        return f"{checked} is allowed" if self.checked == 1 else f"all {checked} are allowed"

    def _lines(self) -> Iterator[str]:
        yield self.headline
        yield from self.body_lines()

    def further_condition_lines(self) -> Iterator[str]:
        """Yield report lines with the other reasons for an inconclusive verdict. The headline gives only the first."""
        if len(self.open_conditions) > 1 and not self.violation:
            yield from titled("Also open", (f"- {condition}" for condition in self.open_conditions[1:]))

    def body_lines(self, is_brief: bool = False) -> Iterator[str]:
        """Yield the lines of the report that follow the headline. If `is_brief` is true, omit some statistics.

        Each paragraph starts with an empty line.
        """
        for paragraph in (
            self.further_condition_lines(),
            self._stop_lines(),
            self.details.evidence(),
            self._deviation_lines(is_brief),
            self._scope_lines(is_brief),
        ):
            if lines := list(paragraph):
                yield from ("", *lines)

    def _stop_lines(self) -> Iterator[str]:
        checked = self._checked_text
        is_one = self.checked == 1
        if self.violation:
            yield self.violation.event
            yield f"  {violation_text(self.violation)}"
            yield from self._state_lines(self.violation)
            if self.checked:
                yield f"  No violation was found in the preceding {checked}."
        elif self.open_conditions and self.checked:
            yield f"No violation was found in the {checked} that {'was' if is_one else 'were'} checked."

    def _state_lines(self, violation: Violation) -> Iterator[str]:
        for title, values in (("State before this event", violation.before), ("Reported state", violation.after)):
            if values:
                yield f"  {title}: " + ", ".join(f"{name} {value}" for name, value in values.items())

    def _deviation_lines(self, is_brief: bool) -> Iterator[str]:
        if self.deviations and is_brief and self.is_accepted:
            guards = ", ".join(deviation.guard for deviation in self.deviations)
            yield f"Allowed deviations from the specification: {guards}"
        elif self.deviations:
            lines = [line for deviation in self.deviations for line in deviation.lines()]
            yield from titled("Deviations from the specification", lines)
        if self.unsafe and not self.violation:
            yield UNSAFE_MEANS

    def _scope_lines(self, is_brief: bool) -> Iterator[str]:
        yield from self.details.overview() if is_brief else self.details.lines()
        yield f"Checked against {self.against}."
        if self.assumptions:
            yield from titled("Assuming", (f"- {assumption}" for assumption in self.assumptions))


class JudgeInterrupt(KeyboardInterrupt):
    """Raised when the user presses Ctrl-C during a check. `judgement` contains the result so far."""

    def __init__(self, judgement: Judgement) -> None:
        super().__init__()
        self.judgement = judgement


def document_of(judgement: Judgement) -> dict[str, Any]:
    names = [field.name for field in fields(Judgement) if field.name != "open_conditions"]
    return {
        **judgement.conclusion.to_dict(),
        **{name: getattr(judgement, name) for name in names},
        "inconclusive_reason": judgement.inconclusive_reason or None,
        "seconds": round(judgement.seconds, 3),
    }
