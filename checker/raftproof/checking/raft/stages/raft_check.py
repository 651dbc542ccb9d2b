"""The description of a check of Raft, and the stages that explore one of its cases: 3 to 5 in `pipeline`.

A `RaftCheck` consists of plain values, so these stages run in the same way in this process and on a worker.
"""

import socket
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any, NamedTuple

from raftimpl.description import STANDARD, Description, Tool
from raftproof.checking.engine import Counterexample, Mode, PropertyResult, ResultData
from raftproof.checking.engine.case_split import Case
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.modes import SearchAttempt, may_merge_states
from raftproof.checking.engine.result import blank_result
from raftproof.checking.engine.runner import run_check
from raftproof.checking.engine.symmetry import AsymmetryError
from raftproof.checking.raft.bounds import ANY, UNCOUNTED, Bounds
from raftproof.checking.raft.coverage.core_branches import DIFFERS, covered_by, differs_from_raft, with_difference
from raftproof.checking.raft.coverage.tours import TOURS
from raftproof.checking.raft.interchangeable import interchangeable_servers, with_groups
from raftproof.checking.raft.kept_fields import every_own_field
from raftproof.checking.raft.liveness.continuations import TIMED_PROPERTIES
from raftproof.checking.raft.liveness.recovery import RECOVERY, RecoveryMonitor
from raftproof.checking.raft.liveness.stability import stability_property
from raftproof.checking.raft.liveness.synchrony import liveness_property
from raftproof.checking.raft.narrow_process import NarrowProcess, OmittedInputError
from raftproof.checking.raft.omissions import fitted, without_features
from raftproof.checking.raft.process import ProcessWithRefusals, RaftProcess
from raftproof.checking.raft.properties import on_request, raft_properties
from raftproof.checking.raft.properties.reachability import COMMITTED_SOMEWHERE
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME, refinement_of
from raftproof.checking.raft.properties.user_defined import with_core_classes
from raftproof.checking.raft.properties.waivers import require_not_waived, waived_names, waivers_of
from raftproof.checking.raft.property_selection import select_properties
from raftproof.checking.raft.random_runs import tightened
from raftproof.checking.raft.rule_effects import StepWatch
from raftproof.checking.raft.rules_loader import code_of, needs_full_audit, require_supported
from raftproof.checking.raft.stages.cases import CaseConstraint, case_name, smaller_cases
from raftproof.checking.raft.stages.deviations import (
    KnownDeviation,
    follow_deviation,
    has_deviation_to_follow,
    in_remaining_time,
    tolerating,
)
from raftproof.checking.raft.stages.differences import SUSPECTED, is_survey
from raftproof.checking.raft.stages.fewer_features import with_fewest_features
from raftproof.checking.raft.stages.headline import with_best_headline
from raftproof.checking.raft.stages.timed_search import search_by_order_of_timers
from raftproof.checking.raft.stages.waived_steps import (
    NEEDED,
    WATCHER,
    WaiverWatch,
    behaviours_needing,
    follow_waived_steps,
    needed_waivers,
)
from raftproof.checking.raft.system import BoundsConstraint, raft_system
from raftproof.checking.raft.term_by_term import by_terms, obstacles_to_terms, reduction_to, suits_terms, without_counts
from raftproof.common.errors import UsageError
from raftproof.common.resource_limits import (
    INTERRUPTED,
    Budget,
    Limit,
    LimitError,
    LimitKind,
    SearchLimits,
)
from raftproof.common.wording import listed
from raftproof.model import Property, System
from raftspec.properties import CATALOGUE

IGNORED_DEVIATIONS = "known deviations were ignored"

MAX_CONFIRMING_STATES = 10_000
"""How far a survey searches for a real behaviour that needs a waiver, if random walks have found none."""


class Route(NamedTuple):
    """How a check searches.

    Attributes:
        by_terms: Whether it goes term by term, which covers any number of crashes and similar events at no extra cost.
        widest: The bounds that its first search covers, which may be more than the check asks for.
    """

    by_terms: bool
    widest: Bounds


@dataclass(frozen=True)
class RaftCheck:
    """The description of a check, as plain values that can be sent to a worker. It implements `Splittable`.

    Attributes:
        design: The rules under test.
        properties: The names of the properties.
        mode: The search that the user has chosen, if any.
        code: The hash of the variant's code, from `code_of`. It ensures that workers and checkpoints use the same code.
        traces_code: Whether to measure which lines of the rules have run, which takes time.
        tour: The name of a tour (one long, predefined run) to follow instead of exploring all behaviours.
        fallback: Smaller bounds, with fixed candidates or cut links, for when the term-by-term search gives up.
        known_deviations: The kinds of deviation that the refinement property ignores, because an earlier check of the
            same rules has already searched for their consequences.
        custom_properties: The properties that the user has defined in Python. They cannot be sent to a worker.
        may_go_by_terms: False for a smaller level of a check that does not go term by term. The level would otherwise
            allow more crashes than the check.
        unlimited: The names of the bounds for which the check asks for any number. Their numbers in `bounds` apply only
            if the term-by-term search gives up, and the verdict is then at best inconclusive.
        named: The names of the bounds that the user has set, except those in `unlimited`. The verdict is about these.
        keeps_to_named: Whether no search may exceed the `named` bounds. That takes more states, so it is needed only
            after a finding has exceeded them.
        follows_waivers: Whether the steps that a design has waived are continued beyond the bounds.
        followed_waivers: The waived steps that an earlier check of the same rules has already continued.
    """

    bounds: Bounds
    design: Description
    properties: tuple[str, ...]
    mode: Mode | None
    symmetry: bool
    code: str
    traces_code: bool = True
    tour: str | None = None
    fallback: Bounds | None = None
    known_deviations: tuple[KnownDeviation, ...] = ()
    custom_properties: tuple[Property, ...] = ()
    may_go_by_terms: bool = True
    unlimited: tuple[str, ...] = ()
    named: tuple[str, ...] = ()
    keeps_to_named: bool = False
    follows_waivers: bool = True
    followed_waivers: tuple[KnownDeviation, ...] = ()

    @property
    def kept(self) -> tuple[str, ...]:
        """The names of the bounds that no search may exceed."""
        return self.named if self.keeps_to_named else ()

    @property
    def route(self) -> Route:
        """The route of this check. No other code decides whether a check goes term by term."""
        # That search reorders steps and keeps another history, which a user's predicate could notice.
        is_free = self.may_go_by_terms and not (self.mode or self.tour or self.custom_properties)
        # Sorting the steps by term would also lose their order in time, on which a design's timers depend.
        if is_free and suits_terms(self.bounds, self.properties) and not self.design.is_timed:
            return Route(by_terms=True, widest=without_counts(self.bounds, self.kept))
        return Route(by_terms=False, widest=self.bounds)

    def as_requested(self, bounds: Bounds) -> Bounds:
        """Return `bounds` with "any" wherever this check asks for any number."""
        values: dict[str, Any] = dict.fromkeys(self.unlimited, ANY)
        return replace(bounds, **values)

    def with_any_numbers(self) -> RaftCheck:
        """Return a check that asks for any number of each event that its search does not count."""
        names = tuple(name for name in UNCOUNTED if getattr(self.bounds, name))
        return replace(self, unlimited=names) if self.route.by_terms else self

    def with_fallback(self, smaller: Bounds | None) -> RaftCheck:
        """Return a check that uses the `smaller` bounds whenever it cannot go term by term."""
        return replace(self, fallback=smaller) if self.route.by_terms else replace(self, bounds=smaller or self.bounds)

    def parts(self, case: Case) -> list[Case]:
        return smaller_cases(case, self.bounds, counts_crashes=not self.route.by_terms)

    def name(self, case: Case) -> str:
        return case_name(case, self.bounds)

    def check(self, case: Case, **options: Any) -> ResultData:
        return check_case(self, case, options)

    def search(self, case: Case, **options: Any) -> ResultData:
        """Explore up to the first violation or deviation. The sampled runs of the suite replace this method."""
        return search_case(self, case, options)

    def verified_design(self) -> Description:
        """Return the design. Raises UsageError if its code differs from the hash in `code`."""
        if self.code != code_of(self.design):
            raise UsageError(f"the code of {self.design.name} has changed, or is different on {socket.gethostname()}")
        return self.design

    def system(self, case: Case, process: type[RaftProcess] = RaftProcess) -> System:
        if any(checked.over == "step" for checked in self.custom_properties):
            process = ProcessWithRefusals
        whole = raft_system(self.bounds, self.design, process)
        whole = replace(whole, audit=needs_full_audit(self.design))
        return replace(whole, constraint=CaseConstraint(self.bounds, case)) if case else whole


def new_check(
    bounds: Bounds,
    design: Description = STANDARD,
    only: Sequence[str | Property] = (),
    mode: Mode | None = None,
    symmetry: bool = True,
    named: Collection[str] = (),
) -> RaftCheck:
    """Return a check of the properties in `only`, which are names or user-defined. By default, it covers all of safety.

    Two more requirements keep a check from holding vacuously. The search must reach every situation that the bounds
    allow, and a `variant` must differ from the standard rules in some step. Raises UsageError for an unknown variant or
    property, and for a bound of "any" that the check cannot cover. `named` lists the bounds that the user has set.
    """
    require_supported(Tool.CHECK, design)
    bounds = without_features(bounds, design.omits)
    unlimited = bounds.unlimited
    require_not_waived(only, design)
    bounds = fitted(bounds.with_numbers(), design)
    available = [*raft_properties(bounds, design), *(on_request(bounds, design) if only else ())]
    own = tuple(checked for checked in only if isinstance(checked, Property))
    for checked in own:
        # The later stages and the reports recognize a built-in property by its name.
        if checked.name in (DIFFERS, *CATALOGUE, *(built_in.name for built_in in available)):
            raise UsageError(
                f"{checked.name!r} is the name of a built-in property: to check that property, pass its name as a "
                "string; otherwise, give your property another name"
            )
    names = [checked.name for checked in select_properties(available, only)]
    if not design.is_standard:
        names.append(DIFFERS)
    code = code_of(design)
    problem = RaftCheck(bounds, design, tuple(names), mode, symmetry, code, custom_properties=own, unlimited=unlimited)
    if unlimited and not problem.route.by_terms:
        raise refusal_of_any(problem)
    return replace(problem, named=tuple(sorted({*named} - {*unlimited})))


def refusal_of_any(problem: RaftCheck) -> UsageError:
    """Return the error for a check that asks for any number of events, but needs a search that counts them."""
    obstacles = obstacles_to_terms(problem.bounds, problem.properties)
    if problem.mode:
        obstacles.insert(0, f"{problem.mode} mode")
    if problem.custom_properties:
        obstacles.insert(0, "a user-defined property")
    if problem.design.is_timed:
        obstacles.insert(0, "a design that has timers")
    events = listed([UNCOUNTED[name][1] for name in problem.unlimited])
    return UsageError(
        f"cannot check any number of {events} with {obstacles[0]}, which needs a search that counts them: "
        f"expected a number in place of {ANY!r}"
    )


# 3. Deviations


def check_case(problem: RaftCheck, case: Case, options: dict[str, Any]) -> ResultData:
    """Explore one case, passing `options` to `run_check`, and search for the consequences of any deviation."""
    budget = Budget(SearchLimits(max_seconds=options.get("max_seconds"), max_memory=options.get("max_memory")), None)
    others = replace(problem, properties=tuple(name for name in problem.properties if name != REFINEMENT_NAME))

    def search_others(seconds: float | None) -> ResultData:
        return others.search(case, **options | {"max_seconds": seconds})

    result = first = problem.search(case, **options)
    if is_survey(problem.design):  # it only lists the waivers that the search needs
        return with_real_waivers(problem, case, result, options, budget)
    if has_deviation_to_follow(first):
        design = problem.design
        result = follow_deviation(
            first, design, problem.properties, problem.kept, budget, search_others, PropertyResult
        )
        refinement = [
            replace(checked, verdict="deviates") for checked in first.properties if checked.name == REFINEMENT_NAME
        ]
        properties = (*result.properties, *refinement)
        result = replace(
            result, properties=properties, complete=result.complete and not result.limit, seconds=budget.seconds
        )
    elif problem.known_deviations:  # the refinement has ignored some steps, so it has not been shown to hold
        if any(reduction.reason.alarm == REFINEMENT_NAME for reduction in result.narrowings):
            # A false alarm about the refinement has reduced the bounds for all properties. The others can do better.
            result = in_remaining_time(search_others, budget)
        rest = tuple(checked for checked in result.properties if checked.name != REFINEMENT_NAME)
        result = replace(result, properties=rest, warning=None if result.counterexample else IGNORED_DEVIATIONS)
    if problem.tour or first.sampled_runs:
        result = with_fewest_features(result, problem.design, budget)
    if result.complete and not result.counterexample and needed_waivers(result, problem.bounds.servers):
        Budget(SearchLimits(), options.get("progress")).note("continuing the waived steps with random runs")
        starts = (found for _, found in waived_steps(problem, case, result, options, budget))
        result = follow_waived_steps(
            result, starts, problem.bounds, problem.verified_design(), problem.properties, budget
        )
    return with_best_headline(result, {*problem.properties} - waived_names(problem.verified_design()), PropertyResult)


def waived_steps(
    problem: RaftCheck, case: Case, result: ResultData, options: dict[str, Any], budget: Budget
) -> Iterator[tuple[str, Counterexample]]:
    """Yield each new waiver that a search has needed, with a behaviour that needs it. Raises LimitError."""
    bounds, design = problem.bounds, problem.verified_design()

    def search(properties: list[Property]) -> Counterexample | None:
        remaining = options | {"max_seconds": budget.remaining_limits().max_seconds}
        found = search_for(replace(problem, traces_code=False), properties, case, remaining)
        if found.limit:
            is_time = found.has_reached(LimitKind.TIME)
            raise LimitError(Limit.at(LimitKind.TIME, budget.limits.max_seconds) if is_time else found.limit)
        return found.counterexample

    new = [needed.kind for needed in needed_waivers(result, bounds.servers) if needed not in problem.followed_waivers]
    waived = WaiverWatch(bounds, design, progress_properties(problem)).watched
    return behaviours_needing(new, waived, refinement_of(bounds, design), search)


def with_real_waivers(
    problem: RaftCheck, case: Case, result: ResultData, options: dict[str, Any], budget: Budget
) -> ResultData:
    """Return the result of a survey without the waivers that only abstract states have needed.

    They remain as `SUSPECTED` unless a search has ruled them out, because a check without them could be inconclusive.
    """
    if result.counterexample or not result.is_abstract:
        return result
    known = {needed.kind for needed in problem.followed_waivers}
    is_decided = False
    with suppress(LimitError):
        followed = tuple(KnownDeviation(kind, problem.bounds.servers) for kind in known)
        limited = options | {"max_states": MAX_CONFIRMING_STATES}
        for name, _ in waived_steps(replace(problem, followed_waivers=followed), case, result, limited, budget):
            known.add(name)
        is_decided = not problem.unlimited  # the exact search counts the events
    unseen = [needed.kind for needed in needed_waivers(result, 0) if needed.kind not in known]
    suspected = {SUSPECTED + name for name in unseen if not is_decided}
    return replace(result, covered=result.covered - {NEEDED + name for name in unseen} | suspected)


def progress_properties(
    problem: RaftCheck, steps: StepWatch | None = None, recovery: RecoveryMonitor | None = None
) -> list[Property]:
    """Return the properties of progress that a check names, whether or not its design waives them."""
    bounds, design = problem.bounds, problem.design
    monitor = recovery or RecoveryMonitor(bounds, design)
    every = (liveness_property(bounds, design, steps), monitor.as_property(), stability_property(bounds, design, steps))
    return [checked for checked in every if checked.name in problem.properties]


# 4. Symmetry


def search_case(problem: RaftCheck, case: Case, options: dict[str, Any]) -> ResultData:
    """Explore one case up to its first violation or deviation, and note the waivers that it needs."""
    bounds, design = problem.bounds, problem.verified_design()
    steps = StepWatch()
    recovery = RecoveryMonitor(bounds, design, steps)
    progress = progress_properties(problem, steps, recovery)
    properties = properties_of(problem, progress)
    is_watched = problem.follows_waivers and not problem.keeps_to_named and waivers_of(design)
    watch = WaiverWatch(bounds, design, progress if is_survey(design) else ()) if is_watched else None
    result = search_for(problem, [*properties, *(watch.properties if watch else ())], case, options)
    if any(checked.name == RECOVERY for checked in properties):
        result = replace(result, counts=asdict(recovery.survey.counts))
    if steps.has_differed:
        result = with_difference(result)
    return watch.noted_in(result) if watch else result


def search_for(problem: RaftCheck, properties: Sequence[Property], case: Case, options: dict[str, Any]) -> ResultData:
    """Explore one case, with only the symmetry that short runs of a user's rules suggest.

    If the rules turn out to treat even those servers differently, the search starts again without symmetry. It also
    starts again, with more inputs, if the rules turn out to need those that `NarrowProcess` omits.
    """
    bounds, design, route = problem.bounds, problem.verified_design(), problem.route
    options = {
        "mode": problem.mode,
        "bounds": bounds.to_dict(),
        "measure_coverage": partial(covered_by, bounds, design, problem.tour is None, problem.traces_code),
        "tour": TOURS[problem.tour].for_engine() if problem.tour else None,
        "finer_key": every_own_field if problem.design.is_user_defined and design.own_fields else None,
        **options,
    }

    def search(groups: Sequence[list[int]] = (), **options: Any) -> ResultData:
        with suppress(OmittedInputError):
            return search_in(with_groups(problem.system(case, NarrowProcess), groups), options)
        # New rules each time, because a search may have changed their attributes.
        return search_in(with_groups(problem.system(case), groups), options)

    def search_in(system: System, options: dict[str, Any]) -> ResultData:
        if route.by_terms:
            return search_by_terms(problem, route.widest, case, system, properties, options)
        if design.is_timed and may_order_timers(problem, system, properties):
            return search_by_order_of_timers(bounds, case, system, properties, options)
        return run_check(system, properties, **options)

    if any(checked.name.removeprefix(WATCHER) in TIMED_PROPERTIES for checked in properties):
        return search(symmetry=False, **options)
    uses_symmetry = problem.symmetry and bounds.is_symmetric and not problem.tour
    try:
        groups = interchangeable_servers(bounds, design) if uses_symmetry and problem.design.is_user_defined else []
    except KeyboardInterrupt:  # as in a search, this is also how a worker ends a rule that never returns
        return replace(blank_result(mode="", complete=False), limit=INTERRUPTED, bounds=bounds.to_dict())
    with suppress(AsymmetryError):
        return search(groups, symmetry=problem.symmetry, **options)
    options["fingerprints"] = False  # fingerprints with and without symmetry cannot be compared
    return search(symmetry=False, **options)


def properties_of(problem: RaftCheck, progress: Sequence[Property]) -> list[Property]:
    """Return the built-in properties that a check names, and the user's own."""
    bounds, design = problem.bounds, problem.design
    runs_own_timers = any(name in TIMED_PROPERTIES for name in problem.properties) and design.changes_timers
    known = [
        *(tolerating(checked, problem.known_deviations, bounds, design) for checked in raft_properties(bounds, design)),
        *progress,
        differs_from_raft(bounds, design, runs_own_timers),
    ]
    wanted = set(problem.properties) - waived_names(design)
    wanted |= {weaker.property.name for name, weaker in COMMITTED_SOMEWHERE.items() if name in problem.properties}
    own = (with_core_classes(checked) if checked.over == "step" else checked for checked in problem.custom_properties)
    return [*own, *(checked for checked in known if checked.name in wanted)]


# 5. Searches


def search_by_terms(
    problem: RaftCheck,
    widest: Bounds,
    case: Case,
    system: System,
    properties: Sequence[Property],
    options: dict[str, Any],
) -> ResultData:
    """Search term by term. If that gives up, run the usual searches, which may cover less than the check asks for.

    They allow only as many events as the bounds specify, and use `RaftCheck.fallback` if it is set.
    """
    narrower = problem.fallback or problem.bounds

    def first_attempt(search_options: SearchOptions) -> SearchAttempt:
        # The exact counts give simpler counterexamples, so an alarm is first confirmed with them.
        uncounted = [] if widest == problem.bounds else [replace(system, constraint=BoundsConstraint(widest))]
        confirming = replace(search_options, confirming_systems=(system, *uncounted))
        if widest != without_counts(problem.bounds, problem.named):  # a situation must occur within the named bounds
            confirming = replace(confirming, witness_system=by_terms(system, problem.bounds, case, problem.named))
        return SearchAttempt("abstraction", by_terms(system, problem.bounds, case, problem.kept), confirming)

    # All searches share their processes, because the audit watches the attributes of those objects.
    exact = replace(system, constraint=BoundsConstraint(narrower), permute=None) if problem.fallback else system
    result = run_check(exact, properties, first_attempt=first_attempt, **options)
    if result.counterexample:
        return replace(result, bounds=bounds_containing(result.counterexample, problem).to_dict())
    if result.clock_failure and not result.by_epochs and (problem.unlimited or narrower != problem.bounds):
        return narrowed(result, narrower, problem.unlimited)
    return result


def may_order_timers(problem: RaftCheck, system: System, properties: Sequence[Property]) -> bool:
    """Return whether a check may begin with `search_by_order_of_timers`, which is a search in abstraction mode."""
    return problem.mode in (None, "abstraction") and not problem.tour and may_merge_states(system, properties)


def narrowed(result: ResultData, bounds: Bounds, unlimited: Collection[str]) -> ResultData:
    """Mark a result as covering only `bounds`, which are smaller than the bounds that the check asks for.

    A situation that was reached is also reachable in the larger bounds. Every other property becomes inconclusive.
    """
    assert result.clock_failure is not None
    properties = tuple(
        checked if checked.witness_depth is not None else replace(checked, verdict="inconclusive")
        for checked in result.properties
    )
    reduction = reduction_to(bounds, unlimited, result.clock_failure)
    return replace(result, properties=properties, narrowings=(reduction,), bounds=bounds.to_dict())


def bounds_containing(found: Counterexample, problem: RaftCheck) -> Bounds:
    """Return the bounds of a check, with the `UNCOUNTED` bounds raised far enough to allow the behaviour `found`."""
    widest = problem.route.widest
    if widest == problem.bounds:
        return problem.bounds
    needed = tightened(widest, problem.design, found.events)
    counts: dict[str, Any] = {name: max(getattr(problem.bounds, name), getattr(needed, name)) for name in UNCOUNTED}
    return replace(problem.bounds, **counts)
