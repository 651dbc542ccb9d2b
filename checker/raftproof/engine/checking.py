"""`check`: one call for all engines."""

import gc
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, get_args

from raftproof.budget import LimitError, Limits, Progress, peak_memory
from raftproof.engine.audit.determinism import verify_deterministic
from raftproof.engine.audit.orbits import verify_symmetric
from raftproof.engine.audit.unused import Usage
from raftproof.engine.audit.variables import Variables
from raftproof.engine.liveness import Behaviours
from raftproof.engine.monitor import Monitor, require_distinct_names
from raftproof.engine.reference import ReferenceSearch
from raftproof.engine.result import Arc, Counterexample, PropertyResult, Result, Unused
from raftproof.engine.semantics import Semantics
from raftproof.engine.shrinking import counterexample, explained
from raftproof.errors import UsageError
from raftproof.model import Kind, Network, Property, System, Value
from raftproof.verdict import Verdict

if TYPE_CHECKING:
    from raftproof.engine.bfs.search import ExactSearch
    from raftproof.engine.covering.search import CoveringSearch
    from raftproof.engine.merging.search import MergingSearch

Search: TypeAlias = "CoveringSearch | ExactSearch | MergingSearch | ReferenceSearch"
Mode = Literal["covering", "exact", "merging", "reference"]
MODES: tuple[Mode, ...] = get_args(Mode)

NO_TRANSITION = "the model has no transition: no input or message changes its initial state"


def check(
    system: System,
    properties: Sequence[Property],
    *,
    mode: Mode | None = None,
    symmetry: bool = True,
    max_states: int | None = None,
    max_depth: int | None = None,
    max_seconds: float | None = None,
    max_memory: int | None = None,
    workers: int | None = None,
    progress: Callable[[Progress], None] | None = None,
    bounds: dict[str, Any] | None = None,
    fingerprints: bool = False,
    trace_arcs: Callable[[list[tuple[Value, Value]]], frozenset[Arc]] | None = None,
) -> Result:
    """Explore every behaviour of a system and check the properties.

    - Mode "covering" keeps only maximal networks, which is exact for safety on DUPLICATING networks.
    - Mode "exact" visits every state, finds shortest counterexamples and decides all kinds of properties.
    - Mode "reference" does the same in the simplest way, without compiled code and symmetry.
    - Mode "merging" explores states with equal summaries as one (`System.summarize`), and reaches furthest. If a merged
      state violates a property, mode "covering" decides; the result names the mode that decided.

    The default is "covering" where it applies, otherwise "exact". For large systems, these two run compiled code on
    `workers` threads (default: one per core). If `symmetry` is set and the system has a `permute`, states that differ
    only in process names are explored once.

    For the limits, see `raftproof.budget`. `progress` is called a few times a second. `bounds` describes the
    model's own limits; it is copied to the result. For `fingerprints`, see `Result`. `trace_arcs` gets the judged
    steps as (state, input), and returns `Result.arcs`.

    Raises UsageError for invalid arguments, ModelError for a model that is not deterministic (see
    `raftproof.engine.audit.determinism`). Ctrl-C and lack of memory end the exploration with the verdict "inconclusive"
    and the figures reached.
    """
    if not isinstance(symmetry, bool) or (workers is not None and workers < 1):
        raise UsageError(f"symmetry must be True or False and workers at least 1, not {symmetry!r} and {workers!r}")
    properties = (properties,) if isinstance(properties, Property) else tuple(properties)
    properties = (*properties, *filter(None, (getattr(checked, "witness", None) for checked in properties)))
    require_distinct_names(properties)
    limits = Limits(max_states, max_depth, max_seconds, max_memory)
    can_cover = system.network is Network.DUPLICATING and not any(p.kind.needs_all_states for p in properties)
    mode = mode or ("covering" if can_cover else "exact")
    if mode not in MODES:
        raise UsageError(f"mode must be one of {', '.join(MODES)}, not {mode!r}")
    arguments = system, properties, limits, progress, symmetry, workers
    search = _new_search(mode, *arguments)
    with without_garbage_collection():
        _run(search)
        if not search.limit and (reason := getattr(search, "undecided", None)):
            budget, mode = search.budget, "covering"
            budget.note(f"{reason}: exploring again in covering mode")
            search = _new_search(mode, *arguments)
            search.budget.continue_from(budget)
            gc.collect()  # the tables of the first search
            _run(search)
        result = _result(search, mode, bounds or {})
    if trace_arcs and result.complete:
        result = replace(result, arcs=trace_arcs(_judged_steps(search)))
    if fingerprints and result.complete and hasattr(search, "combinations"):
        return replace(result, fingerprints=search.combinations.fingerprints())
    return result


def _new_search(
    mode: Mode,
    system: System,
    properties: Sequence[Property],
    limits: Limits,
    progress: Callable[[Progress], None] | None,
    symmetry: bool,
    workers: int | None,
) -> Search:
    if mode == "reference":
        return ReferenceSearch(system, properties, limits, progress)
    from raftproof.engine.bfs.recovery import CompleteSearch
    from raftproof.engine.covering.search import CoveringSearch  # a server must not load numpy
    from raftproof.engine.merging.search import MergingSearch

    if mode == "merging":
        return MergingSearch(system, properties, limits, progress, symmetry)
    compiled = CoveringSearch if mode == "covering" else CompleteSearch
    return compiled(system, properties, limits, progress, symmetry, workers)


def _step_monitor(search: Search) -> Monitor:
    return search.monitor if isinstance(search, ReferenceSearch) else search.tables.monitor


def _judged_steps(search: Search) -> list[tuple[Value, Value]]:
    """Return the steps that the scenario has allowed, without the renamings that only verify the symmetry."""
    judged = {(before, input) for _, before, input in _step_monitor(search).judged_steps}
    return [(before, input) for _, before, input in search.answers().steps if (before, input) in judged]


def _check_start(search: Search) -> None:
    if broken := search.monitor.broken_by_start(search.semantics.first_steps):
        search.counterexample = counterexample(search.semantics, broken, [])


def _check_behaviours(search: Search) -> None:
    """Decide deadlock and liveness, after a search has found nothing else."""
    # The search does not count a state as stuck if a duplicate can change it.
    may_deadlock = search.stuck or search.semantics.system.network is Network.DUPLICATING
    kinds = (Kind.LIVENESS, Kind.NO_DEADLOCK) if may_deadlock else (Kind.LIVENESS,)
    claims = [claim for claim in search.monitor.properties if claim.kind in kinds]
    if claims and search.visited_all and not (search.limit or search.counterexample):
        search.budget.round += 1
        try:
            behaviours = Behaviours(search.semantics, search.budget)
        except LimitError as error:
            raise LimitError(f"{error}, in the graph for liveness and deadlock, which has no symmetry") from error
        search.counterexample = next(filter(None, map(behaviours.violation, claims)), None)


def _audit_symmetry(search: Search) -> None:
    """Raise ModelError if a wrong `permute` may have hidden states. A counterexample is real in any case."""
    if isinstance(search, ReferenceSearch) or search.counterexample or not search.visited_all:
        return
    if search.symmetry.is_used and search.semantics.system.audit:
        verify_symmetric(search.semantics, search.symmetry, search.answers(), getattr(search, "probed_once", ()))


def _unused(search: Search, mode: Mode) -> tuple[Unused, ...] | None:
    if not search.semantics.system.audit:
        return None
    usage = Usage(search.semantics, search.answers().inputs, _step_monitor(search).judged_steps)
    return usage.unused(skips_deliveries=mode == "covering")


def _has_transition(semantics: Semantics) -> bool:
    initial = semantics.initial()
    return any(successor.state != initial for successor in semantics.successors(initial))


def _run(search: Search) -> None:
    """Run a search to its end; record an interrupt or lack of memory as its limit.

    Raises UsageError if the model is not deterministic; this can also be the reason why a search fails.
    """
    try:
        search.semantics.initial()  # `initial` may set attributes of a process
        variables = Variables(search.semantics.system)
        try:
            _check_start(search)
            if search.counterexample is None:
                search.run()
            _check_behaviours(search)
        except Exception as error:
            if not isinstance(error, LimitError | MemoryError):
                verify_deterministic(search.semantics, search.answers(), variables)
            raise
        if search.limit is None:
            verify_deterministic(search.semantics, search.answers(), variables)
            _audit_symmetry(search)
    except KeyboardInterrupt:
        search.limit = "interrupted"
    except LimitError as error:
        search.limit = str(error)
    except MemoryError:
        search.limit = "out of memory"


@contextmanager
def without_garbage_collection() -> Iterator[None]:
    """Suspend garbage collection: it finds no cycles here, but scans millions of objects."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


def _result(search: Search, mode: Mode, bounds: dict[str, Any]) -> Result:
    found = search.counterexample and explained(search.counterexample, search.monitor.properties, search.semantics)
    complete = search.visited_all and search.limit is None
    properties = search.monitor.results(found.violated if found else None, complete)
    verdict = verdict_of(found, complete, properties)
    warning = search.growth.warning if search.growth else None
    if complete and not found and not _has_transition(Semantics(search.semantics.system)):
        verdict = "vacuous"
        warning = NO_TRANSITION
    return Result(
        verdict=verdict,
        mode=mode,
        complete=complete,
        limit=search.limit,
        states=search.states,
        all_states=search.all_states,
        transitions=search.transitions,
        depth=found.length if found and not search.visited_all else search.depth,
        local_states=search.local_states,
        local_transitions=search.local_transitions,
        local_tuples=search.local_tuples,
        seconds=search.budget.seconds,
        peak_memory=peak_memory(),
        symmetry=not isinstance(search, ReferenceSearch) and search.symmetry.is_used,
        loses_messages=search.semantics.system.loses_messages,
        properties=properties,
        counterexample=found,
        bounds=bounds,
        stuck=search.stuck if complete else None,
        warning=warning,
        unused=_unused(search, mode) if complete else None,
    )


def verdict_of(found: Counterexample | None, complete: bool, properties: tuple[PropertyResult, ...]) -> Verdict:
    if found:
        return "violated"
    if not complete:
        return "inconclusive"
    return "vacuous" if any(checked.verdict == "missing" for checked in properties) else "holds"
