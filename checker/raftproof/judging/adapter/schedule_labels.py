"""Describe events, and the state transitions (steps) that they cause, in English for reports."""

import zlib
from collections.abc import Iterator, Mapping
from typing import get_args

import msgspec

from raftproof.common.wording import counted, listed, listed_briefly, span
from raftproof.judging.adapter.protocol import ClusterEvent, EventKind
from raftproof.oracle.trace_format import (
    EVENTS,
    LogChange,
    Message,
    TracedEntry,
    TraceDisk,
    TraceState,
    TraceStep,
    WriteEvent,
    in_braces,
)

EVENT_WORDS: Mapping[EventKind, str] = {
    "timeout": "has an election timeout",
    "heartbeat": "has a heartbeat timeout",
    "propose": "receives the write",
    "change": "is asked to",
    "change_voters": "is asked to",
    "read": "receives the read",
    "compact": "compacts its log",
    "transfer": "is asked to transfer its leadership to",
    "check_quorum": "has not heard from a quorum",
    "apply": "lets its state machine advance",
    "tick": "ticks",
    "unreachable": "loses its connection to",
    "deliver": "receives",
    "crash": "crashes",
    "restart": "restarts",
    "pause": "pauses, and its clock stands still",
    "resume": "resumes",
    **{kind: EVENTS[kind] for kind in get_args(WriteEvent)},
}

MAX_SHOWN_ENTRIES = 8
MAX_DATA_CHARACTERS = 20


def describe_event(event: ClusterEvent, message: Message | None) -> str:
    """Describe an event as a sentence. If the event is a delivery, `message` is the delivered message."""
    return f"{event.server} {describe_input(event, message)}"


def describe_input(event: ClusterEvent, message: Message | None, peer_prefix: str = "") -> str:
    """Describe an event without its subject, as in "has an election timeout".

    `peer_prefix` is put before the name of any other server that the text mentions.
    """
    member = f"{peer_prefix}{event.member}"
    text = EVENT_WORDS.get(event.do, f"receives the request {event.do}")
    if message is not None:
        text += f" {message.content_text()} from {peer_prefix}{message.sender}"
    elif event.do in ("propose", "read"):
        text += f" {event.value}"
    elif event.do == "change":
        text += f" remove {member}" if event.to == "removed" else f" make {member} a {event.to}"
    elif event.do == "change_voters":
        parts = {"add": event.add, "remove": event.remove}
        wanted = [f"{verb} {in_braces(frozenset(servers))}" for verb, servers in parts.items() if servers]
        text += f" {listed(wanted) or 'keep its voters'}"
    elif event.do in ("transfer", "unreachable"):
        text += f" {member}"
    if event.hears_leader:
        text += ", just after hearing from a leader"
    if event.crash_after is not None:
        text += f", and crashes after {counted(event.crash_after, 'effect')}"
    return text


def describe_difference(received: Message, sent: Message) -> str:
    """Describe how a message that the adapter reports as received differs from the one sent, for an error message.

    Only the first difference is described, and ids are ignored. Returns "" if there is no difference.
    """
    if type(received) is not type(sent):
        return f'its "type" is {type(received).__name__}, but was {type(sent).__name__} when it was sent'
    for field in msgspec.structs.fields(sent):
        values = (getattr(received, field.name), getattr(sent, field.name))
        if field.name != "id" and values[0] != values[1]:
            now, before = (msgspec.json.encode(value).decode() for value in values)
            return f'its "{field.encode_name}" is {now}, but was {before} when it was sent'
    return ""


def describe_step(step: TraceStep) -> str:
    """Describe what triggered a step, without naming its server, as in "has an election timeout"."""
    if step.failed_call and step.event != "timeout":
        ending = "time out" if step.timer else "fail"
        return f"sees its call {step.failed_call.content_text()} to server {step.failed_call.to} {ending}"
    if step.message:
        return f"receives {step.message.content_text()} from server {step.message.sender}"
    if step.event == "other" and step.timer:
        return "has a timer expire"
    return {"timeout": EVENT_WORDS["timeout"], "start": EVENT_WORDS["restart"]}.get(step.event, EVENTS[step.event])


def describe_result(step: TraceStep, before: TraceState | None = None) -> str:
    """Summarise what a step has changed and sent. If `before` is given, unchanged values are omitted."""
    return ", ".join([*effects_of(step, before), *outputs_of(step)])


def effects_of(step: TraceStep, before: TraceState | None) -> Iterator[str]:
    if before:
        yield from state_changes(step.server, before, step.state)
    else:
        values = step.state.described()
        yield from (value if name == "role" else f"{name} {value}" for name, value in values.items() if name != "last")
    if step.log and step.log.entries:
        yield f"{'appends' if step.pending else 'stores'} {new_entries_text(step.log)}"
    elif step.log:
        yield f"truncates its log after index {step.log.keep}"
    if step.disk:
        yield f"on disk: {disk_text(step.disk)}"
    members = step.state.configuration
    if before and members is not None and members != before.configuration:
        yield f"uses the members {members}"


def state_changes(server: str, before: TraceState, after: TraceState) -> Iterator[str]:
    if after.term != before.term:
        yield f"{'enters' if after.term > before.term else 'goes back to'} term {after.term}"
    if after.vote != before.vote:
        candidate = "itself" if after.vote == server else f"server {after.vote}"
        yield f"votes for {candidate}" if after.vote else "clears its vote"
    if after.role != before.role:
        yield f"becomes {after.role}"
    if after.commit != before.commit:
        yield f"{'raises' if after.commit > before.commit else 'lowers'} its commit index to {after.commit}"


def acknowledgements_of(step: TraceStep) -> list[str]:
    """Return a clause for the writes that a step acknowledges, or no clause if it acknowledges none."""
    noun = "write" if len(step.acknowledged) == 1 else "writes"
    return [f"acknowledges {noun} {listed_briefly(step.acknowledged)}"] if step.acknowledged else []


def outputs_of(step: TraceStep) -> Iterator[str]:
    if step.applied and step.event == "other":
        yield f"has applied {counted(step.applied.keep + len(step.applied.entries), 'entry', 'entries')}"
    for answer in step.answers:
        yield f"answers {answer.read} with {counted(answer.applied, 'entry', 'entries')} applied"
    yield from acknowledgements_of(step)
    if step.refused:
        yield f"refuses {listed([f'the {name}' if name in ('change', 'transfer') else name for name in step.refused])}"
    if step.sends:
        yield f"sends {listed(list(dict.fromkeys(type(message).__name__ for message in step.sends)))}"
    if step.pending:
        yield f"{counted(step.pending, 'write')} pending"


def disk_text(disk: TraceDisk) -> str:
    text = f"term {disk.term}" + (f" with a vote for {disk.vote}" if disk.vote else "")
    if disk.log and disk.log.entries:
        return f"{text} and {new_entries_text(disk.log)}"
    return f"{text} and a log that ends at {disk.log.keep}" if disk.log else text


def new_entries_text(change: LogChange) -> str:
    """Describe newly appended log entries for a report, as in "a no-op of term 2 at index 3"."""
    texts = [entry_in_words(entry) for entry in change.entries]
    if len(texts) == 1:
        return f"{texts[0]} at index {change.keep + 1}"
    summary = f"{len(texts)} entries at indexes {span(change.keep + 1, change.keep + len(texts))}"
    if len(texts) > MAX_SHOWN_ENTRIES:
        texts[1 : 2 - MAX_SHOWN_ENTRIES] = ["..."]
    return f"{summary} ({', '.join(texts)})"


def entry_in_words(entry: TracedEntry) -> str:
    if entry.configuration:
        return f"the configuration {entry.configuration} of term {entry.term}"
    content = f"the command {short_data(entry.data)}" if entry.data else "a no-op"
    return f"{content} of term {entry.term}"


def short_data(data: str) -> str:
    """Shorten long data to its start and a checksum, so that different entries still look different."""
    if len(data) <= MAX_DATA_CHARACTERS:
        return data
    checksum = f"#{zlib.crc32(data.encode(errors='replace')):08x}"
    return data[: MAX_DATA_CHARACTERS - len(checksum)] + checksum
