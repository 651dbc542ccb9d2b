"""Searches for a way from the current state to one in which a condition is true. Conditions are never executed."""

import operator
import re
from ast import literal_eval
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from raftproof.budget import Progress
from raftproof.engine import GlobalState, Result, check
from raftproof.engine.graph import NonRaisingProcess, without_raising
from raftproof.engine.semantics import Semantics
from raftproof.errors import UsageError
from raftproof.model import START, Network, NoticingScenario, Property, Scenario, Send, Step, System, Value, always
from raftproof.model.networks import in_flight
from raftproof.model.system import is_hashable, noticing
from raftproof.report.text import counted
from raftproof.report.web.narrator import Narrator

QUICK_STATES, MAX_SHORTEST_STATES, MAX_STATES, MAX_MEMORY_BYTES = 50_000, 2_000_000, 10_000_000, 4 * 2**30
"""Limits of the first exact search, of the one that shortens a way of covering mode, and of any search."""

MAX_LISTED_VALUES = 8

OPERATORS = {"==": operator.eq, "!=": operator.ne, "<=": operator.le, ">=": operator.ge, "<": operator.lt,
             ">": operator.gt, "=": operator.eq}  # fmt: skip
COMPARISON = re.compile(rf"(\w+\.\w+) ?({'|'.join(OPERATORS)}) ?([^=<>]+)")

Views = tuple[tuple[tuple[str, Any], ...], ...]
"""The named values of each process."""


class Way(NamedTuple):
    """The result of a search in words, and the address that it has found."""

    text: str
    address: str | None = None


def find(narrator: Narrator, address: str, text: str, progress: Callable[[Progress], None] | None = None) -> Way:
    """Search from the end of a behaviour. Raises UsageError for an invalid condition."""
    condition, cursor = Condition(narrator, " ".join(text.split())), narrator.cursor(address)
    name, claim = f"“{condition.name}”", condition.claim
    if cursor.has_raised:
        return Way("Nothing can happen after an exception.")
    if claim.over == "step" and cursor.last_step and not claim.predicate(*cursor.last_step):
        return Way(f"{name}: true of the last step already.")
    if claim.over == "step":  # a resumed system starts by sending the messages in flight, which is not a real step
        is_false = claim.judge
        claim = replace(claim, judge=lambda before, input, step: input is START or is_false(before, input, step))
    result = search(resumed(narrator.semantics.system, cursor.state), claim, progress)
    if found := result.counterexample:
        steps = counted(found.length, "step")
        way = (
            f"a shortest way has {steps}"
            if result.mode == "exact"
            else f"a way has {steps}; there may be a shorter one"
        )
        return Way(f"{name}: {way if found.length else 'true here already'}.", narrator.address(found.events, address))
    if result.complete:
        remarks = "".join(part.remark() for case in condition.cases for part in case)
        return Way(f"{name}: no way leads there from here, within the bounds.{remarks}")
    return Way(f"{name}: not decided after {result.states:,} states ({result.limit}). Smaller bounds help.")


def search(system: System, claim: Property, progress: Callable[[Progress], None] | None) -> Result:
    """Use exact mode for a shortest way, and covering mode to find out fast whether there is any."""
    run = partial(check, system, [claim], max_memory=MAX_MEMORY_BYTES, progress=progress)
    if system.network is not Network.DUPLICATING:
        return run(mode="exact", max_states=MAX_STATES)
    result = run(mode="exact", max_states=QUICK_STATES)
    if not str(result.limit).startswith("max_states"):
        return result
    result = run(mode="covering", max_states=MAX_STATES)
    shortest = run(mode="exact", max_states=MAX_SHORTEST_STATES) if result.counterexample else result
    return shortest if shortest.counterexample else result


class Condition:
    """A named condition, or `cases` of comparisons that must all hold. `claim` says that it is never true."""

    def __init__(self, narrator: Narrator, text: str) -> None:
        self._narrator = narrator
        self.cases: list[list[Comparison]] = []
        for self.name, self.claim in narrator.goals().items():
            if self.name.lower() == narrator.comparison(text).lower():
                return
        self.cases = [[Comparison(narrator, part) for part in case.split(" and ")] for case in text.split(" or ")]
        self.name, self.claim = (
            text,
            always("Goal", self._is_false, "cluster", view=self._view, ghost_view=lambda _: None),
        )

    def _view(self, state: Any) -> tuple[tuple[str, Any], ...]:
        """Return the values that the comparisons read. Those without a literal in Python count by their texts."""
        wanted = {field for case in self.cases for part in case for _, field in part.fields.values()}
        values = ((re.sub(r"\W", "_", name), value) for name, value in self._narrator.values(state).items())
        return tuple(
            (
                name,
                v
                if isinstance(v, int | float | bytes | tuple | frozenset | None) and is_hashable(v)
                else self._narrator.text(v),
            )
            for name, v in values
            if name in wanted
        )

    def _is_false(self, views: Views, _: None) -> bool:
        return not any(map(all, [[part.holds(views) for part in case] for case in self.cases]))


class Comparison:
    """A value of a process, compared with another one, with a literal of Python, or with a word. Raises UsageError."""

    def __init__(self, narrator: Narrator, phrase: str) -> None:
        found = COMPARISON.fullmatch(narrator.comparison(phrase))
        if not found or found[1].partition(".")[0] not in narrator.names:
            raise UsageError(
                f"invalid condition {phrase!r}: expected one from the list alone, or comparisons such as "
                f"{narrator.names[-1]}.FIELD == VALUE, joined by 'and' and 'or'"
            )
        self._left, self._sign, self._right = found.groups()
        sides = (re.fullmatch(r"(\w+)\.(\w+)", side) for side in (self._left, self._right))
        self.fields = {s[0]: (narrator.names.index(s[1]), s[2]) for s in sides if s and s[1] in narrator.names}
        self._constant: Any = None if self._right in self.fields else constant_of(self._right)
        self._seen: set[str] = set()
        self._was_comparable = False
        for _, field in self.fields.values():
            narrator.check_value(field, self._constant)

    def holds(self, views: Views) -> bool:
        try:
            values = {side: dict(views[pid])[field] for side, (pid, field) in self.fields.items()}
        except KeyError:  # other states may have the field
            return False
        one, other = values[self._left], values.get(self._right, self._constant)
        if len(self._seen) <= MAX_LISTED_VALUES:
            self._seen.add(repr(one))
        kinds = (int | float, str, bytes, tuple, frozenset)
        is_comparable = any(isinstance(one, kind) and isinstance(other, kind) for kind in kinds)
        self._was_comparable |= is_comparable or one is None or other is None
        return (is_comparable or self._sign in ("==", "=", "!=")) and bool(OPERATORS[self._sign](one, other))

    def remark(self) -> str:
        """Return the values that a complete search has seen. Raises UsageError if none could be compared."""
        listed = ", ".join(sorted(self._seen))
        if not self._seen:
            raise UsageError(f"no state has {' and '.join(self.fields)}: expected the name of a field on the page")
        if not self._was_comparable:
            raise UsageError(f"cannot compare {self._left} with {self._right}: expected a value such as {listed}")
        return f" {self._left} can be {listed}." if len(self._seen) <= MAX_LISTED_VALUES else ""


def constant_of(text: str) -> Any:
    try:
        value = literal_eval(text)
    except (ValueError, SyntaxError, TypeError, RecursionError, MemoryError) as error:
        if not re.fullmatch(r"[^\W\d][\w-]*", text):
            raise UsageError(f"invalid value {text!r}: expected a word, a field, or a literal of Python") from error
        return text
    return frozenset(value) if isinstance(value, set) or value == {} else value


def resumed(system: System, state: GlobalState) -> System:
    """Return a system that starts in a state of another one. It leaves out the steps that raise."""
    if state == Semantics(system).initial():  # only this state is symmetric for sure
        return without_raising(system)
    messages = in_flight(system.network, state.network)

    def start(pid: int) -> Step:
        return Step(state.processes[pid], tuple(Send(to, message) for to, sender, message in messages if sender == pid))

    processes = [NonRaisingProcess(process) for process in system.processes]
    for process in processes:
        process.initial = start
    scenario = None if system.scenario is None else ResumedScenario(system.scenario, state.ghost)
    return replace(system, processes=processes, scenario=scenario, permute=None)


class ResumedScenario(NoticingScenario):
    """A scenario that continues with a ghost. It has already seen the messages of the start."""

    def __init__(self, inner: Scenario, ghost: Value) -> None:
        self._inner, self.initial = noticing(inner), ghost

    def notice(self, pid: int, before: Any, input: Any, step: Step) -> Value:
        return None if input is START else self._inner.notice(pid, before, input, step)

    def update(self, ghost: Any, notice: Any) -> Value:
        return self._inner.update(ghost, notice)
