"""Processes and constraints of a few lines, and a way to run them in every engine."""

from collections.abc import Callable, Sequence
from typing import Any

import pytest

from raftproof import Property, Result, Simulation, System, check, simulate
from raftproof.checking.engine import MODES

PROCESS_MODES = [mode for mode in MODES if mode != "variables"]
"""The modes that accept a system of processes."""

every_mode = pytest.mark.parametrize("mode", PROCESS_MODES)
every_engine = pytest.mark.parametrize("engine", [*PROCESS_MODES, "simulate"])


class LookupProcess:
    """A process given by a table: {state: {input or message: result of `step`}}. Messages begin with "!"."""

    def __init__(self, start: Any, rules: dict[Any, dict[str, Any]]) -> None:
        self.start = start
        self.rules = rules

    def initial(self, pid: int) -> Any:
        return self.start

    def inputs(self, state: Any) -> list[str]:
        return [cause for cause in self.rules.get(state, {}) if not cause.startswith("!")]

    def step(self, state: Any, input: Any) -> Any:
        result = self.rules.get(state, {}).get(input if isinstance(input, str) else f"!{input.message}")
        if isinstance(result, Exception):
            raise result
        return result


class FunctionConstraint:
    """A constraint given by a function of ghost, pid, state, input and step."""

    def __init__(self, observe: Callable[..., Any], initial: Any = 0) -> None:
        self.observe = observe
        self.initial = initial


def run(engine: Any, system: System, properties: Sequence[Property] = ()) -> Result | Simulation:
    if engine == "simulate":
        return simulate(system, properties, seed=1, steps=30, walks=30)
    return check(system, properties, mode=engine)


def is_violated(engine: Any, system: System, properties: Sequence[Property] = ()) -> bool:
    verdict = run(engine, system, properties).verdict
    assert verdict in ("violated", "holds", "not violated")
    return verdict == "violated"
