"""The two sides of a server in an adapter: the calls into the library, and the calls out of it."""

import math
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, NamedTuple

Json = dict[str, Any]


class Sent(NamedTuple):
    """A message of the library."""

    sender: str
    to: str
    message: Any


class Host:
    """The surroundings of a server.

    Attributes:
        name: The name of the server: "1", "2" and so on.
        first_members: The names of the first voters.
        spares: The names of the servers that can join.
        seed: For the random numbers of the library.
        pre_vote: Whether the library should use PreVote.
        batch: The maximum number of entries in one AppendEntries, or None.
        options: This run's value for each of the server's `declared_options`. `Server.__init__` adds the defaults.
        lagging_apply: Whether committed entries must wait for `apply`.
        ticks: Whether the library's own timers run, driven by `advance_clock`.
        hears_leader: Whether the server has heard from a leader recently, for the present message.
        writes: The pending writes, the oldest first.
        stored: How many of them are on the disk.
    """

    def __init__(self, name: str, begin: Mapping[str, Any]) -> None:
        self.name = name
        self.first_members: Sequence[str] = begin["servers"]
        self.spares: Sequence[str] = begin.get("spares", ())
        self.seed: int = begin.get("seed", 0)
        self.pre_vote: bool = begin.get("pre_vote", False)
        self.batch: int | None = begin.get("batch")
        self.options: dict[str, int] = begin.get("options", {})
        self.lagging_apply: bool = begin.get("lagging_apply", False)
        self.ticks: bool = begin.get("ticks", False)
        self.writes: list[Any] = []
        self.stored = 0
        self.prepare({})

    def prepare(self, request: Mapping[str, Any]) -> None:
        """Forget the effects of the last request. Only the kit calls this."""
        self.hears_leader: bool = request.get("hears_leader", False)
        self.sent: list[Sent] = []
        self.answers: list[Json] = []
        self.has_lost_write = False
        self._effects_left: float = request.get("crash_after", math.inf)

    def may_write(self) -> bool:
        """Call this before each write to the disk, and write only if it is true: the server may have crashed."""
        self._effects_left -= 1
        self.has_lost_write |= self._effects_left < 0
        return self._effects_left >= 0

    def write(self, write: Any) -> None:
        """Begin a write that completes later: the kit passes it to `store`, and then to `written`."""
        self.writes.append(write)

    def send(self, to: str, message: Any) -> None:
        """Send a message. Nothing may change it later: it can be delivered many times."""
        self._effects_left -= 1
        if self._effects_left >= 0:
            self.sent.append(Sent(self.name, to, message))

    def answer(self, read: str, applied: int) -> None:
        """Answer a read from a state machine that has this number of entries."""
        if self._effects_left >= 0:
            self.answers.append({"read": read, "applied": applied})


class Server(ABC):
    """A server of a library, with its disk and its state machine. The object outlives crashes.

    Each input, together with `tick`, must let the library finish all its work. An exception means that the library has
    failed. The formats of states, entries and messages are those of docs/reference/traces.md.

    For each of these methods that a subclass has, the adapter declares the capability of the same name:

    - `applied()`: return all entries that the state machine has got. Reads need this.
    - `change(member, to)`: make a server a "voter" or a "learner", or "removed".
    - `change_voters(add, remove)`: change several voters by joint consensus.
    - `compact()`: replace the applied entries by a snapshot.
    - `read(name)`: begin a linearizable read, to be ended by `host.answer`.
    - `transfer(member)`: transfer the leadership.
    - `check_quorum()`: no quorum has answered for an election timeout.

    Two more methods are used only if `can` lists their capability:

    - `apply()`, for "apply": with `host.lagging_apply`, apply the oldest committed entry that is waiting.
    - `advance_clock()`, for "tick": with `host.ticks`, let one tick pass. This requires `declared_clock`.

    A library whose writes complete later passes each to `host.write`. The capability "pending_writes" needs:

    - `store(write)`: put a write on the disk, and do not tell the library.
    - `written(write)`: tell the library that it is on the disk.
    - `disk_state()`: return the term, the vote and the whole log on the disk, as "term", "vote" and "log".
    - `failed(writes)`: tell it that these writes have failed. Without this method, the server stops.
    """

    header: ClassVar[Mapping[str, str]] = {}
    """Further fields of the trace's header: "network" and "configuration_from"."""

    can: ClassVar[Sequence[str]] = ("run",)
    """Its other capabilities: "run", "learners", and "crash_after", "pre_vote", "batch", "hears_leader" of `Host`."""

    declared_options: ClassVar[Mapping[str, Sequence[int]]] = {}
    """For each option of the library, the values that a run may draw, the default first. Include tiny limits."""

    declared_clock: ClassVar[Mapping[str, float]] = {}
    """The library's timers: "heartbeat_ticks", "min_election_ticks", "max_election_ticks" and "max_drift"."""

    unsupported: ClassVar[Mapping[str, str]] = {}
    """Requests for which the library has no feature, such as "crash", each with the reason."""

    left_out: ClassVar[Sequence[str]] = ()
    """The fields that the hash leaves out, each as "Class.field": statistics, loggers, random timeouts."""

    def __init__(self, host: Host) -> None:
        self.host = host
        for name, values in self.declared_options.items():
            if not (isinstance(values, Sequence) and values):
                raise ValueError(f"invalid declared_options[{name!r}]: expected a list of values, the default first")
        host.options = {name: values[0] for name, values in self.declared_options.items()} | host.options

    @abstractmethod
    def start(self) -> None:
        """Create the library's server, and an empty state machine, from the disk alone."""

    @abstractmethod
    def crash(self) -> None:
        """Drop all but the disk."""

    @abstractmethod
    def timeout(self) -> None:
        """Let the election timer expire."""

    @abstractmethod
    def heartbeat(self) -> None:
        """Let the heartbeat timer expire."""

    @abstractmethod
    def propose(self, value: str) -> None:
        """Request a write. The library may refuse it."""

    @abstractmethod
    def receive(self, sender: str, message: Any) -> None:
        """Deliver a message."""

    def tick(self) -> bool:
        """Run one more iteration of the library's loop, without advancing its clock; return whether it did any work.

        After each input, the kit calls this until it is false. Each iteration is a step of its own.
        """
        return False

    @abstractmethod
    def state(self) -> Json:
        """Return term, vote, role, commit and last."""

    @abstractmethod
    def log(self) -> Sequence[Json]:
        """Return all entries from index 1 on. Let a snapshot have the list of its entries, so that they are known."""

    @abstractmethod
    def describe(self, message: Any) -> Json:
        """Return the type, the term and the other fields of a message, without its sender and receiver."""
