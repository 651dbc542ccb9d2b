"""One run of an adapter: it begins with empty disks, and every step is judged."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple, get_args

from msgspec.structs import replace

from raftproof.adapter.activity import Activity
from raftproof.adapter.descriptions import describe_event, describe_result
from raftproof.adapter.network import SentMessage, SentMessages
from raftproof.adapter.protocol import (
    BEGIN,
    NO_OPTIONS,
    Adapter,
    AdapterError,
    AdapterResponse,
    ClusterOptions,
    EventKind,
    LockstepEvent,
    OptionalKind,
    StoppedError,
    ask_adapter,
    begin_request,
)
from raftproof.judgement import Violation
from raftproof.model import Network
from raftproof.oracle.errors import MalformedStepError
from raftproof.oracle.steps import Message, TraceHeader, TraceState, TraceStep
from raftproof.oracle.trace.validator import TraceValidator, without_id
from raftspec import properties

SPONTANEOUS = ("timeout", "heartbeat", "other")
"""Events that may follow from any request."""

ALLOWED_STEPS: Mapping[str, tuple[str, ...]] = {
    "begin": ("start", "other"),
    "timeout": SPONTANEOUS,
    "heartbeat": SPONTANEOUS,
    "propose": ("propose", *SPONTANEOUS),
    "change": ("propose", *SPONTANEOUS),
    "change_voters": ("propose", *SPONTANEOUS),
    "read": ("read", *SPONTANEOUS),
    "compact": ("compact", *SPONTANEOUS),
    "transfer": ("transfer", *SPONTANEOUS),
    "check_quorum": ("check_quorum", *SPONTANEOUS),
    "deliver": ("receive", *SPONTANEOUS),
    "crash": (),
    "restart": ("start", *SPONTANEOUS),
}
"""The events that are allowed in the response to each request."""


class Executed(NamedTuple):
    """An event of a run, the message that it has delivered, and the steps that followed."""

    event: LockstepEvent
    sent: SentMessage | None
    steps: list[TraceStep]

    def __str__(self) -> str:
        return describe_event(self.event, self.sent) + "".join(f" -> {describe_result(step)}" for step in self.steps)


class Kind(NamedTuple):
    """Equal for rejected runs that seem to show the same bug."""

    rule: str
    causes: tuple[str, ...]
    """The unsafe conditions that were false."""
    reason: str
    """Without its numbers; only if the rule alone says too little, as for a panic."""
    needs: tuple[str, ...] = ()
    """The unusual circumstances of the run. They tell apart bugs with one cause, such as two ways to miscount votes."""


EVEN = "an even number of servers"
REPEATED = "a repeated message"
LATE = "a message of an older term"
UNUSUAL_EVENTS: Mapping[EventKind, str] = {
    "restart": "a restart",
    "change": "a membership change",
    "change_voters": "joint consensus",
    "compact": "a snapshot",
    "transfer": "a transfer",
}


class LockstepRun:
    """A cluster behind an adapter, from its start with empty disks.

    Attributes:
        servers: The names of all servers, including the `spares`, which can join later.
        validator: The judge of its steps.
        rejection: The first rejection; it ends the run.
        requests: The number of events, including the impossible ones.
        events: The events that were possible: the schedule that repeats the run.
        effective: Those of them that had a visible effect.
        asked: The requests that the adapter has got.
        trace: All reported steps.
        states: The last reported state of each server.
        logs: The terms of the entries of each server.
        down: The crashed servers.
        unsupported: The kinds of requests that the adapter does not support, with its reasons.
    """

    def __init__(
        self,
        adapter: Adapter,
        servers: Sequence[str],
        seed: int,
        network: Network | None = None,
        *,
        spares: Sequence[str] = (),
        allow: Collection[str] = (),
        strict: bool = False,
        options: ClusterOptions = NO_OPTIONS,
    ) -> None:
        self._adapter = adapter
        self.options = options
        self.seed = seed
        self.servers = tuple(servers)
        self.spares = tuple(spares)
        self.states: dict[str, TraceState] = {}
        self.down: set[str] = set()
        self.activity = Activity()
        self.unsupported: dict[str, str] = {}
        self.events: list[LockstepEvent] = []
        self.trace: list[TraceStep] = []
        self.effective: list[LockstepEvent] = []
        self.asked = [begin_request(servers, spares, seed, options)]
        self._executed: list[Executed] = []
        self.logs: dict[str, list[int]] = {server: [] for server in servers}
        self.rejection: Violation | None = None
        self.requests = 0
        self._ids: set[str | int] = set()
        response = begin_run(adapter, servers, spares, seed, options)
        assert response.header is not None
        self.header: TraceHeader = response.header
        self.implementation = response.implementation or ""
        self.network: Network = Network(network or self.header.network)
        self.can = frozenset(response.can)
        self.can_crash_within = "crash_after" in self.can
        self.undeclared = set(get_args(OptionalKind)) - self.can
        self.validator = TraceValidator(self.header, self.network, allow=allow, strict=strict)
        self.messages = SentMessages(self.network)
        self._judge_steps(LockstepEvent(BEGIN, "restart", ""), response.steps or ())
        if self.rejection is None and sorted(self.states) != sorted(self.servers):
            raise AdapterError(f"{adapter.name}: invalid response to begin: expected one start of each server")

    @property
    def next_number(self) -> int:
        """The number of the next event: greater than all others, also after the repetition of a shrunk schedule."""
        return 1 + max(self.requests, self.events[-1].number if self.events else BEGIN)

    @property
    def descriptions(self) -> dict[int, str]:
        """The events and their results in words, by their numbers."""
        return {executed.event.number: str(executed) for executed in self._executed}

    @property
    def causes(self) -> tuple[str, ...]:
        """The unsafe conditions that were false."""
        return tuple(sorted(name for name, found in self.validator.deviations.items() if found.is_unsafe))

    @property
    def kind(self) -> Kind:
        assert self.rejection is not None
        rule = self.rejection.rule
        is_explained = rule in properties.CATALOGUE and rule != properties.NO_PANIC.name
        reason = "" if is_explained else re.sub(r"\d+", "", self.rejection.reason)
        needs = set(circumstances_of(self._executed))
        if len(self.header.servers) % 2 == 0:
            needs.add(EVEN)
        return Kind(rule, self.causes, reason, tuple(sorted(needs)))

    @property
    def leaders(self) -> list[str]:
        """The servers that report themselves as leaders, those of the latest term first."""
        leading = [name for name in self.up if self.states[name].role == "leader"]
        return sorted(leading, key=lambda name: -self.states[name].term)

    @property
    def up(self) -> list[str]:
        """The running servers. If the first start of one is rejected, some never start."""
        return [server for server in self.servers if server in self.states and server not in self.down]

    def execute(self, event: LockstepEvent) -> bool:
        """Execute an event; return whether it was possible and had an effect.

        Raises AdapterError for an invalid response, InconclusiveError if the validator cannot continue.
        """
        self.requests += 1
        sent = self.messages.find(event) if event.do == "deliver" else None
        if not self._is_possible(event, sent):
            return False
        if event.hears_leader and "hears_leader" not in self.can:
            event = replace(event, hears_leader=False)
        if event.crash_after is not None and "crash" in self.unsupported:
            event = replace(event, crash_after=None)
        self.events.append(event)
        before = len(self.trace)
        if event.crash_after is None or self.can_crash_within:
            self._ask(event, sent)
        else:  # the schedule is from another adapter: crash after the whole step
            self._ask(replace(event, crash_after=None), sent)
            if self.rejection is None:
                self._ask(LockstepEvent(event.number, "crash", event.server), None)
        self._executed.append(Executed(event, sent, self.trace[before:]))
        has_effect = len(self.trace) > before or self.rejection is not None or event.do in ("crash", "restart")
        if has_effect and event.do not in self.unsupported:
            self.effective.append(event)
        return has_effect

    def _is_possible(self, event: LockstepEvent, sent: SentMessage | None) -> bool:
        if event.do in self.unsupported or event.do in self.undeclared or (event.do == "deliver" and sent is None):
            return False
        if event.to == "learner" and "learners" not in self.can:
            return False
        is_down = event.server in self.down
        return is_down if event.do == "restart" else not is_down

    def execute_at(self, do: EventKind, server: str) -> None:
        """Execute an event without a message, unless a step was rejected."""
        if self.rejection is None:
            self.execute(LockstepEvent(self.next_number, do, server))

    def _ask(self, event: LockstepEvent, sent: SentMessage | None) -> None:
        """Send the request of an event to the adapter, and handle each of the three kinds of response."""
        self.asked.append(event.request(sent.message.id if sent else None))
        try:
            response = ask_adapter(self._adapter, self.asked[-1])
            failure = response.error
        except StoppedError as error:
            failure = str(error)
        if failure is not None:
            where = f"step {self.validator.checked + 1:,}"
            before = self.states[event.server].described()
            self.rejection = Violation(where, describe_event(event, sent), properties.NO_PANIC.name, failure, before)
        elif response.unsupported is not None:
            self.unsupported[event.do] = response.unsupported
            self.events.pop()
        else:
            if sent is not None:
                self.messages.delivered(sent)
            if event.do == "crash" or event.crash_after is not None:
                self.down.add(event.server)
            if event.do == "restart":
                self.down.discard(event.server)
            self._judge_steps(event, response.steps or (), sent)

    def _judge_steps(self, event: LockstepEvent, steps: tuple[TraceStep, ...], sent: SentMessage | None = None) -> None:
        """Judge steps. Raises AdapterError, not a rejection, for steps that do not belong to the request."""
        messages = tuple(message for step in steps for message in step.sends)
        try:
            for fault in mismatches(event, steps, sent.message if sent else None):
                raise MalformedStepError(fault)
            for message in messages:
                if message.id is None:
                    raise MalformedStepError("a sent message has no id")
                if message.id in self._ids:
                    raise MalformedStepError(f"duplicate message id {message.id!r}")
                self._ids.add(message.id)
            for step in steps:
                self.trace.append(step)
                self.rejection = self.validator.step(step)
                if self.rejection is not None:
                    return
                self.activity.count(step, self.states.get(step.server))
                self.states[step.server] = step.state
                if step.log is not None:
                    self.logs[step.server][step.log.keep :] = [entry.term for entry in step.log.entries]
        except MalformedStepError as error:
            raise AdapterError(f"{self._adapter.name}: invalid response to {request_name(event)}: {error}") from error
        self.messages.send(event.number, messages)


def circumstances_of(run: Sequence[Executed]) -> Iterator[str]:
    """Yield the unusual events of a run. A repeated or late message counts only if it changes its receiver."""
    states: dict[str, TraceState] = {}
    delivered: set[str | int | None] = set()
    for event, sent, steps in run:
        before = states.get(event.server)
        if steps:
            states[event.server] = steps[-1].state
        if event.do in UNUSUAL_EVENTS:
            yield UNUSUAL_EVENTS[event.do]
        if sent is None:
            continue
        if before is not None and before != states[event.server]:
            if sent.message.id in delivered:
                yield REPEATED
            if 0 < sent.message.term < before.term:  # some libraries leave the term of a forwarded request at 0
                yield LATE
        delivered.add(sent.message.id)


def begin_run(
    adapter: Adapter, servers: Sequence[str], spares: Sequence[str], seed: int, options: ClusterOptions
) -> AdapterResponse:
    """Send "begin"; return a response with a header. Raises AdapterError, also if the adapter lacks PreVote."""
    try:
        response = ask_adapter(adapter, begin_request(servers, spares, seed, options))
    except StoppedError as error:
        raise AdapterError(str(error)) from error
    if response.header is None:
        raise AdapterError(f"{adapter.name} cannot begin a run: {response.error or response.unsupported}")
    if options.pre_vote and "pre_vote" not in response.can:
        raise AdapterError(f'{adapter.name} cannot begin a run with PreVote: expected "pre_vote" in "can"')
    return response


def request_name(event: LockstepEvent) -> str:
    return "begin" if event.number == BEGIN else event.do


def mismatches(event: LockstepEvent, steps: tuple[TraceStep, ...], delivered: Message | None) -> Iterator[str]:
    """Yield the differences between a request and the steps in its response."""
    do = request_name(event)
    for step in steps:
        if do != "begin" and step.server != event.server:
            yield f"a step of {step.server}, expected {event.server}"
        if step.event not in ALLOWED_STEPS[do]:
            yield f'unexpected step "{step.event}"'
    received = [without_id(step.message) for step in steps if step.message is not None]
    if delivered is not None and received and received != [without_id(delivered)]:
        yield "the received message is not the delivered one"
    if any(step.read not in (None, event.request().get("read")) for step in steps):
        yield "the read is not the requested one"
    if do == "restart" and [step.event for step in steps].count("start") != 1:
        yield 'expected a step "start", and only one'
