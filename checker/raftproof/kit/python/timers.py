"""Execute the requests "timeout", "heartbeat" and "tick" on an asyncio server, by firing its own timers.

The kits for JavaScript and Java follow the same rules:

- "timeout" at a leader fires timers for the longest election timeout, or until the leader steps down, but stops after
  12 timers have sent messages. At any other server, it fires timers until the server asks for votes or becomes leader,
  and gives up after four election timeouts.
- "heartbeat" at a leader fires the timers of the next heartbeat interval together, so the earlier ones fire a little
  late. If none sends a message, it fires further timers until one does. At any other server, it lets one heartbeat
  interval pass, but only during half an election timeout after the last message from the leader.
- "tick" lets half a heartbeat interval pass, but between 1/40 and 1/6 of the shortest election timeout.

The server's clock does not move for the brief sleeps within a step. But a round trip takes at least 1 ms: when a
message arrives from a peer, the server's clock is at least that far past its last message to that peer. So a library
may compare timestamps strictly, even in milliseconds. This time brings no timer closer, and the clock afterwards waits
up to 5 ms for the timers to catch up.

The kit measures the heartbeat interval and the range of the election timeout in twelve clusters. It widens that range
by a quarter at each end, so that a correct library is not accused of an early or a late election.
"""

import math
import random
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import nullcontext, suppress
from copy import deepcopy
from itertools import count, pairwise
from typing import Any, NamedTuple

from raftproof.common.errors import UsageError
from raftproof.kit.python.event_loop import (
    EventLoopServer,
    LibraryTiming,
    RemoteCall,
    RemoteReply,
    UnreachableError,
    fail_call,
    result_of,
)
from raftproof.kit.python.failures import FAILURES
from raftproof.kit.python.observed_server import Messages, ObservedServer
from raftproof.kit.python.patches import Patches
from raftproof.kit.python.server import Host, Json, Sent, Server, create_server
from raftproof.kit.python.stepped_loop import BRIEF_PAUSE_S, SteppedLoop

VOTE_REQUESTS = ("RequestVote", "PreVote")
FROM_LEADER = ("AppendEntries", "Heartbeat", "InstallSnapshot")

MIN_TICKS_PER_ELECTION = 6
MAX_TICKS_PER_ELECTION = 40
MAX_ELECTION_TICKS = 1_000

AWAITED_TIMEOUTS = 4
"""How many of its longest election timeouts a server gets to campaign before a "timeout" request gives up."""

MAX_TIMERS = 12
"""The most timers that send messages during a leader's "timeout". It could otherwise send many heartbeats.

Other servers have no such limit, because a deposed leader may retry any number of calls before it campaigns.
"""

UNMEASURED = LibraryTiming(heartbeat=0.0, min_election=0.0, max_election=30.0)
UNKNOWN_TIMING = "the kit could not find a heartbeat well below the election timeout; shorten it, or state both"
ENDLESS_EXCHANGE = (
    "an endless exchange of messages kept the kit from measuring the timers: the likely cause is a server that answers "
    "each reply with a new request, without waiting for a timer"
)
UNMEASURED_ADVICE = (
    "the kit could not measure the library's timers: expected the adapter to state them in seconds, as in "
    "`timing = raftproof.kit.LibraryTiming(heartbeat=0.05, min_election=0.15, max_election=0.3)`"
)

MEASURED_SERVERS = ("1", "2", "3", "4", "5")
MEASURED_CLUSTERS = 12
MEASURED_DELIVERIES = 200
MAX_POLLING_S = 1.0
MAX_UNREAD_MESSAGES = 20
"""How many messages may go unread before the measurement of timers stops waiting for servers to poll for them."""

MAX_RETRY_FACTOR = 3
"""The cut-off for measured campaign retries, as a multiple of the longest follower timeout. Slower ones await RPCs."""


class ObservedLoopServer(ObservedServer):
    """Executes requests on a server's event loop. Each failed call or timer with a visible effect becomes a step."""

    server: EventLoopServer

    def __init__(
        self, server: EventLoopServer, messages: Messages, timing: LibraryTiming, has_pending_writes: bool = False
    ) -> None:
        super().__init__(server, messages, has_pending_writes)
        self._timing = timing
        self._seeds = count()
        self._crashed_loops: list[SteppedLoop] = []
        self._sent_at: dict[str, float] = {}
        """For each peer, what the server's clock showed at its last message to that peer."""
        self._may_idle_until = 0.0
        """The time until which a follower is known not to campaign, because it has heard from its leader."""
        self._was_idle = False
        """Whether the last visible timer of the latest request was all that the server waited for."""

    @property
    def capabilities(self) -> list[str]:
        makes_calls = type(self.server).respond is not EventLoopServer.respond
        timers = ["tick", "own_timers"] if self.clock else []
        return [*super().capabilities, *timers, *(["unreachable"] if makes_calls else [])]

    @property
    def lacking(self) -> Mapping[str, str]:
        if self.clock:
            return {}
        return {"tick": UNKNOWN_TIMING} | ({} if self.server.timing else {"own_timers": UNMEASURED_ADVICE})

    @property
    def clock(self) -> Mapping[str, float]:
        heartbeat, min_election, max_election = self._timing
        tick = min_election / ticks_per_election(self._timing)
        if not 0 < heartbeat <= min_election - tick or max_election > MAX_ELECTION_TICKS * tick:
            return {}
        return {
            "heartbeat_ticks": math.ceil(round(heartbeat / tick, 6)),
            "min_election_ticks": ticks_per_election(self._timing),
            "max_election_ticks": math.ceil(round(max_election / tick, 6)),
        }

    @property
    def waiting(self) -> Json:
        retried = {number for task, number in self.server.retried_calls.items() if not task.done()}
        calls = [*(call.number for call in self.server.waiting_calls), *retried]
        return {"open_calls": calls, "was_idle": self._was_idle}

    @property
    def callbacks(self) -> int:
        return sum(loop.callbacks for loop in (*self._crashed_loops, self.server.loop))

    def knows(self, do: str) -> bool:
        return do in ("tick", "unreachable") or super().knows(do)

    def _unwind(self) -> None:
        for loop in (*self._crashed_loops, self.server.loop):
            with suppress(*FAILURES):
                loop.unwind()

    def _steps(self, request: Mapping[str, Any]) -> list[Json]:
        self._was_idle = False
        match request["do"]:
            case "timeout":
                causes = self._until_timeout()
            case "heartbeat":
                causes = self._until_heartbeat()
            case "tick":
                tick = self._timing.min_election / ticks_per_election(self._timing)
                causes = self._fire_timers(self.server.loop.now + tick)
            case "unreachable":
                causes = self._fail_calls(request["member"])
            case "deliver" if is_late(self._messages.sent[request["message"]].message):
                causes = iter(())
            case _:
                steps = super()._steps(request)
                self._note_leader(steps)
                return steps
        return self._report_each(request, causes)

    def idle(self, seconds: float) -> list[Json]:
        """Let some time pass, and return the steps."""
        with self.server.host.directory:
            return self._report_each({}, self._fire_timers(self.server.loop.now + seconds))

    def _report_each(self, request: Mapping[str, Any], causes: Iterator[Json]) -> list[Json]:
        """Report one step for each timer that fires or call that fails, and say which it was."""
        host = self.server.host
        host.prepare(request)
        steps: list[Json] = []
        for cause in causes:
            self._complete_at_once()
            has_crashed = host.has_crashed
            steps += [step | cause for step in self._whole_step({"do": "other", **cause})]
            if has_crashed:
                break
            steps += [] if "crash_after" in request else self._delayed_steps()
            host.begin_step()
        if "crash_after" in request:
            self.take({"do": "crash"})
        return steps

    @property
    def _has_delayed_work(self) -> bool:
        return False

    def _delayed_steps(self) -> list[Json]:
        """Do the work that needs a step of its own, and return those steps. Only threads have such work."""
        return []

    # Inputs

    def _call(self, method: str, *arguments: Any) -> None:
        server = self.server
        if method == "crash":  # its tasks are not cancelled yet, because their clean-up could reach the disk
            server.crash()
            for call in server.waiting_calls:
                call.reply.cancel()
            self._crashed_loops.append(server.loop)
            server.loop = server.loop.after_crash()
            server.retried_calls.clear()
            server.waiting_calls, self._may_idle_until = [], 0.0
        else:
            self._run(lambda: self._start_input(method, *arguments))

    def _start_input(self, method: str, *arguments: Any) -> Any:
        return getattr(self.server, method)(*arguments)

    def _run(self, action: Callable[[], Any], skips_pauses: bool = True) -> None:
        """Run an input and all the work that follows from it. The input may return a coroutine."""
        loop = self.server.loop
        self._seed()
        loop.begin_step()
        with loop.running():
            if isinstance(result := action(), Awaitable):
                loop.start_input(result_of(result))
        if skips_pauses:
            loop.skip_brief_pauses()
        self._raise_errors()

    def _seed(self) -> None:
        """Give each server its own random numbers, which do not depend on the steps of the other servers."""
        random.seed(f"{self.server.host.seed} {self.server.host.name} {next(self._seeds)}")

    def _raise_errors(self) -> None:
        for error in self.server.loop.take_errors(self.server, self.server.fatal_exceptions):
            if isinstance(error, UsageError):
                raise error
            self.server.on_exception(error)

    def _report_sent(self, sent: Sent, received: Json | None) -> Json:
        self._sent_at[sent.to] = self.server.loop.time()
        return super()._report_sent(sent, received)

    def _receive(self, sender: str, message: Any) -> None:
        self.server.loop.finish_round_trip(self._sent_at.get(sender, -math.inf))
        if isinstance(message, RemoteReply):
            self._run(lambda: message.call.reply.set_result(message.result))
        elif isinstance(message, RemoteCall):
            self._run(lambda: self._respond(sender, message))
        else:
            self._call("receive", sender, message)

    async def _respond(self, sender: str, call: RemoteCall) -> None:
        result = await result_of(self.server.respond(sender, deepcopy(call.request)))
        self.server.host.send(sender, RemoteReply(call, deepcopy(result)))

    def _describe(self, message: Any) -> Json:
        if isinstance(message, RemoteReply):
            return self.server.describe_reply(message.call.request, message.result)
        return self.server.describe(message.request if isinstance(message, RemoteCall) else message)

    def _fail_calls(self, peer: str) -> Iterator[Json]:
        for call in list(self.server.waiting_calls):
            if call.peer == peer and not call.reply.done():
                self._run(lambda call=call: fail_call(call, UnreachableError(f"server {peer} is unreachable")))  # type: ignore[misc]
                yield self._failure_of(call)

    def _failure_of(self, call: RemoteCall) -> Json:
        self.server.failed_calls.clear()
        return {"failed_call": {**self._described(call), "from": self.server.host.name, "to": call.peer}}

    # Timers

    def _fire_timers(self, until: float) -> Iterator[Json]:
        """Fire the timers that are due by a time, and yield after each timer with a visible effect."""
        server, host = self.server, self.server.host
        self._seed()
        server.failed_calls.clear()  # an earlier input may have cancelled calls that it no longer needed
        while True:
            is_idle = server.loop.waits_only_for_timer(self._timing.min_election)
            if not (timer := server.loop.fire_next(until)):
                return
            self._raise_errors()
            tells_client = host.answers or host.refused or host.acknowledged
            has_output = host.sent or tells_client or host.has_crashed or server.failed_calls
            has_writes = host.writes and not self._has_pending_writes
            if has_output or has_writes or self._has_delayed_work or self._has_changed():
                server.loop.skip_brief_pauses()
                self._raise_errors()
                self._was_idle = is_idle
                yield {"timer": str(timer), **(self._failure_of(server.failed_calls[0]) if server.failed_calls else {})}

    def _has_changed(self) -> bool:
        has_applied = hasattr(self.server, "applied") and len(self.server.applied()) != len(self._applied)
        return has_applied or self._read_state() != self._state

    def _after_calls(self, seconds: float) -> float:
        """Return the time `seconds` after all open remote calls have timed out. A library may set a timer only then."""
        return max([self.server.loop.now, *(call.deadline for call in self.server.waiting_calls)]) + seconds

    def _until_timeout(self) -> Iterator[Json]:
        """Simulate an election timeout: fire timers until the server asks for votes, becomes leader or steps down.

        On a leader, at most one election timeout passes.
        """
        leads = self._leads()
        longest = self._timing.max_election
        until = self.server.loop.now + longest if leads else self._after_calls(AWAITED_TIMEOUTS * longest)
        self._may_idle_until = 0.0
        fired = 0
        for cause in self._fire_timers(until):
            sends = [self._described(sent.message).get("type") for sent in self.server.host.sent]
            if leads and sends:
                fired += 1
            yield cause
            if fired == MAX_TIMERS or leads != self._leads() or any(kind in VOTE_REQUESTS for kind in sends):
                return

    def _until_heartbeat(self) -> Iterator[Json]:
        """Simulate a heartbeat interval: fire a leader's timers until it sends a message.

        On any other server, time advances only as far as is possible without starting an election.
        """
        loop, heartbeat = self.server.loop, self._timing.heartbeat
        if not self._leads():
            yield from self._fire_timers(min(loop.now + heartbeat, self._may_idle_until))
            return
        # Each follower may have its own timer. These timers fire together, at the deadline of the last one, so that no
        # time passes while the new calls are in flight.
        loop.now = loop.last_deadline(loop.now + heartbeat)
        for cause in self._fire_timers(self._after_calls(self._timing.max_election)):
            has_sent = bool(self.server.host.sent)
            yield cause
            if not self._leads():
                return
            if has_sent:
                yield from self._fire_timers(loop.now)
                return

    def _leads(self) -> bool:
        return bool(self._state["role"] == "leader")

    def _note_leader(self, steps: list[Json]) -> None:
        for step in steps:
            message = step.get("message", {})
            is_refused = any(sent.get("success") is False for sent in step["sends"])
            if message.get("type") in FROM_LEADER and message.get("term") == step["state"]["term"] and not is_refused:
                # Use only half of the timeout as a margin, because it may be an estimate.
                self._may_idle_until = self.server.loop.now + self._timing.min_election / 2


def ticks_per_election(timing: LibraryTiming) -> int:
    """Return the number of ticks in the shortest election timeout.

    A call that begins during a tick is answered after it, so a tick should last at most half a heartbeat interval.
    """
    wanted = math.ceil(round(2 * timing.min_election / timing.heartbeat, 6)) if timing.heartbeat else 0
    return min(max(wanted, MIN_TICKS_PER_ELECTION), MAX_TICKS_PER_ELECTION)


def is_late(message: Any) -> bool:
    """Return whether a message is the reply to a call that has ended, or whose caller has crashed."""
    return isinstance(message, RemoteReply) and message.call.reply.done()


class Measurement(NamedTuple):
    """The library's timers, and whether an endless exchange of messages may have distorted them."""

    timing: LibraryTiming
    has_endless_exchange: bool = False


class MeasuredCluster:
    """A cluster without faults, in which the kit watches the library's timers."""

    def __init__(self, new_server: Callable[[Host], Server], observe: type[ObservedLoopServer], seed: int) -> None:
        self._messages = Messages()
        self._polling_s = 0.0
        self._unread = 0
        self.has_endless_exchange = False
        self._waiting: deque[Json] = deque()
        self.members: dict[str, ObservedLoopServer] = {}
        for name in MEASURED_SERVERS:
            server = create_server(new_server, Host(name, {"servers": list(MEASURED_SERVERS), "seed": seed}))
            assert isinstance(server, EventLoopServer)
            self.members[name] = observe(server, self._messages, UNMEASURED)

    def ask(self, name: str, do: str) -> list[Json]:
        """Execute a request, and return the messages that the server has sent. They wait for `deliver_all`."""
        sent = [message for step in self.members[name].steps({"do": do}) for message in step["sends"]]
        self._waiting += sent
        return sent

    def deliver_all(self) -> None:
        for _ in range(MEASURED_DELIVERIES):
            if self._waiting:
                message = self._waiting.popleft()
                self._waiting += [sent for step in self._deliver(message) for sent in step["sends"]]
        self.has_endless_exchange |= bool(self._waiting)

    def _deliver(self, message: Json) -> list[Json]:
        """Deliver a message, and give a server that polls for its messages the time to handle it."""
        member = self.members[message["to"]]
        steps = member.steps({"do": "deliver", "message": message["id"]})
        # A leader's time must pass only at the measured heartbeats.
        if member._leads() or self._unread == MAX_UNREAD_MESSAGES:
            return steps
        waited_s = 0.0
        while steps and not any(step.get("message") for step in steps) and waited_s < MAX_POLLING_S:
            steps += member.idle(BRIEF_PAUSE_S)
            waited_s += BRIEF_PAUSE_S
        self._polling_s = max(self._polling_s, waited_s)
        self._unread += waited_s >= MAX_POLLING_S
        awaits_votes = member._state["role"] == "candidate" and not self._waiting
        return steps + member.idle(self._polling_s + BRIEF_PAUSE_S) if awaits_votes and self._polling_s else steps

    def now(self, name: str) -> float:
        return self.members[name].server.loop.now

    def elect(self) -> str | None:
        for name in MEASURED_SERVERS:
            self.ask(name, "restart")
        for name in MEASURED_SERVERS * 2:
            self.deliver_all()
            if leader := next((other for other, member in self.members.items() if member._leads()), None):
                return leader
            self.ask(name, "timeout")
        return None

    def measure(self, gaps: list[float], waits: list[float], retries: list[float], phases: random.Random) -> None:
        """Elect a leader, and measure the library's timers.

        The intervals between heartbeats are appended to `gaps`. The time until a follower campaigns is appended to
        `waits`, and the time until it campaigns again to `retries`.
        """
        leader = self.elect()
        if leader is None:
            return
        followers = [name for name in MEASURED_SERVERS if name != leader]
        contacts: dict[str, list[float]] = defaultdict(list)
        for _ in range(len(MEASURED_SERVERS) * 2):
            for follower in followers:  # the wait may depend on the phase of a periodic check
                self.members[follower].idle(phases.random() * min(waits, default=0) / len(followers) / 2)
            for message in self.ask(leader, "heartbeat"):
                contacts[message["to"]].append(self.now(leader))
            self.deliver_all()
        gaps += [later - earlier for times in contacts.values() for earlier, later in pairwise(times)]
        for follower in followers:
            for samples in (waits, retries):
                start = self.now(follower)
                if any(message["type"] in VOTE_REQUESTS for message in self.ask(follower, "timeout")):
                    samples.append(self.now(follower) - start)


def measure_timing(
    new_server: Callable[[Host], Server], observe: type[ObservedLoopServer], patches: Patches
) -> Measurement:
    """Estimate the library's heartbeat interval and election timeouts by running a few clusters.

    The timing is UNMEASURED if the clusters do not work. The judge will then find and report that failure itself.
    Raises UsageError if the library escapes from the simulation, for which the first cluster is watched.
    """
    gaps: list[float] = []
    waits: list[float] = []
    retries: list[float] = []
    is_endless = False
    for seed in range(MEASURED_CLUSTERS):
        cluster = MeasuredCluster(new_server, observe, seed)
        try:
            with nullcontext() if seed else patches.refusing_originals():
                cluster.measure(gaps, waits, retries, random.Random(seed))
        except FAILURES as error:
            if isinstance(error, UsageError):
                raise
        finally:
            for member in cluster.members.values():
                member.discard()
        is_endless |= cluster.has_endless_exchange
        if not (gaps and waits):
            return Measurement(UNMEASURED, is_endless)
    heartbeat, shortest = max(gaps), min(waits)
    longest = max(time for time in waits + retries if time <= MAX_RETRY_FACTOR * max(waits))
    margin = (longest - shortest) / 4  # a sample misses the ends of the range
    # The margin must leave room for a heartbeat, or there could be no runs with ticks.
    min_election = max(shortest - margin, shortest / 2, min(1.21 * heartbeat, 0.9 * shortest))
    return Measurement(LibraryTiming(heartbeat, min_election, longest + margin), is_endless)
