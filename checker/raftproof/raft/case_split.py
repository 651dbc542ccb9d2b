"""Split a Raft check into independent cases, which fix the terms in which writes, changes and crashes occur.

No case names a server, so symmetry is kept. An event that never happens fits every case.
"""

from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from itertools import product
from typing import Any, NamedTuple

from raftimpl.core.raft import Raft
from raftimpl.timers import Timers, timers_of
from raftproof.budget import INTERRUPTED, Budget, Limit, LimitError, LimitKind, SearchLimits
from raftproof.engine import Counterexample, Mode, PropertyResult, Result
from raftproof.engine.case_split import Case
from raftproof.engine.checking import run_check
from raftproof.engine.symmetry import AsymmetryError
from raftproof.errors import UsageError
from raftproof.model import FORBID, LabelledConstraint, Property, PropertyKind, Step, System, Value
from raftproof.raft.bounds import Bounds
from raftproof.raft.coverage.source import covered_by, differs_from_raft
from raftproof.raft.coverage.tours import TOURS
from raftproof.raft.deviations import consequence_of, is_deviation, tightened
from raftproof.raft.process import ModelNode, has_fixed_members
from raftproof.raft.properties import on_request, raft_properties
from raftproof.raft.properties.reachability import reachability_of_changes
from raftproof.raft.properties.recovery import RECOVERY, RecoveryMonitor
from raftproof.raft.properties.refinement import NAME
from raftproof.raft.rules import code_of, needs_full_audit, variant_named
from raftproof.raft.system import LIMITED_BY, ActionLabel, BoundsConstraint, HistoryVariables, raft_system
from raftproof.raft.terms import UNCOUNTED, relaxation, suits_terms, without_counts

KINDS = ("writes", "changes", "crashes")
"""The events by whose terms a check is divided, in this order."""

MAX_PARTS = 27
"""Cases that one division makes, unless a single event has more possible terms."""


class CountedEvent(NamedTuple):
    """An event whose term a case fixes, such as the second crash."""

    kind: str
    """The field of `Counts` that counts it."""
    earlier: int
    """The number of such events before it."""


class CaseLabel(NamedTuple):
    """The facts about a step, with the kind and the term of its counted event; the kind is empty if it has none."""

    inner: ActionLabel
    kind: str = ""
    term: int = 0


def events_of(bounds: Bounds) -> list[CountedEvent]:
    """Return the events in the order in which a case lists their terms."""
    return [CountedEvent(kind, earlier) for kind in KINDS for earlier in range(getattr(bounds, LIMITED_BY[kind]))]


def terms_of(kind: str, bounds: Bounds) -> range:
    return range(0 if kind == "crashes" else 1, bounds.terms + 1)


class CaseConstraint(LabelledConstraint):
    """Forbids the events of other cases. It has the same ghosts as the undivided check."""

    def __init__(self, bounds: Bounds, case: Case) -> None:
        self._constraint = BoundsConstraint(bounds)
        self._terms = dict(zip(events_of(bounds), case, strict=False))
        self._possible_terms = {kind: terms_of(kind, bounds) for kind, _ in self._terms}
        self.initial = self._constraint.initial

    def label(self, pid: int, before: ModelNode, input: Any, step: Step) -> Value | None:
        label = self._constraint.label(pid, before, input, step)
        if label is None:
            return None
        for kind, terms in self._possible_terms.items():
            if getattr(label, kind):  # broken rules may reach any term, and it must belong to a case
                term = max(terms[0], min(before.server.current_term, terms[-1]))
                return CaseLabel(label, kind, term)
        return CaseLabel(label)

    def forbids(self, history: HistoryVariables, pid: int, before: ModelNode, input: Any) -> bool:
        return self.observe(history, pid, before, input, Step(before)) is FORBID

    def update(self, history: HistoryVariables, label: CaseLabel) -> Value:
        inner, kind, term = label
        if kind and self._terms.get(CountedEvent(kind, getattr(history, kind)), term) != term:
            return FORBID
        return self._constraint.update(history, inner)


@dataclass(frozen=True)
class RaftCheck:
    """A check as plain values: a `Splittable`. `variant` and `properties` are names, `code` is from `code_of`."""

    bounds: Bounds
    variant: str | None
    properties: tuple[str, ...]
    mode: Mode | None
    symmetry: bool
    code: str
    traces_code: bool = True
    """Whether the coverage includes the source code, which takes time."""
    tour: str | None = None
    """The name of a tour to follow, instead of all behaviours."""
    fallback: Bounds | None = None
    """The bounds with fixed candidates or cut links, which are explored if the search by terms cannot decide."""

    @property
    def goes_by_terms(self) -> bool:
        """Whether the check explores term by term, which covers any number of crashes at no extra cost."""
        is_exhaustive = self.mode in (None, "abstraction") and self.tour is None
        return is_exhaustive and suits_terms(self.bounds, self.properties)

    def parts(self, case: Case) -> list[Case]:
        """Divide a case by the terms of its next events of one kind; return [] if it cannot be divided."""
        rest = [event.kind for event in events_of(self.bounds)[len(case) :]]
        if self.goes_by_terms:
            rest = [kind for kind in rest if kind != "crashes"]  # they are not counted
        parts = [case]
        for kind in rest:
            terms = terms_of(kind, self.bounds)
            if len(parts) > 1 and (kind != rest[0] or len(parts) * len(terms) > MAX_PARTS):
                break
            parts = [(*part, term) for part, term in product(parts, terms)]
        return parts if len(parts) > 1 else []

    def name(self, case: Case) -> str:
        terms_by_bound: dict[str, list[str]] = {}
        for event, term in zip(events_of(self.bounds), case, strict=False):
            terms_by_bound.setdefault(LIMITED_BY[event.kind], []).append(str(term))
        return "; ".join(f"{bound} in terms {', '.join(terms)}" for bound, terms in terms_by_bound.items()) or "all"

    def rules(self) -> type[Raft]:
        """Return the class of the rules. Raises UsageError if its code is not the code that the check is about."""
        if self.code != code_of(self.variant):
            raise UsageError(f"the code of {self.variant} has changed, or is different on a worker")
        return variant_named(self.variant)

    def system(self, case: Case) -> System:
        whole = replace(raft_system(self.bounds, variant_named(self.variant)), audit=needs_full_audit(self.variant))
        return replace(whole, constraint=CaseConstraint(self.bounds, case)) if case else whole

    def check(self, case: Case, **options: Any) -> Result:
        """Explore. A deviation is not the end, unless the refinement is the only property that must always hold."""
        limits = SearchLimits(max_seconds=options.get("max_seconds"), max_memory=options.get("max_memory"))
        budget = Budget(limits, None)
        result = self.explore(case, **options)
        always = [each for each in result.properties if each.kind is PropertyKind.ALWAYS]
        if is_deviation(result.counterexample) and len(always) > 1:
            result = replace(self._beyond_deviation(result, case, budget, options), seconds=budget.seconds)
        found = result.counterexample or result.deviation
        if self.tour and found:  # the bounds of a tour say nothing about its counterexample
            bounds = tightened(Bounds.from_dict(result.bounds), variant_named(self.variant), found.events)
            result = replace(result, bounds=bounds.to_dict())
        return result

    def _beyond_deviation(self, first: Result, case: Case, budget: Budget, options: dict[str, Any]) -> Result:
        """Try continuations of the deviation. If they violate nothing, explore again without the refinement."""
        deviation = first.counterexample
        assert deviation is not None
        (refinement,) = [replace(each, verdict="deviates") for each in first.properties if each.name == NAME]
        bounds = Bounds.from_dict(first.bounds)
        try:
            found = consequence_of(deviation, bounds, variant_named(self.variant), self.properties, budget)
        except (LimitError, KeyboardInterrupt) as error:
            limit = error.limit if isinstance(error, LimitError) else INTERRUPTED
            result = replace(first, counterexample=None, complete=False, limit=limit, properties=())
        else:
            if found:
                violated = PropertyResult(found.counterexample.violated, PropertyKind.ALWAYS, "violated")
                return replace(
                    first,
                    counterexample=found.counterexample,
                    bounds=found.bounds.to_dict(),
                    properties=(violated, refinement),
                )
            others = replace(self, properties=tuple(name for name in self.properties if name != NAME))
            result = others.explore(case, **options | {"max_seconds": budget.remaining_limits().max_seconds})
        if result.counterexample:
            return result
        if result.has_reached(LimitKind.TIME):  # the second search had only the time that was left
            result = replace(result, limit=Limit.at(LimitKind.TIME, options["max_seconds"]))
        properties = (*result.properties, refinement)
        return replace(result, properties=properties, deviation=deviation, bounds=bounds.to_dict())

    def bounds_containing(self, found: Counterexample) -> Bounds:
        """Return the bounds, with higher counts where a behaviour of the search by terms needs them."""
        announced = without_counts(self.bounds)
        if not self.goes_by_terms or announced == self.bounds:
            return self.bounds
        needed = tightened(announced, variant_named(self.variant), found.events)
        counts: dict[str, Any] = {name: max(getattr(self.bounds, name), getattr(needed, name)) for name in UNCOUNTED}
        return replace(self.bounds, **counts)

    def explore(self, case: Case, **options: Any) -> Result:
        """Explore up to the first violation or deviation."""
        variant = self.rules()
        recovery = RecoveryMonitor(self.bounds, variant)
        checks_recovery = RECOVERY in self.properties
        known = (
            *raft_properties(self.bounds, variant),
            *(checked for checked in on_request(self.bounds, variant) if checked.name != RECOVERY),
            recovery.as_property(),
            differs_from_raft(self.bounds, runs_own_timers=checks_recovery and timers_of(variant) is not Timers),
        )
        chosen = [checked for checked in known if checked.name in self.properties]
        if has_fixed_members(variant):
            impossible = {each.property.name for each in reachability_of_changes(self.bounds.servers)}
            chosen = [checked for checked in chosen if checked.name not in impossible]
        options = {
            "mode": self.mode,
            "bounds": self.bounds.to_dict(),
            "measure_coverage": partial(covered_by, self.bounds, variant, self.tour is None, self.traces_code),
            "tour": TOURS[self.tour].for_engine() if self.tour else None,
        } | options

        def search(symmetry: bool) -> Result:
            system = self.system(case)  # new rules each time, because a search may have changed their attributes
            if self.goes_by_terms:
                return self._search_by_terms(system, case, chosen, symmetry=symmetry, **options)
            return run_check(system, chosen, symmetry=symmetry, **options)

        if checks_recovery:
            return replace(search(symmetry=False), counts=asdict(recovery.survey.counts))
        with suppress(AsymmetryError):  # own rules may treat the servers differently
            return search(self.symmetry)
        options["fingerprints"] = False  # those with and without symmetry cannot be compared
        return search(symmetry=False)

    def _search_by_terms(self, system: System, case: Case, properties: list[Property], **options: Any) -> Result:
        """Explore term by term. If that cannot decide, explore exact counts, within the fallback bounds if any."""
        relaxed = relaxation(system, self.bounds, case, self.fallback)
        if self.fallback:  # the same processes, because the audit watches their attributes in all searches
            system = replace(system, constraint=BoundsConstraint(self.fallback), permute=None)
        result = run_check(system, properties, relaxed=relaxed, **options)
        if result.counterexample:
            return replace(result, bounds=self.bounds_containing(result.counterexample).to_dict())
        return replace(result, bounds=self.fallback.to_dict()) if self.fallback and result.narrowings else result
