"""Verifies that a model is symmetric under every permutation, because the search tries only some of them.

The orbit of a call is the set of its permutations. If each call of an orbit gives the permuted result under the
generators (a few permutations from which all others can be composed), it does so under all permutations. This costs as
many calls as the orbit contains, often far fewer than there are permutations.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from raftproof.checking.engine.audit.determinism import Answers
from raftproof.checking.engine.semantics import Semantics, execute_inputs, execute_step, ghost_after
from raftproof.checking.engine.symmetry import Permutation, Symmetry
from raftproof.model import LabelledConstraint, Step, Value

Call = tuple[Any, ...]
"""A recorded call of one of the model's functions: the pid, followed by the arguments."""


class PermutedCall(NamedTuple):
    """A call and its result, and the result of the same call under a permutation."""

    call: Call
    result: Any
    permutation: Permutation
    permuted_result: Any


def verify_symmetric(semantics: Semantics, symmetry: Symmetry, answers: Answers) -> None:
    """Raise ModelError unless every call of the search, when it is permuted, has the permuted result."""
    if symmetry.tests_all_permutations:  # the search has already tried all permutations
        return
    orbits = Orbits(semantics, symmetry)
    orbits.verify_inputs(answers.inputs)
    orbits.verify_steps(answers.steps)
    orbits.verify_constraint((call.pid, call.before, call.input, call.ghost) for call in answers.observations)


class Orbits:
    """Repeats calls of a model under all permutations. Its methods raise ModelError."""

    def __init__(self, semantics: Semantics, symmetry: Symmetry) -> None:
        self._system = semantics.system
        self._symmetry = symmetry

    def verify_inputs(self, calls: Iterable[Call]) -> None:
        def inputs_of(pid: int, state: Value) -> frozenset[Value]:
            return frozenset(execute_inputs(self._system.processes[pid], state))

        for (pid, state), inputs, permutation, permuted in self._permuted_calls(calls, inputs_of):
            if permuted != {self._symmetry.value(input, permutation) for input in inputs}:
                self._symmetry.refuse(f"process {pid} in {state!r} has different inputs once the processes are renamed")

    def verify_steps(self, calls: Iterable[Call]) -> None:
        # The constraint is shown only one of the steps that share a label, so their permutations must share one too.
        labels: dict[tuple[Value, Permutation], Value] = {
            (None, generator): None for generator in self._symmetry.generators
        }
        for (pid, before, input), first, permutation, second in self._permuted_calls(calls, self._step_and_label):
            step, label = first
            permuted, permuted_label = second
            if isinstance(step, Exception):
                continue
            if isinstance(permuted, Exception) or not self._symmetry.is_permuted(step, permutation, permuted):
                self._symmetry.refuse(
                    f"process {pid} in {before!r} reacts to {input!r} differently once the processes are renamed"
                )
            if labels.setdefault((label, permutation), permuted_label) != permuted_label:
                self._symmetry.refuse(f"the constraint distinguishes process {pid} from the others after {input!r}")

    def verify_constraint(self, calls: Iterable[Call]) -> None:
        def observe(pid: int, before: Value, input: Value, ghost: Value) -> Value:
            step = execute_step(self._system.processes[pid], before, input)
            assert self._system.constraint is not None
            assert isinstance(step, Step)
            return ghost_after(self._system.constraint.observe(ghost, pid, before, input, step))

        for (pid, _, input, _), ghost, permutation, permuted in self._permuted_calls(calls, observe):
            if permuted != (None if ghost is None else self._symmetry.value(ghost, permutation)):
                self._symmetry.refuse(f"the constraint distinguishes process {pid} from the others after {input!r}")

    def _step_and_label(self, pid: int, before: Value, input: Value) -> tuple[Step | Exception | None, Value]:
        step = execute_step(self._system.processes[pid], before, input)
        constraint = self._system.constraint
        if not (isinstance(step, Step) and isinstance(constraint, LabelledConstraint)):
            return step, None
        try:
            return step, constraint.label(pid, before, input, step)
        except MemoryError:
            raise
        except Exception as error:  # a constraint need not be prepared for a delivery that never happens
            return error, None

    def _permuted_calls(self, calls: Iterable[Call], result_of: Callable[..., Any]) -> Iterator[PermutedCall]:
        """Yield every recorded call and its symmetric copies, each renamed by every generator of the symmetry group."""
        done: set[Call] = set()
        for first in calls:
            if first in done:
                continue
            results = {first: result_of(*first)}
            orbit = [first]
            for call in orbit:  # it grows during the loop
                pid, *values = call
                for permutation in self._symmetry.generators:
                    permuted = (permutation[pid], *(self._symmetry.value(value, permutation) for value in values))
                    if permuted not in results:
                        results[permuted] = result_of(*permuted)
                        orbit.append(permuted)
                    yield PermutedCall(call, results[call], permutation, results[permuted])
            done.update(orbit)
