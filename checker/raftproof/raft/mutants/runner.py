"""Check mutants: the checker must find each known bug, and nothing in a harmless change.

A harmful mutant is explored twice: for the property that it should violate, and for the refinement of the
specification. A harmless one is explored once, for all properties.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from raftproof.budget import SearchProgress
from raftproof.engine import Result, check
from raftproof.raft.mutants.catalogue import Mutant
from raftproof.raft.properties import property_named, raft_properties
from raftproof.raft.properties.refinement import NAME, violated_action
from raftproof.raft.system import raft_system
from raftproof.tasks import Tasks
from raftproof.verdict import Verdict

EXPLORATIONS_PER_PROGRESS_NOTE = 10


class CheckedMutant(NamedTuple):
    """A mutant with its results."""

    mutant: Mutant
    result: Result
    """The result for the property that it should violate; for all properties if it is harmless."""
    refined: Result
    """The result for the refinement of the specification; the same as `result` if it is harmless."""

    @property
    def violated_action(self) -> str | None:
        """The action that the specification refuses, if it refuses one."""
        found = self.refined.counterexample
        return violated_action(found) if found else None

    @property
    def is_inconclusive(self) -> bool:
        return "inconclusive" in (self.result.verdict, self.refined.verdict)

    @property
    def is_as_expected(self) -> bool:
        """Whether the results are those that the mutant declares."""
        return is_as_expected(self.mutant, self.result) and is_refused_as_expected(self.mutant, self.refined)

    @property
    def is_wrong(self) -> bool:
        """Whether the results contradict the declaration. An interrupted exploration contradicts nothing."""
        return not self.is_inconclusive and not self.is_as_expected


def verdict_of_mutants(checked: Sequence[CheckedMutant]) -> Verdict:
    """Return the verdict on the statement "every mutant behaves as it declares"."""
    if any(each.is_wrong for each in checked):
        return "violated"
    return "inconclusive" if any(each.is_inconclusive for each in checked) else "holds"


def check_mutants(mutants: Sequence[Mutant], progress: Callable[[SearchProgress], None]) -> Iterator[CheckedMutant]:
    """Check the mutants one after another, up to the first that is interrupted."""
    for mutant in mutants:
        result = explore_mutant(mutant, mutant.violates, progress)
        refined = result
        if mutant.violates and result.limit != "interrupted":
            refined = explore_mutant(mutant, NAME, progress)
        yield CheckedMutant(mutant, result, refined)
        if refined.limit == "interrupted":
            return


class MutantTask(NamedTuple):
    """One exploration of a mutant, for a worker."""

    mutant: Mutant
    only: str | None
    """The name of the property to check; None for all."""

    @property
    def expects_violation(self) -> bool:
        return bool(self.mutant.refused if self.only == NAME else self.only)


def check_mutants_on_workers(
    mutants: Sequence[Mutant], tasks: Tasks, progress: Callable[[SearchProgress], None]
) -> list[CheckedMutant]:
    """Check the mutants in parallel."""
    waiting = []
    for mutant in mutants:
        waiting.append(MutantTask(mutant, mutant.violates))
        if mutant.violates:
            waiting.append(MutantTask(mutant, NAME))
    # Explorations that find nothing take longest. They start first, so that the workers finish together.
    waiting.sort(key=lambda task: task.expects_violation)

    results: dict[tuple[str, str | None], Result] = {}
    started = time.monotonic()
    running = tasks.map(lambda task: explore_mutant(task.mutant, task.only, workers=1), waiting)
    for task, result in zip(waiting, running, strict=True):
        results[task.mutant.name, task.only] = result
        if len(results) % EXPLORATIONS_PER_PROGRESS_NOTE == 0:
            note = f"{len(results)} of {len(waiting)} explorations"
            progress(SearchProgress(0, 0, 0, 0, time.monotonic() - started, note))

    checked = []
    for mutant in mutants:
        result = results[mutant.name, mutant.violates]
        refined = results[mutant.name, NAME] if mutant.violates else result
        checked.append(CheckedMutant(mutant, result, refined))
    return checked


def explore_mutant(
    mutant: Mutant,
    only: str | None,
    progress: Callable[[SearchProgress], None] | None = None,
    workers: int | None = None,
) -> Result:
    """Explore a mutant within its bounds, for one property or for all."""
    properties = (property_named(only, mutant.bounds, mutant.variant),) if only else raft_properties(mutant.bounds)
    system = raft_system(mutant.bounds, mutant.variant)
    return check(system, properties, workers=workers, progress=progress, bounds=mutant.bounds.to_dict())


def is_as_expected(mutant: Mutant, result: Result) -> bool:
    """Return whether a harmful mutant violates its property, and a harmless one none."""
    if mutant.violates is None:
        return result.verdict == "holds"
    return result.counterexample is not None and result.counterexample.violated == mutant.violates


def is_refused_as_expected(mutant: Mutant, refined: Result) -> bool:
    """Return whether the specification refuses the action that the mutant names, or none if it names none.

    An exception ends the comparison, but is not a refusal.
    """
    found = refined.counterexample
    if mutant.refused is None:
        return refined.verdict == "holds" or (found is not None and found.error is not None)
    return found is not None and found.violated == NAME and violated_action(found) == mutant.refused
