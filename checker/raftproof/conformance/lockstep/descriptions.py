"""Events and steps in words, for the schedule in a report."""

from collections.abc import Mapping

from raftproof.conformance.lockstep.protocol import EventKind, LockstepEvent
from raftproof.conformance.lockstep.sent_messages import SentMessage
from raftproof.refinement.steps import TraceStep

EVENT_WORDS: Mapping[EventKind, str] = {
    "timeout": "has an election timeout",
    "heartbeat": "has a heartbeat timeout",
    "propose": "receives the client request",
    "change": "receives the request to change",
    "deliver": "receives",
    "crash": "crashes",
    "restart": "restarts",
}


def describe_event(event: LockstepEvent, sent: SentMessage | None) -> str:
    """Return an event as a sentence; `sent` is the message of a delivery."""
    text = f"{event.server} {EVENT_WORDS[event.do]}"
    if sent is not None:
        text += f" {sent.message}"
    elif event.do == "propose":
        text += f" {event.value}"
    elif event.do == "change":
        text += f" {event.member} to {event.to}"
    if event.crash_after is not None:
        text += f", and crashes after {event.crash_after} effects"
    return text


def describe_result(step: TraceStep) -> str:
    """Return the state after a step and the types of its messages, in short."""
    state = step.state
    text = f"{state.role}, term {state.term}, vote {state.vote or 'none'}, commit {state.commit}"
    if step.log:
        text += f", log from {step.log.keep + 1}: {[entry.term for entry in step.log.entries]}"
    if step.sends:
        types = dict.fromkeys(type(message).__name__ for message in step.sends)
        text += f", sends {', '.join(types)}"
    return text
