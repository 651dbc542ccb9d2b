"""Follows each *waived step* of a design to a violated property.

A waiver silences the check that would have found a bug early, and within small bounds an unsafe design often takes the
same steps as a safe one. So a search notes which waivers it has needed. For each, a behaviour that needs it is
continued at random in larger bounds, like a deviation. Only the properties that are not waived can show the harm, so
these continuations go further: until a client could see it.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from raftimpl.description import Description
from raftproof.checking.engine import Counterexample, PropertyResult, ResultData
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.properties import without_waivers
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME, Refinement, last_step, refinement_of
from raftproof.checking.raft.properties.waivers import MAJORITY_STORAGE, waived_names
from raftproof.checking.raft.stages.deviations import KnownDeviation, enlarged, harms, is_deviation, violation_after
from raftproof.common.resource_limits import INTERRUPTED, Budget, LimitError
from raftproof.model import Property, PropertyKind, always_step
from raftspec.properties import ACKNOWLEDGED_WRITES_ARE_NEVER_LOST

NEEDED = "needs the waiver of "
"""How the items of `Result.covered` begin that name a waived guard or property which was false in the search."""

WATCHER = "watches the waiver of "

RUNS = 1_000
"""The number of continuations in one search. All waived steps share them, so that its time does not multiply."""

ROUNDS = 8
"""The length of a continuation."""


def waived_properties(bounds: Bounds, design: Description) -> dict[str, Property]:
    """Return each safety property that the rules have waived, apart from the refinement, by the name of its waiver."""
    by_name = {checked.name: checked for checked in without_waivers(bounds, design) if checked.name != REFINEMENT_NAME}
    if on_a_majority := by_name.get(ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name):
        by_name[MAJORITY_STORAGE] = on_a_majority
    return {name: checked for name, checked in by_name.items() if name in waived_names(design)}


class WaiverWatch:
    """Notes which waivers a search needs. Its `properties` always hold, and are taken out of the result again."""

    def __init__(self, bounds: Bounds, design: Description, also: Sequence[Property] = ()) -> None:
        self._needed: set[str] = set()
        self.watched = waived_properties(bounds, design) | {checked.name: checked for checked in also}
        self._refinement = refinement_of(bounds, design)
        self.properties = [
            replace(checked, name=WATCHER + name, function=partial(self._watch, name, checked.function), explain=None)
            for name, checked in self.watched.items()
        ]
        self.properties.append(always_step(WATCHER + "guards", self._watch_guards, symmetric=True))

    def _watch(self, name: str, predicate: Callable[..., bool], *arguments: Any) -> bool:
        if name not in self._needed and not predicate(*arguments):
            self._needed.add(name)
        return True

    def _watch_guards(self, *step: Any) -> bool:
        self._needed |= self._refinement.waived_guards(*step)
        return True

    def noted_in(self, result: ResultData) -> ResultData:
        properties = tuple(checked for checked in result.properties if not checked.name.startswith(WATCHER))
        covered = frozenset({*result.covered, *(NEEDED + name for name in self._needed)})
        return replace(result, properties=properties, covered=covered)


def needed_waivers(result: ResultData, servers: int) -> list[KnownDeviation]:
    """Return the waived guards and properties that were false in a search with so many servers."""
    names = (item.removeprefix(NEEDED) for item in result.covered if isinstance(item, str) and item.startswith(NEEDED))
    return [KnownDeviation(name, servers) for name in sorted(names)]


def behaviours_needing(
    names: Collection[str],
    waived: Mapping[str, Property],
    refinement: Refinement,
    search: Callable[[list[Property]], Counterexample | None],
) -> Iterator[tuple[str, Counterexample]]:
    """Yield a real behaviour for each of the named waivers, except for those that only an abstract state has needed.

    `waived` has the waived properties by the names of their waivers. Any other name is a guard of the `refinement`.
    """
    missing = set(names)

    def needs_no_missing_guard(*step: Any) -> bool:
        return missing.isdisjoint(refinement.waived_guards(*step))

    while missing:
        properties = [checked for name, checked in waived.items() if name in missing]
        found = search([*properties, always_step(REFINEMENT_NAME, needs_no_missing_guard, symmetric=True)])
        if found is None:
            return
        shown = {name for name, checked in waived.items() if checked.name == found.violated}
        shown = missing & (shown or (refinement.waived_guards(*last_step(found)) if is_deviation(found) else missing))
        missing -= shown
        yield from ((name, found) for name in sorted(shown))


def follow_waived_steps(
    result: ResultData,
    starts: Iterator[Counterexample],
    bounds: Bounds,
    design: Description,
    names: Collection[str],
    budget: Budget,
) -> ResultData:
    """Return the `result` of a search that has violated nothing, or else the harm that follows one of the `starts`."""
    settings = enlarged(bounds, kept=())
    properties = partial(harms, bounds, design=design, names=names)
    try:
        found = violation_after(list(starts), settings, design, properties, RUNS, ROUNDS, budget)
    except (LimitError, KeyboardInterrupt) as error:
        limit = error.limit if isinstance(error, LimitError) else INTERRUPTED
        warning = "your bounds were explored, but the random runs that continue the waived steps were not finished"
        return replace(result, complete=False, limit=limit, warning=warning)
    if found is None:
        return replace(result, seconds=budget.seconds)
    return replace(
        result,
        counterexample=found.counterexample,
        deviation=None,
        bounds=found.bounds.to_dict(),
        properties=(PropertyResult(found.counterexample.violated, PropertyKind.ALWAYS, "violated"),),
        complete=False,
        depth=found.counterexample.length,
        seconds=budget.seconds,
    )
