"""Read a history, choose its model, and check that the model understands every operation.

The checks are strict on purpose. A value that the model ignores could hide the very bug that the user looks for, so
such a history is invalid, not accepted.
"""

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple, cast

from raftproof.common.errors import RECORDS, FormatError, UsageError
from raftproof.common.line_reader import Lines, Poll, Record, open_lines, polled, record_lines, without_limits
from raftproof.common.resource_limits import without_garbage_collection
from raftproof.common.saved_files import FileKind, explain_wrong_kind
from raftproof.common.wording import listed, listed_briefly
from raftproof.judging.history.catalogue import (
    ALIASES,
    FORMATS,
    MODELS,
    UNSUPPORTED_WORKLOADS,
    HistoryFormat,
    require_no_trace,
)
from raftproof.judging.history.events import (
    NO_OPERATIONS,
    UNKNOWN,
    ClientCall,
    ClientEvent,
    ClientHistory,
    Unknown,
    paired,
)
from raftproof.judging.history.failure_reasons import Refusal, refusal_of
from raftproof.judging.history.formats import etcd_robustness
from raftproof.judging.history.formats.detection import detect_format
from raftproof.judging.history.formats.folders import find_runs, history_file, unread_files
from raftproof.judging.history.formats.json_lines import READS
from raftproof.judging.history.models.base import Model
from raftproof.judging.history.models.registers import SingleValueModel
from raftproof.judging.history.models.unknown_start import ARBITRARY, UnknownStart, with_unknown_start
from raftproof.judging.history.models.workloads.base import answered
from raftproof.judging.history.values import (
    COLLECTIONS,
    distinct,
    name_of,
    quoted,
    same,
    short_text,
    text_of,
    to_hashable,
)

RECORD_FORMATS = ("json", "jepsen-json")

ONE_WORKLOAD_FORMATS = ("jepsen", "porcupine")
"""The formats that name a model too, because each was made for a single workload."""


class ValueText(str):
    """An initial value as the user typed it, which must still be parsed in the syntax of the history file."""


class LoadedHistory(NamedTuple):
    """A parsed history, together with its file format and the model to check it against.

    `is_supported` says that the model is already known to support every operation, which takes a pass over them.
    """

    history: ClientHistory
    format: HistoryFormat
    model: Model
    is_supported: bool = False


def load(
    source: str | Path | Iterable[ClientEvent | Record],
    format: str | None,
    model: str | Model | None,
    initial: Any,
    independent: bool | None,
    poll: Poll = without_limits,
) -> LoadedHistory:
    """Read a history, with the arguments of `judge_history`. Raises FormatError if it is invalid."""
    if isinstance(source, str | Path):
        with without_garbage_collection():
            loaded = read_file(source, format, model, independent, poll)
    else:
        loaded = read_values(source, format, model, independent, poll)
    history = loaded.history
    if not (history.events or history.other_processes or history.other_lines):
        raise FormatError(history.name, 0, NO_OPERATIONS)
    if initial is ARBITRARY or (type(initial) is ValueText and initial == ARBITRARY.value):
        history.initial = UNKNOWN  # the argument overrides the file's header
        try:
            loaded = loaded._replace(model=with_unknown_start(loaded.model))
        except ValueError as error:
            raise FormatError(history.name, 0, f"invalid --initial {ARBITRARY.value}: {error}") from error
    elif initial is not UNKNOWN:
        try:
            history.initial = loaded.format.value(str(initial)) if type(initial) is ValueText else to_hashable(initial)
        except ValueError as error:
            problem = f"invalid --initial {initial!r}: expected a value as in the history: {error}"
            raise FormatError(history.name, 0, problem) from error
    line_of_initial = history.header_line if initial is UNKNOWN else 0
    if initial is not UNKNOWN or not loaded.is_supported:
        require_support(loaded.model, history, is_chosen=model is not None)
    is_guess = model is None and format not in ONE_WORKLOAD_FORMATS and loaded.format is not FORMATS["etcd-robustness"]
    history.is_model_doubtful = is_guess and is_workload_unknown(history, loaded.model)
    return loaded._replace(model=fitted(loaded.model, history, line_of_initial))


def is_workload_unknown(history: ClientHistory, guessed: Model) -> bool:
    """Return whether a violation under a guessed model may only show that the guess is wrong.

    Only the writes reveal the workload: a read of 0 is wrong for a new register, but right for a new counter. If the
    initial value is given, the reads of a store without writes can be compared with it under every model.
    """
    if not all(guessed.is_read(call.operation, UNKNOWN) for call in (*history.calls, *history.failed)):
        return False
    if history.initial is UNKNOWN:
        return True
    for name in fitting_models(history):
        with suppress(ValueError, FormatError):  # the initial value is none of this model
            other = MODELS[name]("").fitted(history)
            if all(other.step(other.initial(), call.operation, call.result) is not None for call in history.calls):
                return True
    return False


def read_file(
    source: str | Path, given_format: str | None, given_model: str | Model | None, independent: bool | None, poll: Poll
) -> LoadedHistory:
    source, *other_runs = find_runs(name := str(source))
    if other_runs:
        raise FormatError(name, 0, f"this folder contains {len(other_runs) + 1} runs: expected one, such as {source}")
    if given_format in (None, "etcd-robustness") and os.path.isdir(source) and etcd_robustness.is_report(source):
        history = ClientHistory(str(source), allowable_conditions=unread_files(Path(source)))
        events = etcd_robustness.read_report(Path(source), history, poll)
        return with_model(history, events, "etcd-robustness", given_model or "etcd", poll)
    path = history_file(Path(source), given_format) if os.path.isdir(source) else source
    with explain_wrong_kind(path, FileKind.HISTORY), open_lines(str(path), poll) as lines:
        history = ClientHistory(lines.name, independent=independent)
        if os.path.isdir(source):
            history.allowable_conditions += unread_files(Path(source))
        return read_lines(lines, history, given_format, given_model)


def read_lines(
    lines: Lines, history: ClientHistory, given_format: str | None, given_model: str | Model | None
) -> LoadedHistory:
    # A log quotes the output of other programs in any encoding. The readers refuse invalid bytes within an event.
    lines.tolerates_invalid_bytes = True
    require_no_trace(lines)
    format = given_format or detect_format(lines)
    if not given_format:
        history.assumptions.append(f"the format is {format}, as detected from the events")
    try:
        return with_model(history, FORMATS[format].read(lines, history), format, given_model, lines.poll)
    except FormatError as error:
        what = error.what if given_format or not error.line else f"{error.what} (read as --format {format})"
        if 0 < history.first_skipped_line <= error.line:
            what += f". The cause may be line {history.first_skipped_line}, which looks like an event but is unreadable"
        raise FormatError(lines.name, error.line, what) from None


def read_values(
    source: Iterable[ClientEvent | Record],
    format: str | None,
    model: str | Model | None,
    independent: bool | None,
    poll: Poll,
) -> LoadedHistory:
    """Load a history from Python objects instead of a file: `ClientEvent`s, or dicts like the lines of a JSON file."""
    values = list(polled(source, poll))
    if all(isinstance(value, ClientEvent) for value in values):
        given = cast(list[ClientEvent], values)
        events = (replace(event, value=to_hashable(event.value), result=to_hashable(event.result)) for event in given)
        return with_model(ClientHistory("events"), events, format or "edn", model, poll)
    if format not in (None, *RECORD_FORMATS):
        raise UsageError(f"invalid format {format!r} for records: expected {listed(RECORD_FORMATS, 'or')}")
    return read_lines(record_lines(values, poll), ClientHistory(RECORDS, independent=independent), format, model)


def with_model(
    blank: ClientHistory, events: Iterable[ClientEvent], format: str, given_model: str | Model | None, poll: Poll
) -> LoadedHistory:
    """Build a history from `events`, and choose the model to check it against.

    Unless a model is given, the format's default model is used. If that does not support the operations, the model is
    inferred from them.
    """
    model = model_of(given_model, format)
    if given_model is not None:
        return LoadedHistory(paired(blank, with_refusals(polled(events, poll), model, blank)), FORMATS[format], model)
    listed_events = list(events)

    def paired_for(name: str) -> LoadedHistory:  # a model decides what failures mean, so each needs the events again
        return with_model(deepcopy(blank), listed_events, format, name, poll)

    default = paired_for(FORMATS[format].model)
    if not any(unsupported(default.model, default.history)):
        return default._replace(is_supported=True)
    choice = inferred_model(default.history, paired_for)
    if choice is None:
        return default
    name, reason = choice
    if any(event.type == "fail" for event in listed_events):
        loaded = paired_for(name)
    else:
        loaded = default._replace(model=model_of(name, format), is_supported=True)
    loaded.history.assumptions.append(f"the model {name}, because {reason}")
    return loaded


def inferred_model(history: ClientHistory, paired_for: Callable[[str], LoadedHistory]) -> tuple[str, str] | None:
    """Return the name of the model that suits a history's operations and the reason, or None if it is not clear."""
    names = fitting_models(history)
    if "rw-register" in names:  # multi-register fits too, but is only needed if values repeat
        name, values = ("rw-register", "unique") if has_unique_writes(history) else ("multi-register", "repeated")
        return name, f"these transactions write {values} values"
    if names == ["counter", "set"] and is_counter_as_strict_as_set(history):
        return "counter", "numbers are added and every read returns nil"
    has_failures = history.succeeded.total() < history.attempted.total()
    if len(names) > 1 and has_failures and not any(shows_state(paired_for(name)) for name in names):
        return names[0], f"no result distinguishes {listed(names)}"
    return (names[0], "no other model supports these operations") if len(names) == 1 else None


def is_counter_as_strict_as_set(history: ClientHistory) -> bool:
    """Return whether a counter and a set give the same verdict on a history in which every read returns nil.

    They differ if the additions may sum to 0, because a set must then still contain them.
    """
    additions: list[Any] = [call for call in history.calls if call.operation.function == "add"]
    least = min((call.operation.value for call in additions), default=1)
    last_reads = {distinct(call.operation.key): call.invoked for call in answered(history.calls, "read")}
    missed = (call for call in answered(additions, "add") if call.end < last_reads.get(distinct(call.operation.key), 0))
    amounts = [call.operation.value for call in missed]
    return not amounts or (least >= 0 and max(amounts) > 0)


def shows_state(loaded: LoadedHistory) -> bool:
    """Return whether any response reveals the state under a model. If none does, there is nothing to judge."""
    completed = (call for call in loaded.history.calls if call.completed is not None)
    return bool(loaded.history.refused) or any(map(loaded.model.observes, completed))


def has_unique_writes(history: ClientHistory) -> bool:
    try:
        MODELS["rw-register"]("").fitted(history)
    except FormatError:
        return False
    return True


def unknown_workload(history: ClientHistory, default: Model) -> FormatError:
    """Return the error for a history whose model cannot be detected, because several models fit, or none."""
    if fitting := fitting_models(history):
        return FormatError(history.name, 0, f"the workload is ambiguous: choose --model {listed(fitting, 'or')}")
    functions = set(history.attempted)
    models = [default, *(create("") for create in MODELS.values())]
    closest = max(models, key=lambda model: (len(functions & model.functions), next(unsupported(model, history))[0]))
    line, problem = next(unsupported(closest, history))
    if functions <= closest.functions:
        reason = f"unknown workload or invalid operation; the closest model is {closest.name}: {problem}"
        return FormatError(history.name, line, reason)
    names = listed_briefly([quoted(function) for function in sorted(functions)], most=8)
    operations = f"the operation {names}" if len(functions) == 1 else f"the operations {names} together"
    for workload, known in UNSUPPORTED_WORKLOADS.items():
        if functions <= known:
            reason = f"unknown workload {workload}: no model supports {operations}; use Maelstrom's own checker"
            return FormatError(history.name, 0, reason)
    return FormatError(history.name, line, f"unknown workload: no model supports {operations}")


def fitting_models(history: ClientHistory) -> list[str]:
    return [name for name, create in MODELS.items() if not any(unsupported(create(""), history))]


def model_of(model: str | Model | None, format: str) -> Model:
    if isinstance(model, Model):
        return model
    name = model or FORMATS[format].model
    return MODELS[ALIASES.get(name, name)](format)


def with_refusals(events: Iterable[ClientEvent], model: Model, history: ClientHistory) -> Iterator[ClientEvent]:
    """Yield the events, turning informative failures such as "key not found" into results that can be checked."""
    results = model.refusals()
    for event in events:
        refusal = refusal_of(event.error) if event.type == "fail" else None
        if refusal and (event.function, refusal) in results:
            history.refused += 1
            yield replace(event, type="ok", result=results[event.function, refusal])
        else:
            yield event


def require_support(model: Model, history: ClientHistory, is_chosen: bool) -> None:
    """Raise FormatError if a model does not support an operation of the history."""
    for line, problem in unsupported(model, history):
        if not is_chosen:
            raise unknown_workload(history, model)
        others = fitting_models(history)
        advice = (
            f"these models support its operations: {', '.join(others)}"
            if others
            else "no model supports all its operations"
        )
        raise FormatError(history.name, line, f"unreadable for model {model.name}: {problem}; {advice}")


def fitted(model: Model, history: ClientHistory, line_of_initial: int) -> Model:
    """Return `model`, set up for checking `history`. Raises FormatError if the history does not suit it."""
    try:
        return model.fitted(history)
    except FormatError:
        raise
    except ValueError as error:
        raise FormatError(history.name, line_of_initial, f"invalid initial value: {error}") from error


def unsupported(model: Model, history: ClientHistory) -> Iterator[tuple[int, str]]:
    """Yield a line number and an error message for each operation that `model` does not support.

    This also catches a wrong choice of model. If a register's read returns a list, set or map although nobody wrote a
    value of that type, the history probably comes from another workload, such as a bank. That read is reported here as
    unsupported, rather than later as a violation.
    """
    written = {type(history.initial), type(model.first) if isinstance(model, SingleValueModel) else None}
    if isinstance(model, UnknownStart):
        written.update(COLLECTIONS)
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
            yield call.completion_line, f"it does not support the result {quoted(text_of(value))} without its write"


def require_nothing_ignored(model: Model, call: ClientCall) -> None:
    """Raise ValueError if the model would ignore an operation's argument or result, which could hide a bug."""
    function = call.operation.function
    value = call.operation.value
    if function in model.without_value and value is not None:
        raise ValueError(f"{function} takes no value, but has {short_text(value)}")
    if call.is_stale and function not in READS and not model.is_read(call.operation, UNKNOWN):
        raise ValueError(f"only a read may be stale, not {function}")
    if function not in model.blind or isinstance(call.result, Refusal | Unknown | None):
        return
    is_acknowledgement = call.result is True or (name_of(call.result) or "").lower() == "ok" or same(call.result, value)
    if not is_acknowledgement:
        raise ValueError(f"{function} returns no result, but has {short_text(call.result)}")
