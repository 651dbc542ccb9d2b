"""`explore`: one call for all engines."""

import gc
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, get_args

from raftcheck.explore.determinism import verify_deterministic
from raftcheck.explore.limits import LimitError, Limits, peak_memory
from raftcheck.explore.monitor import require_distinct_names
from raftcheck.explore.reference import ReferenceSearch
from raftcheck.explore.result import Counterexample, Progress, PropertyResult, Result, Verdict, VerificationError
from raftcheck.explore.shorten import explained
from raftcheck.model import ModelError, Property, System

if TYPE_CHECKING:
    from raftcheck.explore.covering import CoveringSearch
    from raftcheck.explore.exact import ExactSearch
    from raftcheck.explore.merging import MergingSearch

Search: TypeAlias = "CoveringSearch | ExactSearch | MergingSearch | ReferenceSearch"
Mode = Literal["covering", "exact", "merging", "reference"]
MODES: tuple[Mode, ...] = get_args(Mode)


def explore(
    system: System,
    properties: Sequence[Property],
    *,
    mode: Mode = "covering",
    symmetry: bool = True,
    max_states: int | None = None,
    max_depth: int | None = None,
    max_seconds: float | None = None,
    max_memory: int | None = None,
    workers: int | None = None,
    progress: Callable[[Progress], None] | None = None,
    bounds: dict[str, Any] | None = None,
) -> Result:
    """Explore every behaviour of a system and check the properties.

    - Mode "covering" keeps only maximal networks, which is exact for safety on LOSSY_DUPLICATING networks.
    - Mode "exact" visits every state, finds shortest counterexamples and decides `recoverable`.
    - Mode "reference" does the same in the simplest way, without compiled code and symmetry.
    - Mode "merging" explores states with equal summaries as one (`System.summarize`), and reaches furthest. If a merged
      state violates a property, mode "covering" decides; the result names the mode that decided.

    The first two run compiled code, which is compiled on the first run on a machine, on `workers` threads (default: one
    per core). If `symmetry` is set and the system has a `relabel`, they explore states that differ only in process
    names once.

    For the limits, see `raftcheck.explore.limits`. `progress` is called a few times a second. `bounds` describes the
    model's own limits; it is copied to the result.

    Raises ModelError for invalid arguments, and for a model that is not deterministic (see
    `raftcheck.explore.determinism`). Ctrl-C and lack of memory end the exploration with the verdict "inconclusive" and
    the figures reached.
    """
    if mode not in MODES:
        raise ModelError(f"mode must be one of {', '.join(MODES)}, not {mode!r}")
    if not isinstance(symmetry, bool) or (workers is not None and workers < 1):
        raise ModelError(f"symmetry must be True or False and workers at least 1, not {symmetry!r} and {workers!r}")
    properties = tuple(properties)
    require_distinct_names(properties)
    limits = Limits(max_states, max_depth, max_seconds, max_memory)
    search: Search
    merging = None
    if mode == "merging":
        from raftcheck.explore.merging import MergingSearch

        search = MergingSearch(system, properties, limits, progress, symmetry)
        with without_garbage_collection():
            _run(search)
        if search.limit or not search.undecided:
            return _result(search, mode, bounds or {})
        search.watch.note(f"{search.undecided}: exploring again in covering mode")
        mode, merging = "covering", search.watch
    if mode == "reference":
        search = ReferenceSearch(system, properties, limits, progress)
    elif mode == "covering":
        from raftcheck.explore.covering import CoveringSearch  # importing compiled code is slow

        search = CoveringSearch(system, properties, limits, progress, symmetry, workers)
    else:
        from raftcheck.explore.recovery import CompleteSearch

        search = CompleteSearch(system, properties, limits, progress, symmetry, workers)
    if merging:
        search.watch.continue_from(merging)
        gc.collect()  # the tables of the first search
    with without_garbage_collection():
        _run(search)
    return _result(search, mode, bounds or {})


def _run(search: Search) -> None:
    """Run a search to its end; record an interrupt or lack of memory as its limit.

    Raises ModelError if the model is not deterministic; this can also be the reason why a search fails.
    """
    try:
        try:
            search.run()
        except Exception as error:
            if not isinstance(error, LimitError | MemoryError):
                verify_deterministic(search.semantics, search.answers())
            raise
        if search.limit is None:
            verify_deterministic(search.semantics, search.answers())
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
    found = search.counterexample and explained(search.counterexample, search.monitor.properties)
    complete = search.visited_all and search.limit is None
    properties = search.monitor.results(found.violated if found else None, complete)
    return Result(
        verdict=_verdict(found, complete, properties),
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
        seconds=search.watch.seconds,
        peak_memory=peak_memory(),
        symmetry=not isinstance(search, ReferenceSearch) and search.symmetry.is_used,
        loses_messages=search.semantics.system.loses_messages,
        properties=properties,
        counterexample=found,
        bounds=bounds,
    )


def _verdict(found: Counterexample | None, complete: bool, properties: tuple[PropertyResult, ...]) -> Verdict:
    if found:
        return "violated"
    if not complete:
        return "inconclusive"
    return "vacuous" if any(checked.status == "missing" for checked in properties) else "holds"


def assert_holds(result: Result) -> None:
    """Raise VerificationError unless the verdict is "holds". For use in your own tests."""
    if result.verdict != "holds":
        faults = [f"{p.name}: {p.status}" for p in result.properties if p.status != "holds"]
        raise VerificationError(
            f"{result.verdict} after {result.states} states (limit: {result.limit}); {'; '.join(faults)}"
        )
