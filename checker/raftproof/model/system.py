"""A system: processes, a network between them, and an action constraint that limits them."""

import enum
import inspect
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, NoReturn, Protocol

from raftproof.errors import ModelError
from raftproof.model.clock import Clock
from raftproof.model.discarded_steps import refuse_discarded_steps
from raftproof.model.process import Process, Step, Value


class Network(enum.StrEnum):
    """The three kinds of network.

    DUPLICATING: a set that only grows. A sent message may be delivered at any later time, any number of times, or
    never. This includes loss, duplication and reordering.

    UNORDERED: a multiset. Each message is delivered at most once, in any order.

    FIFO: a queue for each pair of sender and receiver. Each message is delivered at most once, in order.
    """

    DUPLICATING = "duplicating"
    UNORDERED = "unordered"
    FIFO = "fifo"


class Envelope(NamedTuple):
    """A message in flight from `sender` to `to`."""

    to: int
    sender: int
    message: Value

    @property
    def link(self) -> tuple[int, int]:
        """The receiver and the sender. A FIFO network has one queue for each link."""
        return self.to, self.sender


METHODS = {"initial": ("pid",), "inputs": ("state",), "step": ("state", "input")}
"""Those of a process, with their parameters."""

UNHASHABLE = "which is not hashable: use tuples, frozensets and frozen dataclasses, not lists, sets and dicts"


def is_hashable(value: Any) -> bool:
    try:
        hash(value)
    except TypeError:
        return False
    return True


def require_hashable(value: Any, source: str) -> None:
    if not is_hashable(value):
        raise ModelError(f"{source} returned {value!r}, {UNHASHABLE}")


class Prohibition(enum.Enum):
    """The type of FORBID."""

    FORBID = "FORBID"


FORBID: Final = Prohibition.FORBID
"""Returned by a constraint, instead of a ghost, to forbid a step."""


class ActionConstraint(Protocol):
    """An observer that can remember past steps and forbid new ones, for example to allow at most two crashes.

    The checker calls `observe` for every step. The method must be deterministic, and returns one of these:

    - The value to remember, such as the number of crashes so far. This value is called the *ghost* (or the history
      variables). It becomes part of the global state, and is passed to `observe` at the next step.
    - FORBID, to keep the step from happening, like an ACTION_CONSTRAINT in TLC.

    If you forbid a delivery, the message stays in the network, and on a FIFO network it blocks the messages behind it.
    To ignore the message instead, return None from `Process.step`.

    An exception in a process counts as a violation, unless `observe` forbids that step without reading its `step`
    argument. (The process returned no result, so `step` is only a placeholder.)
    """

    @property
    def initial(self) -> Value:
        """Return the initial value of the constraint's history variables, which must not be None.

        The `observe` method receives the current value of the history variables as its `ghost` argument.
        """

    def observe(self, ghost: Any, pid: int, before: Any, input: Any, step: Step) -> Value:
        """Return the new value of the history variables (`ghost`) after a step, or FORBID to exclude the step."""


class LabelledConstraint(ABC):
    """A faster kind of `ActionConstraint`, for which you write two methods instead of `observe`.

    - `label` summarizes a step, for example as "crash".
    - `update` receives that summary, and either updates the history variables (such as a count of crashes) or forbids
      the step.

    The split saves time, because the search can compute a step's summary once and reuse it whenever that step recurs.
    """

    initial: Value

    @abstractmethod
    def label(self, pid: int, before: Any, input: Any, step: Step) -> Value | None:
        """Summarize a step as a *label*: a value that tells the `update` method what it needs to know about the step.

        Return None if the step is always allowed and never changes the history variables.
        """

    @abstractmethod
    def update(self, ghost: Any, label: Any) -> Value:
        """Return the new value of the history variables, or FORBID to exclude the step.

        `ghost` is their value before the step, and `label` is the summary of the step that the `label` method returned.
        """

    def observe(self, ghost: Any, pid: int, before: Any, input: Any, step: Step) -> Value:
        """Return the new value of the history variables (`ghost`) after a step, or FORBID to exclude the step."""
        label = self.label(pid, before, input, step)
        return ghost if label is None else self.update(ghost, label)

    def forbids(self, ghost: Any, pid: int, before: Any, input: Any) -> bool:
        """Return whether the constraint forbids an input, no matter how the process would respond to it.

        When a process raises an exception, the checker calls this method to learn whether the input was allowed at all.
        An exception caused by a forbidden input is not a violation.

        Override this method if your `label` method reads its `step` argument even for forbidden inputs. The default
        implementation asks `label` and `update`, but after an exception there is no step to read. If `label` tries to
        read it, the input counts as allowed, and the exception is reported.
        """
        try:
            return self.observe(ghost, pid, before, input, UnknownStep(before)) is FORBID
        except MemoryError:
            raise
        except Exception:
            return False


class UnknownStep(Step):
    """The step of a process that raised. Reading it raises, because a guessed step could hide the exception."""

    def _refuse(self, *_: Any) -> NoReturn:
        raise LookupError("the process raised, so there is no step")

    state = property(_refuse)
    sends = property(_refuse)
    outputs = property(_refuse)
    __iter__ = _refuse
    __getitem__ = _refuse
    __eq__ = _refuse
    __ne__ = _refuse
    __hash__ = _refuse


class WholeStepLabels(LabelledConstraint):
    """A plain constraint in two parts: the label is the whole step."""

    def __init__(self, constraint: ActionConstraint) -> None:
        self._constraint = constraint
        self.initial = constraint.initial

    def label(self, pid: int, before: Any, input: Any, step: Step) -> Value:
        return pid, before, input, step

    def update(self, ghost: Any, label: Any) -> Value:
        return self._constraint.observe(ghost, *label)


def labelled(constraint: ActionConstraint) -> LabelledConstraint:
    """Return any constraint in two parts, so that the engines need to know only that form."""
    return constraint if isinstance(constraint, LabelledConstraint) else WholeStepLabels(constraint)


@dataclass(frozen=True)
class System:
    """A closed system of processes that communicate over a network. Raises ModelError if a field is invalid."""

    processes: Sequence[Process]
    """The processes, indexed by pid. The same object may be used for several pids."""

    network: Network = Network.DUPLICATING

    lossy: bool = True
    """Whether an UNORDERED or FIFO network may drop messages. A DUPLICATING network may always drop messages.

    A FIFO network drops a message only when the message is at the head of its queue. This restriction hides no
    behaviour, because the receiver cannot tell at which point in the queue a message was lost.
    """

    constraint: ActionConstraint | None = None

    permute: Callable[[Any, tuple[int, ...]], Any] | None = None
    """A function that renames processes. Provide it to enable symmetry reduction.

    `permute(value, permutation)` must return the value with each pid i replaced by `permutation[i]`. The value may be a
    state, an input, a message, or the history variables.

    The checker then treats processes as interchangeable if they are the same object, as in `processes=[Server()] * 3`.
    """

    abstraction_key: Callable[[Any, Any], Value] | None = None
    """A function that summarizes a process's state as a key, such as a server's log.

    The "abstraction" search mode saves time by merging states that have equal keys. A poor choice of key slows the
    search down, but cannot cause a wrong verdict.

    The function is called as `abstraction_key(previous_key, state)`. The first argument is the key of the process's
    previous state, or None at the start. If you use symmetry reduction, your `permute` function must accept keys too.
    """

    audit: bool = True
    """Whether to look for mistakes in the model after a complete exploration.

    The audit lists the inputs and messages that never had an effect. If you use symmetry reduction (`permute`), the
    audit also verifies that the processes really behave the same when they are renamed.
    """

    repeats_calls: bool = True
    """Whether to verify that the processes are deterministic, by repeating calls to them at the end of an exploration.

    Turn this check off only if your processes cache their own results, which makes repeating a call pointless. You then
    need to test their determinism in another way.
    """

    fair_inputs: bool = False
    """Whether liveness checks assume weak fairness for each input, rather than for each process.

    Suppose that two timeouts of a process both stay enabled. If True, each timeout eventually fires. If False, the
    process may choose the same timeout every time.
    """

    permute_outputs: Callable[[Any, tuple[int, ...]], Any] | None = None
    """An optional function that renames the pids in a step's `outputs`, to speed up the "abstraction" search mode.

    `permute_outputs(outputs, permutation)` returns the outputs with each pid i replaced by `permutation[i]`. It can
    leave out anything that your properties do not read.

    The search uses the function to recognize steps that differ only in their pids. If all your properties of steps are
    declared `symmetric`, it checks just one of those steps.
    """

    clock: Clock | None = None
    """Tells the checker which round (term, ballot or view) a process is in.

    The "abstraction" search mode can then explore one round at a time. A clock requires a DUPLICATING network and an
    `abstraction_key` function. That function should return the facts that later rounds rely on, such as a server's log.
    It can leave out everything else.
    """

    @property
    def loses_messages(self) -> bool:
        """Whether the network may lose messages."""
        return self.lossy or self.network is Network.DUPLICATING

    def __post_init__(self) -> None:
        if not self.processes:
            raise ModelError("a system needs at least one process")
        for pid, process in enumerate(self.processes):
            if isinstance(process, type):
                raise ModelError(f"process {pid} is a class: expected an object, such as {process.__name__}()")
            for method, parameters in METHODS.items():
                require_method(f"process {pid}", process, method, parameters)
            if pid == 0 or process is not self.processes[pid - 1]:  # one object often stands for all processes
                refuse_discarded_steps(process)
        if isinstance(self.constraint, type):
            raise ModelError(f"the constraint is a class: expected an object, such as {self.constraint.__name__}()")
        if self.constraint is not None:
            require_method("the constraint", self.constraint, "observe", ("ghost", "pid", "before", "input", "step"))
            if self.constraint.initial is None:
                raise ModelError("a constraint's ghost cannot be None; begin with () instead")
        require_usable_clock(self)
        if not isinstance(self.network, Network):
            names = ", ".join(f"Network.{each.name}" for each in Network)
            raise ModelError(f"network must be one of {names}, not {self.network!r}")


def require_usable_clock(system: System) -> None:
    if not isinstance(system.clock, Clock | None):
        raise ModelError(f"invalid clock {system.clock!r}: expected Clock(round_of)")
    if system.clock and system.network is not Network.DUPLICATING:
        raise ModelError("a system with a clock needs Network.DUPLICATING: remove the clock for other networks")
    if system.clock and system.abstraction_key is None:
        raise ModelError("a system with a clock needs an abstraction_key: return the facts that later rounds rely on")


def require_method(owner: str, value: object, name: str, parameters: Sequence[str]) -> None:
    if not hasattr(value, name):
        raise ModelError(f"{owner} ({type(value).__name__}) has no method {name}")
    try:
        with suppress(ValueError):  # a built-in function has no signature
            inspect.signature(getattr(value, name)).bind(*parameters)
    except TypeError:
        raise ModelError(f"invalid method of {owner}: expected {name}(self, {', '.join(parameters)})") from None
