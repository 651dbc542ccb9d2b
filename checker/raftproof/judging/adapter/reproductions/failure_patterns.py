"""Decide whether two failed runs show the same bug.

The runs are compared by what went wrong, why it went wrong, and which unusual events they contain. This is much cheaper
than shrinking both runs.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from raftproof.judging.adapter.duties.elections import campaign_at_timeout
from raftproof.judging.adapter.duties.timers import time_out
from raftproof.judging.adapter.protocol import MODES
from raftproof.judging.adapter.record import Executed
from raftproof.judging.adapter.replay import FinishedRun
from raftproof.judging.adapter.reproductions.ingredients import (
    EVEN_VOTERS,
    MEMBERSHIP_CHANGE,
    SINGLE_VOTER,
    ingredients_of,
    sizes_in,
)
from raftproof.judging.adapter.reproductions.numbered_steps import NumberedStep, number_steps
from raftproof.judging.adapter.reproductions.root_causes import causes_of, with_origins
from raftproof.judging.adapter.reproductions.sites import site_of
from raftproof.judging.adapter.responses import request_name
from raftproof.judging.findings.proof_layers import DeviatingStep, Mistake, may_affect
from raftproof.judging.findings.symptoms import DeviationKind, MessageTerm, Symptom
from raftproof.judging.judgement import Deviation
from raftproof.oracle.guards import GUARDS

TIME_INPUTS = {"tick", "timeout", "heartbeat", "check_quorum"}

ANY_CAUSE = frozenset(["any"])
"""A wildcard: a baseline entry with `cause = ["any"]` matches every cause."""

Signature = tuple[Symptom, frozenset[str], frozenset[Mistake] | None]


class FailurePattern(NamedTuple):
    """The features by which the same bug is recognized in different runs.

    Attributes:
        symptom: What goes wrong, such as the violated property.
        cause: For a safety violation, the specification's preconditions that were broken on the way to it. For a stall,
            what blocks the cluster, and any required action that a server omitted. Otherwise, the situation in which
            the failure occurs, such as "a follower at a timer".
        needs: The unusual events and settings of the run, such as "a restart".
        mistakes: For a safety violation, the kinds of step in which the preconditions were broken. A baseline does not
            store them, so its patterns have None, which matches all kinds.
        sizes: Those `needs` that describe the number of voters, and that hold in the deviating steps themselves.
            Another run must have them in such a step too, and not merely before or after a membership change.
        is_inherited: Whether the deviating steps only act on a state that an earlier deviation has made wrong. Such a
            pattern does not cover a run without that earlier deviation, which shows another bug.
    """

    symptom: Symptom
    cause: frozenset[str]
    needs: frozenset[str]
    mistakes: frozenset[Mistake] | None = None
    sizes: frozenset[str] = frozenset()
    is_inherited: bool = False

    @property
    def signature(self) -> Signature:
        return self.symptom, self.cause, self.mistakes

    @property
    def guards(self) -> frozenset[str]:
        """For a safety violation, all guards that are to blame: also those whose breach has led to the others."""
        return self.cause.union(mistake.guard for mistake in self.mistakes or ())

    def find_match(self, known: Iterable[FailurePattern]) -> FailurePattern | None:
        """Return the first `known` pattern that describes the same bug as this one, or None.

        A known pattern matches if it has the same symptom and cause, and if all of its unusual events and settings,
        such as a restart, occur in this run too.
        """
        return next(filter(self._is_covered_by, known), None)

    def _is_covered_by(self, known: FailurePattern) -> bool:
        has_cause = known.cause in (self.cause, ANY_CAUSE) and known.mistakes in (self.mistakes, None)
        has_origin = self.is_inherited or not known.is_inherited or known.cause == ANY_CAUSE
        has_needs = known.needs <= self.needs and known.sizes <= self.sizes
        return known.symptom == self.symptom and has_cause and has_origin and has_needs


def pattern_of(run: FinishedRun, symptom: Symptom, length: int) -> FailurePattern:
    """Return the features by which a failure is recognized in other runs. It occurs after `length` events of `run`."""
    executed = run.record.executed[:length]
    down = run.stall.down if run.stall and not symptom.deviation else None
    needs = ingredients_of(run.record.setup, executed, down) - {MODES["ticks"].title}  # only how time has passed
    if symptom.kind == "panic":  # one assertion may catch many bugs, but no argument tells which deviation led there
        unsafe = (deviation for event in executed for deviation in event.deviations if deviation.is_unsafe)
        needs |= {need_of(deviation.guard) for deviation in unsafe if may_affect(deviation, symptom.requirement)}
    if symptom.kind == "safety":
        steps = number_steps(run.record, len(run.record.executed))
        if causes := causes_of(symptom.requirement, steps, run.record.support.can):
            mistakes = mistakes_of(with_origins(causes, steps), steps)
            sizes = sizes_in(run.record, (step for step in steps if step.number in dict(causes)))
            guards = frozenset(cause.deviation.guard for cause in causes)
            is_inherited = all(cause.deviation.origin for cause in causes)
            return FailurePattern(symptom, guards, needs, mistakes, needs & sizes, is_inherited)
    sizes = needs & {EVEN_VOTERS, SINGLE_VOTER} if symptom.requirement in GUARDS else frozenset()
    if sizes and MEMBERSHIP_CHANGE in needs:
        sizes &= sizes_in(run.record, (step for step in number_steps(run.record, length) if step.request == length))
    last = executed[-1] if executed else run.record.start
    is_inherited = any(deviation.origin for deviation in last.deviations if deviation.guard == symptom.requirement)
    cause = frozenset(cause_of(run, symptom))
    return FailurePattern(symptom.broad, cause, needs, sizes=sizes, is_inherited=is_inherited)


def need_of(guard: str) -> str:
    """Return the name under which the `needs` of a panic list an earlier deviation."""
    return f"the deviation {guard}"


def mistakes_of(causes: Iterable[DeviatingStep], steps: Sequence[NumberedStep]) -> frozenset[Mistake]:
    """Return the guards that `causes` break, each unsafe one with the kind of its step, without the inherited ones.

    One habit of a library can cause another deviation or a neglect in nearly every kind of step, so these get none.
    """
    executed = {step.number: step.executed for step in steps}

    def mistake_of(step: int, deviation: Deviation) -> Mistake:
        if not deviation.is_unsafe:
            return Mistake(deviation.guard)
        kind = deviation_kind(deviation.guard, executed[step])
        site = site_of(kind._replace(input=input_of(kind)))
        term: MessageTerm = "older" if kind.message_term == "older" else "none"
        return Mistake(kind.guard, site, place_of(kind._replace(message_term=term)))

    return frozenset(mistake_of(step, deviation) for step, deviation in causes if deviation.origin is None)


def cause_of(run: FinishedRun, symptom: Symptom) -> list[str]:
    """Return the situation of a failure, which stands for its cause if it cannot be traced to broken guards."""
    cluster, stall = run
    if symptom.deviation:
        return [place_of(symptom.deviation)]
    if stall:
        cause = [stall.obstacle] if stall.obstacle else []
        if stall.cause and stall.cause.is_promised:
            duty = stall.cause.duty
            # Baselines store one name for a server that does not campaign, whether or not the run has ticks.
            cause.append((campaign_at_timeout if duty is time_out else duty).name)
        return cause
    last_step = deviation_kind(symptom.requirement, [cluster.record.start, *cluster.record.executed][-1])
    # The symptom of a panic already names its function.
    return [place_of(last_step) if symptom.kind == "safety" else f"a server at {input_of(last_step)}"]


def place_of(kind: DeviationKind) -> str:
    return kind._replace(input=input_of(kind)).place


def input_of(kind: DeviationKind) -> str:
    """Name the input at which a server failed, for comparing runs.

    The same timer may fire through a tick in one run and an explicit timeout in another, so all are called "a timer".
    """
    return "a timer" if kind.input in TIME_INPUTS else kind.input


def deviation_kind(guard: str, executed: Executed) -> DeviationKind:
    executed = executed.source_of(guard)
    message = executed.message
    before = executed.before
    if message is None:
        return DeviationKind(guard, before.role, executed.fired_timer or request_name(executed.event), "none")
    term: MessageTerm = "same" if message.term == before.term else "older" if message.term < before.term else "newer"
    return DeviationKind(guard, before.role, type(message).__name__, term)
