"""`judge_history`: judge whether a history is linearizable, or has another consistency."""

import os
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from raftproof.budget import Budget, LimitError, Limits, Progress
from raftproof.errors import FormatError, UsageError
from raftproof.history.catalogue import ALIASES, FORMATS, MODELS, format_of, require_names
from raftproof.history.events import (
    NO_OPERATIONS,
    SILENT,
    UNKNOWN,
    ClientCall,
    ClientEvent,
    ClientHistory,
    Unknown,
    in_order_of_time,
    numbered,
    paired,
    process_text,
)
from raftproof.history.explanation import (
    Explanation,
    LimitedSearcher,
    explain,
    first_impossible,
    initial_value_advice,
)
from raftproof.history.formats.jepsen import shortened
from raftproof.history.formats.json_lines import READS
from raftproof.history.linearizability import HistoryPart, ModelSteps, SearchResult, parts_of, search_all
from raftproof.history.models.base import INVARIANTS, LINEARIZABLE, Anomaly, Model, SingleValueModel
from raftproof.history.refusals import Refusal, refusal_of
from raftproof.history.values import COLLECTIONS, name_of, same, short_text, text_of, to_hashable
from raftproof.judgement import Judgement, Rejection
from raftproof.lines import open_lines

MAX_CONFIGURATIONS = 2_000_000
"""Limit for a search. Most histories need thousands."""

MAX_EXPLANATION_STEPS = 500_000
"""Limit in configurations and operations for explaining a rejection."""

MAX_STATES, MAX_OPERATIONS = 5, 20
"""Maximum number of states (or keys), and of operations, in each list of a report."""

ASSUMPTIONS = (
    "the events happened in the order of their lines",
    "operations of unknown outcome took effect at any time after their invocation, or never",
)


JudgedPart = tuple[HistoryPart, SearchResult]


@dataclass(frozen=True, kw_only=True)
class HistoryJudgement(Judgement):
    """A judgement with the model for this history, the separately searched parts, and the explanation of a reject."""

    model: Model = field(repr=False, compare=False)
    history: ClientHistory = field(repr=False, compare=False)
    consistency: str = LINEARIZABLE
    parts: tuple[JudgedPart, ...] = field(default=(), repr=False, compare=False)
    explanation: Explanation | None = field(default=None, repr=False, compare=False)
    anomaly: Anomaly | None = field(default=None, repr=False, compare=False)


class ValueText(str):
    """An initial value that is written in the format of its history."""


def judge_history(
    source: str | Path | Iterable[ClientEvent],
    *,
    format: str | None = None,
    model: str | Model | None = None,
    consistency: str | None = None,
    initial: Any = UNKNOWN,
    independent: bool | None = None,
    shrink: bool = True,
    max_configurations: int | None = MAX_CONFIGURATIONS,
    max_seconds: float | None = None,
    max_memory: int | None = None,
    progress: Callable[[Progress], None] | None = None,
) -> HistoryJudgement:
    """Judge whether a history is linearizable (Herlihy & Wing 1990), or has another of its model's `consistencies`.

    `source` is a file in one of the `FORMATS` ("-" is stdin), the folder of a test of Jepsen, or the events themselves.
    `model` is the name of one in `MODELS`, or a `Model` of your own; by default that of the format. `initial` is the
    initial value of the store, or of each key. With `shrink`, a rejection has a minimal set of contradicting outcomes.
    `independent` says whether Jepsen's values are pairs [key value]; by default, the history shows it.
    The answer is inconclusive if the search exceeds `max_configurations` or `max_seconds`, or the whole process
    `max_memory` bytes. It is also inconclusive if the history has no evidence, as when all operations timed out.

    Raises FormatError for an invalid history, UsageError for an unknown format, model or consistency.
    """
    start = time.monotonic()
    require_names(format, model)
    limits = Limits(max_seconds=max_seconds, max_memory=max_memory)
    if max_configurations is not None and max_configurations < 1:
        raise UsageError(f"max_configurations must be at least 1, not {max_configurations}")
    history, form, model = read(source, format, model, initial, independent)
    model = fitted(model, history, line_of_initial=1 if initial is UNKNOWN else 0)
    if (consistency := consistency or model.consistencies[0]) not in model.consistencies:
        expected = ", ".join(model.consistencies)
        raise UsageError(f"invalid consistency {consistency!r} for the model {model.name}: expected {expected}")
    aim = {LINEARIZABLE: "linearizability", INVARIANTS: "its invariants only"}.get(consistency, consistency)
    judgement = HistoryJudgement(
        subject=history.name,
        checked=len(history.calls),
        unit="operations",
        against=f"the {model.name} model, for {aim}",
        assumptions=(*ASSUMPTIONS, *model.assumptions(), *history.assumptions),
        why="" if history.calls else "the history has no operation that can be judged",
        model=model,
        history=history,
        consistency=consistency,
    )
    decide = partial(
        decided, budget=Budget(limits, progress), max_configurations=max_configurations, text=FORMATS[form].text
    )
    result = decide(judgement, shrink=shrink)
    if not result.why and (by_time := in_order_of_time(history)):
        other = decide(replace(judgement, history=by_time), shrink=False)
        if not other.why and other.verdict != result.verdict:
            why = f"the times go back: {result.verdict} in the order of the lines, {other.verdict} in that of the times"
            result = replace(judgement, checked=0, why=f"{why}; sort the events, or give each an :index")
    return replace(result, details=dict(details(result)), seconds=time.monotonic() - start)


def decided(
    judgement: HistoryJudgement,
    budget: Budget,
    max_configurations: int | None,
    text: Callable[[Any], str],
    shrink: bool,
) -> HistoryJudgement:
    """Return a judgement with the answer for its history."""
    model = judgement.model
    history = with_stale_reads_moved(judgement.history, model)
    parts = parts_of(model, history.calls)
    judgement = with_anomaly(replace(judgement, history=history), parts, budget, max_configurations)
    if judgement.is_accepted and model.needs_search and judgement.consistency == LINEARIZABLE:
        judgement = with_search(judgement, parts, budget, max_configurations, text, shrink)
    if judgement.is_accepted and (why := model.lacks_evidence(history, judgement.consistency)):
        judgement = replace(judgement, checked=0, why=why)
    return judgement


def read(
    source: str | Path | Iterable[ClientEvent],
    form: str | None,
    model: str | Model | None,
    initial: Any,
    independent: bool | None,
) -> tuple[ClientHistory, str, Model]:
    """Return a history, its format and its model."""
    if isinstance(source, str | Path):
        with open_lines(str(Path(source, "history.edn") if os.path.isdir(source) else source)) as lines:
            if not lines.peek():
                raise lines.error(NO_OPERATIONS, 0)
            history, given, form = ClientHistory(lines.name, independent=independent), form, form or format_of(lines)
            history.assumptions += [] if given else [f"the format {form}, because of the first line"]
            model = model_of(model, form)
            try:
                paired(history, with_refusals(FORMATS[form].read(lines, history), model, history))
            except FormatError as error:
                raise lines.error(error.what + ("" if given else f" (read as --format {form})"), error.line) from None
    else:
        events = (replace(e, value=to_hashable(e.value), result=to_hashable(e.result)) for e in source)
        history = ClientHistory("events")
        form = form or "edn"
        model = model_of(model, form)
        paired(history, with_refusals(events, model, history))
        if not history.events:
            raise FormatError(history.name, 0, NO_OPERATIONS)
    if initial is not UNKNOWN:
        try:
            history.initial = FORMATS[form].value(str(initial)) if type(initial) is ValueText else to_hashable(initial)
        except ValueError as error:
            problem = f"invalid --initial {initial!r}: expected a value as in the history: {error}"
            raise FormatError(history.name, 0, problem) from error
    return history, form, model


def model_of(model: str | Model | None, form: str) -> Model:
    if isinstance(model, Model):
        return model
    name = model or FORMATS[form].model
    return MODELS[ALIASES.get(name, name)](form)


def with_refusals(events: Iterable[ClientEvent], model: Model, history: ClientHistory) -> Iterator[ClientEvent]:
    """Yield the events, with a result in place of each failure whose reason shows the state of the store."""
    results = model.refusals()
    for event in events:
        refusal = refusal_of(event.error) if event.type == "fail" else None
        if refusal and (event.function, refusal) in results:
            history.refused += 1
            yield replace(event, type="ok", result=results[event.function, refusal])
        else:
            yield event


def with_stale_reads_moved(history: ClientHistory, model: Model) -> ClientHistory:
    """Return a history in which each stale read is an ordinary one that was invoked long ago.

    So it may return any state that the store had before its response, but no other.
    """
    stale = [call for call in history.calls if call.is_stale and call.completed is not None]
    if not stale:
        return history
    positions = dict(zip((read.number for read in stale), model.earliest_positions(stale, history.calls), strict=True))
    calls = (replace(call, invoked=positions.get(call.number, call.invoked)) for call in history.calls)
    return replace(history, calls=numbered(calls))


def fitted(model: Model, history: ClientHistory, line_of_initial: int) -> Model:
    """Return the model for a history. Raises FormatError, with the line, for an unsupported operation."""
    for line, problem in unsupported(model, history):
        others = [name for name, create in MODELS.items() if not any(unsupported(create(""), history))]
        advice = f"these models know its operations: {', '.join(others)}" if others else "no model knows all of it"
        raise FormatError(history.name, line, f"unreadable for model {model.name}: {problem}; {advice}")
    try:
        return model.fitted(history)
    except FormatError:
        raise
    except ValueError as error:
        raise FormatError(history.name, line_of_initial, f"invalid initial value: {error}") from error


def unsupported(model: Model, history: ClientHistory) -> Iterator[tuple[int, str]]:
    """Yield the line and the problem of the first operation that a model does not support.

    If a register returns a list, set or map, such a value must have been written: otherwise it is a bank or a set.
    """
    written = {type(history.initial), type(model.first) if isinstance(model, SingleValueModel) else None}
    for call in (*history.calls, *history.failed):
        if call.operation.function not in model.functions:
            yield call.line, f"it does not support the operation {call.operation.function!r}"
        try:
            model.check(call.operation, call.result)
            require_nothing_ignored(model, call)
        except ValueError as error:
            yield call.completion_line or call.line, str(error)
        value: Any = call.operation.value
        is_pair = call.operation.function == "cas" and isinstance(value, tuple)
        written.update(map(type, value if is_pair else (value,)))
    for call in history.calls:
        value = model.seen(call.operation, call.result)
        if isinstance(value, COLLECTIONS) and type(value) not in written:
            yield call.completion_line, f"it does not support the result {shortened(text_of(value))} without its write"


def require_nothing_ignored(model: Model, call: ClientCall) -> None:
    """Raise ValueError if an operation has an argument or a result at which the model does not look."""
    function = call.operation.function
    value = call.operation.value
    if function in model.without_value and value is not None:
        raise ValueError(f"expected no value of {function}, not {short_text(value)}")
    if call.is_stale and function not in READS and not model.is_read(call.operation, UNKNOWN):
        raise ValueError(f"only a read may be stale, not {function}")
    has_result = not isinstance(call.result, Refusal | Unknown | None)
    is_acknowledgement = call.result is True or (name_of(call.result) or "").lower() == "ok" or same(call.result, value)
    if function in model.blind and has_result and not is_acknowledgement:
        raise ValueError(f"expected no result of {function}, not {short_text(call.result)}")


def with_anomaly(
    judgement: HistoryJudgement, parts: Sequence[HistoryPart], budget: Budget, max_configurations: int | None
) -> HistoryJudgement:
    steps = 0

    def count(more: int) -> None:
        nonlocal steps
        steps += more
        if max_configurations and steps > max_configurations:
            raise LimitError(f"max_configurations={max_configurations}")
        if steps % 1024 < more:
            budget.require_within_limits(steps, 0, 0, judgement.checked)

    try:
        for part in parts:
            for anomaly in judgement.model.anomalies(part.calls, judgement.consistency, count):
                call = max(anomaly.calls, key=lambda call: call.completed or 0)
                where = f"line {call.completion_line or call.line}: anomaly {anomaly.name}"
                rejection = Rejection(where, call_line(call), judgement.consistency, anomaly.reason)
                return replace(judgement, checked=0, rejection=rejection, anomaly=anomaly)
    except LimitError as limit:
        return replace(judgement, checked=0, why=f"stopped at {limit}")
    return judgement


def with_search(
    judgement: HistoryJudgement,
    parts: Sequence[HistoryPart],
    budget: Budget,
    max_configurations: int | None,
    text: Callable[[Any], str],
    shrink: bool,
) -> HistoryJudgement:
    model, steps = judgement.model, ModelSteps(judgement.model)
    groups, guide = [part.calls for part in parts], model.guided(judgement.history.calls)
    results = search_all(groups, ModelSteps(guide), budget, max_configurations) if guide else []
    if not (guide and all(found.linearizable for found in results)):
        results = search_all(groups, steps, budget, max_configurations)
    judged = tuple(zip(parts, results, strict=True))
    explaining = LimitedSearcher(steps, budget, MAX_EXPLANATION_STEPS)
    decided = [call for part, found in judged if found.linearizable is not None for call in part.calls]
    if impossible := [
        first_impossible(part, found, explaining) for part, found in judged if found.linearizable is False
    ]:
        first = min(impossible, key=lambda event: event.position)
        advice = initial_value_advice(first.part, parts, model, text, budget, max_configurations)
        return replace(
            judgement,
            parts=judged,
            checked=sum(call.completed is not None and call.completed < first.position for call in decided),
            rejection=rejection_of(first, model, advice),
            explanation=explain(first, explaining) if shrink else first,
        )
    why = ""
    if inconclusive := [(part, found) for part, found in judged if found.linearizable is None]:
        part, found = inconclusive[0]
        why = f"stopped at {found.why}" + (f" at {keys_text(part)}" if keys_text(part) else "")
        why += f", {len(inconclusive)} of {len(judged)} keys are inconclusive" if len(inconclusive) > 1 else ""
        why += "; the invariants hold (--consistency invariants)" if INVARIANTS in model.consistencies else ""
    return replace(judgement, parts=judged, checked=len(decided), why=why)


# The report


def rejection_of(explanation: Explanation, model: Model, advice: str) -> Rejection:
    call, states = explanation.call, [model.show(state) for state in explanation.found.states(model)]
    others = " or others" if len(states) > MAX_STATES else ""
    key = f", {keys_text(explanation.part)}" if keys_text(explanation.part) else ""
    return Rejection(
        where=f"line {call.completion_line}{key}: {call.operation} by process {process_text(call.process)}",
        event=f"{call}, invoked in line {call.line}, completed in line {call.completion_line}",
        rule="linearizability",
        reason="no order of the operations that respects real time explains this outcome"
        + (f"; {advice}" if advice else ""),
        before={"state": " or ".join(states[:MAX_STATES]) + others},
        after={
            "result": "done" if call.result is None and call.operation.function in SILENT else short_text(call.result)
        },
    )


def keys_text(part: HistoryPart) -> str:
    """Return the names of a part's keys; "" for a store without keys, or all of them."""
    if part.keys in ((), (None,)):
        return ""
    names = ", ".join(map(text_of, part.keys[:MAX_STATES]))
    return ("key " if len(part.keys) == 1 else "keys ") + names + (", ..." if len(part.keys) > MAX_STATES else "")


def details(judgement: HistoryJudgement) -> Iterator[tuple[str, Any]]:
    history, model, judged, explanation = judgement.history, judgement.model, judgement.parts, judgement.explanation
    if anomaly := judgement.anomaly:
        yield "operations of the anomaly", call_lines(anomaly.calls)
        yield from [("dependencies", anomaly.cycle)] if anomaly.cycle else []
    if explanation:
        yield from explanation_details(explanation)
    keys, sizes = {key for part, _ in judged for key in part.keys} - {None}, [len(part.calls) for part, _ in judged]
    yield "operations", len(history.calls) + len(history.failed)
    if keys:
        yield "keys", len(keys)
    if model.together:
        yield "judged together", model.together
    elif len(judged) > 1:
        yield "judged apart", f"{len(judged)} groups of keys, of at most {max(sizes)} operations"
    at_the_end = f", {history.unfinished} of them without a completion" if history.unfinished else ""
    yield "unknown outcome", f"{sum(call.completed is None for call in history.calls)}{at_the_end}"
    yield "failed (no effect)", len(history.failed)
    if history.refused:
        yield "refused for a reason that shows the state, so judged as a result", history.refused
    if stale := sum(call.is_stale for call in history.calls):
        yield "reads that may return any earlier state", stale
    yield from history.notes.items()
    inconclusive = sum(found.linearizable is None for _, found in judged)
    if inconclusive and explanation:
        yield "keys that are inconclusive", inconclusive
    if judged:
        yield "configurations", sum(found.configurations for _, found in judged)


def explanation_details(explanation: Explanation) -> Iterator[tuple[str, Any]]:
    if explanation.is_first:
        tried = f"with it, all {explanation.found.configurations:,} configurations were tried"
        yield "first impossible event", f"the history up to the event before it has a linearization; {tried}"
    else:
        yield "impossible at the latest here", "a limit was reached before an earlier event could be excluded"
    if needed := call_lines(explanation.needed):
        yield "outcomes that contradict each other, for any outcomes of the other operations", needed
        yield "can one of these be left out", "no" if explanation.is_minimal else "perhaps: a limit was reached"
    order = explanation.found.order
    more = ("...",) if len(order) > MAX_OPERATIONS else ()
    yield f"longest order before it ({len(order)} operations)", (*more, *map(call_line, order[-MAX_OPERATIONS:]))


def call_lines(calls: Sequence[ClientCall]) -> tuple[str, ...]:
    more = ("...",) if len(calls) > MAX_OPERATIONS else ()
    return *map(call_line, sorted(calls, key=lambda call: call.invoked)[:MAX_OPERATIONS]), *more


def call_line(call: ClientCall) -> str:
    lines = f"lines {call.line}-{call.completion_line}" if call.completion_line else f"line {call.line}-"
    return f"{call} ({lines})"
