"""A base class for variants of Raft that have their own state or their own messages.

A design declares its additions in class attributes, and overrides only the rules in which it differs:

    class Greeted(ServerState, frozen=True):
        greeter: ServerId | None = None

    class Hello(Value, frozen=True):
        term: int

    class Greeting(Design):
        state_class = Greeted
        durable_fields = ("greeter",)
        messages = (Hello,)

        def handle_own_message(self, state, sender, message):
            return Step(replace(state, greeter=sender))

Like the core, this module is pure. A driver executes a design's writes with `disk_after_write`.
"""

from collections.abc import Iterable
from typing import Annotated, Any, ClassVar

from msgspec import Struct
from msgspec.structs import asdict, replace

from raftimpl.core.raft import Raft, applied_outputs, persist_change, persisted
from raftimpl.core.types import (
    EMPTY_DISK,
    DurableState,
    Input,
    Message,
    Persist,
    Receive,
    ServerState,
    Step,
    Value,
)
from raftimpl.features import install_refusals

ServerId = Annotated[int, "server id"]
"""The type of a server's id in an own field, as in `frozenset[ServerId]`.

The checker renames such ids, so that it can still use symmetry, and its reports show them as s0, s1 and so on.
"""

NamedValues = tuple[tuple[str, Any], ...]
"""The names and values of some fields, in the order of their names."""


class DesignPersist(Persist, frozen=True):
    """A write that also stores a design's durable fields, in the same atomic operation."""

    own: NamedValues = ()


class DesignDisk(DurableState, frozen=True):
    """A disk that also holds a design's durable fields. Each of them can be read as an attribute."""

    own: NamedValues = ()

    def __getattr__(self, name: str) -> Any:
        for stored, value in self.own:
            if stored == name:
                return value
        raise AttributeError(f"the disk has no field {name!r}")


class Design(Raft):
    """Raft with further fields in each server's state, and further kinds of message.

    Attributes:
        state_class: A subclass of `ServerState` whose added fields are immutable and have defaults. These own fields
            keep their values when the term or the role changes. Override `follower_in_term` to reset one.
        durable_fields: The names of the own fields that survive a crash. A step that changes one writes it to disk
            before it sends anything. All other own fields have their defaults after a restart.
        messages: The design's kinds of message, as subclasses of `Value`. Any rule may output a `Send` with such a
            message, and the receiver gets it in `handle_own_message`.
        omits: The features that the design lacks, such as "reads". It then refuses them: see `raftimpl.features`.
    """

    state_class: ClassVar[type[ServerState]] = ServerState
    durable_fields: ClassVar[tuple[str, ...]] = ()
    messages: ClassVar[tuple[type[Value], ...]] = ()
    omits: ClassVar[tuple[str, ...]] = ()

    def __init_subclass__(cls) -> None:
        """Raise TypeError if the class attributes are invalid."""
        super().__init_subclass__()
        if not is_subclass(cls.state_class, ServerState):
            raise TypeError(f"`state_class` is {cls.state_class!r}: expected a subclass of ServerState")
        own = own_field_names(cls.state_class, ServerState)
        if not (isinstance(cls.durable_fields, tuple) and all(name in own for name in cls.durable_fields)):
            raise TypeError(
                f"`durable_fields` is {cls.durable_fields!r}: expected a tuple of the names that `state_class` adds to "
                f"ServerState, which are {own!r}"
            )
        if not (isinstance(cls.messages, tuple) and all(is_subclass(kind, Value) for kind in cls.messages)):
            raise TypeError(f"`messages` is {cls.messages!r}: expected a tuple of subclasses of Value")
        install_refusals(cls)

    def handle_own_message(self, state: Any, sender: int, message: Any) -> Step:
        """Handle a message of one of the kinds in `messages`. By default, the message is ignored.

        If the message has a field `term` with a newer term, the server has already become a follower in that term.
        Like any message, it may be a duplicate or come from an earlier term, which this rule must check.
        """
        return Step(state)

    def start(self, server: int, disk: DurableState = EMPTY_DISK) -> ServerState:
        """Start with the durable fields that are on the disk, and the defaults of all other own fields."""
        state = super().start(server, disk)
        if not self.durable_fields:
            return self.state_class(**asdict(state))
        stored = dict(pair for pair in own_on_disk(disk) if pair[0] in self.durable_fields)
        return self.state_class(**asdict(state), **stored)

    def follower_in_term(self, state: ServerState, term: int, voted_for: int | None = None) -> ServerState:
        """Reset the core's fields as usual, and keep all own fields."""
        return replace(state, **asdict(super().follower_in_term(state, term, voted_for)))

    def step(self, state: ServerState, input: Input) -> Step:
        """Process an input. An own input takes the same course as any other, but the core cannot validate it."""
        if not self.is_own_input(input):
            return super().step(state, input)
        handled = self.handle(state, input)
        after, answers = self.release_reads(self.after_sending(handled.state, handled.outputs))
        others = (*handled.outputs, *applied_outputs(state, after), *answers)
        return Step(after, self.order_outputs(self.durable_writes(state, after), others))

    def handle_message(self, state: ServerState, input: Receive) -> Step:
        """Dispatch a message. An own message with a newer term first turns the server into a follower (Figure 2)."""
        if not self.is_own_message(input):
            return super().handle_message(state, input)
        term = term_of(input.message)
        if term > state.current_term:
            state = self.follower_in_term(state, term)
        return self.handle_own_message(state, input.sender, input.message)

    def is_own_input(self, input: Input) -> bool:
        """Return whether an input is unknown to the core."""
        return self.is_own_message(input)

    def is_own_message(self, input: Input) -> bool:
        """Return whether an input is one of `messages`. A subclass of a core message goes to the core's handler."""
        if not (self.messages and isinstance(input, Receive)):
            return False
        return isinstance(input.message, self.messages) and not isinstance(input.message, Message)

    def durable_writes(self, before: ServerState, after: ServerState) -> tuple[Persist, ...]:
        """Add the durable fields to each write, and also write if nothing else has changed."""
        writes = super().durable_writes(before, after)
        if not self.durable_fields:
            return writes
        own = named_values(after, self.durable_fields)
        if not writes and own != named_values(before, self.durable_fields):
            writes = (persist_change(after.log, after),)
        return tuple(DesignPersist(**asdict(write), own=own) for write in writes)


def is_subclass(value: object, base: type) -> bool:
    return isinstance(value, type) and issubclass(value, base)


def term_of(message: object) -> int:
    """Return the term of a message, or 0 if it is an own message that carries no term."""
    term = getattr(message, "term", 0)
    return term if isinstance(term, int) else 0


def own_field_names(cls: type[Struct], base: type[Struct]) -> tuple[str, ...]:
    """Return the names of the fields that a subclass adds to `base`."""
    return tuple(name for name in cls.__struct_fields__ if name not in base.__struct_fields__)


def named_values(value: object, names: Iterable[str]) -> NamedValues:
    return tuple((name, getattr(value, name)) for name in sorted(names))


def own_on_disk(disk: DurableState) -> NamedValues:
    return disk.own if isinstance(disk, DesignDisk) else ()


def own_in_write(write: Persist) -> NamedValues:
    """Return what a write stores beyond Figure 2. Rules may also add fields in a subclass of Persist of their own."""
    if isinstance(write, DesignPersist):
        return write.own + named_values(write, own_field_names(type(write), DesignPersist))
    return named_values(write, own_field_names(type(write), Persist))


def with_own(disk: DurableState, own: Iterable[tuple[str, Any]]) -> DurableState:
    """Return a disk with the term, the vote and the log of `disk`, and exactly these own fields."""
    stored = tuple(sorted(dict(own).items()))
    if not stored:
        return DurableState(disk.current_term, disk.voted_for, disk.log)
    return DesignDisk(disk.current_term, disk.voted_for, disk.log, stored)


def disk_after_write(disk: DurableState, write: Persist) -> DurableState:
    """Return the contents of `disk` after a write. An own field that the write does not mention keeps its value."""
    if type(disk) is DurableState and type(write) is Persist:
        return persisted(disk, write)
    return with_own(persisted(disk, write), own_on_disk(disk) + own_in_write(write))
