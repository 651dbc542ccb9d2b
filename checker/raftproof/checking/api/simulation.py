"""`simulate`, which takes random walks through a system, and its result."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from raftproof.checking.engine.simulation.scheduler import Faults
from raftproof.checking.engine.simulation.walks import Measure, Record, SimulationData, run_simulation
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.interrupts import remembering_ctrl_c
from raftproof.common.resource_limits import SearchProgress
from raftproof.model import Property, System, Value


@dataclass(frozen=True)
class Simulation(SimulationData):
    """The result of a simulation.

    The `verdict` "not violated" is not a proof, because a simulation only samples behaviours. The verdict is
    "inconclusive" if the simulation was interrupted, or took no step.
    """

    @property
    def headline(self) -> str:
        """The verdict and its reason in one line."""
        from raftproof.checking.report.text import headline_of

        return headline_of(self)

    def __str__(self) -> str:
        from raftproof.checking.report.python_text import python_text

        return python_text(self)


@checks_arguments
@remembering_ctrl_c()
def simulate(
    system: System,
    properties: Sequence[Property],
    *,
    seed: int,
    steps: int = 1_000,
    walks: int = 20,
    faults: Faults | None = None,
    rates: Mapping[Value, float] | None = None,
    measure: Measure | None = None,
    max_seconds: float | None = None,
    progress: Callable[[SearchProgress], None] | None = None,
    bounds: dict[str, Any] | None = None,
    record: Record | None = None,
) -> Simulation:
    """Run random walks through a system, checking every state and step, and stop at the first violation.

    Args:
        system: The model.
        properties: The properties to check. Only `always`, `always_step` and `sometimes` are supported.
        seed: The random seed. The same seed produces the same walks.
        steps: The maximum number of events in one walk.
        walks: The number of walks. Each starts in an initial state.
        faults: The maximum rates of network faults. Each walk picks its own rates, up to these limits.
        rates: Relative weights for choosing inputs, such as `{"write": 5, Timeout: 0.1}`. The default weight is 1. A
            class matches inputs of exactly that type. The key "write" matches the input "write", and also tuples such
            as `("write", 3)`.
        measure: A function that takes the last state of a walk and returns a dict from names to counts. These counts
            are added to the statistics in the result.
        max_seconds: The time limit for the walks. Shrinking a counterexample does not count towards this limit.
        progress: Called with a `SearchProgress` a few times per second. In that object, `states` is the total number
            of steps so far, `depth` is the number of steps in the current walk, and `frontier` is the number of
            remaining walks.
        bounds: A description of the model's own bounds. It only appears in reports, and does not limit the walks.
        record: Called as `record(pid, state_before, input, step)` for each step of the first walk.

    Returns:
        The verdict and the statistics. If you press Ctrl-C during the walks, the verdict is "inconclusive". If you
        press it while a counterexample is being shrunk, the result contains the shortest counterexample so far.

    Raises:
        UsageError: An argument is invalid, or a property can only be checked by exploring all states.
        ModelError: The model returns invalid values, or was found not to be deterministic. Or a predicate tests for a
            class or a name that can never occur where it looks.

    Examples:
        >>> from raftproof import Step, System, always
        >>> class Counter:
        ...     def initial(self, pid): return 0
        ...     def inputs(self, count): return ("up", "down")
        ...     def step(self, count, input): return Step(count + 1 if input == "up" else count - 1)
        >>> result = simulate(System([Counter()]), [always("Small", lambda count: count < 3)], seed=1)
        >>> [event.input for event in result.counterexample.events]
        ['up', 'up', 'up']
    """
    data = run_simulation(
        system,
        properties,
        seed=seed,
        steps=steps,
        walks=walks,
        faults=faults,
        rates=rates,
        measure=measure,
        max_seconds=max_seconds,
        progress=progress,
        bounds=bounds,
        record=record,
    )
    return Simulation(**vars(data))
