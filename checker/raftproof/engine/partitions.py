"""An exploration in partitions: parts that are explored separately, and together contain every behaviour.

See "Partitions" in docs/design/exploration.md.
"""

import hashlib
import math
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple, Protocol

import msgspec
import numpy as np

from raftproof.budget import Budget, Limits
from raftproof.engine.checking import NO_TRANSITION, verdict_of
from raftproof.engine.result import PropertyResult, Result
from raftproof.tasks import Tasks, WorkerLostError

Partition = tuple[int, ...]
"""The choices that are fixed; () is the whole system."""

MIN_PARTITION_BYTES = 400 << 20
"""Fewer partitions run at a time if each would get less memory. Python and its libraries need half of it."""


class Partitionable(Protocol):
    """A description of a system and its properties, which can be pickled. Its `repr` identifies it in checkpoints."""

    def parts(self, partition: Partition) -> Sequence[Partition]:
        """Return smaller partitions that together have all behaviours of this one; none if it cannot be divided."""

    def check(self, partition: Partition, **options: Any) -> Result:
        """Call `check` for a partition, with these options."""

    def name(self, partition: Partition) -> str:
        """Return a partition in words."""


class PartitionTask(NamedTuple):
    """The exploration of a partition."""

    problem: Partitionable
    partition: Partition
    limits: Limits
    workers: int


def run_task(task: PartitionTask) -> Result:
    return task.problem.check(
        task.partition, **asdict(task.limits), workers=task.workers, fingerprints=bool(task.partition)
    )


def lacks_memory(result: Result | None) -> bool:
    """Return whether a partition was too large. A worker that dies in every attempt probably lacks memory too."""
    return result is None or ("memory" in (result.limit or "") and not result.counterexample)


def lacks_time(result: Result) -> bool:
    return (result.limit or "").startswith("max_seconds")


class Checkpoint:
    """The results of finished partitions, a file for each, with a checksum. Without a folder, they are only in memory.

    A damaged file counts as missing, and one that cannot be written is tried again later.
    """

    def __init__(self, folder: Path | None, problem: Partitionable, warn: Callable[[str], None]) -> None:
        self._folder, self._problem, self._warn = folder, repr(problem), warn
        self._unsaved: dict[str, Result] = {}

    def _name(self, partition: Partition, memory: int | None) -> str:
        return hashlib.sha256(f"{self._problem} {partition} {memory}".encode()).hexdigest()[:32] + ".cell"

    def load(self, partition: Partition, memory: int | None) -> Result | None:
        """Return the result of a partition that is complete, or was too large for this memory."""
        for name in (self._name(partition, None), self._name(partition, memory)):
            if name in self._unsaved:
                return self._unsaved[name]
            with suppress(OSError, msgspec.DecodeError):
                content = (self._folder / name).read_bytes() if self._folder else b""
                if content[:32] == hashlib.sha256(name.encode() + content[32:]).digest():
                    return msgspec.msgpack.decode(content[32:], type=SavedResult)
        return None

    def save(self, partition: Partition, memory: int | None, result: Result) -> None:
        if not result.counterexample and (result.complete or (memory and lacks_memory(result))):
            self._unsaved[self._name(partition, None if result.complete else memory)] = result
        try:
            while self._folder and self._unsaved:
                name = next(iter(self._unsaved))
                content = msgspec.msgpack.encode(self._unsaved[name])
                with (self._folder / name).open("wb") as file:
                    file.write(hashlib.sha256(name.encode() + content).digest() + content)
                    file.flush()
                    os.fsync(file.fileno())
                del self._unsaved[name]
        except OSError as error:
            self._warn(
                f"cannot write to {self._folder}: {error.strerror}; partitions not saved so far: {len(self._unsaved)}"
            )


@dataclass(frozen=True)
class SavedResult(Result):
    """A result without values of the model."""

    counterexample: None


class PartitionedCheck:
    """Explores a system in partitions, and divides a partition again if it does not fit into memory.

    `limits.max_memory` is shared by the partitions that run on this machine; elsewhere it is for each partition.
    `max_states` is for each partition, `max_seconds` for all. `note` gets a line for each finished partition.
    """

    def __init__(
        self,
        problem: Partitionable,
        tasks: Tasks,
        limits: Limits,
        folder: Path | None = None,
        note: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._problem, self._tasks, self._limits, self._note = problem, tasks, limits, note
        self._checkpoint = Checkpoint(folder, problem, note)
        self._budget = Budget(limits, None)

    def run(self, min_partitions: int = 1) -> Result:
        """Return one result for all partitions. Ctrl-C makes it inconclusive, or is raised if there is none yet."""
        partitions: list[Partition] = [()]
        while len(partitions) < min_partitions and self._problem.parts(partitions[0]):
            partitions = [part for partition in partitions for part in self._problem.parts(partition)]
        results: dict[Partition, Result | None] = dict.fromkeys(partitions)
        shortest: dict[Partition, Result | None] = {(): None}
        stop = "out of memory, or its workers were killed"
        try:
            found = next(filter(None, (each.counterexample for each in self._explore(results))), None)
            if found and () not in results:
                self._note(f"{found.violated} is violated; searching all partitions for the shortest counterexample")
                list(self._explore(shortest, found.length))
                if any(result and result.counterexample for result in shortest.values()):
                    results = shortest
        except KeyboardInterrupt:
            if not any(results.values()):
                raise
            stop = "interrupted"
        if not any(results.values()):
            raise WorkerLostError(f"the exploration ran {stop}")
        return combined([results[partition] for partition in sorted(results)], stop, self._budget.seconds)

    def _explore(self, results: dict[Partition, Result | None], max_depth: int | None = None) -> Iterator[Result]:
        """Yield and enter the results of partitions. A partition that is too large is replaced by its parts."""
        partitions, width = list(results), self._tasks.width
        while partitions:
            width, memory = min(width, len(partitions)), self._limits.max_memory
            if memory and self._tasks.shares_memory:
                width = max(1, min(width, memory // MIN_PARTITION_BYTES))
                memory //= width
            for partition, result in self._run_all(partitions, width, memory, max_depth):
                results[partition] = result
                if result:
                    yield result
                    is_hopeless = lacks_memory(result) and width == 1 and not self._can_divide(partition)
                    if is_hopeless or lacks_time(result):
                        return
            large = [partition for partition in partitions if lacks_memory(results[partition])]
            if divisible := [partition for partition in large if self._can_divide(partition)]:
                partitions, width = (
                    [part for partition in divisible for part in self._problem.parts(partition)],
                    self._tasks.width,
                )
                results.update(dict.fromkeys(partitions))
                for partition in divisible:
                    del results[partition]
            else:  # a partition that runs alone gets all memory
                partitions, width = large if width > 1 and self._tasks.shares_memory else [], 1

    def _can_divide(self, partition: Partition) -> bool:
        """Return whether smaller partitions exist. They do not help if the libraries alone fill the memory."""
        return bool(self._problem.parts(partition)) and (self._limits.max_memory or math.inf) > MIN_PARTITION_BYTES / 2

    def _run_all(
        self, partitions: list[Partition], width: int, memory: int | None, max_depth: int | None
    ) -> Iterator[tuple[Partition, Result | None]]:
        def task_of(partition: Partition) -> PartitionTask:
            depth = max_depth if partition and max_depth else self._limits.max_depth
            limits = replace(self._budget.remaining_limits(), max_memory=memory, max_depth=depth)
            return PartitionTask(
                self._problem, partition, limits, self._tasks.width // width if self._tasks.shares_memory else 1
            )

        saved = {partition: result for partition in partitions if (result := self._checkpoint.load(partition, memory))}
        if saved:
            self._note(f"{len(saved)} of {len(partitions)} partitions were explored before")
        yield from saved.items()
        tasks = (task_of(partition) for partition in partitions if partition not in saved)
        for done, (task, result) in enumerate(self._tasks.completed(run_task, tasks, width), len(saved) + 1):
            text = "its workers died"
            if result:
                self._checkpoint.save(task.partition, memory, result)
                ending = "violated" if result.counterexample else "too large" if lacks_memory(result) else result.limit
                figures = f"{result.states:,} states, {result.seconds:.0f} s, {result.peak_memory >> 20:,} MiB"
                text = f"{ending or 'complete'}, {figures}"
            self._note(f"partition {done} of {len(partitions)} ({self._problem.name(task.partition)}): {text}")
            if result and lacks_time(result):
                result = replace(result, limit=f"max_seconds={self._limits.max_seconds:g}")
            yield task.partition, result


def combined(partitions: Sequence[Result | None], stop: str, seconds: float, noun: str = "partitions") -> Result:
    """Return the result for a whole system. Partitions without a result have ended for the reason `stop`."""
    results = list(filter(None, partitions))
    if len(partitions) == 1:
        return replace(results[0], seconds=seconds)
    first = min(results, key=lambda result: result.counterexample.length if result.counterexample else math.inf)
    found, complete = first.counterexample, all(partition and partition.complete for partition in partitions)
    by_name = {checked.name: checked for result in (*results, first) for checked in result.properties}
    properties = tuple(combined_property(checked, results, complete) for checked in by_name.values())
    limits = [stop] * (stop == "interrupted") + [result.limit for result in results if result.limit] + [stop]
    verdict = verdict_of(found, complete, properties)
    warning = (
        None if complete or found else f"{sum(r.complete for r in results)} of {len(partitions)} {noun} are complete"
    )
    if complete and all(result.warning == NO_TRANSITION for result in results):
        verdict = "vacuous"
        warning = NO_TRANSITION
    return replace(
        first,
        verdict=verdict,
        mode=" and ".join(sorted({result.mode for result in results})),
        complete=complete,
        limit=None if complete or found else limits[0],
        states=sum(result.states for result in results),
        transitions=sum(result.transitions for result in results),
        depth=first.depth if found else max(result.depth for result in results),
        local_states=sum(result.local_states for result in results),
        local_transitions=sum(result.local_transitions for result in results),
        local_tuples=count_combinations(results) if all(result.fingerprints for result in results) else None,
        seconds=seconds,
        peak_memory=max(result.peak_memory for result in results),
        properties=properties,
        warning=warning,
        partitions=len(partitions),
        all_states=None,
        stuck=None,
        unused=None,
        fingerprints=b"",
        arcs=frozenset(arc for result in results for arc in result.arcs),
    )


def combined_property(checked: PropertyResult, results: Sequence[Result], complete: bool) -> PropertyResult:
    """A claim holds if it does in every partition, a witness if it does in any."""
    depths = [each.witness_depth for result in results for each in result.properties if each.name == checked.name]
    if met := [depth for depth in depths if depth is not None]:
        return replace(checked, verdict="holds", witness_depth=min(met))
    return checked if complete or checked.verdict == "violated" else replace(checked, verdict="inconclusive")


def count_combinations(results: Sequence[Result]) -> int:
    pairs = np.frombuffer(b"".join(result.fingerprints for result in results), "<u8").reshape(-1, 2)
    return int(pairs[np.unique(pairs[:, 0], return_index=True)[1], 1].sum())
