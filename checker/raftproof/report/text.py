"""Results and counterexamples as text; counterexamples also as Mermaid diagrams."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from raftproof.engine import Counterexample, PropertyResult, Result, Simulation, Unused, VerificationError
from raftproof.model import Deliver, Kind
from raftproof.report.labels import Labels, PlainLabels, differences, event_text

EXPLANATIONS = {
    "holds": "every behaviour within the bounds was explored, and all properties are true of all of them",
    "violated": "a property is violated",
    "inconclusive": "a limit was reached before everything was explored",
    "vacuous": "no property is violated, but a situation that should occur never did",
}

LIVENESS = "in the end, assuming weak fairness of each process and of the delivery of each message"

MAX_UNUSED_LINES = 10

MARKS = {
    "holds": "✓", "violated": "✗", "missing": "✗", "inconclusive": "?",
    "not violated": "-", "met": "✓", "never met": "✗",
}  # fmt: skip
"""The marks of properties by verdict, of explorations and of simulations."""


def describe(result: Result | Simulation, labels: Labels | None = None, *, ghost: bool = False) -> str:
    """Return a result and its counterexample as text. With `ghost`, changes of the scenario's ghost are shown too."""
    text = result_text(result, ", ".join(f"{name}={value}" for name, value in result.bounds.items()))
    found = result.counterexample
    return f"{text}\n\n{counterexample_text(found, labels or PlainLabels(), ghost)}" if found else text


def assert_holds(result: Result, labels: Labels | None = None) -> None:
    """Raise VerificationError, with the result and its counterexample, unless the verdict is "holds"."""
    if result.verdict != "holds":
        raise VerificationError(describe(result, labels))


def result_text(result: Result | Simulation, bounds: str) -> str:
    """Return a result as text, without its counterexample. `bounds` describes them in words."""
    lines = _simulation_lines(result, bounds) if isinstance(result, Simulation) else _exploration_lines(result, bounds)
    return "\n".join(lines)


def _exploration_lines(result: Result, bounds: str) -> Iterator[str]:
    is_interrupted = result.limit == "interrupted"
    explanation = "the exploration was interrupted" if is_interrupted else EXPLANATIONS[result.verdict]
    yield f"{result.verdict.upper()}: {explanation}."
    if result.limit:
        yield f"  limit     {result.limit}"
    if result.warning:
        yield f"  warning   {result.warning}"
    if bounds:
        yield f"  bounds    {bounds}"
    if result.partitions > 1:
        yield f"  divided   into {result.partitions:,} partitions; states and steps are sums, memory is the maximum"
    symmetry = ", symmetric ones once" if result.symmetry else ""
    yield f"  explored  {result.states:,} states ({result.mode} mode{symmetry}), {result.transitions:,} transitions,"
    renamed = f"; {result.all_states:,} states with their permutations" if result.symmetry and result.all_states else ""
    combinations = "" if result.local_tuples is None else f"; {result.local_tuples:,} combinations of process states"
    yield f"            depth {result.depth}{renamed}{combinations}"
    if result.stuck:
        yield f"  ends      no process can do anything in {counted(result.stuck, 'state')}"
    yield from _unused_lines(result.unused or ())
    yield f"  executed  {result.local_transitions:,} different steps of {result.local_states:,} process states"
    yield f"  took      {result.seconds:.1f} s, peak memory {result.peak_memory / 2**20:.0f} MiB"
    recoverable = "recoverable, even if all messages are lost" if result.loses_messages else "recoverable"
    titles = {kind: kind.value for kind in Kind} | {Kind.RECOVERABLE: recoverable, Kind.LIVENESS: LIVENESS}
    yield from _property_lines(result.properties, titles, _status_text)


def _status_text(checked: PropertyResult) -> str:
    scope = f" (in {checked.goal_scope})" if checked.goal_scope else ""
    return scope if checked.verdict == "holds" else f"{scope}: {checked.verdict}"


def _unused_lines(unused: Sequence[Unused]) -> Iterator[str]:
    for number, each in enumerate(unused[:MAX_UNUSED_LINES]):
        yield f"  {'' if number else 'unused':10}the {each.role} {each.name} never had an effect on {each.process}"
    if len(unused) > MAX_UNUSED_LINES:
        yield f"            and {len(unused) - MAX_UNUSED_LINES:,} more"


def _property_lines(
    properties: Sequence[Any], titles: Mapping[Kind, str], status_text: Callable[[Any], str]
) -> Iterator[str]:
    for kind, title in titles.items():
        of_kind = [checked for checked in properties if checked.kind is kind]
        if of_kind:
            yield f"  {title}"
        yield from (f"    {MARKS[checked.verdict]} {checked.name}{status_text(checked)}" for checked in of_kind)


def _simulation_lines(found: Simulation, bounds: str) -> Iterator[str]:
    walks = counted(found.walks, "walk")
    explanation = f"no violation found in {walks}; a simulation proves nothing"
    if found.verdict == "violated":
        explanation = EXPLANATIONS["violated"]
    elif found.verdict == "inconclusive":
        explanation = f"the simulation was cut short; {explanation}"
    yield f"{found.verdict.upper()}: {explanation}."
    if found.limit:
        yield f"  limit     {found.limit}"
    if bounds:
        yield f"  bounds    {bounds}"
    early = f"; in {found.ended_early:,}, nothing new could happen at the end" if found.ended_early else ""
    yield f"  walked    {walks} of at most {counted(found.steps_per_walk, 'step')}{early}"
    yield f"            {counted(found.steps, 'step')} in all, of which {found.changes:,} changed something"
    yield f"  seed      {found.seed}"
    rate, memory = f"{found.steps_per_second:,.0f} steps a second", f"peak memory {found.peak_memory / 2**20:.0f} MiB"
    yield f"  took      {found.seconds:.1f} s, {rate}, {memory}"
    if found.walk is not None:
        needed = f"; {found.counterexample.length} are enough" if found.counterexample else ""
        yield f"  found     in walk {found.walk}, after {counted(found.found_after or 0, 'step')}{needed}"
        yield f"            (--seed {found.walk_seed} --walks 1 is this walk alone)"
    if found.figures:
        yield "  happened"
    for name, figure in found.figures.items():
        yield f"    {figure.total:7,} {name}, at most {figure.greatest:,} in one walk"
    statuses = {"not violated": "", "violated": ": violated", "never met": ": never met"}
    yield from _property_lines(
        found.properties,
        {Kind.ALWAYS: "always", Kind.SOMETIMES: "sometimes"},
        lambda checked: statuses.get(checked.verdict, f": in {checked.walks:,} of {walks}"),
    )


def counted(number: int, noun: str) -> str:
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def counterexample_text(found: Counterexample, labels: Labels, ghost: bool = False) -> str:
    """Return a counterexample as text: the property, each event with its changes and messages, the reason."""
    lines = [f"{found.violated} is violated after {counted(found.length, 'step')}:", *event_lines(found, labels, ghost)]
    return "\n".join([*lines, *([ending_text(found)] if found.explanation else [])])


def ending_text(found: Counterexample) -> str:
    """Return how a counterexample ends, with its explanation."""
    end = f"Step {found.length}" if found.length else "At the start"
    if found.loop_start is not None:
        repeats = found.loop_start < found.length
        end = f"Steps {found.loop_start + 1} to {found.length} repeat forever" if repeats else "Nothing more happens"
    return f"{end}: {found.explanation or 'the property is false'}"


def event_lines(found: Counterexample, labels: Labels, ghost: bool = False) -> Iterator[str]:
    """Yield the events of a behaviour, numbered, each with its changes and messages."""
    for number, (event, step) in enumerate(zip(found.events, found.steps, strict=True), 1):
        changed = "; ".join(changes(found, number, labels))
        yield f"{number:3}. {event_text(labels, event)}" + (f" | {changed}" if changed else "")
        if step:
            yield from (f"       {text}" for text in labels.sends(step.sends))
        if step and ghost:
            for path, old, new in differences(found.states[number - 1].ghost, found.states[number].ghost, "ghost"):
                yield f"       {path}: {labels.value(old)} → {labels.value(new)}"


def changes(found: Counterexample, number: int, labels: Labels) -> list[str]:
    """Return the changes of event `number` (from 1), or the exception that it raised."""
    if number >= len(found.states):
        return [f"raises {found.error}", *([f"at {found.error_location}"] if found.error_location else [])]
    pid = found.events[number - 1].pid
    return labels.changes(found.states[number - 1].processes[pid], found.states[number].processes[pid])


def mermaid(found: Counterexample, labels: Labels) -> str:
    """Return a counterexample as the source of a Mermaid sequence diagram."""
    return "\n".join(["sequenceDiagram", *(f"    {line}" for line in _mermaid_lines(found, labels))]) + "\n"


def _mermaid_lines(found: Counterexample, labels: Labels) -> Iterator[str]:
    for pid in range(len(found.states[0].processes)):
        yield f"participant {labels.process(pid)}"
    for number, event in enumerate(found.events, 1):
        name = labels.process(event.pid)
        if number - 1 == found.loop_start:
            yield "loop forever"
        if isinstance(event.input, Deliver):
            arrow = "--x" if event.lost else "->>"
            sender = labels.process(event.input.sender)
            yield f"{sender}{arrow}{name}: {number}. {_escaped(labels.value(event.input.message))}"
        else:
            yield f"Note over {name}: {number}. {_escaped(labels.input(event.input))}"
        changed = changes(found, number, labels)
        if changed:
            yield f"Note right of {name}: {_escaped('; '.join(changed))}"
    if found.loop_start not in (None, found.length):
        yield "end"
    yield f"Note over {labels.process(0)}: {_escaped(found.violated)} is violated"


def _escaped(text: str) -> str:
    return text.replace("#", "#35;").replace(";", "#59;").replace("\n", " ")
