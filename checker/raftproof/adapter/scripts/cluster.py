"""Drive a lockstep adapter through a schedule that is written by hand.

Random requests rarely produce a long and exact schedule, such as Figure 8 of the Raft paper. A *script* is a function
that gets a `ScriptedCluster` and says what happens: who times out, and which messages arrive. It selects messages by
their sender, receiver and content, not by their position, so one script can run on libraries that send different ones.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Any, get_args

from raftproof.adapter.cluster import begin_run
from raftproof.adapter.network import SentMessage, with_origins
from raftproof.adapter.process import RESPONSE_TIMEOUT_S, AdapterProcess
from raftproof.adapter.protocol import (
    BEGIN,
    NO_OPTIONS,
    Adapter,
    AdapterError,
    ClusterOptions,
    EventKind,
    LockstepEvent,
    StoppedError,
    ask_adapter,
)
from raftproof.judgement import Violation
from raftproof.oracle.errors import InconclusiveError, MalformedStepError
from raftproof.oracle.steps import Message, TracedEntry, TraceState, TraceStep
from raftproof.oracle.trace.validator import TraceValidator

SEED = 1

ELECTION_ATTEMPTS = 5
"""One timeout may not be enough: the server may first have to step down, or learn the current term."""

REPLICATION_ROUNDS = 6
"""Number of heartbeats in `replicate`. A leader may need several to find where a follower's log differs."""

MAX_DELIVERIES = 10_000
"""Limit for one call that delivers until no message is left: messages could cause new ones forever."""


class ScriptedCluster:
    """The cluster of an adapter. Nothing happens in it unless a method is called.

    A *group* is a collection of servers. With names of one character, "123" is the group of the servers 1, 2 and 3.

    A rejection does not stop the cluster, so that a script can go on to show the harm. Later steps are not judged.

    Methods raise InconclusiveError if the adapter cannot follow the script, StoppedError if the library fails, and
    AdapterError if the adapter breaks the protocol.

    Args:
        adapter: A running adapter. It begins a new run, with empty disks.
        servers: The initial members.
        spares: Servers that can join later.
        judged: Whether the steps are judged. Without the judge, a test confirms a bug independently of it.
        allow: Conditions that may be false; see `judge_trace`.
        strict: Whether to reject the first difference that is not allowed.
        options: The options of the library in "begin".
    """

    def __init__(
        self,
        adapter: Adapter,
        servers: Sequence[str] = "123",
        spares: Sequence[str] = "",
        *,
        judged: bool = True,
        allow: Collection[str] = (),
        strict: bool = False,
        options: ClusterOptions = NO_OPTIONS,
    ) -> None:
        self.adapter = adapter
        self.states: dict[str, TraceState] = {}
        """The last reported state of each server, also of a crashed one."""
        self.logs: dict[str, list[TracedEntry]] = {server: [] for server in (*servers, *spares)}
        self.waiting: list[Message] = []
        """The messages in the network, in the order of sending. To lose a message, remove it."""
        self.steps: list[TraceStep] = []
        self.events: list[LockstepEvent] = []
        """The requests as a schedule of lockstep, which has values and names of reads of its own."""
        self._sent: dict[Message, SentMessage] = {}
        self.rejection: Violation | None = None
        """The first rejection."""
        self.notes: dict[str, tuple[str, ...]] = {}
        """The texts of `note`, each with the state of every server at that moment."""

        response = begin_run(adapter, servers, spares, SEED, options)
        assert response.header is not None
        self.implementation = response.implementation
        self.validator = TraceValidator(response.header, allow=allow, strict=strict)
        self._is_judged = judged
        self._record(response.steps or ())
        if self.states.keys() != self.logs.keys():
            raise AdapterError(f"{adapter.name}: invalid response to begin: expected one start of each server")

    # Single requests

    def ask(self, do: str, server: str, **fields: Any) -> None:
        """Send a request of the protocol, such as `ask("propose", "1", value="a")`."""
        if do in get_args(EventKind):
            kept = {name: fields[name] for name in ("member", "to", "crash_after") if name in fields}
            self.events.append(LockstepEvent(len(self.events) + 1, do, server, **kept))  # type: ignore[arg-type]
        self._request({"do": do, "server": server, **fields})

    def deliver(self, message: Message) -> None:
        """Deliver a message. It need not be waiting: it may have been taken, or delivered before."""
        if message in self.waiting:
            self.waiting.remove(message)
        if message in self._sent:
            self.events.append(self._sent[message].delivery(len(self.events) + 1))
        self._request({"do": "deliver", "message": message.id})

    def reboot(self, server: str) -> None:
        """Crash a server, and restart it from its disk."""
        self.ask("crash", server)
        self.ask("restart", server)

    # Links. All other messages keep waiting.

    def link(self, sender: str, to: str) -> list[Message]:
        """Return the waiting messages from one server to another, the oldest first."""
        return [message for message in self.waiting if message.sender == sender and message.to == to]

    def take(self, sender: str, to: str) -> list[Message]:
        """Remove the messages of a link from the network, and return them: to deliver them later, or never."""
        taken = self.link(sender, to)
        self.waiting = [message for message in self.waiting if message not in taken]
        return taken

    def pass_on(self, sender: str, to: str) -> None:
        """Deliver the messages of a link."""
        for message in self.take(sender, to):
            self.deliver(message)

    def exchange(self, one: str, other: str) -> None:
        """Deliver the messages from one server to another, then those in the other direction."""
        self.pass_on(one, other)
        self.pass_on(other, one)

    # Groups

    def settle(self, group: Collection[str], lose: Callable[[Message], bool] | None = None) -> None:
        """Deliver the messages within a group until there are none, except those to `lose`. All others are lost."""
        for message in self._messages_within(group):
            if lose is None or not lose(message):
                self.deliver(message)
        self.waiting.clear()

    def campaign(self, server: str, group: Collection[str]) -> bool:
        """Let a server start elections within a group; return whether it wins one.

        Deliveries stop at the moment when it wins, so its first entries are still waiting. Messages from and to servers
        outside the group also keep waiting.
        """
        old_term = self.leaders().get(server)

        def has_won() -> bool:
            return self.leaders().get(server) not in (None, old_term)

        for _ in range(ELECTION_ATTEMPTS):
            self.ask("timeout", server)
            for message in self._messages_within(group, until=has_won):
                self.deliver(message)
            if has_won():
                return True
        return False

    def elect(self, server: str, group: Collection[str]) -> None:
        """Like `campaign`, but the script cannot go on unless the server wins."""
        if not self.campaign(server, group):
            raise InconclusiveError(f"server {server} is not elected after {ELECTION_ATTEMPTS} timeouts")

    def take_over(self, server: str, group: Collection[str]) -> None:
        """Like `elect`, but all waiting messages are lost first, and the group may still believe in an old leader."""
        self.waiting.clear()
        if self.campaign(server, group):
            return
        # Followers that have heard a leader may refuse to vote until their own timeout (thesis, 4.2.3).
        for other in group:
            if other != server and other not in self.leaders():
                self.ask("timeout", other)
        self.step_down(server)
        self.waiting.clear()
        self.elect(server, group)

    def step_down(self, server: str) -> None:
        """Let a server stop leading: by its election timeout, or else by a crash."""
        if server in self.leaders():
            self.ask("timeout", server)
        if server in self.leaders():
            self.reboot(server)

    def replicate(self, leader: str, group: Collection[str], *values: str) -> None:
        """Propose values, and let the leader bring a group up to date. All other messages are lost."""
        for value in values:
            self.ask("propose", leader, value=value)
        for _ in range(REPLICATION_ROUNDS):
            self.settle(group)
            self.ask("heartbeat", leader)
        self.settle(group)

    # Observations

    def leaders(self) -> dict[str, int]:
        """Return the servers that report themselves as leaders, with their terms."""
        return {server: state.term for server, state in self.states.items() if state.role == "leader"}

    def values(self, server: str) -> list[str | None]:
        """Return the data of the entries in a log, as the adapter reports it."""
        return [entry.data for entry in self.logs[server]]

    def committed(self, server: str) -> list[str | None]:
        """Return the data of the entries up to a server's commit index."""
        return self.values(server)[: self.states[server].commit]

    def note(self, text: str) -> None:
        """Add a text to the report, with the present state of each server."""
        self.notes[text] = tuple(self._summary(server) for server in self.logs)

    def _summary(self, server: str) -> str:
        state = self.states[server]
        terms = [entry.term for entry in self.logs[server]]
        return f"{server}: {state.role}, term {state.term}, commit {state.commit}, terms of the log {terms}"

    def _messages_within(self, group: Collection[str], until: Callable[[], bool] = lambda: False) -> Iterator[Message]:
        """Remove and yield the waiting messages within a group, also those that are sent in the meantime."""
        members = set(group)
        for _ in range(MAX_DELIVERIES):
            message = next((one for one in self.waiting if {one.sender, one.to} <= members), None)
            if message is None or until():
                return
            self.waiting.remove(message)
            yield message
        raise InconclusiveError(f"the servers still send messages after {MAX_DELIVERIES:,} deliveries")

    def _request(self, request: dict[str, Any]) -> None:
        response = ask_adapter(self.adapter, request)
        if response.error is not None:
            raise StoppedError(response.error)
        if response.steps is None:
            raise InconclusiveError(f"the adapter does not support {request['do']}: {response.unsupported}")
        self._record(response.steps)

    def _record(self, steps: Sequence[TraceStep]) -> None:
        for step in steps:
            try:
                self._check(step)
            except MalformedStepError as error:
                raise AdapterError(f"{self.adapter.name}: invalid step {len(self.steps) + 1}: {error}") from error
            self.steps.append(step)
            self.states[step.server] = step.state
            if step.log is not None:
                self.logs[step.server][step.log.keep :] = step.log.entries
            self.waiting += step.sends
        source = self.events[-1].number if self.events else BEGIN
        for sent in with_origins(source, [message for step in steps for message in step.sends], len(self._sent)):
            self._sent[sent.message] = sent

    def _check(self, step: TraceStep) -> None:
        if step.server not in self.logs:
            raise MalformedStepError(f"unknown server {step.server!r}")
        if any(message.id is None for message in step.sends):
            raise MalformedStepError("a sent message has no id")
        if self._is_judged and self.rejection is None:
            self.rejection = self.validator.step(step)


@contextmanager
def scripted(
    command: str | Sequence[str],
    servers: Sequence[str] = "123",
    spares: Sequence[str] = "",
    *,
    judged: bool = True,
    strict: bool = False,
    timeout: float = RESPONSE_TIMEOUT_S,
) -> Iterator[ScriptedCluster]:
    """Start an adapter, and yield its cluster for a schedule by hand. End the adapter afterwards.

    Args:
        command: The command that starts the adapter.
        servers: The initial members.
        spares: Servers that can join later.
        judged: Whether the steps are judged; the cluster's `rejection` has the result.
        strict: Whether to reject the first difference from the specification.
        timeout: Seconds for one response.

    Yields:
        A `ScriptedCluster` with empty disks.

    Raises:
        UsageError: The command cannot be started.
        AdapterError: The adapter breaks the protocol.

    Examples:
        >>> import sys
        >>> reference = [sys.executable, "-m", "raftproof.adapter.reference"]
        >>> with scripted(reference) as cluster:
        ...     cluster.elect("1", "12")
        ...     cluster.replicate("1", "12", "a")
        >>> [cluster.states[server].commit for server in "123"], cluster.rejection
        ([2, 2, 0], None)
    """
    with closing(AdapterProcess(command, timeout)) as adapter:
        yield ScriptedCluster(adapter, servers, spares, judged=judged, strict=strict)
