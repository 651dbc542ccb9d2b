"""Describe a run of `judge threads` in sentences: the servers' steps, and the faults that were injected."""

from collections.abc import Iterator

from msgspec.structs import replace

from raftproof.common.wording import counted, listed
from raftproof.judging.report.narrators.traces import MAX_ENTRIES, NEW_SERVER, add_violation
from raftproof.judging.threads.diagnosis.causes import STATE_MACHINE_DIAGNOSES
from raftproof.judging.threads.events import DECODER, NOBODY, RECORD, RunEvent, command_name, server_name
from raftproof.judging.threads.reproductions import RunReproduction
from raftproof.judging.threads.schedules import MILLISECOND, SECOND
from raftproof.judging.threads.server_steps import ObservedState, ServerStep, request_of, traced
from raftproof.judging.threads.step_selection import OF_THE_NETWORK
from raftproof.narration.english_sentences import LogView, add_sentence, entries_text, message_text
from raftproof.narration.records import DOWN, NarratedStep, Narration, Note, ShownEntry, ShownMessage, ShownState
from raftproof.oracle import trace_format as trace

WAITS = {
    "call": "in a call",
    "chan send": "to send on a channel",
    "chan receive": "to receive from a channel",
    "select": "in a select",
    "sleep": "in a sleep",
    "sync.Cond.Wait": "on a condition variable",
    "sync.Mutex.Lock": "for a mutex",
    "sync.RWMutex.Lock": "for a mutex",
    "sync.RWMutex.RLock": "for a mutex",
}


def duration_text(microseconds: int) -> str:
    if microseconds >= SECOND:
        return f"{microseconds / SECOND:.1f} s"
    return f"{microseconds / MILLISECOND:.{1 if microseconds < 10 * MILLISECOND else 0}f} ms"


def is_effect_unknown(step: ServerStep) -> bool:
    """Return whether too little was observed to say how a server reacted to a message.

    This happens if the message's term could not be decoded, or if no reply to a vote request was seen.
    """
    request = step.message
    if isinstance(request, trace.Other):
        return request.term == 0 < step.before.term
    if not isinstance(request, trace.RequestVote | trace.PreVote) or request.term < step.before.term:
        return False
    return not any(isinstance(sent, trace.RequestVoteResponse | trace.PreVoteResponse) for sent in step.sends)


def holds_entries(view: ObservedState, request: trace.AppendEntries) -> bool:
    """Return whether a server's log contains all entries of an AppendEntries request; false for an empty request."""
    return bool(request.entries) and traced(view.log[request.prev_index :][: len(request.entries)]) == request.entries


def shown_state(view: ObservedState, is_complete: bool = False) -> ShownState:
    offset = view.offset if is_complete else max(view.offset, len(view.log) - MAX_ENTRIES)
    log = tuple(ShownEntry(entry.term, command_name(entry.command)) for entry in view.log[offset:])
    vote = "" if view.vote == NOBODY else server_name(view.vote)
    return ShownState(view.role, view.term, vote, log, offset, view.commit, has_snapshot=offset == view.offset)


def network_text(event: RunEvent) -> str:
    names = listed([server_name(server) for server in sorted(set(event.cut_off))])
    is_one = len(set(event.cut_off)) == 1
    if event.kind == "elect":
        return f"Only the RPCs that {server_name(event.server)} makes get through"
    if event.kind == "recover":
        return f"No more faults, but {names} {'stays' if is_one else 'stay'} cut off" if names else "No more faults"
    return f"{names} {'is' if is_one else 'are'} cut off from the others" if names else "All links work"


class ThreadsNarrator:
    """Describes a failing run step by step. The result is in the attribute `narration`.

    A change to the network, such as a partition, is shown as a heading above the next step.
    """

    def __init__(self, found: RunReproduction) -> None:
        self._found = found
        self._events = found.events
        self._calls = {event.call: event for event in found.events if event.kind == "call"}
        self._replies = {event.call: event for event in found.events if event.kind == "reply"}
        self._told: list[ServerStep] = []
        self._is_about_sends = found.symptom.requirement in STATE_MACHINE_DIAGNOSES
        self.numbers: dict[int, int] = {}
        """The number of each step in the narration, by its number in `shown_steps`."""
        self.without_fields: dict[int, str] = {}
        """For each step that shows the raw fields of an RPC, its text without them."""
        servers = found.schedule.servers
        self.narration = Narration("", list(map(server_name, range(servers))), [NEW_SERVER] * servers)
        heading = ""
        for number, step in enumerate(found.shown_steps, 1):
            if step.event.kind in OF_THE_NETWORK:
                heading = network_text(step.event)
            else:
                self._add(step, heading)
                self.numbers[number] = len(self._told)
                heading = ""
        self._add_faults()
        self.narration.end = [
            shown if shown.role == DOWN else shown_state(observed)
            for shown, observed in zip(self.narration.final_states(), found.end, strict=True)
        ]

    def _add(self, step: ServerStep, heading: str) -> None:
        told = NarratedStep(step.server, "input", "", "", shown_state(step.after), heading=heading)
        if step.input:
            self._describe_step(told, step)
        else:
            self._describe_event(told, step)
        if step.repeats or isinstance(step.message, trace.Other):
            fields, line = self._call_details(step)
            self.without_fields[len(self._told) + 1] = told.text + line
            told.text += f": {compact(fields)}{line if step.repeats else ''}"
        if step.repeats:
            told.repeats = True
            if not any(step.repeats for step in self.narration.steps):
                told.heading = "At the end, calls like these repeat"
        elif step.event.kind == "waiter" and not any(earlier.event.kind == "waiter" for earlier in self._told):
            told.heading = "At the end, these goroutines wait"
        self.narration.steps.append(told)
        self._told.append(step)

    def _call_details(self, step: ServerStep) -> tuple[str, str]:
        """Return the raw fields of an RPC or its reply, and a clause that says where it is made or answered."""
        call, reply = self._calls[step.call], self._replies.get(step.call)
        if reply and step.event.kind == "return":
            return reply.message_fields, call.place and f"; the call is at {call.place}"
        return call.message_fields, f"; it replies after {reply.place}" if reply and reply.place else ""

    def _describe_step(self, told: NarratedStep, step: ServerStep) -> None:
        before, after = step.before, step.after
        told.text = input_text(step, self._found.is_readable)
        # A follower's commit index is not its state machine here, so its sentence must not say "applies".
        has_led = after.role == "leader" or (before.role, before.term) == ("leader", after.term)
        learns = after.commit > before.commit and not has_led
        if learns or (step.input == "propose" and step.count > 1):
            before = before._replace(commit=after.commit)
        if before.role == "candidate" and after.role == "follower":  # its lost election is not shown
            before = before._replace(role="follower")
        # A picture has room only for the end of a log, but the sentence must be true of the whole log.
        told.state = shown_state(after, is_complete=True)
        known = shown_state(before, is_complete=True)
        is_ignored = isinstance(step.message, trace.AppendEntries) and not holds_entries(after, step.message)
        log_view: LogView = "unrelated" if is_ignored else "exact"
        add_sentence(told, known, step.as_trace_step(), log_view=log_view if self._found.is_readable else "applied")
        told.state = shown_state(after)
        if step.message:
            told.kind = "receive"
            told.message = self._add_message(step.message, step.sent_at)
            if step.count > 1 and isinstance(step.message, trace.AppendEntries):
                told.text = f"stores {entries_text(len(before.log) + 1, len(after.log))} from {step.message.sender}"
            elif is_effect_unknown(step):
                told.text = f"gets {message_text(step.message)} from {step.message.sender}"
        if learns and step.input != "start" and step.count == 1:
            told.text += f"; its commit index is {after.commit}"
        told.text += self._lateness(step)

    def _lateness(self, step: ServerStep) -> str:
        if not step.message:
            return ""
        leg = "reply" if step.event.kind == "return" else "request"
        delays = [e for e in self._events if e.call == step.call and e.fault and e.fault.at == leg]
        return f" ({duration_text(step.event.time - delays[0].time)} late)" if delays else ""

    def _add_message(self, message: trace.Message, sent_at: int) -> int:
        """Add a message to the diagram, and return its position in `narration.messages`.

        The diagram omits many steps, possibly including the one that sent this message. So the arrow starts at the
        sender's last visible step at or before `sent_at`.
        """
        source, to = (self.narration.lanes.index(name) for name in (message.sender, message.to))
        rows = [
            row for row, earlier in enumerate(self._told, 1) if earlier.server == source and earlier.position <= sent_at
        ]
        self.narration.messages.append(
            ShownMessage(source, to, max(rows, default=0), message.term, message_text(message))
        )
        return len(self.narration.messages) - 1

    def _describe_event(self, told: NarratedStep, step: ServerStep) -> None:
        event = step.event
        told.is_key = event.kind in ("crash", "fault", "failure") or (event.kind == "waiter" and event.holds_lock)
        if event.fault and event.fault.kind == "lose":
            call = self._calls[event.call]
            request = request_of(call)
            told.text = f"never gets {message_text(request)} from {request.sender}"
            if event.fault.at == "reply":
                told.text = f"never gets {request.to}'s reply to {message_text(request)}"
        else:
            told.text = event_text(event) + f", after {counted(step.count - 1, 'other')}" * (step.count > 1)
        if event.sender and step.position in self._found.found.positions and self._is_about_sends:
            told.text += f" at {event.place}"
        if event.kind == "resume":
            pauses = [
                e
                for e in self._events[: step.position]
                if e.fault and (e.server, e.place) == (event.server, event.place)
            ]
            told.text += f", after {duration_text(event.time - pauses[-1].time)}"
        if event.kind == "crash":
            told.kind = "crash"
            told.state = replace(told.state, role=DOWN)

    def _add_faults(self) -> None:
        found, narration = self._found, self.narration
        for number, deviation in found.causes:
            step = narration.steps[self.numbers[number] - 1]
            step.notes.append(Note("", f"Raft forbids this ({deviation.guard})", deviation.first.reason))
        if found.symptom.kind == "stall":
            narration.title = f"The cluster stalls: {found.symptom.requirement} is violated"
            narration.explanation = f"{found.found.reason}."
            narration.violated = found.symptom.requirement
        else:
            add_violation(narration, found.symptom.requirement, found.found.reason)


def input_text(step: ServerStep, is_readable: bool) -> str:
    """Describe a step in which a server receives no message, such as a restart or a proposal.

    Elections and commits are not mentioned here, because `add_sentence` adds them later.
    """
    before, after = step.before, step.after
    if step.input == "start":
        has = f" in term {after.term}, with {counted(len(after.log), 'entry', 'entries')}"
        return f"restarts{has if is_readable else ''}"
    if step.input == "propose":
        commands = [command_name(entry.command) for entry in after.log[len(before.log) :]]
        added = listed(commands) if len(commands) <= 3 else f"{len(commands)} commands"
        # Roles are inferred, and a server that has voted for itself may lead without having shown it yet.
        although = ", although it is a follower" if after.role == "follower" and after.vote != step.server else ""
        return f"appends {added} as {entries_text(len(before.log) + 1, len(after.log))}{although}"
    if after.log != before.log:
        return f"changes its log, which now ends at index {len(after.log)}"
    if before.role == "leader" and after.role != "leader":
        return f"steps down, in term {after.term}"
    if after.term != before.term:
        return f"enters term {after.term}"
    if after.commit < before.commit:
        return f"lowers its commit index from {before.commit} to {after.commit}"
    if after.vote == NOBODY != before.vote:
        return f"forgets its vote for {server_name(before.vote)}"
    sent = [f"sends {message_text(message)} of term {message.term} to {message.to}" for message in step.sends]
    return "" if after.commit > before.commit and after.role == "leader" else next(iter(sent), "changes its state")


def event_text(event: RunEvent) -> str:
    at = event.place and f" at {event.place}"
    locked = ", holding a lock" if event.holds_lock else ""
    if event.fault and event.fault.kind in ("fail", "hang"):
        return f"has a disk write that {event.fault.kind}s{at}{locked}"
    return {
        "crash": f"crashes{at}",
        "fault": f"has a goroutine that pauses{at}{locked}",
        "resume": f"resumes the goroutine{at}",
        "failure": f"fails{at}",
        "waiter": f"has a goroutine that waits {WAITS.get(event.waits_for, f'({event.waits_for})')}{at}{locked}",
        "apply": f"applies {command_name(event.command)} at index {event.index}",
        "snapshot": f"takes a snapshot up to entry {event.index}",
        "restore": f"restores its state machine from a snapshot up to entry {event.index}",
        "accept": f"accepts {command_name(event.command)} as entry {event.index} in term {event.term}",
        "leadership": f"says that it {'leads' if event.is_leader else 'is in'} term {event.term}",
        "vote": f"votes for {server_name(event.peer)} in term {event.term}",
        "transfer": f"is asked to hand over to {server_name(event.peer)}",
        "propose": f"gets the command {command_name(event.command)}",
        "start": "starts",
    }.get(event.kind, "fails")


def compact(fields: str) -> str:
    return fields.replace('"', "").replace(",", ", ")[:200]


def log_lines(output: bytes) -> Iterator[str]:
    """Yield the lines that --log prints: each event with its virtual time, interleaved with the program's output."""
    for number, part in enumerate(RECORD.split(output)):
        if number % 2 == 0:
            yield from part.decode(errors="replace").splitlines()
        else:
            (event,) = DECODER.decode(b"[%s]" % part)
            if text := log_text(event):
                yield f"[{event.time / SECOND:10.6f}] {text}"


def log_text(event: RunEvent) -> str:
    name, peer = server_name(event.server), server_name(event.peer)
    if event.kind in OF_THE_NETWORK:
        return network_text(event)
    if event.kind in ("library", "step", "watch", "end", "recovery_ends", "unreadable", "saved"):
        return ""
    if event.state:
        state = event.state
        entries = " ".join(f"{entry.term}:{command_name(entry.command)}" for entry in state.log)
        vote = "none" if state.vote == NOBODY else server_name(state.vote)
        return f"{name} has term {state.term}, vote {vote}, commit {state.commit}, log {state.offset}+[{entries}]"
    if event.fault and event.fault.kind not in ("pause", "fail", "hang"):
        return f"{name} gets the {event.fault.at} #{event.call} late, or never" if event.call else ""
    texts = {
        "call": f"calls {peer}: #{event.call} {event.message and event.message.type} {event.message_fields}",
        "deliver": f"gets #{event.call} from {peer}",
        "reply": f"replies to #{event.call}: {event.message_fields}",
        "return": f"gets the reply to #{event.call} from {peer}",
    }
    return f"{name} {texts.get(event.kind) or event_text(event)}"
