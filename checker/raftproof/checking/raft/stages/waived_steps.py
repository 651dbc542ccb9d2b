"""Follows each *waived step* of a design to a violated property.

A waiver silences the check that would have found a bug early, and within small bounds an unsafe design often takes the
same steps as a safe one. So a search notes which waivers it has needed. For each, a behaviour that needs it is
continued at random in larger bounds, like a deviation. Only the properties that are not waived can show the harm, so
these continuations go further: until a client could see it.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import product
from typing import Any

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.description import Description
from raftimpl.design import term_of
from raftproof.checking.engine import Counterexample, PropertyResult, ResultData
from raftproof.checking.engine.counterexamples import counterexample, explained
from raftproof.checking.engine.execution import MAX_CACHED
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.shrinking import shrink_behaviour
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.macro_steps import Group, RandomRun
from raftproof.checking.raft.process import Crash
from raftproof.checking.raft.properties import without_waivers
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME, Refinement, last_step, refinement_of
from raftproof.checking.raft.properties.waivers import MAJORITY_STORAGE, waived_names
from raftproof.checking.raft.stages.deviations import (
    LEADERSHIPS,
    Consequence,
    Continuation,
    KnownDeviation,
    enlarged,
    harms,
    is_deviation,
    tightened,
)
from raftproof.checking.raft.state_machine import whole
from raftproof.checking.raft.system import raft_system
from raftproof.common.randomness import Rng
from raftproof.common.resource_limits import INTERRUPTED, Budget, LimitError
from raftproof.model import Property, PropertyKind, always_step
from raftspec.properties import ACKNOWLEDGED_WRITES_ARE_NEVER_LOST

NEEDED = "needs the waiver of "
"""How the items of `Result.covered` begin that name a waived guard or property which was false in the search."""

WATCHER = "watches the waiver of "

RUNS = 1_000
"""The number of continuations in one search. All waived steps share them, so that its time does not multiply."""

REIGNS = 7

MORE_TERMS = 8
"""How many more terms the reigns need than the continuations of a deviation."""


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
    try:
        found = harm_after(list(starts), bounds, design, names, budget)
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


def harm_after(
    starts: list[Counterexample], bounds: Bounds, design: Description, names: Collection[str], budget: Budget
) -> Consequence | None:
    """Search for a violation of the named properties after one of the `starts`. None proves nothing."""
    if not starts:
        return None
    larger = enlarged(bounds, kept=())
    larger = replace(larger, terms=larger.terms + MORE_TERMS, writes=larger.writes + REIGNS)
    # If a message has room for the leader's no-op, no entry of an earlier term ever arrives alone, as in Figure 8.
    harsher = replace(larger, batch=1, lost_entries=True)
    properties = harms(bounds, larger, design, names)
    settings = [
        (within, Semantics(raft_system(within, design), MAX_CACHED), Monitor(properties))
        for within in (larger, harsher)
    ]
    choices = list(product(starts, settings))
    for seed in range(RUNS):
        budget.require_within_limits(0, 0, 0, RUNS - seed)
        start, (within, semantics, monitor) = choices[seed % len(choices)]
        run = Reigns(semantics, within, monitor, start.events, Rng(seed))
        run.reign_after_start()
        if run.violated:
            return mildest(run, run.violated, bounds, design, properties)
    return None


def mildest(
    run: RandomRun, violated: str, bounds: Bounds, design: Description, properties: Sequence[Property]
) -> Consequence:
    """Shrink the violation of a run, and put back each setting of `bounds` that it does not need to be harsher."""
    within, events = run.bounds, run.events
    own_settings: list[dict[str, Any]] = [{}, {"lost_entries": bounds.lost_entries}, {"batch": bounds.batch}]
    for setting in own_settings:
        milder = replace(within, **setting)
        if shorter := shrink_behaviour(Semantics(raft_system(milder, design)), properties, violated, events):
            within, events = milder, shorter
    found = counterexample(Semantics(raft_system(within, design)), violated, events)
    return Consequence(explained(found, properties), tightened(within, design, found.events))


class Reigns(Continuation):
    """A waived step, followed by short reigns. Each is chosen from the state, to undo what clients have seen."""

    def reign_after_start(self) -> None:
        rng = self._rng
        if rng.chance(0.3):
            self.go_on(LEADERSHIPS)
        else:
            self._deviate(is_interrupted=rng.chance(0.2))
        for _ in range(REIGNS):
            if self.violated:
                return
            self._serve()
            self._elect()

    def _lacks_an_applied_entry(self, pid: int) -> bool:
        history: Any = self.execution.ghost
        applied = tuple(committed.entry for committed in history.committed)
        return whole(self.server(pid).log)[: len(applied)] != applied

    def _elect(self) -> None:
        """Let a server campaign, mostly one that would lose an applied entry. If such a server wins, it overwrites."""
        rng = self._rng
        lacking = [pid for pid in self._servers if self._lacks_an_applied_entry(pid)]
        pid = rng.one_of(lacking if lacking and rng.chance(0.5) else self._servers)
        if rng.chance(0.15):
            self._give_random(rng.one_of(self._servers), Crash, ())
        voters = self._servers if rng.chance(0.3) else self._group(pid)
        self._win(pid, voters)
        if pid in lacking and leads(self.server(pid)):
            self.heartbeat(pid, voters)
            self.write(pid, voters)

    def _serve(self) -> None:
        """Let each leader write, replicate and read within a part of the cluster, or do nothing."""
        rng = self._rng
        if rng.chance(0.25):
            self._work()
        for pid in self._servers:
            if leads(self.server(pid)):
                group = self._group(pid)
                if rng.chance(0.4):
                    self.write(pid, group if rng.chance(0.5) else ())
                if rng.chance(0.5):
                    self._replicate(pid, group)
                if rng.chance(0.3):
                    self.read(pid, self._group(pid))
        for pid in self._servers:
            if leads(self.server(pid)) and self._lacks_an_applied_entry(pid) and rng.chance(0.5):
                self._read_at_deposed_leader(pid)

    def _read_at_deposed_leader(self, pid: int) -> None:
        """Ask a leader that has missed a commit, and repeat all messages to it that do not reveal a newer term."""
        term = self.server(pid).current_term
        self.read(pid, [other for other in self._servers if self.server(other).current_term <= term])
        self.deliver(envelope for envelope in self.sent if envelope.to == pid and term_of(envelope.message) <= term)

    def _replicate(self, pid: int, among: Group) -> None:
        """Replicate, and often stop as soon as one more entry is applied: that is when the fewest servers have it."""

        def applied() -> int:
            history: Any = self.execution.ghost
            return len(history.committed)

        before = applied()
        stops = self._rng.chance(0.6)
        self.give(pid, core.HeartbeatTimeout(), among, until=lambda: stops and applied() > before)
