"""Check whether a history is linearizable, or satisfies another consistency model.

After the history is loaded, three checks follow. The first that fails gives the verdict:

1. The model looks for anomalies: violations that need no search for a linearization. Any anomaly rejects the history.
2. The search looks for a linearization of each group of keys. If there is none, a counterexample is built.
   Otherwise `witness` confirms each order independently.
3. The model checks that the history tested something. If every operation timed out, the verdict is inconclusive.

If the history has etcd watches, the linearization must also match their events. The module `watches.search` then
performs the first two checks.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain
from typing import Any

from raftproof.common.resource_limits import OUT_OF_MEMORY, Budget, Limit, LimitError, LimitKind
from raftproof.common.wording import counted
from raftproof.judging.history.caveats import find_caveats
from raftproof.judging.history.convergence_advice import convergence_advice
from raftproof.judging.history.events import ClientHistory, in_order_of_time, numbered
from raftproof.judging.history.evidence import anomaly_violation, reached_limits, search_violation
from raftproof.judging.history.explanation import LimitedSearcher, first_impossible
from raftproof.judging.history.failed_writes import describe_failed_write
from raftproof.judging.history.initial_value_advice import initial_value_advice
from raftproof.judging.history.key_groups import HistoryPart, parts_of
from raftproof.judging.history.legal_states import find_legal_states
from raftproof.judging.history.levels import level_named
from raftproof.judging.history.linearizability import ModelSteps, SearchResult, search, search_all
from raftproof.judging.history.loading import model_of
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.base import FINAL_READS, INVARIANTS, LINEARIZABLE, SEQUENTIAL, Model, StepCounter
from raftproof.judging.history.models.etcd import Etcd
from raftproof.judging.history.reading_limits import name_of_source
from raftproof.judging.history.result import HistoryData, PartVerdict
from raftproof.judging.history.sequential_consistency import SequentialSearch
from raftproof.judging.history.shrinking import explain
from raftproof.judging.history.skipped_input import certain_part
from raftproof.judging.history.watches.search import WatchSearch
from raftproof.judging.history.witness import require_linearization
from raftproof.judging.judgement import JudgeInterrupt, OpenCondition, describe_allowed, describe_unallowed

MAX_CONFIGURATIONS = 2_000_000
"""The default limit on the configurations that a search may visit. Most histories need only thousands."""

MAX_EXPLANATION_STEPS = 500_000
"""The most search steps for shrinking a counterexample, however much work the verdict took."""

MIN_EXPLANATION_STEPS = 50_000
"""The steps that shrinking gets in any case. They take about as long as starting the command."""

EXPLANATION_STEPS_PER_STEP = 5
"""The further steps that shrinking gets for each step of the verdict."""

MAX_PROBING_STEPS = 20_000
"""The budget of search steps for finding all values that were legal just before the impossible event."""

QUICK_PROBING_STEPS = 1_000
"""The same budget if the caller does not want a short counterexample, and so cares more about speed."""

EXPLANATION_PHASE = 2
"""The value of `SearchProgress.phase` while a violation is being explained. The main search is phase 1."""

STEPS_PER_CHECK = 1024
"""The number of steps that a search for anomalies takes between two checks of the time and memory limits."""

AIMS = {
    LINEARIZABLE: "linearizability",
    SEQUENTIAL: "sequential consistency",
    INVARIANTS: "its invariants only",
    FINAL_READS: "its final reads only",
}

UNKNOWN_OUTCOMES = "an operation with an unknown outcome may take effect at any time after its invocation, or never"

CERTAIN_PART = "the skipped input may mean anything, so the results that it could affect were left out"

WATCHES_NOT_CHECKED = OpenCondition(
    "unchecked-watches",
    "the watches were not checked, because that requires the linearizable etcd model",
    "if you want to check only the operations",
)


def unread_judgement(source: object, model: str | Model | None, limit: Limit) -> HistoryData:
    """Return the judgement of a history that could not be read to its end."""
    stop = limit if limit == OUT_OF_MEMORY else f"stopped at {limit}"
    return HistoryData(
        subject=name_of_source(source),
        checked=0,
        unit="operations",
        against="their model",
        open_conditions=(f"{stop} while reading the history",),
        model=model_of(model, "edn"),
        history=ClientHistory(name_of_source(source)),
    )


def with_limitations(judgement: HistoryData, history: ClientHistory, allow: Collection[str]) -> HistoryData:
    """Return `judgement` with notes about anything that was not checked.

    If the checker skipped input that could change the verdict, such as a damaged event, the verdict becomes
    inconclusive. The user can prevent that by listing that kind of input in `allow`. Lesser caveats, such as "no cas
    succeeded", are reported without changing the verdict.
    """
    if judgement.violation:
        # Skipped input may contain the write that explains a read. Unchecked watches cannot excuse a violation, so
        # only the open conditions of the judged history count here. Its certain part has none.
        reasons = describe_unallowed(judgement.history.allowable_conditions, allow)
        if history.is_model_doubtful:
            guess = f"without any write, the model {judgement.model.name} is only a guess: choose one with --model"
            reasons = (guess, *reasons)
        if reasons:
            return replace(
                judgement,
                checked=0,
                violation=None,
                explanation=None,
                anomaly=None,
                open_conditions=(f"{judgement.violation.where}, but {reasons[0]}", *reasons[1:]),
                has_unconfirmed_violation=True,
            )
        reason, _, advice = judgement.violation.reason.partition("; ")  # advice may end with an option to copy
        reason = "; ".join(filter(None, [reason, describe_failed_write(judgement), advice]))
        skipped = (*history.caveats, *(condition.text for condition in judgement.allowable_conditions))
        return replace(judgement, violation=replace(judgement.violation, reason=reason), caveats=skipped)
    conditions = (*judgement.open_conditions, *describe_unallowed(judgement.allowable_conditions, allow))
    if conditions:
        return replace(judgement, open_conditions=conditions, caveats=())
    caveats = list(find_caveats(history, judgement.model, judgement.consistency))
    if judgement.expiries:
        caveats.append(
            f"{counted(len(judgement.expiries), 'lease')} may have expired, at a time that could not be checked"
        )
    return replace(
        judgement, caveats=(*caveats, *describe_allowed(judgement.allowable_conditions, allow), *judgement.caveats)
    )


def judgement_so_far(blank: HistoryData, interrupt: KeyboardInterrupt) -> HistoryData:
    """Return the judgement to report after Ctrl-C.

    If the checker had already found a violation and was only shrinking the counterexample, the violation is reported.
    Otherwise, the judgement is inconclusive.
    """
    # If the times contradict the order of the lines, a violation in one of the two orders is not yet a verdict.
    if isinstance(interrupt, JudgeInterrupt) and in_order_of_time(blank.history) is None:
        assert isinstance(interrupt.judgement, HistoryData)
        return interrupt.judgement
    return replace(blank, checked=0, open_conditions=("interrupted",))


def blank_judgement(history: ClientHistory, model: Model, consistency: str | None) -> HistoryData:
    """Create the initial judgement, which has no violation yet and to which the checks add their findings.

    Raises UsageError if the model does not support `consistency`.
    """
    consistency = level_named(consistency, model)
    aim = AIMS.get(consistency, consistency)
    return HistoryData(
        subject=history.name,
        checked=history.count(history.calls),
        unit="operations",
        against=f"the {model.name} model, for {aim}",
        assumptions=(
            f"the events happened in the order of their {history.ordered_by}",
            UNKNOWN_OUTCOMES,
            *model.assumptions(),
            *history.assumptions,
        ),
        open_conditions=() if history.calls else ("the history has no operation that can be judged",),
        model=model,
        history=history,
        consistency=consistency,
        allowable_conditions=tuple(history.allowable_conditions),
    )


@dataclass(frozen=True)
class HistoryJudge:
    """Runs all checks on one history, under shared limits on time and memory.

    Each check takes the judgement so far and returns it with any findings added. `value_text` formats a value in the
    syntax of the history file, for suggestions such as "use --initial 0".
    """

    budget: Budget
    max_configurations: int | None
    value_text: Callable[[Any], str]

    def decide(self, blank: HistoryData, shrink: bool) -> HistoryData:
        """Check the history of the initial judgement `blank`, and return the judgement with its verdict filled in.

        Events are normally taken in file order. If their timestamps give a different order, we cannot tell which is
        right, so both are checked. The verdict is then "accept" only if both orders pass. It is "reject" if the file
        order has a violation and the timestamp order does not pass either. Otherwise, it is inconclusive.
        """
        by_line = self._check_all(blank, shrink)
        sorted_history = None if by_line.open_conditions else in_order_of_time(blank.history)
        if sorted_history is None:
            return by_line
        by_time = self._check_all(replace(blank, history=sorted_history), shrink=False)
        if by_time.verdict == by_line.verdict or (by_line.violation and by_time.open_conditions):
            return by_line
        reason = (
            f"the times go back: {by_line.verdict} in the order of the lines, {by_time.verdict} in that of the times; "
            "sort the events, or give each an :index"
        )
        has_violation = bool(by_line.violation or by_time.violation)
        conditions = (reason, *by_time.open_conditions)
        return replace(blank, checked=0, open_conditions=conditions, has_unconfirmed_violation=has_violation)

    def decide_certain_part(self, blank: HistoryData, allow: Collection[str], shrink: bool) -> HistoryData | None:
        """Check only the results that no skipped input can affect. Return None if there are none."""
        certain = certain_part(blank.history, blank.model, blank.consistency, allow)
        if certain is None or not certain.calls:
            return None
        return self.decide(replace(blank, history=certain, assumptions=(*blank.assumptions, CERTAIN_PART)), shrink)

    def _check_all(self, blank: HistoryData, shrink: bool) -> HistoryData:
        self.budget.phase = 1
        model = blank.model
        history = with_stale_reads_moved(blank.history, model)
        blank = replace(blank, history=history)
        judgement = self._check_with_watches(blank)
        if judgement is None:
            judgement = self._check_operations(blank, shrink)
        if judgement.is_accepted:
            reason = model.lacks_evidence(history, judgement.consistency)
            if reason:
                return replace(judgement, checked=0, open_conditions=(reason,))
        if not judgement.violation:
            return judgement
        if advice := convergence_advice(judgement, partial(self._passes, blank), self._step_counter(judgement)):
            violation = replace(judgement.violation, reason=f"{judgement.violation.reason}; {advice}")
            return replace(judgement, violation=violation)
        return judgement

    def _passes(self, blank: HistoryData, history: ClientHistory, consistency: str) -> bool:
        """Return whether a history is accepted at a level that needs no search for a linearization."""
        other = replace(blank, history=history, consistency=consistency)
        judgement = self._check_anomalies(other, parts_of(blank.model, history.calls))
        return judgement.is_accepted and not blank.model.lacks_evidence(history, consistency)

    def _check_with_watches(self, blank: HistoryData) -> HistoryData | None:
        if not (blank.history.watches and isinstance(blank.model, Etcd) and blank.consistency == LINEARIZABLE):
            return None
        return WatchSearch(
            blank,
            blank.model,
            lambda calls, model: search(calls, ModelSteps(model), self.budget, self.max_configurations),
        ).decide()

    def _check_operations(self, blank: HistoryData, shrink: bool) -> HistoryData:
        calls = blank.history.calls
        if assumed := blank.model.assumed_calls(blank.history):
            calls = sorted([*calls, *assumed], key=lambda call: call.invoked)
        parts = parts_of(blank.model, calls)
        judgement = self._check_anomalies(blank, parts)
        if judgement.is_accepted and blank.model.needs_search and judgement.consistency == LINEARIZABLE:
            judgement = self._check_linearizability(judgement, parts, shrink)
        if blank.history.watches and not judgement.open_conditions:
            return replace(judgement, allowable_conditions=(*judgement.allowable_conditions, WATCHES_NOT_CHECKED))
        return judgement

    def _step_counter(self, judgement: HistoryData) -> StepCounter:
        steps = 0

        def count(more: int) -> None:
            nonlocal steps
            steps += more
            if self.max_configurations and steps > self.max_configurations:
                raise LimitError(Limit(LimitKind.STATES, f"max_configurations={self.max_configurations}"))
            if steps % STEPS_PER_CHECK < more:  # the count has just passed a multiple of STEPS_PER_CHECK
                self.budget.require_within_limits(steps, 0, 0, judgement.checked)

        return count

    def _check_anomalies(self, judgement: HistoryData, parts: Sequence[HistoryPart]) -> HistoryData:
        count = self._step_counter(judgement)
        try:
            if judgement.consistency == SEQUENTIAL and LINEARIZABLE in judgement.model.consistencies:
                return self._check_sequential_consistency(judgement, parts, count)
            found = (judgement.model.anomalies(part.calls, judgement.consistency, count) for part in parts)
            anomaly = next(chain.from_iterable(found), None)
        except LimitError as limit:
            return replace(judgement, checked=0, open_conditions=(f"stopped at {limit}",))
        return with_anomaly(judgement, anomaly) if anomaly else judgement

    def _check_sequential_consistency(
        self, judgement: HistoryData, parts: Sequence[HistoryPart], count: StepCounter
    ) -> HistoryData:
        model = judgement.model
        # A linearization keeps the order of each process, and is far easier to find.
        as_linearizable = self._check_anomalies(replace(judgement, consistency=LINEARIZABLE), parts)
        steps = ModelSteps(model)
        if as_linearizable.is_accepted and not model.needs_search:
            return judgement
        if as_linearizable.is_accepted:
            results = self._search(parts, steps, guide=None)
            if all(found.linearizable for found in results):
                return confirmed(judgement, parts, results)
        order = SequentialSearch(parts, steps).run(count)
        return with_anomaly(judgement, order) if isinstance(order, Anomaly) else judgement.explained_by([order])

    def _check_linearizability(self, judgement: HistoryData, parts: Sequence[HistoryPart], shrink: bool) -> HistoryData:
        model = judgement.model
        steps = ModelSteps(model)
        results = self._search(parts, steps, guide=model.guided(judgement.history.calls))
        judged = tuple(map(PartVerdict, parts, results, strict=True))
        decided = [call for part, found in judged if found.linearizable is not None for call in part.calls]
        count = judgement.history.count
        rejected = [verdict for verdict in judged if verdict.found.linearizable is False]
        if not rejected:
            limits = reached_limits(judged, model)
            if not limits:
                judgement = confirmed(judgement, parts, results)
            return replace(judgement, parts=judged, checked=count(decided), open_conditions=limits)

        self.budget.phase = EXPLANATION_PHASE
        # These are the steps as `LimitedSearcher` counts them.
        verdict_steps = steps.computed + sum(len(part.calls) + found.configurations for part, found in judged)
        proportional_steps = MIN_EXPLANATION_STEPS + EXPLANATION_STEPS_PER_STEP * verdict_steps
        shrinking_steps = min(proportional_steps, MAX_EXPLANATION_STEPS)
        # Finding the first impossible event repeats the search at least once, and matters more than shrinking.
        searcher = LimitedSearcher(steps, self.budget, 2 * (MAX_EXPLANATION_STEPS + len(decided)))
        impossible = [first_impossible(part, found, searcher) for part, found in rejected]
        first = min(impossible, key=lambda explanation: explanation.position)
        checked = count(call for call in decided if call.completed is not None and call.completed < first.position)
        judgement = replace(judgement, parts=judged, checked=checked)
        limit = min(self.max_configurations or MAX_EXPLANATION_STEPS, MAX_EXPLANATION_STEPS)
        try:
            probing_steps = (MAX_PROBING_STEPS if shrink else QUICK_PROBING_STEPS) // model.search_cost
            first = replace(first, legal_states=find_legal_states(first, model, self.budget, probing_steps))
            if shrink:
                searcher = LimitedSearcher(steps, self.budget, shrinking_steps // model.search_cost)
                first = explain(first, model, searcher)
            advice = initial_value_advice(first, parts, model, self.value_text, self.budget, limit)
        except KeyboardInterrupt as interrupt:
            unexplained = replace(judgement, violation=search_violation(first, model, ""), explanation=first)
            raise JudgeInterrupt(unexplained) from interrupt
        return replace(judgement, violation=search_violation(first, model, advice), explanation=first)

    def _search(self, parts: Sequence[HistoryPart], steps: ModelSteps, guide: Model | None) -> list[SearchResult]:
        """Search each group of keys for a linearization, and return one result per group.

        `guide` is an optional, stricter version of the model that is faster to search, so it is tried first. It may
        reject a valid history, so unless it accepts every group, the search is repeated with the real model.
        """
        groups = [part.calls for part in parts]
        if guide:
            results = search_all(groups, ModelSteps(guide), self.budget, self.max_configurations)
            if all(found.linearizable for found in results):
                return results
        return search_all(groups, steps, self.budget, self.max_configurations)


def with_anomaly(judgement: HistoryData, anomaly: Anomaly) -> HistoryData:
    return replace(judgement, checked=0, violation=anomaly_violation(anomaly, judgement.consistency), anomaly=anomaly)


def confirmed(judgement: HistoryData, parts: Sequence[HistoryPart], results: Sequence[SearchResult]) -> HistoryData:
    """Return the judgement with what the linearizations assume. Raises an internal error if one of them is wrong."""
    for part, found in zip(parts, results, strict=True):
        require_linearization(found.order, part.calls, judgement.model)
    return judgement.explained_by(found.order for found in results)


def with_stale_reads_moved(history: ClientHistory, model: Model) -> ClientHistory:
    """Return a copy of the history in which the reads that may be stale are invoked earlier.

    Some reads, such as etcd's serializable reads, are allowed to return old data. Moving their invocations into the
    past lets the ordinary linearizability check accept an old value, while still rejecting a value that the store never
    held.
    """
    stale = [call for call in history.calls if call.is_stale and call.completed is not None]
    if not stale:
        return history
    earliest = model.earliest_positions(stale, history.calls)
    positions = {read.number: position for read, position in zip(stale, earliest, strict=True)}
    calls = (replace(call, invoked=positions.get(call.number, call.invoked)) for call in history.calls)
    return replace(history, calls=numbered(calls))
