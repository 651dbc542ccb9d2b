"""Events and steps in words, for the schedule in a report."""

from collections.abc import Mapping

from raftproof.adapter.network import SentMessage
from raftproof.adapter.protocol import EventKind, LockstepEvent
from raftproof.oracle.steps import Message, TraceStep, in_braces
from raftproof.wording import counted

EVENT_WORDS: Mapping[EventKind, str] = {
    "timeout": "has an election timeout",
    "heartbeat": "has a heartbeat timeout",
    "propose": "receives the client request",
    "change": "receives the request to change",
    "change_voters": "receives the request to",
    "read": "receives a client's read",
    "compact": "compacts its log",
    "transfer": "is asked to transfer its leadership to",
    "check_quorum": "has not heard from a quorum",
    "deliver": "receives",
    "crash": "crashes",
    "restart": "restarts",
}


def describe_event(event: LockstepEvent, sent: SentMessage | None) -> str:
    """Return an event as a sentence; `sent` is the message of a delivery."""
    return f"{event.server} {describe_input(event, sent.message if sent else None)}"


def describe_input(event: LockstepEvent, message: Message | None) -> str:
    """Return an event as the rest of a sentence that begins with its server."""
    text = EVENT_WORDS[event.do]
    if message is not None:
        text += f" {message}"
    elif event.do == "propose":
        text += f" {event.value}"
    elif event.do == "change":
        text += f" {event.member} to {event.to}"
    elif event.do == "change_voters":
        text += f" add {in_braces(frozenset(event.add))} and remove {in_braces(frozenset(event.remove))}"
    elif event.do == "transfer":
        text += f" {event.member}"
    if event.hears_leader:
        text += ", while it hears a leader"
    if event.crash_after is not None:
        text += f", and crashes after {counted(event.crash_after, 'effect')}"
    return text


def describe_result(step: TraceStep) -> str:
    """Return the state after a step and the types of its messages, in short."""
    state = step.state
    text = f"{state.role}, term {state.term}, vote {state.vote or 'none'}, commit {state.commit}"
    if step.log:
        text += f", log from {step.log.keep + 1}: {[entry.term for entry in step.log.entries]}"
    for answer in step.answers:
        text += f", answers read {answer.read} with {counted(answer.applied, 'entry', 'entries')} applied"
    if step.sends:
        types = dict.fromkeys(type(message).__name__ for message in step.sends)
        text += f", sends {', '.join(types)}"
    return text
