"""Verifies a symmetry under every permutation, where the search has only tried some of them.

The *orbit* of a call is the set of its permutations. If each call of an orbit gives the renamed result under the
generators, it does so under all permutations. This costs as many calls as the orbit has, often far fewer than there are
permutations.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from raftproof.engine.audit.determinism import Answers
from raftproof.engine.semantics import Semantics, execute_inputs, execute_step, ghost_after
from raftproof.engine.symmetry import Permutation, Symmetry
from raftproof.model import NoticingScenario, Step, Value

Call = tuple[Any, ...]
"""A pid, and the values that a function of the model gets."""


def verify_symmetric(semantics: Semantics, symmetry: Symmetry, answers: Answers, guessed: Iterable[Call]) -> None:
    """Raise ModelError unless every renamed call has the renamed result.

    `guessed` are the deliveries that covering mode has executed in advance, each under only one permutation.
    """
    orbits = Orbits(semantics, symmetry)
    if symmetry.probes_all:
        orbits.verify_steps(guessed)
        return
    orbits.verify_inputs(answers.inputs)
    orbits.verify_steps([*answers.steps, *guessed])
    orbits.verify_scenario((each.pid, each.before, each.input, each.ghost) for each in answers.observations)


class Orbits:
    """Repeats calls of a model under all permutations. Its methods raise ModelError."""

    def __init__(self, semantics: Semantics, symmetry: Symmetry) -> None:
        self._system = semantics.system
        self._symmetry = symmetry

    def verify_inputs(self, calls: Iterable[Call]) -> None:
        def inputs_of(pid: int, state: Value) -> frozenset[Value]:
            return frozenset(execute_inputs(self._system.processes[pid], state))

        for (pid, state), inputs, names, renamed in self._pairs(calls, inputs_of):
            if renamed != {self._symmetry.value(input, names) for input in inputs}:
                self._symmetry.refuse(f"process {pid} in {state!r} has other inputs than its permutations")

    def verify_steps(self, calls: Iterable[Call]) -> None:
        # The scenario is shown only one of the steps with a notice, so these must share their notice when renamed, too.
        notices: dict[tuple[Value, Permutation], Value] = {(None, names): None for names in self._symmetry.generators}
        for (pid, before, input), first, names, second in self._pairs(calls, self._step_and_notice):
            step, notice = first
            renamed, renamed_notice = second
            if isinstance(step, Exception):
                continue
            if isinstance(renamed, Exception) or not self._symmetry.is_renamed(step, names, renamed):
                self._symmetry.refuse(f"process {pid} in {before!r} does with {input!r} other than its permutations")
            if notices.setdefault((notice, names), renamed_notice) != renamed_notice:
                self._symmetry.refuse(f"the scenario tells process {pid} from others after {input!r}")

    def verify_scenario(self, calls: Iterable[Call]) -> None:
        def observe(pid: int, before: Value, input: Value, ghost: Value) -> Value:
            step = execute_step(self._system.processes[pid], before, input)
            assert self._system.scenario is not None
            assert isinstance(step, Step)
            return ghost_after(self._system.scenario.observe(ghost, pid, before, input, step))

        for (pid, _, input, _), ghost, names, renamed in self._pairs(calls, observe):
            if renamed != (None if ghost is None else self._symmetry.value(ghost, names)):
                self._symmetry.refuse(f"the scenario tells process {pid} from others after {input!r}")

    def _step_and_notice(self, pid: int, before: Value, input: Value) -> tuple[Step | Exception | None, Value]:
        step = execute_step(self._system.processes[pid], before, input)
        scenario = self._system.scenario
        if not (isinstance(step, Step) and isinstance(scenario, NoticingScenario)):
            return step, None
        try:
            return step, scenario.notice(pid, before, input, step)
        except MemoryError:
            raise
        except Exception as error:  # a scenario need not be prepared for a delivery that never happens
            return error, None

    def _pairs(
        self, calls: Iterable[Call], result_of: Callable[..., Any]
    ) -> Iterator[tuple[Call, Any, Permutation, Any]]:
        """Yield each call of the orbits with its result, each generator, and the result of the renamed call."""
        done: set[Call] = set()
        for first in calls:
            if first in done:
                continue
            results = {first: result_of(*first)}
            orbit = [first]
            for call in orbit:  # it grows during the loop
                pid, *values = call
                for names in self._symmetry.generators:
                    renamed = (names[pid], *(self._symmetry.value(value, names) for value in values))
                    if renamed not in results:
                        results[renamed] = result_of(*renamed)
                        orbit.append(renamed)
                    yield call, results[call], names, results[renamed]
            done.update(orbit)
