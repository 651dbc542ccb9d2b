"""`check`: explores a system with one of the engines, and builds the result.

An engine (see `protocol.py`) only searches. Everything that is the same for all engines is done here, in this order:
check the steps of the start, run the search, decide liveness and deadlock, audit the model, and explain a violation.
"""

import gc
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Literal, get_args

from raftproof.budget import LimitError, SearchLimits, SearchProgress, peak_memory
from raftproof.engine.audit.determinism import verify_deterministic
from raftproof.engine.audit.unused import Usage
from raftproof.engine.audit.variables import Variables
from raftproof.engine.counterexamples import counterexample, explained
from raftproof.engine.direct import DirectSearch, may_be_one_machine
from raftproof.engine.liveness import Behaviours
from raftproof.engine.monitor import require_distinct_names
from raftproof.engine.protocol import Engine, SearchOptions
from raftproof.engine.reference import ReferenceSearch
from raftproof.engine.result import Arc, Counterexample, PropertyResult, Result, Unused
from raftproof.engine.semantics import Semantics
from raftproof.errors import UsageError, unknown_name
from raftproof.model import Network, Property, PropertyKind, System, Value
from raftproof.verdict import Verdict

Mode = Literal["abstraction", "bfs", "reference", "subsumption"]
MODES: tuple[Mode, ...] = get_args(Mode)

NO_TRANSITION = (
    "the model has no transition: no input or message changes its initial state; does `step` return its Step?"
)


# Three of the engines need numpy. They are imported on first use, because a server or a judge must not load it.


def _subsumption_search(system: System, properties: Sequence[Property], options: SearchOptions) -> Engine:
    from raftproof.engine.subsumption.search import SubsumptionSearch

    return SubsumptionSearch(system, properties, options)


def _bfs(system: System, properties: Sequence[Property], options: SearchOptions) -> Engine:
    from raftproof.engine.bfs.recovery import CompleteSearch

    return CompleteSearch(system, properties, options)


def _abstraction_search(system: System, properties: Sequence[Property], options: SearchOptions) -> Engine:
    from raftproof.engine.abstraction.search import AbstractionSearch

    return AbstractionSearch(system, properties, options)


ENGINES: dict[Mode, Callable[[System, Sequence[Property], SearchOptions], Engine]] = {
    "subsumption": _subsumption_search,
    "bfs": _bfs,
    "abstraction": _abstraction_search,
    "reference": ReferenceSearch,
}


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
    progress: Callable[[SearchProgress], None] | None = None,
    bounds: dict[str, Any] | None = None,
    fingerprints: bool = False,
    trace_arcs: Callable[[list[tuple[int, Value, Value]]], frozenset[Arc]] | None = None,
) -> Result:
    """Explore every behaviour of a system and check the properties.

    Args:
        system: The model.
        properties: The properties to check. Their names must differ.
        mode: The engine. The default is "subsumption" where it applies, otherwise "bfs"; for a single process
            without messages, it is "bfs" without tables.
            "subsumption" keeps only maximal networks, which is exact for safety on a DUPLICATING network.
            "bfs" visits every state, finds shortest counterexamples and decides all kinds of properties.
            "reference" does the same in the simplest way, without compiled code and symmetry.
            "abstraction" explores states with equal keys as one (`System.abstraction_key`), and reaches furthest.
            If an abstract state violates a property, "subsumption" decides; the result names the mode that decided.
        symmetry: Explore states that differ only in process names once, if the system has a `permute`.
        max_states: The limit of distinct states.
        max_depth: The limit of steps from the initial state.
        max_seconds: The time limit. Time before the kernels are compiled does not count.
        max_memory: The limit for the whole Python process, in bytes.
        workers: Threads of the modes "subsumption" and "bfs". The default is one per core.
        progress: Called a few times per second.
        bounds: A description of the model's own limits, which is copied to the result.
        fingerprints: Compute `Result.fingerprints`.
        trace_arcs: Gets the explored steps as (pid, state, input), and returns `Result.arcs`.

    Returns:
        The verdict and the statistics. After a limit, Ctrl-C or a lack of memory, the verdict is "inconclusive".

    Raises:
        UsageError: An argument is invalid, or the mode cannot decide one of the properties.
        ModelError: The model returns invalid values, is not deterministic, or is not as symmetric as it declares.

    Examples:
        >>> from raftproof import Step, System, always
        >>> class Counter:
        ...     def initial(self, pid): return 0
        ...     def inputs(self, count): return ("tick",) if count < 3 else ()
        ...     def step(self, count, input): return Step(count + 1)
        >>> result = check(System([Counter()]), [always("Small", lambda count: count < 3)], mode="reference")
        >>> result.verdict, result.counterexample.length
        ('violated', 3)
    """
    if not isinstance(symmetry, bool) or (workers is not None and workers < 1):
        raise UsageError(f"symmetry must be True or False and workers at least 1, not {symmetry!r} and {workers!r}")
    properties = _with_reachability(properties)
    options = SearchOptions(SearchLimits(max_states, max_depth, max_seconds, max_memory), progress, symmetry, workers)
    if mode is None and not fingerprints and may_be_one_machine(system, properties):
        mode = "bfs"
        engine: Engine = DirectSearch(system, properties, options)
    else:
        mode = mode or _default_mode(system, properties)
        if mode not in MODES:
            raise unknown_name("mode", mode, MODES)
        engine = ENGINES[mode](system, properties, options)
    with without_garbage_collection():
        _run(engine)
        if engine.inconclusive_reason and not engine.limit:
            # Abstract states include unreachable ones, so a violation among them may be false; or a direct search has
            # met a message. The default mode always decides.
            mode = _default_mode(system, properties)
            spent = engine.budget
            spent.note(f"{engine.inconclusive_reason}: exploring again in {mode} mode")
            engine = ENGINES[mode](system, properties, options)
            engine.budget.continue_from(spent)
            gc.collect()  # frees the tables of the first search
            _run(engine)
        result = _result(engine, mode, bounds or {})

    if trace_arcs and result.complete:
        result = replace(result, arcs=trace_arcs(_explored_steps(engine)))
    if fingerprints and result.complete:
        result = replace(result, fingerprints=engine.fingerprints())
    return result


def _with_reachability(given: Property | Sequence[Property]) -> tuple[Property, ...]:
    """Return the properties, followed by the reachability properties that they bring along. Raises UsageError."""
    properties = (given,) if isinstance(given, Property) else tuple(given)
    require_distinct_names(properties)
    brought = [checked.reachability for checked in properties if checked.reachability]
    require_distinct_names([*properties, *brought])
    return (*properties, *brought)


def _default_mode(system: System, properties: Sequence[Property]) -> Mode:
    needs_all_states = any(checked.kind.needs_all_states for checked in properties)
    return "subsumption" if system.network is Network.DUPLICATING and not needs_all_states else "bfs"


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


def _run(engine: Engine) -> None:
    """Search and audit; record an interrupt or a lack of memory as the limit. Raises ModelError."""
    try:
        _search_and_audit(engine)
    except KeyboardInterrupt:
        engine.limit = "interrupted"
    except LimitError as error:
        engine.limit = str(error)
    except MemoryError:
        engine.limit = "out of memory"


def _search_and_audit(engine: Engine) -> None:
    semantics = engine.semantics
    semantics.initial()  # comes first, because `initial` may set attributes of a process
    variables = Variables(semantics.system) if semantics.system.repeats_calls else None

    def verify_calls() -> None:
        if variables is not None:
            verify_deterministic(semantics, engine.answers(), variables)

    try:
        _check_start(engine)
        if engine.counterexample is None:
            engine.run()
        _check_liveness(engine)
    except (LimitError, MemoryError):
        raise
    except Exception:
        # A model that is not deterministic can make a search fail in any way. If so, report that cause instead.
        verify_calls()
        raise
    if engine.limit is not None:
        return
    verify_calls()
    # A wrong `permute` can only hide states: a counterexample is real in any case.
    if engine.uses_symmetry and semantics.system.audit and engine.visited_all and not engine.counterexample:
        engine.verify_symmetry()


def _check_start(engine: Engine) -> None:
    broken = engine.monitor.broken_by_start(engine.semantics.first_steps)
    if broken:
        engine.counterexample = counterexample(engine.semantics, broken, [])


def _check_liveness(engine: Engine) -> None:
    """Decide liveness and deadlock, if the search has visited every state and found no violation."""
    # The search does not count a state as stuck if a duplicate can change it.
    may_deadlock = engine.stuck or engine.semantics.system.network is Network.DUPLICATING
    kinds = (PropertyKind.LIVENESS, PropertyKind.NO_DEADLOCK) if may_deadlock else (PropertyKind.LIVENESS,)
    properties = [checked for checked in engine.monitor.properties if checked.kind in kinds]
    if not properties or not engine.visited_all or engine.limit or engine.counterexample:
        return
    engine.budget.round += 1
    try:
        behaviours = Behaviours(engine.semantics, engine.budget)
    except LimitError as error:
        raise LimitError(f"{error}, in the graph for liveness and deadlock, which has no symmetry") from error
    for checked in properties:
        engine.counterexample = behaviours.violation(checked)
        if engine.counterexample:
            return


def _result(engine: Engine, mode: Mode, bounds: dict[str, Any]) -> Result:
    system = engine.semantics.system
    found = engine.counterexample and explained(engine.counterexample, engine.monitor.properties, engine.semantics)
    complete = engine.visited_all and engine.limit is None
    properties = engine.monitor.results(found.violated if found else None, complete)
    verdict = verdict_of(found, complete, properties)
    warning = engine.warning
    if complete and not found and not _has_transition(Semantics(system)):
        verdict = "vacuous"
        warning = NO_TRANSITION
    return Result(
        verdict=verdict,
        mode=mode,
        complete=complete,
        limit=engine.limit,
        states=engine.states,
        all_states=engine.all_states,
        transitions=engine.transitions,
        depth=found.length if found and not engine.visited_all else engine.depth,
        local_states=engine.local_states,
        local_transitions=engine.local_transitions,
        local_vectors=engine.local_vectors,
        seconds=engine.budget.seconds,
        peak_memory=peak_memory(),
        symmetry=engine.uses_symmetry,
        loses_messages=system.loses_messages,
        properties=properties,
        counterexample=found,
        bounds=bounds,
        stuck=engine.stuck if complete else None,
        warning=warning,
        fair_inputs=system.fair_inputs,
        unused=_unused(engine, mode) if complete and system.audit else None,
    )


def verdict_of(found: Counterexample | None, complete: bool, properties: tuple[PropertyResult, ...]) -> Verdict:
    """Return the verdict of a search. It is "vacuous" if a complete search has found no witness for a `sometimes`."""
    if found:
        return "violated"
    if not complete:
        return "inconclusive"
    return "vacuous" if any(checked.verdict == "missing" for checked in properties) else "holds"


def _has_transition(semantics: Semantics) -> bool:
    initial = semantics.initial()
    return any(successor.state != initial for successor in semantics.successors(initial))


def _unused(engine: Engine, mode: Mode) -> tuple[Unused, ...]:
    usage = Usage(engine.semantics, engine.answers().inputs, engine.evaluated_steps)
    return usage.unused(skips_deliveries=mode == "subsumption")


def _explored_steps(engine: Engine) -> list[tuple[int, Value, Value]]:
    """Return the steps that the constraint has allowed, without the permutations that only verify the symmetry."""
    evaluated = {(before, input) for _, before, input in engine.evaluated_steps}
    return [(pid, before, input) for pid, before, input in engine.answers().steps if (before, input) in evaluated]
