"""Let a library read simulated time from `time.monotonic` and `time.perf_counter`, which time-machine leaves alone."""

import asyncio
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import Any, NamedTuple

from raftproof.kit.python.stepped_loop import EPOCH_S, SteppedLoop


class SimulatedClock:
    """A clock that shows simulated time inside a server, and real time elsewhere, such as in other threads.

    Like the built-in clock, and unlike a Python function, it does not become a method when a class stores it.
    """

    def __init__(self, name: str) -> None:
        self.__name__ = name
        self.real: Callable[[], float] = getattr(time, name)

    def __call__(self) -> float:
        loop = asyncio._get_running_loop()
        if not isinstance(loop, SteppedLoop):
            return self.real()
        now = EPOCH_S + loop.now
        return round(now * 1e9) if self.__name__.endswith("_ns") else now


CLOCKS = [SimulatedClock(name) for name in ("monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns")]
CLOCKS_BY_ID = {id(form): clock for clock in CLOCKS for form in (clock, clock.real)}


class ClockVariable(NamedTuple):
    """A global variable that contains a clock, as after `from time import monotonic`."""

    namespace: dict[str, Any]
    name: str
    clock: SimulatedClock


class ClockVariables:
    """The clock variables of all modules. Each module is searched once, because a search takes longer than a step."""

    def __init__(self) -> None:
        self._modules: dict[str, ModuleType] = {}
        self._variables: list[ClockVariable] = []

    def search_new_modules(self) -> None:
        modules = sys.modules.copy()
        for module_name, module in modules.items():
            if self._modules.get(module_name) is not module and issubclass(type(module), ModuleType):
                namespace = object.__getattribute__(module, "__dict__")  # `vars` would load a lazy module
                for name, value in list(namespace.items()):
                    if clock := CLOCKS_BY_ID.get(id(value)):
                        self._variables.append(ClockVariable(namespace, name, clock))
        self._modules = modules

    @contextmanager
    def simulated(self) -> Iterator[None]:
        """Replace the clocks during a block."""
        try:
            for namespace, name, clock in self._variables:
                if namespace.get(name) is clock.real:
                    namespace[name] = clock
            yield
        finally:
            if len(sys.modules) != len(self._modules):  # a module that the block imported may have copied a clock
                self.search_new_modules()
            for namespace, name, clock in self._variables:
                if namespace.get(name) is clock:
                    namespace[name] = clock.real


CLOCK_VARIABLES = ClockVariables()
