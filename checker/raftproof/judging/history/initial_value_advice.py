"""Detect when a history may have been rejected only because the checker assumed the wrong initial value."""

import shlex
from collections.abc import Callable, Hashable, Iterator, Sequence

from raftproof.common.resource_limits import Budget
from raftproof.judging.history.events import UNKNOWN, ClientCall
from raftproof.judging.history.explanation import HistoryExplanation, LimitedSearcher
from raftproof.judging.history.key_groups import HistoryPart
from raftproof.judging.history.linearizability import ModelSteps, search, search_all
from raftproof.judging.history.models.base import Model
from raftproof.judging.history.models.registers import SingleValueModel
from raftproof.judging.history.shrinking import HistoryShrinker, numbers_of
from raftproof.judging.history.values import distinct


def initial_value_advice(
    rejected: HistoryExplanation,
    parts: Sequence[HistoryPart],
    model: Model,
    text: Callable[[Hashable], str],
    budget: Budget,
    max_configurations: int,
) -> str:
    """Return advice to use `--initial` if another initial value would remove the violation, and otherwise "".

    `parts` is the whole history, split by key. The advice says whether the value works for all keys or only for the
    rejected one. `text` formats a value in the syntax of the history file.
    """
    for_one_part = ""
    calls = rejected.part.calls
    for value in initial_values(calls, model):
        steps = ModelSteps(model.with_initial_value(value))
        # Most contradictions have nothing to do with the initial value, and their few outcomes show that at once.
        shrinker = HistoryShrinker(rejected, steps.model, LimitedSearcher(steps, budget, max_configurations))
        if shrinker.search(numbers_of(rejected.needed)).linearizable is False:
            continue
        if not search(calls, steps, budget, max_configurations).linearizable:
            continue
        results = search_all([part.calls for part in parts], steps, budget, max_configurations)
        if all(found.linearizable for found in results):
            return (
                f"the history would be linearizable with the initial value {text(value)}: if that is correct, use "
                f"--initial {shlex.quote(text(value))}"
            )
        for_one_part = (
            f"this key would be linearizable with the initial value {text(value)}, but not all others: if keys began "
            "with different values, use --initial unknown"
        )
    return for_one_part


def initial_values(calls: Sequence[ClientCall], model: Model) -> Iterator[Hashable]:
    """Yield candidates for the store's initial value.

    These are the values that the earliest operations observed, namely those invoked before any operation completed. A
    failed compare-and-set is ignored, because it does not reveal the value.
    """
    ends = [call.completed for call in calls if call.completed is not None and call.result is not False]
    first_end = min(ends, default=0)
    known = {distinct(UNKNOWN)}
    if isinstance(model, SingleValueModel):
        known.add(distinct(model.first))
    for call in calls:
        value = model.seen(call.operation, call.result)
        if call.invoked < first_end and distinct(value) not in known:
            known.add(distinct(value))
            yield value
