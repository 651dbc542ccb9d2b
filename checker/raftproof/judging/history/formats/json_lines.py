"""Histories as lines of JSON: raftproof's own format, defined by `history.schema.json`.

    {"type": "invoke", "process": 3, "f": "put", "key": "a", "value": 1, "time": 0.25}
    {"type": "ok", "process": 3, "f": "put", "result": null, "revision": 7, "time": 0.31}

The first line may specify the initial value: {"schema": "raftproof/history/1", "initial": {...}}.
"""

from collections.abc import Hashable, Iterator
from decimal import Decimal
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta

from raftproof.common.line_reader import Lines
from raftproof.judging.history.events import UNKNOWN, ClientEvent, ClientHistory
from raftproof.judging.history.formats.json_objects import DECODER, json_objects
from raftproof.judging.history.formats.unknown_fields import UnknownFields
from raftproof.judging.history.values import TOO_DEEP, ResultAtRevision, from_hashable, to_hashable

READS = frozenset({"read", "get", "list", "range"})

TAKES = frozenset({"dequeue", "drain"})
"""The operations that remove elements from a queue. Their "ok" events must have a result."""


class JsonEvent(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """A process invokes an operation or completes it.

    ok: it took effect. fail: it did not. info: unknown; it may take effect at any later time, or never.
    """

    type: Literal["invoke", "ok", "fail", "info"]
    process: Annotated[int | str, Meta(description="The client; it has one operation at a time.")]
    f: Annotated[str, Meta(description="The function; the model must support it.")]
    key: Annotated[str | int | None, Meta(description="The key of an invocation; a completion may repeat it.")] = None
    value: Annotated[Any, Meta(description="The argument; a completion may repeat it.")] = None
    result: Annotated[Any, Meta(description="The result of an ok. Required for reads; null for no value.")] = (
        msgspec.UNSET
    )
    revision: Annotated[int | None, Meta(description="For ok: the store's revision in the response.")] = None
    serializable: Annotated[bool, Meta(description="For the invocation of a read that may return old data.")] = False
    final: Annotated[bool, Meta(description="For a read after the store had time to converge.")] = False
    time: Annotated[float | None, Meta(description="The time in any unit; it must not decrease.")] = None
    error: Annotated[Any, Meta(description="The reason for fail or info; see docs/reference/histories.md.")] = None


FIELDS = frozenset(JsonEvent.__struct_fields__)


class AnnotatedEvent(JsonEvent, forbid_unknown_fields=False):
    """The variant of `JsonEvent` used for parsing, which tolerates extra fields such as a retry count."""


class JsonHeader(msgspec.Struct, forbid_unknown_fields=True, omit_defaults=True):
    """The optional first line."""

    schema: Literal["raftproof/history/1"]
    initial: Annotated[Any, Meta(description="The initial value in the form of the model; by default none.")] = None


def read_json_history(lines: Lines, history: ClientHistory) -> Iterator[ClientEvent]:
    """Yield the events of a history, and set its initial value. Raises FormatError for an invalid event."""
    latest = None
    unknown = UnknownFields()
    for position, (line, fields) in enumerate(json_objects(lines, history)):
        try:
            if "schema" in fields and "type" not in fields:
                history.initial = initial_value(fields, is_first=position == 0)
                history.header_line = line
                continue
            event = checked_event(fields, line, unknown)
        except (msgspec.ValidationError, ValueError) as problem:
            raise lines.error(f"invalid event of a JSON history: {problem}", line) from problem
        if (time := fields.get("time")) is not None:
            time = Decimal(repr(time)) if type(time) is float else time  # as written, to compare it with longer times
            if latest is not None and time < latest:
                raise lines.error(f"the time goes back from {latest} to {time}: sort the events by time", line)
            latest = time
        yield event
    unknown.report_to(history)


def initial_value(header: dict[str, Any], is_first: bool) -> Hashable:
    if not is_first:
        raise ValueError("this header follows other events, as if two histories were joined")
    initial = msgspec.convert(header, JsonHeader).initial
    return UNKNOWN if initial is None else to_hashable(initial)


def checked_event(fields: dict[str, Any], line: int, unknown: UnknownFields) -> ClientEvent:
    """Convert an object into an event, and note its unknown fields. Raises ValueError or ValidationError."""
    time = fields.get("time")
    read = msgspec.convert(fields | {"time": float(time)} if type(time) is Decimal else fields, AnnotatedEvent)
    if problem := problem_of(read):
        raise ValueError(problem)
    ignored = {f"`{name}`": fields[name] for name in fields if name not in FIELDS}
    if ignored and read.type == "invoke":  # a misspelled "key" or "serializable" would change the request
        raise ValueError(f"unknown field {min(ignored)} in an invocation: only a completion may have annotations")
    result = None if read.result is msgspec.UNSET else to_hashable(read.result)
    if read.type == "ok":
        unknown.add(line, read.f, result, ignored, has_value=False, has_result="result" in fields)
    return ClientEvent(
        read.type,
        read.process,
        read.f,
        key=read.key,
        value=to_hashable(read.value),
        result=result if read.revision is None else ResultAtRevision(result, read.revision),
        time=read.time,
        line=line,
        is_stale=read.serializable,
        error=to_hashable(read.error),
        is_final=read.final,
    )


def problem_of(read: JsonEvent) -> str:
    """Return an error message if an event has a missing or misplaced field, and otherwise ""."""
    if read.type != "ok" and (read.result not in (None, msgspec.UNSET) or read.revision is not None):
        return f"unexpected result or revision in {read.type}: only ok has them"
    if read.type == "ok" and read.f in READS | TAKES and read.result is msgspec.UNSET:
        return f'an ok {read.f} needs a "result": null for no value'
    if read.serializable and read.type != "invoke":
        return '"serializable" is only allowed in the invocation'
    if read.serializable and read.f not in READS:
        return f'"serializable" is only allowed for reads, not for {read.f}'
    if read.final and read.f not in READS:
        return f'"final" is only allowed for reads, not for {read.f}'
    return ""


def json_value(text: str) -> Hashable:
    try:
        return to_hashable(DECODER.decode(text))
    except RecursionError as error:
        raise ValueError(TOO_DEEP) from error


def json_text(value: Hashable) -> str:
    return msgspec.json.Encoder(decimal_format="number").encode(from_hashable(value)).decode()


def event_line(event: JsonEvent) -> bytes:
    return msgspec.json.encode(event) + b"\n"
