"""`check`, which explores every behaviour of a system, and its `Result`."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from raftproof.checking.engine.modes import Mode
from raftproof.checking.engine.result import ResultData
from raftproof.checking.engine.runner import run_check
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.interrupts import remembering_ctrl_c
from raftproof.common.resource_limits import (
    SearchProgress,
)
from raftproof.model import Property, System


@dataclass(frozen=True)
class Result(ResultData):
    """The result of an exploration, and its statistics. Read `verdict` for the answer in one word."""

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
def check(
    system: System,
    properties: Property | Iterable[Property],
    *,
    mode: Mode | None = None,
    symmetry: bool = True,
    max_states: int | None = None,
    max_depth: int | None = None,
    max_seconds: float | None = None,
    max_memory: int | None = None,
    workers: int | None = None,
    progress: Callable[[SearchProgress], None] | None = None,
    bounds: dict[str, Any] | None = None,
) -> Result:
    """Explore every behaviour of a system and check the properties.

    Args:
        system: The model.
        properties: The properties to check. Their names must differ.
        mode: The search algorithm. By default, it is chosen automatically (see `raftproof.checking.engine.modes`), and
            `Result.mode` tells you which algorithm reached the verdict.

            - "bfs": a compiled breadth-first search on all cores. It finds shortest counterexamples, and can check
              every kind of property.
            - "reference": like "bfs", but in plain Python and without symmetry reduction.
            - "abstraction": a faster search for safety properties on a `Network.DUPLICATING` network. It merges states
              that have the same `System.abstraction_key`, or without a key, that differ only in their messages.
              Merging can cause false alarms, so a violation is reported only with a real behaviour.
            - "variables": the default for models built with `shared_variables`. Other models cannot use it.

            A model with several initial states needs the "variables" or the "reference" mode.
        symmetry: Whether to treat states that differ only in process names as one state. This has no effect unless the
            system defines `permute`.
        max_states: The maximum number of distinct states to explore.
        max_depth: The maximum number of steps from the initial state.
        max_seconds: The time limit, excluding compilation time.
        max_memory: The memory limit for the whole Python process, in bytes. Without Unix-only modules, it is refused,
            and the peak memory is reported as 0.
        workers: The number of threads in "bfs" mode. The default is one per core.
        progress: Called with a `SearchProgress` a few times per second.
        bounds: The size of the model, such as `{"servers": 3}`, to show in reports. It does not limit the search.

    Returns:
        The verdict and the statistics. The verdict is "inconclusive" if the search reaches a limit, runs out of memory,
        or is interrupted with Ctrl-C.

    Raises:
        UsageError: An argument is invalid, or the mode cannot decide one of the properties.
        ModelError: The model returns invalid values, is not deterministic, or violates the symmetry that it declares.
            Or a predicate tests for a class or a name that can never occur where it looks.

    Examples:
        >>> from raftproof import Step, System, always
        >>> class Counter:
        ...     def initial(self, pid): return 0
        ...     def inputs(self, count): return ("tick",) if count < 3 else ()
        ...     def step(self, count, input): return Step(count + 1)
        >>> result = check(System([Counter()]), [always("Small", lambda count: count < 3)], mode="reference")
        >>> result.verdict, result.counterexample.length
        ('violated', 3)
    """
    data = run_check(
        system,
        properties,
        mode=mode,
        symmetry=symmetry,
        workers=workers,
        progress=progress,
        bounds=bounds,
        max_states=max_states,
        max_depth=max_depth,
        max_seconds=max_seconds,
        max_memory=max_memory,
    )
    return Result(**vars(data))
