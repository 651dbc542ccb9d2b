"""A narration as text for the terminal."""

from collections.abc import Hashable, Iterator, Sequence
from itertools import groupby

from raftproof.common.report.wrapping import text_columns, wrapped, wrapped_list
from raftproof.common.wording import counted, printable, server_phrase
from raftproof.model.properties import RAISED
from raftproof.narration.records import DOWN, NarratedStep, Narration, Note, ShownState

LOG_LEGEND = "log entries are shown as term:command"

SEE_THE_PAGE = ", which the page of --save shows"

DETAIL_INDENT = " " * 7

MIN_BURST = 8
"""From this many writes in a row, the terminal shows only the first and the last."""


def step_lines(narration: Narration, details: bool = False) -> Iterator[str]:
    """Yield the numbered steps with notes on what they do wrong. The caller explains the last step's violation."""
    for position, step in enumerate(narration.steps, 1):
        if step.heading and step.repeats and step.state.fields is not None:
            yield f"  {step.heading}:"
        yield from _lines_of_step(narration, position, details or _is_at_fault(position, narration))
        for note in step.notes[1:] if position == len(narration.steps) else step.notes:
            yield from wrapped(_note_text(note, narration), f"{DETAIL_INDENT}✗ ")


def narration_lines(narration: Narration, max_steps: int, columns: int, is_brief: bool) -> Iterator[str]:
    """Yield the lines that show a finding's steps in the terminal.

    A long run is cut down to the faulty steps, the steps on which they depend, the headings, the last step, and the
    steps nearest to these. With `is_brief`, a step's faults are only named, and its exact input is omitted.
    """
    steps = narration.steps
    landmarks = [at for at, step in enumerate(steps) if step.notes or step.heading] + [len(steps) - 1]

    def distance(position: int) -> float:
        nearest = min(abs(position - landmark) for landmark in landmarks)
        return nearest / 4 if steps[position].is_key else nearest

    repetitive = set(_within_bursts(steps))
    shown = set(sorted(set(range(len(steps))) - repetitive, key=lambda at: (distance(at), at))[:max_steps])
    shown.update(*(narration.dependencies_of(at) for at, step in enumerate(steps) if step.notes))
    shown = shown - repetitive | set(landmarks)
    previous = 0
    for position, step in enumerate(steps, 1):
        if position - 1 not in shown:
            continue
        if (number := narration.skipped + position) > previous + 1:
            yield f"     ... {counted(number - previous - 1, 'step')}{SEE_THE_PAGE}"
        previous = number
        yield from wrapped(step.heading and f"{step.heading}:", "  ", columns=columns)
        yield from _lines_of_step(narration, position, bool(step.notes) and not is_brief, columns)
        for note in step.notes:
            text = note.title if is_brief or note.property else f"{note.title}: {note.text}"
            yield from wrapped(text, f"{DETAIL_INDENT}✗ ", columns=columns)


def _within_bursts(steps: Sequence[NarratedStep]) -> Iterator[int]:
    """Yield the positions within each long series of writes at one leader, except for its first and last step."""

    def burst_of(position: int) -> Hashable:
        step = steps[position]
        is_write = step.kind == "input" and step.state.role == "leader"
        return (step.lane, step.state.last - position) if is_write else position

    for _, group in groupby(range(len(steps)), burst_of):
        if len(burst := list(group)) >= MIN_BURST:
            yield from burst[1:-1]


def _lines_of_step(narration: Narration, position: int, details: bool, columns: int | None = None) -> Iterator[str]:
    step = narration.steps[position - 1]
    sentence = printable(narration.sentence(step))
    prefix = f"{narration.skipped + position:3}. "
    if step.state.fields is not None:  # a user-defined model: its sentence is only the input
        yield from _input_and_changes(prefix, sentence, step)
    else:
        yield from wrapped(sentence, prefix, columns=columns)
        if details and not step.text.startswith(step.input):
            yield from wrapped(f"because it {step.input}", DETAIL_INDENT, DETAIL_INDENT + "  ", columns)
        yield from wrapped_list(step.changes if details else (), ";", DETAIL_INDENT, columns)
    for effect in step.effects:
        yield from wrapped(printable(effect), DETAIL_INDENT, DETAIL_INDENT + "  ", columns)
    for difference in step.differences:
        yield from wrapped(printable(difference.summary), f"{DETAIL_INDENT}≠ ", columns=columns)


def _is_at_fault(number: int, narration: Narration) -> bool:
    """Return whether the exact input and the changed fields of a step help to find the bug.

    After a forbidden step, a property usually breaks in a step that is correct in itself. The fields of that later step
    would only push the forbidden one off the screen. A cause with a changed rule shows the input and the fields itself.
    """
    notes = narration.steps[number - 1].notes
    if narration.cause is None or any(note.property == RAISED for note in notes):
        return bool(notes)
    return number == narration.cause.step and not narration.cause.changed_rules


def _input_and_changes(prefix: str, sentence: str, step: NarratedStep) -> list[str]:
    changes = list(map(printable, step.changes))
    line = f"{prefix}{sentence} | {'; '.join(changes)}"
    if changes and len(line) <= text_columns():
        return [line]
    return wrapped(sentence, prefix) + wrapped_list(changes, ";", f"{DETAIL_INDENT[:-2]}| ")


def _note_text(note: Note, narration: Narration) -> str:
    is_told_below = narration.cause is not None and note.text in narration.cause.text
    title = printable(note.title)
    return title if is_told_below or not note.text else f"{title}: {note.text}"


def server_lines(narration: Narration, moment: str = "At the end", columns: int | None = None) -> Iterator[str]:
    """Yield a table of the Raft servers' final states, or nothing if the processes are not Raft servers."""
    states = narration.final_states()
    if any(state.fields is not None for state in states):
        return
    has_terms = any(entry.term for state in states for entry in state.log)
    yield f"{moment} ({LOG_LEGEND}):" if has_terms or not any(state.log for state in states) else f"{moment}:"
    roles = [
        f"{state.role}, cut off"
        if name in narration.absent and state.role != DOWN
        else state.role + ", paused" * state.is_paused
        for name, state in zip(narration.lanes, states, strict=True)
    ]
    role_width = max(map(len, roles))
    for name, role, state in zip(narration.lanes, roles, states, strict=True):
        prefix = f"  {server_phrase(name)}  {role:{role_width}}  term {state.term}  commit {state.commit}  log "
        yield from wrapped(_log_text(state), prefix, columns=columns)
        if state.own:
            own = ", ".join(f"{field} {value}" for field, value in state.own.items())
            yield from wrapped(own, " " * len(f"  {server_phrase(name)}  "), columns=columns)


def _log_text(state: ShownState) -> str:
    """Format a server's log as "[term:command ...]", omitting the terms that are unknown (0)."""
    entries = " ".join(f"{entry.term}:{entry.command}" if entry.term else entry.command for entry in state.log)
    if state.offset and not state.has_snapshot:
        return f"[... {entries}], up to entry {state.last}"
    return f"[{entries}], snapshot up to entry {state.offset}" if state.offset else f"[{entries}]"
