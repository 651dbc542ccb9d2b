"""Availability: from every reachable state, any live quorum can commit a new write.

The other servers fail permanently, and all messages in flight are lost; the survivors keep their state. A depth-first
search then looks for one behaviour in which they commit a new write. `raftproof.raft.fault_tolerance` runs the same
search for any number of failures. `has_live_quorum` says which survivors are enough while the members change.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import cache
from itertools import combinations
from typing import Any

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.core.types import RaftError, Role
from raftproof.engine import Counterexample
from raftproof.engine.counterexamples import only_sends
from raftproof.engine.result import GlobalState
from raftproof.engine.semantics import Semantics, Successor, describe
from raftproof.flexible_quorums import flexible_quorums
from raftproof.model import DEFER, FORBID, Deferral, Deliver, Prohibition, Property, Step, System, always
from raftproof.raft.bounds import Bounds
from raftproof.raft.process import (
    HearsLeader,
    ModelInput,
    ModelNode,
    RaftProcess,
    at_rest,
    core_input,
    has_majorities,
    members_in,
)
from raftproof.raft.properties.stuck_runs import TakenStep, explain_stuck_run
from raftproof.raft.properties.views import entries_committed, log_of
from raftproof.wording import listed
from raftspec import properties

MORE_TERMS = 2
"""Number of additional terms in which the survivors may start elections; see `more_terms`."""

NEW_WRITE = b"new"
"""Command of the write requested after the failure; the run before uses w1, w2, ..."""

NO_NEW_WRITE = "No New Write"
"""Property whose counterexample is a behaviour that reaches the goal."""

AVAILABILITY = properties.AVAILABILITY.name

FAILED = None

Situation = tuple[ModelNode | None, ...]
"""The states of all servers by id just after the failure; FAILED for those that failed."""

TICK_EVERY = 256
"""Number of visited states between two checks of the time."""

MAX_SYNCHRONOUS_ROUNDS = 6
"""Timeouts and writes in one behaviour of `SynchronousContinuations`."""

MAX_SYNCHRONOUS_STEPS = 200
"""Steps after each of them; further messages are lost."""

EXAMPLE_TURNS = 12
"""Turns of each survivor in the run that illustrates a violation."""

Nodes = tuple[ModelNode, ...]

QuorumTest = Callable[[Collection[int], core.Configuration], bool]


class UnfinishedError(Exception):
    """An exploration ended before it had an answer; the text says why."""


def more_terms(bounds: Bounds) -> int:
    """Return the number of terms after a failure. A learner that wins an election steps down, and so uses one up."""
    return MORE_TERMS + 1 if bounds.learners else MORE_TERMS


class NonRaisingServer(RaftProcess):
    """A server that skips steps in which the core raises. Only broken variants have such steps."""

    def inputs(self, node: ModelNode) -> Iterable[ModelInput]:
        # Ignoring a candidate is like losing its message, so it leads to no other situation.
        return (input for input in super().inputs(node) if input != HearsLeader())

    def step(self, node: ModelNode, input: ModelInput | Deliver) -> Step | Deferral:
        try:
            return super().step(node, input)
        except RaftError:
            return DEFER


class Survivor(NonRaisingServer):
    """A server after the failure, or FAILED. `bounds` are those of the run before."""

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

    def __init__(self, bounds: Bounds, variant: type[Raft], tick: Callable[[], None]) -> None:
        survivor = Survivor(bounds.raft(variant), bounds)
        self._semantics = Semantics(System([survivor] * bounds.all_servers, constraint=OneNewWrite()))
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


def order_of(state: GlobalState, successor: Successor) -> tuple[bool, bool, bool, int, int]:
    """Return a sort key that puts the likeliest successors first; it does not affect the answer.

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


class SynchronousContinuations:
    """Tries only the behaviours in which all messages arrive, in order, before the next timeout or write.

    One of these few behaviours usually reaches the goal, and those from different situations soon meet. If none does,
    the answer is unknown, and `Continuations` must decide.
    """

    def __init__(self, bounds: Bounds, variant: type[Raft]) -> None:
        self._survivor = Survivor(bounds.raft(variant), bounds)
        self._step = cache(self._survivor.step)
        self._writes_within = cache(self._search)

    def finds_write(self, situation: Situation) -> bool:
        """Return whether one of the behaviours commits a new write."""
        try:
            return self._writes_within(situation, MAX_SYNCHRONOUS_ROUNDS)
        except Exception:  # the complete search reports errors of the rules
            return False

    def _search(self, situation: Situation, rounds: int) -> bool:
        servers = [node.server for node in situation if node is not FAILED]
        servers.sort(key=lambda server: (server.log.last_term, server.log.last_index), reverse=True)
        for server in servers:
            for input in self._survivor.inputs(situation[server.id]):
                after, is_goal = self._round(situation, server.id, input)
                if is_goal:
                    return True
                may_continue = rounds > 1 and after != situation and not isinstance(input, core.ClientRequest)
                if may_continue and self._writes_within(after, rounds - 1):
                    return True
        return False

    def _round(self, situation: Situation, pid: int, input: ModelInput) -> tuple[Situation, bool]:
        """Give an input, and deliver the messages that follow. Return the servers, and whether the goal is reached."""
        nodes = list(situation)
        queue: deque[tuple[int, ModelInput | Deliver]] = deque([(pid, input)])
        for _ in range(MAX_SYNCHRONOUS_STEPS):
            if not queue:
                break
            receiver, given = queue.popleft()
            step = self._step(nodes[receiver], given)
            if isinstance(step, Step):
                if isinstance(input, core.ClientRequest) and reaches_goal(step):
                    return tuple(nodes), True
                nodes[receiver] = step.state  # type: ignore[call-overload]
                queue += [(to, Deliver(receiver, message)) for to, message in step.sends]
        return tuple(nodes), False


class ExampleRun:
    """One fair run of the survivors, which illustrates a violation that the search has found.

    The survivors take turns. A leader sends heartbeats and gets one write; a server without a live leader times out.
    """

    def __init__(self, situation: Situation, bounds: Bounds, rules: Raft) -> None:
        self._process = RaftProcess(rules, bounds)
        self._nodes = {node.server.id: node for node in situation if node is not FAILED}
        self._terms_with_write: set[int] = set()
        self.steps: list[TakenStep] = []

    def commits_write(self) -> bool:
        """Execute the run, and return whether it commits a new write."""
        turns = list(self._nodes) * EXAMPLE_TURNS
        return any(self._give(pid, input) for pid in turns for input in self._inputs(self._nodes[pid].server))

    def _inputs(self, server: core.ServerState) -> Iterator[core.Input]:
        leaders = {
            pid: node.server.current_term for pid, node in self._nodes.items() if node.server.role is Role.LEADER
        }
        if server.id in leaders:
            yield core.HeartbeatTimeout()
            if server.current_term not in self._terms_with_write and self._nodes[server.id].server.role is Role.LEADER:
                self._terms_with_write.add(server.current_term)
                yield core.ClientRequest(NEW_WRITE)
        elif (server.leader_id, server.current_term) not in leaders.items():
            yield core.ElectionTimeout()

    def _give(self, pid: int, input: core.Input) -> bool:
        queue: deque[tuple[int, core.Input | Deliver]] = deque([(pid, input)])
        for _ in range(MAX_SYNCHRONOUS_STEPS):
            if not queue:
                break
            receiver, given = queue.popleft()
            node = self._nodes[receiver]
            try:
                step: Any = self._process.step(node, given)
            except Exception:  # the explanation shows the exception when it compares this step with Raft's
                step = Step(node)
            self._nodes[receiver] = step.state
            lost = frozenset(to for to, _ in step.sends if to not in self._nodes)
            result = core.Step(step.state.server, step.outputs)
            self.steps.append(TakenStep(node.server, core_input(node, given), result, lost))
            if reaches_goal(step):
                return True
            queue += [(to, Deliver(receiver, message)) for to, message in step.sends if to not in lost]
        return False


def explain_unavailability(stuck: Situation, failure: str, bounds: Bounds, rules: Raft) -> str:
    """Return the survivors and their `failure`, followed by the explanation of one of their runs."""
    survivors = [f"s{node.server.id}" for node in stuck if node is not FAILED]
    names = listed(survivors)
    verb = "keeps" if len(survivors) == 1 else "keep"
    summary = f"all messages in flight are lost, and only {names} {verb} running. This quorum {failure}"
    run = ExampleRun(stuck, bounds, rules)
    if run.commits_write():
        term = run.steps[-1].result.state.current_term
        return f"{summary}\nThey are not stuck forever: in a run without a limit, they commit a write in term {term}."
    lines = explain_stuck_run(
        run.steps,
        rules,
        bounds.raft(),
        is_random=False,
        recovers=lambda other: ExampleRun(stuck, bounds, other).commits_write(),
    )
    return "\n".join([summary, *lines])


def reaches_goal(step: Step | None) -> bool:
    """Return whether a leader applies the new write in this step."""
    if step is None:
        return False
    after: ModelNode = step.state  # type: ignore[assignment]
    return after.server.role is Role.LEADER and any(
        isinstance(output, core.Apply) and output.entry.command == NEW_WRITE for output in step.outputs
    )


def availability_property(bounds: Bounds, variant: type[Raft] = Raft) -> Property:
    """Return the property that any live quorum can commit a new write. It searches in each state."""
    continuations = Continuations(bounds, variant, lambda: None)
    synchronous = SynchronousContinuations(bounds, variant)
    flexible = flexible_quorums(variant)
    elects = flexible.elects if flexible else has_majorities

    @cache
    def failure_in(situation: Situation) -> str | None:
        try:
            if synchronous.finds_write(situation) or continuations.search(situation) is not None:
                return None
        except UnfinishedError as error:
            return f"can fail: on the way to a new write, {error}"
        return f"cannot commit a write within the next {more_terms(bounds)} terms"

    by_logs: dict[tuple[core.Entries, ...], list[Situation]] = {}

    def with_each_quorum(nodes: Nodes, committed: core.Entries) -> Iterator[Situation]:
        logs = (committed, *map(log_of, nodes))  # they alone decide who may fail
        if logs not in by_logs:
            by_logs[logs] = list(with_minimal_quorums(nodes, committed, bounds, elects))
        for example in by_logs[logs]:
            yield tuple([FAILED if each is FAILED else node for each, node in zip(example, nodes, strict=True)])

    def explain(nodes: Nodes, committed: core.Entries) -> str | None:
        for situation in with_each_quorum(nodes, committed):
            if failure := failure_in(situation):
                return explain_unavailability(situation, failure, bounds, bounds.raft(variant))
        return None

    source = properties.AVAILABILITY.description
    return always(
        AVAILABILITY,
        lambda *state: not any(map(failure_in, with_each_quorum(*state))),
        "cluster",
        source=source,
        view=at_rest,
        ghost_view=entries_committed,
        explain=explain,
    )


def after_failures(nodes: Nodes, failures: int) -> Iterator[Situation]:
    """Yield the situations after `failures` failures, one for each subset of failed servers."""
    for failed in combinations(range(len(nodes)), failures):
        yield tuple(FAILED if pid in failed else node for pid, node in enumerate(nodes))


def with_minimal_quorums(
    nodes: Nodes, committed: core.Entries, bounds: Bounds, elects: QuorumTest = has_majorities
) -> Iterator[Situation]:
    """Yield the situations with a live quorum that contains no smaller one, those with few survivors first.

    More survivors can commit a write whenever some of them can: the others need not take a step.
    """
    quorums: list[set[int]] = []
    for failures in reversed(range(len(nodes))):
        for situation in after_failures(nodes, failures):
            survivors = {pid for pid, node in enumerate(situation) if node is not FAILED}
            is_minimal = not any(quorum <= survivors for quorum in quorums)
            if is_minimal and has_live_quorum(situation, committed, bounds, elects):
                quorums.append(survivors)
                yield situation


def has_live_quorum(
    situation: Situation, committed: core.Entries, bounds: Bounds, elects: QuorumTest = has_majorities
) -> bool:
    """Return whether the survivors are a quorum of the last committed configuration, and of each pending one.

    A configuration is pending if it is the last one in the log of a survivor that has all committed entries. This does
    not depend on the rules that are checked: rules under which no server campaigns must not excuse themselves.
    """
    logs = {node.server.id: log_of(node) for node in situation if node is not FAILED}
    complete_logs = [log for log in logs.values() if log[: len(committed)] == committed]
    return all(elects(logs.keys(), members_in(log, bounds)) for log in (committed, *complete_logs))
