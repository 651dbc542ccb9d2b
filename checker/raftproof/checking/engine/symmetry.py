"""Symmetry: states that differ only in the names of the processes are explored once.

A permutation renames the processes by reassigning their pids. It exchanges only pids that have the same process
object, and the model's `permute` applies it to values. The orbit of a state is the set of its permutations; a search
keeps one of them.

A wrong `permute` would hide states, and so give a wrong "holds". Therefore the engines do not trust it: they execute
steps again under other names, and raise AsymmetryError if the result is not the permuted one.

To recognise a state without trying all permutations, the checker sorts the processes by *colour*: a summary of their
roles in the state, such as "one of those who have voted", which it derives from the model's `permute`. Where equal
colours allow several orders, bfs mode stores the least, and the other searches store all. Either way, only real
permutations of a state count as the same, and the number of states without symmetry is exact.
"""

import math
from typing import Any, NoReturn

from raftproof.checking.engine.permutations import Permutation, Renamings, inverse
from raftproof.checking.engine.result import Event, GlobalState
from raftproof.common.errors import ModelError
from raftproof.model import Deliver, Envelope, Network, Send, Step, System, Value
from raftproof.model.networks import NETWORKS, Contents, after_send

REMEDY = (
    "but permute declares the processes interchangeable: remove permute from the system, or explore with symmetry=False"
)

MAX_COMPILED_PERMUTATIONS = 1 << 30
"""The most permutations that bfs mode uses. Their numbers must fit into `tables.symmetry_kernels.PERMUTATION_BITS`."""


class ReductionError(ModelError):
    """A reduction of the state space would lose behaviours. Every search passes this error on to its caller."""


class AsymmetryError(ReductionError):
    """The processes are not interchangeable."""


def groups_of(system: System, max_permutations: float) -> list[list[int]]:
    """Return the groups of interchangeable pids, which are the pids that share one process object.

    If the groups would have more than `max_permutations`, the last pids are left in groups of their own.
    """
    groups: dict[object, list[int]] = {}
    count = 1
    for pid, process in enumerate(system.processes):
        group = groups.setdefault(id(process), [])
        if count * (len(group) + 1) <= max_permutations:
            group.append(pid)
            count *= len(group)
        else:
            groups["alone", pid] = [pid]
    return list(groups.values())


class Symmetry(Renamings):
    """The permutations of a system's processes, or only the identity if symmetry is not used.

    To verify the symmetry, the engines execute each step again under the `tested_permutations`. In a small system,
    these are all permutations except the identity. In a larger system with `System.audit`, the engines verify all
    permutations after the search, so the generators suffice until then. Without that audit, they are the swaps of two.
    """

    def __init__(self, system: System, wanted: bool, max_permutations: float = math.inf) -> None:
        super().__init__(groups_of(system, max_permutations if wanted and system.permute is not None else 1))
        self.system = system
        self.is_used = self.count > 1
        self.tested_permutations = self.generators if system.audit and not self.are_few else self.sample

    def value(self, value: Any, permutation: Permutation) -> Any:
        """Permute the pids in a state, input, message or ghost."""
        if self.system.permute is None or permutation == self.identity:
            return value
        if isinstance(value, Deliver):
            return Deliver(permutation[value.sender], self.system.permute(value.message, permutation))
        return self.system.permute(value, permutation)

    def local_state(self, local_state: tuple[int, Value], permutation: Permutation) -> tuple[int, Value]:
        pid, state = local_state
        return permutation[pid], self.value(state, permutation)

    def call(self, call: tuple[Any, ...], permutation: Permutation) -> tuple[Any, ...]:
        """Permute a call of one of the model's functions, given as the pid followed by the arguments."""
        pid, *arguments = call
        return permutation[pid], *[self.value(argument, permutation) for argument in arguments]

    def sends(self, sends: tuple[Send, ...], permutation: Permutation) -> tuple[Send, ...]:
        return tuple([Send(permutation[to], self.value(message, permutation)) for to, message in sends])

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
        match self.system.network:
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
        if any(self.state(initial, permutation) != initial for permutation in self.sample):
            self.refuse("the processes start differently")

    def verify_inputs(self, pid: int, local: Value, inputs: tuple[Value, ...]) -> None:
        """Raise AsymmetryError unless permuting a process's state permutes its inputs in the same way."""
        for permutation in self.tested_permutations:
            permuted = frozenset(self.system.processes[permutation[pid]].inputs(self.value(local, permutation)))
            if permuted != {self.value(input, permutation) for input in inputs}:
                self.refuse_inputs(pid, local)

    def refuse(self, text: str) -> NoReturn:
        """Raise AsymmetryError: the processes are not interchangeable."""
        raise AsymmetryError(f"{text}; {REMEDY}")

    def refuse_inputs(self, pid: int, state: Value) -> NoReturn:
        self.refuse(f"process {pid} in {state!r} has different inputs once the processes are renamed")

    def refuse_constraint(self, pid: int, input: Value) -> NoReturn:
        self.refuse(f"the constraint distinguishes process {pid} from the others after {input!r}")

    def refuse_step(self, pid: int, state: Value, input: Value) -> NoReturn:
        self.refuse(f"process {pid} in {state!r} reacts to {input!r} differently once the processes are renamed")

    def is_permuted(self, step: Step, permutation: Permutation, permuted: Step) -> bool:
        """Return whether permuting `step` yields the state and the messages of `permuted`."""
        return self.is_same(Step(self.value(step.state, permutation), self.sends(step.sends, permutation)), permuted)

    def is_same(self, step: Step, other: Step) -> bool:
        """Return whether two steps have the same state and messages, up to an order that the network ignores."""
        if step.sends == other.sends:
            return bool(step.state == other.state)
        return comparable(step, self.system.network) == comparable(other, self.system.network)


def comparable(step: Step, network: Network) -> tuple[Value, Contents]:
    """Return the state and messages of a step, in a form that omits any message order that the network ignores."""
    envelopes = (Envelope(to, 0, message) for to, message in step.sends)
    return step.state, after_send(NETWORKS[network], frozenset(), envelopes)
