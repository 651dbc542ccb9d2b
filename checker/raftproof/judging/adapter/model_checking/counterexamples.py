"""Convert the model checker's counterexamples into schedules, which can be replayed, shrunk and saved."""

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from msgspec.structs import replace

from raftproof.checking.engine import Counterexample, Event
from raftproof.checking.engine.result import GlobalState
from raftproof.checking.raft.process import CrashWithin
from raftproof.judging.adapter.model_checking.library_states import LibraryInput
from raftproof.judging.adapter.model_checking.process import LibraryMessage, LibrarySteps
from raftproof.judging.adapter.protocol import BEGIN, ClusterEvent
from raftproof.model import Deliver, Network, Step


class ModelTransition(NamedTuple):
    """One event of a counterexample, with the cluster's state before it.

    `step` contains the server's new state and sent messages. It is None if the library failed while handling the event.
    """

    before: GlobalState
    event: Event
    step: Step | None


def transitions_of(found: Counterexample) -> list[ModelTransition]:
    return list(map(ModelTransition, found.states, found.events, found.steps))


def library_inputs(
    steps: LibrarySteps, transitions: Iterable[ModelTransition]
) -> Iterator[tuple[ModelTransition, LibraryInput]]:
    """Pair each transition with the input that the library gets. Skip those without one, such as message losses."""
    for transition in transitions:
        pid, input, is_lost = transition.event
        node: Any = transition.before.processes[pid]
        if not (is_lost or isinstance(input, CrashWithin)):
            yield transition, steps.library_input_of(node, input)  # type: ignore[arg-type]


def events_of(steps: LibrarySteps, transitions: Iterable[ModelTransition]) -> tuple[ClusterEvent, ...]:
    names = steps.library.names
    origins = MessageOrigins(keeps=steps.bounds.network is Network.DUPLICATING)
    for pid in range(len(names)):
        origins.add(BEGIN, steps.start(pid))
    events: list[ClusterEvent] = []
    for (_, (pid, input, _), step), asked in library_inputs(steps, transitions):
        event = replace(asked.event, number=len(events) + 1, server=names[pid])
        if isinstance(input, Deliver):
            source, position = origins.take(input.message)
            kind = type(asked.message).__name__
            event = replace(event, sender=names[input.sender], source=source, position=position, message_type=kind)
        events.append(event)
        if len(asked.requests) > 1:
            events.append(ClusterEvent(len(events) + 1, "restart", names[pid]))
        if step is not None:
            origins.add(len(events) if len(asked.requests) > 1 and event.do == "crash" else event.number, step)
    return tuple(events)


class MessageOrigins:
    """Remembers which events sent each message, because a schedule identifies a message by the event that sent it."""

    def __init__(self, keeps: bool) -> None:
        self._keeps = keeps
        self._origins: dict[Any, deque[tuple[int, int]]] = defaultdict(deque)

    def add(self, source: int, step: Step) -> None:
        counts: dict[int, int] = defaultdict(int)
        sends: Sequence[tuple[int, LibraryMessage]] = step.sends  # type: ignore[assignment]
        for to, message in sends:
            counts[to] += not message.hears_leader  # that one repeats the message before it
            self._origins[message].append((source, counts[to] - 1))

    def take(self, message: Any) -> tuple[int, int]:
        waiting = self._origins[message]
        return waiting[0] if self._keeps else waiting.popleft()
