"""Recognize a known bug in a long run that has not been shrunk, by the ingredients of the run."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from raftproof.adapter.cluster import Executed
from raftproof.adapter.protocol import MODES, ClusterSetup, EventKind
from raftproof.adapter.replay import FinishedRun
from raftproof.findings.causes import LAYER_OF_PROPERTY, ProofLayer, layer_of, may_affect
from raftproof.findings.symptoms import Symptom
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

OPTION_WEIGHT = 3

OUTDATED = "messages of an older term"
"""If these repeat in a standstill, its cause is that a server does not learn of a newer term."""


class FaultPattern(NamedTuple):
    """The ingredients of a violation, which tell a new bug from another run into a known one.

    A shrunk schedule has only ingredients that it needs. So a run that lacks one of them probably shows another bug.
    The `guards` are those that the violation may depend on; the other fields are as in `Reproduction`.
    """

    symptom: Symptom
    guards: frozenset[str]
    needs: frozenset[str]
    repeating: frozenset[str]

    def is_explained_by(self, known: Iterable["FaultPattern"]) -> bool:
        """Return whether this violation has the symptom and all ingredients of a known, shrunk one."""
        return any(
            other.symptom == self.symptom
            and other.needs <= self.needs
            and other.repeating <= self.repeating
            and (OUTDATED in other.repeating) == (OUTDATED in self.repeating)
            and (other.guards <= self.guards or self.symptom.kind == "standstill")
            for other in known
        )

    def likeness_to(self, known: Iterable["FaultPattern"]) -> float:
        """Return the largest share of a known violation's ingredients that this one has, if its symptom is the same."""

        def weight(needs: Iterable[str]) -> int:  # few runs have a given option, so it says more about the bug
            return sum(OPTION_WEIGHT if name.startswith("the option") else 1 for name in needs)

        alike = (other for other in known if other.symptom == self.symptom and other.needs)
        return max((weight(other.needs & self.needs) / weight(other.needs) for other in alike), default=0)


def pattern_of(run: FinishedRun, symptom: Symptom) -> FaultPattern:
    """Return the pattern of the violation that ends a run."""
    cluster, standstill = run
    guards = suspect_guards(symptom.rule, [cluster.start, *cluster.executed])
    needs = circumstances_of(cluster.setup, cluster.executed[: standstill.start if standstill else None])
    return FaultPattern(symptom, guards, needs, repeating_types(run))


def suspect_guards(rule: str, run: Sequence[Executed]) -> frozenset[str]:
    """Return the unsafe guards that are false in a run, and on which the violation at its end may depend."""
    unsafe = [deviation for executed in run for deviation in executed.deviations if deviation.is_unsafe]
    unsafe = [deviation for deviation in unsafe if may_affect(deviation, rule)]
    # With membership changes, elections depend on logs and commit indexes, too.
    if not any(executed.event.do in ("change", "change_voters") for executed in run):
        layer = LAYER_OF_PROPERTY.get(rule, ProofLayer.COMMITS)
        unsafe = [deviation for deviation in unsafe if layer_of(deviation) <= layer]
    if rule in OF_ONE_SERVER:  # a step that breaks the rules and its server's own promise needs no earlier fault
        unsafe = [deviation for deviation in unsafe if deviation in run[-1].deviations] or unsafe
    return frozenset(deviation.guard for deviation in unsafe)


def repeating_types(run: FinishedRun) -> frozenset[str]:
    loop = [run.cluster.executed[position] for position in (run.standstill.loop if run.standstill else ())]
    delivered = [(executed.message, executed.before.term) for executed in loop if executed.message]
    outdated = [OUTDATED] if any(0 < message.term < term for message, term in delivered) else []
    return frozenset(filter(None, (executed.event.message_type for executed in loop))).union(outdated)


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
    "unreachable": "a failed call",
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
    """Yield the unusual events of a run. A repeated, late or failed message counts only if it changes its server."""
    for executed in run:
        if any(step.failed_call and step.state != executed.before for step in executed.steps):
            yield UNUSUAL_EVENTS["unreachable"]
        if executed.event.do == "read" and executed.before.role != "leader":
            yield "a read at a follower"
        if executed.event.to == "learner" and not any(step.refused for step in executed.steps):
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
