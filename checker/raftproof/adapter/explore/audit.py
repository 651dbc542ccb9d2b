"""Tests of a library's hashes. HOLDS rests on them: equal hashes must have equal futures.

A hash can be wrong in three ways. If it leaves out too much, the search misses behaviours; only `audit` can notice
that. If it has a field that differs between replays, or one that grows without end, the search never ends. All three
raise DoubtError.
"""

import random
from collections import defaultdict
from collections.abc import Sequence
from functools import cache
from itertools import zip_longest
from typing import Any

from raftproof.adapter.descriptions import describe_result
from raftproof.adapter.explore.dumps import field_lines
from raftproof.adapter.explore.library import (
    DoubtError,
    Library,
    LibraryState,
    Move,
    Outcome,
    Reply,
    history_lines,
    too_coarse,
)
from raftproof.oracle.steps import Other
from raftproof.raft.properties.views import is_leader

WALK_MOVES = 16

MIN_AUDITED = 30_000
MAX_AUDITED_PER_CALL = 20
"""The audit repeats as many moves as the search has asked for. After a small search it repeats more, within these."""

MAX_EXECUTED_PER_AUDITED = 3
"""A move after the first history of its state does not count. In a tiny search, most states have no other."""

REPLAY_INTERVAL = 64
"""Up to this number, each new state is replayed at once. Later, one of this many is."""

MAX_CYCLE_MOVES = 3
SUSPECT_CYCLES = 3
ENDLESS_CYCLES = 300
"""A few moves that have led to new states three times in a row are repeated this often, to see whether that ends."""


# Equal futures


def audit(library: Library) -> int:
    """Compare the remembered outcomes with uninterrupted runs of the library; return the number of compared moves.

    The search has run each move only after the first history of a state. A random walk through the remembered outcomes
    reaches the same states by other histories.
    """
    choice = random.Random(0).choice
    starts = [state for state in library.states.values() if state.outcomes]
    wanted = max(library.calls, min(MIN_AUDITED, MAX_AUDITED_PER_CALL * library.calls))
    # Most moves have no effect. Each distinct outcome gets the same chance, so that walks get somewhere.
    groups = cache(moves_by_outcome)
    compared = 0
    executed = 0
    while starts and compared < wanted and executed < MAX_EXECUTED_PER_AUDITED * wanted:
        start = choice(starts)
        state: LibraryState | None = start
        walk: list[Move] = []
        while state is not None and groups(state) and len(walk) < WALK_MOVES:
            compared += state.history != (*start.history, *walk)
            outcome, moves = choice(groups(state))
            walk.append(choice(moves))
            state = outcome.state
        verify(library, start, walk)
        executed += max(1, len(walk))
    return compared


def moves_by_outcome(state: LibraryState) -> list[tuple[Outcome, list[Move]]]:
    """Group the moves of a state by their next state and sent messages; each group has one of its outcomes."""
    groups: dict[Any, list[Move]] = defaultdict(list)
    examples = {}
    for move, outcome in state.outcomes.items():
        if outcome is not None:
            key = (outcome.state, outcome.report and outcome.report.sends)
            groups[key].append(move)
            examples[key] = outcome
    return [(examples[key], moves) for key, moves in groups.items()]


def verify(library: Library, start: LibraryState, walk: Sequence[Move]) -> None:
    """Run remembered moves after the history of a state. Raises DoubtError unless they have the remembered outcomes."""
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


def is_same(known: Reply, reply: Reply | None) -> bool:
    """The texts of errors may have addresses or times."""
    return reply is not None and (known.hash, known.report) == (reply.hash, reply.report)


def result_text(reply: Reply | None) -> str:
    if reply is None or reply.report is None:
        return f"it fails: {reply.error}" if reply else "the request is not supported"
    return "; ".join(map(describe_result, reply.report.steps)) or "nothing is reported"


# A search that can end


class NewStateTests:
    """Tests the new states of a search for fields that would make it endless."""

    def __init__(self, library: Library) -> None:
        self._library = library
        self._finite: set[tuple[Any, ...]] = set()

    def __call__(self, state: LibraryState) -> None:
        count = len(self._library.states)
        if count <= REPLAY_INTERVAL or count % REPLAY_INTERVAL == 0:
            require_repeatable(self._library, state.server, state.history)
        for length in range(1, MAX_CYCLE_MOVES + 1):
            cycle = state.history[-length:]
            is_repeated = state.history[-length * SUSPECT_CYCLES :] == cycle * SUSPECT_CYCLES
            if (
                is_repeated
                and all(is_unlimited(move, state) for move in cycle)
                and (state.view, cycle) not in self._finite
            ):
                self._require_finite(state, cycle)
                self._finite.add((state.view, cycle))

    def _require_finite(self, state: LibraryState, cycle: tuple[Move, ...]) -> None:
        library = self._library
        replies = list(library.replies(state.server, state.history, cycle * ENDLESS_CYCLES))
        steps = [step for reply in replies if reply.report for step in reply.report.steps]
        is_limited_by_terms = any(step.state.term > state.view.node.server.current_term for step in steps)
        if len({reply.hash for reply in replies[:: len(cycle)]}) == ENDLESS_CYCLES and not is_limited_by_terms:
            later = state.history + cycle * ENDLESS_CYCLES
            lines = history_lines(f"Server {state.server} has this history:", state.history)
            lines.append(f"Each of {ENDLESS_CYCLES} repetitions of the last {len(cycle)} gives it a new hash.")
            lines += field_lines(library.dump(state.server, state.history), library.dump(state.server, later))
            lines.append("If no step depends on such a field, leave it out of the adapter's dump.")
            raise DoubtError("the state of a server grows without end", lines)


def is_unlimited(move: Move, state: LibraryState) -> bool:
    """Return whether no bound counts a move. At a leader, a message of the type Other may be a client's request."""
    if move.event.crash_after is not None or (isinstance(move.message, Other) and is_leader(state.view.node)):
        return False
    return move.event.do in ("timeout", "deliver")


def require_repeatable(library: Library, server: str, history: Sequence[Move]) -> None:
    """Run a history twice. Raises DoubtError unless the results are the same."""
    first, second = (next(library.replies(server, history[:-1], history[-1:]), None) for _ in range(2))
    if first is not None and not is_same(first, second):
        lines = history_lines(f"Server {server} has this history twice, with different results:", history)
        fields = field_lines(library.dump(server, history), library.dump(server, history))
        lines += fields or [f"  first: {result_text(first)}", f"  second: {result_text(second)}"]
        lines.append("Seed the library's random numbers and stop its clock, or leave such a field out of the dump.")
        raise DoubtError("the state of a server differs between replays", lines)
