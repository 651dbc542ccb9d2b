"""Find the cause of a safety violation among mistakes in applying entries or serving reads.

Checking a run against the specification does not reveal these mistakes. We look for them only after a violation, to say
in the report what went wrong. Each description continues the sentence "In step 7, server 2 ...".
"""

from collections.abc import Sequence
from typing import NamedTuple

from raftproof.judging.adapter.reproductions.numbered_steps import NumberedStep
from raftproof.judging.findings.proof_layers import DeviatingStep
from raftproof.judging.judgement import Deviation, Violation
from raftproof.judging.monitors.acknowledged_writes import contains_value
from raftproof.oracle.guards import UNCONFIRMED_READ
from raftproof.oracle.trace_format import InstallSnapshot, LogChange, Other, ReadAnswer

UNGUARDED = "Unguarded"
"""The placeholder for `Violation.requirement` in these causes, which belong to no action of the specification."""


def blame(step: NumberedStep, name: str, reason: str) -> list[DeviatingStep]:
    violation = Violation(f"step {step.number:,}", str(step.reported), UNGUARDED, reason)
    return [DeviatingStep(step.number, Deviation(violation, name, is_unsafe=True))]


def applied_after(step: NumberedStep, before: int) -> int:
    """Return the number of entries in a server's state machine after a step, given the number before the step."""
    if step.reported and step.reported.applied:
        return step.reported.applied.keep + len(step.reported.applied.entries)
    return 0 if step.reported and step.reported.event == "start" else before


def find_apply_mistake(steps: Sequence[NumberedStep]) -> list[DeviatingStep]:
    """Check whether the last step skips, repeats or otherwise misapplies entries, and return that as a cause."""
    last = steps[-1]
    if last.reported is None or (applied := last.reported.applied) is None:
        return []
    starts = last.reported.event == "start"
    had = 0
    for step in steps[:-1]:
        if step.server == last.server and not starts:
            had = applied_after(step, had)
    if applied.keep < had:
        return blame(last, "apply-entries-again", f"goes back to entry {applied.keep + 1} after applying entry {had}")
    if applied.keep > had and not starts and type(last.received) is not InstallSnapshot:
        return blame(last, "skip-committed-entries", f"continues after entry {applied.keep}, without entry {had + 1}")
    return find_wrong_entry(last, applied)


def find_wrong_entry(step: NumberedStep, applied: LogChange) -> list[DeviatingStep]:
    """Compare the applied entries with the server's committed log, and return the first mismatch as a cause.

    Adapters number the applied entries consecutively, even if the library skips or repeats one. So we compare the
    entries' contents, and not just their indexes.
    """
    for index, entry in enumerate(applied.entries, applied.keep + 1):
        places = [place for place, logged in enumerate(step.log, 1) if logged == entry]
        if index in places and index <= step.after.commit:
            continue
        if index in places:
            return blame(step, "apply-uncommitted-entries", f"applies entry {index} before it has committed the entry")
        if places and min(places) > index:
            return blame(step, "skip-committed-entries", f"applies entry {min(places)}, but has skipped entry {index}")
        if places and max(places) < index:
            return blame(step, "apply-entries-again", f"applies entry {max(places)} again, in place of entry {index}")
        return blame(step, "apply-another-entry", f"applies an entry that its log does not have at index {index}")
    return []


class StaleRead(NamedTuple):
    """A read that returned outdated data. It began in step `began`, and should have seen `needed` entries."""

    answer: ReadAnswer
    began: int
    needed: int


def find_stale_read(steps: Sequence[NumberedStep]) -> StaleRead | None:
    """Return the oldest stale read that the last step answers, or None.

    A read is stale if it misses an entry that some server had applied, or acknowledged to a client, before the read
    began.
    """
    last = steps[-1]
    answers = {answer.read: answer for answer in last.reported.answers} if last.reported else {}
    needed = 0
    for step in steps:
        answer = answers.get(step.reported.read or "") if step.reported and step.server == last.server else None
        if answer and answer.applied < needed:
            return StaleRead(answer, step.number, needed)
        needed = max(needed, applied_after(step, 0), last_acknowledged(step))
    return None


def last_acknowledged(step: NumberedStep) -> int:
    """Return the index of the latest write that a step acknowledges, or 0."""
    values = step.reported.acknowledged if step.reported else ()
    firsts = (
        next((at for at, entry in enumerate(step.log, 1) if contains_value(entry.data, value)), 0) for value in values
    )
    return max(firsts, default=0)


def find_serving_step(steps: Sequence[NumberedStep], read: StaleRead) -> NumberedStep | None:
    """Return the step in which a leader most likely approved a read, or None if there is no such step.

    Either the server that got the read was the leader itself, or a leader replied to its forwarded request.
    """
    since = [step for step in steps if step.number >= read.began]
    sent_by_leader = {sent.id: step for step in since if step.after.role == "leader" for sent in step.sends}
    for step in reversed([step for step in since if step.server == steps[-1].server]):
        if "leader" in (step.before.role, step.after.role) and step.before.term == step.after.term:
            return step
        if type(message := step.executed.message) is Other and message.id in sent_by_leader:
            return sent_by_leader[message.id]
    return None


def blame_replaced_leader(serving: NumberedStep, read: StaleRead, last: NumberedStep) -> list[DeviatingStep]:
    """Blame a stale read on a deposed leader that served it without confirming its leadership with a quorum.

    Usually, checking the run against the specification reveals this mistake. But that check misses it if the server
    talks to the new leader before answering the read, so this function supplies the cause instead.
    """
    reason = (
        f"answers read {read.answer.read}, for which no quorum can have confirmed the leader of term "
        f"{serving.after.term}, because a later leader had committed an entry before the read began"
    )
    return blame(last, UNCONFIRMED_READ, reason)


def find_early_read(serving: NumberedStep, read: StaleRead, last: NumberedStep) -> list[DeviatingStep]:
    """Check whether a new leader served a read before committing an entry of its term, and return that as a cause."""
    state = serving.after
    has_own_commit = any(entry.term == state.term for entry in serving.log[: state.commit])
    if has_own_commit or read.answer.applied < state.commit:
        return []
    reason = (
        f"answers read {read.answer.read} without waiting for an entry of term {state.term}. Until the leader "
        f"{serving.server} has committed such an entry, its commit index may be too low (thesis 6.4)"
    )
    return blame(last, "read-before-an-own-commit", reason)
