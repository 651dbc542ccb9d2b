"""Pages for the recordings of other implementations: traces, and schedules of lockstep."""

from collections import defaultdict, deque
from collections.abc import Hashable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from raftproof.conformance.errors import InconclusiveError
from raftproof.conformance.lockstep.schedules import SavedSchedule
from raftproof.conformance.trace.api import judge_trace
from raftproof.conformance.trace.etcd.events import DECODER, NO_VOTE, ROLES, EtcdEvent, EtcdMessage
from raftproof.conformance.trace.etcd.validator import EtcdTraceValidator
from raftproof.conformance.trace.formats import FormatName
from raftproof.conformance.trace.validator import STEP, TraceValidator, without_id
from raftproof.errors import UsageError
from raftproof.judgement import Rejection
from raftproof.refinement import steps as trace
from raftproof.refinement.log import Log, LogEntry
from raftproof.report.web.page import Arrow, Note, Page, PageStep, Picture
from raftproof.report.web.sentences import add_sentence, message_text

MAX_STEPS, MAX_ENTRIES, MAX_SERVERS = 300, 10, 50
"""Limits of a page. It has the last steps of a trace, and the last entries of each log."""

EMPTY = Picture("follower", 0)


def natural_order(name: str) -> tuple[int, str]:
    return len(name), name


class JudgedStep(NamedTuple):
    """A step of a trace, its server with the log after it, and the new kinds of differences in it."""

    step: trace.TraceStep | EtcdEvent
    server: str
    log: Log
    differences: list[Rejection]


class TraceWindow:
    """Keeps the last steps of a trace, up to step number `end`, while the trace is judged."""

    def __init__(self, end: int | None = None) -> None:
        self._steps: deque[JudgedStep] = deque()
        self._earlier: dict[str, JudgedStep] = {}
        self._end, self._count, self._differences = end, 0, 0
        self._commands: dict[tuple[int, int], str] = {}
        self._arrows: dict[Hashable, int] = {}  # the last one of each message
        self._in_flight: dict[Hashable, deque[int]] = defaultdict(deque)

    def add(self, judge: TraceValidator | EtcdTraceValidator, step: trace.TraceStep | EtcdEvent) -> None:
        if self._count == self._end:
            return
        server = step.nid if isinstance(step, EtcdEvent) else step.server
        log = judge.log_of(server)
        if isinstance(step, trace.TraceStep) and step.log:  # the judge does not apply a rejected step
            log = log.cut(step.log.keep).followed_by(LogEntry(e.term, e.configuration) for e in step.log.entries)
        differences = [each.first for each in judge.differences.values()]
        self._steps.append(JudgedStep(step, server, log, differences[self._differences :]))
        self._count, self._differences = self._count + 1, len(differences)
        if len(self._steps) > MAX_STEPS:
            oldest = self._steps.popleft()
            self._earlier[oldest.server] = oldest

    def page(self, title: str, footer: str) -> Page:
        """Return the steps as a page. Raises UsageError for too many servers."""
        names = sorted({*self._earlier, *(each.server for each in self._steps)}, key=natural_order)
        if len(names) > MAX_SERVERS:
            raise UsageError(f"cannot draw {len(names):,} servers: expected at most {MAX_SERVERS}")
        for step, *_ in self._steps:
            if isinstance(step, trace.TraceStep) and step.log:
                self._commands |= {(i, e.term): e.data or "" for i, e in enumerate(step.log.entries, step.log.keep + 1)}
        pictures = {name: self._picture(each) for name, each in self._earlier.items()}
        page = Page(title, names, [pictures.get(name, EMPTY) for name in names], footer=footer)
        page.skipped = self._count - len(self._steps)
        for judged in self._steps:
            page.steps.append(self._step(page, judged, pictures.get(judged.server)))
            pictures[judged.server] = page.steps[-1].state
        return page

    def _step(self, page: Page, judged: JudgedStep, before: Picture | None) -> PageStep:
        step = judged.step
        shown = PageStep(page.lanes.index(judged.server), "input", "", self._picture(judged), detail=str(step))
        shown.notes = [Note("", f"This step differs from {each.rule}", each.reason) for each in judged.differences]
        if isinstance(step, EtcdEvent):
            shown.text, shown.is_key = step.name, step.name in ("BecomeLeader", "Commit")
            shown.badge = step.state.term if step.name == "BecomeLeader" else None
            messages: list[tuple[trace.Message | EtcdMessage | None, bool]] = [(step.msg, step.name.startswith("Send"))]
        else:
            shown.text = trace.EVENTS[step.event]
            if before and step.event == "start":
                shown.kind, shown.text = "crash", "restarts"
            add_sentence(shown, before or EMPTY, step)
            messages = [(step.message, False), *((sent, True) for sent in step.sends)]
        for message, is_sent in messages:
            number = self._arrow(page, message, is_sent) if message else None
            if message and not is_sent:
                shown.kind, shown.message = "receive", number
        return shown

    def _arrow(self, page: Page, message: trace.Message | EtcdMessage, is_sent: bool) -> int | None:
        """Return the number of a message, None if one of its servers has no lane."""
        key: Hashable
        if isinstance(message, EtcdMessage):
            key, sender, text = message, message.source, message.type
        else:
            key, sender, text = without_id(message), message.sender, message_text(message)
        if (is_sent or key not in self._arrows) and {sender, message.to} <= set(page.lanes):
            self._arrows[key], sent = len(page.messages), len(page.steps) + 1 if is_sent else 0
            page.messages.append(
                Arrow(page.lanes.index(sender), page.lanes.index(message.to), sent, message.term, text)
            )
            self._in_flight[key].append(self._arrows[key])
        return self._in_flight[key].popleft() if self._in_flight[key] and not is_sent else self._arrows.get(key)

    def _picture(self, judged: JudgedStep) -> Picture:
        step, _, log, _ = judged
        if isinstance(step, EtcdEvent):
            role, vote, last = ROLES[step.role], "" if step.state.vote == NO_VOTE else step.state.vote, step.log
        else:
            role, vote, last = step.state.role, step.state.vote or "", step.state.last
        offset = max(0, last - MAX_ENTRIES)
        entries = ((index, log.entry(index)) for index in range(offset + 1, last + 1))
        texts = tuple((e.term, "change" if e.change else self._commands.get((i, e.term), "")[:40]) for i, e in entries)
        return Picture(role, step.state.term, vote, texts, offset, step.state.commit)


def add_rejection(page: Page, rule: str, reason: str) -> None:
    """Mark the last step as the one that breaks a rule."""
    page.title = f"Step {page.skipped + len(page.steps)} breaks {rule}"
    for step in page.steps[-1:]:
        page.paragraphs.insert(0, f"Server {page.lanes[step.lane]}: {reason}.")
        others = [note for note in step.notes if note.text != reason]
        step.notes = [Note(rule, f"This step breaks {rule}", reason, [(step.lane, 0)]), *others]


def trace_page(path: Path, format: FormatName, end: int | None = None) -> Page:
    """Judge a trace; return its steps up to the rejected one, or up to `end`. Raises UsageError."""
    window = TraceWindow(end)

    def observe(judge: TraceValidator | EtcdTraceValidator, line: str) -> None:
        window.add(judge, DECODER.decode(line).event if format == "etcd" else STEP.decode(line))

    judgement = judge_trace(path, format, observe=observe)
    verb = {
        "accept": "is accepted",
        "reject": "is rejected",
        "inconclusive": "is inconclusive",
        "differs": "differs from Raft",
    }
    page = window.page(f"The trace {verb[judgement.verdict]}", str(judgement))
    if page.skipped:
        page.paragraphs.append(f"The first {page.skipped:,} steps are not shown. --at NUMBER ends at another step.")
    if judgement.rejection and page.skipped + len(page.steps) > judgement.checked:
        add_rejection(page, judgement.rejection.rule, judgement.rejection.reason)
    return page


def schedule_page(saved: SavedSchedule) -> Page:
    """Return the steps that a peer took in a schedule. Raises UsageError if they contradict themselves."""
    judge, window = TraceValidator(saved.header, saved.network), TraceWindow()
    with suppress(InconclusiveError):
        for step in saved.trace:
            rejection = judge.step(step)
            window.add(judge, step)
            if rejection:
                break
    page = window.page(
        "The implementation stops after these steps",
        f"{saved.implementation}, seed {saved.seed}, network {saved.network}",
    )
    if saved.rule in ("No Panic", "No Stop"):
        page.paragraphs.append(saved.reason)
    else:
        add_rejection(page, saved.rule, saved.reason)
    return page
