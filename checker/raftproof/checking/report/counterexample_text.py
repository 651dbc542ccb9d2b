"""A counterexample as text for the terminal, and as the source of a Mermaid diagram."""

import re
from collections.abc import Iterator

from raftproof.checking.engine import Counterexample
from raftproof.common.report.wrapping import MAX_COLUMNS, wrapped, wrapped_list
from raftproof.common.wording import counted, printable
from raftproof.narration.records import COMMITTED_LANE, WHOLE_SERVER, Narration
from raftproof.narration.terminal_layout import server_lines, step_lines

MERMAID_SYNTAX = re.compile(r"[#;%<&$`@°¶\\]|:(?! )|(?<=wrap):")
"""Matches what Mermaid would take for an entity, the end of a statement, a comment or directive, HTML, a line break, a
formula, a setting, a style, or one of its own placeholders for entities."""


def counterexample_text(
    found: Counterexample, narration: Narration, details: bool = False, is_deviation: bool = False
) -> str:
    """Return a counterexample as text: its steps, the servers at the end, why the property is false, and the cause.

    Args:
        found: The counterexample.
        narration: Its narration.
        details: Show the exact input and the changed fields of every step. By default, steps that have a sentence
            show them only if they are at fault: eight sentences read faster than eight lists of fields.
        is_deviation: The last step only deviates from the specification, so the text must not call it a violation.
    """
    length = len(narration.steps)
    if narration.stuck_run:
        return "\n".join(_stuck_lines(narration, details))
    finding = "The rules deviate from the specification" if is_deviation else f"{found.violated} is violated"
    lines = wrapped(f"{printable(finding)} after {counted(length, 'step')}:")
    if narration.has_variables:
        fields = narration.start[0].fields or {}
        lines += wrapped_list([printable(f"{name} = {value}") for name, value in fields.items()], ";", "  initially: ")
    lines += _steps_and_terms(narration, details)
    changed_rules = narration.cause.changed_rules if narration.cause else []
    if changed_rules and not (details or _is_about_entries(narration)):
        lines.append("")  # the cause shows the state of the only server that matters
    elif servers := list(server_lines(narration)):
        lines += ["", *servers]
    if narration.steps and found.loop_start is None and narration.explanation:
        lines += wrapped(narration.explanation, f"Step {length}: ")
    else:
        lines += wrapped(printable(narration.explanation))  # without a prefix, a newline could forge a verdict
    if narration.cause and narration.cause.text:
        lines += wrapped(narration.cause.text, "Cause:".ljust(len(f"Step {length}: ")))
    lines += [row for line in changed_rules for row in wrapped(line)]
    return "\n".join(lines).rstrip()


def _steps_and_terms(narration: Narration, details: bool) -> Iterator[str]:
    """Yield the steps. If one of them differs from Raft on purpose, also say how its design is judged."""
    yield from step_lines(narration, details)
    if narration.design and any(step.differences for step in narration.steps):
        yield from wrapped(printable(f"{narration.design.name} {narration.design.terms}"), "  ")


def _is_about_entries(narration: Narration) -> bool:
    """Return whether the evidence of the violation refers to entries in the servers' logs."""
    places = [place for step in narration.steps[-1:] for note in step.notes[:1] for place in note.places]
    return any(place.lane != COMMITTED_LANE and place.log_index != WHOLE_SERVER for place in places)


def _stuck_lines(narration: Narration, details: bool) -> Iterator[str]:
    """Yield a liveness violation of Raft: the steps to a state, and the run that is stuck from there."""
    yield from wrapped(narration.title + (":" if narration.steps else "."))
    if narration.steps:
        yield from _steps_and_terms(narration, details)
        yield from ["", *server_lines(narration, f"After step {len(narration.steps)}")]
    for line in (narration.explanation, *narration.stuck_run):
        if not line.startswith(" "):
            yield ""
        yield from wrapped(line)
    if narration.cause:
        yield from ["", *wrapped(narration.cause.text, "Cause: ")]


def mermaid(found: Counterexample, narration: Narration) -> str:
    """Return a counterexample as the source of a Mermaid sequence diagram, which GitHub draws in issues."""
    return "\n".join(["sequenceDiagram", *(f"    {line}" for line in _mermaid_lines(found, narration))]) + "\n"


def _mermaid_lines(found: Counterexample, narration: Narration) -> Iterator[str]:
    # Any other name could be a keyword, contain an arrow, or occur twice, so it serves only as a label.
    lanes = [name if name in (f"s{lane}", f"p{lane}") else f"lane{lane}" for lane, name in enumerate(narration.lanes)]
    for lane, name in zip(lanes, narration.lanes, strict=True):
        yield f"participant {lane}" + ("" if lane == name else f" as {_escaped(name).strip() or 'state'}")
    for number, step in enumerate(narration.steps, 1):
        name = lanes[step.lane]
        if number - 1 == found.loop_start:
            yield "loop forever"
        if step.message is not None:
            message = narration.messages[step.message]
            arrow = "--x" if step.kind == "loss" else "->>"
            yield f"{lanes[message.source]}{arrow}{name}: {_escaped(message.text)}"
        yield f"Note over {name}: {number}. {_escaped(step.text)}"
        for difference in step.differences:
            yield f"Note over {name}: ≠ {_escaped(difference.summary)}"
        for note in step.notes:
            yield f"Note over {name}: ✗ {_escaped(note.title)}"
    if found.loop_start not in (None, found.length):
        yield "end"
    yield f"Note over {lanes[0]}: {_escaped(found.violated)} is violated"
    if narration.stuck_run:
        for line in (narration.explanation, *narration.stuck_run, *narration.remarks):
            rows = wrapped(line.strip(), columns=MAX_COLUMNS)
            yield f"Note over {lanes[0]},{lanes[-1]}: {'<br>'.join(map(_escaped, rows))}"


def _escaped(text: str) -> str:
    return MERMAID_SYNTAX.sub(lambda special: f"#{ord(special[0])};", printable(text.replace("\n", " ")))
