"""Diagnoses why a state machine gets entries out of order, an old snapshot, or a snapshot with the wrong data."""

from collections.abc import Iterator, Sequence

from raftproof.judging.threads.diagnosis.evidence import RunCause, RunEvidence
from raftproof.judging.threads.events import RunEvent, server_name
from raftproof.judging.threads.server_steps import ServerStep, is_snapshot
from raftproof.oracle import trace_format as trace

DELIVERIES = ("apply", "restore")


def since_start(run: RunEvidence) -> list[ServerStep]:
    """Return the steps that the violating server took between its last start and the violation."""
    history = run.history(run.violating_steps[-1].server)[:-1]
    return history[max(number for number, step in enumerate(history) if step.input == "start") :]


def applied_index(steps: Sequence[ServerStep]) -> int:
    return max((step.event.index for step in steps if step.event.kind in DELIVERIES), default=0)


def snapshot_requests(steps: Sequence[ServerStep], index: int) -> list[ServerStep]:
    """Return the steps that may have received the snapshot that ends at `index`.

    This includes InstallSnapshot requests whose index could not be decoded.
    """
    return [step for step in steps if is_snapshot(step.message) and getattr(step.message, "index", index) == index]


def undelivered_requests(steps: Sequence[ServerStep], index: int) -> list[ServerStep]:
    """Return the InstallSnapshot requests for `index` whose snapshot has not reached the state machine yet.

    If the state machine then gets that snapshot too late, these requests are the suspects.
    """
    requests = snapshot_requests(steps, index)
    undelivered: list[ServerStep] = []
    for step in steps:
        if step in requests:
            undelivered.append(step)
        if undelivered and step.event.kind == "restore" and step.event.index == index:
            undelivered.remove(probably_accepted(undelivered)[0])
    return undelivered


def probably_accepted(requests: Sequence[ServerStep]) -> Sequence[ServerStep]:
    """Guess which InstallSnapshot requests the server accepted: those that changed its log, or all if none did."""
    return [request for request in requests if request.before.offset != request.after.offset] or requests


def explain_order(run: RunEvidence) -> Iterator[RunCause]:
    is_gap = run.violating_steps[-1].event.index > applied_index(since_start(run))
    return explain_gap(run) if is_gap else explain_repetition(run)


def explain_old_snapshot(run: RunEvidence) -> Iterator[RunCause]:
    previous, last = run.violating_steps
    requests = undelivered_requests(since_start(run), last.event.index)
    yield from stale_install(run, requests, last.event.index)
    yield from race(last, previous.event)
    for request in requests[-1:]:
        reason = f"it accepts this snapshot, but sends entry {previous.event.index} to the state machine first"
        yield RunCause(request, "entries-overtake-snapshot", reason)
    if last.event.sender:
        reason = f"it sends its own snapshot to the state machine, which already has entry {previous.event.index}"
        yield RunCause(last, "apply-stale-snapshot", reason)


def explain_repetition(run: RunEvidence) -> Iterator[RunCause]:
    (previous, last), life = run.violating_steps, since_start(run)
    index = last.event.index
    is_covered = previous.event.kind == "restore"
    if is_covered and previous.event.time == life[0].event.time:
        yield from log_behind_snapshot(run)
        reason = f"it restarts from a snapshot up to entry {previous.event.index}, but applies from entry {index}"
        yield RunCause(life[0], "restart-ignores-snapshot", reason)
    yield from stale_install(run, snapshot_requests(life, index - 1), index - 1)
    for step in life[1:]:
        if step.before.commit > step.after.commit == index - 1:
            reason = f"its commit index goes back from {step.before.commit} to {index - 1}, and it applies from there"
            yield RunCause(step, "commit-index-goes-back", reason)
    yield from race(last, previous.event)
    if is_covered:
        reason = f"it does not skip the entries that the installed snapshot covers, up to {previous.event.index}"
        yield RunCause(last, "apply-ignores-snapshot", reason)


def explain_gap(run: RunEvidence) -> Iterator[RunCause]:
    last, life = run.violating_steps[-1], since_start(run)
    start, applied, skipped = life[0], applied_index(life), last.event.index - 1
    earlier = run.history(last.server, last=start.position - 1)
    for request in snapshot_requests(life, skipped)[:1] if start.after.offset < skipped else ():
        reason = f"it accepts this snapshot, but sends entry {skipped + 1} to the state machine first"
        yield RunCause(request, "entries-overtake-snapshot", reason)
    had_snapshot = any(step.event.kind in ("snapshot", "restore") and step.event.index == skipped for step in earlier)
    is_first = not any(step.event.kind == "apply" for step in life)
    # The start of the log is not always readable, but a gap that ends exactly at an earlier snapshot reveals it.
    offset = skipped if had_snapshot and is_first else start.after.offset
    if offset > applied:
        yield from dropped_snapshot(run, last.server)
        saved = f"the saved snapshot ends at entry {applied}" if applied else "no snapshot was saved"
        reason = f"its saved log starts after entry {offset}, but {saved}; they must be saved in one step"
        yield RunCause(start, "log-saved-without-snapshot", reason)
    # The missing entry arrives later, or its goroutine is still paused before the same send.
    for event in run.events[last.position :]:
        if event.server == last.server and event.kind == "crash":
            break
        if event.server == last.server and event.kind in DELIVERIES and applied < event.index <= skipped:
            yield from race(last, event)
    here = [step.event for step in life if step.place == last.place]
    if sum(event.kind == "fault" for event in here) > sum(event.kind == "resume" for event in here):
        yield RunCause(last, "unordered-applies", "this goroutine overtakes another that is paused at the same send")
    if applied_index(earlier) >= skipped and is_first:
        reason = f"it resumes after entry {skipped}, but a restarted state machine contains only the saved snapshot"
        yield RunCause(start, "restart-skips-entries", reason)


def explain_snapshot_data(run: RunEvidence) -> Iterator[RunCause]:
    last = run.violating_steps[-1]
    for request in snapshot_requests(since_start(run), last.event.index)[::-1]:
        call = run.request(request.call)
        if isinstance(request.message, trace.InstallSnapshot) and call.message and call.message.content is not None:
            if call.message.content == last.event.index:
                yield RunCause(
                    last,
                    "apply-other-snapshot-data",
                    "the request contained the right snapshot data, but the state machine gets different data",
                )
            yield from dropped_snapshot(run, call.server)
            data = f"the data up to entry {call.message.content}" if call.message.content else "no data"
            reason = f"{server_name(call.server)} sends index {last.event.index} with {data}, at {call.place}"
            yield RunCause(request, "send-other-snapshot-data", reason)
    yield from dropped_snapshot(run, last.server)
    yield from log_behind_snapshot(run)


def log_behind_snapshot(run: RunEvidence) -> Iterator[RunCause]:
    """Yield the last restart as the cause if the server had saved a snapshot without the matching log."""
    start = since_start(run)[0]
    if start.after.saved > start.after.offset:
        reason = (
            f"its saved snapshot ends at entry {start.after.saved}, but its saved log starts after entry "
            f"{start.after.offset}; they must be saved in one step"
        )
        yield RunCause(start, "snapshot-saved-without-log", reason)


def stale_install(run: RunEvidence, requests: Sequence[ServerStep], index: int) -> Iterator[RunCause]:
    """Blame an InstallSnapshot request that the server accepted although it had already applied later entries.

    `index` is the last index of the snapshot that the `requests` carry.
    """
    life = since_start(run)
    # A server that ignores a duplicate is right, so a request that has changed the state is the better suspect.
    for request in probably_accepted(requests)[-1:]:
        if (applied := applied_index(life[: life.index(request)])) > index:
            reason = f"it accepts a snapshot up to entry {index}, although it has already applied entry {applied}"
            yield RunCause(request, "install-stale-snapshot", reason)


def race(step: ServerStep, other: RunEvent) -> Iterator[RunCause]:
    """Blame a race if two goroutines passed entries or snapshots to the state machine, and one held no lock."""
    event = step.event
    if event.sender and other.sender not in (0, event.sender) and not (event.holds_lock and other.holds_lock):
        what = f"{'entry' if other.kind == 'apply' else 'the snapshot up to entry'} {other.index}"
        reason = f"another goroutine sends {what} at {other.place}, and no lock orders the two sends"
        yield RunCause(step, "unordered-applies", reason)


def dropped_snapshot(run: RunEvidence, server: int) -> Iterator[RunCause]:
    """Yield a disk write as the cause if it removed a snapshot that the server's log still needs.

    Only the last write that changed the saved snapshot is examined.
    """
    for step in [step for step in run.history(server) if step.before.saved != step.after.saved][-1:]:
        if step.after.saved < min(step.before.saved, step.after.offset):
            reason = f"it saves its state without its snapshot up to entry {step.before.saved}, which is then lost"
            yield RunCause(step, "save-drops-snapshot", reason)
