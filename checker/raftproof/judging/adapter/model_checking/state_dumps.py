"""Compare dumps of the internal state of a library's servers, so that a report can name the fields that matter."""

from collections import Counter
from typing import Any

from raftproof.judging.adapter.model_checking.library_states import Library, LibraryState
from raftproof.judging.adapter.model_checking.reported_state import ReportedView
from raftproof.kit.python.dump import differing_fields

MAX_SHOWN_FIELDS = 3
MAX_SHOWN_CHARACTERS = 40

MAX_COMPARED_PAIRS = 300
TOP = "at the top"


def multiplying_fields(library: Library) -> tuple[str, ...]:
    """Name the internal fields that inflate the state space the most, so that a report can point them out.

    These are the fields that most often differ between states that look the same from outside.
    """
    latest: dict[ReportedView, LibraryState] = {}
    pairs = []
    for state in library.states.values():
        if state.view in latest:
            pairs.append((latest[state.view], state))
        latest[state.view] = state
    counts: Counter[str] = Counter()
    for pair in pairs[:: 1 + len(pairs) // MAX_COMPARED_PAIRS]:
        one, other = (library.dump(state.server, state.history) for state in pair)
        counts.update(sorted({name for name, _, _ in differing_fields(one, other, TOP)} - {TOP}))
    return tuple(name for name, _ in counts.most_common(MAX_SHOWN_FIELDS))


def growing_fields(library: Library, *states: LibraryState) -> tuple[str, ...]:
    """Name the internal fields that keep growing, such as a counter, by comparing two successive states of a server."""
    one, other = (library.dump(state.server, state.history) for state in states)
    return tuple(sorted({name for name, _, _ in differing_fields(one, other, TOP)} - {TOP})[:MAX_SHOWN_FIELDS])


def field_lines(one: Any, other: Any) -> list[str]:
    """Describe how two state dumps differ, for an error message. The first few differing fields get a line each."""
    if one is None or other is None:
        return []
    differing = {name: (a, b) for name, a, b in differing_fields(one, other, TOP)}
    lines = [f"The field {name} differs: {short(a)}, then {short(b)}." for name, (a, b) in differing.items()]
    return lines[:MAX_SHOWN_FIELDS]


def short(value: Any) -> str:
    text = str(value)
    if len(text) <= MAX_SHOWN_CHARACTERS:
        return text
    return f"{len(value)} items" if isinstance(value, list) else text[:MAX_SHOWN_CHARACTERS] + "..."
