"""The texts in the report about a history: the violation, and the details below it."""

from collections.abc import Iterator, Sequence
from typing import Any

from raftproof.history.events import (
    ClientCall,
    ClientHistory,
    process_text,
)
from raftproof.history.explanation import (
    HistoryExplanation,
)
from raftproof.history.models.base import INVARIANTS, Anomaly, Model
from raftproof.history.parts import HistoryPart
from raftproof.history.result import HistoryJudgement, JudgedPart
from raftproof.history.values import short_text, text_of
from raftproof.judgement import Violation

MAX_STATES = 5
MAX_KEYS = 5
MAX_OPERATIONS = 20
"""Maximum lengths of the lists in a report."""

NOT_MINIMAL = "the contradiction is certain, but the search for a smaller one stopped at its limit"

Detail = tuple[str, Any]
"""A name and a value for `Judgement.details`."""


def search_violation(explanation: HistoryExplanation, model: Model, advice: str) -> Violation:
    """Return the violation of a history that has no linearization."""
    call = explanation.call
    keys = keys_text(explanation.part)
    place = f"line {call.completion_line}, {keys}" if keys else f"line {call.completion_line}"
    reason = "no order of the operations that respects real time explains this outcome"
    states = [model.show(state) for state in explanation.found.states(model)]
    if len(states) > MAX_STATES:
        states = [*states[:MAX_STATES], "others"]
    return Violation(
        where=f"{place}: {call.operation} by process {process_text(call.process)}",
        event=f"{call}, invoked in line {call.line}, completed in line {call.completion_line}",
        rule="linearizability",
        reason=f"{reason}; {advice}" if advice else reason,
        before={"state": " or ".join(states)},
        after={"result": "done" if call.is_silent else short_text(call.result)},
    )


def anomaly_violation(anomaly: Anomaly, consistency: str) -> Violation:
    call = anomaly.last_call
    where = f"line {call.completion_line or call.line}: anomaly {anomaly.name}"
    return Violation(where, call_line(call), consistency, anomaly.reason)


def limit_text(judged: Sequence[JudgedPart], model: Model) -> str:
    """Return why a search is inconclusive; "" if all parts are decided."""
    inconclusive = [each for each in judged if each.found.linearizable is None]
    if not inconclusive:
        return ""
    first = inconclusive[0]
    reason = f"stopped at {first.found.inconclusive_reason}"
    if keys_text(first.part):
        reason += f" at {keys_text(first.part)}"
    if len(inconclusive) > 1:
        reason += f", {len(inconclusive)} of {len(judged)} keys are inconclusive"
    if INVARIANTS in model.consistencies:
        reason += "; the invariants hold (--consistency invariants)"
    return reason


def keys_text(part: HistoryPart) -> str:
    """Return the names of a part's keys; "" for a store without keys, or all of them."""
    if part.keys in ((), (None,)):
        return ""
    names = [text_of(key) for key in part.keys[:MAX_KEYS]]
    if len(part.keys) > MAX_KEYS:
        names.append("...")
    noun = "key" if len(part.keys) == 1 else "keys"
    return f"{noun} {', '.join(names)}"


def details(judgement: HistoryJudgement) -> Iterator[Detail]:
    """Yield the evidence for a violation, then figures that show what was judged."""
    if judgement.anomaly:
        yield "operations of the anomaly", call_lines(judgement.anomaly.calls)
        if judgement.anomaly.cycles:
            yield "dependencies", tuple(cycle_lines(judgement.anomaly))
    if judgement.explanation:
        yield from explanation_details(judgement.explanation)
    history = judgement.history
    yield "operations", len(history.calls) + len(history.failed)
    yield from key_details(judgement)
    yield from outcome_details(history)
    inconclusive = sum(found.linearizable is None for _, found in judgement.parts)
    if inconclusive and judgement.explanation:
        yield "keys that are inconclusive", inconclusive
    if judgement.parts:
        yield "configurations", sum(found.configurations for _, found in judgement.parts)


def key_details(judgement: HistoryJudgement) -> Iterator[Detail]:
    parts = [part for part, _ in judgement.parts]
    keys = {key for part in parts for key in part.keys} - {None}
    if keys:
        yield "keys", len(keys)
    if judgement.model.together:
        yield "judged together", judgement.model.together
    elif len(parts) > 1:
        largest = max(len(part.calls) for part in parts)
        yield "judged apart", f"{len(parts)} groups of keys, of at most {largest} operations"


def outcome_details(history: ClientHistory) -> Iterator[Detail]:
    unknown = sum(call.completed is None for call in history.calls)
    unfinished = f", {history.unfinished} of them without a completion" if history.unfinished else ""
    yield "unknown outcome", f"{unknown}{unfinished}"
    yield "failed (no effect)", len(history.failed)
    if history.refused:
        yield "refused for a reason that shows the state, so judged as a result", history.refused
    stale = sum(call.is_stale for call in history.calls)
    if stale:
        yield "reads that may return any earlier state", stale
    yield from history.notes.items()


def explanation_details(explanation: HistoryExplanation) -> Iterator[Detail]:
    if explanation.is_first:
        tried = f"with it, all {explanation.found.configurations:,} configurations were tried"
        if not explanation.found.is_searched:
            tried = "with it, the writes and their reads cannot be ordered"
        yield "first impossible event", f"the history up to the event before it has a linearization; {tried}"
    else:
        yield "impossible at the latest here", "a limit was reached before an earlier event could be excluded"
    if explanation.needed:
        yield "outcomes that contradict each other, for any outcomes of the other operations", needed_lines(explanation)
        yield "can one of these be left out", "no" if explanation.is_minimal else f"perhaps: {NOT_MINIMAL}"
    order = explanation.found.order
    lines = [call_line(call) for call in order[-MAX_OPERATIONS:]]
    if len(order) > MAX_OPERATIONS:
        lines.insert(0, "...")
    yield f"longest order before it ({len(order)} operations)", tuple(lines)


def needed_lines(explanation: HistoryExplanation) -> tuple[str, ...]:
    """Return the lines of a contradiction. Of a large one, the end says most: it has the impossible operation."""
    total = len(explanation.needed)
    if total <= MAX_OPERATIONS:
        return call_lines(explanation.needed)
    *others, impossible = explanation.nearest(MAX_OPERATIONS)
    return (
        f"({total:,} operations; only the impossible one and the {len(others)} nearest to it are listed)",
        *map(call_line, others),
        f"{call_line(impossible)}, which is impossible",
    )


def cycle_lines(anomaly: Anomaly) -> Iterator[str]:
    for number, cycle in enumerate(anomaly.cycles):
        if len(anomaly.cycles) > 1:
            yield f"{'or' if number else 'either'} {cycle.name}:"
        for edge in cycle.edges:
            yield f"line {edge.earlier.line} precedes line {edge.later.line}, {edge.reason}"
    if anomaly.has_more_cycles:
        yield "..."


def call_lines(calls: Sequence[ClientCall]) -> tuple[str, ...]:
    earliest = sorted(calls, key=lambda call: call.invoked)[:MAX_OPERATIONS]
    lines = [call_line(call) for call in earliest]
    if len(calls) > MAX_OPERATIONS:
        lines.append("...")
    return tuple(lines)


def call_line(call: ClientCall) -> str:
    return f"{call} ({call.lines})"
