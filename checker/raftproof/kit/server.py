"""The two interfaces of an adapter: `Server` for calls into the library, and `Host` for calls from the library."""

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
    """A server's environment: the run's settings, and the methods for sending messages and writing to disk.

    Attributes:
        name: The name of the server: "1", "2" and so on.
        first_members: The names of the initial voters.
        spares: The names of the servers that can join.
        seed: The seed for the library's random number generator.
        pre_vote: Whether the library should use PreVote.
        batch: The maximum number of entries in one AppendEntries, or None.
        options: The value of each option in `Server.declared_options`. If this run does not set an option,
            `Server.__init__` fills in the option's default value.
        lagging_apply: Whether the server must wait for a call to `Server.apply` before it applies a committed entry.
        ticks: Whether this run uses the library's own timers, which the kit drives by calling `Server.advance_clock`.
        hears_leader: Whether the server should handle the current message as if it had recently heard from a leader.
        writes: The asynchronous writes that the library is still waiting for, oldest first.
        stored: How many of those writes have already reached the disk, although the library has not been told yet.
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
        """Reset the host for the next request. The kit calls this method; adapters do not."""
        self.hears_leader: bool = request.get("hears_leader", False)
        self.sent: list[Sent] = []
        self.answers: list[Json] = []
        self.has_lost_write = False
        self._effects_left: float = request.get("crash_after", math.inf)

    def may_write(self) -> bool:
        """Return False if a simulated crash prevents the next disk write. Call this once before every write."""
        self._effects_left -= 1
        self.has_lost_write |= self._effects_left < 0
        return self._effects_left >= 0

    def write(self, write: Any) -> None:
        """Begin an asynchronous disk write.

        The kit later calls `Server.store(write)` to put the data on disk, and then `Server.written(write)` to notify
        the library.
        """
        self.writes.append(write)

    def send(self, to: str, message: Any) -> None:
        """Send a message. Do not modify the message afterwards, because it may be delivered several times."""
        self._effects_left -= 1
        if self._effects_left >= 0:
            self.sent.append(Sent(self.name, to, message))

    def answer(self, read: str, applied: int) -> None:
        """Report that a linearizable read has completed.

        `read` is the read's name, and `applied` is the number of entries that the state machine had applied.
        """
        if self._effects_left >= 0:
            self.answers.append({"read": read, "applied": applied})


class Server(ABC):
    """One server of the library under test, with its disk and state machine.

    The kit keeps using the same `Server` object after a simulated crash. After each input, such as a message or a
    timeout, the kit calls `tick` repeatedly. `tick` must return False only when the library has no work left. If any
    method of this class raises an exception, raftproof reports a failure of the library.
    States, entries and messages use the formats in docs/reference/traces.md.

    The following methods are optional. If you define one, the kit tells raftproof that your library has that feature.

    - `applied()`: return all entries that the state machine has applied. If you define `read`, define this method too.
    - `change(member, to)`: change the membership of one server. `to` is "voter", "learner" or "removed".
    - `change_voters(add, remove)`: change several voters by joint consensus.
    - `compact()`: replace the applied entries by a snapshot.
    - `read(name)`: begin a linearizable read, and call `host.answer` when it completes.
    - `transfer(member)`: transfer the leadership.
    - `check_quorum()`: act as if no quorum had responded within an election timeout.

    Two other optional methods are used only if you enable them in the class attribute `can`:

    - `apply()`: apply the next committed entry. Add "apply" to `can`. The kit calls this method only in runs where
      `host.lagging_apply` is true.
    - `advance_clock()`: advance the library's clock by one tick. Add "tick" to `can`, and set `declared_clock`. The kit
      calls this method only in runs where `host.ticks` is true. (Despite its name, the `tick` method above does not
      advance the clock.)

    If the library writes to disk asynchronously, pass each write to `host.write`, and define the following methods. The
    kit then declares the "pending_writes" capability.

    - `store(write)`: put a write on disk without notifying the library.
    - `written(write)`: notify the library that the write is on disk.
    - `disk_state()`: return what is on disk, as a dict with the keys "term", "vote" and "log" (the whole log).
    - `failed(writes)`: notify the library that these writes have failed. If you omit this method, a failed write stops
      the server.
    """

    header: ClassVar[Mapping[str, str]] = {}
    """Extra fields for the header of the recorded trace: "network" or "configuration_from". See
    docs/reference/traces.md for their values."""

    can: ClassVar[Sequence[str]] = ("run",)
    """The capabilities that you must declare yourself, because the kit cannot infer them from your methods.

    - "run": the kit may answer the adapter protocol's "run" request, which replays inputs on one server and hashes its
      state. Exhaustive explorations need this request.
    - "learners": the library supports learners.
    - "pre_vote", "batch", "hears_leader": your server obeys the `Host` attribute of the same name.
    - "crash_after": your server calls `Host.may_write` before every disk write.
    """

    declared_options: ClassVar[Mapping[str, Sequence[int]]] = {}
    """Maps each of the library's options to the values to test, with the default first. For an option that is a size
    limit, include very small values."""

    declared_clock: ClassVar[Mapping[str, float]] = {}
    """The settings of the library's timers, under the keys "heartbeat_ticks", "min_election_ticks",
    "max_election_ticks" and "max_drift". See docs/reference/adapter-protocol.md for their meaning."""

    unsupported: ClassVar[Mapping[str, str]] = {}
    """The requests of the adapter protocol that the library cannot support, such as "crash". Each key is the name of a
    request, and each value explains why that request is unsupported."""

    left_out: ClassVar[Sequence[str]] = ()
    """The fields to ignore when raftproof decides whether it has already explored a server's state.

    Write each field as "Class.field". Typical examples are statistics, loggers and random timeouts.
    """

    def __init__(self, host: Host) -> None:
        self.host = host
        for name, values in self.declared_options.items():
            if not (isinstance(values, Sequence) and values):
                raise ValueError(f"invalid declared_options[{name!r}]: expected a list of values, the default first")
        host.options = {name: values[0] for name, values in self.declared_options.items()} | host.options

    @abstractmethod
    def start(self) -> None:
        """Start the library's server with an empty state machine, using only what is stored on disk."""

    @abstractmethod
    def crash(self) -> None:
        """Discard all volatile state, keeping only the disk."""

    @abstractmethod
    def timeout(self) -> None:
        """Let the election timer expire."""

    @abstractmethod
    def heartbeat(self) -> None:
        """Let the heartbeat timer expire."""

    @abstractmethod
    def propose(self, value: str) -> None:
        """Propose a client's write to the library, which may refuse it."""

    @abstractmethod
    def receive(self, sender: str, message: Any) -> None:
        """Deliver a message."""

    def tick(self) -> bool:
        """Run one iteration of the library's event loop, and return whether the library did any work.

        Do not advance the library's clock here. After each input, such as a message, the kit calls this method until
        the result is False. Each iteration that did work is recorded as a separate step in the trace.
        """
        return False

    @abstractmethod
    def state(self) -> Json:
        """Return the server's state as a dict with the keys "term", "vote", "role", "commit" and "last"."""

    @abstractmethod
    def log(self) -> Sequence[Json]:
        """Return all log entries, starting at index 1.

        The result must also include the entries that were compacted into a snapshot. To be able to return those
        entries, store them in the snapshot itself.
        """

    @abstractmethod
    def describe(self, message: Any) -> Json:
        """Describe a message for the trace: return its type, term and other fields, but not its sender or receiver."""
