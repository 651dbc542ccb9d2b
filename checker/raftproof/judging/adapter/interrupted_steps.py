"""Work out what remains of a step whose server has lost a write in a crash, before it had sent anything.

Nobody has seen such a step, so only its earlier writes count. Only the library can read them, when it starts again. So
the adapter reports the step as it ran in memory, marked with `lost_write`, and the cluster holds it back until that
restart. A step that is never followed by one has had no effect.
"""

from collections.abc import Sequence
from functools import reduce
from itertools import takewhile
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.judging.adapter.record import Executed
from raftproof.oracle.errors import MalformedStepError
from raftproof.oracle.trace_format import LogChange, Role, StepEvent, TracedEntry, TraceState, TraceStep

Log = tuple[TracedEntry, ...]


class Durable(NamedTuple):
    """The part of a server's state that survives a crash."""

    term: int
    vote: str | None
    log: Log


class InterruptedStep(NamedTuple):
    """The steps that a server has run in memory for one event, from the first that has lost a write.

    `before` and `log` are the server's state and log before those steps.
    """

    executed: Executed
    steps: Sequence[TraceStep]
    before: TraceState
    log: Log

    def recover(self, start: TraceStep) -> tuple[Sequence[TraceStep], TraceStep]:
        """Return the steps that the disk shows to have happened, and the server's next `start` as it follows them."""
        whole = self.steps[-1].state
        old = Durable(self.before.term, self.before.vote, self.log)
        memory = Durable(whole.term, whole.vote, reduce(log_after, self.steps, self.log))
        started = Durable(start.state.term, start.state.vote, log_after(memory.log, start))
        # The start itself may have entered a new term, as when a sole voter elects itself at once.
        known_term = old.term if start.state.role in ("candidate", "leader") else memory.term
        disk = before_new_term(started, old, memory) if started.term > max(old.term, known_term) else started
        # A disk that the step has not touched may also lack earlier steps. The start is then judged for that.
        has_written = bool(self.executed.event.crash_after)
        if has_written and (disk == memory != old or self._has_saved_commit(start.state)):
            return [replace(step, lost_write=False, answers=()) for step in self.steps], start
        if not has_written or disk == old:
            return [], replace(start, log=change_of(old.log, started.log))
        role: Role = "candidate" if disk.term > old.term and disk.vote == start.server else "follower"
        state = TraceState(disk.term, disk.vote, role, self.before.commit, len(disk.log))
        event: StepEvent = "start" if self.steps[0].event == "start" else "other"
        partial = TraceStep(start.server, event, state, log=change_of(old.log, disk.log))
        return [partial], replace(start, log=change_of(disk.log, started.log))

    def _has_saved_commit(self, started: TraceState) -> bool:
        """Return whether the disk has a commit index that only the whole step explains.

        A leader commits its new entry only after the write, so it never made a commit whose entry is lost. A server
        that leads as it starts has a commit index of its own making.
        """
        whole = self.steps[-1].state
        is_entry_lost = whole.role == "leader" and whole.commit > started.last
        is_saved = started.role != "leader" and min(started.commit, whole.commit) > self.before.commit
        return is_saved and not is_entry_lost


def split_at_lost_write(steps: Sequence[TraceStep], executed: Executed) -> int:
    """Return the position of the first step that has lost a write, or the number of steps if none has.

    Raises MalformedStepError if the server has not crashed, or has told anybody of that step.
    """
    for position, step in enumerate(steps):
        if step.lost_write:
            if executed.event.crash_after is None or any(lost.sends or lost.acknowledged for lost in steps[position:]):
                raise MalformedStepError('a step has "lost_write": expected a crash before any message or answer')
            return position
    return len(steps)


def before_new_term(started: Durable, old: Durable, memory: Durable) -> Durable:
    """Return the disk of a server whose start has raised the term, replaced the vote, and perhaps appended entries."""
    term = max(old.term, min(started.term - 1, memory.term))
    log = tuple(takewhile(lambda entry: entry.term != started.term, started.log))
    if (term, log) == (old.term, old.log):
        return old
    return Durable(term, memory.vote if term == memory.term else old.vote if term == old.term else None, log)


def kept_by(start: TraceStep, log: Sequence[TracedEntry]) -> int:
    """Return how many entries of its last reported `log` a server still has after its `start`."""
    change = change_of(tuple(log), log_after(tuple(log), start))
    return change.keep if change else start.state.last


def log_after(log: Log, step: TraceStep) -> Log:
    return log if step.log is None else log[: step.log.keep] + step.log.entries


def change_of(before: Log, after: Log) -> LogChange | None:
    if before == after:
        return None
    keep = sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], zip(before, after, strict=False)))
    return LogChange(keep, after[keep:])
