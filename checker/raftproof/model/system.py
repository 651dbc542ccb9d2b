"""A system: processes, a network between them, and an action constraint that limits them."""

import enum
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, fields
from typing import Any, Final, NamedTuple, NoReturn, Protocol

from raftproof.common.argument_checks import require_type, signature_of
from raftproof.common.errors import ModelError
from raftproof.model.clock import Clock
from raftproof.model.discarded_steps import refuse_discarded_steps
from raftproof.model.process import Process, Send, Step, Value


class Network(enum.StrEnum):
    """How the network delivers messages.

    - DUPLICATING: in any order, and any number of times.
    - UNORDERED: in any order, and at most once.
    - FIFO: at most once. Messages from one sender to one receiver arrive in the order in which they were sent.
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
"""The methods that a process must define, with their parameters."""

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
"""The value that a constraint returns, instead of the next value of its history variable, to forbid a step."""


class ActionConstraint(Protocol):
    """Limits which steps the checker explores, for example to allow at most two crashes.

    The checker calls your `observe` method for every step. The method must be deterministic, and has two choices:

    - To allow the step, return a value to remember, such as the number of crashes so far. This value becomes part of
      the global state, as a history variable. At the next step, `observe` receives it as the `ghost` argument.
    - To forbid the step, return FORBID. This works like an ACTION_CONSTRAINT in TLC.

    If you forbid a delivery, the message stays in the network, and on a FIFO network it blocks the messages behind it.
    To ignore the message instead, return None from `Process.step`.

    If a process raises an exception, the checker reports a violation unless you forbid that step. In this case,
    `observe` must not read its `step` argument, because the process never returned a result.
    """

    @property
    def initial(self) -> Value:
        """The value that the constraint remembers at the start, such as 0 if it counts crashes. It must not be None.

        At the first step, the `observe` method receives this value as its `ghost` argument.
        """

    def observe(self, ghost: Any, pid: int, before: Any, input: Any, step: Step) -> Value:
        """Return the history variable's new value after a step. To prevent the step, return FORBID instead.

        Args:
            ghost: The history variable's value before this step, such as the number of crashes so far.
            pid: The process that takes the step.
            before: The process's state before it takes the step.
            input: The input or message that the process handles.
            step: The process's response, including its new state.
        """


class LabelledConstraint(ABC):
    """Forbids steps based on what happened earlier, like `ActionConstraint`, but faster.

    You write two methods:

    - `label` returns a summary of a step, or None if the step does not matter.
    - `update` takes the constraint's state and that summary, and returns the new state or FORBID.

    For example, to allow at most two crashes, `label` returns "crash" for each crash, and `update` counts the crashes
    and forbids the third.

    The split saves time, because the search can compute a step's summary once and reuse it whenever that step recurs.
    """

    initial: Value

    @abstractmethod
    def label(self, pid: int, before: Any, input: Any, step: Step) -> Value | None:
        """Return a short summary of a step, such as "crash", or None if the constraint should ignore the step.

        The summary is passed to your `update` method, which either records the step (for example, by counting the
        crash) or forbids it. An ignored step is always allowed.
        """

    @abstractmethod
    def update(self, ghost: Any, label: Any) -> Value:
        """Update this constraint's record of past steps, such as a count of crashes, with one more step.

        Args:
            ghost: The record so far, such as 2 after two crashes.
            label: A summary of the new step, such as "crash". It comes from your `label` method.

        Returns:
            The new record, or FORBID to exclude the step from the search.
        """

    def observe(self, ghost: Any, pid: int, before: Any, input: Any, step: Step) -> Value:
        """Return the new value of the history variables (`ghost`) after a step, or FORBID to exclude the step."""
        label = self.label(pid, before, input, step)
        return ghost if label is None else self.update(ghost, label)

    def forbids(self, ghost: Any, pid: int, before: Any, input: Any) -> bool:
        """Return whether the constraint forbids an input, such as a third crash when only two are allowed.

        The checker calls this method when a process raises an exception while handling the input. If the input is
        forbidden, the exception is ignored. Otherwise it is reported as a violation.

        By default, this method calls your `label` and `update` methods. The failed process produced no step, so if
        `label` tries to read its `step` argument, the input counts as allowed. Override this method to change that.
        """
        try:
            return self.observe(ghost, pid, before, input, UnknownStep(before)) is FORBID
        except MemoryError:
            raise
        except Exception:
            return False


class UnknownStep(Step):
    """A placeholder for the step of a process that raised an exception.

    Reading the placeholder raises LookupError. A made-up step could lead the constraint to forbid the input, which
    would hide the exception.
    """

    def _refuse(self, *_: Any) -> NoReturn:
        raise LookupError("the process raised an exception, so there is no step")

    state = property(_refuse)
    sends = property(_refuse)
    outputs = property(_refuse)
    __iter__ = _refuse
    __getitem__ = _refuse
    __eq__ = _refuse
    __ne__ = _refuse
    __hash__ = _refuse


class WholeStepLabels(LabelledConstraint):
    """Adapts an `ActionConstraint` to the `LabelledConstraint` interface, by using the whole step as its label."""

    def __init__(self, constraint: ActionConstraint) -> None:
        self._constraint = constraint
        self.initial = constraint.initial

    def label(self, pid: int, before: Any, input: Any, step: Step) -> Value:
        return pid, before, input, step

    def update(self, ghost: Any, label: Any) -> Value:
        return self._constraint.observe(ghost, *label)


def labelled(constraint: ActionConstraint) -> LabelledConstraint:
    """Return any constraint as a `LabelledConstraint`, so that the engines need to support only that interface."""
    return constraint if isinstance(constraint, LabelledConstraint) else WholeStepLabels(constraint)


class DeclaredTypes(NamedTuple):
    """The types of a process's values under any bounds, as annotations. The process must enforce them.

    A class of processes may declare them in its attribute `declared_types`, which its subclasses do not inherit.

    Attributes:
        state: The state of a process.
        input: The input of a step, including deliveries.
        message: A message.
        output: An item of `Step.outputs`.
        pid_fields: The names of the fields that contain pids.
        send: An item of `Step.sends`.
    """

    state: Any
    input: Any
    message: Any
    output: Any
    pid_fields: frozenset[str]
    send: Any = Send


@dataclass(frozen=True)
class System:
    """The model to check: a fixed set of processes, and the network that connects them.

    Raises ModelError if a process, the constraint or the clock is invalid, and UsageError if another field
    has the wrong type.
    """

    processes: Sequence[Process]
    """The processes, indexed by pid. The same object may be used for several pids."""

    network: Network = Network.DUPLICATING

    lossy: bool = True
    """Whether the network can lose messages.

    A lossy UNORDERED or FIFO network may lose all of them. A lossy DUPLICATING network eventually delivers a message
    that is sent again and again, but may lose any other. On that network, only liveness and deadlock depend on this
    field, because an invariant cannot tell a lost message from a slow one.
    """
    # A FIFO network drops only the message at the head of a queue. This restriction hides no behaviour, because the
    # receiver cannot tell at which point in the queue a message was lost.

    constraint: ActionConstraint | None = None

    permute: Callable[[Any, tuple[int, ...]], Any] | None = None
    """A function that renames processes, for symmetry reduction: states that differ only by renaming are explored once.

    `permute(value, permutation)` must return `value` with each process id i replaced by `permutation[i]`. It is called
    on states, inputs, messages and history variables.

    To mark processes as interchangeable, use the same object for all of them, as in `processes=[Server()] * 3`.
    """

    abstraction_key: Callable[[Any, Any], Value] | None = None
    """A function that tells the "abstraction" search mode which states to merge, to save time.

    The function returns a key for a process's state, such as the process's log. States with equal keys are merged. A
    poor choice of key slows the search down, but cannot cause a wrong verdict. Without a key, states are merged only if
    they differ in nothing but the messages in flight.

    The function is called as `abstraction_key(previous_key, state)`. The first argument is the key of the process's
    previous state, or None at the start.

    If you use symmetry reduction, your `permute` function must accept these keys as well as states.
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
    """An optional function that renames the processes in a step's outputs, to speed up symmetry reduction.

    `permute_outputs(outputs, permutation)` must return the outputs with each process ID i replaced by `permutation[i]`.
    The result can omit data that your properties never read.

    With this function, steps that differ only in their process IDs are checked once. This works only in the
    "abstraction" search mode, and only if all properties about steps are declared `symmetric`.
    """

    clock: Clock | None = None
    """A logical clock, which tells the checker which epoch (term, ballot or view) a process is in.

    With a clock, the "abstraction" search mode can explore one epoch at a time. The system must also have:

    - `network=Network.DUPLICATING`, which is the default.
    - An `abstraction_key` function. Make it return the part of a process's state that matters in later epochs, such as
      a server's log.
    """

    @property
    def has_fair_loss(self) -> bool:
        """Whether the network may lose messages, but eventually delivers one that is sent again and again."""
        return self.lossy and self.network is Network.DUPLICATING

    def __post_init__(self) -> None:
        require_type("processes", self.processes, Sequence[Any])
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
                raise ModelError("a constraint's initial ghost cannot be None: use () instead")
        for field in fields(System)[1:]:  # the processes are checked above
            require_type(field.name, getattr(self, field.name), field.type)
        require_usable_clock(self)


def require_usable_clock(system: System) -> None:
    if system.clock and system.network is not Network.DUPLICATING:
        raise ModelError("a system with a clock needs Network.DUPLICATING: remove the clock for other networks")
    if system.clock and system.abstraction_key is None:
        raise ModelError("a system with a clock needs an abstraction_key: return the facts that later epochs rely on")


def require_method(owner: str, value: object, name: str, parameters: Sequence[str]) -> None:
    if not hasattr(value, name):
        raise ModelError(f"{owner} ({type(value).__name__}) has no method {name}")
    try:
        with suppress(ValueError):  # a built-in function has no signature
            signature_of(getattr(value, name)).bind(*parameters)
    except TypeError:
        raise ModelError(f"invalid method of {owner}: expected {name}(self, {', '.join(parameters)})") from None
