"""Test a library's state hashes. The verdict HOLDS is valid only if states with equal hashes behave alike.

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
from raftproof.judging.adapter.step_descriptions import describe_result

WALK_MOVES = 16

MIN_AUDITED = 30_000
MAX_AUDITED_PER_CALL = 20
"""The audit repeats as many moves as the search has asked for. After a small search it repeats more, within these."""

MAX_EXECUTED_PER_AUDITED = 3
"""A move after the first history of its state does not count. In a tiny search, most states have no other."""

REPLAY_INTERVAL = 64
"""Up to this number, each new state is replayed at once. Later, one of this many is."""


# Equal futures


def audit(library: Library, min_audited: int = MIN_AUDITED) -> int:
    """Compare the remembered outcomes with uninterrupted runs of the library; return the number of compared moves.

    The search has run each move only after the first history of a state. A random walk through the remembered outcomes
    reaches the same states by other histories.
    """
    choice = random.Random(0).choice
    starts = [state for state in library.states.values() if state.outcomes]
    wanted = max(library.calls, min(min_audited, MAX_AUDITED_PER_CALL * library.calls))
    # Most moves have no effect. Each distinct outcome gets the same chance, so that walks get somewhere.
    groups = cache(moves_by_outcome)
    compared = 0
    executed = 0
    while starts and compared < wanted and executed < MAX_EXECUTED_PER_AUDITED * wanted:
        start = choice(starts)
        state: LibraryState | None = start
        walk: list[LibraryInput] = []
        while state is not None and groups(state) and len(walk) < WALK_MOVES:
            compared += state.history != (*start.history, *walk)
            outcome, moves = choice(groups(state))
            walk.append(choice(moves))
            state = outcome.state
        verify(library, start, walk)
        executed += max(1, len(walk))
    return compared


def moves_by_outcome(state: LibraryState) -> list[tuple[Outcome, list[LibraryInput]]]:
    """Group the moves of a state by their next state and sent messages; each group has one of its outcomes."""
    groups: dict[Any, list[LibraryInput]] = defaultdict(list)
    examples = {}
    for move, outcome in state.outcomes.items():
        if outcome is not None:
            key = (outcome.state, outcome.report and outcome.report.sends)
            groups[key].append(move)
            examples[key] = outcome
    return [(examples[key], moves) for key, moves in groups.items()]


def verify(library: Library, start: LibraryState, walk: Sequence[LibraryInput]) -> None:
    """Run remembered moves after the inputs of a state. Raises UnsoundHashError for another outcome."""
    state: LibraryState | None = start
    for position, (move, reply) in enumerate(zip_longest(walk, library.replies(start.server, start.history, walk))):
        assert state is not None
        outcome = state.outcomes[move]
        assert outcome is not None
        if not is_same(outcome.reply, reply):
            other = (*start.history, *walk[:position])
            require_repeatable(library, state.server, (*state.history, move))
            require_repeatable(library, state.server, (*other, move))
            findings = [f"But if it then {move}:", f"  first: {result_text(outcome.reply)}"]
            findings.append(f"  second: {result_text(reply)}")
            if reply is not None and reply.report is outcome.report:  # only the hashes differ
                findings += field_lines(*(library.dump(state.server, (*each, move)) for each in (state.history, other)))
            raise too_coarse(state.server, state.history, other, findings)
        state = outcome.state


def is_same(known: LibraryResponse, reply: LibraryResponse | None) -> bool:
    """The texts of errors may have addresses or times."""
    return reply is not None and (known.hash, known.report) == (reply.hash, reply.report)


def result_text(reply: LibraryResponse | None) -> str:
    if reply is None or reply.report is None:
        return f"it fails: {reply.error}" if reply else "the request is not supported"
    return "; ".join(describe_result(step) for step in reply.report.steps) or "nothing is reported"


# Repeatable replays


def replay_new_state(library: Library, state: LibraryState) -> None:
    """Replay some of the new states of a search. A field that differs between replays would make it endless."""
    count = len(library.states)
    if count <= REPLAY_INTERVAL or count % REPLAY_INTERVAL == 0:
        require_repeatable(library, state.server, state.history)


def require_repeatable(library: Library, server: str, history: Sequence[LibraryInput]) -> None:
    """Run a history twice. Raises UnsoundHashError unless the results are the same."""
    first, second = (next(library.replies(server, history[:-1], history[-1:]), None) for _ in range(2))
    if first is not None and not is_same(first, second):
        lines = history_lines(f"Server {server} ran this history twice, with different results:", history)
        fields = field_lines(library.dump(server, history), library.dump(server, history))
        lines += fields or [f"  first: {result_text(first)}", f"  second: {result_text(second)}"]
        lines.append("Seed the library's random numbers and stop its clock, or leave such a field out of the dump.")
        raise UnsoundHashError("the state of a server differs between replays", lines)
