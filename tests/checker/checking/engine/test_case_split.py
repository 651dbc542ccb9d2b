"""A case split has the result of the undivided search, for any memory, interruption and damaged checkpoint."""

import errno
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings

from raftproof import FORBID, Property, Result, Step, System
from raftproof.checking.engine.case_split import Case, CaseSplit
from raftproof.checking.engine.runner import run_check
from raftproof.checking.raft import MUTANTS, Bounds, raft_properties
from raftproof.checking.raft.rules_loader import code_of, design_of
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.common.resource_limits import INTERRUPTED, OUT_OF_MEMORY, Limit, LimitKind, SearchLimits
from raftproof.common.tasks import Tasks
from tests.support.exact import reachable_vectors
from tests.support.models import tables
from tests.support.sizes import sized

MEMORY = SearchLimits(max_memory=1 << 40)


def summary(result: Result) -> tuple[Any, ...]:
    if result.counterexample:
        return result.verdict, result.counterexample.length
    return result.verdict, result.local_vectors, [checked.verdict for checked in result.properties]


class ParityBudget(tables.LabelledBudget):
    """A case fixes whether each use of the input i0 is in an even state."""

    def __init__(self, case: Case) -> None:
        super().__init__(2, 2)
        self.case = case

    def label(self, pid: int, before: Any, input: Any, step: Step) -> Any:
        label = super().label(pid, before, input, step)
        return label and (label, before.at % 2)

    def update(self, ghost: Any, label: Any) -> Any:
        is_other = label[0][0] == "used" and self.case[ghost[0] : ghost[0] + 1] == (1 - label[1],)
        return FORBID if is_other else super().update(ghost, label[0])


@dataclass
class RandomCheck:
    system: System
    properties: list[Property]
    mode: Any
    name = str

    def parts(self, case: Case) -> list[Case]:
        return [(*case, parity) for parity in (0, 1) if len(case) < 2]

    def check(self, case: Case, **options: Any) -> Result:
        return run_check(
            replace(self.system, constraint=ParityBudget(case)), self.properties, mode=self.mode, **options
        )


@dataclass
class FaultyTasks(Tasks):
    """`fault` returns the limit at which a task stops, or "lost"; it may raise."""

    fault: Callable[[Any], Limit | str | None] = lambda _: None
    width: int = 2
    explored: list[Case] = field(default_factory=list)

    def completed(self, function: Any, items: Any, width: int, in_new_process: bool = True) -> Any:
        for task in items:
            limit = self.fault(task)
            result = function(task)
            self.explored.append(task.case)
            stopped = replace(result, complete=False, limit=limit, counterexample=None, states=9)
            yield task, None if limit == "lost" else stopped if limit else result


def too_large(*failing: Case) -> FaultyTasks:
    return FaultyTasks(lambda task: OUT_OF_MEMORY if task.case in failing else None)


@pytest.mark.slow
@settings(max_examples=sized(10, 300))
@given(tables.systems(), tables.properties())
def test_random_systems(system: System, properties: list[Property]) -> None:
    problem = RandomCheck(replace(system, processes=system.processes[:2]), properties, "bfs")
    system.processes[0].processes = len(problem.system.processes)
    whole = problem.check(())
    assert summary(CaseSplit(problem, Tasks(), SearchLimits()).run(4)) == summary(whole)
    assert summary(CaseSplit(problem, too_large((), (1,)), MEMORY).run()) == summary(whole)


def check_of(bounds: Bounds, variant: str | None = None, mode: Any = "bfs") -> RaftCheck:
    return RaftCheck(
        bounds,
        design_of(variant),
        tuple(p.name for p in raft_properties(bounds)),
        mode,
        True,
        code_of(design_of(variant)),
    )


BOUNDS = {
    "crashes": Bounds(servers=2, writes=1, crashes=1),
    "forwarding": Bounds(servers=2, writes=2, forwarding=True),
    "torn": Bounds(servers=2, writes=0, crashes=2, crash_points=True),
    "changes": Bounds(servers=1, writes=0, crashes=1, changes=2, spares=1),
    "three": Bounds(servers=3, writes=1, candidates={1: 0, 2: 1}, cut=((0, 2),)),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    "bounds", sized(list(BOUNDS.values())[:1], BOUNDS.values()), ids=sized(list(BOUNDS)[:1], BOUNDS)
)
def test_the_cases_of_raft_have_exactly_its_vectors(bounds: Bounds) -> None:
    problem = check_of(bounds)
    tasks = FaultyTasks()
    assert summary(CaseSplit(problem, tasks, SearchLimits()).run(100)) == summary(problem.check(()))
    whole = reachable_vectors(problem.system(()))
    parts = [reachable_vectors(problem.system(case)) for case in tasks.explored]
    assert set().union(*parts) == whole
    assert max(map(len, parts)) < len(whole)


@pytest.mark.parametrize("mode", sized(["bfs"], plus=["abstraction"]))
@pytest.mark.parametrize("name", sized(["never-persist-vote"], plus=["vote-for-whoever-asks-first", "forget-log"]))
def test_a_counterexample_of_raft_is_as_short(name: str, mode: str) -> None:
    bounds = replace(MUTANTS[name].bounds, crashes=1)
    problem = replace(check_of(bounds, name, mode), properties=(MUTANTS[name].violates,))
    assert summary(CaseSplit(problem, too_large(()), MEMORY).run()) == summary(problem.check(()))


SMALL = check_of(Bounds(servers=1, writes=1, crashes=1))


@pytest.mark.slow
@pytest.mark.parametrize("limit", [Limit.at(LimitKind.STATES, 1), OUT_OF_MEMORY, "lost"], ids=str)
def test_one_unfinished_case_is_no_holds(limit: Limit | str) -> None:
    result = CaseSplit(SMALL, FaultyTasks(lambda task: limit if task.case == (2, 1) else None), MEMORY).run(6)
    assert (result.verdict, result.complete, result.properties[0].verdict) == ("inconclusive", False, "inconclusive")


@pytest.mark.slow
def test_a_case_that_cannot_be_divided_gets_all_memory() -> None:
    tasks = FaultyTasks(lambda task: None if task.limits == MEMORY else OUT_OF_MEMORY)
    assert CaseSplit(SMALL, tasks, MEMORY).run(2).complete


@pytest.mark.slow
def test_a_checkpoint_survives_ctrl_c_a_full_disk_and_damage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def explored_again(problem: RaftCheck = SMALL) -> int:
        tasks = FaultyTasks()
        assert summary(CaseSplit(problem, tasks, MEMORY, tmp_path).run(6)) == summary(SMALL.check(()))
        return len(tasks.explored)

    def full(*_: Any) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    def fault(task: Any) -> None:
        monkeypatch.undo()
        if task.case == (1, 0):
            monkeypatch.setattr("os.fsync", full)
        if task.case == (1, 2):
            raise KeyboardInterrupt

    notes: list[str] = []
    result = CaseSplit(SMALL, FaultyTasks(fault), MEMORY, tmp_path, notes.append).run(6)
    assert (result.verdict, result.limit, "No space left" in notes[0]) == ("inconclusive", INTERRUPTED, True)
    assert [explored_again(), explored_again()] == [4, 0]
    cut, copied, other, *_ = tmp_path.iterdir()
    cut.write_bytes(cut.read_bytes()[:-1])
    copied.write_bytes(other.read_bytes())
    assert [explored_again(), explored_again(replace(SMALL, symmetry=False))] == [2, 6]
