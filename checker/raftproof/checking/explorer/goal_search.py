"""Searches for a path to a state that satisfies the user's condition."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from raftproof.checking.engine import GlobalState, ResultData
from raftproof.checking.engine.runner import run_check
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.engine.symmetry import AsymmetryError
from raftproof.checking.explorer.goal_conditions import GoalCondition
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.report.model_narrator import arguments_after, note_if_false
from raftproof.common.resource_limits import LimitKind, SearchProgress
from raftproof.common.wording import counted, counted_states
from raftproof.model import (
    DEFER,
    START,
    ActionConstraint,
    Deferral,
    LabelledConstraint,
    Network,
    Process,
    Property,
    Send,
    Step,
    System,
    Value,
)
from raftproof.model.networks import in_flight
from raftproof.model.system import labelled

QUICK_STATES = 50_000
"""The state limit of the first, quick breadth-first search for a goal."""

MAX_SHORTEST_STATES = 2_000_000
"""The state limit of the breadth-first search for a shorter path, after abstraction mode has reached the goal."""

MAX_STATES = 10_000_000
MAX_MEMORY_BYTES = 4 * 2**30


class GoalResult(NamedTuple):
    """The result of a search in words, and the address that it has found."""

    text: str
    address: str | None = None


def find(
    explorer: Explorer,
    address: str,
    text: str,
    progress: Callable[[SearchProgress], None] | None = None,
) -> GoalResult:
    """Search for a path from the end of a behaviour to a state that meets a condition. Raises UsageError.

    A path to the condition is a counterexample to the invariant that it is never true, so this is an ordinary check.
    """
    condition = GoalCondition(explorer, text)
    cursor = explorer.cursor(address)
    behaviour = cursor.behaviour
    name = f"“{condition.name}”"
    never = condition.never
    if behaviour.has_raised:
        return GoalResult("The last step raised an exception, so there is nothing to search. Go back first.")
    if never.over == "step":
        if behaviour.transitions and note_if_false(never, arguments_after(never, behaviour.transitions[-1])):
            return GoalResult(f"{name}: already true of the last step.")
        # A resumed system starts by sending the messages in flight, which is not a real step.
        is_false = never.function
        never = replace(never, function=lambda before, input, step: input is START or is_false(before, input, step))
    system, bounds = explorer.search_space(cursor)
    system = cursor.outage.restrict(resumed(system, behaviour.state))
    try:
        result = search(system, never, progress)
    except AsymmetryError:  # symmetry only saves time, and the explorer has no option to turn it off
        result = search(replace(system, permute=None), never, progress)
    found = result.counterexample
    if found:
        steps = counted(found.length, "step")
        if not found.length:
            path = "already true in this state"
        elif result.mode == "bfs":
            path = f"a shortest path has {steps}"
        else:
            path = f"a path has {steps}; there may be a shorter one"
        return GoalResult(f"{name}: {path}.", explorer.address(found.events, address))
    searched = f" The search was bounded: {bounds}." if bounds else ""
    if result.complete:
        during = f" while {cursor.outage.describe(explorer.names)}" if any(cursor.outage) else ""
        remarks = "".join(part.remark() for part in condition.parts)
        return GoalResult(f"{name}: no path leads there from this state{during}.{searched}{remarks}")
    return GoalResult(
        f"{name}: not decided after {counted_states(result.states, result.is_abstract)} ({result.limit}).{searched} "
        "Try again from an earlier step, or with smaller bounds."
    )


def search(system: System, never: Property, progress: Callable[[SearchProgress], None] | None) -> ResultData:
    """Search for a violation of `never`: in bfs mode for a shortest path, and in abstraction mode if that is slow."""
    run = partial(run_check, system, [never], max_memory=MAX_MEMORY_BYTES, progress=progress)
    if system.network is not Network.DUPLICATING:
        return run(mode="bfs", max_states=MAX_STATES)
    result = run(mode="bfs", max_states=QUICK_STATES)
    if not result.has_reached(LimitKind.STATES):
        return result
    result = run(mode="abstraction", max_states=MAX_STATES)
    shortest = run(mode="bfs", max_states=MAX_SHORTEST_STATES) if result.counterexample else result
    return shortest if shortest.counterexample else result


def resumed(system: System, state: GlobalState) -> System:
    """Return a copy of a system that starts in a given state, and skips the steps that raise an exception."""
    if state == Semantics(system).initial():  # only this state is symmetric for sure
        return without_raising(system)
    messages = in_flight(system.network, state.network)

    def start(pid: int) -> Step:
        return Step(state.processes[pid], tuple(Send(to, message) for to, sender, message in messages if sender == pid))

    processes = [NonRaisingProcess(process) for process in system.processes]
    for process in processes:
        process.initial = start
    constraint = None if system.constraint is None else ResumedConstraint(system.constraint, state.ghost)
    return replace(system, processes=processes, constraint=constraint, permute=None)


def without_raising(system: System) -> System:
    wrapped = {id(process): NonRaisingProcess(process) for process in system.processes}
    return replace(system, processes=[wrapped[id(process)] for process in system.processes])


class NonRaisingProcess:
    """A process without the steps that raise, as these would end the search early."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self.initial = process.initial
        self.inputs = process.inputs

    def step(self, state: Any, input: Any) -> Step | Deferral | None:
        try:
            return self._process.step(state, input)
        except MemoryError:
            raise
        except Exception:
            return DEFER


class ResumedConstraint(LabelledConstraint):
    """A constraint that starts from a given ghost, which already accounts for the messages in flight."""

    def __init__(self, inner: ActionConstraint, ghost: Value) -> None:
        self._inner = labelled(inner)
        self.initial = ghost

    def label(self, pid: int, before: Any, input: Any, step: Step) -> Value:
        return None if input is START else self._inner.label(pid, before, input, step)

    def update(self, ghost: Any, label: Any) -> Value:
        return self._inner.update(ghost, label)
