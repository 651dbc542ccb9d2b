"""Symmetry: states that differ only in the names of the processes are explored once.

A permutation renames the processes by reassigning their pids. It exchanges only pids that have the same process
object, and the model's `permute` applies it to values. The orbit of a state is the set of its permutations; a search
keeps one of them.

A wrong `permute` would hide states, and so give a wrong "holds". Therefore the engines do not trust it: they execute
steps again under other names, and raise AsymmetryError if the result is not the permuted one.
"""

from collections.abc import Iterator
from functools import cache
from itertools import chain, permutations, product
from math import factorial, prod
from typing import Any, NoReturn

from raftproof.checking.engine.result import Event, GlobalState
from raftproof.common.errors import ModelError
from raftproof.model import Deliver, Envelope, Network, Send, Step, System, Value
from raftproof.model.networks import NETWORKS, Contents, after_send

Permutation = tuple[int, ...]
"""A renaming of the processes, in which the process with pid i gets the pid `permutation[i]`."""

REMEDY = (
    "but permute declares the processes interchangeable: remove permute from the system, or explore with symmetry=False"
)

MAX_PERMUTATIONS = 1 << 16
"""The maximum number of permutations of the processes. The tables store a permutation's number in 16 bits."""

MAX_TESTED_PERMUTATIONS = 23
"""The most permutations, besides the identity, for which every step is tested under all of them (four processes)."""


class AsymmetryError(ModelError):
    """The processes are not interchangeable."""


def compose(second: Permutation, first: Permutation) -> Permutation:
    """Return the permutation that applies `first`, then `second`."""
    return tuple(second[pid] for pid in first)


@cache
def inverse(permutation: Permutation) -> Permutation:
    return tuple(permutation.index(pid) for pid in range(len(permutation)))


def groups_of(system: System) -> list[list[int]]:
    """Return the groups of interchangeable pids, which are the pids that share one process object."""
    groups: dict[int, list[int]] = {}
    for pid, process in enumerate(system.processes):
        groups.setdefault(id(process), []).append(pid)
    return list(groups.values())


def generators(system: System) -> Iterator[Permutation]:
    """Yield permutations from which all others can be composed: an exchange and a rotation in each group."""
    for group in groups_of(system):
        if len(group) >= 2:
            yield _rotation(group[:2], len(system.processes))
        if len(group) >= 3:
            yield _rotation(group, len(system.processes))


def _rotation(pids: list[int], count: int) -> Permutation:
    """Return the permutation that moves each of the pids to the next, and the last to the first."""
    moved = dict(zip(pids, [*pids[1:], pids[0]], strict=True))
    return tuple(moved.get(pid, pid) for pid in range(count))


def _is_exchange(permutation: Permutation) -> bool:
    return sum(pid != to for pid, to in enumerate(permutation)) == 2


def permutations_of(system: System) -> Iterator[Permutation]:
    """Yield the permutations that exchange only pids with the same process object. Raises ModelError for too many."""
    groups = groups_of(system)
    count = prod(factorial(len(group)) for group in groups)
    if count > MAX_PERMUTATIONS:
        raise ModelError(
            f"the processes have {count:,} permutations, more than {MAX_PERMUTATIONS:,}: explore without symmetry"
        )
    for images in product(*map(permutations, groups)):
        moved = dict(zip(chain(*groups), chain(*images), strict=True))
        yield tuple(moved[pid] for pid in range(len(system.processes)))


class Symmetry:
    """The permutations of a system's processes, or only the identity if symmetry is not used.

    The identity is number 0 in `permutations`. To verify the symmetry, the engines execute each step again under the
    permutations whose numbers are in `tested_permutations`. In a small system, these are all permutations except the
    identity. In a larger system, they are only the swaps of two processes; with `System.audit`, the engines verify the
    remaining permutations after the search.

    Pass `tells_steps_apart=True` if a step property may depend on process names. `tested_permutations` then lists all
    permutations except the identity, whatever the size of the system.
    """

    def __init__(self, system: System, wanted: bool, tells_steps_apart: bool = False) -> None:
        count = len(system.processes)
        identity = tuple(range(count))
        self._system = system
        self.is_used = wanted and system.permute is not None and len(groups_of(system)) < count
        self.permutations = sorted(permutations_of(system)) if self.is_used else [identity]
        self.number_of = {permutation: number for number, permutation in enumerate(self.permutations)}
        self._products: dict[int, list[int]] = {}
        everything = list(range(1, len(self.permutations)))
        exchanges = [number for number in everything if _is_exchange(self.permutations[number])]
        self.tested_permutations = (
            everything if tells_steps_apart or len(everything) <= MAX_TESTED_PERMUTATIONS else exchanges
        )
        self.tests_all_permutations = self.tested_permutations == everything
        self.generators = list(generators(system)) if self.is_used else []

    def products(self, first: int) -> list[int]:
        """Return, for each permutation `p`, the number of the permutation that applies `first` and then `p`."""
        if first not in self._products:
            done = self.permutations[first]
            self._products[first] = [self.number_of[compose(second, done)] for second in self.permutations]
        return self._products[first]

    def value(self, value: Any, permutation: Permutation) -> Any:
        """Permute the pids in a state, input, message or ghost."""
        if self._system.permute is None or permutation == self.permutations[0]:
            return value
        if isinstance(value, Deliver):
            return Deliver(permutation[value.sender], self._system.permute(value.message, permutation))
        return self._system.permute(value, permutation)

    def envelope(self, envelope: Envelope, permutation: Permutation) -> Envelope:
        to, sender, message = envelope
        return Envelope(permutation[to], permutation[sender], self.value(message, permutation))

    def event(self, event: Event, permutation: Permutation) -> Event:
        return Event(permutation[event.pid], self.value(event.input, permutation), event.lost)

    def state(self, state: GlobalState, permutation: Permutation) -> GlobalState:
        """Permute the processes in a global state: the state of pid i becomes that of pid permutation[i]."""
        processes = tuple(self.value(state.processes[pid], permutation) for pid in inverse(permutation))
        network = self._contents(state.network, permutation)
        return GlobalState(processes, network, self.value(state.ghost, permutation))

    def _contents(self, contents: Contents, names: Permutation) -> Contents:
        match self._system.network:
            case Network.DUPLICATING:
                return frozenset(self.envelope(envelope, names) for envelope in contents)
            case Network.UNORDERED:
                return frozenset((self.envelope(envelope, names), count) for envelope, count in contents)
            case Network.FIFO:
                return frozenset(
                    ((names[to], names[sender]), tuple(self.value(message, names) for message in messages))
                    for (to, sender), messages in contents
                )

    def verify_initial(self, initial: GlobalState) -> None:
        """Raise AsymmetryError unless the initial state is the same under every permutation."""
        if any(self.state(initial, self.permutations[number]) != initial for number in self.tested_permutations):
            self.refuse("the processes start differently")

    def verify_inputs(self, pid: int, local: Value, inputs: tuple[Value, ...]) -> None:
        """Raise AsymmetryError unless permuting a process's state permutes its inputs in the same way."""
        for permutation in [self.permutations[number] for number in self.tested_permutations]:
            permuted = frozenset(self._system.processes[permutation[pid]].inputs(self.value(local, permutation)))
            if permuted != {self.value(input, permutation) for input in inputs}:
                self.refuse(f"process {pid} in {local!r} has different inputs once the processes are renamed")

    def refuse(self, text: str) -> NoReturn:
        """Raise AsymmetryError: the processes are not interchangeable."""
        raise AsymmetryError(f"{text}; {REMEDY}")

    def is_permuted(self, step: Step | None, permutation: Permutation, permuted: Step | None) -> bool:
        """Return whether permuting `step` yields the state and the messages of `permuted`.

        The order of the messages matters only if the network preserves it.
        """
        if step is None or permuted is None:
            return step is permuted
        sends = tuple([Send(permutation[to], self.value(message, permutation)) for to, message in step.sends])
        step = Step(self.value(step.state, permutation), sends)
        if sends == permuted.sends:
            return step.state == permuted.state
        return comparable(step, self._system.network) == comparable(permuted, self._system.network)


def comparable(step: Step, network: Network) -> tuple[Value, Contents]:
    """Return the state and messages of a step, in a form that omits any message order that the network ignores."""
    envelopes = (Envelope(to, 0, message) for to, message in step.sends)
    return step.state, after_send(NETWORKS[network], frozenset(), envelopes)
