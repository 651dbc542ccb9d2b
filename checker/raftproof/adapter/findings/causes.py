"""Find the cause of a violation: the unsafe deviations in the shrunk schedule that the violation depends on.

The proof says that each safety violation is preceded by such a deviation. But a library with two bugs may show both in
a schedule in which only one matters. `raftproof.findings.causes` defines which guards a property depends on.
"""

from collections.abc import Iterator, Mapping, Sequence

from raftproof.adapter.cluster import Executed
from raftproof.adapter.protocol import MODES, ClusterSetup, EventKind
from raftproof.findings.causes import (
    LAYER_OF_PROPERTY,
    DeviatingStep,
    ProofLayer,
    layer_of,
)
from raftproof.oracle.steps import Other
from raftspec import properties

OF_ONE_SERVER = frozenset(
    each.name
    for each in (
        properties.TERMS_NEVER_GO_BACK,
        properties.ONE_VOTE_PER_TERM,
        properties.LEADER_APPEND_ONLY,
        properties.COMMIT_INDEX_NEVER_GOES_BACK,
        properties.APPLIED_ENTRIES_STAY,
        properties.ACKNOWLEDGED_ENTRIES_STAY,
        properties.APPLIES_COMMITTED_ENTRIES_IN_ORDER,
    )
)


def deviating_steps(run: Sequence[Executed]) -> list[DeviatingStep]:
    """Here and below, a run begins with the start of its cluster."""
    return [DeviatingStep(number, each) for number, executed in enumerate(run) for each in executed.deviations]


def causes_of(rule: str, run: Sequence[Executed]) -> tuple[DeviatingStep, ...]:
    """Return the first deviation from each guard on which a violation at the end of a run can depend."""
    unsafe = [step for step in deviating_steps(run) if step.deviation.is_unsafe]
    # With membership changes, elections depend on logs and commit indexes, too.
    if not any(executed.event.do in ("change", "change_voters") for executed in run):
        layer = LAYER_OF_PROPERTY.get(rule, ProofLayer.COMMITS)
        unsafe = [step for step in unsafe if layer_of(step.deviation) <= layer]
    if rule in OF_ONE_SERVER:  # a step that breaks the rules and its server's own promise needs no earlier fault
        unsafe = [step for step in unsafe if step.request == len(run) - 1] or unsafe
    first = {step.deviation.guard: step for step in reversed(unsafe)}
    return tuple(sorted(first.values(), key=lambda step: step.request))


# Circumstances tell apart bugs that make the same guard false, such as two ways to miscount votes.

UNUSUAL_EVENTS: Mapping[EventKind, str] = {
    "crash": "a restart",
    "restart": "a restart",
    "change": "a membership change",
    "change_voters": "joint consensus",
    "compact": "a snapshot",
    "transfer": "a transfer",
    "fail": "a failed write",
    "pause": "a paused process",
}


def circumstances_of(setup: ClusterSetup, run: Sequence[Executed]) -> frozenset[str]:
    """Return what is unusual about a run: its size, its modes and options, and its events."""
    circumstances = {mode.title for name, mode in MODES.items() if getattr(setup.options, name)}
    circumstances.update(f"the option {name}" for name, _ in setup.options.library)
    if len(setup.members) % 2 == 0:
        circumstances.add("an even number of servers")
    elif len(setup.servers) == 1:
        circumstances.add("a single server")
    return frozenset(circumstances.union(unusual_events_of(run)))


def unusual_events_of(run: Sequence[Executed]) -> Iterator[str]:
    """Yield the unusual events of a run. A repeated or late message counts only if it changes its receiver."""
    for executed in run:
        if executed.event.do == "read" and executed.before.role != "leader":
            yield "a read at a follower"
        if executed.event.to == "learner":
            members = executed.before.configuration
            yield "a demotion" if members and executed.event.member in members.voters else "a learner"
        if executed.event.do in UNUSUAL_EVENTS:
            yield UNUSUAL_EVENTS[executed.event.do]
        if executed.is_duplicate and type(executed.message) is Other and any(step.sends for step in executed.steps):
            yield "a repeated message"  # such as a forwarded read, which changes only state that no step reports
        if executed.message is not None and any(step.state != executed.before for step in executed.steps):
            if executed.is_duplicate:
                yield "a repeated message"
            if 0 < executed.message.term < executed.before.term:  # a forwarded request may have the term 0
                yield "a message of an older term"
