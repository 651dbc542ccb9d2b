"""The data types of a client history: the requests of clients and their responses, in order.

Each line of a history file becomes a `ClientEvent`. The function `paired` joins each invocation with its completion
into a `ClientCall`, and collects the calls in a `ClientHistory`.

To decide which of two events happened first, the checks compare their positions in the history rather than their
timestamps, because the order of events is what a test harness can know exactly.
"""

from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any, ClassVar, Literal, NamedTuple, get_args

from raftproof.common.errors import FormatError
from raftproof.judging.history.failure_reasons import refusal_of
from raftproof.judging.history.values import distinct, same, short_text, text_of
from raftproof.judging.history.watch_streams import RecordedWatch
from raftproof.judging.judgement import OpenCondition

EventType = Literal["invoke", "ok", "fail", "info"]

EVENT_TYPES = get_args(EventType)

NO_OPERATIONS = "the history has no operations"


class Unknown(Enum):
    """The result of an operation whose client received no response."""

    UNKNOWN = "unknown"

    def __str__(self) -> str:
        return "?"


UNKNOWN = Unknown.UNKNOWN

SILENT = frozenset({"write", "put", "append", "delete", "add", "acquire", "release", "enqueue", "transfer"})
"""The operations that a store may acknowledge without returning a value."""


@dataclass(frozen=True, slots=True)
class Operation:
    """A client's request.

    Attributes:
        function: The operation's name, such as "read" or "put".
        key: The key, if the store has keys.
        value: The argument, such as the value to write.

    Examples:
        >>> print(Operation("cas", "x", (1, 2)))
        cas "x" [1 2]
    """

    function: str
    key: Hashable | None = None
    value: Hashable | None = None

    def __str__(self) -> str:
        return " ".join([self.function, *(text_of(part) for part in (self.key, self.value) if part is not None)])


@dataclass(slots=True)
class ClientEvent:
    """One line of a history: a process invokes an operation or completes it.

    Attributes:
        type: "invoke" for a request. A completion is "ok" (it took effect), "fail" (it did not) or "info" (unknown: it
            may take effect at any later time, or never).
        process: The client, which may have only one operation pending at a time.
        function: The operation's name, such as "read" or "put".
        key: The key, if the store has keys. A completion event may omit the key.
        value: The operation's argument, such as the value to write. A completion event may omit the argument.
        result: The response, for an "ok" event.
        time: The event's timestamp, in any unit. If the events are not listed in timestamp order, the history is judged
            both as listed and sorted by timestamp. The result is inconclusive if the two verdicts differ.
        line: The event's line number, or 0 if the history was not read from a file.
        is_stale: Whether the event invokes a read that may return stale data, such as a serializable read in etcd.
        error: The reason for a "fail". The checker uses the reason only if it reveals something about the store's
            state, as "key-does-not-exist" does.
        is_final: Whether this is a final read. Maelstrom marks a read as final if the read was issued after the store
            had time to converge.
    """

    type: EventType
    process: Hashable
    function: str
    key: Hashable | None = None
    value: Hashable | None = None
    result: Hashable | None = None
    time: float | None = None
    line: int = 0
    is_stale: bool = False
    error: Any = None
    is_final: bool = False


@dataclass(slots=True, unsafe_hash=True)
class ClientCall:
    """One operation in a history, from its invocation to its completion.

    Positions are indexes into the history's list of events, counting from 0.

    Attributes:
        number: The call's index in `ClientHistory.calls`.
        process: The client.
        operation: The request.
        result: The response, or UNKNOWN.
        invoked: The position of the invocation. To allow a read to return stale data (see `is_stale`), the checker
            moves the read's invocation to an earlier position, which can be negative.
        completed: The position of the completion; None if the result is unknown.
        line: The invocation's line number, or 0 if the history was not read from a file.
        completion_line: The completion's line number, or 0 if there is none.
        is_stale: Whether the call is a read that may return stale data.
        is_final: Whether the call is a final read that returned a result. A final read is one that was issued after
            the store had time to converge.
    """

    number: int
    process: Hashable
    operation: Operation
    result: Hashable | Unknown
    invoked: int
    completed: int | None
    line: int
    completion_line: int = 0
    is_stale: bool = False
    is_final: bool = False

    is_assumed: ClassVar[bool] = False
    """Whether no client has requested the operation, as for the expiry of a lease."""

    def __str__(self) -> str:
        return f"process {process_text(self.process)}: {self.summary}{' (may be stale)' if self.is_stale else ''}"

    @property
    def end(self) -> int:
        """The index of the call's completion event in the history. Use this only if the call's result is known."""
        assert self.completed is not None
        return self.completed

    @property
    def positions(self) -> tuple[int, ...]:
        """The call's positions in the history: `(invoked, completed)`, or `(invoked,)` if the result is unknown."""
        return (self.invoked,) if self.completed is None else (self.invoked, self.completed)

    @property
    def is_silent(self) -> bool:
        """Whether the store acknowledged the operation without returning a value, as is usual for a write."""
        return self.result is None and self.operation.function in SILENT

    @property
    def lines(self) -> str:
        """The operation's line numbers in the history file, as text such as "lines 3-7"."""
        if self.completion_line and self.completion_line != self.line:
            return f"lines {self.line}-{self.completion_line}"
        return f"line {self.line}" if self.completion_line else f"line {self.line}-"

    @property
    def summary(self) -> str:
        if self.operation.function == "txn" and isinstance(self.result, tuple):
            return f"txn {short_text(self.result)}"  # the result repeats the request
        return str(self.operation) if self.is_silent else f"{self.operation} -> {short_text(self.result)}"


def process_text(process: Hashable) -> str:
    return process if isinstance(process, str) else text_of(process)


class Invocation(NamedTuple):
    """The start of an operation that has not completed yet, and its position in the history."""

    position: int
    event: ClientEvent


@dataclass
class ClientHistory:
    """All operations of a history.

    Attributes:
        name: The name of the file, for reports.
        calls: The operations that have a result or may have taken effect, in the order of their invocations.
        failed: The operations that had no effect and reveal nothing about the store.
        attempted: For each function, such as "read", the number of operations that were invoked.
        succeeded: For each function, the number of successful operations. An operation that was refused, failed or
            timed out does not count.
        unanswered_final_reads: How many reads are marked as final, but have no result.
        refused: The number of operations in `calls` that the store refused, for example because a key was not found.
            The `result` of such an operation holds the reason for the refusal.
        unfinished: How many operations have no completion.
        events: The number of events.
        other_lines: The number of log lines that are not client events.
        other_processes: For each process that is not a client, such as :nemesis, the number of its events.
        initial: The initial value of the store, in the representation that the model expects, or UNKNOWN.
        header_line: The line that gives the initial value, or 0 if there is none.
        independent: Whether each value is a [key value] pair, as in tests that use `jepsen.independent`. If None, the
            parser decides by looking at the values.
        assumptions: What the parser had to guess about the file.
        is_model_doubtful: Whether the model was guessed without any write that shows the workload.
        caveats: Short notes on what the parser skipped because it cannot affect the verdict, such as log messages.
            These notes appear in the report's first line.
        allowable_conditions: What the parser skipped although it might change the verdict, such as a line that looks
            like an event.
        doubtful_lines: The lines of the responses whose result may be in an unknown field.
        first_skipped_line: The first line that looks like an event but could not be read, or 0 if there is none.
        other_functions: The names of the operations of the `other_processes`, except the nemesis.
        times: The timestamp of each event, with None for an event that has no timestamp.
        ordered_by: Whether the events are ordered by line number or by timestamp.
        watches: The etcd watches that clients opened, with the responses that they received.
        has_split_reads: Whether a read of an earlier etcd revision appears twice in `calls`, as it does in histories
            from etcd's robustness tests. The second of the two calls has `is_stale` set.
        has_lasting_leases: Whether the test's leases outlast it, so that a lease expires only if a watch shows that.
    """

    name: str
    calls: list[ClientCall] = field(default_factory=list)
    failed: list[ClientCall] = field(default_factory=list)
    attempted: Counter[str] = field(default_factory=Counter)
    succeeded: Counter[str] = field(default_factory=Counter)
    unanswered_final_reads: int = 0
    refused: int = 0
    unfinished: int = 0
    events: int = 0
    other_lines: int = 0
    other_processes: Counter[str] = field(default_factory=Counter)
    initial: Any = UNKNOWN
    header_line: int = 0
    independent: bool | None = None
    assumptions: list[str] = field(default_factory=list)
    is_model_doubtful: bool = False
    caveats: list[str] = field(default_factory=list)
    allowable_conditions: list[OpenCondition] = field(default_factory=list)
    doubtful_lines: set[int] = field(default_factory=set)
    first_skipped_line: int = 0
    other_functions: set[str | None] = field(default_factory=set)
    times: list[Any] = field(default_factory=list)
    ordered_by: Literal["lines", "times"] = "lines"
    watches: list[RecordedWatch] = field(default_factory=list)
    has_split_reads: bool = False
    has_lasting_leases: bool = False

    def count(self, calls: Iterable[ClientCall]) -> int:
        """Count the operations in `calls`, for the totals in the report.

        This is usually `len(calls)`. The exception is etcd's robustness tests, where the parser splits a read of an
        earlier revision into two calls. Such a pair counts as one operation.
        """
        return sum(map(self.is_recorded, calls))

    def is_recorded(self, call: ClientCall) -> bool:
        """Return True if `call` comes from the history file, and False if the parser or the model has added it.

        The parser for etcd's robustness tests adds a second call for each read of an earlier revision. The statistics
        skip these extra calls, so that each read is counted once.
        """
        return not (call.is_assumed or (self.has_split_reads and call.is_stale))

    def add(self, invocation: Invocation, completion: ClientEvent | None) -> None:
        """Add an operation to the history, given its invocation and its completion (None if it never completed).

        Call this method as soon as you read the completion event, because the method takes the event's position from
        the counter `self.events`.
        """
        request = invocation.event
        call = ClientCall(
            number=0,
            process=request.process,
            operation=Operation(request.function, request.key, request.value),
            result=UNKNOWN,
            invoked=invocation.position,
            completed=None,
            line=request.line,
            completion_line=completion.line if completion else 0,
            is_stale=request.is_stale,
        )
        if self.is_recorded(call):
            self.attempted[request.function] += 1
        if completion and completion.type == "ok":
            is_mismatch = request.function == "cas" and completion.result is False
            is_refused = is_mismatch or (completion.error and refusal_of(completion.error))
            self.succeeded[request.function] += self.is_recorded(call) and not is_refused
            call.result = completion.result
            call.completed = self.events
            call.is_final = request.is_final or completion.is_final
        elif request.is_final and request.function == "read":
            self.unanswered_final_reads += 1
        if completion and completion.type == "fail":
            self.failed.append(call)
        else:
            self.calls.append(call)


def paired(history: ClientHistory, events: Iterable[ClientEvent]) -> ClientHistory:
    """Fill `history` with operations, by pairing each completion in `events` with its invocation.

    An operation that never completes has an unknown outcome. Raises FormatError if an event does not match the earlier
    events.
    """
    pending: dict[Hashable, Invocation] = {}
    for event in events:
        try:
            if event.type not in EVENT_TYPES:
                raise ValueError(f"invalid type {event.type!r}: expected {', '.join(EVENT_TYPES)}")
            if event.type != "invoke":
                history.add(invocation_of(event, pending), event)
            elif event.process in pending:
                before = pending[event.process].event
                raise ValueError(
                    f"process {process_text(event.process)} invokes {event.function} before its {before.function} of "
                    f"line {before.line} has completed: a process can only have one operation at a time"
                )
            else:
                pending[event.process] = Invocation(history.events, event)
        except ValueError as error:
            raise FormatError(history.name, event.line, str(error)) from error
        history.events += 1
        history.times.append(event.time)
    history.unfinished = len(pending)
    for invocation in pending.values():
        history.add(invocation, None)
    history.calls = numbered(history.calls)
    return history


def numbered(calls: Iterable[ClientCall]) -> list[ClientCall]:
    """Sort operations by invocation, and number them in that order."""
    ordered = sorted(calls, key=lambda call: call.invoked)
    for number, call in enumerate(ordered):
        call.number = number
    return ordered


def in_order_of_time(history: ClientHistory) -> ClientHistory | None:
    """Return a copy of `history` with its events sorted by timestamp.

    Return None if the events are already in that order, or if the timestamps are missing or unusable.
    """
    times = history.times
    if None in times or times == sorted(times):
        return None
    spans = [(times[call.invoked], times[call.completed]) for call in history.calls if call.completed is not None]
    if all(start == end for start, end in spans) or any(end < start for start, end in spans):
        return None  # the completions only repeat the times of their invocations, or a clock was set back
    by_time = sorted(range(len(times)), key=times.__getitem__)
    positions = {old: new for new, old in enumerate(by_time)}

    def moved(call: ClientCall) -> ClientCall:
        completed = None if call.completed is None else positions[call.completed]
        return replace(call, invoked=positions[call.invoked], completed=completed)

    return replace(history, calls=numbered(map(moved, history.calls)), failed=list(map(moved, history.failed)))


def invocation_of(event: ClientEvent, pending: dict[Hashable, Invocation]) -> Invocation:
    """Find the invocation that belongs to the completion `event`, remove it from `pending`, and return it.

    Raises ValueError if there is no matching invocation.
    """
    if event.process not in pending:
        raise ValueError(f"{event.type} {event.function}: process {process_text(event.process)} has no open operation")
    invocation = pending.pop(event.process)
    request = invocation.event
    for ours, theirs in ((request.function, event.function), (request.key, event.key), (request.value, event.value)):
        if theirs is not None and theirs is not ours and not same(ours, theirs):
            raise ValueError(
                f"process {process_text(event.process)} completes {text_of(theirs)}, but invoked {text_of(ours)} "
                f"in line {request.line}"
            )
    return invocation


def cut(calls: Iterable[ClientCall], position: int) -> Iterator[ClientCall]:
    """Yield the operations as if the history had ended at `position`.

    An operation that was still running at that point is treated as if it had timed out.
    """
    for call in calls:
        if call.invoked <= position:
            yield forgotten(call) if call.completed is not None and call.completed > position else call


def forgotten(call: ClientCall) -> ClientCall:
    """Return a copy of `call` without its result, as if the operation had timed out."""
    return replace(call, result=UNKNOWN, completed=None)


def with_deadlines(
    calls: Sequence[ClientCall],
    written: Callable[[Operation], Iterable[Hashable]],
    seen: Iterable[tuple[Hashable, ClientCall]],
    initial: Iterable[Hashable],
) -> list[ClientCall]:
    """Give timed-out writes a completion time where the reads imply one, so that fewer orders must be searched.

    For example, suppose that the only write of 5 timed out, and a read returned 5. The write must then have taken
    effect before that read completed.

    `written` returns the values that an operation writes, `seen` pairs each observed value with its reader, and
    `initial` lists the values that the store started with.
    """
    sources = Counter(map(distinct, initial))
    sources.update(distinct(value) for call in calls for value in written(call.operation))
    deadlines: dict[Hashable, int] = {}
    for value, observer in seen:
        if observer.completed is not None and sources[key := distinct(value)] == 1:
            deadlines[key] = min(deadlines.get(key, observer.completed), observer.completed)

    def with_deadline(call: ClientCall) -> ClientCall:
        ends = [deadlines[key] for key in map(distinct, written(call.operation)) if key in deadlines]
        return replace(call, completed=min(ends)) if ends and min(ends) > call.invoked else call

    return [with_deadline(call) if call.completed is None else call for call in calls]


def with_unseen_alike(
    calls: Sequence[ClientCall], writes: Collection[str], is_seen: Callable[[Hashable], bool]
) -> list[ClientCall]:
    """Give the same value to all timed-out writes whose values no client ever observed.

    This cannot change the verdict, and it speeds up the search, which tries only one of several identical writes.
    `writes` lists the names of the write operations, such as "put".
    """
    unseen = [
        call
        for call in calls
        if call.completed is None and call.operation.function in writes and not is_seen(call.operation.value)
    ]
    alike = {
        call.number: replace(call, operation=replace(call.operation, value=unseen[0].operation.value))
        for call in unseen
    }
    return [alike.get(call.number, call) for call in calls]
