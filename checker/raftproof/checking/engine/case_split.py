"""A case split: cases that are explored separately, and together contain every behaviour.

The model says how it can be divided (`Splittable`). `CaseSplit` explores each case as a task, subdivides any case that
runs out of memory, and saves finished cases in a `Checkpoint`. `combined` merges their results. See
docs/guides/large.md.
"""

import hashlib
import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import msgspec

from raftproof.checking.engine.result import Counterexample, PropertyResult, ResultData
from raftproof.checking.engine.runner import NO_TRANSITION
from raftproof.common.capacity import WORKER_BYTES
from raftproof.common.files import MIB, replacing
from raftproof.common.resource_limits import INTERRUPTED, Budget, Limit, LimitKind, SearchLimits
from raftproof.common.tasks import Tasks, WorkerLostError
from raftproof.common.wording import counted_states

Case = tuple[int, ...]
"""An independent part of a check, identified by the choices that it fixes. The model defines what the numbers mean."""

WHOLE: Case = ()
"""The case that fixes no choice, and therefore covers the whole system."""

Results = dict[Case, ResultData | None]
"""The result of each case of a check. The result is None if the case has not run yet, or if its workers died."""

WORKERS_LOST = Limit(LimitKind.MEMORY, "out of memory, or its workers were killed")

CHECKSUM_BYTES = 32


class Splittable(Protocol):
    """A picklable description of a system and its properties. Its `repr` identifies it in checkpoints."""

    def parts(self, case: Case) -> Sequence[Case]:
        """Return smaller cases that together contain all behaviours of `case`, or none if it cannot be divided."""

    def check(self, case: Case, **options: Any) -> ResultData:
        """Call `check` for a case, with these options."""

    def name(self, case: Case) -> str:
        """Return a description of a case for progress messages."""


class CaseTask(NamedTuple):
    """The exploration of a case."""

    problem: Splittable
    case: Case
    limits: SearchLimits
    workers: int


def prepare_fork_server() -> None:
    """Import the usual engine once for all cases of a worker; see `raftproof.common.worker_process.preload`."""
    import_module("raftproof.checking.engine.abstraction.search")


def run_task(task: CaseTask) -> ResultData:
    is_part = task.case != WHOLE  # parts need fingerprints, so that shared vectors are counted only once
    return task.problem.check(task.case, **asdict(task.limits), workers=task.workers, fingerprints=is_part)


def lacks_memory(result: ResultData | None) -> bool:
    """Return whether a case ran out of memory without finding a violation.

    `result` is None if the case's worker died in every attempt. That counts too, because the likely cause is memory.
    """
    return result is None or (result.has_reached(LimitKind.MEMORY) and not result.counterexample)


class Checkpoint:
    """Stores the result of each finished case in a file with a checksum, or only in memory if there is no directory.

    A damaged file counts as missing. If a file cannot be written, the next `save` tries again.
    """

    def __init__(self, directory: Path | None, problem: Splittable, warn: Callable[[str], None]) -> None:
        self._directory = directory
        self._problem = repr(problem)
        self._warn = warn
        self._unsaved: dict[str, ResultData] = {}

    def _file_name(self, case: Case, memory: int | None) -> str:
        """Return the file name for a complete case (`memory` is None), or for a case that exceeded `memory` bytes."""
        digest = hashlib.sha256(f"{self._problem} {case} {memory}".encode()).hexdigest()
        return f"{digest[:32]}.cell"

    def load(self, case: Case, memory: int | None) -> ResultData | None:
        """Return the saved result of a case that was completed or exceeded the same memory limit, or else None."""
        completed = self._read(self._file_name(case, None))
        return self._read(self._file_name(case, memory)) if completed is None else completed

    def _read(self, name: str) -> ResultData | None:
        if name in self._unsaved or self._directory is None:
            return self._unsaved.get(name)
        with suppress(OSError, msgspec.DecodeError):
            content = (self._directory / name).read_bytes()
            encoded = content[CHECKSUM_BYTES:]
            if content[:CHECKSUM_BYTES] == checksum(name, encoded):
                return msgspec.msgpack.decode(encoded, type=SavedResult)
        return None

    def save(self, case: Case, memory: int | None, result: ResultData) -> None:
        """Save a result if the case is complete or ran out of memory, because a new run would end in the same way.

        A result with a violation or a deviation is not saved, because the model values in it cannot be encoded.
        """
        if result.complete and not (result.counterexample or result.deviation):
            self._unsaved[self._file_name(case, None)] = result
        elif memory and lacks_memory(result):
            self._unsaved[self._file_name(case, memory)] = result
        if self._directory is None:
            return
        try:
            for name in list(self._unsaved):
                encoded = msgspec.msgpack.encode(self._unsaved[name])
                with replacing(self._directory / name) as file:
                    file.write(checksum(name, encoded) + encoded)
                del self._unsaved[name]
        except OSError as error:
            self._warn(
                f"cannot write to {self._directory}: {error.strerror}; cases not saved so far: {len(self._unsaved)}"
            )


def checksum(name: str, encoded: bytes) -> bytes:
    """Return the checksum of a file's name and contents, so that a file cannot be mistaken for another case's."""
    return hashlib.sha256(name.encode() + encoded).digest()


@dataclass(frozen=True)
class SavedResult(ResultData):
    """A result as a checkpoint stores it: without a counterexample or a deviation, which contain model values."""

    counterexample: None
    deviation: None = None


class CaseSplit:
    """Explores a system in cases, and divides a case again if it does not fit into memory.

    Cases that run on this machine share `limits.max_memory`, whereas each remote case gets all of it. `max_states`
    applies to each case, and `max_seconds` to all cases together. `note` receives a line for each finished case.
    """

    def __init__(
        self,
        problem: Splittable,
        tasks: Tasks,
        limits: SearchLimits,
        directory: Path | None = None,
        note: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._problem = problem
        self._tasks = tasks
        self._limits = limits
        self._note = note
        self._checkpoint = Checkpoint(directory, problem, note)
        self._budget = Budget(limits, None)

    def run(self, min_cases: int = 1) -> ResultData:
        """Explore all cases, and return their combined result.

        After Ctrl-C, the result is inconclusive. If no case has a result yet, KeyboardInterrupt is raised instead.
        """
        cases = [WHOLE]
        while len(cases) < min_cases and self._problem.parts(cases[0]):
            cases = self._parts_of(cases)
        results: Results = dict.fromkeys(cases)
        stop = WORKERS_LOST
        try:
            found = next((result.counterexample for result in self._explore(results) if result.counterexample), None)
            if found and WHOLE not in results:
                results = self._shortest_violation(found) or results
        except KeyboardInterrupt:
            if all(result is None for result in results.values()):
                raise
            stop = INTERRUPTED
        if all(result is None for result in results.values()):
            raise WorkerLostError(f"the exploration ran {stop}")
        return combined([results[case] for case in sorted(results)], stop, self._budget.seconds)

    def _shortest_violation(self, found: Counterexample) -> Results | None:
        """Search again for the shortest counterexample, so the result does not depend on which case finished first.

        The search goes no deeper than the known counterexample `found`. It starts with the undivided system, and
        divides the system into cases only if it runs out of memory. Return None if the search finds no counterexample.
        """
        self._note(f"{found.violated} is violated; searching all cases for the shortest counterexample")
        results: Results = {WHOLE: None}
        for _ in self._explore(results, found.length):
            pass
        is_violated = any(result is not None and result.counterexample for result in results.values())
        return results if is_violated else None

    def _explore(self, results: Results, max_depth: int | None = None) -> Iterator[ResultData]:
        """Explore the cases in `results`, and store and yield the result of each.

        A case that is too large is replaced by its parts. If it has no parts, it runs again alone, with all the memory.
        """
        cases = list(results)
        max_width = len(cases)
        while cases:
            width, memory = self._tasks.share_memory(self._limits.max_memory, max_width)
            for case, result in self._run_all(cases, width, memory, max_depth):
                results[case] = result
                if result is not None:
                    yield result
                    is_hopeless = lacks_memory(result) and width == 1 and not self._can_divide(case)
                    if is_hopeless or result.has_reached(LimitKind.TIME):
                        return
            too_large = [case for case in cases if lacks_memory(results[case])]
            divisible = [case for case in too_large if self._can_divide(case)]
            if divisible:
                cases = self._parts_of(divisible)
                max_width = len(cases)
                results.update(dict.fromkeys(cases))
                for case in divisible:
                    del results[case]
            elif width > 1 and self._tasks.shares_memory:
                cases = too_large
                max_width = 1
            else:
                return

    def _parts_of(self, cases: list[Case]) -> list[Case]:
        return [part for case in cases for part in self._problem.parts(case)]

    def _can_divide(self, case: Case) -> bool:
        """Return whether a case can be divided into parts that might fit into memory.

        Dividing does not help if Python and its libraries alone would use up the memory limit.
        """
        return bool(self._problem.parts(case)) and (self._limits.max_memory or math.inf) > WORKER_BYTES / 2

    def _run_all(
        self, cases: list[Case], width: int, memory: int | None, max_depth: int | None
    ) -> Iterator[tuple[Case, ResultData | None]]:
        """Yield each case with its result: first the cases in the checkpoint, then the others as they finish."""

        def task_of(case: Case) -> CaseTask:
            depth = max_depth if max_depth and case != WHOLE else self._limits.max_depth
            limits = replace(self._budget.remaining_limits(), max_memory=memory, max_depth=depth)
            threads = self._tasks.width // width if self._tasks.shares_memory else 1
            return CaseTask(self._problem, case, limits, threads)

        loaded = {case: self._checkpoint.load(case, memory) for case in cases}
        saved = {case: result for case, result in loaded.items() if result is not None}
        if saved:
            self._note(f"{len(saved)} of {len(cases)} cases were already explored")
        yield from saved.items()
        # A task is made only when it starts, so that it gets the time that is left then.
        tasks = (task_of(case) for case in cases if case not in saved)
        for done, (task, result) in enumerate(self._tasks.completed(run_task, tasks, width), len(saved) + 1):
            if result is not None:
                self._checkpoint.save(task.case, memory, result)
            name = self._problem.name(task.case)
            self._note(f"case {done} of {len(cases)} ({name}): {outcome_text(result)}")
            if result is not None and result.has_reached(LimitKind.TIME):
                result = replace(result, limit=Limit.at(LimitKind.TIME, self._limits.max_seconds))
            yield task.case, result


def outcome_text(result: ResultData | None) -> str:
    if result is None:
        return "its workers died"
    if result.counterexample:
        ending = "violated"
    elif lacks_memory(result):
        ending = "too large"
    else:
        ending = str(result.limit or ("complete only within smaller bounds" if result.narrowings else "complete"))
    states = counted_states(result.states, result.is_abstract)
    return f"{ending}, {states}, {result.seconds:.0f} s, {result.peak_memory // MIB:,} MiB"


def combined(cases: Sequence[ResultData | None], stop: Limit, seconds: float, noun: str = "cases") -> ResultData:
    """Merge the results of all cases into one result. If some cases have no result, `stop` gives the reason."""
    results = [result for result in cases if result is not None]
    if len(cases) == 1:
        return replace(results[0], seconds=seconds)
    main = min(results, key=precedence)  # supplies the fields that are not merged below
    found = main.counterexample
    completed = sum(result.complete for result in results)
    complete = completed == len(cases)
    by_name: dict[str, PropertyResult] = {}
    for result in (*results, main):
        by_name.update({checked.name: checked for checked in result.properties})
    properties = tuple(combined_property(checked, results, complete) for checked in by_name.values())
    is_vacuous = complete and all(result.is_vacuous for result in results)
    limit = None
    warning = None
    if not complete and not found:
        limits = [result.limit for result in results if result.limit]
        limit = limits[0] if limits and stop != INTERRUPTED else stop
        warning = f"{completed} of {len(cases)} {noun} are complete"
    elif is_vacuous:
        warning = NO_TRANSITION
    return replace(
        main,
        mode=" and ".join(sorted({result.mode for result in results})),
        has_tour=any(result.has_tour for result in results),
        complete=complete,
        limit=limit,
        states=sum(result.states for result in results),
        transitions=sum(result.transitions for result in results),
        depth=main.depth if found else max(result.depth for result in results),
        local_states=sum(result.local_states for result in results),
        local_transitions=sum(result.local_transitions for result in results),
        local_vectors=count_vectors(results) if all(result.fingerprints for result in results) else None,
        seconds=seconds,
        peak_memory=max(result.peak_memory for result in results),
        properties=properties,
        warning=warning,
        is_vacuous=is_vacuous,
        cases=len(cases),
        by_epochs=all(result.by_epochs for result in results),
        clock_failure=next((result.clock_failure for result in results if result.clock_failure), None),
        sampled_runs=sum(result.sampled_runs for result in results),
        narrowings=tuple(reduction for result in results for reduction in result.narrowings),
        counts=dict(sum((Counter(result.counts) for result in results), Counter[str]())),
        all_states=None,
        stuck=None,
        unused=None,
        fingerprints=b"",
        covered=frozenset(item for result in results for item in result.covered),
    )


def precedence(result: ResultData) -> tuple[float, ...]:
    """Return a key that sorts results by the length of their counterexample, then by the length of their deviation."""
    return tuple(found.length if found else math.inf for found in (result.counterexample, result.deviation))


def combined_property(checked: PropertyResult, results: Sequence[ResultData], complete: bool) -> PropertyResult:
    """Combine the results of a property: `always` must hold in every case, `sometimes` in any."""
    parts = [part for result in results for part in result.properties if part.name == checked.name]
    if depths := [part.witness_depth for part in parts if part.witness_depth is not None]:
        return replace(checked, verdict="holds", witness_depth=min(depths))
    is_decided_everywhere = complete and all(part.verdict != "inconclusive" for part in parts)
    is_decided = is_decided_everywhere or checked.verdict in ("violated", "deviates")
    return checked if is_decided else replace(checked, verdict="inconclusive")


def count_vectors(results: Sequence[ResultData]) -> int:
    """Count the distinct combinations of process states that the cases have reached together.

    A combination that two cases reach counts once. One that stands for several under symmetry counts for all of them.
    """
    import numpy as np  # only bfs mode has fingerprints, and the other modes need not wait for this import

    rows = np.frombuffer(b"".join(result.fingerprints for result in results), "<u8").reshape(-1, 2)
    hashes, permutation_counts = rows.T
    _, first_of_each = np.unique(hashes, return_index=True)
    return int(permutation_counts[first_of_each].sum())
