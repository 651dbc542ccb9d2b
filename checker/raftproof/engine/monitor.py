"""Evaluates properties, each predicate once per distinct argument."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import permutations
from typing import Any

from raftproof.engine.result import GlobalState, PropertyResult
from raftproof.errors import UsageError
from raftproof.model import START, Kind, Property, Scope, Step, Value
from raftproof.model.properties import RAISED

Arguments = tuple[Any, ...]


ARGUMENTS: dict[Scope, Callable[[GlobalState], Iterable[Arguments]]] = {
    "process": lambda state: zip(state.processes),
    "pair": lambda state: permutations(state.processes, 2),
    "cluster": lambda state: [(state.processes, state.ghost)],
}
"""The arguments with which a predicate is called in a state."""


class Evaluator:
    """One property, evaluated at states."""

    def __init__(self, checked: Property) -> None:
        self.property = checked
        self._known: dict[tuple[int, Arguments], bool] = {}

    def values(self, state: GlobalState) -> Iterator[bool]:
        """Yield the result of the predicate for each process (pair, the cluster) in a state."""
        # The position is part of the key: the state 0 of one process is not the state False of another.
        for key in enumerate(ARGUMENTS[self.property.over](state)):
            value = self._known.get(key)
            if value is None:
                value = self._known[key] = self.property.predicate(*key[1])
            yield value

    def forget(self, more_than: int = 0) -> None:
        if len(self._known) > more_than:
            self._known.clear()

    def is_true_everywhere(self, state: GlobalState) -> bool:
        """Return whether the predicate is true of all processes (pairs, the cluster) in a state."""
        return all(self.values(state))

    def is_true_somewhere(self, state: GlobalState) -> bool:
        """Return whether the predicate is true of some process (pair, the cluster) in a state."""
        return any(self.values(state))


class Monitor:
    """Records the first broken `always` property and the depth of each witness.

    No property reads the network, so states with the same processes and ghost are judged once. Each step is judged when
    it is first executed.
    """

    def __init__(self, properties: Sequence[Property]) -> None:
        evaluators = [Evaluator(checked) for checked in properties]
        self.properties = properties
        self.witness_depth: dict[str, int] = {}
        self.recoverable = [e for e in evaluators if e.property.kind is Kind.RECOVERABLE]
        self._always, self._always_step = _split(evaluators, Kind.ALWAYS)
        self._missing, self._missing_step = _split(evaluators, Kind.SOMETIMES)
        self._judged_states: set[tuple[Value, Value]] = set()
        self.judged_steps: set[Arguments] = set()

    def broken_by_state(self, state: GlobalState, depth: int) -> str | None:
        """Record the witnesses in a new state; return the first property that it breaks, if any."""
        judged = (state.processes, state.ghost)
        if judged in self._judged_states:
            return None
        self._judged_states.add(judged)
        found = [e for e in self._missing if e.is_true_somewhere(state)]
        self._missing = self._note(found, self._missing, depth)
        return next((e.property.name for e in self._always if not e.is_true_everywhere(state)), None)

    def broken_by_step(self, pid: int, before: Value, input: Value, step: Step, depth: int) -> str | None:
        """Do the same for a step of a process; `depth` is that of the state after it."""
        judged = (pid, before, input)
        if judged in self.judged_steps:
            return None
        self.judged_steps.add(judged)
        found = [e for e in self._missing_step if e.property.predicate(before, input, step)]
        self._missing_step = self._note(found, self._missing_step, depth)
        return next((e.property.name for e in self._always_step if not e.property.predicate(before, input, step)), None)

    def broken_by_start(self, first_steps: Iterable[tuple[int, Step]]) -> str | None:
        """Do the same for `Semantics.first_steps`."""
        broken = (self.broken_by_step(pid, start.state, START, start, 0) for pid, start in first_steps)
        return next(filter(None, broken), None)

    @property
    def combinations(self) -> int:
        """Number of judged combinations of process states and ghost."""
        return len(self._judged_states)

    @property
    def state_properties(self) -> list[Property]:
        """The properties of states that are still to be judged: claims, then missing witnesses."""
        return [evaluator.property for evaluator in (*self._always, *self._missing)]

    @property
    def steps_tell_names_apart(self) -> bool:
        """Return whether a property of steps may depend on process names."""
        return any(not e.property.symmetric for e in (*self._always_step, *self._missing_step))

    def remark_on_step(self, before: Value, input: Value, step: Step) -> tuple[bool, bool]:
        """Return whether a step breaks a property, and whether it is a missing witness, without recording it."""
        return (
            not all(claim.property.predicate(before, input, step) for claim in self._always_step),
            any(witness.property.predicate(before, input, step) for witness in self._missing_step),
        )

    def forget(self, more_than: int) -> None:
        for judged in (self._judged_states, self.judged_steps):
            if len(judged) > more_than:
                judged.clear()
        for evaluator in (*self._always, *self._missing):
            evaluator.forget(more_than)

    def _note(self, found: list[Evaluator], missing: list[Evaluator], depth: int) -> list[Evaluator]:
        for evaluator in found:
            self.witness_depth[evaluator.property.name] = depth
        return [e for e in missing if e not in found] if found else missing

    def results(self, violated: str | None, complete: bool) -> tuple[PropertyResult, ...]:
        results = tuple(
            replace(self._result(checked, violated, complete), goal_scope=checked.goal_scope)
            for checked in self.properties
        )
        if violated == RAISED:
            return (*results, PropertyResult(RAISED, Kind.ALWAYS, "violated"))
        return results

    def _result(self, checked: Property, violated: str | None, complete: bool) -> PropertyResult:
        depth = self.witness_depth.get(checked.name)
        if checked.name == violated:
            return PropertyResult(checked.name, checked.kind, "violated", checked.source)
        if depth is not None:
            return PropertyResult(checked.name, checked.kind, "holds", checked.source, depth)
        if not complete or (violated and checked.kind.needs_all_states):
            return PropertyResult(checked.name, checked.kind, "inconclusive", checked.source)
        if checked.kind is Kind.SOMETIMES:
            return PropertyResult(checked.name, checked.kind, "missing", checked.source)
        return PropertyResult(checked.name, checked.kind, "holds", checked.source)


def require_distinct_names(properties: Sequence[Property]) -> None:
    for checked in properties:
        if not isinstance(checked, Property):
            raise UsageError(f"invalid property {checked!r}: expected one such as always(name, predicate)")
    names = [checked.name for checked in properties]
    if len(set(names)) != len(names):
        raise UsageError(f"two properties have the same name: {', '.join(sorted(names))}")


def _split(evaluators: list[Evaluator], kind: Kind) -> tuple[list[Evaluator], list[Evaluator]]:
    of_kind = [e for e in evaluators if e.property.kind is kind]
    return [e for e in of_kind if e.property.over != "step"], [e for e in of_kind if e.property.over == "step"]
