"""A cluster of the real core and the real timers, under a lasting fault.

Time passes in ticks of one heartbeat interval. Messages arrive in order and within the tick in which they were sent,
unless their receiver is slow or paused. Disks take no time. A client gives each new leader a few writes.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from enum import Enum
from functools import lru_cache
from typing import NamedTuple

from raftimpl.additions import is_own_message
from raftimpl.core import types as core
from raftimpl.core.checks import MAX_SERVER_ID, leads
from raftimpl.core.raft import Raft
from raftimpl.design import term_of
from raftimpl.timed_design import TimedDesign, TimePassed, timers_in
from raftimpl.timers import Timers, TimerState, timers_of
from raftproof.checking.raft.liveness.lasting_faults import LastingFault
from raftproof.checking.raft.process import core_step
from raftproof.common.errors import ModelError

TICKS_PER_TIMEOUT = 10
"""Heartbeat intervals in an election timeout, as in the default `Timing` of a real server."""

TICK_S = 1 / 8
"""The length of a tick in seconds. It is close to the default heartbeat interval but, unlike 0.1, exact in binary."""

WRITE = b"new"
TEST_WRITE = b"probe"

MAX_EVENTS_PER_TICK = 5_000
"""The maximum number of events in one tick. Any more count as an endless exchange of messages."""

TEST_WRITE_HEARTBEATS = 3
"""The number of heartbeat rounds that a test write may take, since changed rules may send entries only then."""

CACHED_STEPS = 100_000

Servers = tuple[core.ServerState, ...]


class EndlessExchangeError(Exception):
    """The servers answer each other without end, so that no time passes."""


class Ticked(Enum):
    """A tick has passed at a server."""

    RUNNING = "running"
    PAUSED = "paused"


class ChunkAcknowledged(core.Value, frozen=True):
    """A new server has acknowledged a chunk of this server's snapshot."""


class ConnectionEnded(core.Value, frozen=True):
    """The connection from a server has ended."""

    sender: int


TimedEvent = Ticked | TimePassed | core.Receive | ChunkAcknowledged | ConnectionEnded

Addressed = tuple[int, TimedEvent]


class Reaction(NamedTuple):
    """The effect of an event on the core of a server."""

    state: core.ServerState
    inputs: tuple[core.Input, ...] = ()
    messages: tuple[tuple[int, core.Receive], ...] = ()
    resets_election: bool = False


class TimedState[Known](NamedTuple):
    """A cluster between two ticks.

    What is `Known` about a server's timers is one state in a random run, or a distribution in a Markov chain.
    """

    servers: Servers
    timers: tuple[Known, ...]
    waiting: tuple[Addressed, ...] = ()
    """The events that slow or paused servers have not handled yet."""
    phase: int = 0
    """The number of ticks since the latest periodic pause began."""


type React[Known] = Callable[[core.ServerState, Known, TimedEvent], Sequence[tuple[float, Reaction, Known]]]
"""A function that returns a server's possible reactions to an event, each with its probability and next timers."""


class ModelDriver:
    """Connects the timers to the core, as `raftserver.node.driver` does. All servers share one object."""

    def __init__(self, raft: Raft, ticks_per_timeout: int = TICKS_PER_TIMEOUT, timers: Timers | None = None) -> None:
        self.raft = raft
        self.ticks_per_timeout = ticks_per_timeout
        self.rules = timers or timers_of(type(raft))(raft, TICK_S, ticks_per_timeout * TICK_S)
        self.step = lru_cache(CACHED_STEPS)(self._step)
        self._attributes = {name: repr(value) for name, value in vars(self.rules).items() if name != "raft"}

    def require_pure_timers(self) -> None:
        """Raise ModelError if the timers keep state in their own attributes, which all servers would share here."""
        for name, value in self._attributes.items():
            if repr(getattr(self.rules, name)) != value:
                raise ModelError(f"the timers changed self.{name}: keep such state in a subclass of TimerState")

    def observe(self, before: Servers, after: Servers) -> None:
        """Called with the cluster before and after each tick, and each trial write. A subclass may check safety."""

    def _step(self, state: core.ServerState, input: core.Input) -> Reaction:
        after, outputs = core_step(self.raft, state, input)
        sends = (output for output in outputs if isinstance(output, core.Send))
        messages = tuple((send.to, core.Receive(state.id, send.message)) for send in sends)
        return Reaction(after, (input,), messages, core.ResetElectionTimer() in outputs)

    def start(self, state: core.ServerState, draw: float) -> TimerState:
        """Return new timers. A server that knows a leader has just heard it."""
        timers = self.rules.start(draw)
        if state.leader_id is None or leads(state):
            return timers
        return self.rules.on_message(timers, state, state.leader_id, core.AppendEntries(state.current_term, 0, 0))

    def run_timers(
        self, state: core.ServerState, timers: TimerState, event: TimedEvent, draw: float, writes: int = 1
    ) -> tuple[TimerState, tuple[core.Input, ...]]:
        """Turn an event into inputs. A leader gets a write in each tick, until it has appended `writes` in its term."""
        rules = self.rules
        inputs: tuple[core.Input, ...] = ()
        if isinstance(event, core.Receive):
            timers = self._note_message(state, timers, event, draw)
            arrived = core.Receive(event.sender, event.message, rules.hears_leader(timers, state))
            inputs = (rules.after_queue(timers, state, arrived),)
        elif isinstance(event, Ticked):
            timers = rules.elapse(timers, TICK_S)
            if event is Ticked.RUNNING and timers.check_in <= 0:
                timers, inputs = rules.check(timers, state, draw)
            if event is Ticked.RUNNING and leads(state) and count_writes(state, state.log.last_index) < writes:
                inputs = (*inputs, core.ClientRequest(WRITE))
        elif isinstance(event, TimePassed):
            inputs = (event,) if timers_in(state) else ()  # type: ignore[assignment]
        elif isinstance(event, ConnectionEnded):
            timers = rules.on_disconnect(timers, state, event.sender, draw)
        else:
            timers = rules.on_activity(timers, state, MAX_SERVER_ID, draw)
        return timers, inputs

    def _note_message(
        self, state: core.ServerState, timers: TimerState, event: core.Receive, draw: float
    ) -> TimerState:
        """Report a message to the timers, which know only Raft's. An own message of this term stands for one."""
        if not (is_own_message(event.message) and term_of(event.message) == state.current_term):
            return self.rules.on_message(timers, state, event.sender, event.message)
        if leads(state):
            return self.rules.on_activity(timers, state, event.sender, draw)
        return self.rules.on_message(timers, state, event.sender, core.AppendEntries(state.current_term, 0, 0))

    def run_core(
        self, state: core.ServerState, timers: TimerState, inputs: tuple[core.Input, ...], draw: float
    ) -> tuple[Reaction, TimerState]:
        """Pass inputs to the core, and report its steps to the timers. As in a real server, this takes a new draw."""
        rules = self.rules
        messages: tuple[tuple[int, core.Receive], ...] = ()
        for input in inputs:
            after, _, sent, resets_election = self.step(state, input)
            timers = rules.on_step(timers, state, input, after, draw)
            if resets_election:
                timers = rules.reset_election(timers, draw)
            state = after
            messages += sent
        return Reaction(state, inputs, messages), timers


@lru_cache(10_000)
def count_writes(leader: core.ServerState, last_index: int) -> int:
    """Return the number of writes that a leader has appended in its term, up to an index."""
    return leader.log.up_to(last_index).entries.count(core.Entry(leader.current_term, WRITE))


class TimedCluster:
    """A cluster of `size` servers under a fault. Its methods raise EndlessExchangeError, or any error of the rules."""

    def __init__(self, driver: ModelDriver, size: int, fault: LastingFault) -> None:
        self.driver = driver
        self.fault = fault
        self.live = [server for server in range(size) if server not in fault.down]
        self._links = {(sender, to) for sender in range(size) for to in range(size) if fault.delivers(sender, to)}
        self._pause_ticks, self._period = (round(time * driver.ticks_per_timeout) for time in fault.pause)
        if not (fault.pausing or fault.reconnecting):
            self._period = 1
        self._is_available: dict[Servers, bool] = {}

    def tick[Known](self, state: TimedState[Known], react: React[Known]) -> Iterator[tuple[float, TimedState[Known]]]:
        """Yield each state that can follow one tick later, with its probability."""
        paused = self.fault.pausing if state.phase < self._pause_ticks else frozenset()
        delayed = paused | self.fault.slow
        turns = self._turns(state, paused)
        waiting = [addressed for addressed in state.waiting if addressed[0] in paused]
        # A branch is one outcome of the draws so far. `chosen` is its result for the first event in its queue.
        branches = [(1.0, list(state.servers), list(state.timers), waiting, deque[Addressed](), 0, 0)]
        while branches:
            probability, servers, timers, waiting, queue, turn, chosen = branches.pop()
            for _ in range(MAX_EVENTS_PER_TICK):
                if not queue:
                    if turn == len(turns):
                        break
                    queue += turns[turn]
                    turn += 1
                server, event = queue[0]
                results = react(servers[server], timers[server], event)
                if chosen + 1 < len(results):
                    branches.append((probability, servers[:], timers[:], waiting[:], queue.copy(), turn, chosen + 1))
                queue.popleft()
                chance, (servers[server], _, messages, _), timers[server] = results[chosen]
                probability *= chance
                chosen = 0
                for message in messages:
                    if (server, message[0]) in self._links:
                        (waiting if message[0] in delayed else queue).append(message)
            else:
                raise EndlessExchangeError("the servers keep answering each other forever")
            self.driver.observe(state.servers, tuple(servers))
            phase = (state.phase + 1) % self._period
            yield probability, TimedState(tuple(servers), tuple(timers), tuple(waiting), phase)

    def _turns[Known](self, state: TimedState[Known], paused: frozenset[int]) -> list[list[Addressed]]:
        """Return the events of a tick in groups. All messages that follow from a group arrive before the next group."""
        turns: list[list[Addressed]] = []
        for server in self.live:
            if server in paused:
                turns.append([(server, Ticked.PAUSED)])
                continue
            turn: list[Addressed] = [*self._time_for_own_timers(server, state.phase), (server, Ticked.RUNNING)]
            if state.waiting:
                turn += [addressed for addressed in state.waiting if addressed[0] == server]
            if server in self.fault.transferring:
                turn.append((server, ChunkAcknowledged()))
            if self.fault.reconnecting and state.phase == self._period - 1:
                turn += [(server, ConnectionEnded(peer)) for peer in sorted(self.fault.reconnecting - {server})]
            turns.append(turn)
        return [[addressed for turn in turns for addressed in turn]] if self.fault.in_step else turns

    def _time_for_own_timers(self, server: int, phase: int) -> Iterator[Addressed]:
        """Yield the time since a server last ran, if the rules have timers. Their expiries wait for a pause to end."""
        if isinstance(self.driver.raft, TimedDesign):
            has_paused = server in self.fault.pausing and phase == self._pause_ticks
            ticks = 1 + self._pause_ticks if has_paused else 1
            yield server, TimePassed(ticks / self.driver.ticks_per_timeout)

    def is_available(self, servers: Servers) -> bool:
        """Whether a leader has committed a write during the fault, and would commit another write now.

        The other write is tried on a copy of the cluster. So the logs stop growing, and a run can reach a state again.
        """
        if servers not in self._is_available:
            leaders = [servers[server] for server in self.live if leads(servers[server])]
            # All leaders are tried, so that the driver sees it if a deposed leader can still commit.
            writers = [
                leader
                for leader in leaders
                if count_writes(leader, leader.commit_index) and self._commits_test_write(servers, leader.id)
            ]
            self._is_available[servers] = bool(writers)
        return self._is_available[servers]

    def _commits_test_write(self, start: Servers, leader: int) -> bool:
        servers = list(start)
        last_index = servers[leader].log.last_index
        inputs: list[core.Input] = [core.ClientRequest(TEST_WRITE), *[core.HeartbeatTimeout()] * TEST_WRITE_HEARTBEATS]
        for first in inputs:
            queue = deque[tuple[int, core.Input]]([(leader, first)])
            for _ in range(MAX_EVENTS_PER_TICK):
                server, input = queue.popleft()
                servers[server], _, messages, _ = self.driver.step(servers[server], input)
                if servers[leader].commit_index > last_index:
                    self.driver.observe(start, tuple(servers))
                    return True
                queue += [message for message in messages if (server, message[0]) in self._links]
                if not queue:
                    break
        return False
