"""One run of an adapter: it begins with empty disks, and every step is judged."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from msgspec.structs import replace

from raftproof.conformance.lockstep.message_pool import MessagePool, SentMessage
from raftproof.conformance.lockstep.protocol import (
    BEGIN,
    Adapter,
    AdapterError,
    EventKind,
    LockstepEvent,
    StoppedError,
    ask_adapter,
)
from raftproof.conformance.trace.validator import MalformedStepError, TraceValidator, without_id
from raftproof.judgement import Rejection
from raftproof.model import Network
from raftproof.refinement.steps import TraceHeader, TraceState, TraceStep
from raftspec import properties

FIGURES = (
    "elections begun",
    "elections won",
    "votes given",
    "client entries taken",
    "membership changes",
    "entries replicated",
    "entries committed",
    "entries overwritten",
    "restarts",
    "recoveries",
)
"""The figures that are compared with the reference."""

SPONTANEOUS = ("timeout", "heartbeat", "other")
"""Events that may follow from any request."""

ALLOWED: Mapping[str, tuple[str, ...]] = {
    "begin": ("start", "other"),
    "timeout": SPONTANEOUS,
    "heartbeat": SPONTANEOUS,
    "propose": ("propose", *SPONTANEOUS),
    "change": ("propose", *SPONTANEOUS),
    "deliver": ("receive", *SPONTANEOUS),
    "crash": (),
    "restart": ("start", *SPONTANEOUS),
}
"""The events that are allowed in the response to each request."""


class LockstepRun:
    """A run of an adapter. Of the `servers`, the `spares` can join later.

    `requests` counts the events, also the impossible ones. `rejection` is the first rejection, `trace` has all steps,
    `events` the events that were possible, `descriptions` their texts by number. `states` has the reported states of
    the servers, `down` the crashed servers, `logs` the terms of the entries of each server, `unsupported` the requests
    that the adapter does not support, with its reasons.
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
    ) -> None:
        self._adapter, self.seed = adapter, seed
        self.servers, self.spares = tuple(servers), tuple(spares)
        self.states: dict[str, TraceState] = {}
        self.down: set[str] = set()
        self.figures: Counter[str] = Counter()
        self.unsupported: dict[str, str] = {}
        self.events: list[LockstepEvent] = []
        self.trace: list[TraceStep] = []
        self.descriptions: dict[int, str] = {}
        self.logs: dict[str, list[int]] = {server: [] for server in servers}
        self.rejection: Rejection | None = None
        self.requests = 0
        self._committed = 0
        self._ids: set[str | int] = set()
        begin = {"do": "begin", "servers": [server for server in servers if server not in spares], "seed": seed}
        if spares:
            begin["spares"] = list(spares)
        try:
            response = ask_adapter(adapter, begin)
        except StoppedError as error:
            raise AdapterError(str(error)) from error
        if response.header is None or response.steps is None:
            raise AdapterError(f"{adapter.name} cannot begin a run: {response.error or response.unsupported}")
        self.header: TraceHeader = response.header
        self.implementation = response.implementation or ""
        self.network: Network = Network(network or self.header.network)
        self.can_crash_within = "crash_after" in response.can
        self.validator = TraceValidator(self.header, self.network, allow=allow, strict=strict)
        self.messages = MessagePool(self.network)
        self._judge_steps(LockstepEvent(BEGIN, "restart", ""), response.steps)
        if self.rejection is None and sorted(self.states) != sorted(self.servers):
            raise AdapterError(f"{adapter.name}: invalid response to begin: expected one start of each server")

    @property
    def next_number(self) -> int:
        """The number of the next event: greater than all others, also after the repetition of a shrunk schedule."""
        return 1 + max(self.requests, self.events[-1].number if self.events else BEGIN)

    @property
    def leaders(self) -> list[str]:
        """The servers that report themselves as leaders, those of the latest term first."""
        leading = [name for name in self.up if self.states[name].role == "leader"]
        return sorted(leading, key=lambda name: -self.states[name].term)

    @property
    def up(self) -> list[str]:
        return [server for server in self.servers if server not in self.down]

    def execute(self, event: LockstepEvent) -> bool:
        """Execute an event; return whether it was possible and had an effect.

        Raises AdapterError for an invalid response, InconclusiveError if the judge cannot continue.
        """
        self.requests += 1
        sent = self.messages.find(event) if event.do == "deliver" else None
        if (event.server in self.down) != (event.do == "restart") or (event.do == "deliver" and sent is None):
            return False
        if event.do in self.unsupported:
            return False
        if event.crash_after is not None and "crash" in self.unsupported:
            event = replace(event, crash_after=None)
        self.events.append(event)
        before = len(self.trace)
        self.descriptions[event.number] = in_words(event, sent)
        if event.crash_after is None or self.can_crash_within:
            self._ask(event, sent)
        else:  # the schedule is from another adapter: crash after the whole step
            self._ask(replace(event, crash_after=None), sent)
            if self.rejection is None:
                self._ask(LockstepEvent(event.number, "crash", event.server), None)
        self.descriptions[event.number] += "".join(f" -> {step_in_short(step)}" for step in self.trace[before:])
        return len(self.trace) > before or self.rejection is not None or event.do in ("crash", "restart")

    def execute_at(self, do: EventKind, server: str) -> None:
        """Execute an event without a message, unless a step was rejected."""
        if self.rejection is None:
            self.execute(LockstepEvent(self.next_number, do, server))

    def _ask(self, event: LockstepEvent, sent: SentMessage | None) -> None:
        try:
            response = ask_adapter(self._adapter, event.request(sent.message.id if sent else None))
            failure = response.error
        except StoppedError as error:
            failure = str(error)
        if failure is not None:
            where, before = f"step {self.validator.checked + 1:,}", self.states[event.server].described()
            self.rejection = Rejection(
                where, self.descriptions[event.number], properties.NO_PANIC.name, failure, before
            )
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
            for fault in mismatches(event, steps, sent):
                raise MalformedStepError(fault)
            for message in messages:
                if message.id is None or message.id in self._ids:
                    fault = "a sent message has no id" if message.id is None else f"duplicate message id {message.id!r}"
                    raise MalformedStepError(fault)
                self._ids.add(message.id)
            for step in steps:
                self.trace.append(step)
                self.rejection = self.validator.step(step)
                if self.rejection is not None:
                    return
                self._count(step)
                self.states[step.server] = step.state
                if step.log is not None:
                    self.logs[step.server][step.log.keep :] = [entry.term for entry in step.log.entries]
        except MalformedStepError as error:
            raise AdapterError(f"{self._adapter.name}: invalid response to {request_name(event)}: {error}") from error
        self.messages.send(event.number, messages)

    def _count(self, step: TraceStep) -> None:
        state, known = step.state, self.states.get(step.server)
        last = known.last if known else 0
        kept = step.log.keep if step.log else last
        figures, new = self.figures, len(step.log.entries) if step.log else 0
        leads = state.role == "leader"
        figures["elections begun"] += known is not None and state.role == "candidate" and state.term > known.term
        figures["elections won"] += leads and (known is None or known.role != "leader" or known.term != state.term)
        figures["votes given"] += any(getattr(message, "granted", False) for message in step.sends)
        figures["client entries taken"] += new if leads and step.event == "propose" else 0
        if leads and step.log and any(entry.configuration for entry in step.log.entries):
            figures["membership changes"] += 1
        figures["entries replicated"] += new if step.event == "receive" and state.role == "follower" else 0
        figures["entries overwritten"] += last - kept if step.event != "start" else 0
        figures["restarts"] += step.event == "start" and known is not None
        figures["entries committed"] += max(0, state.commit - self._committed)
        self._committed = max(self._committed, state.commit)


def in_words(event: LockstepEvent, sent: SentMessage | None) -> str:
    said = f" {sent.message}" if sent else f" w{event.number}" if event.do == "propose" else ""
    said = f" {event.member} to {event.to}" if event.do == "change" else said
    within = "" if event.crash_after is None else f", and crashes after {event.crash_after} effects"
    return f"{event.server} {EVENT_WORDS[event.do]}{said}{within}"


def step_in_short(step: TraceStep) -> str:
    """Return the state after a step and the types of its messages, in short."""
    state = step.state
    terms = f", log from {step.log.keep + 1}: {[entry.term for entry in step.log.entries]}" if step.log else ""
    sends = f", sends {', '.join(dict.fromkeys(type(m).__name__ for m in step.sends))}" if step.sends else ""
    return f"{state.role}, term {state.term}, vote {state.vote or 'none'}, commit {state.commit}{terms}{sends}"


EVENT_WORDS: Mapping[EventKind, str] = {
    "timeout": "has an election timeout",
    "heartbeat": "has a heartbeat timeout",
    "propose": "receives the client request",
    "change": "receives the request to change",
    "deliver": "receives",
    "crash": "crashes",
    "restart": "restarts",
}


def request_name(event: LockstepEvent) -> str:
    return "begin" if event.number == BEGIN else event.do


def mismatches(event: LockstepEvent, steps: tuple[TraceStep, ...], sent: SentMessage | None) -> Iterator[str]:
    """Yield the differences between a request and the steps in its response."""
    do = request_name(event)
    for step in steps:
        if do != "begin" and step.server != event.server:
            yield f"a step of {step.server}, expected {event.server}"
        if step.event not in ALLOWED[do]:
            yield f'unexpected step "{step.event}"'
    received = [without_id(step.message) for step in steps if step.message is not None]
    if sent is not None and received and received != [without_id(sent.message)]:
        yield "the received message is not the delivered one"
    if do == "restart" and [step.event for step in steps].count("start") != 1:
        yield 'expected a step "start", and only one'


RECOVERY_ROUNDS = 40
"""Number of rounds: in each, all waiting messages are delivered, then the leader sends heartbeats. One more for each
entry of the longest log, because a leader may search for the conflicting entry one by one."""

MESSAGES_OF_A_ROUND = 60
"""Limit for each server and round: messages could cause new ones forever."""

MEAN_REQUESTS_OF_A_ROUND = 10
"""Limit for each server, on average over the allowed rounds. It ends a flood of messages early."""

NEEDED_TO_RECOVER = ("timeout", "heartbeat", "propose", "restart")


def recovers(run: LockstepRun, is_over: Callable[[], bool] = lambda: False) -> bool | None:
    """Return whether the members elect a leader and all commit a new entry after the last fault.

    An adapter that does not recover is not rejected: this is liveness, which a finite run cannot refute. But a follower
    that never catches up, or a cluster without a leader, is reported. None if unknown: a request was not supported,
    a step was rejected, or the time is over.
    """
    goal, leader = 0, ""
    rounds = RECOVERY_ROUNDS + max((state.last for state in run.states.values()), default=0)
    max_requests = run.requests + rounds * len(run.servers) * MEAN_REQUESTS_OF_A_ROUND
    for number in range(rounds):
        for server in sorted(run.down):
            run.execute_at("restart", server)
        deliver_all(run)
        if run.rejection is not None or is_over() or any(do in run.unsupported for do in NEEDED_TO_RECOVER):
            return None
        if goal and all(run.states[server].commit >= goal for server in run.validator.members(leader)):
            return True
        if run.requests >= max_requests:
            break
        latest = max(state.term for state in run.states.values())
        leaders = [server for server in run.leaders if run.states[server].term == latest]
        if not leaders:
            run.execute_at("timeout", run.servers[number % len(run.servers)])
        elif not goal or leaders[0] != leader:  # the leader of an older term may never learn of the new one
            leader, last = leaders[0], run.states[leaders[0]].last
            run.execute_at("propose", leader)
            goal = last + 1 if run.states[leader].last > last else 0
        for server in leaders:
            run.execute_at("heartbeat", server)
    return False


def deliver_all(run: LockstepRun, isolated: str | None = None) -> None:
    """Deliver the waiting messages in the order of sending. Those from and to an isolated server are lost."""
    waiting = run.messages.waiting
    for _ in range(MESSAGES_OF_A_ROUND * len(run.servers)):
        if not waiting or run.rejection is not None:
            return
        if isolated in waiting[0].link:
            run.messages.set_aside(waiting[0])
        else:
            run.execute(waiting[0].delivery(run.next_number))
