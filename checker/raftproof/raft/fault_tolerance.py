"""Explores the implementation, without any formula, to find how many permanent failures a cluster survives.

For all reachable combinations of server states and all subsets of failed servers, a search decides whether the
survivors can commit a new write. All messages in flight are lost; the survivors keep their state.

If the members change in the run, only failures that leave a majority count: then a new write must be possible.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache
from itertools import combinations
from typing import TYPE_CHECKING, Literal, NamedTuple

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.core.types import RaftError, Role
from raftproof.budget import Budget, Limits, Progress
from raftproof.engine import Counterexample
from raftproof.engine.checking import without_garbage_collection
from raftproof.engine.counterexamples import only_sends
from raftproof.engine.protocol import SearchOptions
from raftproof.engine.result import GlobalState
from raftproof.engine.semantics import Semantics, Successor, describe
from raftproof.model import DEFER, FORBID, Deferral, Deliver, Prohibition, Property, Step, System, always
from raftproof.raft.bounds import Bounds, counted
from raftproof.raft.process import HearsLeader, ModelInput, Node, RaftProcess, at_rest
from raftproof.raft.system import raft_system
from raftspec import properties
from raftspec.quorum import majority

if TYPE_CHECKING:
    from raftproof.engine.covering.search import CoveringSearch

MORE_TERMS = 2
"""Number of additional terms in which the survivors may start elections."""

NEW_WRITE = b"new"
"""Command of the write requested after the failure; the run before uses w1, w2, ..."""

NO_NEW_WRITE = "No New Write"
"""Property whose counterexample is a behaviour that reaches the goal."""

AVAILABILITY = properties.AVAILABILITY.name

FAILED = None

Situation = tuple[Node | None, ...]
"""The states of all servers by id just after the failure; FAILED for those that failed."""

TICK_EVERY = 256

Nodes = tuple[Node, ...]

Answer = Literal["yes", "some", "no"]

INTERRUPTED = "interrupted"

RUNS = {
    1: Bounds(servers=1, terms=2, entries=2),
    2: Bounds(servers=2, terms=3, entries=1),
    3: Bounds(servers=3, terms=2, entries=1),
    4: Bounds(servers=4, terms=1, entries=1),
    5: Bounds(servers=5, terms=1, entries=0),
}
"""Bounds of the run before the failure, by cluster size; they take under a minute in all."""


def runs_with_changes(changes: int) -> dict[int, Bounds]:
    """Return the bounds of the run before the failure, if the members change in it."""
    sizes = range(1, 4)
    return {n: Bounds(servers=n, terms=1, entries=0, changes=changes, spares=1, learners=True) for n in sizes}


class UnfinishedError(Exception):
    """An exploration ended before it had an answer; the text says why."""


class NonRaisingProcess(RaftProcess):
    """A server that skips steps in which the core raises. Only broken variants have such steps."""

    def inputs(self, node: Node) -> Iterable[ModelInput]:
        # Ignoring a candidate is like losing its message, so it leads to no other situation.
        return (input for input in super().inputs(node) if input != HearsLeader())

    def step(self, node: Node, input: ModelInput | Deliver) -> Step | Deferral:
        try:
            return super().step(node, input)
        except RaftError:
            return DEFER


class Survivor(NonRaisingProcess):
    """A server after the failure, or FAILED. `bounds` are those of the run before."""

    def inputs(self, node: Node | None) -> Iterable[ModelInput]:
        if node is FAILED:
            return
        if node.server.role is Role.LEADER:
            yield core.HeartbeatTimeout()
            yield core.ClientRequest(NEW_WRITE)
        elif node.server.current_term < self.bounds.terms + MORE_TERMS:
            yield core.ElectionTimeout()

    def step(self, node: Node | None, input: ModelInput | Deliver) -> Step | Deferral:
        return DEFER if node is FAILED else super().step(node, input)


class OneNewWrite:
    """The scenario after the failure. The ghost says whether the new write was requested."""

    initial = False

    def observe(
        self, asked: bool, pid: int, before: Node, input: ModelInput | Deliver, step: Step
    ) -> bool | Prohibition:
        is_asked_now = isinstance(input, core.ClientRequest)
        return FORBID if asked and is_asked_now else asked or is_asked_now


class Continuations:
    """Searches for continuations after failures, from any situation that a run has reached.

    `tick` is called regularly; it may raise UnfinishedError.
    """

    def __init__(self, bounds: Bounds, variant: type[Raft], tick: Callable[[], None]) -> None:
        survivor = Survivor(bounds.raft(variant), bounds)
        self._semantics = Semantics(System([survivor] * bounds.all_servers, scenario=OneNewWrite()))
        self._tick = tick
        self.hopeless: set[GlobalState] = set()
        """Fully explored states that cannot reach the goal, with all their successors."""

    def search(self, situation: Situation) -> Counterexample | None:
        """Return a behaviour that leads to the goal, None if there is none within the bounds.

        Raises UnfinishedError if a step raises unexpectedly, because then the answer is unknown.
        """
        start = GlobalState(situation, frozenset(), OneNewWrite.initial)
        visited = {start}
        path: list[Successor] = []
        branches = [self._successors(start)]
        while branches:
            successor = next(branches[-1], None)
            if successor is None:
                branches.pop()
                del path[-1:]
            elif reaches_goal(successor.step):
                events, steps, states, _ = zip(*path, successor, strict=True)
                return Counterexample(NO_NEW_WRITE, (start, *states), events, steps)
            elif successor.state and successor.state not in visited and successor.state not in self.hopeless:
                visited.add(successor.state)
                path.append(successor)
                branches.append(self._successors(successor.state))
                if len(visited) % TICK_EVERY == 0:
                    self._tick()
        self.hopeless |= visited
        return None

    def _successors(self, state: GlobalState) -> Iterator[Successor]:
        """Yield the successors of a state, the most promising first.

        If a step only sends, yield it alone: on a network that only grows, its result can do everything that this state
        can.
        """
        successors = list(self._semantics.successors(state))
        for successor in successors:
            if successor.error is not None:
                raise UnfinishedError(f"a server raised {describe(successor.error)}")
            if only_sends(state, successor):
                return iter([successor])
        return iter(sorted(successors, key=lambda successor: order_of(state, successor)))


def order_of(state: GlobalState, successor: Successor) -> tuple[bool, bool, bool, int, int]:
    """Return a sort key that puts promising successors first; it does not affect the answer.

    Deliveries come before timeouts. Leaders continue before elections start, and confirm their leadership by heartbeats
    before they receive a write. Among the other servers, those with the most up-to-date logs are elected first.
    """
    pid, input, _ = successor.event
    node: Node = state.processes[pid]  # type: ignore[assignment]
    server = node.server
    return (
        not isinstance(input, Deliver),
        server.role is not Role.LEADER,
        isinstance(input, core.ClientRequest),
        -server.log.last_term,
        -server.log.last_index,
    )


def reaches_goal(step: Step | None) -> bool:
    """Return whether a leader applies the new write in this step."""
    if step is None:
        return False
    after: Node = step.state  # type: ignore[assignment]
    return after.server.role is Role.LEADER and any(
        isinstance(output, core.Apply) and output.entry.command == NEW_WRITE for output in step.outputs
    )


def availability(bounds: Bounds, variant: type[Raft] = Raft) -> Property:
    """Return the property that any majority can commit a new write, from every state. It searches in each state."""
    continuations, raft = Continuations(bounds, variant, lambda: None), bounds.raft()
    is_stuck = cache(lambda situation: has_majority(situation, raft) and continuations.search(situation) is None)

    def explain(nodes: Nodes, _: object) -> str | None:
        # Few survivors first: a search without success visits all their behaviours.
        situations = (each for failures in reversed(range(len(nodes))) for each in after_failures(nodes, failures))
        try:
            stuck = next(filter(is_stuck, situations), None)
        except UnfinishedError as error:
            return f"on the way to a new write, {error}"
        if stuck is None:
            return None
        names = " and ".join(f"s{node.server.id}" for node in stuck if node is not FAILED)
        return f"if all messages are lost now, {names} alone cannot commit a write in {MORE_TERMS} more terms"

    source = properties.AVAILABILITY.description
    return always(
        AVAILABILITY,
        lambda *state: explain(*state) is None,
        "cluster",
        source=source,
        view=at_rest,
        ghost_view=lambda _: None,
        explain=explain,
    )


class Example(NamedTuple):
    """A situation, and how the survivors commit a new write from there; None if they cannot."""

    situation: Situation
    continuation: Counterexample | None


@dataclass(frozen=True)
class Cell:
    """Result for one cluster size and number of failures.

    - `situations`: pairs of a combination of server states and a subset of failed servers.
    - `possible`: situations from which the survivors can commit a new write.
    - `different`: situations with distinct states of the survivors.
    - `longest`: events in the longest behaviour found, 0 if there is none.

    The examples are the first of each kind, None if there is none.
    """

    failures: int
    situations: int
    possible: int
    different: int
    longest: int
    possible_example: Example | None
    impossible_example: Example | None

    @property
    def answer(self) -> Answer:
        """Whether the survivors can commit a new write from all situations, from some or from none."""
        if self.possible == self.situations:
            return "yes"
        return "some" if self.possible else "no"


@dataclass(frozen=True)
class FailureRow:
    """Results for one cluster size.

    - `states`: states kept while exploring the run.
    - `combinations`: reachable combinations of server states, up to permutation.
    - `hopeless`: states visited after failures in search of a new write that cannot be committed.
    """

    bounds: Bounds
    states: int
    combinations: int
    hopeless: int
    seconds: float
    cells: tuple[Cell, ...]

    @property
    def survives(self) -> int | None:
        """The greatest number of failures that the cluster always survives; None if not even 0."""
        unsure = (cell.failures for cell in self.cells if cell.answer != "yes")
        return next(unsure, len(self.cells)) - 1 if self.cells[0].answer == "yes" else None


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
    progress: Callable[[Progress], None] | None = None,
    runs: Mapping[int, Bounds] = RUNS,
    pre_vote: bool = False,
) -> FailureTable:
    """Find out how many failures clusters of 1 to `max_servers` servers survive.

    `variant` is the protocol, possibly a broken one. With `pre_vote`, servers start an election only if they would win
    it (PreVote): a wrong rule can make them always refuse each other. Ctrl-C and `max_seconds` end the search.
    Unfinished rows are left out, so every row in the table is certain. Raises UsageError for an invalid limit.
    """
    explorer = Explorer(variant, max_seconds, progress)
    limit = None
    try:
        with without_garbage_collection():
            for servers in range(1, max_servers + 1):
                explorer.add_row(replace(runs[servers], pre_vote=pre_vote))
    except UnfinishedError as unfinished:
        limit = str(unfinished)
    except KeyboardInterrupt:
        limit = INTERRUPTED
    return FailureTable(tuple(explorer.rows), limit, explorer.budget.seconds)


class Explorer:
    """Computes rows while there is time. All methods raise UnfinishedError when time is up."""

    def __init__(
        self, variant: type[Raft], max_seconds: float | None, progress: Callable[[Progress], None] | None
    ) -> None:
        self._variant = variant
        self._max_seconds = max_seconds
        self._progress = progress
        self.budget = Budget(Limits(max_seconds=max_seconds), None)
        self.rows: list[FailureRow] = []

    def add_row(self, bounds: Bounds) -> None:
        begun = self.budget.seconds
        size = counted(bounds.servers, "server", "servers")
        self._note(f"the run of {size}")
        run = self._run(bounds)
        self._note(f"failures of {size}")
        reached: dict[Nodes, None] = dict.fromkeys(nodes for nodes, _ in run.configurations())  # type: ignore[misc]
        continuations = Continuations(bounds, self._variant, self._tick)
        members = bounds.raft() if bounds.changes else None
        found = (self._cell(failures, reached, continuations, members) for failures in range(bounds.all_servers + 1))
        cells = tuple(cell for cell in found if cell.situations)
        seconds = self.budget.seconds - begun
        self.rows.append(FailureRow(bounds, run.states, len(reached), len(continuations.hopeless), seconds, cells))

    def _run(self, bounds: Bounds) -> "CoveringSearch":
        from raftproof.engine.covering.search import CoveringSearch  # importing compiled code is slow

        system = raft_system(bounds, self._variant, NonRaisingProcess)
        left = None if self._max_seconds is None else max(0.0, self._max_seconds - self.budget.seconds)
        run = CoveringSearch(system, (), SearchOptions(Limits(max_seconds=left), self._progress))
        run.run()
        if run.counterexample is not None:
            raise UnfinishedError(f"a server raised {run.counterexample.error}")
        self._tick()
        if not run.visited_all:
            raise UnfinishedError(str(run.limit))
        return run

    def _cell(
        self, failures: int, reached: Iterable[Nodes], continuations: Continuations, members: Raft | None
    ) -> Cell:
        """Return the result for a number of failures; with `members`, only if they leave a majority."""
        situations = (situation for nodes in reached for situation in after_failures(nodes, failures))
        times = Counter(situation for situation in situations if not members or has_majority(situation, members))
        lengths: dict[Situation, int] = {}
        examples: dict[bool, Example] = {}
        for situation in times:
            self._tick()
            found = continuations.search(situation)
            lengths[situation] = found.length if found else 0
            examples.setdefault(found is not None, Example(situation, found))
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
            self._progress(Progress(0, 0, 0, 0, self.budget.seconds, text))

    def _tick(self) -> None:
        limit = self.budget.limit_reached(0, 0, 0, 0)
        if limit is not None:
            raise UnfinishedError(limit)


def after_failures(nodes: Nodes, failures: int) -> Iterator[Situation]:
    """Yield the situations after `failures` failures, one for each subset of failed servers."""
    for failed in combinations(range(len(nodes)), failures):
        yield tuple(FAILED if pid in failed else node for pid, node in enumerate(nodes))


def has_majority(situation: Situation, raft: Raft) -> bool:
    """Return whether the survivors include a majority of the voters, as known to the possible leader."""
    survivors = {node.server.id: node.server for node in situation if node is not FAILED}
    candidates = [server for server in survivors.values() if raft.may_campaign(server)]
    if not candidates:
        return False
    latest = max(candidates, key=lambda server: (server.log.last_term, server.log.last_index))
    voters = raft.configuration(latest).voters
    return len(voters & survivors.keys()) >= majority(len(voters))
