"""Selects the steps of a run that are worth reporting, because even a short run has hundreds of heartbeats."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import groupby

from raftproof.judging.threads.events import server_name
from raftproof.judging.threads.monitor import DEADLOCK, NO_LEADER, RunViolation
from raftproof.judging.threads.server_steps import ServerMoment, is_snapshot
from raftproof.oracle import steps as trace
from raftproof.oracle.inference import is_refusal
from raftspec import properties

OF_THE_NETWORK = frozenset(["partition", "elect", "recover"])
"""Kinds of events that happen at no server."""

ALWAYS_SHOWN = frozenset(["crash", "resume", "snapshot", "restore", "transfer", "failure"])

MAX_ROUTINE_STEPS = 5
MAX_IN_RECOVERY = 6
MAX_REPEATING_CALLS = 2
MAX_WAITERS = 4


def shown_moments(
    moments: Sequence[ServerMoment], violation: RunViolation, causes: Collection[ServerMoment], is_readable: bool
) -> list[ServerMoment]:
    """Return the moments that lead to a violation: faults, won elections, and changes of logs and commit indexes."""
    moments = [each for each in moments if each.position <= violation.position]
    witnesses = [each for each in moments if each.position in violation.witnesses and not each.input]
    if violation.symptom.kind == "stall":
        shown = list(of_stall(moments, violation, causes, is_readable))
        return summarized(with_timeouts(shown, moments), causes, moments)
    chosen = {*notable(moments, is_readable), *causes, *(last_commit(moments, each) for each in witnesses)}
    chosen |= {shown_as(moments, each) for each in witnesses}
    # A reply means little without its request. Without the state, the last reply is the best hint at a commit.
    replies = [*causes, *(last_reply(moments, witness) for witness in witnesses if not is_readable)]
    calls = {reply.call for reply in replies if reply and reply.event.kind == "return"}
    chosen |= set() if is_readable else set(proposals_of(moments, witnesses))
    shown = [each for each in moments if each in chosen or each.call in calls]
    # A lost write is about all disks. Without the state, the chains of messages that matter are unknown.
    if is_readable and violation.symptom.rule != properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name:
        shown = causal_past(shown, [*witnesses, *causes])
    return summarized(with_timeouts(shown, moments), {*witnesses, *causes}, moments)


def proposals_of(moments: Sequence[ServerMoment], witnesses: Sequence[ServerMoment]) -> Iterator[ServerMoment]:
    """Yield the proposals of the commands that the witnesses apply, unless a server is known to have accepted them."""
    accepted = {each.event.command for each in moments if each.event.kind == "promise"}
    commands = {each.event.command for each in witnesses if each.event.kind == "apply"} - accepted
    return (each for each in moments if each.event.kind == "propose" and each.event.command in commands)


def notable(moments: Sequence[ServerMoment], is_readable: bool) -> Iterator[ServerMoment]:
    late_calls = delayed_calls(moments)
    votes = counted_votes(moments)
    known: set[object] = set()
    for moment in moments:
        event, before, after = moment.event, moment.before, moment.after
        if not moment.input:
            is_fault = event.fault is not None and event.fault.kind in ("lose", "pause")
            is_write = event.kind == "promise" and not is_readable
            is_notable = is_fault or is_write or event.kind in ALWAYS_SHOWN or event.kind in OF_THE_NETWORK
        elif moment.input == "start":
            is_notable = event.time > 0
        else:
            is_notable = (
                brings_news(moment, known, is_readable)
                or moment.call in late_calls
                or (moment.call in votes and event.kind != "return")
                or (before.role == "leader") != (after.role == "leader")
                or before.log != after.log
                or (after.role == "leader" and before.commit != after.commit)
            )
        if is_notable:
            yield moment


def delayed_calls(moments: Sequence[ServerMoment]) -> set[int]:
    return {each.event.call for each in moments if each.event.fault and each.event.fault.kind == "delay"}


def counted_votes(moments: Sequence[ServerMoment]) -> set[int]:
    """Return the calls with the votes that a leader has got before it began to lead."""
    won = {(each.server, each.after.term) for each in moments if each.after.role == "leader"}
    granted = [each for each in moments if isinstance(each.message, trace.RequestVoteResponse) and each.message.granted]
    return {each.call for each in granted if each.before.role != "leader" and (each.server, each.after.term) in won}


def summarized(
    shown: Sequence[ServerMoment], kept: Collection[ServerMoment], moments: Sequence[ServerMoment]
) -> list[ServerMoment]:
    """In a long stretch of ordinary replication, join the steps of the same kind at each server."""
    late_calls = delayed_calls(moments)

    def is_routine(moment: ServerMoment) -> bool:
        before, after = moment.before, moment.after
        only_grows = (before.term, before.role, before.log) == (after.term, after.role, after.log[: len(before.log)])
        is_write = moment.event.kind == "promise" or (moment.input is not None and moment.after != moment.before)
        return only_grows and is_write and not moment.repeats and moment not in kept and moment.call not in late_calls

    result: list[ServerMoment] = []
    for is_stretch, group in groupby(shown, is_routine):
        stretch = list(group)
        result += joined(stretch) if is_stretch and len(stretch) > MAX_ROUTINE_STEPS else stretch
    return result


def joined(stretch: Sequence[ServerMoment]) -> list[ServerMoment]:
    """Return one step of each kind with the changes of all: first the appends and stores, then the commits."""
    kinds: dict[tuple[int, bool], list[ServerMoment]] = {}
    for moment in stretch:
        is_commit = moment.input is not None and moment.before.log == moment.after.log
        kinds.setdefault((moment.server, is_commit), []).append(moment)
    steps = [
        replace(own[-1], position=own[-1 if is_commit else 0].position, before=own[0].before, count=len(own))
        for (_, is_commit), own in kinds.items()
    ]
    return sorted(steps, key=lambda step: step.position)


def brings_news(moment: ServerMoment, known: set[object], is_readable: bool) -> bool:
    """Return whether a message is the first of its kind that matters, although no log shows its effect."""
    message, count = moment.message, len(known)
    is_accepted = any(isinstance(each, trace.AppendEntriesResponse) and each.success for each in moment.sends)
    if isinstance(message, trace.InstallSnapshot):
        known.add((moment.server, message.index, message.term))
    elif isinstance(message, trace.Other) and is_snapshot(message):
        known.add((moment.server, message.what, message.term))
    elif moment.after.role != "leader" and any(isinstance(each, trace.AppendEntries) for each in moment.sends):
        known.add((moment.server, "sends as a follower", moment.after.term))
    elif isinstance(message, trace.AppendEntries) and message.entries and is_accepted and not is_readable:
        known.add((moment.server, message.entries[-1]))
    return len(known) > count


def earlier_steps(moments: Sequence[ServerMoment], moment: ServerMoment) -> Iterator[ServerMoment]:
    """Yield the steps of the same server before a moment, the latest first."""
    own = (each for each in reversed(moments) if each.server == moment.server and each.input)
    return (each for each in own if each.position <= moment.position)


def last_commit(moments: Sequence[ServerMoment], witness: ServerMoment) -> ServerMoment | None:
    """Return the step in which a server has learned that the entry is committed which it applies."""
    steps = earlier_steps(moments, witness) if witness.event.kind == "apply" else ()
    return next((each for each in steps if each.before.commit < witness.event.index <= each.after.commit), None)


def last_reply(moments: Sequence[ServerMoment], witness: ServerMoment) -> ServerMoment | None:
    steps = earlier_steps(moments, witness) if witness.event.kind == "apply" and witness.after.role == "leader" else ()
    return next((step for step in steps if step.event.kind == "return"), None)


def shown_as(moments: Sequence[ServerMoment], witness: ServerMoment) -> ServerMoment:
    """Return the step that says the same as an event, and more; else the event itself."""
    event = witness.event
    for step in earlier_steps(moments, witness):
        is_elected = step.before.role != "leader" and (step.after.role, step.after.term) == ("leader", event.term)
        vote = trace.RequestVoteResponse(
            True, sender=server_name(event.server), to=server_name(event.peer), term=event.term
        )
        if (event.kind == "leadership" and is_elected) or (event.kind == "vote" and vote in step.sends):
            return step
    return witness


def causal_past(moments: Sequence[ServerMoment], targets: Sequence[ServerMoment]) -> list[ServerMoment]:
    """Leave out the steps that no chain of messages connects with a target. Faults stay: they prevent such chains."""
    needed_until: dict[str, int] = {}
    for target in targets:
        name = server_name(target.server)
        needed_until[name] = max(target.position, needed_until.get(name, 0))
    kept = []
    for moment in reversed(moments):
        is_fault = moment.event.kind in OF_THE_NETWORK or moment.event.kind in ("fault", "crash")
        if is_fault or moment.position <= needed_until.get(server_name(moment.server), 0):
            kept.append(moment)
            if moment.message:
                needed_until[moment.message.sender] = max(moment.sent_at, needed_until.get(moment.message.sender, 0))
    return kept[::-1]


def with_timeouts(shown: Sequence[ServerMoment], moments: Sequence[ServerMoment]) -> list[ServerMoment]:
    """Add the start of each election that is shown."""
    asked = {(each.message.sender, each.message.term) for each in shown if isinstance(each.message, trace.RequestVote)}
    asked |= {(server_name(each.server), each.after.term) for each in shown if each.after.role == "leader"}
    timeouts = [
        each for each in moments if each.input == "timeout" and (server_name(each.server), each.after.term) in asked
    ]
    chosen = {*shown, *timeouts}
    return without_idle_partitions([each for each in moments if each in chosen])


def without_idle_partitions(shown: Sequence[ServerMoment]) -> list[ServerMoment]:
    """Of changes of the network in a row, keep the last one, unless it changes nothing."""
    kept = []
    network: tuple[str, tuple[int, ...]] = ("partition", ())
    for is_of_network, group in groupby(shown, lambda each: each.event.kind in OF_THE_NETWORK):
        stretch = list(group)
        event = stretch[-1].event
        if not is_of_network:
            kept += stretch
        elif event.kind != "partition" or network != (event.kind, event.servers):
            kept.append(stretch[-1])
            network = ("partition" if event.kind == "recover" else event.kind, event.servers)
    return kept


def of_stall(
    moments: Sequence[ServerMoment], violation: RunViolation, causes: Collection[ServerMoment], is_readable: bool
) -> Iterator[ServerMoment]:
    """Yield the way into a stall, the beginning of the recovery, the calls that repeat, and blocked goroutines."""
    start = violation.witnesses[0]
    changes = list(notable(moments, is_readable))
    yield from causes
    yield from (each for each in changes if each.position <= start)
    # The client retries for the whole recovery, so only the first change of each kind at each server is news.
    later = {(each.server, each.input, type(each.message)): each for each in changes[::-1] if each.position > start}
    yield from sorted(later.values(), key=lambda each: each.position)[:MAX_IN_RECOVERY]
    calls = repeating(moments, violation)
    yield from calls
    waiters = [each for each in moments if each.event.kind == "waiter" and each.server in violation.servers]
    if violation.symptom.detail != DEADLOCK:
        waiters = [each for each in waiters if each.event.text != "call"]
    blocked = [each for each in waiters if each.event.ok or "Lock" in each.event.text or "send" in each.event.text]
    # Any server has idle goroutines, and many leak some. They are suspects only if the calls explain nothing.
    is_explained = any(map(is_setback, calls)) and violation.symptom.detail != NO_LEADER
    suspects = [] if is_explained else blocked or waiters
    yield from sorted(suspects, key=lambda each: not each.event.ok)[:MAX_WAITERS]


def is_setback(moment: ServerMoment) -> bool:
    return any(map(is_refusal, moment.sends)) or isinstance(moment.message, trace.InstallSnapshot)


def repeating(moments: Sequence[ServerMoment], violation: RunViolation) -> list[ServerMoment]:
    """Return some calls of the servers that do not recover, from the second half of the recovery; refusals first."""
    if violation.symptom.detail == DEADLOCK:
        return []
    began = next(each.event.time for each in moments if each.position == violation.witnesses[0])
    late = [each for each in moments if each.call and 2 * each.event.time > began + moments[-1].event.time]
    returned = {each.call for each in late if each.event.kind == "return"}
    stuck = set(map(server_name, violation.servers))
    requests = [each for each in late if each.event.kind != "return" and each.call in returned]
    last_of_kind = {
        (is_setback(each), type(each.message)): each.call
        for each in requests
        if each.message and {each.message.sender, each.message.to} & stuck
    }
    calls = sorted([call for (is_bad, _), call in last_of_kind.items() if is_bad] or last_of_kind.values())
    chosen = [each for each in late if each.call in calls[-MAX_REPEATING_CALLS:]]
    for moment in chosen:
        moment.repeats = True
    return chosen
