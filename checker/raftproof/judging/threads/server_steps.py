"""Groups the low-level events of a Go run into atomic steps, such as one server handling one message.

The specification needs such steps, because there a server changes its state and sends messages atomically. With
goroutines, a message leaves some time after it was prepared, and a reply is processed some time after it arrives. These
delays look just like network delays. So we attach each sent message to an earlier step that could have prepared it, and
treat a reply as received as soon as it arrives.

The roles are inferred, because their names differ too much between implementations. A server counts as a leader from
the first sign that it leads.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Any, NamedTuple

from msgspec.structs import replace

from raftproof.judging.threads.events import (
    NOBODY,
    RecordedEntry,
    RecordedMessage,
    RecordedState,
    RunEvent,
    command_name,
    server_name,
)
from raftproof.oracle import trace_format as trace

FROM_LEADER = (trace.AppendEntries, trace.InstallSnapshot)


class ObservedState(NamedTuple):
    """A server's state, as reconstructed from the event log.

    `log` is complete: it includes the first `offset` entries, which the server has compacted into a snapshot.
    """

    term: int = 0
    vote: int = NOBODY
    role: trace.Role = "follower"
    commit: int = 0
    log: tuple[RecordedEntry, ...] = ()
    offset: int = 0
    saved: int = 0
    """The last index of the snapshot on the server's disk, or 0 if it is unknown."""

    def command_at(self, index: int) -> int | None:
        return self.log[index - 1].command if 0 < index <= len(self.log) else None


@dataclass(eq=False)
class ServerStep:
    """One thing that happens at a server, such as handling a message, applying an entry or crashing.

    Attributes:
        position: The index in the event log of the step's last event.
        event: The step's first event.
        input: What triggered the step, in the specification's terms. None for things that the specification does not
            model, such as faults and the state machine.
        sent_at: The index of the event that sent `message`.
        place: The source line at which the change of state was noticed.
        is_guessed: Whether `input` is only a guess, in which case the step is not reported as a deviation.
        count: How many similar steps this step summarizes in a report.
        repeats: Whether the step is an example of the RPCs that keep repeating during a stall.
    """

    position: int
    event: RunEvent
    before: ObservedState
    after: ObservedState
    input: trace.StepEvent | None = None
    message: trace.Message | None = None
    sent_at: int = 0
    call: int = 0
    sends: list[trace.Message] = field(default_factory=list)
    place: str = ""
    is_guessed: bool = False
    count: int = 1
    repeats: bool = False

    @property
    def server(self) -> int:
        return self.event.server

    def as_trace_step(self) -> trace.TraceStep:
        after = self.after
        kept = sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], zip(self.before.log, after.log, strict=False)))
        change = trace.LogChange(kept, traced(after.log[kept:])) if after.log != self.before.log else None
        vote = None if after.vote == NOBODY else server_name(after.vote)
        state = trace.TraceState(after.term, vote, after.role, after.commit, len(after.log))
        input = self.input or "other"
        return trace.TraceStep(server_name(self.server), input, state, self.message, change, tuple(self.sends))


def traced(entries: Sequence[RecordedEntry]) -> tuple[trace.TracedEntry, ...]:
    return tuple(trace.TracedEntry(entry.term, command_name(entry.command)) for entry in entries)


def is_snapshot(message: trace.Message | None) -> bool:
    """Return whether a message is an InstallSnapshot request, even if its fields could not be decoded."""
    is_named_so = isinstance(message, trace.Other) and "snapshot" in message.what.lower()
    return is_named_so or isinstance(message, trace.InstallSnapshot)


def request_of(event: RunEvent) -> trace.Message:
    assert event.message
    m = event.message
    sender, to = server_name(event.server), server_name(event.peer)
    place = (m.index, m.index_term) if m.index > 0 else (0, 0)  # a dummy entry may have any term
    match m.type:
        case "RequestVote" | "PreVote":
            kind = trace.RequestVote if m.type == "RequestVote" else trace.PreVote
            return kind(*place, sender=sender, to=to, term=m.term)
        case "AppendEntries":
            return trace.AppendEntries(*place, traced(m.entries), max(0, m.commit), sender=sender, to=to, term=m.term)
        case "InstallSnapshot":
            return trace.InstallSnapshot(m.index, m.index_term, sender=sender, to=to, term=m.term)
    return trace.Other(m.type, sender=sender, to=to, term=m.term)


def reply_to(
    request: trace.Message, reply: RecordedMessage, replier: ObservedState, is_readable: bool
) -> trace.Message:
    """Convert a recorded RPC reply into the message format that the trace validator reads.

    If the reply's fields could not be decoded, the replier's state shows whether it accepted the request.
    """
    is_told = reply.type in ("RequestVote", "PreVote", "AppendEntries")
    is_ok = reply.ok if is_told else replier.term == request.term and has_accepted(replier, request)
    # A caller knows the term of its call, so many handlers leave that of a reply at 0.
    link: dict[str, Any] = {"sender": request.to, "to": request.sender, "term": request.term if is_ok else replier.term}
    match request if is_told or is_readable else None:
        case trace.RequestVote():
            return trace.RequestVoteResponse(is_ok, **link)
        case trace.PreVote():
            return trace.PreVoteResponse(is_ok, **link)
        case trace.AppendEntries(prev_index=previous, entries=entries):
            return trace.AppendEntriesResponse(is_ok, previous + len(entries) if is_ok else 0, **link)
        case trace.InstallSnapshot(index=index) if is_ok:
            return trace.AppendEntriesResponse(True, index, **link)
    return trace.Other("reply", **link)


def has_accepted(view: ObservedState, request: trace.Message) -> bool:
    match request:
        case trace.RequestVote():
            return server_name(view.vote) == request.sender
        case trace.AppendEntries(prev_index=previous, prev_term=previous_term, entries=entries):
            last, term = previous + len(entries), entries[-1].term if entries else previous_term
            return last == 0 or (last <= len(view.log) and view.log[last - 1].term == term)
        case trace.InstallSnapshot(index=index):
            return view.commit >= index
    return False


@dataclass
class ObservedCall:
    """An RPC with its request and reply. `sent_at` and `replied_at` are indexes into the event log."""

    id: int
    request: trace.Message
    sent_at: int
    receiver_before: ObservedState | None = None
    handling: ServerStep | None = None
    reply: trace.Message | None = None
    replied_at: int = 0


def transient_states(events: Sequence[RunEvent]) -> set[int]:
    """Return the indexes of the "state" events that show a half-finished update, and should be ignored.

    Such a state is replaced at the same virtual time. For example, a voter sets its term just before it sets its vote.
    """
    transient = set()
    latest: dict[int, int] = {}
    for position, event in enumerate(events):
        before = events[latest.get(event.server, position)]
        if (
            event is not before
            and event.kind == before.kind == "state"
            and (event.time, event.call) == (before.time, before.call)
        ):
            transient.add(latest[event.server])
        latest[event.server] = position
    return transient


class ServerStepBuilder:
    """Converts the events of a run into a list of server steps, which it stores in `steps`.

    If the library's internal state cannot be read, the steps show only what its interface reveals, such as terms and
    applied commands.
    """

    def __init__(self, events: Sequence[RunEvent], servers: int) -> None:
        self.is_readable = not any(event.kind == "unreadable" for event in events)
        self.steps: list[ServerStep] = []
        self.views = [ObservedState()] * servers
        self._input_steps: list[list[ServerStep]] = [[] for _ in range(servers)]  # those with an input
        self._starting: dict[int, ServerStep] = {}
        self._calls: dict[int, ObservedCall] = {}
        self._delivered: list[list[ObservedCall]] = [[] for _ in range(servers)]
        self._committed: tuple[RecordedEntry, ...] = ()
        self._terms: dict[int, int] = {}  # by command
        requests = [(e.server, e.message) for e in events if e.kind == "call" and e.message]
        self._campaigns = {(server, m.term) for server, m in requests if m.type.startswith("RequestVote")}
        self._led = {(e.server, e.term) for e in events if e.is_leader}
        self._own_votes = {(e.server, e.state.term) for e in events if e.state and e.state.vote == e.server}
        """The pairs (server, term) for which a later event will show that the server voted for itself."""
        self._proposed = {(e.server, e.command) for e in events if e.kind == "propose"}
        self._role_since = [0] * servers  # the time at which each server's current term and role were first seen
        self._position = 0
        transient = transient_states(events)
        for self._position, event in enumerate(events):
            if self._position not in transient:
                getattr(self, f"_on_{event.kind}", self._add)(event)

    def _add(
        self, event: RunEvent, after: ObservedState | None = None, input: trace.StepEvent | None = None
    ) -> ServerStep:
        before = self.views[event.server]
        step = ServerStep(self._position, event, before, after or before, input, place=event.place)
        self.steps.append(step)
        self._set_view(event, step.after)
        if input:
            self._input_steps[event.server].append(step)
        return step

    def _set_view(self, event: RunEvent, after: ObservedState) -> None:
        before, self.views[event.server] = self.views[event.server], after
        if (before.term, before.role) != (after.term, after.role):
            self._role_since[event.server] = event.time

    def _extend(self, step: ServerStep, event: RunEvent, after: ObservedState) -> None:
        step.after = after
        self._set_view(event, after)
        step.position = self._position
        if event.kind != "call" or not step.place:  # a call only reveals a change that was made elsewhere
            step.place = event.place or step.place

    def _change(self, event: RunEvent, after: ObservedState) -> None:
        """Add a change of a server's state that was not caused by a request, a timeout or a proposal.

        If the server has just received an RPC reply, the change counts as part of handling that reply. Otherwise, it
        becomes a separate step.
        """
        last = self._input_steps[event.server][-1]
        is_effect = last.event.kind == "return" and last.event.time + 2 >= event.time and not last.sends
        is_effect &= after.offset == last.after.offset  # the state machine asks for a compaction, not a reply
        if after.role == "leader" != last.after.role:
            is_effect &= isinstance(last.message, trace.RequestVoteResponse)
        if is_effect and last.after.term in (last.before.term, after.term):
            self._extend(last, event, after)
        else:
            self._add(event, after, "other")

    # States

    def _on_start(self, event: RunEvent) -> None:
        view = self.views[event.server]
        self._starting[event.server] = self._add(event, view._replace(role="follower", commit=view.offset), "start")
        self._delivered[event.server].clear()

    def _on_state(self, event: RunEvent) -> None:
        if not self.is_readable:
            return
        assert event.state
        before = self.views[event.server]
        after = self._view_of(event.state, before)
        if after.vote == event.server:
            self._own_votes.discard((event.server, after.term))
        elif (event.server, after.term) in self._own_votes & self._campaigns and event.server not in self._starting:
            after = after._replace(vote=event.server)  # it writes the term of its election first
        if start := self._starting.pop(event.server, None):
            self._extend(start, event, after)
        elif call := self._cause_of(event, before, after):
            self._handle(call, event, after).is_guessed |= event.call != call.id and call.reply is not None
        elif self._campaigns_in(event.server, before, after):
            self._add(event, after._replace(role="candidate"), "timeout")
        elif self._appends_own_entries(event.server, before, after):
            self._lead(event, after.term)
            self._add(event, after._replace(role=self.views[event.server].role), "propose")
        elif after.log != before.log or after.offset > before.commit or after.vote not in (before.vote, NOBODY):
            # No request explains it, so the fields were probably read in the middle of a step.
            self._add(event, after, "other").is_guessed = True
        elif after != before:
            self._change(event, after)

    def _appends_own_entries(self, server: int, before: ObservedState, after: ObservedState) -> bool:
        """Return whether the log changed as it does when a leader appends entries.

        Every new entry must be a command that was proposed to this server, or a no-op of a term in which it campaigned.
        """
        is_own = [
            (server, entry.command) in self._proposed
            or (not entry.command and (entry.term, server) == (after.term, after.vote))
            for entry in after.log[len(before.log) :]
        ]
        return bool(is_own) and all(is_own) and after.log[: len(before.log)] == before.log

    def _campaigns_in(self, server: int, before: ObservedState, after: ObservedState) -> bool:
        """Return whether the server started an election between the states `before` and `after`.

        A vote for itself in a new term is not enough, because some followers keep their old vote when the term changes.
        """
        is_new = before.vote != server or (after.term > before.term and (server, after.term) in self._campaigns)
        return after.vote == server and is_new

    def _view_of(self, state: RecordedState, before: ObservedState) -> ObservedState:
        has_prefix = state.offset <= max(before.commit, before.offset) and state.offset <= len(before.log)
        prefix = (before.log if has_prefix else self._committed)[: state.offset]
        unknown = (RecordedEntry(prefix[-1].term if prefix else 1, 0),) * min(state.offset - len(prefix), 10_000)
        log = prefix + unknown + state.log
        commit = max(state.commit, state.offset)
        if len(self._committed) < commit <= len(log):
            self._committed = log[:commit]
        role = before.role if state.term == before.term else "follower"
        return ObservedState(state.term, state.vote, role, commit, log, state.offset, state.saved)

    def _cause_of(self, event: RunEvent, before: ObservedState, after: ObservedState) -> ObservedCall | None:
        """Return the RPC that caused a state change, or None if no RPC fits.

        Usually the RPC's handler makes the change. Some libraries use another goroutine, so recent requests are also
        matched by their contents.
        """
        if event.call in self._calls and self._calls[event.call].reply is None:
            return self._calls[event.call]
        recent = [call for call in reversed(self._delivered[event.server][-20:]) if call.request.term == after.term]
        if after.vote not in (NOBODY, event.server) and (after.term, after.vote) != (before.term, before.vote):
            return next((call for call in recent if call.request.sender == server_name(after.vote)), None)
        if after.role != "leader" and (after.log, after.commit) != (before.log, before.commit):
            if after.offset > before.offset:
                snapshots = (call for call in recent if is_snapshot(call.request))
                return next((c for c in snapshots if getattr(c.request, "index", after.offset) == after.offset), None)
            added = set(traced([entry for entry in after.log[after.offset :] if entry not in before.log]))
            fitting = (call for call in recent if added <= set(getattr(call.request, "entries", ())))
            return next((call for call in fitting if isinstance(call.request, FROM_LEADER)), None)
        return None

    def _handle(self, call: ObservedCall, event: RunEvent, after: ObservedState) -> ServerStep:
        if isinstance(call.request, FROM_LEADER) and call.request.term == after.term and after.role == "candidate":
            after = after._replace(role="follower")
        if call.handling is self._input_steps[event.server][-1] and call.reply is None:
            self._extend(call.handling, event, after)
        else:
            is_split = call.handling is not None
            call.handling = self._add(event, after, "receive")
            call.handling.message, call.handling.sent_at, call.handling.call = call.request, call.sent_at, call.id
            call.handling.is_guessed = is_split
        return call.handling

    def _lead(self, event: RunEvent, term: int) -> None:
        view = self.views[event.server]
        has_led = any(
            step.after.role == "leader" and step.after.term == term for step in self._input_steps[event.server]
        )
        if view.term == term and not has_led and (view.role == "candidate" or (event.server, term) in self._led):
            self._change(event, view._replace(role="leader"))

    def _on_leadership(self, event: RunEvent) -> None:
        """Update the server's role after it has told us whether it leads.

        The answer may be out of date, because the role can change while the server is answering.
        """
        view = self.views[event.server]
        is_current = event.age == 0 or event.time - event.age > self._role_since[event.server] + 1
        if not self.is_readable and (event.term > view.term or (event.term < view.term and is_current)):
            view = view._replace(term=event.term, vote=NOBODY, role="follower")
            self._change(event, view)
        if view.term == event.term and event.is_leader != (view.role == "leader") and (event.is_leader or is_current):
            self._change(event, view._replace(role="leader" if event.is_leader else "follower"))
        self._add(event)

    def _on_accept(self, event: RunEvent) -> None:
        self._terms[event.command] = event.term
        self._add(event)

    def _on_apply(self, event: RunEvent) -> None:
        view = self.views[event.server]
        if not self.is_readable and event.index == len(view.log) + 1:
            log = (*view.log, RecordedEntry(self._terms.get(event.command, 0), event.command))
            self._committed = max(self._committed, log, key=len)
            view = view._replace(log=log, commit=len(log))
        self._add(event, view)

    def _on_restore(self, event: RunEvent) -> None:
        view = self.views[event.server]
        for call in self._delivered[event.server]:
            # A handler that changes no readable state would otherwise appear after its effect, or not at all.
            if call.handling is None and is_snapshot(call.request):
                self._handle(call, replace(event, kind="deliver", place=""), view).is_guessed = True
        if not self.is_readable and event.content > len(view.log):
            log = self._committed[: event.content]
            view = view._replace(log=log, commit=len(log), offset=len(log))
        self._add(event, view)

    # Messages

    def _on_call(self, event: RunEvent) -> None:
        request = request_of(event)
        self._calls[event.call] = ObservedCall(event.call, request, self._position)
        view = self.views[event.server]
        if not self.is_readable and isinstance(request, trace.RequestVote) and view.term < request.term:
            self._add(event, view._replace(term=request.term, vote=event.server, role="candidate"), "timeout")
        if isinstance(request, FROM_LEADER):
            self._lead(event, request.term)
        if isinstance(request, (trace.RequestVote, *FROM_LEADER)):
            role = "candidate" if isinstance(request, trace.RequestVote) else "leader"
            steps = reversed(self._input_steps[event.server])
            sender = next((step for step in steps if (step.after.term, step.after.role) == (request.term, role)), None)
            (sender or self._add(event, input="other")).sends.append(request)

    def _on_deliver(self, event: RunEvent) -> None:
        call = self._calls[event.call]
        call.receiver_before = self.views[event.server]
        self._delivered[event.server].append(call)

    def _on_reply(self, event: RunEvent) -> None:
        assert event.message
        call, view = self._calls[event.call], self.views[event.server]
        term = max(event.message.term, call.request.term if event.message.ok else 0)
        if not self.is_readable and term > view.term and not isinstance(call.request, trace.PreVote):
            view = view._replace(term=term, vote=NOBODY, role="follower")
        if call.handling is None:
            self._handle(call, event, view).is_guessed = view != call.receiver_before
        elif view != self.views[event.server]:
            self._handle(call, event, view)
        assert call.handling
        call.reply, call.replied_at = (
            reply_to(call.request, event.message, call.handling.after, self.is_readable),
            self._position,
        )
        call.handling.sends.append(call.reply)

    def _on_return(self, event: RunEvent) -> None:
        call = self._calls[event.call]
        step = self._add(event, input="receive")
        step.message, step.sent_at, step.call = call.reply, call.replied_at, call.id
