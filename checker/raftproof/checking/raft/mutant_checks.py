"""Check mutants: the checker must find each known bug, and nothing in a harmless change.

A harmful mutant is explored twice: for the property that it should violate, and for the refinement of the
specification. A harmless mutant is explored once, for all properties. So is any mutant in a design with waivers, which
may have removed the checks that the mutant declares: the question is then whether the remaining ones find the bug.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import NamedTuple

from raftimpl.description import Description, describe
from raftproof.checking.engine import ResultData
from raftproof.checking.engine.case_split import WHOLE
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.mutants.catalogue import Mutant, mutant_named
from raftproof.checking.raft.properties import raft_properties
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME, violated_action
from raftproof.checking.raft.properties.waivers import waivers_of
from raftproof.checking.raft.rules_loader import code_of, design_of
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.common.resource_limits import INTERRUPTED
from raftproof.common.tasks import Tasks
from raftproof.common.verdict import BaseResult, Conclusion, Verdict
from raftproof.common.wording import listed, listed_briefly


class CheckedMutant(NamedTuple):
    """A mutant with its results."""

    mutant: Mutant
    result: ResultData
    """The result for the property that the mutant should violate, or for all properties if the mutant is harmless."""
    refined: ResultData
    """The result of checking that the mutant refines the specification. For a harmless mutant, it equals `result`."""

    @property
    def bounds(self) -> Bounds:
        """The bounds of the result. A counterexample may need more crashes or heartbeats than the mutant declares."""
        return Bounds.from_dict(self.result.bounds)

    @property
    def violated_action(self) -> str | None:
        """The action of the specification that a step violates, if there is one."""
        found = self.refined.counterexample
        return violated_action(found) if found else None

    @property
    def is_inconclusive(self) -> bool:
        return "inconclusive" in (self.result.verdict, self.refined.verdict)

    @property
    def is_as_expected(self) -> bool:
        """Whether the results are those that the mutant declares."""
        if self.mutant.violates and waivers_of(describe(self.mutant.variant)):
            return self.result.verdict in ("violated", "deviates")
        return is_as_expected(self.mutant, self.result) and violates_expected_action(self.mutant, self.refined)

    @property
    def is_wrong(self) -> bool:
        """Whether the results contradict the declaration. An inconclusive exploration contradicts nothing."""
        return not self.is_inconclusive and not self.is_as_expected


@dataclass(frozen=True)
class MutantsResult(BaseResult):
    """The mutants that were checked, and the names of those that Ctrl-C has left unchecked."""

    checked: Sequence[CheckedMutant]
    unchecked: Sequence[str] = ()

    @property
    def conclusion(self) -> Conclusion:
        outcome: Verdict = "violated" if any(row.is_wrong for row in self.checked) else "holds"
        conditions = []
        if inconclusive := [row.mutant.name for row in self.checked if row.is_inconclusive]:
            conditions.append(f"the search for {listed(inconclusive)} reached a limit")
        if self.unchecked:
            conditions.append(f"interrupted before checking {listed_briefly(self.unchecked)}")
        return Conclusion("every mutant behaves as it declares", outcome, tuple(conditions))


class MutantTask(NamedTuple):
    """One exploration of a mutant, for a worker.

    The task refers to the rules by name, because a class that combines two variants cannot be pickled.
    """

    name: str
    only: str | None
    """The name of the property to check; None for all."""

    def run(self) -> ResultData:
        return explore_mutant(mutant_in_design(design_of(self.name)), self.only, workers=1)


def mutant_in_design(design: Description) -> Mutant:
    """Return the mutant that a design names, applied to any custom rules that the design includes."""
    return replace(mutant_named(design.mutant or ""), name=design.name or "", variant=design.rules)


def check_mutants(
    mutants: Sequence[Mutant], tasks: Tasks, on_result: Callable[[CheckedMutant], None]
) -> list[CheckedMutant]:
    """Check mutants of the catalogue, and call `on_result` as each one finishes.

    The results are returned in the order of `mutants`. After Ctrl-C, unfinished mutants are missing.
    """
    # An exploration that finds nothing takes longest. Such mutants start first, so that the workers finish together.
    waiting = sorted(mutants, key=lambda mutant: mutant.action is not None)
    checked: dict[str, CheckedMutant] = {}
    with suppress(KeyboardInterrupt):
        results = tasks.map(MutantTask.run, [task for mutant in waiting for task in tasks_of(mutant)])
        for mutant in waiting:
            own_results = [require_finished(next(results)) for _ in tasks_of(mutant)]
            checked[mutant.name] = CheckedMutant(mutant, own_results[0], own_results[-1])
            on_result(checked[mutant.name])
    return [checked[mutant.name] for mutant in mutants if mutant.name in checked]


def tasks_of(mutant: Mutant) -> list[MutantTask]:
    """Return the explorations of a mutant: one for its property, and one for refinement if that needs its own."""
    is_declared = mutant.violates and not waivers_of(describe(mutant.variant))
    properties = [mutant.violates, REFINEMENT_NAME] if is_declared else [None]
    return [MutantTask(mutant.name, only) for only in dict.fromkeys(properties)]


def require_finished(result: ResultData) -> ResultData:
    if result.limit == INTERRUPTED:  # a search in this process has caught Ctrl-C
        raise KeyboardInterrupt
    return result


def explore_mutant(mutant: Mutant, only: str | None, workers: int | None = None) -> ResultData:
    """Check a mutant within its bounds, for one property or for all, in the same way as `raftproof check` does."""
    names = (only,) if only else tuple(checked.name for checked in raft_properties(mutant.bounds, mutant.variant))
    if only is None and mutant.violates and mutant.violates not in names:
        names += (mutant.violates,)  # a property that is checked only on request
    design = describe(mutant.variant)
    problem = RaftCheck(mutant.bounds, design, names, mode=None, symmetry=True, code=code_of(design), traces_code=False)
    return problem.with_any_numbers().check(WHOLE, workers=workers)


def is_as_expected(mutant: Mutant, result: ResultData) -> bool:
    """Return whether a harmful mutant violates its property, and a harmless one none."""
    if mutant.violates is None:
        return result.verdict == "holds"
    return result.counterexample is not None and result.counterexample.violated == mutant.violates


def violates_expected_action(mutant: Mutant, refined: ResultData) -> bool:
    """Return whether the mutant deviates at the action that it declares, or not at all if it declares no action.

    An exception ends the comparison with the specification, but violates no action.
    """
    found = refined.counterexample
    if mutant.action is None:
        return refined.verdict == "holds" or (found is not None and found.error is not None)
    return found is not None and found.violated == REFINEMENT_NAME and violated_action(found) == mutant.action
