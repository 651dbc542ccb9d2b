"""Searches for a way from the current state to one in which a condition is true. Conditions are never executed."""

import operator
import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from raftcheck.explore import GlobalState, Progress, explore
from raftcheck.explore.graph import CarefulProcess
from raftcheck.explore.networks import in_flight
from raftcheck.model import (
    START,
    ModelError,
    Network,
    NoticingScenario,
    Property,
    Scenario,
    Send,
    Step,
    System,
    Value,
    always,
)
from raftcheck.model.system import noticing
from raftcheck.pages.narrator import Narrator
from raftcheck.report.text import counted

MAX_SHORTEST_STATES, MAX_STATES, MAX_MEMORY_BYTES = 1_000_000, 10_000_000, 4 * 2**30
"""Limits of a search. After the first, it continues in covering mode if it can."""

OPERATORS = {"==": operator.eq, "!=": operator.ne, "<=": operator.le, ">=": operator.ge, "<": operator.lt,
             ">": operator.gt, "=": operator.eq}  # fmt: skip
COMPARISON = re.compile(rf"(\w+\.\w+) ?({'|'.join(OPERATORS)}) ?([^=<>]+)")

Views = tuple[tuple[tuple[str, str], ...], ...]
"""The named values of each process, as texts."""


class Way(NamedTuple):
    """The result of a search in words, and the address that it has found."""

    text: str
    address: str | None = None


def find(narrator: Narrator, address: str, condition: str, progress: Callable[[Progress], None] | None = None) -> Way:
    """Search from the end of a behaviour. Raises ModelError for an invalid condition."""
    (name, claim), cursor = parse(narrator, " ".join(condition.split())), narrator.cursor(address)
    if cursor.has_raised:
        return Way("Nothing can happen after an exception.")
    system = resumed(narrator.semantics.system, cursor.state)
    search = partial(explore, system, [claim], max_memory=MAX_MEMORY_BYTES, progress=progress)
    can_cover = system.network is Network.LOSSY_DUPLICATING
    result = search(mode="exact", max_states=MAX_SHORTEST_STATES if can_cover else MAX_STATES)
    if can_cover and str(result.limit).startswith("max_states"):
        result = search(mode="covering", max_states=MAX_STATES)
    if found := result.counterexample:
        steps = counted(found.length, "step")
        way = (
            f"a shortest way has {steps}"
            if result.mode == "exact"
            else f"a way has {steps}; there may be a shorter one"
        )
        return Way(
            f"“{name}”: {way if found.length else 'true here already'}.", narrator.address(found.events, address)
        )
    if result.complete:
        return Way(f"“{name}”: no way leads there from here, within the bounds.")
    return Way(f"“{name}”: not decided after {result.states:,} states ({result.limit}). Smaller bounds help.")


def parse(narrator: Narrator, condition: str) -> tuple[str, Property]:
    """Return the full name of a condition, and the claim that it is never true."""
    for name, claim in narrator.goals().items():
        if name.lower() == narrator.comparison(condition).lower():
            return name, claim
    cases = [[comparison(narrator, part) for part in case.split(" and ")] for case in condition.split(" or ")]

    def view(state: Any) -> tuple[tuple[str, str], ...]:
        return tuple((name, narrator.text(value)) for name, value in narrator.values(state).items())

    def is_false(views: Views, _: None) -> bool:
        return not any(all(holds(views) for holds in case) for case in cases)

    return condition, always("Goal", is_false, "cluster", view=view, ghost_view=lambda _: None)


def comparison(narrator: Narrator, phrase: str) -> Callable[[Views], bool]:
    """Return the predicate of a comparison. Values are equal if their texts are; only whole numbers have an order."""
    initial = [narrator.values(state) for state in narrator.semantics.initial().processes]
    fields = {f"{name}.{field}": (pid, field) for pid, name in enumerate(narrator.names) for field in initial[pid]}
    found = COMPARISON.fullmatch(narrator.comparison(phrase))
    if not found:
        example = next(iter(fields), "p0.state")
        raise ModelError(
            f"invalid condition {phrase!r}: expected one from the list, or a comparison: {example} == VALUE"
        )
    left, sign, right = found.groups()
    for name in (left, right):
        if (name is left or re.fullmatch(r"[a-zA-Z]\w*\.\w+", name)) and name not in fields:
            raise ModelError(f"unknown value {name}: expected one of {', '.join(fields)}")
    narrator.check_value(left.partition(".")[2], None if right in fields else right.strip("'\""))

    def value(name: str, views: Views) -> Any:
        text = dict(views[fields[name][0]]).get(fields[name][1]) if name in fields else name.strip("'\"")
        return int(text) if text and re.fullmatch(r"-?[0-9]{1,30}", text) else text

    def holds(views: Views) -> bool:
        one, other = value(left, views), value(right, views)
        return (sign in ("==", "=", "!=") or type(one) is type(other) is int) and bool(OPERATORS[sign](one, other))

    return holds


def resumed(system: System, state: GlobalState) -> System:
    """Return a system that starts in a state of another one. It leaves out the steps that raise."""
    messages = in_flight(system.network, state.network)

    def start(pid: int) -> Step:
        return Step(state.processes[pid], tuple(Send(to, message) for to, sender, message in messages if sender == pid))

    processes = [CarefulProcess(process) for process in system.processes]
    for process in processes:
        process.initial = start
    scenario = None if system.scenario is None else ResumedScenario(system.scenario, state.ghost)
    return replace(system, processes=processes, scenario=scenario, relabel=None)


class ResumedScenario(NoticingScenario):
    """A scenario that continues with a ghost. It has already seen the messages of the start."""

    def __init__(self, inner: Scenario, ghost: Value) -> None:
        self._inner, self.initial = noticing(inner), ghost

    def notice(self, pid: int, before: Any, input: Any, step: Step) -> Value:
        return None if input is START else self._inner.notice(pid, before, input, step)

    def update(self, ghost: Any, notice: Any) -> Value:
        return self._inner.update(ghost, notice)
