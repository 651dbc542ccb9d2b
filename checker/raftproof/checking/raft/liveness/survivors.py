"""Searches for a behaviour in which the survivors of some failures commit a new write.

The other servers have failed permanently, and all messages in flight are lost; the survivors keep their state. Two
shortcuts decide most situations: one synchronous run shows that a majority can commit, and a generous estimate of each
survivor's states shows that a minority cannot. Otherwise, a depth-first search tries every order of their timeouts and
messages. `raftproof.checking.raft.fault_tolerance` builds its table from these searches. `has_live_quorum` says which
survivors are enough while the members change.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from itertools import combinations, islice

from raftimpl.core import types as core
from raftimpl.core.types import RaftError, Role
from raftimpl.description import Description
from raftproof.checking.engine import Counterexample
from raftproof.checking.engine.audit.symmetry_check import Call, Orbits
from raftproof.checking.engine.result import Event, GlobalState
from raftproof.checking.engine.semantics import Semantics, Successor, describe, execute_step
from raftproof.checking.engine.symmetry import Symmetry
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.membership import has_majorities, members_in
from raftproof.checking.raft.process import DISPATCH, HearsLeader, ModelInput, ModelNode, RaftProcess
from raftproof.checking.raft.property_views import log_of
from raftproof.checking.raft.rule_effects import differ
from raftproof.model import DEFER, FORBID, Deferral, Deliver, Prohibition, Step, System, Value

MORE_TERMS = 2
"""The number of additional terms in which the survivors may start elections; see `more_terms`."""

NEW_WRITE = b"new"
"""The command of the write that is requested after the failures. Earlier writes use w1, w2 and so on."""

NO_NEW_WRITE = "No New Write"
"""The name of a pseudo-property whose counterexample is a behaviour in which the survivors commit the new write."""

FAILED = None

Situation = tuple[ModelNode | None, ...]
"""The states of all servers by id just after the failure; FAILED for those that failed."""

TICK_EVERY = 256
"""Number of visited states between two checks of the time."""

MAX_SYNCHRONOUS_STEPS = 500
"""The approximate step limit of a synchronous run, because changed rules may exchange messages forever."""

MAX_ESTIMATED_STEPS = 50_000
"""The step limit of the over-approximation in `_may_reach_goal`, which may otherwise never end."""

Nodes = tuple[ModelNode, ...]


class UnfinishedError(Exception):
    """An exploration ended before it had an answer; the text says why."""


def more_terms(bounds: Bounds) -> int:
    """Return how many more terms the survivors get. A learner that wins an election steps down, and so uses one up."""
    return MORE_TERMS + 1 if bounds.learners else MORE_TERMS


class NonRaisingServer(RaftProcess):
    """A server that skips steps in which the core raises. Only broken variants have such steps."""

    def inputs(self, node: ModelNode) -> Iterable[ModelInput]:
        # Raft's rules only ignore a candidate, which is like losing its message, and leads to no other situation.
        is_needed = self.design.changes(*DISPATCH)
        return (input for input in super().inputs(node) if is_needed or input != HearsLeader())

    def step(self, node: ModelNode, input: ModelInput | Deliver) -> Step | Deferral:
        try:
            return super().step(node, input)
        except RaftError:
            return DEFER


class Survivor(NonRaisingServer):
    """The process of a server after the failure. `bounds` are the bounds of the run before the failure."""

    def inputs(self, node: ModelNode | None) -> Iterable[ModelInput]:
        if node is FAILED:
            return
        if node.server.role is Role.LEADER:
            yield core.HeartbeatTimeout()
            yield core.ClientRequest(NEW_WRITE)
        elif node.server.current_term < self.bounds.terms + more_terms(self.bounds):
            yield core.ElectionTimeout()

    def step(self, node: ModelNode | None, input: ModelInput | Deliver) -> Step | Deferral:
        return DEFER if node is FAILED else super().step(node, input)


class OneNewWrite:
    """The constraint after the failure. The ghost says whether the new write was requested."""

    initial = False

    def observe(
        self, asked: bool, pid: int, before: ModelNode, input: ModelInput | Deliver, step: Step
    ) -> bool | Prohibition:
        is_asked_now = isinstance(input, core.ClientRequest)
        return FORBID if asked and is_asked_now else asked or is_asked_now


class Continuations:
    """Searches for continuations after failures, from any situation that a run has reached.

    `tick` is called regularly; it may raise UnfinishedError.
    """

    def __init__(self, bounds: Bounds, design: Description, tick: Callable[[], None]) -> None:
        survivor = Survivor(bounds.raft(design), bounds)
        self._semantics = Semantics(System([survivor] * bounds.all_servers, constraint=OneNewWrite()))
        self._standard = Survivor(bounds.raft(), bounds)
        self._tick = tick
        self._next_round = cache(self._run_round)  # runs from different situations soon converge
        self.hopeless: set[GlobalState] = set()
        """The states already known to be unable to commit the new write, because all their successors were explored."""

    def search(self, situation: Situation) -> Counterexample | None:
        """Return a behaviour that leads to the goal, None if there is none within the bounds.

        Raises UnfinishedError if a step raises unexpectedly, because then the answer is unknown.
        """
        start = GlobalState(situation, frozenset(), OneNewWrite.initial)
        path = self._run_synchronously(start)
        if path is None and self._may_reach_goal(start):
            path = self._search_all_orders(start)
        if path is None:
            return None
        events, steps, states, _ = zip(*path, strict=True)
        return Counterexample(NO_NEW_WRITE, (start, *states), events, steps)

    def differs_from_raft(self) -> bool:
        """Return whether the standard rules would have taken another step anywhere in the searches so far."""
        steps = self._semantics.cached_steps.items()
        return any(differ(step, execute_step(self._standard, node, input)) for (_, node, input), step in steps)

    def _run_synchronously(self, state: GlobalState) -> list[Successor] | None:
        """Try the likeliest behaviour, in which all messages arrive before the next timeout or request."""
        path: list[Successor] = []
        while len(path) < MAX_SYNCHRONOUS_STEPS and (steps := self._next_round(state)):
            path += steps
            if reaches_goal(steps[-1].step):
                return path
            assert steps[-1].state is not None
            state = steps[-1].state
        return None

    def _run_round(self, quiet: GlobalState) -> list[Successor]:
        """Give an idle cluster the most promising input that changes it; return the steps until it is idle again."""
        for first in sorted(self._semantics.successors(quiet), key=lambda successor: order_of(quiet, successor)):
            state = quiet
            steps: list[Successor] = []
            queue = deque([first.event])
            while queue and len(steps) < MAX_SYNCHRONOUS_STEPS:
                pid, input, _ = queue.popleft()
                move = self._semantics.move(pid, state.processes[pid], input, state.ghost)
                if move is None:
                    continue
                if move.step is None:  # the search of all orders reports the exception
                    return []
                state = state._replace(
                    processes=core.with_item(state.processes, pid, move.step.state), ghost=move.ghost
                )
                steps.append(Successor(move.event, move.step, state))
                if reaches_goal(move.step):
                    return steps
                queue += map(Event.delivery, move.envelopes)
            if state != quiet:
                return steps
        return []

    def _may_reach_goal(self, start: GlobalState) -> bool:
        """Return False only if no order of events reaches the goal.

        Each survivor gets, in each of its states, every message that is sent to it in any behaviour, and may be asked
        for the new write once. This includes all real steps, without the many combinations of states and messages.
        """
        nodes = [(pid, node, start.ghost) for pid, node in enumerate(start.processes) if node is not FAILED]
        delivered = dict.fromkeys(nodes, 0)  # how many messages of its inbox each state has got
        inboxes: list[dict[Value, None]] = [{} for _ in start.processes]
        pending = [(local, input) for local in nodes for input in self._semantics.inputs(*local[:2])]
        steps = 0
        while pending:
            steps += len(pending)
            if steps > MAX_ESTIMATED_STEPS:
                return True
            batch, pending = pending, []
            for (pid, node, asked), input in batch:
                move = self._semantics.move(pid, node, input, asked)
                if move is None:
                    continue
                if move.step is None or reaches_goal(move.step):
                    return True
                for to, message in move.step.sends:
                    inboxes[to][Deliver(pid, message)] = None
                after = (pid, move.step.state, move.ghost)
                if after not in delivered:
                    delivered[after] = 0
                    pending += [(after, input) for input in self._semantics.inputs(pid, move.step.state)]
            for local, count in delivered.items():
                inbox = inboxes[local[0]]
                pending += [(local, message) for message in islice(inbox, count, None)]
                delivered[local] = len(inbox)
        return False

    def _search_all_orders(self, start: GlobalState) -> list[Successor] | None:
        visited = {start}
        path: list[Successor] = []
        branches = [self._successors(start)]
        while branches:
            successor = next(branches[-1], None)
            if successor is None:
                branches.pop()
                del path[-1:]
            elif reaches_goal(successor.step):
                return [*path, successor]
            elif successor.state and successor.state not in visited and successor.state not in self.hopeless:
                visited.add(successor.state)
                path.append(successor)
                branches.append(self._successors(successor.state))
                if len(visited) % TICK_EVERY == 0:
                    self._tick()
        self.hopeless |= visited
        return None

    def verify_symmetry(self, symmetry: Symmetry) -> None:
        """Raise AsymmetryError unless the searches so far would have had the same answers with renamed servers."""
        orbits = Orbits(self._semantics, symmetry)
        orbits.verify_inputs(self._of_survivors(self._semantics.cached_inputs))
        orbits.verify_steps(self._of_survivors(self._semantics.cached_steps))

    def _of_survivors(self, calls: Iterable[Call]) -> Iterator[Call]:
        for _, node, *input in calls:
            self._tick()
            if node is not FAILED:
                yield node.server.id, node, *input

    def _successors(self, state: GlobalState) -> Iterator[Successor]:
        """Yield the successors of a state, the likeliest to reach the goal first.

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


def only_sends(before: GlobalState, successor: Successor) -> bool:
    after = successor.state
    return after is not None and after != before and after.vector == before.vector


def order_of(state: GlobalState, successor: Successor) -> tuple[bool, bool, bool, int, int]:
    """Return a sort key that puts first the successors most likely to reach the goal. It does not affect the answer.

    Deliveries come before timeouts. Leaders continue before elections start, and confirm their leadership by heartbeats
    before they receive a write. Among the other servers, those with the most up-to-date logs are elected first.
    """
    pid, input, _ = successor.event
    node: ModelNode = state.processes[pid]  # type: ignore[assignment]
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
    after: ModelNode = step.state  # type: ignore[assignment]
    return after.server.role is Role.LEADER and any(
        isinstance(output, core.Apply) and output.entry.command == NEW_WRITE for output in step.outputs
    )


def after_failures(nodes: Nodes, failures: int) -> Iterator[Situation]:
    """Yield the situations after `failures` failures, one for each subset of failed servers."""
    for failed in combinations(range(len(nodes)), failures):
        yield tuple(FAILED if pid in failed else node for pid, node in enumerate(nodes))


def has_live_quorum(situation: Situation, committed: core.Entries, bounds: Bounds) -> bool:
    """Return whether the survivors are a quorum of the last committed configuration, and of each pending one.

    A configuration is pending if it is the last one in the log of a survivor that has all committed entries. This does
    not depend on the rules that are checked: rules under which no server campaigns must not excuse themselves.
    """
    logs = {node.server.id: log_of(node) for node in situation if node is not FAILED}
    complete_logs = [log for log in logs.values() if log[: len(committed)] == committed]
    return all(has_majorities(logs.keys(), members_in(log, bounds)) for log in (committed, *complete_logs))
