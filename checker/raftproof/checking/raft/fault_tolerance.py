"""Explore the implementation, without any formula, to find how many permanent failures a cluster survives.

For all reachable vectors of local states and all subsets of failed servers, a search decides whether the
survivors can commit a new write. All messages in flight are lost; the survivors keep their state.

The search for vectors merges networks, so a few of the vectors may be unreachable. That cannot spoil an answer
that is the same for all vectors. An answer that contradicts the specification counts only once a real behaviour
shows it.

If the members change in the run, only failures that leave a live quorum count: then a new write must be possible.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import Any, Literal, NamedTuple

from raftimpl.core.types import Entries
from raftimpl.description import STANDARD, Description
from raftproof.checking.engine import Counterexample, ResultData
from raftproof.checking.engine.abstraction.search import AbstractionSearch
from raftproof.checking.engine.case_split import WHOLE
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.runner import run_check
from raftproof.checking.engine.semantics import execute_step
from raftproof.checking.engine.symmetry import AsymmetryError, Symmetry
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.survivors import (
    FAILED,
    Continuations,
    Nodes,
    NonRaisingServer,
    Situation,
    UnfinishedError,
    after_failures,
    has_live_quorum,
)
from raftproof.checking.raft.properties.invariants import STATE_INVARIANTS
from raftproof.checking.raft.property_views import entries_committed
from raftproof.checking.raft.rule_effects import differ
from raftproof.checking.raft.rules_loader import code_of, needs_full_audit
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.raft.system import raft_system
from raftproof.common.resource_limits import (
    INTERRUPTED,
    Budget,
    LimitError,
    SearchLimits,
    SearchProgress,
    without_garbage_collection,
)
from raftproof.common.tasks import Tasks
from raftproof.common.verdict import BaseResult, Conclusion
from raftproof.common.wording import counted, listed
from raftproof.model import System, always
from raftspec.quorum import fault_tolerance

Answer = Literal["yes", "some", "no"]

RUNS = {
    1: Bounds(servers=1, terms=2, writes=2),
    2: Bounds(servers=2, terms=3, writes=1),
    3: Bounds(servers=3, terms=2, writes=1),
    4: Bounds(servers=4, terms=1, writes=1),
    5: Bounds(servers=5, terms=1, writes=0),
}
"""The bounds within which the cluster is explored before any server fails, by cluster size."""


MAJORITY_RULE = "any majority can commit a new write"
"""The claim that the fault-tolerance table makes if its runs include membership changes."""

FIXED_MEMBERS_RULE = "2k+1 servers survive k failures, and 2k servers survive k-1"

NO_EFFECT = "the changed rules had no effect on any step, so this answer says nothing about them"

MAX_CONFIRMING_STATES = 2_000_000
"""The state limit of the search for a real behaviour that confirms an unexpected cell of the table."""

MIN_PARALLEL_VECTORS = 200
"""The number of vectors from which a row is computed by workers. Below it, starting them would take too long."""


def runs_with_changes(changes: int) -> dict[int, Bounds]:
    """Return the bounds of the run before the failure, if the members change in it."""
    sizes = range(1, 4)
    return {n: Bounds(servers=n, terms=1, writes=0, changes=changes, spares=1, learners=True) for n in sizes}


def cluster_text(bounds: Bounds) -> str:
    return f"{counted(bounds.servers, 'server')} {'with' if bounds.pre_vote else 'without'} PreVote"


class ServerRaisedError(UnfinishedError):
    """The rules have raised an exception, so the table has no answer for this cluster size."""


class Reached(NamedTuple):
    """The servers before the failure, and the entries that any of them has committed."""

    nodes: Nodes
    committed: Entries


class CellExample(NamedTuple):
    """A situation, and how the survivors commit a new write from there; None if they cannot."""

    situation: Situation
    continuation: Counterexample | None


@dataclass(frozen=True)
class Cell:
    """A cell of the table: the result for one cluster size and number of failures."""

    failures: int
    situations: int
    """The number of situations tried. Each combines a vector of local states with a set of failed servers."""
    possible: int
    """The number of situations from which the survivors can commit a new write."""
    different: int
    """The number of situations that remain distinct when the states of the failed servers are ignored."""
    longest: int
    """The length of the longest behaviour found, or 0 if none was found."""
    # The first example of each kind, None if there is none.
    possible_example: CellExample | None
    impossible_example: CellExample | None

    @property
    def answer(self) -> Answer:
        """Whether the survivors can commit a new write from all situations, from some or from none."""
        if self.possible == self.situations:
            return "yes"
        return "some" if self.possible else "no"


@dataclass(frozen=True)
class FailureRow:
    """The results for one cluster size and one setting of PreVote."""

    bounds: Bounds
    states: int
    """The number of abstract states explored before the failures."""
    vectors: int
    """How many combinations of the servers' states may be reachable before the failures, up to any symmetry."""
    hopeless: int
    """The number of states after the failures from which the search found no way to commit a new write."""
    seconds: float
    cells: tuple[Cell, ...]
    """The cells by number of failures. There are none if a safety violation has kept them from being computed."""
    violated: str | None = None
    """The safety property, if any, that is already violated before the failures, which makes the row meaningless."""
    is_vacuous: bool = False
    """Whether the rules are changed, but took the same steps as the standard rules."""

    def should_survive(self, cell: Cell) -> bool:
        """Return whether the survivors should commit a new write. If members change, a majority is always left."""
        return self.bounds.changes > 0 or cell.failures <= fault_tolerance(self.bounds.servers)

    @property
    def survives(self) -> int | None:
        """The greatest number of failures that the cluster always survives; None if not even 0, or unknown."""
        if not self.cells or self.cells[0].answer != "yes":
            return None
        unsure = (cell.failures for cell in self.cells if cell.answer != "yes")
        return next(unsure, len(self.cells)) - 1


class WrongCell(NamedTuple):
    """A cell that contradicts the specification, and a situation that shows it."""

    row: FailureRow
    cell: Cell
    example: CellExample


@dataclass(frozen=True)
class FailureTable(BaseResult):
    """The finished rows. `limit` says what stopped the work early, None if nothing did."""

    rows: tuple[FailureRow, ...]
    limit: str | None
    seconds: float

    @property
    def rows_by_importance(self) -> list[FailureRow]:
        """The rows, with those for a single server last, because changed rules are rarely meant for such a cluster."""
        return sorted(self.rows, key=lambda row: row.bounds.servers == 1)

    @property
    def wrong_cells(self) -> list[WrongCell]:
        """The cells in which a majority cannot commit a write, or a minority can, the most important first."""
        wrong = []
        for row in self.rows_by_importance:
            for cell in row.cells:
                example = cell.impossible_example if row.should_survive(cell) else cell.possible_example
                if example:
                    wrong.append(WrongCell(row, cell, example))
        return wrong

    @property
    def unsafe_row(self) -> FailureRow | None:
        """The most important row whose run violates a safety property."""
        return next((row for row in self.rows_by_importance if row.violated), None)

    @property
    def conclusion(self) -> Conclusion:
        claim = MAJORITY_RULE if any(row.bounds.changes for row in self.rows) else FIXED_MEMBERS_RULE
        if self.wrong_cells or self.unsafe_row:
            return Conclusion(claim, "violated")
        is_vacuous = all(row.is_vacuous for row in self.rows)
        if self.limit is None:
            return Conclusion(claim, "vacuous" if is_vacuous else "holds")
        partial_claim = "" if is_vacuous else f"{claim}, for {listed([cluster_text(row.bounds) for row in self.rows])}"
        return Conclusion(claim, "holds", (f"the table is not complete ({self.limit})",), partial_claim)


def explore_failures(
    sizes: Iterable[int],
    design: Description = STANDARD,
    max_seconds: float | None = None,
    progress: Callable[[SearchProgress], None] | None = None,
    runs: Mapping[int, Bounds] = RUNS,
    pre_votes: Sequence[bool] = (False, True),
    *,
    tasks: Tasks | None = None,
    on_row: Callable[[FailureRow], None] = lambda _: None,
) -> FailureTable:
    """Find out how many failures clusters of some sizes survive. Raises UsageError for an invalid limit.

    Args:
        sizes: The cluster sizes, each of which gets a row for each setting of PreVote.
        design: The rules that the servers run.
        max_seconds: The time limit. After it or Ctrl-C, unfinished rows are omitted, so every returned row is certain.
        progress: Called a few times per second while a run is explored.
        runs: The bounds of the run before the failures, by cluster size.
        pre_votes: The settings of PreVote. The paper has none, whereas the server uses it by default.
        tasks: The workers that compute the cells of a row. By default, this process does.
        on_row: Called with each row as soon as it is finished.
    """
    builder = RowBuilder(design, max_seconds, progress, tasks or Tasks())
    limit = None
    try:
        with without_garbage_collection():
            for servers in sizes:
                try:
                    builder.add_rows(runs[servers], pre_votes, on_row)
                except ServerRaisedError as raised:
                    if servers > 1:
                        raise
                    limit = f"with 1 server, {raised}"  # rules that expect a peer may still suit larger clusters
    except UnfinishedError as unfinished:
        limit = str(unfinished)
    except KeyboardInterrupt:
        limit = str(INTERRUPTED)
    return FailureTable(tuple(builder.rows), limit, builder.budget.seconds)


class CellTask(NamedTuple):
    """The situations in which the same servers have failed. Their searches share no state with those of other tasks."""

    bounds: Bounds
    design: Description
    failed: tuple[int, ...]
    situations: Counter[Situation]
    limits: SearchLimits
    verifies_symmetry: bool
    """Whether to verify that the steps of the survivors are symmetric. The run before the failures never takes them."""


class CellPart(NamedTuple):
    """A task's part of its cell, the number of hopeless states, and whether changed rules had an effect."""

    cell: Cell
    hopeless: int
    differs_from_raft: bool


def search_situations(task: CellTask) -> CellPart:
    """Search for a continuation from each situation of a task. Raises UnfinishedError or AsymmetryError."""
    tick = partial(require_time, Budget(task.limits, None))
    # One for all situations: a state that cannot reach a new write need not be searched again.
    continuations = Continuations(task.bounds, task.design, tick)
    lengths: dict[Situation, int] = {}
    examples: dict[bool, CellExample] = {}
    with without_garbage_collection():
        for situation in task.situations:
            tick()
            found = continuations.search(situation)
            lengths[situation] = found.length if found else 0
            examples.setdefault(found is not None, CellExample(situation, found))
        if task.verifies_symmetry:
            system = raft_system(task.bounds, task.design)
            continuations.verify_symmetry(Symmetry(system, wanted=True))
    cell = Cell(
        failures=len(task.failed),
        situations=task.situations.total(),
        possible=sum(task.situations[situation] for situation, length in lengths.items() if length),
        different=len(task.situations),
        longest=max(lengths.values(), default=0),
        possible_example=examples.get(True),
        impossible_example=examples.get(False),
    )
    return CellPart(
        cell, len(continuations.hopeless), not task.design.is_standard and continuations.differs_from_raft()
    )


def situations_of(reached: Reached, failures: int, bounds: Bounds) -> Iterator[Situation]:
    """Yield the situations after some failures; if the members change, only those that leave a quorum."""
    for situation in after_failures(reached.nodes, failures):
        if not bounds.changes or has_live_quorum(situation, reached.committed, bounds):
            yield situation


def merge_cells(parts: Sequence[Cell]) -> Cell:
    return Cell(
        failures=parts[0].failures,
        situations=sum(part.situations for part in parts),
        possible=sum(part.possible for part in parts),
        different=sum(part.different for part in parts),
        longest=max(part.longest for part in parts),
        possible_example=next((part.possible_example for part in parts if part.possible_example), None),
        impossible_example=next((part.impossible_example for part in parts if part.impossible_example), None),
    )


def require_time(budget: Budget) -> None:
    limit = budget.limit_reached(0, 0, 0, 0)
    if limit is not None:
        raise UnfinishedError(str(limit))


class RowBuilder:
    """Computes rows while there is time. All methods raise UnfinishedError when time is up."""

    def __init__(
        self,
        design: Description,
        max_seconds: float | None,
        progress: Callable[[SearchProgress], None] | None,
        tasks: Tasks,
    ) -> None:
        self._tasks = tasks
        self._design = design
        self._progress = progress
        self.budget = Budget(SearchLimits(max_seconds=max_seconds), None)
        self.rows: list[FailureRow] = []

    def add_rows(self, bounds: Bounds, pre_votes: Sequence[bool], on_row: Callable[[FailureRow], None]) -> None:
        """Add the rows of one cluster size."""
        for pre_vote in pre_votes:
            self.add_row(replace(bounds, pre_vote=pre_vote))
            on_row(self.rows[-1])
            if FailureTable((self.rows[-1],), None, 0).verdict == "violated":
                break  # a wrong row is slow to compute, and one is enough for this size

    def add_row(self, bounds: Bounds) -> None:
        begun = self.budget.seconds
        self._note(f"exploring the states of {cluster_text(bounds)}")
        found = self._check_safety(bounds).counterexample
        try:
            row = self._row_of_any_rules(bounds)
        except UnfinishedError:
            if found is None or found.error:
                raise
            row = FailureRow(bounds, states=0, vectors=0, hopeless=0, seconds=0, cells=())  # the violation stands
        self.rows.append(replace(row, seconds=self.budget.seconds - begun, violated=found.violated if found else None))

    def _row_of_any_rules(self, bounds: Bounds) -> FailureRow:
        try:
            return self._row(bounds, symmetry=True)
        except AsymmetryError:
            return self._row(bounds, symmetry=False)

    def _row(self, bounds: Bounds, symmetry: bool) -> FailureRow:
        """Compute a row. With `symmetry`, raises AsymmetryError if the rules treat the servers differently."""
        run = self._run(bounds, symmetry)
        self._note(f"trying all failures of {cluster_text(bounds)}")
        reached = dict.fromkeys(Reached(nodes, entries_committed(history)) for nodes, history in run.configurations())  # type: ignore[arg-type]
        tasks = self._tasks if self._tasks.width > 1 and len(reached) >= MIN_PARALLEL_VECTORS else Tasks()
        verifies_symmetry = run.uses_symmetry and needs_full_audit(self._design)
        parts = self._search(tasks, self._cell_tasks(bounds, reached, verifies_symmetry))
        by_failures: dict[int, list[Cell]] = defaultdict(list)
        for part in parts:
            by_failures[part.cell.failures].append(part.cell)
        cells = tuple(merge_cells(by_failures[failures]) for failures in sorted(by_failures))
        row = FailureRow(bounds, run.states, len(reached), sum(part.hopeless for part in parts), seconds=0, cells=cells)
        if not self._design.is_standard and not any(part.differs_from_raft for part in parts):
            row = replace(row, is_vacuous=not self._differs_from_raft(run, bounds))
        return replace(row, cells=tuple(self._confirm(row, cell, symmetry) for cell in cells))

    def _differs_from_raft(self, run: AbstractionSearch, bounds: Bounds) -> bool:
        changed = NonRaisingServer(bounds.raft(self._design), bounds)
        standard = NonRaisingServer(bounds.raft(), bounds)
        return any(
            differ(execute_step(changed, node, input), execute_step(standard, node, input))
            for _, node, input in run.evaluated_steps
        )

    def _check_safety(self, bounds: Bounds) -> ResultData:
        """Check the safety of the run before the failures, in the same way as `raftproof check` does."""
        names = tuple(checked.name for checked in STATE_INVARIANTS)
        design = self._design
        problem = RaftCheck(bounds, design, names, mode=None, symmetry=True, code=code_of(design), traces_code=False)
        result = problem.with_any_numbers().check(WHOLE, max_seconds=self._seconds_left, progress=self._progress)
        if result.verdict == "inconclusive":
            require_time(self.budget)
            raise UnfinishedError(str(result.limit))
        return result

    def _search(self, tasks: Tasks, pending: Iterable[CellTask]) -> list[CellPart]:
        """Return the results in a fixed order, so that the examples do not depend on which worker is faster."""
        results = {}
        try:
            for task, result in tasks.completed(search_situations, pending, in_new_process=False):
                if result is None:
                    raise UnfinishedError("a worker process died, perhaps for lack of memory")
                results[task.failed] = result
        except UnfinishedError:
            require_time(self.budget)  # names the user's time limit, whereas the task knows only the time that was left
            raise
        return [results[failed] for failed in sorted(results)]

    @property
    def _seconds_left(self) -> float | None:
        return self.budget.remaining_limits().max_seconds

    def _system(self, bounds: Bounds) -> System:
        system = raft_system(bounds, self._design, NonRaisingServer)
        return replace(system, audit=needs_full_audit(self._design))

    def _run(self, bounds: Bounds, symmetry: bool) -> AbstractionSearch:
        options = SearchOptions(self.budget.remaining_limits(), self._progress, symmetry, merges_only_networks=True)
        run = AbstractionSearch(self._system(bounds), (), options)
        with suppress(LimitError):
            run.run()
        require_time(self.budget)
        if run.counterexample is not None:
            raise ServerRaisedError(f"a server raised {run.counterexample.error}")
        if not run.visited_all:
            raise UnfinishedError(str(run.give_up_reason or run.limit))
        return run

    def _confirm(self, row: FailureRow, cell: Cell, symmetry: bool) -> Cell:
        """If a cell contradicts the specification, replace its example by one that a real behaviour reaches."""
        bounds, should_survive = row.bounds, row.should_survive(cell)
        if (cell.impossible_example if should_survive else cell.possible_example) is None:
            return cell
        continuation_of = cache(Continuations(bounds, self._design, lambda: None).search)

        def wrong_example(nodes: Any, committed: Entries) -> CellExample | None:
            for situation in situations_of(Reached(nodes, committed), cell.failures, bounds):
                if (continuation_of(situation) is not None) != should_survive:
                    return CellExample(situation, continuation_of(situation))
            return None

        is_right = always("Right", lambda *state: not wrong_example(*state), "cluster", ghost_view=entries_committed)
        limits: dict[str, Any] = {"max_states": MAX_CONFIRMING_STATES, "max_seconds": self._seconds_left}
        system = replace(self._system(bounds), abstraction_key=None)  # the key would add too many vectors to evaluate
        found = run_check(system, [is_right], symmetry=symmetry, **limits).counterexample
        if found is None:
            require_time(self.budget)
            size = f"{counted(bounds.servers, 'server')} and {counted(cell.failures, 'failure')}"
            raise UnfinishedError(f"the answer for {size} may be wrong, but no behaviour was found that shows it")
        last: Any = found.states[-1]
        example = wrong_example(last.processes, entries_committed(last.ghost))
        return replace(cell, impossible_example=example) if should_survive else replace(cell, possible_example=example)

    def _cell_tasks(self, bounds: Bounds, reached: Iterable[Reached], verifies_symmetry: bool) -> Iterator[CellTask]:
        for failures in range(bounds.all_servers + 1):
            by_failed: dict[tuple[int, ...], Counter[Situation]] = defaultdict(Counter)
            for servers in reached:
                for situation in situations_of(servers, failures, bounds):
                    failed = tuple(pid for pid, node in enumerate(situation) if node is FAILED)
                    by_failed[failed][situation] += 1
            for failed, situations in by_failed.items():
                limits = self.budget.remaining_limits()
                yield CellTask(bounds, self._design, failed, situations, limits, verifies_symmetry)

    def _note(self, text: str) -> None:
        if self._progress:
            self._progress(SearchProgress(0, 0, 0, 0, self.budget.seconds, text))
