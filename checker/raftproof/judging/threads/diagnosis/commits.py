"""Diagnoses why a server applies a command that is not safely committed, or is the wrong command for its index."""

from collections.abc import Iterator

from raftproof.common.wording import listed
from raftproof.judging.threads.diagnosis.evidence import RunCause, RunEvidence
from raftproof.judging.threads.events import RunEvent, command_name, server_name
from raftproof.judging.threads.server_steps import ServerStep, is_snapshot
from raftproof.oracle import trace_format as trace
from raftspec.properties import ACKNOWLEDGED_WRITES_ARE_NEVER_LOST


def explain_index(run: RunEvidence) -> Iterator[RunCause]:
    """Yield a cause if a leader appended a command at one index, but told the client a different index."""
    for violating in run.violating_steps:
        event = violating.event
        for step in run.history(event.server) if event.kind == "accept" else ():
            commands = [entry.command for entry in step.after.log]
            is_appended = step.input == "propose" and event.command in commands[len(step.before.log) :]
            if is_appended and (index := commands.index(event.command) + 1) != event.index:
                reason = (
                    f"it has appended {command_name(event.command)} as entry {index}, but returns a different index"
                )
                yield RunCause(violating, "return-another-index", reason)


def explain_append(run: RunEvidence) -> Iterator[RunCause]:
    """Blame a server that appended a command involved in the violation, in a term in which it was not the leader."""
    commands = {violating.event.command for violating in run.violating_steps}
    won = {(step.server, step.after.term) for step in run.steps if step.after.role == "leader"}
    for step in run.steps:
        for entry in step.after.log[len(step.before.log) :] if step.input == "propose" else ():
            if entry.command in commands and (step.server, step.after.term) not in won:
                reason = f"it appends {command_name(entry.command)} in term {step.after.term}, which it does not lead"
                yield RunCause(step, "accept-without-leading", reason)


def explain_command(run: RunEvidence) -> Iterator[RunCause]:
    """Blame a server that applies a command that its log has never contained at that index."""
    for violating in run.violating_steps:
        event = violating.event
        held = {step.after.command_at(event.index) for step in run.history(event.server, last=violating.position)}
        own = violating.after.command_at(event.index)
        if run.is_readable and event.kind == "apply" and own and event.command not in held:
            where = "snapshot already covers that index" if event.index <= violating.after.offset else "log"
            contents = f" has {command_name(own)} there" if event.index > violating.after.offset else ""
            reason = f"it applies {command_name(event.command)} at index {event.index}, but its {where}{contents}"
            yield RunCause(violating, "apply-another-entry", reason)


def explain_commit(run: RunEvidence) -> Iterator[RunCause]:
    """Yield the reasons why an applied entry was not safely committed.

    The diagnosis finds the step that first committed the entry, and checks each acknowledgement that the step relied
    on.
    """
    for violating in run.violating_steps:
        entry = violating.event
        commits = (
            step
            for step in run.steps
            if step.after.commit >= entry.index > step.after.offset
            and step.after.command_at(entry.index) == entry.command
        )
        commit = next(commits, violating)
        if commit.after.role == "leader":
            yield from check_quorum(run, commit, entry)
        elif run.is_readable and commit.message and commit.before.role != "leader" and commit.event.kind != "return":
            reason = f"it treats {command_name(entry.command)} at index {entry.index} as committed, but no leader did"
            yield RunCause(commit, "HandleAppendEntries.commit-index", reason)


def check_quorum(run: RunEvidence, commit: ServerStep, entry: RunEvent) -> Iterator[RunCause]:
    term = commit.after.term
    if not any(isinstance(step.message, trace.AppendEntriesResponse) for step in run.steps):
        yield from check_copies(run, commit, entry)
        return
    replies = [step for step in run.history(commit.server, last=commit.position) if step.event.kind == "return"]
    calls = {step.call for step in replies if acknowledges(step.message, term, entry.index)}
    handlers = {step.server: step for step in run.steps[::-1] if step.call in calls and step.server != commit.server}
    if run.is_majority(1 + len(handlers)):
        for handler in [*handlers.values(), commit]:
            yield from broken_guarantee(run, handler, entry)
    elif any(is_undecoded(step.message) for step in run.steps):
        yield from check_copies(run, commit, entry)
    else:
        names = f"only {listed(sorted(map(server_name, handlers)))}" if handlers else "no follower"
        reason = f"it commits entry {entry.index}, but {names} acknowledged that entry in term {term}"
        request = run.request(replies[-1].call).message if replies else None
        if request and (request.type, request.term) != ("AppendEntries", term):
            reason += f"; its latest reply answers {request.type} of term {request.term}"
        yield RunCause(commit, "commit-without-a-quorum", reason)


def check_copies(run: RunEvidence, commit: ServerStep, entry: RunEvent) -> Iterator[RunCause]:
    """Yield a cause if a committed entry never reached a majority of the logs, or was later lost from a log.

    This is the fallback for libraries whose acknowledgements cannot be decoded.
    """
    holders = {step.server: step for step in run.steps[::-1] if step.after.command_at(entry.index) == entry.command}
    if not run.is_readable:
        return
    if run.is_majority(len(holders)):
        for stored in holders.values():
            yield from lost_entry(run, stored, entry)
        yield from broken_guarantee(run, commit, entry)
    else:
        reason = f"it commits entry {entry.index}, which has reached only {len(holders)} of {run.servers} logs"
        yield RunCause(commit, "commit-without-a-quorum", reason)


def is_undecoded(message: trace.Message | None) -> bool:
    """Return whether `message` could be an AppendEntries request whose fields we could not decode."""
    if not isinstance(message, trace.Other) or is_snapshot(message):
        return False
    return message.what != "reply" and "vote" not in message.what.lower()


def acknowledges(reply: trace.Message | None, term: int, index: int) -> bool:
    return isinstance(reply, trace.AppendEntriesResponse) and reply.term == term and reply.index >= index


def entry_text(entry: RunEvent) -> str:
    return f"entry {entry.index} ({command_name(entry.command)})"


def broken_guarantee(run: RunEvidence, guarantee: ServerStep, entry: RunEvent) -> Iterator[RunCause]:
    """Blame a server that was counted in the majority that committed an entry, but does not store it durably.

    The server may never have appended the entry, may have deleted it, or may not have saved it to disk. `guarantee` is
    the step in which the server acknowledged or committed the entry.
    """
    text = entry_text(entry)
    # An empty list of disks can also mean that they were not searched.
    knows_disks = entry.stored_on or run.violation.symptom.requirement == ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name
    if run.is_readable and guarantee.after.command_at(entry.index) != entry.command:
        yield RunCause(guarantee, "acknowledge-unmatched-entries", f"it reports success, but its log lacks {text}")
    elif run.is_readable and run.history(guarantee.server)[-1].after.command_at(entry.index) != entry.command:
        yield from lost_entry(run, guarantee, entry)
    elif knows_disks and len(entry.stored_on) <= run.servers // 2 and guarantee.server not in entry.stored_on:
        if guarantee.after.role == "leader":
            yield RunCause(guarantee, "count-pending-entries", f"it counts itself, but its disk lacks {text}")
        elif any((event.kind, event.call) == ("saved", guarantee.call) for event in run.events):
            resumed = [
                step for step in run.history(guarantee.server, guarantee.position) if step.event.kind == "resume"
            ]
            reason = f"it has saved and acknowledged {text}, but a later save overwrites the disk with an older log"
            yield RunCause([guarantee, *resumed][-1], "overwrite-a-promise", reason)
        else:
            reason = f"it reports success, but has not saved {text}"
            yield RunCause(guarantee, "acknowledge-before-the-write", reason)


def lost_entry(run: RunEvidence, stored: ServerStep, entry: RunEvent) -> Iterator[RunCause]:
    """Blame the step in which a server loses an entry that it had stored, such as a restart or a wrong truncation.

    Nothing is blamed if the leader of a later term overwrites the entry, because Raft allows that.
    """
    later = run.history(stored.server, stored.position)
    loss = next((step for step in later if step.after.command_at(entry.index) != entry.command), None)
    if loss is None:
        return
    is_overwritten = loss.after.term > stored.after.term and loss.after.log != loss.before.log[: len(loss.after.log)]
    if loss.input == "start":
        reason = f"the restart loses {entry_text(entry)}: it was either not saved or not read back"
        yield RunCause(loss, "Restart.log", reason)
    elif not is_overwritten:
        name = "wrong-log-after-entries" if loss.message else "log-changes-without-entries"
        yield RunCause(loss, name, f"it deletes {entry_text(entry)}, which the leader counts on")
