"""Narrate a schedule that `raftproof judge adapter` has saved. Its report and the explorer show the same narration."""

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from raftproof.common.wording import counted, listed, name_the_server, sentence, server_phrase
from raftproof.judging.adapter.reproductions.numbered_steps import Log, logs_after
from raftproof.judging.adapter.reproductions.saved_schedules import ALSO_DEVIATES, SavedSchedule, SavedStep
from raftproof.judging.adapter.schedule_labels import acknowledgements_of, describe_result, short_data
from raftproof.judging.report.narrators.traces import MAX_ENTRIES, NEW_SERVER, MessageMatcher, add_violation
from raftproof.narration.english_sentences import add_sentence, escaped_text, message_text
from raftproof.narration.records import DOWN, NarratedStep, Narration, Note, ShownEntry, ShownState
from raftproof.oracle.action_inference import is_refusal
from raftproof.oracle.guards import GUARDS, GUARDS_OF_SENDS
from raftproof.oracle.trace_format import InstallSnapshot, Message, PreVote, RequestVote, TraceState, TraceStep
from raftspec.properties import CATALOGUE, NO_PANIC

ACTIONS_WITH_GUARDS = {guard.action for guard in GUARDS.values()} - CATALOGUE.keys()


def narrate_schedule(saved: SavedSchedule) -> Narration:
    footer = ", ".join([saved.implementation, *saved.options.describe(), f"seed {saved.seed}, network {saved.network}"])
    narration = ScheduleNarrator(saved).narrate(footer)
    if saved.down is not None:
        add_stall(narration, saved)
    elif saved.requirement == NO_PANIC.name:
        add_failure(narration, saved.reason)
    elif saved.requirement in ACTIONS_WITH_GUARDS:  # the last step has its mark already
        narration.title = f"Step {len(narration.steps)} deviates from the specification"
        narration.explanation = sentence(name_the_server(saved.reason))
    else:
        add_violation(narration, saved.requirement, saved.reason)
    return narration


def shown_state(state: TraceState, log: Log, is_complete: bool = False) -> ShownState:
    offset = 0 if is_complete else max(0, len(log) - MAX_ENTRIES)
    entries = (ShownEntry(e.term, str(e.configuration or short_data(e.data or "no-op"))) for e in log[offset:])
    return ShownState(
        state.role, state.term, state.vote or "", tuple(entries), offset, state.commit, has_snapshot=False
    )


class ScheduleNarrator:
    """Turns the steps of a saved schedule into a `Narration`, tracking the state of each server along the way."""

    def __init__(self, saved: SavedSchedule) -> None:
        self._saved = saved
        self._latest: dict[str, tuple[TraceState, Log]] = {}
        self._down: set[str] = set()
        self._sent: dict[object, Message] = {}

    def narrate(self, footer: str) -> Narration:
        saved = self._saved
        narration = Narration("", list(saved.servers), [], footer=footer)
        matcher = MessageMatcher(narration, has_ids=True)
        for number, (step, reported, log) in enumerate(self._steps_with_logs(matcher), 1):
            narration.start = narration.start or list(map(self._state_of, saved.servers))
            told = self._tell(step, reported, log)
            if reported and saved.loop_start is not None and number > saved.loop_start:
                told.is_key = any(
                    isinstance(sent, RequestVote | PreVote) or is_refusal(sent) for sent in reported.sends
                )
            narration.steps.append(told)
            if received := (reported.message if reported else self._sent.get(step.message_id)):
                told.kind = "receive" if told.kind == "input" else told.kind
                told.message = matcher.receive(received)
            for message in reported.sends if reported else ():
                matcher.send(message, number)
        narration.start = narration.start or list(map(self._state_of, saved.servers))
        return narration

    def _steps_with_logs(self, matcher: MessageMatcher) -> Iterator[tuple[SavedStep, TraceStep | None, Log]]:
        later = []
        for step, log in zip(self._saved.trace, logs_after(self._saved.trace), strict=True):
            self._sent |= {message.id: message for message in step.sends if message.id is not None}
            if step.server in self._latest:
                later.append((step, log))
            else:
                self._latest[step.server] = step.state, log
                for message in step.sends:
                    matcher.send(message, 0)
        reported = iter(later)
        for saved in self._saved.numbered_steps:
            yield (saved, *next(reported)) if saved.is_reported else (saved, None, ())

    def _state_of(self, server: str, is_complete: bool = False) -> ShownState:
        state = shown_state(*self._latest[server], is_complete) if server in self._latest else NEW_SERVER
        return replace(state, role=DOWN) if server in self._down else state

    def _tell(self, step: SavedStep, reported: TraceStep | None, log: Log) -> NarratedStep:
        server = step.server
        before = self._state_of(server, is_complete=True)
        told = NarratedStep(self._saved.servers.index(server), "input", step.input, step.input, before)
        if reported:
            self._down.discard(server)
            told.state = shown_state(reported.state, log, is_complete=True)
            told.changes = list(filter(None, [describe_result(reported, self._latest[server][0])]))
            old_members = self._latest[server][0].configuration
            self._latest[server] = reported.state, log
            add_sentence(told, before, reported, dict(enumerate(log, 1)))
            if step.marks and reported.event == "start" and reported.state.configuration not in (old_members, None):
                told.text += f" with the members {reported.state.configuration}"
            told.text += self._addressees(reported) + self._unrestored(reported, before) + client_results(reported)
        elif message := self._sent.get(step.message_id):
            told.text = f"gets {message_text(message)} from {server_phrase(message.sender)}"
        told.text += step.remark
        if reported and not told.text.startswith("sends") and (step.crashes or is_about_sends(step)):
            told.text += escaped_text(reported.sends, step.crashes)
        if step.crashes:
            told.kind, told.is_key = "crash", True
            self._down.add(server)
        told.state = self._state_of(server)  # a picture has room only for the end of a log
        told.notes = [Note("", title, text) for title, text in step.marks]
        return told

    def _unrestored(self, step: TraceStep, before: ShownState) -> str:
        """Return a clause if a server takes a snapshot's commit index, but does not hand it to its state machine."""
        is_installed = isinstance(step.message, InstallSnapshot) and step.state.commit > before.commit
        is_unrestored = is_installed and not step.applied and any(other.applied for other in self._saved.trace)
        return ", but applies nothing" if is_unrestored else ""

    def _addressees(self, step: TraceStep) -> str:
        """Return a clause such as ", and sends only to server 2" if a heartbeat omits a voter; otherwise ""."""
        addressees = sorted({message.to for message in step.sends})
        members = step.state.configuration.voters if step.state.configuration else self._saved.schedule.setup.members
        if step.event != "heartbeat" or not addressees or {*members} <= {step.server, *addressees}:
            return ""
        return f", and sends only to {names_of(addressees)}"


def is_about_sends(step: SavedStep) -> bool:
    """Return whether a step is marked for a message that it sends, which its sentence would not mention otherwise."""
    marks = [mark for mark in step.marks if not mark.title.startswith(ALSO_DEVIATES)] or step.marks
    guards = (name for mark in marks for name in mark.title.partition("(")[2].removesuffix(")").split(", "))
    return not GUARDS_OF_SENDS.isdisjoint(guards)


def client_results(step: TraceStep) -> str:
    results = [f"answers {read.read} with {counted(read.applied, 'entry', 'entries')} applied" for read in step.answers]
    results += acknowledgements_of(step)
    results += [f"refuses {'the ' * (name in ('change', 'transfer'))}{name}" for name in step.refused]
    return f"; it {listed(results)}" if results else ""


def names_of(servers: Iterable[str]) -> str:
    return listed([server_phrase(server) for server in servers])


def add_failure(narration: Narration, reason: str) -> None:
    narration.title = f"Step {len(narration.steps)} fails"
    narration.explanation = reason
    for step in narration.steps[-1:]:
        step.notes.insert(0, Note(NO_PANIC.name, "This step fails", reason))


def add_stall(narration: Narration, saved: SavedSchedule) -> None:
    """Mark up the description of a run that stops making progress: show where the faults end, and which steps repeat.

    The title is also set, to name the violated liveness property.
    """
    last = len(saved.numbered_steps)
    liveness_test_start = saved.liveness_test_start or 0
    loop_start = len(saved.numbered_steps) if saved.loop_start is None else saved.loop_start
    absent = [f"{names_of(names)} {'stay' if names[1:] else 'stays'} {how}" for how, names in saved.absent.items()]
    stay = f", but {listed(absent)}" if absent else ""
    end_of_faults = f"Messages in flight are lost. Then the faults end{stay}"
    for number, step in enumerate(narration.steps):
        headings = [end_of_faults] * (number == liveness_test_start) + ["These steps repeat"] * (number == loop_start)
        step.heading = ". ".join(headings)
        step.repeats = number >= loop_start
    narration.title = f"The cluster stalls: {saved.requirement} is violated"
    narration.violated = saved.requirement
    narration.absent = list(saved.down or ())
    narration.liveness_test_start = liveness_test_start
    ending = f"Steps {loop_start + 1} to {last} repeat" if loop_start < last else "Nothing more happens"
    narration.explanation = f"{ending}: {saved.reason}."
