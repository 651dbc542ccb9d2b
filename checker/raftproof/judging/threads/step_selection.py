"""Selects the steps of a run that are worth reporting, because even a short run has hundreds of heartbeats."""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import groupby, islice

from raftproof.judging.threads.events import server_name
from raftproof.judging.threads.monitor import DEADLOCK, NO_LEADER, RunViolation
from raftproof.judging.threads.server_steps import ServerStep, is_snapshot
from raftproof.oracle import trace_format as trace
from raftproof.oracle.action_inference import is_refusal
from raftspec import properties

OF_THE_NETWORK = frozenset(["partition", "elect", "recover"])
"""The kinds of events that change the network as a whole, rather than one server."""

ALWAYS_SHOWN = frozenset(["crash", "resume", "snapshot", "restore", "transfer", "failure"])

MAX_ROUTINE_STEPS = 5
MAX_IN_LIVENESS_TEST = 6
MAX_REPEATING_CALLS = 2
MAX_WAITERS = 4


def select_steps(
    steps: Sequence[ServerStep], violation: RunViolation, causes: Collection[ServerStep], is_readable: bool
) -> list[ServerStep]:
    """Select the steps that a reader needs in order to understand a violation.

    These are mainly faults, successful elections, and changes to logs and commit indexes.
    """
    steps = [step for step in steps if step.position <= violation.position]
    violating_steps = [step for step in steps if step.position in violation.positions and not step.input]
    if violation.symptom.kind == "stall":
        marked = with_dependencies(causes, steps)
        shown = list(steps_of_stall(steps, violation, marked, is_readable))
        marked |= with_dependencies([step for step in shown if step.repeats and is_setback(step)], steps)
        return summarized(with_timeouts([*shown, *marked], steps), marked, steps)
    chosen = {*notable(steps, is_readable), *causes, *(last_commit(steps, violating) for violating in violating_steps)}
    chosen |= {shown_as(steps, violating) for violating in violating_steps}
    # A reply means little without its request. Without the state, the last reply is the best hint at a commit.
    replies = [*causes, *(last_reply(steps, violating) for violating in violating_steps if not is_readable)]
    calls = {reply.call for reply in replies if reply and reply.event.kind == "return"}
    chosen |= set() if is_readable else set(proposals_of(steps, violating_steps))
    shown = [step for step in steps if step in chosen or step.call in calls]
    # A lost write is about all disks. Without the state, the chains of messages that matter are unknown.
    if is_readable and violation.symptom.requirement != properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name:
        shown = causal_past(shown, [*violating_steps, *causes])
    marked = with_dependencies([*causes, *(shown_as(steps, violating) for violating in violating_steps)], steps)
    return summarized(with_timeouts([*shown, *marked], steps), {*violating_steps, *marked}, steps)


def with_dependencies(marked: Collection[ServerStep], steps: Sequence[ServerStep]) -> set[ServerStep]:
    """Return the `marked` steps, plus the steps that last changed their servers' term, vote, role, log or commit index.

    A reader needs these to see what is wrong. For example, a second vote makes sense only next to the first.
    """
    needed = set(marked)
    for step in marked:
        earlier = [other for other in earlier_steps(steps, step) if other is not step and other.event.time > 0]
        for name in ("term", "vote", "role", "log", "commit"):
            changes = (other for other in earlier if getattr(other.before, name) != getattr(other.after, name))
            needed.update(islice(changes, 1))
    return needed


def proposals_of(steps: Sequence[ServerStep], violating_steps: Sequence[ServerStep]) -> Iterator[ServerStep]:
    """Yield the steps that proposed the wrongly applied commands, so that a report shows where they came from.

    If a server reported that it accepted a command, the report already shows that, so the proposal is omitted.
    """
    accepted = {step.event.command for step in steps if step.event.kind == "accept"}
    commands = {step.event.command for step in violating_steps if step.event.kind == "apply"} - accepted
    return (step for step in steps if step.event.kind == "propose" and step.event.command in commands)


def notable(steps: Sequence[ServerStep], is_readable: bool) -> Iterator[ServerStep]:
    late_calls = delayed_calls(steps)
    votes = counted_votes(steps)
    known: set[object] = set()
    for step in steps:
        event, before, after = step.event, step.before, step.after
        if not step.input:
            is_fault = event.fault is not None and event.fault.kind in ("lose", "pause", "fail", "hang")
            is_write = event.kind == "accept" and not is_readable
            is_notable = is_fault or is_write or event.kind in ALWAYS_SHOWN or event.kind in OF_THE_NETWORK
        elif step.input == "start":
            is_notable = event.time > 0
        else:
            is_notable = (
                is_new_notable_message(step, known, is_readable)
                or step.call in late_calls
                or (step.call in votes and event.kind != "return")
                or (before.role == "leader") != (after.role == "leader")
                or before.log != after.log
                or (after.role == "leader" and before.commit != after.commit)
            )
        if is_notable:
            yield step


def delayed_calls(steps: Sequence[ServerStep]) -> set[int]:
    return {step.event.call for step in steps if step.event.fault and step.event.fault.kind == "delay"}


def counted_votes(steps: Sequence[ServerStep]) -> set[int]:
    """Return the ids of the RequestVote RPCs whose votes helped to elect a leader."""
    won = {(step.server, step.after.term) for step in steps if step.after.role == "leader"}
    granted = [step for step in steps if isinstance(step.message, trace.RequestVoteResponse) and step.message.granted]
    return {step.call for step in granted if step.before.role != "leader" and (step.server, step.after.term) in won}


def summarized(
    shown: Sequence[ServerStep], kept: Collection[ServerStep], steps: Sequence[ServerStep]
) -> list[ServerStep]:
    """Shorten a report by merging similar steps in each long stretch of ordinary replication.

    The steps in `kept` are never merged.
    """
    late_calls = delayed_calls(steps)

    def is_routine(step: ServerStep) -> bool:
        before, after = step.before, step.after
        only_grows = (before.term, before.role, before.log) == (after.term, after.role, after.log[: len(before.log)])
        is_write = step.event.kind == "accept" or (step.input is not None and step.after != step.before)
        return only_grows and is_write and not step.repeats and step not in kept and step.call not in late_calls

    result: list[ServerStep] = []
    for is_stretch, group in groupby(shown, is_routine):
        stretch = list(group)
        result += joined(stretch) if is_stretch and len(stretch) > MAX_ROUTINE_STEPS else stretch
    return result


def joined(stretch: Sequence[ServerStep]) -> list[ServerStep]:
    """Merge a stretch of replication into at most two steps per server: one for appends and one for commits."""
    kinds: dict[tuple[int, bool], list[ServerStep]] = {}
    for step in stretch:
        is_commit = step.input is not None and step.before.log == step.after.log
        kinds.setdefault((step.server, is_commit), []).append(step)
    steps = [
        replace(own[-1], position=own[-1 if is_commit else 0].position, before=own[0].before, count=len(own))
        for (_, is_commit), own in kinds.items()
    ]
    return sorted(steps, key=lambda step: step.position)


def is_new_notable_message(step: ServerStep, known: set[object], is_readable: bool) -> bool:
    """Return whether a step's message is worth reporting even if it changed no log.

    An example is the arrival of a snapshot. Each such message is added to `known`, and counts only the first time.
    """
    message, count = step.message, len(known)
    is_accepted = any(isinstance(sent, trace.AppendEntriesResponse) and sent.success for sent in step.sends)
    if isinstance(message, trace.InstallSnapshot):
        known.add((step.server, message.index, message.term))
    elif isinstance(message, trace.Other) and is_snapshot(message):
        known.add((step.server, message.what, message.term))
    elif step.after.role != "leader" and any(isinstance(sent, trace.AppendEntries) for sent in step.sends):
        known.add((step.server, "sends as a follower", step.after.term))
    elif isinstance(message, trace.AppendEntries) and message.entries and is_accepted and not is_readable:
        known.add((step.server, message.entries[-1]))
    return len(known) > count


def earlier_steps(steps: Sequence[ServerStep], step: ServerStep) -> Iterator[ServerStep]:
    """Yield the steps in which the same server handled an input, going backwards in time from `step`."""
    own = (other for other in reversed(steps) if other.server == step.server and other.input)
    return (other for other in own if other.position <= step.position)


def last_commit(steps: Sequence[ServerStep], violating: ServerStep) -> ServerStep | None:
    """If `violating` applies an entry, return the step in which its server learned that the entry was committed."""
    earlier = earlier_steps(steps, violating) if violating.event.kind == "apply" else ()
    return next((step for step in earlier if step.before.commit < violating.event.index <= step.after.commit), None)


def last_reply(steps: Sequence[ServerStep], violating: ServerStep) -> ServerStep | None:
    earlier = (
        earlier_steps(steps, violating) if violating.event.kind == "apply" and violating.after.role == "leader" else ()
    )
    return next((step for step in earlier if step.event.kind == "return"), None)


def shown_as(steps: Sequence[ServerStep], violating: ServerStep) -> ServerStep:
    """Return the step that the report should show for an event that is part of a violation.

    If the event is a server saying that it leads, show how it won the election. If it is a vote, show how the server
    handled the RequestVote. Any other event is shown as it is.
    """
    event = violating.event
    for step in earlier_steps(steps, violating):
        is_elected = step.before.role != "leader" and (step.after.role, step.after.term) == ("leader", event.term)
        vote = trace.RequestVoteResponse(
            True, sender=server_name(event.server), to=server_name(event.peer), term=event.term
        )
        if (event.kind == "leadership" and is_elected) or (event.kind == "vote" and vote in step.sends):
            return step
    return violating


def causal_past(steps: Sequence[ServerStep], targets: Sequence[ServerStep]) -> list[ServerStep]:
    """Return only the steps that could have influenced one of `targets` through a chain of messages.

    Faults are always kept, because they explain why other messages did not arrive.
    """
    needed_until: dict[str, int] = {}
    for target in targets:
        name = server_name(target.server)
        needed_until[name] = max(target.position, needed_until.get(name, 0))
    kept = []
    for step in reversed(steps):
        is_fault = step.event.kind in OF_THE_NETWORK or step.event.kind in ("fault", "crash")
        if is_fault or step.position <= needed_until.get(server_name(step.server), 0):
            kept.append(step)
            if step.message:
                needed_until[step.message.sender] = max(step.sent_at, needed_until.get(step.message.sender, 0))
    return kept[::-1]


def with_timeouts(shown: Sequence[ServerStep], steps: Sequence[ServerStep]) -> list[ServerStep]:
    """Return the steps `shown` in a report, plus the election timeout that started each election among them."""
    asked = {(step.message.sender, step.message.term) for step in shown if isinstance(step.message, trace.RequestVote)}
    asked |= {(server_name(step.server), step.after.term) for step in shown if step.after.role == "leader"}
    timeouts = [
        step for step in steps if step.input == "timeout" and (server_name(step.server), step.after.term) in asked
    ]
    chosen = {*shown, *timeouts}
    return without_idle_partitions([step for step in steps if step in chosen])


def without_idle_partitions(shown: Sequence[ServerStep]) -> list[ServerStep]:
    """Omit from a report each partition or heal that changes nothing, or is directly followed by another one."""
    kept = []
    network: tuple[str, tuple[int, ...]] = ("partition", ())
    for is_of_network, group in groupby(shown, lambda step: step.event.kind in OF_THE_NETWORK):
        stretch = list(group)
        event = stretch[-1].event
        if not is_of_network:
            kept += stretch
        elif event.kind != "partition" or network != (event.kind, event.cut_off):
            kept.append(stretch[-1])
            network = ("partition" if event.kind == "recover" else event.kind, event.cut_off)
    return kept


def steps_of_stall(
    steps: Sequence[ServerStep], violation: RunViolation, causes: Collection[ServerStep], is_readable: bool
) -> Iterator[ServerStep]:
    """Yield the steps to report for a stall.

    They show how the cluster got into the stall, what it did first after faults stopped, which RPCs keep repeating, and
    which goroutines are blocked.
    """
    start = violation.positions[0]
    changes = list(notable(steps, is_readable))
    yield from causes
    yield from (step for step in changes if step.position <= start)
    # The client retries for the whole liveness test, so only the first change of each kind at each server is news.
    later = {(step.server, step.input, type(step.message)): step for step in changes[::-1] if step.position > start}
    yield from sorted(later.values(), key=lambda step: step.position)[:MAX_IN_LIVENESS_TEST]
    calls = repeating(steps, violation)
    yield from calls
    waiters = [step for step in steps if step.event.kind == "waiter" and step.server in violation.servers]
    if violation.symptom.detail != DEADLOCK:
        waiters = [step for step in waiters if step.event.waits_for != "call"]
    blocked = [step for step in waiters if step.event.holds_lock or re.search("Lock|send", step.event.waits_for)]
    # Any server has idle goroutines, and many leak some. They are suspects only if the calls explain nothing.
    is_explained = any(map(is_setback, calls)) and violation.symptom.detail != NO_LEADER
    suspects = [] if is_explained else blocked or waiters
    yield from sorted(suspects, key=lambda step: not step.event.holds_lock)[:MAX_WAITERS]


def is_setback(step: ServerStep) -> bool:
    return any(map(is_refusal, step.sends)) or isinstance(step.message, trace.InstallSnapshot)


def loop_start(steps: Sequence[ServerStep], stall: RunViolation) -> int:
    """Return the time halfway through a failed liveness test. Whatever happens later is assumed to repeat forever."""
    began = next(step.event.time for step in steps if step.position == stall.positions[0])
    return (began + steps[-1].event.time) // 2


def repeating(steps: Sequence[ServerStep], violation: RunViolation) -> list[ServerStep]:
    """Mark and return a few examples of the RPCs that keep repeating during a stall.

    The examples involve the stalled servers, and come from the second half of the liveness test. Refused requests and
    snapshots are preferred, because they are the most likely to explain the stall.
    """
    if violation.symptom.detail == DEADLOCK:
        return []
    start = loop_start(steps, violation)
    late = [step for step in steps if step.call and step.event.time > start]
    returned = {step.call for step in late if step.event.kind == "return"}
    stuck = set(map(server_name, violation.servers))
    requests = [step for step in late if step.event.kind != "return" and step.call in returned]
    last_of_kind = {
        (is_setback(step), type(step.message)): step.call
        for step in requests
        if step.message and {step.message.sender, step.message.to} & stuck
    }
    calls = sorted([call for (is_bad, _), call in last_of_kind.items() if is_bad] or last_of_kind.values())
    chosen = [step for step in late if step.call in calls[-MAX_REPEATING_CALLS:]]
    for step in chosen:
        step.repeats = True
    return chosen
