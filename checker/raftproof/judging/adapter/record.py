"""The record of a run: its events, the steps that they caused, and the servers' states. It is plain data."""

from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from raftproof.judging.adapter.clocks import TimerKind, infer_timer
from raftproof.judging.adapter.duties.monitor import DutyCounts, Neglect
from raftproof.judging.adapter.network import SentMessages
from raftproof.judging.adapter.protocol import BEGIN, ClusterEvent, ClusterSetup, StackFrame
from raftproof.judging.adapter.schedule_labels import describe_event
from raftproof.judging.adapter.support import Support
from raftproof.judging.judgement import Deviation, Violation
from raftproof.oracle.trace_format import (
    InstallSnapshot,
    Message,
    TraceConfiguration,
    TracedEntry,
    TraceState,
    TraceStep,
)

NEW_SERVER = TraceState(term=0, vote=None, role="follower", commit=0, last=0)


class Executed(NamedTuple):
    """One event in the history of a run, with the server's state before it and the transitions (`steps`) it caused.

    A restart may begin with the steps that remain of the event in which its server crashed. `interrupted` is then that
    event, with only those steps and their deviations.
    """

    event: ClusterEvent
    before: TraceState
    message: Message | None
    is_duplicate: bool
    steps: list[TraceStep]
    deviations: list[Deviation]
    interrupted: Executed | None = None

    def source_of(self, requirement: str) -> Executed:
        """Return the event whose code has broken the named guard or property: this one, or the `interrupted` one."""
        earlier = self.interrupted
        if earlier is None:
            return self
        has_ended_run = len(earlier.steps) == len(self.steps)
        return earlier if has_ended_run or any(one.guard == requirement for one in earlier.deviations) else self

    @property
    def is_idle(self) -> bool:
        """Whether the event only lets time pass, without any visible effect."""
        return self.event.do in ("tick", "heartbeat") and not self.steps

    @property
    def fired_timer(self) -> TimerKind | None:
        """The timer that expired during this event if the event is a tick, and otherwise None."""
        timers = (infer_timer(step, self.before) for step in self.steps if self.event.do == "tick")
        return next(filter(None, timers), None)


class RunRecord:
    """All that has happened in a run so far. A cluster writes it, and searches, statistics and reports read it.

    Attributes:
        start: The steps that the servers took when the run began.
        executed: The events that have been executed, with their results.
        steps: All reported steps.
        requests: All requests to the adapter.
        request_counts: For each executed event, the number of requests before it.
        states: The last reported state of each server, including crashed servers.
        logs: Each server's log entries, including those covered by its snapshot.
        applied: The number of entries in each state machine, if the adapter reports them.
        snapshots: For each server, the index up to which it may have compacted its log.
        pending: The number of incomplete writes on each server.
        synced: How many of each server's pending writes are on its disk.
        committed_log: The longest log that any server has committed.
        changes: The number of steps that have changed a state, a log or a disk.
        crashed: The servers that are down.
        paused: The servers whose processes and clocks stand still, in a run with ticks.
        failed: The servers on which a write has failed since they started. These servers are allowed to stop.
        violation: The first violated property, failure of the implementation, or error of the adapter.
        step_deviations: For each step that violated a guard, its deviations. The key is the step's index in `steps`.
        neglects: The occasions on which a duty was not met, oldest first.
        duty_counts: How often each duty was met, and how often it was not.
        traceback: If the last response was a failure, its traceback.
        failure: The error message of the first panic or exit, which is used to tell bugs apart.
        abandoned_because: Why the run can no longer be checked although it has no violation, or "" if it can.
    """

    def __init__(self, setup: ClusterSetup, support: Support) -> None:
        self.setup = setup
        self.servers = setup.servers
        self.first_configuration = TraceConfiguration(frozenset(setup.members))
        self.support = support

        self.start = Executed(ClusterEvent(BEGIN, "restart", ""), NEW_SERVER, None, False, [], [])
        self.executed: list[Executed] = []
        self.steps: list[TraceStep] = []
        self.messages = SentMessages(support.network)
        self.requests = [setup.request()]
        self.request_counts: list[int] = []

        self.states: dict[str, TraceState] = {}
        self.logs: dict[str, list[TracedEntry]] = {server: [] for server in self.servers}
        self.applied = dict.fromkeys(self.servers, 0)
        self.snapshots = dict.fromkeys(self.servers, 0)
        self.pending = dict.fromkeys(self.servers, 0)
        self.synced = dict.fromkeys(self.servers, 0)
        self.committed_log: list[TracedEntry] = []
        self.changes = 0
        self.crashed: set[str] = set()
        self.paused: set[str] = set()
        self.failed: set[str] = set()

        self.violation: Violation | None = None
        self.step_deviations: dict[int, Sequence[Deviation]] = {}
        self.neglects: list[Neglect] = []
        self.duty_counts: DutyCounts = Counter()
        self.traceback: tuple[StackFrame, ...] = ()
        self.failure = ""
        self.abandoned_because = ""

    @property
    def events(self) -> list[ClusterEvent]:
        """The events executed so far, which form a schedule that reproduces the run."""
        return [executed.event for executed in self.executed]

    @property
    def running(self) -> list[str]:
        """The servers that are not crashed."""
        return [server for server in self.servers if server not in self.crashed]

    def running_leaders(self) -> list[str]:
        """Return the running servers that report themselves as leaders, highest term first."""
        states = self.states
        leaders = [server for server in self.servers if states[server].role == "leader" and server not in self.crashed]
        return sorted(leaders, key=lambda server: -states[server].term) if len(leaders) > 1 else leaders

    def configurations(self, log: Sequence[TracedEntry], since: int = 0) -> list[TraceConfiguration]:
        """Return the membership configurations of `log` in order, starting with the one in effect at index `since`."""
        found = [self.first_configuration]
        for index, entry in enumerate(log, 1):
            if entry.configuration is not None:
                found = [entry.configuration] if index <= since else [*found, entry.configuration]
        return found

    def latest_configuration(self, server: str) -> TraceConfiguration:
        """Return the last configuration in a server's log, whether or not it is committed."""
        return self.configurations(self.logs[server])[-1]

    @property
    def writers(self) -> list[str]:
        """The servers that have started a disk write that has not completed yet."""
        return [server for server, writes in self.pending.items() if writes]

    def has_unapplied_entries(self, server: str) -> bool:
        """Return whether `server` has committed entries that it has not yet applied to its state machine.

        Always False unless the `lagging_apply` option is on.
        """
        return self.setup.options.lagging_apply and self.applied[server] < self.states[server].last_committed

    def deviation_of(self, neglect: Neglect) -> Deviation:
        executed = self.executed[neglect.position]
        event = describe_event(executed.event, executed.message)
        steps = len(self.steps) - sum(len(later.steps) for later in self.executed[neglect.position + 1 :])
        first = Violation(f"step {steps:,}", event, neglect.duty.name, str(neglect), executed.before.described())
        return Deviation(first, neglect.duty.name, is_unsafe=False, is_neglect=True)

    def note_request(self, event: ClusterEvent) -> None:
        """Update what the judge tracks by itself about a server, such as whether it is crashed or paused."""
        server = event.server
        match event.do:
            case "crash":
                self.crashed.add(server)
                self.failed.discard(server)
                self.pending[server] = self.synced[server] = 0
            case "restart":
                self.crashed.discard(server)
            case "pause":
                self.paused.add(server)
                self.support.note_unbounded_drift()
            case "resume":
                self.paused.discard(server)
            case "compact":
                is_behind = self.has_unapplied_entries(server)
                self.snapshots[server] = self.applied[server] if is_behind else self.states[server].last_committed
            case "sync":
                self.synced[server] += 1
            case "complete":
                self.synced[server] = max(0, self.synced[server] - 1)
            case "fail":
                self.failed.add(server)

    def note_step(self, step: TraceStep) -> None:
        """Update our copy of a server's state and log."""
        server = step.server
        state = step.state
        log = self.logs[server]
        before = self.states.get(server)
        self.changes += step.log is not None or state != before or step.disk is not None
        self.states[server] = state
        self.pending[server] = step.pending
        if step.log is not None:
            log[step.log.keep :] = step.log.entries
        if step.applied is not None:
            self.applied[server] = step.applied.keep + len(step.applied.entries)
        elif step.event == "start":
            self.applied[server] = 0
        if (
            type(step.message) is InstallSnapshot
            and before is not None
            and state.last_committed > before.last_committed
        ):
            index = self.snapshots[server] = step.message.index
            if step.log is None and state.last == index:  # a step need not report the entries of a snapshot
                log[:] = self.committed_log[:index]
        if state.last_committed > len(self.committed_log):
            self.committed_log = log[: state.commit]

    def note_failure(self, requirement: str, reason: str) -> None:
        """Make it the run's violation that the last event has no valid response, unless there is an earlier one."""
        last = self.executed[-1]
        event = describe_event(last.event, last.message)
        self.violation = self.violation or Violation(
            f"step {len(self.steps) + 1:,}", event, requirement, reason, last.before.described()
        )
