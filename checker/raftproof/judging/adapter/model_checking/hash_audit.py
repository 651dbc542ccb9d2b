"""Test a library's state hashes, which the model checker relies on to recognize states that it has already visited.

A hash can be wrong in two ways. If it leaves out too much, the search misses behaviours; only `audit` can notice that.
If it includes a field that differs between replays, the search never ends. Both mistakes raise UnsoundHashError.
"""

import random
from collections import defaultdict
from collections.abc import Sequence
from functools import cache
from itertools import zip_longest
from typing import Any

from raftproof.judging.adapter.model_checking.library_states import (
    Library,
    LibraryInput,
    LibraryResponse,
    LibraryState,
    Outcome,
    UnsoundHashError,
    history_lines,
    too_coarse,
)
from raftproof.judging.adapter.model_checking.state_dumps import field_lines
from raftproof.judging.adapter.schedule_labels import describe_result

WALK_STEPS = 16

MIN_AUDITED = 30_000
MAX_AUDITED_PER_CALL = 20
"""The most steps that the hash audit compares for each step of the search, when it extends a small search's audit."""

MAX_EXECUTED_PER_AUDITED = 3
"""Limits the audit's total work, in executed steps for each step that it wants to audit.

A step counts as audited only if its state was reached by a different input sequence than in the search, and a tiny
search has few such sequences.
"""

REPLAY_INTERVAL = 64
"""The sampling interval of the determinism test: after the first this many new states, one in this many is replayed."""


# Equal futures


def audit(library: Library, min_audited: int = MIN_AUDITED) -> int:
    """Test that states with equal hashes behave alike, and return the number of steps that were compared.

    The search reached each state by just one input sequence, and cached the outcome of each input there. The audit
    takes random walks that reach the same states by other sequences, runs them on the library, and compares the
    outcomes.
    """
    choice = random.Random(0).choice
    starts = [state for state in library.states.values() if state.outcomes]
    wanted = max(library.calls, min(min_audited, MAX_AUDITED_PER_CALL * library.calls))
    # Most inputs have no effect. Each distinct outcome gets the same chance, so that walks get somewhere.
    groups = cache(inputs_by_outcome)
    compared = 0
    executed = 0
    while starts and compared < wanted and executed < MAX_EXECUTED_PER_AUDITED * wanted:
        start = choice(starts)
        state: LibraryState | None = start
        walk: list[LibraryInput] = []
        while state is not None and groups(state) and len(walk) < WALK_STEPS:
            compared += state.history != (*start.history, *walk)
            outcome, library_inputs = choice(groups(state))
            walk.append(choice(library_inputs))
            state = outcome.state
        verify(library, start, walk)
        executed += max(1, len(walk))
    return compared


def inputs_by_outcome(state: LibraryState) -> list[tuple[Outcome, list[LibraryInput]]]:
    """Group the inputs tried in `state` by their outcome: the next state and the sent messages.

    Most inputs change nothing, so a random walk gets further by choosing among outcomes than among inputs.
    """
    groups: dict[Any, list[LibraryInput]] = defaultdict(list)
    examples = {}
    for library_input, outcome in state.outcomes.items():
        if outcome is not None:
            key = (outcome.state, outcome.report and outcome.report.sends)
            groups[key].append(library_input)
            examples[key] = outcome
    return [(examples[key], library_inputs) for key, library_inputs in groups.items()]


def verify(library: Library, start: LibraryState, walk: Sequence[LibraryInput]) -> None:
    """Run the inputs in `walk` on the library from the state `start`, and compare the results with the cached ones.

    A difference means that the state hashes are unreliable, and raises UnsoundHashError.
    """
    state: LibraryState | None = start
    for position, (library_input, reply) in enumerate(
        zip_longest(walk, library.replies(start.server, start.history, walk))
    ):
        assert state is not None
        outcome = state.outcomes[library_input]
        assert outcome is not None
        if not is_same(outcome.reply, reply):
            other = (*start.history, *walk[:position])
            require_repeatable(library, state.server, (*state.history, library_input))
            require_repeatable(library, state.server, (*other, library_input))
            findings = [f"But if it then {library_input}:", f"  first: {result_text(outcome.reply)}"]
            findings.append(f"  second: {result_text(reply)}")
            if reply is not None and reply.report is outcome.report:  # only the hashes differ
                findings += field_lines(
                    *(library.dump(state.server, (*history, library_input)) for history in (state.history, other))
                )
            raise too_coarse(state.server, state.history, other, findings)
        state = outcome.state


def is_same(known: LibraryResponse, reply: LibraryResponse | None) -> bool:
    """Return whether two responses agree. Error texts are ignored, because they may contain addresses or times."""
    return reply is not None and (known.hash, known.report) == (reply.hash, reply.report)


def result_text(reply: LibraryResponse | None) -> str:
    if reply is None or reply.report is None:
        return f"it fails: {reply.error}" if reply else "the request is not supported"
    return "; ".join(describe_result(step) for step in reply.report.steps) or "nothing is reported"


# Repeatable replays


def replay_new_state(library: Library, state: LibraryState) -> None:
    """For a sample of new states, check that replaying the same inputs gives the same hash.

    If a hash included something random, every state would look new, and the search would never end.
    """
    count = len(library.states)
    if count <= REPLAY_INTERVAL or count % REPLAY_INTERVAL == 0:
        require_repeatable(library, state.server, state.history)


def require_repeatable(library: Library, server: str, history: Sequence[LibraryInput]) -> None:
    """Run a sequence of inputs twice. Raises UnsoundHashError unless the results are the same."""
    first, second = (next(library.replies(server, history[:-1], history[-1:]), None) for _ in range(2))
    if first is not None and not is_same(first, second):
        lines = history_lines(f"Server {server} ran this history twice, with different results:", history)
        fields = field_lines(library.dump(server, history), library.dump(server, history))
        lines += fields or [f"  first: {result_text(first)}", f"  second: {result_text(second)}"]
        lines.append("Seed the library's random numbers and stop its clock, or leave such a field out of the dump.")
        raise UnsoundHashError("the state of a server differs between replays", lines)
