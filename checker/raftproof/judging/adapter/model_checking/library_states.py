"""Cache the states and transitions of a library's servers, so that the model checker executes each transition once.

A search looks up these objects millions of times, so they are interned and compared by identity.
"""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Any, NamedTuple

import msgspec

from raftproof.judging.adapter.model_checking.reported_state import ReportedView, Viewer
from raftproof.judging.adapter.protocol import (
    Adapter,
    AdapterError,
    AdapterResponse,
    ClusterEvent,
    StoppedError,
    shown,
)
from raftproof.judging.adapter.schedule_labels import describe_input
from raftproof.oracle.trace_format import Message, TraceStep

Request = Mapping[str, Any]


class RunResult(msgspec.Struct, forbid_unknown_fields=True):
    """What a server did with one input. The adapter's response to a "run" request has one of these per input."""

    steps: list[Any] | None = None
    hash: str | None = None
    dump: Any = None
    error: str | None = None
    traceback: Any = None
    usage: bool = False
    unsupported: str | None = None


class RunResponse(msgspec.Struct, forbid_unknown_fields=True):
    """The adapter's response to a "run" request, which feeds a sequence of inputs to one server.

    If the adapter cannot hash the server's state, the response has an `error` instead of `results`.
    """

    results: list[RunResult] = []
    error: str | None = None
    traceback: Any = None


@dataclass(eq=False, slots=True)
class LibraryInput:
    """One input to a server, such as a timeout or a message, with the requests that make the adapter perform it.

    A crash and the following restart count as a single input.
    """

    event: ClusterEvent
    message: Message | None
    requests: tuple[Request, ...]

    def __str__(self) -> str:
        return describe_input(self.event, self.message) + (", and restarts" if len(self.requests) > 1 else "")


@dataclass(eq=False, slots=True)
class ReportedSteps:
    """How a server reacted to one input, as its adapter reported: the state transitions and the sent messages."""

    steps: tuple[TraceStep, ...]
    sends: tuple[Message, ...]


class LibraryResponse(NamedTuple):
    """The adapter's response to one input: the new state's hash and the reported steps, or the library's `error`."""

    hash: str
    report: ReportedSteps | None
    error: str = ""


@dataclass(eq=False, slots=True, repr=False)
class LibraryState:
    """A state of one server, identified by its hash. `history` is the first input sequence that led to it."""

    server: str
    hash: str
    view: ReportedView
    history: tuple[LibraryInput, ...]
    outcomes: dict[LibraryInput, "Outcome | None"] = field(default_factory=dict)
    """The cached result of each input that was tried in this state; None if the adapter does not support the input."""


class Outcome(NamedTuple):
    """The result of giving a server one input: its next state and what it did, or the `error` if the library failed."""

    state: LibraryState | None
    report: ReportedSteps | None
    error: str = ""

    @property
    def reply(self) -> LibraryResponse:
        return LibraryResponse(self.state.hash if self.state else "", self.report, self.error)


class UnsoundHashError(Exception):
    """Raised when the adapter's state hashes prove unreliable, for example if equal hashes hide different states.

    `summary` is a short reason, and `lines` give the details.
    """

    def __init__(self, summary: str, lines: Sequence[str]) -> None:
        super().__init__(summary)
        self.summary = summary
        self.lines = tuple(lines)


class StepLimitError(Exception):
    """Raised when the search has used up its budget of library steps."""


class TimeLimitError(StepLimitError):
    """The time for the exploration is over."""


class Library:
    """Executes single steps of a library's servers through the adapter, and caches the states and outcomes.

    `begun` is the adapter's response to the request "begin". Methods raise AdapterError, MalformedStepError,
    UnsoundHashError and NoResponseError.

    Attributes:
        calls: The number of inputs that the library has executed for the search.
        max_calls: The limit for `calls`, beyond which `outcome` raises StepLimitError.
        deadline: After this `time.time()`, every request to the adapter raises TimeLimitError instead.
        unsupported: The kinds of requests that the adapter does not support, with its reasons.
        on_new_state: A callback for each newly discovered state.
    """

    def __init__(self, adapter: Adapter, begun: AdapterResponse, names: Sequence[str]) -> None:
        assert begun.header is not None
        self._adapter = adapter
        self.header = begun.header
        self.can = frozenset(begun.can)
        self.names = names
        self.reports_applied = "applied" in self.can
        voters = len(self.header.servers)
        first_term = max((step.state.term for step in begun.steps or () if step.event == "start"), default=0)
        if voters == 1:  # a sole voter may lead the term in which it starts
            first_term = max(0, first_term - 1)
        self.viewer = Viewer(names, voters, self.reports_applied, first_term)
        self.states: dict[tuple[str, str], LibraryState] = {}
        self.calls = 0
        self.max_calls: int | None = None
        self.deadline: float | None = None
        self.unsupported: dict[str, str] = {}
        self.on_new_state: Callable[[LibraryState], None] = lambda _: None
        self._reports: dict[bytes, ReportedSteps] = {}
        self._messages: dict[str | int | None, Message] = {}
        self._views: dict[ReportedView, ReportedView] = {}
        self.input_for = cache(self._new_input)
        self.empty_disk = cache(self._new_empty_disk)
        self._views_after: dict[tuple[int, ReportedSteps], tuple[ReportedView, ...]] = {}

    def _new_input(self, event: ClusterEvent, message_id: str | int | None = None) -> LibraryInput:
        request = event.request(message_id)
        request.pop("server", None)
        crashes = event.do == "crash" or event.crash_after is not None
        return LibraryInput(
            event, self._messages.get(message_id), (request, {"do": "restart"}) if crashes else (request,)
        )

    def _new_empty_disk(self, pid: int) -> LibraryState:
        """Return the state of a server that has never been started, and so has an empty disk."""
        return LibraryState(self.names[pid], "", self.viewer.empty(pid), ())

    def outcome(self, state: LibraryState, library_input: LibraryInput) -> Outcome | None:
        """Return what a server does with an input in `state`, or None if the adapter does not support the input."""
        if library_input not in state.outcomes:
            if self.max_calls is not None and self.calls >= self.max_calls:
                raise StepLimitError
            self.calls += 1
            reply = next(self.replies(state.server, state.history, [library_input]), None)
            state.outcomes[library_input] = reply and self._outcome_of(state, library_input, reply)
        return state.outcomes[library_input]

    def _outcome_of(self, before: LibraryState, library_input: LibraryInput, reply: LibraryResponse) -> Outcome:
        if reply.report is None:
            return Outcome(None, None, reply.error)
        view = self.views_after(before.view, reply.report)[-1]
        state = self.states.get((before.server, reply.hash))
        if state is None:
            state = LibraryState(before.server, reply.hash, view, (*before.history, library_input))
            self.states[state.server, state.hash] = state
            self.on_new_state(state)
        elif view != state.view:
            finding = "But the two histories end with different terms, votes, roles, logs or commit indexes."
            raise too_coarse(state.server, state.history, (*before.history, library_input), [finding])
        return Outcome(state, reply.report)

    def views_after(self, view: ReportedView, report: ReportedSteps) -> tuple[ReportedView, ...]:
        """Return the states that a server passes through while it handles one input, beginning with `view`."""
        key = (id(view), report)
        if key not in self._views_after:
            views = [view]
            for step in report.steps:
                after = self.viewer.after(views[-1], step)
                views.append(self._views.setdefault(after, after))
            self._views_after[key] = tuple(views)
        return self._views_after[key]

    # Requests

    def replies(
        self, server: str, history: Sequence[LibraryInput], library_inputs: Sequence[LibraryInput]
    ) -> Iterator[LibraryResponse]:
        """Start a new server, replay `history`, and yield the response to each further input until one fails."""
        results = iter(self._run(server, history, library_inputs))
        for library_input in library_inputs:
            steps: list[Any] = []
            for request in library_input.requests:
                result = next(results)
                if result.unsupported is not None:
                    self.unsupported[request["do"]] = result.unsupported
                    return
                if result.usage:
                    raise AdapterError(f"{self._adapter.name}: {result.error}")
                if result.error is not None:
                    yield LibraryResponse("", None, result.error)
                    return
                steps += result.steps or ()
            yield LibraryResponse(result.hash or "", self._report(steps))

    def dump(self, server: str, history: Sequence[LibraryInput]) -> Any:
        """Return a server's internal state after the inputs in `history`, or None if the adapter provides no dumps."""
        return self._run(server, history[:-1], history[-1:], dump=True)[-1].dump

    def _run(
        self, server: str, history: Sequence[LibraryInput], library_inputs: Sequence[LibraryInput], **more: Any
    ) -> list[RunResult]:
        if self.deadline is not None and time.time() > self.deadline:
            raise TimeLimitError
        inputs = [request for library_input in library_inputs for request in library_input.requests]
        earlier = [request for library_input in history for request in library_input.requests]
        request = {"do": "run", "server": server, "history": earlier, "inputs": inputs, **more}
        try:
            said = self._adapter.ask(request)
        except StoppedError as error:
            raise AdapterError(f'{error}; if the library fails, expected a result with "error"') from error
        try:
            response = msgspec.convert(said, RunResponse)
            if response.error is not None:
                raise AdapterError(f"{self._adapter.name} cannot hash its state: {response.error}")
            results = response.results
            problem = problem_of(results, len(inputs))
        except (msgspec.ValidationError, RecursionError) as error:
            problem = str(error)
        if problem:
            raise AdapterError(f"{self._adapter.name}: invalid response {shown(said)} to {shown(request)}: {problem}")
        return results

    def _report(self, said: list[Any]) -> ReportedSteps:
        text = msgspec.json.encode(said, order="sorted")
        if text not in self._reports:
            try:
                steps = msgspec.convert(said, tuple[TraceStep, ...])
            except (msgspec.ValidationError, RecursionError) as error:
                raise AdapterError(f"{self._adapter.name}: invalid steps {shown(said)}: {error}") from error
            sends = tuple(message for step in steps for message in step.sends)
            for message in sends:
                if message.id is None or self._messages.setdefault(message.id, message) != message:
                    raise AdapterError(
                        f'{self._adapter.name}: invalid id {message.id!r} of {message}: in "run", expected the same id '
                        "for equal messages, and only for them"
                    )
            self._reports[text] = ReportedSteps(steps, sends)
        return self._reports[text]


def problem_of(results: Sequence[RunResult], inputs: int) -> str:
    """Validate the results of a "run" request with `inputs` inputs. Return the problem, or "" if there is none."""
    for result in results:
        if [result.steps, result.error, result.unsupported].count(None) != 2:
            return 'expected exactly one of "steps", "error" and "unsupported" in each result'
        if result.steps is not None and not result.hash:
            return 'expected a "hash" in each result with steps'
    ends_early = 0 < len(results) < inputs and results[-1].steps is None
    return "" if len(results) == inputs or ends_early else f"expected {inputs} results, not {len(results)}"


def too_coarse(
    server: str, one: Sequence[LibraryInput], other: Sequence[LibraryInput], findings: Sequence[str]
) -> UnsoundHashError:
    """Build the error for an incomplete hash: two input sequences lead to equal hashes but different states."""
    lines = [f"After each of these two histories, server {server} has the same hash."]
    lines += history_lines("First history:", one) + history_lines("Second history:", other)
    advice = "So the hash omits a field that affects behaviour. Add it to the adapter's dump."
    return UnsoundHashError("states with equal hashes behave differently", [*lines, *findings, advice])


def history_lines(title: str, history: Sequence[LibraryInput]) -> list[str]:
    """Describe a sequence of inputs in numbered lines, omitting the server's initial start."""
    return (
        [title, *(f"{number:3}. {library_input}" for number, library_input in enumerate(history[1:], 1))]
        if history[1:]
        else [f"{title} it has just started."]
    )
