"""The two interfaces of an adapter: `Server` for calls into the library, and `Host` for calls from the library."""

import math
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from typing import Any, ClassVar, NamedTuple

from raftproof.common.errors import UsageError
from raftproof.kit.python.failures import misuse
from raftproof.kit.python.figure_2 import LibraryServer, Message
from raftproof.kit.python.working_directory import WorkingDirectory

Json = dict[str, Any]


class Sent(NamedTuple):
    """A message that the library has sent, with its sender and its receiver."""

    sender: str
    to: str
    message: Any


class Host:
    """The simulated environment of one server under test, available in your `Server` subclass as `self.host`.

    Use the host to send messages, to write to disk, and to read the settings of the current test run.

    Attributes:
        name: The name of the server: "1", "2" and so on.
        first_members: The names of the initial voters.
        spares: The names of the servers that start outside the cluster and can be added later.
        seed: The seed for the library's random number generator.
        pre_vote: Whether the library should use PreVote.
        batch: The maximum number of entries in one AppendEntries, or None.
        options: The library's own settings for this run. raftproof chooses them from `Server.declared_options`.
        lagging_apply: Whether the server must wait for a call to `Server.apply` before it applies a committed entry.
        ticks: Whether this run uses the library's own timers, which raftproof drives by calling `Server.advance_clock`.
        hears_leader: Whether the server should handle the current message as if it had recently heard from a leader.
        writes: The asynchronous disk writes not yet reported to your library as complete, oldest first.
        stored: The number of items in `writes` that are already on disk.
        request: While `Server.describe` runs, the description of the request that the message may answer: one that its
            receiver has sent, and that this server has received in the same step. Otherwise None.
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
        self.request: Json | None = None
        self.directory = WorkingDirectory()
        self._removal: Callable[[], object] | None = None
        self.prepare({})

    def prepare(self, request: Mapping[str, Any]) -> None:
        """Reset the host for the next request. The kit calls this method; adapters do not."""
        self.hears_leader: bool = request.get("hears_leader", False)
        self.has_lost_write = False
        is_crash = request.get("do") == "crash"  # a library that flushes as it closes must not save anything
        self._effects_left: float = 0 if is_crash else request.get("crash_after", math.inf)
        self.begin_step()

    def begin_step(self) -> None:
        """Forget the outputs that have been reported. The kit calls this method; adapters do not."""
        self.sent: list[Sent] = []
        self.answers: list[Json] = []
        self.refused: list[str] = []
        self.acknowledged: list[str] = []

    @cached_property
    def folder(self) -> Path:
        """A directory for this server's files. It is empty in each new run, and survives the server's crashes."""
        folder = Path(mkdtemp(prefix=f"raftproof-server-{self.name}-"))
        self._removal = weakref.finalize(self, rmtree, folder, ignore_errors=True)
        return folder

    def remove_folder(self) -> None:
        """Delete `folder` at the end of a run. The kit calls this method; adapters do not."""
        if self._removal:
            self._removal()

    @property
    def has_crashed(self) -> bool:
        """Whether a simulated crash has cut the present step short."""
        return self._effects_left < 0

    def may_write(self) -> bool:
        """Return whether the next disk write should happen. Call this method once before every write.

        If the result is False, skip the write: raftproof is simulating a crash before the data reaches the disk.
        """
        self._effects_left -= 1
        self.has_lost_write |= self._effects_left < 0
        return self._effects_left >= 0

    def write(self, write: Any) -> None:
        """Begin an asynchronous disk write.

        `write` is any object that describes the data. raftproof later passes it back to your server twice: first to
        `Server.store`, which puts the data on disk, and then to `Server.written`, which notifies the library.
        """
        self.writes.append(write)

    def send(self, to: str, message: Any) -> None:
        """Send a message. Do not modify the message afterwards, because it may be delivered several times."""
        if to not in self.first_members and to not in self.spares:
            raise misuse(f"cannot send to {to!r}: expected one of {[*self.first_members, *self.spares]}")
        self._effects_left -= 1
        if self._effects_left >= 0:
            self.sent.append(Sent(self.name, to, message))

    def answer(self, read: str, applied: int) -> None:
        """Report that a linearizable read has completed.

        Args:
            read: The read's name, which raftproof passed to your `Server.read` method to start the read.
            applied: The number of entries that the state machine had applied when it served the read. If this server
                relays the result of another server, such as the leader, count the entries of that server.
        """
        if self._effects_left >= 0:
            self.answers.append({"read": read, "applied": applied})

    def acknowledge(self, value: str) -> None:
        """Report that the library has promised a client that its write is committed, and not merely accepted.

        Args:
            value: The value that raftproof passed to `Server.propose`. The "data" of the write's entry must contain it.
        """
        if self._effects_left >= 0:
            self.acknowledged.append(value)

    def refuse(self, request: str) -> None:
        """Report that the library has refused a client's request, now or after it had accepted the request at first.

        Args:
            request: The name of a read, the value of a write, "change" for a membership change, or "transfer".
        """
        if self._effects_left >= 0:
            self.refused.append(request)


@dataclass
class ObservedVote:
    """Tracks a server's vote, for a library whose own record of the vote is inaccessible or unreliable.

    Call `record` for each such vote, and report `in_term` as the vote in `Server.state`. Keep the object across
    crashes.
    """

    term: int = 0
    candidate: str | None = None

    def record(self, term: int, candidate: str) -> None:
        """Remember that the server has voted for `candidate` in `term`."""
        self.term = term
        self.candidate = candidate

    def in_term(self, term: int) -> str | None:
        """Return the server's vote in its current `term`, or None if it has not voted in that term."""
        return self.candidate if term == self.term else None


class Server(ABC):
    """One server of a Raft library, with its disk and state machine. Subclass this class to test your library.

    If the library sets its own timers with asyncio, subclass `EventLoopServer`. For threads, use `ThreadedServer`.

    raftproof calls your methods to deliver messages, fire timeouts and simulate crashes. It reuses your object
    after a crash, and treats any exception as a failure of the library. Your methods send messages through `self.host`.

    Let `start` store the library's server in `self.raft`. The methods `state`, `log` and `describe` then read its
    fields and its messages by the names in Figure 2 of the Raft paper, whatever their case and underscores. Declare
    other names in `field_names`. For a design that differs from Figure 2, override these methods, and return the
    formats of docs/reference/traces.md.

    Time passes in one of two ways. If the application fires the library's timers, define `timeout` and `heartbeat`. If
    the library owns its timers, define only `advance_clock()`, which lets one tick pass, and set `declared_clock`.

    To test more of the library's features, define any of these optional methods:

    - `applied()`: return all entries that the state machine has applied.
    - `change(member, to)`: change the membership of one server. `to` is "voter", "learner" or "removed".
    - `change_voters(add, remove)`: change several voters by joint consensus.
    - `compact()`: replace the applied entries by a snapshot.
    - `read(name)`: begin a linearizable read, and call `self.host.answer` when it completes. Requires `applied`.
    - `transfer(member)`: transfer the leadership.
    - `check_quorum()`: act as if no quorum had responded within an election timeout.
    - `unreachable(peer)`: tell the library that its connection to a peer has failed. An event loop does this itself.

    To use either of the next two methods, define it and add its keyword to the class attribute `can`:

    - `apply()` (keyword "apply"): apply the next committed entry. raftproof uses this method to simulate a slow state
      machine. In such runs, `self.host.lagging_apply` is true.
    - `advance_clock()` (keyword "tick"): advance the library's clock by one tick. raftproof uses this method to test
      the library's own timers, which you describe in `declared_clock`. In such runs, `self.host.ticks` is true.

    If the library writes to disk asynchronously, pass each write to `self.host.write`, and define these methods:

    - `store(write)`: put a write on disk without notifying the library.
    - `written(write)`: notify the library that the write is on disk.
    - `disk_state()`: return what is on disk, as a dict with the keys "term", "vote" and "log" (the whole log).
    - `failed(writes)`: notify the library that these writes have failed. If you omit this method, a failed write stops
      the server.

    Attributes:
        field_names: The library's names, where they differ from the paper's, as in `{"commitIndex": "log.committed"}`.
            The module `raftproof.kit.python.figure_2` lists the keys.
        first_index: The index of the library's first real entry.
        has_dummy_entry: Whether the library's log begins with a placeholder that is no real entry.
        forgets_vote: Whether the library clears its vote within a term, or stores no vote for itself. The kit then
            reports the last vote that it has seen in the term, so that only a second vote is a violation.
        header: How the library works. These settings are copied into the header of each recorded trace.

            - "network": the network that the library is designed for. A "fifo" network can lose messages, an
              "unordered" network can also reorder them, and a "duplicating" network (the default) can duplicate them.
            - "configuration_from": whether a membership change takes effect when its log entry is "applied" (the
              default) or "appended".
        can: The optional features that your server supports. Each feature that you list enables more tests.

            - "learners": the library supports non-voting members.
            - "pre_vote": your server uses PreVote when `self.host.pre_vote` is true.
            - "batch": your server sends at most `self.host.batch` entries in one AppendEntries.
            - "hears_leader": your server acts as if it had recently heard from a leader when `self.host.hears_leader`
              is true.
            - "crash_after": your server calls `self.host.may_write()` before every disk write, and skips the write if
              the result is False. raftproof can then simulate a crash between two writes.
            - "apply": your server has an `apply` method, which applies the next committed entry.
            - "tick": your server has an `advance_clock` method, and describes its timers in `declared_clock`.
        unsupported: The requests that raftproof must not send, each with the reason. For a library without a disk, set
            `unsupported = {"crash": "the library has no persistent storage"}`. docs/reference/adapter-protocol.md
            lists the requests.
        declared_options: The values to test for each of the library's configuration options, with the default first,
            such as `{"max_entries": (64, 1, 2)}`. For a size limit, include very small values.
        declared_clock: The library's timer settings, in calls of `advance_clock`.

            - "heartbeat_ticks": the longest interval between a leader's heartbeats.
            - "min_election_ticks" and "max_election_ticks": the range of the election timeout.
            - "max_drift": how much faster one server's clock may run than another's, such as 0.25 for 25%. The
              default is 0.
    """

    field_names: ClassVar[Mapping[str, Any]] = {}
    first_index: ClassVar[int] = 1
    has_dummy_entry: ClassVar[bool] = False
    forgets_vote: ClassVar[bool] = False
    header: ClassVar[Mapping[str, str]] = {}
    can: ClassVar[Sequence[str]] = ()
    unsupported: ClassVar[Mapping[str, str]] = {}
    declared_options: ClassVar[Mapping[str, Sequence[int]]] = {}
    declared_clock: ClassVar[Mapping[str, float]] = {}

    def __init__(self, host: Host) -> None:
        self.host = host
        for name, values in self.declared_options.items():
            if not (isinstance(values, Sequence) and values):
                raise ValueError(f"invalid declared_options[{name!r}]: expected a list of values, the default first")
        host.options = {name: values[0] for name, values in self.declared_options.items()} | host.options

    @abstractmethod
    def start(self) -> None:
        """Start the library's server with an empty state machine, using only what is stored on disk."""

    def crash(self) -> None:
        """Discard all volatile state, keeping only the disk."""
        raise self._lacks("crash", "the library has no disk")

    def timeout(self) -> None:
        """Let the election timer expire. If the library owns its timers, define `advance_clock` instead."""
        raise NotImplementedError

    def heartbeat(self) -> None:
        """Let one heartbeat interval pass. If the library owns its timers, define `advance_clock` instead."""
        raise NotImplementedError

    def propose(self, value: str) -> Any:
        """Propose a client's write. Report the library's answer with `self.host.acknowledge` or `self.host.refuse`."""
        raise self._lacks("propose", "the library has only elections")

    def _lacks(self, method: str, reason: str) -> UsageError:
        setting = f'unsupported = {{"{method}": "{reason}"}}'
        return UsageError(f"{type(self).__name__} has no method {method}: expected that method, or {setting}")

    @abstractmethod
    def receive(self, sender: str, message: Any) -> None:
        """Deliver a message."""

    def promises(self) -> Sequence[str]:
        """Return the names of the duties that the library must not neglect, such as "campaign-at-timeout".

        The answer may depend on the settings of the run in `self.host`. docs/reference/guards.md lists the names.
        """
        return ()

    def run_once(self) -> bool:
        """Run one iteration of the library's event loop, and return whether the library did any work.

        This method must not advance the library's clock. After each input, such as a message,
        raftproof calls this method until it returns False, so do not return False while work remains. Each iteration
        that did work is recorded as a separate step in the trace.
        """
        return False

    def state(self) -> Json:
        """Return the server's state as a dict with the keys "term", "vote", "role" and "commit".

        The optional keys are "match", "votes", "configuration" and "last", which defaults to the length of the log.
        By default, this reads currentTerm, votedFor, role (or state) and commitIndex from `self.raft`.
        """
        return LibraryServer(self).state()

    def name_of(self, server_id: Any) -> str | None:
        """Convert the library's votedFor to a server's name, such as "2", or to None if it means nobody."""
        return str(server_id)

    def log(self) -> Sequence[Json]:
        """Return all log entries, starting at index 1.

        The result must also include the entries that were compacted into a snapshot. To be able to return those
        entries, store them in the snapshot itself. By default, this reads the term and the command of each entry in
        `self.raft.log`. A library that does not support "propose" needs no log.
        """
        return [] if "propose" in self.unsupported else LibraryServer(self).log()

    def describe(self, message: Any) -> Json:
        """Describe a message for the trace: return its type, term and other fields, but not its sender or receiver.

        raftproof calls this method on the sender, at the end of the step that sends the message. By default, this
        recognizes the four messages of Figure 2 by their fields.
        """
        fields = Message(self, message, self.host.request)
        return fields.describe(fields.kind())


def create_server(new_server: Callable[[Host], Server], host: Host) -> Server:
    """Call a server factory. If the factory changes the working directory, that applies only to its server."""
    with host.directory:
        server = new_server(host)
    host.directory.keep_as_start()
    return server
