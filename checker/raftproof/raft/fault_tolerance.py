"""Explore the implementation, without any formula, to find how many permanent failures a cluster survives.

For all reachable vectors of local states and all subsets of failed servers, a search decides whether the
survivors can commit a new write. All messages in flight are lost; the survivors keep their state.

If the members change in the run, only failures that leave a live quorum count: then a new write must be possible.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Literal, NamedTuple

from raftimpl.core.raft import Raft
from raftimpl.core.types import Entries
from raftproof.budget import INTERRUPTED, Budget, SearchLimits, SearchProgress
from raftproof.engine import Counterexample
from raftproof.engine.checking import without_garbage_collection
from raftproof.engine.protocol import SearchOptions
from raftproof.raft.bounds import Bounds
from raftproof.raft.properties.availability import (
    Continuations,
    Nodes,
    NonRaisingServer,
    Situation,
    UnfinishedError,
    after_failures,
    has_live_quorum,
)
from raftproof.raft.properties.views import entries_committed
from raftproof.raft.system import raft_system
from raftproof.wording import counted

if TYPE_CHECKING:
    from raftproof.engine.subsumption.search import SubsumptionSearch

Answer = Literal["yes", "some", "no"]

RUNS = {
    1: Bounds(servers=1, terms=2, writes=2),
    2: Bounds(servers=2, terms=3, writes=1),
    3: Bounds(servers=3, terms=2, writes=1),
    4: Bounds(servers=4, terms=1, writes=1),
    5: Bounds(servers=5, terms=1, writes=0),
}
"""Bounds of the run before the failure, by cluster size."""


def runs_with_changes(changes: int) -> dict[int, Bounds]:
    """Return the bounds of the run before the failure, if the members change in it."""
    sizes = range(1, 4)
    return {n: Bounds(servers=n, terms=1, writes=0, changes=changes, spares=1, learners=True) for n in sizes}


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
    """The pairs of a vector of local states and a subset of failed servers."""
    possible: int
    """The situations from which the survivors can commit a new write."""
    different: int
    """The situations with distinct states of the survivors."""
    longest: int
    """The events in the longest behaviour found, 0 if there is none."""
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
    """The results for one cluster size."""

    bounds: Bounds
    states: int
    """The states kept while exploring the run before the failures."""
    vectors: int
    """The reachable vectors of local states, up to a permutation of the servers."""
    hopeless: int
    """The states visited after failures in search of a new write that cannot be committed."""
    seconds: float
    cells: tuple[Cell, ...]

    @property
    def survives(self) -> int | None:
        """The greatest number of failures that the cluster always survives; None if not even 0."""
        if self.cells[0].answer != "yes":
            return None
        unsure = (cell.failures for cell in self.cells if cell.answer != "yes")
        return next(unsure, len(self.cells)) - 1


@dataclass(frozen=True)
class FailureTable:
    """The finished rows. `limit` says what stopped the work early, None if nothing did."""

    rows: tuple[FailureRow, ...]
    limit: str | None
    seconds: float


def explore_failures(
    max_servers: int,
    variant: type[Raft] = Raft,
    max_seconds: float | None = None,
    progress: Callable[[SearchProgress], None] | None = None,
    runs: Mapping[int, Bounds] = RUNS,
    pre_vote: bool = False,
) -> FailureTable:
    """Find out how many failures clusters of 1 to `max_servers` servers survive.

    `variant` is the protocol, possibly a broken one. With `pre_vote`, servers start an election only if they would win
    it (PreVote): a wrong rule can make them always refuse each other. Ctrl-C and `max_seconds` end the search.
    Unfinished rows are left out, so every row in the table is certain. Raises UsageError for an invalid limit.
    """
    builder = RowBuilder(variant, max_seconds, progress)
    limit = None
    try:
        with without_garbage_collection():
            for servers in range(1, max_servers + 1):
                builder.add_row(replace(runs[servers], pre_vote=pre_vote))
    except UnfinishedError as unfinished:
        limit = str(unfinished)
    except KeyboardInterrupt:
        limit = str(INTERRUPTED)
    return FailureTable(tuple(builder.rows), limit, builder.budget.seconds)


class RowBuilder:
    """Computes rows while there is time. All methods raise UnfinishedError when time is up."""

    def __init__(
        self, variant: type[Raft], max_seconds: float | None, progress: Callable[[SearchProgress], None] | None
    ) -> None:
        self._variant = variant
        self._max_seconds = max_seconds
        self._progress = progress
        self.budget = Budget(SearchLimits(max_seconds=max_seconds), None)
        self.rows: list[FailureRow] = []

    def add_row(self, bounds: Bounds) -> None:
        begun = self.budget.seconds
        size = counted(bounds.servers, "server")
        self._note(f"the run of {size}")
        run = self._run(bounds)
        self._note(f"failures of {size}")
        reached = dict.fromkeys(Reached(nodes, entries_committed(history)) for nodes, history in run.configurations())  # type: ignore[arg-type]
        # One for all cells: a state that cannot reach a new write need not be searched again from another situation.
        continuations = Continuations(bounds, self._variant, self._tick)
        found = (self._cell(failures, reached, continuations, bounds) for failures in range(bounds.all_servers + 1))
        cells = tuple(cell for cell in found if cell.situations)
        seconds = self.budget.seconds - begun
        self.rows.append(FailureRow(bounds, run.states, len(reached), len(continuations.hopeless), seconds, cells))

    def _run(self, bounds: Bounds) -> "SubsumptionSearch":
        from raftproof.engine.subsumption.search import SubsumptionSearch  # importing compiled code is slow

        system = raft_system(bounds, self._variant, NonRaisingServer)
        left = None if self._max_seconds is None else max(0.0, self._max_seconds - self.budget.seconds)
        run = SubsumptionSearch(system, (), SearchOptions(SearchLimits(max_seconds=left), self._progress))
        run.run()
        if run.counterexample is not None:
            raise UnfinishedError(f"a server raised {run.counterexample.error}")
        self._tick()
        if not run.visited_all:
            raise UnfinishedError(str(run.limit))
        return run

    def _cell(self, failures: int, reached: Iterable[Reached], continuations: Continuations, bounds: Bounds) -> Cell:
        """Return the result for a number of failures; if the members change, only for those that leave a quorum."""
        times = Counter(
            situation
            for nodes, committed in reached
            for situation in after_failures(nodes, failures)
            if not bounds.changes or has_live_quorum(situation, committed, bounds)
        )
        lengths: dict[Situation, int] = {}
        examples: dict[bool, CellExample] = {}
        for situation in times:
            self._tick()
            found = continuations.search(situation)
            lengths[situation] = found.length if found else 0
            examples.setdefault(found is not None, CellExample(situation, found))
        return Cell(
            failures=failures,
            situations=times.total(),
            possible=sum(times[situation] for situation, length in lengths.items() if length),
            different=len(times),
            longest=max(lengths.values(), default=0),
            possible_example=examples.get(True),
            impossible_example=examples.get(False),
        )

    def _note(self, text: str) -> None:
        if self._progress:
            self._progress(SearchProgress(0, 0, 0, 0, self.budget.seconds, text))

    def _tick(self) -> None:
        limit = self.budget.limit_reached(0, 0, 0, 0)
        if limit is not None:
            raise UnfinishedError(str(limit))
