"""The stages that every check of Raft goes through, from its bounds to its verdict.

`raftproof check`, the suite, `raftproof mutants` and `check_raft` all use this pipeline. So does the safety check of
each row of `raftproof fault-tolerance`, although its cells list their states with the engine directly.

Each stage calls the next one, and the functions below are in the same order:

1. **Levels** (`run_levels`). If the user has left some bounds unset, smaller bounds are explored first. Each set of
   bounds is a *level*. The check ends when it finds a violation, or reaches any limit other than the depth limit.
2. **Cases** (`run_cases`). A large level is divided into independent parts, which run on workers. Each *case* fixes the
   terms in which some events occur. A case that runs out of memory is divided again.
3. **Deviations** (`check_case`). A *deviation* is a step that the specification forbids. If the search finds one,
   random runs continue from that step to look for a violation. If they find none, the case is searched again without
   the refinement property.
4. **Symmetry** (`search_case`). If the rules treat the servers differently, the search is repeated without symmetry.
5. **Searches** (`run_searches`). The term-by-term search is tried first, if it applies. It covers any number of crashes
   and similar events. If it gives up, the usual searches of `raftproof.checking.engine.modes` run instead. They allow
   only as many events as the bounds specify, and they use the smaller bounds in `RaftCheck.fallback` if those are set.
   They may therefore cover less than the check has announced, in which case the result contains a `Narrowing`.

The suite and `raftproof mutants` set all their bounds, and run each exploration on a single worker. Their checks
therefore have only one level and one case, and start at stage 3.
"""

import gc
import socket
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import asdict, dataclass, field, fields, replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from raftimpl.core.raft import Raft
from raftimpl.timers import Timers, timers_of
from raftproof.checking.engine import Counterexample, Mode, PropertyResult, Result
from raftproof.checking.engine.case_split import WHOLE, WORKERS_LOST, Case, CaseSplit
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.modes import SearchAttempt
from raftproof.checking.engine.result import blank_result
from raftproof.checking.engine.runner import run_check
from raftproof.checking.engine.symmetry import AsymmetryError
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.coverage.core_branches import DIFFERS, covered_by, differs_from_raft
from raftproof.checking.raft.coverage.result import RaftResult, with_coverage
from raftproof.checking.raft.coverage.tours import TOURS
from raftproof.checking.raft.liveness.recovery import RECOVERY, RecoveryMonitor
from raftproof.checking.raft.process import ProcessWithRefusals, RaftProcess, has_fixed_members
from raftproof.checking.raft.properties import on_request, raft_properties
from raftproof.checking.raft.properties.reachability import reachability_of_changes
from raftproof.checking.raft.properties.refinement import NAME
from raftproof.checking.raft.properties.user_defined import with_core_classes
from raftproof.checking.raft.property_selection import select_properties
from raftproof.checking.raft.rules_loader import Variant, code_of, needs_full_audit, variant_named
from raftproof.checking.raft.stages.cases import CaseConstraint, case_name, smaller_cases
from raftproof.checking.raft.stages.deviations import (
    KnownDeviation,
    consequence_of,
    is_deviation,
    tightened,
    tolerating,
)
from raftproof.checking.raft.stages.levels import smaller_levels
from raftproof.checking.raft.system import BoundsConstraint, raft_system
from raftproof.checking.raft.term_by_term import UNCOUNTED, by_terms, narrowing_to, suits_terms, without_counts
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.capacity import default_memory
from raftproof.common.errors import UsageError, unknown_name
from raftproof.common.resource_limits import (
    INTERRUPTED,
    Budget,
    Limit,
    LimitError,
    LimitKind,
    SearchLimits,
    SearchProgress,
)
from raftproof.common.worker_pool import Tasks, WorkerLostError
from raftproof.model import Network, Property, PropertyKind, System
from raftspec.properties import CATALOGUE

LARGE_SIZE = 24
"""A search is divided among the cores if servers * terms * log entries is at least this. The default bounds give 18.

Each case starts a process and repeats the states that it shares with others, so dividing a smaller search gains
nothing.
"""

IGNORED_DEVIATIONS = "known deviations were ignored"

ShowProgress = Callable[[SearchProgress], None]


@dataclass(frozen=True)
class RaftCheck:
    """The description of a check, as plain values that can be sent to a worker. It implements `Splittable`.

    Attributes:
        variant: The rules under test, usually as a name for `variant_named`. None stands for the standard rules.
        properties: The names of the properties.
        mode: The search that the user has chosen, if any.
        code: The hash of the variant's code, from `code_of`. It ensures that workers and checkpoints use the same code.
        traces_code: Whether to measure which lines of the rules have run, which takes time.
        tour: The name of a tour (one long, predefined run) to follow instead of exploring all behaviours.
        fallback: Smaller bounds, with fixed candidates or cut links. They replace `bounds` if the term-by-term search
            does not apply or gives up.
        known_deviations: The kinds of deviation that the refinement property ignores, because an earlier check of the
            same rules has already searched for their consequences.
        custom_properties: The properties that the user has defined in Python. They cannot be sent to a worker.
    """

    bounds: Bounds
    variant: Variant
    properties: tuple[str, ...]
    mode: Mode | None
    symmetry: bool
    code: str
    traces_code: bool = True
    tour: str | None = None
    fallback: Bounds | None = None
    known_deviations: tuple[KnownDeviation, ...] = ()
    custom_properties: tuple[Property, ...] = ()

    @property
    def goes_by_terms(self) -> bool:
        """Whether the check explores term by term, which covers any number of crashes at no extra cost."""
        # That search reorders steps and keeps another history, which a predicate could notice.
        if self.custom_properties:
            return False
        return self.mode is None and self.tour is None and suits_terms(self.bounds, self.properties)

    def parts(self, case: Case) -> list[Case]:
        return smaller_cases(case, self.bounds, counts_crashes=not self.goes_by_terms)

    def name(self, case: Case) -> str:
        return case_name(case, self.bounds)

    def check(self, case: Case, **options: Any) -> Result:
        return check_case(self, case, options)

    def search(self, case: Case, **options: Any) -> Result:
        """Explore up to the first violation or deviation. The sampled runs of the suite replace this method."""
        return search_case(self, case, options)

    def rules(self) -> type[Raft]:
        """Return the class of the rules. Raises UsageError if their code differs from the hash in `code`."""
        if self.code != code_of(self.variant):
            raise UsageError(f"the code of {self.variant} has changed, or is different on {socket.gethostname()}")
        return variant_named(self.variant)

    def system(self, case: Case) -> System:
        sees_steps = any(checked.over == "step" for checked in self.custom_properties)
        process = ProcessWithRefusals if sees_steps else RaftProcess
        whole = raft_system(self.bounds, variant_named(self.variant), process)
        whole = replace(whole, audit=needs_full_audit(self.variant))
        return replace(whole, constraint=CaseConstraint(self.bounds, case)) if case else whole


def new_check(
    bounds: Bounds,
    variant: Variant = None,
    only: Sequence[str | Property] = (),
    mode: Mode | None = None,
    symmetry: bool = True,
) -> RaftCheck:
    """Return a check of the properties in `only`, which are names or user-defined. By default, it covers all of safety.

    Two more requirements keep a check from holding vacuously. The search must reach every situation that the bounds
    allow, and a `variant` must differ from the standard rules in some step. Raises UsageError for an unknown variant or
    property.
    """
    rules = variant_named(variant)
    available = [*raft_properties(bounds, rules), *(on_request(bounds, rules) if only else ())]
    own = tuple(checked for checked in only if isinstance(checked, Property))
    for checked in own:
        # The later stages and the reports recognize a built-in property by its name.
        if checked.name in (DIFFERS, *CATALOGUE, *(built_in.name for built_in in available)):
            raise UsageError(
                f"{checked.name!r} is the name of a built-in property: to check that property, pass its name as a "
                "string; otherwise, give your property another name"
            )
    names = [checked.name for checked in select_properties(available, only)]
    if variant:
        names.append(DIFFERS)
    return RaftCheck(bounds, variant, tuple(names), mode, symmetry, code_of(variant), custom_properties=own)


@checks_arguments
def check_raft(
    bounds: Bounds | None = None,
    rules: type[Raft] = Raft,
    *,
    properties: Collection[str | Property] = (),
    max_states: int | None = None,
    max_seconds: float | None = None,
    **changed_bounds: Any,
) -> RaftResult:
    """Explore every behaviour of a Raft cluster, as `raftproof check` does if it is given all these bounds.

    Args:
        bounds: The size of the cluster, and the events that may occur. The default is `Bounds()`.
        rules: The class that the servers run: `Raft` or a subclass.
        properties: The properties to check, instead of all built-in safety properties. Each is either the name of a
            built-in property, such as "Election Safety", or your own property, such as `always(name, predicate)`. Your
            predicate receives each server as a `ModelNode`, whose attribute `server` is its `ServerState`.
        max_states: The maximum number of distinct states to explore.
        max_seconds: The time limit.
        **changed_bounds: Fields of `Bounds`, such as `servers=2`. They replace the values in `bounds`.

    Returns:
        The verdict, the statistics, and what was not covered. The verdict is "vacuous" if a method that `rules`
        overrides never ran. A counterexample may need larger bounds than those that you gave, so use `Result.bounds` to
        execute it again.

    Raises:
        UsageError: An argument is invalid, or a property is unknown or does not apply within the bounds.
        ModelError: One of your predicates raises an exception, or does not return True or False.

    Examples:
        >>> check_raft(servers=2, terms=1, writes=0).verdict
        'holds'
        >>> from raftproof import always
        >>> no_commit = always("Nothing is committed", lambda node: node.server.commit_index == 0)
        >>> check_raft(Bounds(servers=2, terms=1), properties=["Election Safety", no_commit]).counterexample.violated
        'Nothing is committed'
    """
    known = [bound.name for bound in fields(Bounds)]
    for name in changed_bounds:
        if name not in known:
            similar = [*known, "properties", "max_states", "max_seconds"]
            raise unknown_name("argument", name, similar, "expected a field of Bounds, such as servers")
    bounds = replace(bounds or Bounds(), **changed_bounds)
    problem = new_check(bounds, None if rules is Raft else rules, tuple(properties))
    (level,) = run_levels([problem], Resources(SearchLimits(max_states=max_states, max_seconds=max_seconds)))
    return level.result


class LevelResult(NamedTuple):
    """The bounds of a level, and the result of exploring it, which may be incomplete."""

    bounds: Bounds
    result: RaftResult


@dataclass(frozen=True)
class Resources:
    """The limits, workers and storage that a check may use.

    Attributes:
        limits: The limits of the search. The limits on time and states apply to all levels together.
        tasks: The workers that explore cases.
        threads: The number of threads for a search in this process. By default, there is one for each core.
        cases: The minimum number of cases for the last level, if the user has chosen it.
        checkpoint: The directory in which finished cases are saved.
        is_distributed: Whether the workers run on other machines.
    """

    limits: SearchLimits = field(default_factory=SearchLimits)
    tasks: Tasks = field(default_factory=Tasks)
    threads: int | None = None
    cases: int | None = None
    checkpoint: Path | None = None
    is_distributed: bool = False


class CheckObserver:
    """Receives the progress of a check. This class ignores it all, and the command line has a subclass that prints."""

    def searching(self) -> AbstractContextManager[ShowProgress | None]:
        """Return a context manager that surrounds a search in this process, and provides its progress callback."""
        return nullcontext()

    def on_note(self, text: str) -> None:
        """Receive a progress message about the cases, such as the outcome of one that has finished."""

    def on_level(self, level: LevelResult) -> None:
        """Receive the result of a level that has just ended."""


# 1. Levels


def plan_levels(problem: RaftCheck, named: Collection[str], only: Sequence[str] = ()) -> list[RaftCheck]:
    """Return checks with growing bounds, ending with `problem`. Bounds that the user has `named` stay the same."""
    fixed = {*named, "crashes"} if problem.goes_by_terms else named  # term by term, crashes cost nothing
    levels = []
    for bounds in smaller_levels(problem.bounds, fixed, only):
        level = replace(problem, bounds=bounds, traces_code=False)
        if level.goes_by_terms and not problem.goes_by_terms:  # it must not allow more crashes than the last level
            level = replace(level, mode="abstraction")
        levels.append(level)
    return [*levels, problem]


def run_levels(
    plan: Sequence[RaftCheck], resources: Resources, observer: CheckObserver | None = None
) -> list[LevelResult]:
    """Explore the levels in order, and stop early at a violation, a limit or Ctrl-C.

    Returns the results of the explored levels. The last result contains the verdict of the whole check.
    """
    observer = observer or CheckObserver()
    budget = Budget(resources.limits, None)
    levels: list[LevelResult] = []
    for problem in plan:
        previous = levels[-1].result if levels else None
        is_last = problem is plan[-1]
        if previous is not None and (previous.deviation or previous.limit) and not is_last:
            continue  # no larger level can hold, so all that remains is to search the full bounds for a violation
        explore = partial(run_cases, problem, resources, observer, is_last)
        earlier_states = sum(level.result.states for level in levels)
        result = within_remaining_limits(explore, problem.bounds, resources.limits, budget, earlier_states)
        if previous is not None and previous.deviation and not (result.counterexample or result.deviation):
            bounds = bounds_containing(previous.deviation, problem)
            result = replace(result, deviation=previous.deviation, bounds=bounds.to_dict())
        levels.append(LevelResult(problem.bounds, with_coverage(result, problem.bounds, problem.variant)))
        observer.on_level(levels[-1])
        # Unlike time, depth is not used up: larger bounds may have a violation within the same number of steps.
        if result.counterexample or (result.limit and not result.has_reached(LimitKind.DEPTH)):
            break
    return levels


def within_remaining_limits(
    explore: Callable[[SearchLimits], Result], bounds: Bounds, limits: SearchLimits, budget: Budget, earlier_states: int
) -> Result:
    """Call `explore` with the time and the states that the earlier levels have left, and return its result.

    If the search reaches one of these limits, the result reports the user's original limit instead of the remainder.
    """
    started = budget.seconds
    states_left = limits.max_states and max(1, limits.max_states - earlier_states)
    try:
        if earlier_states and not gc.isenabled():
            gc.collect()  # otherwise the tables of the previous level would count against the memory limit
        result = explore(replace(budget.remaining_limits(), max_states=states_left))
    except KeyboardInterrupt:
        return result_without_statistics(bounds, INTERRUPTED, budget.seconds - started)
    except WorkerLostError:
        return result_without_statistics(bounds, WORKERS_LOST, budget.seconds - started)
    for kind, given in ((LimitKind.TIME, limits.max_seconds), (LimitKind.STATES, limits.max_states)):
        if result.has_reached(kind):
            return replace(result, limit=Limit.at(kind, given))
    return result


def result_without_statistics(bounds: Bounds, limit: Limit, seconds: float) -> Result:
    """Return the result of a level that ended before any search had reported back."""
    blank = blank_result(mode="", complete=False)
    return replace(blank, limit=limit, seconds=seconds, loses_messages=bounds.lossy, bounds=bounds.to_dict())


# 2. Cases


def run_cases(
    level: RaftCheck, resources: Resources, observer: CheckObserver, is_last: bool, limits: SearchLimits
) -> Result:
    """Explore one level, either in this process or divided into cases that run on workers."""
    tasks = resources.tasks
    # A single case would leave nothing to resume or to distribute.
    wants_cases = bool(resources.checkpoint or resources.is_distributed)
    # Each case would get the whole of `max_states`, and the verdict would then depend on the number of cores.
    uses_cores = tasks.width > 1 and limits.max_states is None
    cases = 2 if (wants_cases or uses_cores) and is_worth_dividing(level) else 1
    if is_last:
        cases = resources.cases or (2 if wants_cases else cases)
    runs_here = cases == 1 and not (wants_cases or resources.cases or limits.max_memory)
    if limits.max_memory is None and tasks.shares_memory:
        limits = replace(limits, max_memory=default_memory())
    if runs_here:
        with observer.searching() as progress:
            return level.check(WHOLE, workers=resources.threads, progress=progress, **asdict(limits))
    return CaseSplit(level, tasks, limits, resources.checkpoint, observer.on_note).run(cases)


def is_worth_dividing(level: RaftCheck) -> bool:
    """Return whether a search is large and would otherwise use only one core. bfs mode has its own threads."""
    bounds = level.bounds
    if bounds.candidates:  # fixed candidates make a search far smaller than its numbers suggest
        return False
    uses_abstraction = level.mode in (None, "abstraction") and bounds.network is Network.DUPLICATING
    entries = bounds.writes + bounds.changes
    divides_well = entries > 0 and bounds.terms > 1  # a case fixes the term of each entry
    size = bounds.all_servers * bounds.terms * (entries + 1)  # one more for the no-op of a leader
    return uses_abstraction and divides_well and size >= LARGE_SIZE and bool(level.parts(WHOLE))


# 3. Deviations


def check_case(problem: RaftCheck, case: Case, options: dict[str, Any]) -> Result:
    """Explore one case, passing `options` to `run_check`, and search for the consequences of any deviation.

    If the refinement is the only property that must always hold, a deviation is itself the counterexample.
    """
    if problem.fallback and not problem.goes_by_terms:
        problem = replace(problem, bounds=problem.fallback, fallback=None)
    budget = Budget(SearchLimits(max_seconds=options.get("max_seconds"), max_memory=options.get("max_memory")), None)
    result = problem.search(case, **options)
    invariants = [checked for checked in result.properties if checked.kind is PropertyKind.ALWAYS]
    if is_deviation(result.counterexample) and len(invariants) > 1:
        result = replace(follow_deviation(problem, case, options, result, budget), seconds=budget.seconds)
    elif problem.known_deviations:  # the refinement has ignored some steps, so it has not been shown to hold
        if any(narrowing.reason.alarm == NAME for narrowing in result.narrowings):
            # A false alarm about the refinement has reduced the bounds for all properties. The others can do better.
            result = search_without_refinement(problem, case, options, budget)
        others = tuple(checked for checked in result.properties if checked.name != NAME)
        result = replace(result, properties=others, warning=None if result.counterexample else IGNORED_DEVIATIONS)
    found = result.counterexample or result.deviation
    if problem.tour and found:  # report the counts that the counterexample needs, not those of the whole tour
        bounds = tightened(Bounds.from_dict(result.bounds), variant_named(problem.variant), found.events)
        result = replace(result, bounds=bounds.to_dict())
    return result


def follow_deviation(problem: RaftCheck, case: Case, options: dict[str, Any], first: Result, budget: Budget) -> Result:
    """Search for a violation after the deviation that the result `first` contains.

    Random continuations come first. If they violate nothing, the case is searched again without the refinement
    property. If that finds no violation either, the returned result reports the deviation.
    """
    deviation = first.counterexample
    assert deviation is not None
    (refinement,) = [replace(checked, verdict="deviates") for checked in first.properties if checked.name == NAME]
    bounds = Bounds.from_dict(first.bounds)
    try:
        found = consequence_of(deviation, bounds, variant_named(problem.variant), problem.properties, budget)
    except (LimitError, KeyboardInterrupt) as error:
        limit = error.limit if isinstance(error, LimitError) else INTERRUPTED
        result = replace(first, counterexample=None, complete=False, limit=limit, properties=())
    else:
        if found:
            violated = PropertyResult(found.counterexample.violated, PropertyKind.ALWAYS, "violated")
            properties = (violated, refinement)
            return replace(
                first, counterexample=found.counterexample, bounds=found.bounds.to_dict(), properties=properties
            )
        result = search_without_refinement(problem, case, options, budget)
    if result.counterexample:
        return result
    return replace(result, properties=(*result.properties, refinement), deviation=deviation, bounds=bounds.to_dict())


def search_without_refinement(problem: RaftCheck, case: Case, options: dict[str, Any], budget: Budget) -> Result:
    """Search a case a second time, for all other properties, in the time that is left."""
    others = replace(problem, properties=tuple(name for name in problem.properties if name != NAME))
    result = others.search(case, **options | {"max_seconds": budget.remaining_limits().max_seconds})
    if result.has_reached(LimitKind.TIME):
        return replace(result, limit=Limit.at(LimitKind.TIME, options["max_seconds"]))
    return result


# 4. Symmetry


def search_case(problem: RaftCheck, case: Case, options: dict[str, Any]) -> Result:
    """Explore one case up to its first violation or deviation.

    If the rules turn out to treat the servers differently, the search starts again without symmetry reduction.
    """
    bounds, rules = problem.bounds, problem.rules()
    recovery = RecoveryMonitor(bounds, rules)
    properties = properties_of(problem, recovery)
    options = {
        "mode": problem.mode,
        "bounds": bounds.to_dict(),
        "measure_coverage": partial(covered_by, bounds, rules, problem.tour is None, problem.traces_code),
        "tour": TOURS[problem.tour].for_engine() if problem.tour else None,
        **options,
    }
    search = partial(run_searches, problem, case, properties)
    if RECOVERY in problem.properties:  # Recovery's random choices depend on the order of the servers
        return replace(search(symmetry=False, **options), counts=asdict(recovery.survey.counts))
    with suppress(AsymmetryError):
        return search(symmetry=problem.symmetry, **options)
    options["fingerprints"] = False  # fingerprints with and without symmetry cannot be compared
    return search(symmetry=False, **options)


def properties_of(problem: RaftCheck, recovery: RecoveryMonitor) -> list[Property]:
    """Return the built-in properties that a check names, and the user's own.

    If the rules do not support membership changes, the search is not required to reach situations that involve them.
    """
    bounds, rules = problem.bounds, variant_named(problem.variant)
    runs_own_timers = RECOVERY in problem.properties and timers_of(rules) is not Timers
    known = [
        *(tolerating(checked, problem.known_deviations, bounds, rules) for checked in raft_properties(bounds, rules)),
        *(checked for checked in on_request(bounds, rules) if checked.name != RECOVERY),
        recovery.as_property(),
        differs_from_raft(bounds, runs_own_timers),
    ]
    wanted = set(problem.properties)
    if has_fixed_members(rules):
        wanted -= {situation.property.name for situation in reachability_of_changes(bounds.servers)}
    own = (with_core_classes(checked) if checked.over == "step" else checked for checked in problem.custom_properties)
    return [*own, *(checked for checked in known if checked.name in wanted)]


# 5. Searches


def run_searches(problem: RaftCheck, case: Case, properties: Sequence[Property], **options: Any) -> Result:
    """Search term by term if that applies, and then run the usual searches until one reaches a verdict."""
    system = problem.system(case)  # new rules each time, because a search may have changed their attributes
    if not problem.goes_by_terms:
        return run_check(system, properties, **options)
    announced = without_counts(problem.bounds)
    narrower = problem.fallback or problem.bounds

    def search_by_terms(search_options: SearchOptions) -> SearchAttempt:
        # The exact counts give simpler counterexamples, so an alarm is first confirmed with them.
        uncounted = [] if announced == problem.bounds else [replace(system, constraint=BoundsConstraint(announced))]
        confirming = replace(search_options, confirming_systems=(system, *uncounted))
        return SearchAttempt("abstraction", by_terms(system, problem.bounds, case), confirming)

    # All searches share their processes, because the audit watches the attributes of those objects.
    exact = replace(system, constraint=BoundsConstraint(narrower), permute=None) if problem.fallback else system
    result = run_check(exact, properties, first_attempt=search_by_terms, **options)
    if result.counterexample:
        return replace(result, bounds=bounds_containing(result.counterexample, problem).to_dict())
    if result.clock_failure and not result.by_epochs and narrower != announced:
        return narrowed(result, narrower)
    return result


def narrowed(result: Result, bounds: Bounds) -> Result:
    """Mark a result as covering only `bounds`, which are smaller than the bounds that the check has announced.

    A situation that was reached is also reachable in the larger bounds. Every other property becomes inconclusive.
    """
    assert result.clock_failure is not None
    properties = tuple(
        checked if checked.witness_depth is not None else replace(checked, verdict="inconclusive")
        for checked in result.properties
    )
    narrowing = narrowing_to(bounds, result.clock_failure)
    return replace(result, properties=properties, narrowings=(narrowing,), bounds=bounds.to_dict())


def bounds_containing(found: Counterexample, problem: RaftCheck) -> Bounds:
    """Return the bounds of a check, with the `UNCOUNTED` bounds raised far enough to allow the behaviour `found`."""
    announced = without_counts(problem.bounds)
    if not problem.goes_by_terms or announced == problem.bounds:
        return problem.bounds
    needed = tightened(announced, variant_named(problem.variant), found.events)
    counts: dict[str, Any] = {name: max(getattr(problem.bounds, name), getattr(needed, name)) for name in UNCOUNTED}
    return replace(problem.bounds, **counts)
