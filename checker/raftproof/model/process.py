"""A process: a deterministic state machine that takes inputs and sends messages."""

import enum
from collections.abc import Hashable, Iterable
from typing import Any, Final, Literal, NamedTuple, Protocol

from msgspec import Struct

Value = Hashable
"""A state, input, message or history variable. It must be immutable, and compare and hash by all of its content."""


class Send(NamedTuple):
    """A message to the process with pid `to` (which may be the sender itself)."""

    to: int
    message: Value


class Deliver(Struct, frozen=True, cache_hash=True):
    """The input that a process receives when a message arrives. `sender` is the pid of the sending process."""

    sender: int
    message: Value


class ActionChoice(Struct, frozen=True, cache_hash=True):
    """The input that picks one successor `state` of a nondeterministic action. Properties see only the action name."""

    action: str
    state: Value


def as_named(input: Any) -> Any:
    """Return an input as properties and reports see it: an `ActionChoice` becomes the name of its action."""
    return input.action if type(input) is ActionChoice else input


class Step(NamedTuple):
    """What a process does in response to an input: its next state, and the messages that it sends, in order.

    `outputs` holds any other results, such as an answer to a client. Outputs are not stored in the system's state.
    To check them, use `always_step` or an `ActionConstraint`, which both see each step as it happens.
    """

    state: Value
    sends: tuple[Send, ...] = ()
    outputs: tuple[Value, ...] = ()


class Deferral(enum.Enum):
    """The type of DEFER."""

    DEFER = "DEFER"

    def __bool__(self) -> Literal[False]:
        return False

    def __repr__(self) -> str:
        return self.value


DEFER: Final = Deferral.DEFER
"""The value that `Process.step` returns to leave a message in the network for later.

On a FIFO network, all messages behind it wait too.
"""


class Start(enum.Enum):
    """The type of START."""

    START = "START"


START: Final = Start.START
"""The input that constraints and step properties see when a process sends messages or produces outputs at startup."""


class Process(Protocol):
    """The behaviour of a process, which must be deterministic. Several processes may share one `Process` object.

    The result of each method must depend only on its arguments, because the checker may cache the result instead of
    calling the method again.
    """

    def initial(self, pid: int) -> Value:
        """Return the initial state of process `pid`, or a Step if the process sends messages at startup."""

    def inputs(self, state: Any) -> Iterable[Value]:
        """Return the inputs that can occur in this state, such as timeouts. Do not include message deliveries."""

    def step(self, state: Any, input: Any) -> Step | Deferral | None:
        """Return the process's next state and the messages that it sends.

        Normally, you return both in a `Step`. There are three special cases:

        - To ignore a message, return None. The message counts as delivered, and the state stays the same.
        - To postpone a message, return DEFER. The message stays in the network and can be delivered later.
        - For other inputs, such as a timeout, return None if the input cannot happen in this state.

        If this method raises an exception, the checker reports a violation and shows the steps that led to it.
        """
