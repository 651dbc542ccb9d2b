"""Control a library's cluster through its adapter: send it events, and check each state transition (step)."""

from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple, get_args

from msgspec.structs import replace

from raftproof.common.wording import printable
from raftproof.judging.adapter.clocks import (
    ASSUMED_CLOCK,
    MAX_AWAITED_TIMEOUTS,
    DriftingClocks,
    TimerKind,
    duration_of,
    has_timed_out,
    infer_timer,
)
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.duties.elections import campaign_at_timeout
from raftproof.judging.adapter.duties.monitor import DutyMonitor, Neglect
from raftproof.judging.adapter.duties.reported_state import ReportedServer, view_of
from raftproof.judging.adapter.duties.run_history import RunHistory
from raftproof.judging.adapter.late_requests import require_handled_on_receipt
from raftproof.judging.adapter.network import SentMessages
from raftproof.judging.adapter.protocol import (
    BEGIN,
    Adapter,
    AdapterError,
    AdapterResponse,
    ClusterEvent,
    ClusterSetup,
    EventKind,
    OptionalKind,
    PauseKind,
    StackFrame,
    StoppedError,
    ask_adapter,
    begin_run,
    without_helpers,
)
from raftproof.judging.adapter.schedule_labels import describe_difference, describe_event
from raftproof.judging.findings.symptoms import TIMELY_RESPONSES, VALID_RESPONSES
from raftproof.judging.judgement import Deviation, Violation
from raftproof.judging.trace.read_quorums import ReadConfirmations
from raftproof.judging.trace.safety_only_validator import SafetyValidator
from raftproof.judging.trace.spec_validator import TraceValidator
from raftproof.oracle.errors import InconclusiveError, MalformedStepError, NoResponseError
from raftproof.oracle.trace_format import (
    InstallSnapshot,
    Message,
    TraceConfiguration,
    TracedEntry,
    TraceState,
    TraceStep,
    WriteEvent,
)
from raftspec import properties

Checks = Literal["specification", "properties", "nothing"]
"""How strictly steps are checked: against safety properties and duties, or also (much more slowly) against guards."""


NEW_SERVER = TraceState(term=0, vote=None, role="follower", commit=0, last=0)

SPONTANEOUS = ("timeout", "heartbeat", "other")
"""The kinds of step that a server may report in response to any request, such as a timer that happens to fire."""

WRITE_EVENTS = frozenset(get_args(WriteEvent))
PAUSE_EVENTS = frozenset(get_args(PauseKind))

ALLOWED_STEPS: Mapping[str, tuple[str, ...]] = {
    "begin": ("start", "other"),
    "propose": ("propose", *SPONTANEOUS),
    "change": ("propose", *SPONTANEOUS),
    "change_voters": ("propose", *SPONTANEOUS),
    "read": ("read", *SPONTANEOUS),
    "compact": ("compact", *SPONTANEOUS),
    "transfer": ("transfer", *SPONTANEOUS),
    "check_quorum": ("check_quorum", *SPONTANEOUS),
    "tick": ("check_quorum", *SPONTANEOUS),
    "deliver": ("receive", *SPONTANEOUS),
    **{kind: (kind, *SPONTANEOUS) for kind in WRITE_EVENTS},
    "crash": (),
    "restart": ("start", *SPONTANEOUS),
}
"""The kinds of step that an adapter may report for each request. Other requests allow only the `SPONTANEOUS` kinds."""


class Executed(NamedTuple):
    """One event in the history of a run, with the server's state before it and the transitions (`steps`) it caused."""

    event: ClusterEvent
    before: TraceState
    message: Message | None
    is_duplicate: bool
    steps: list[TraceStep]
    deviations: list[Deviation]

    @property
    def is_idle(self) -> bool:
        """Whether the event only lets time pass, without any visible effect."""
        return self.event.do in ("tick", "heartbeat") and not self.steps

    @property
    def fired_timer(self) -> TimerKind | None:
        """The timer that expired during this event if the event is a tick, and otherwise None."""
        timers = (infer_timer(step, self.before) for step in self.steps if self.event.do == "tick")
        return next(filter(None, timers), None)


class AdapterCluster:
    """A cluster of the library under test. It starts with empty disks, and changes only when an event is executed.

    The constructor raises AdapterError if the adapter cannot begin the run, and InconclusiveError if it does not
    respond.

    Attributes:
        states: The last reported state of each server, including crashed servers.
        logs: Each server's log entries, including those covered by its snapshot.
        applied: The number of entries in each state machine, if the adapter reports them.
        snapshots: For each server, the index up to which it may have compacted its log.
        committed_log: The longest log that any server has committed.
        crashed: The servers that are down.
        paused: The servers whose processes and clocks stand still, in a run with ticks.
        has_ticks: Whether the library's own timers run: in a run with ticks, or always with "own_timers".
        clock: The declared timers if the run has ticks, and otherwise those that the protocol assumes.
        clocks: Decides which servers may tick, in a run with ticks.
        pending: The number of incomplete writes on each server.
        failed: The servers on which a write has failed since they started. These servers are allowed to stop.
        hanging_disks: The servers whose disk writes are held back. Macro steps, which execute many events at once (such
            as a whole election), complete the writes of all other servers.
        lagging: The servers that are kept from applying entries. Macro steps let all other servers apply theirs.
        changes: The number of steps that have changed a state, a log or a disk.
        start: The steps that the servers took when the run began.
        executed: The events that have been executed, with their results.
        steps: All reported steps.
        step_deviations: For each step that violated a guard, its deviations. The key is the step's index in `steps`.
        requests: All requests to the adapter.
        request_counts: For each executed event, the number of requests before it.
        unsupported: The kinds of requests that the adapter has refused, with its reasons.
        made_of_ticks: The timers that the adapter cannot fire on request, so that we advance the clock instead.
        own_promises: The duties that the adapter itself promises for this run.
        promises: The duties (such as sending heartbeats) that the adapter or the setup makes mandatory for this run.
        duties: Checks and counts what the servers must do. Neglecting a mandatory duty counts as a deviation.
        violation: The first violated property, failure of the implementation, or error of the adapter.
        traceback: If the last response was a failure, its traceback.
        failure: The error message of the first panic or exit, which is used to tell bugs apart.
        abandoned_because: Why the run can no longer be checked although it has no violation, or "" if it can.
    """

    keeps_going = False
    """Whether the cluster keeps executing events after a violation. Those later events are not checked."""

    def __init__(self, adapter: Adapter, setup: ClusterSetup, checks: Checks = "specification") -> None:
        response = begin_run(adapter, setup)
        assert response.header is not None
        self.adapter = adapter
        self.setup = setup
        self.servers = setup.servers
        self.header = response.header
        self.implementation = response.implementation or ""
        self.has_pending_writes = setup.options.pending_writes
        # With pending writes, each write is a separate event, so there is no need to crash in the middle of a step.
        self.can = frozenset(response.can) - ({"crash_after"} if self.has_pending_writes else set())
        self.can -= {"check_quorum", "hears_leader"} if setup.options.ticks else set()  # the library's timers decide
        self.cannot = {name: printable(reason) for name, reason in response.cannot.items()}
        self.declared_options = response.options
        self.declared_clock = response.clock
        self.has_ticks = setup.options.ticks or "own_timers" in self.can
        self.clock = response.clock if response.clock and self.has_ticks else ASSUMED_CLOCK
        self.clocks = DriftingClocks(self.servers, response.clock.max_drift if response.clock else 0)
        self.network = setup.network or self.header.network
        self.messages = SentMessages(self.network)
        self.validator = self._create_validator(checks)
        self.states: dict[str, TraceState] = {}
        self.logs: dict[str, list[TracedEntry]] = {server: [] for server in self.servers}
        self.applied = dict.fromkeys(self.servers, 0)
        self.snapshots = dict.fromkeys(self.servers, 0)
        self.committed_log: list[TracedEntry] = []
        self.crashed: set[str] = set()
        self.paused: set[str] = set()
        self.pending = dict.fromkeys(self.servers, 0)
        self.failed: set[str] = set()
        self.hanging_disks: set[str] = set()
        self.lagging: set[str] = set()
        self.changes = 0
        self.executed: list[Executed] = []
        self.steps: list[TraceStep] = []
        self.step_deviations: dict[int, Sequence[Deviation]] = {}
        self.requests = [setup.request()]
        self.request_counts: list[int] = []
        self.unsupported: dict[str, str] = {}
        self.violation: Violation | None = None
        self.traceback: tuple[StackFrame, ...] = ()
        self.failure = ""
        self.abandoned_because = ""
        self._synced = dict.fromkeys(self.servers, 0)  # of the pending writes, those that are on the disk
        self._first_configuration = TraceConfiguration(frozenset(setup.members))
        self._deliveries: dict[tuple[str, str | int | None], Executed] = {}
        self._is_judged = checks != "nothing"
        self._undeclared = set(get_args(OptionalKind)) - self.can
        self._undeclared |= set(get_args(TimerKind)) if setup.options.ticks else PAUSE_EVENTS
        self._undeclared |= set() if self.has_ticks else {"tick"}
        self.made_of_ticks: set[str] = set()
        self.start = Executed(ClusterEvent(BEGIN, "restart", ""), NEW_SERVER, None, False, [], [])
        self._record(self.start, response.steps or ())
        if sorted(self.states) != sorted(self.servers):
            raise AdapterError(f"{adapter.name}: invalid response to begin: expected one start of each server")
        self.own_promises = frozenset(response.promises)
        self.promises = self.own_promises.union(setup.promises)
        if "own_timers" in self.cannot:  # the kit does not know how long to wait for a campaign
            self.promises -= {campaign_at_timeout.name}
        if unknown := sorted(self.promises - DUTIES.keys()):
            advice = "`raftproof docs reference/duties` lists them"
            raise AdapterError(f"{adapter.name} promises {unknown[0]!r}: expected the name of a duty; {advice}")
        self.duties = DutyMonitor(RunHistory(setup.options, self.can, self.clock, self.has_ticks), self.promises)
        self.duties.begin({server: self._view_of(server) for server in self.servers}, self.start.steps)

    def _create_validator(self, checks: Checks) -> SafetyValidator:
        self._confirmations: ReadConfirmations | None = None
        if checks != "specification":
            return SafetyValidator(self.header, self.network)
        if "lease_free_reads" in self.can:
            self._confirmations = ReadConfirmations(self.header)
        return TraceValidator(self.header, self.network, confirmations=self._confirmations)

    # Observations

    @property
    def events(self) -> list[ClusterEvent]:
        """The events executed so far, which form a schedule that reproduces the run."""
        return [executed.event for executed in self.executed]

    @property
    def deviations(self) -> dict[str, Deviation]:
        """The first deviation from the specification of each kind in this run, keyed by the kind's name."""
        found = (
            deviation for neglect in self.duties.neglects for deviation in self.executed[neglect.position].deviations
        )
        return {deviation.guard: deviation for deviation in reversed(list(found))} | self.validator.deviations

    @property
    def next_number(self) -> int:
        """The sequence number for the next event, which is greater than the numbers of all earlier events."""
        return 1 + (self.executed[-1].event.number if self.executed else BEGIN)

    @property
    def is_stopped(self) -> bool:
        """Whether a violation has ended the run, so that no more events can be executed."""
        return self.violation is not None and not self.keeps_going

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
        found = [self._first_configuration]
        for index, entry in enumerate(log, 1):
            if entry.configuration is not None:
                found = [entry.configuration] if index <= since else [*found, entry.configuration]
        return found

    @property
    def writers(self) -> list[str]:
        """The servers that have started a disk write that has not completed yet."""
        return [server for server, writes in self.pending.items() if writes]

    def has_unapplied_entries(self, server: str) -> bool:
        """Return whether `server` has committed entries that it has not yet applied to its state machine.

        Always False unless the `lagging_apply` option is on.
        """
        return self.setup.options.lagging_apply and self.applied[server] < self.states[server].last_committed

    def supports(self, do: str) -> bool:
        """Return whether the adapter supports a request in this run. `do` is the request's name, such as "compact"."""
        return do not in self.unsupported and do not in self._undeclared

    # Events

    def execute_at(self, do: EventKind, server: str, **fields: Any) -> bool:
        """Execute an event on one server, as in `execute_at("crash", "1")`, and return whether it ran.

        Keyword arguments set further fields of the `ClusterEvent`. To deliver a message, use `deliver` instead.
        """
        return self.execute(ClusterEvent(self.next_number, do, server, **fields))

    def deliver(self, message: Message) -> bool:
        """Deliver a sent message, and return whether it arrived. Only a duplicating network can deliver it twice."""
        return self.execute(self.messages.delivery(message, self.next_number))

    def reboot(self, server: str) -> None:
        """Crash a server, and restart it from its disk."""
        self.execute_at("crash", server)
        self.execute_at("restart", server)

    def execute(self, event: ClusterEvent, extra: Mapping[str, Any] | None = None) -> bool:
        """Ask the adapter to execute an event, such as a timeout. Return False if the event is not possible now.

        Args:
            event: The event to execute.
            extra: Additional fields to send to the adapter along with the event.

        Raises:
            AdapterError: The adapter sent an invalid response. This is also recorded as a violation.
            NoResponseError: The adapter did not respond. This is also recorded as a violation.
            InconclusiveError: The run can no longer be checked against the specification.
        """
        message = self.messages.find(event) if event.do == "deliver" else None
        if not self._is_possible(event, message):
            return False
        if event.hears_leader and "hears_leader" not in self.can:
            event = replace(event, hears_leader=False)
        if event.crash_after is not None and "crash_after" not in self.can:  # the schedule is from another adapter
            is_executed = self.execute(replace(event, crash_after=None))
            return is_executed and self.execute(ClusterEvent(event.number, "crash", event.server))
        is_duplicate = message is not None and message.id in self.messages.delivered
        self.executed.append(Executed(event, self.states[event.server], message, is_duplicate, [], []))
        self.request_counts.append(len(self.requests))
        if event.do in PAUSE_EVENTS:
            self._note_request(event)
            return True
        request = event.request(message.id if message else None)
        try:
            if event.do in self.made_of_ticks:
                self._tick_until_timer(event)
                self._check_duties(self.executed[-1])
            else:
                response = self._ask(request | dict(extra) if extra else request)
                if response.steps is None:
                    return self._on_unsupported(event, response.unsupported or "")
                self.duties.note_tasks(event.server, response)
                self._note_response(event, message, response.steps)
                self.duties.note_threads(event.server, response.waits)
        except StoppedError as error:
            self._on_stop(event, error)
        except (AdapterError, NoResponseError) as error:
            self._fail(VALID_RESPONSES if isinstance(error, AdapterError) else TIMELY_RESPONSES, str(error))
            raise
        except InconclusiveError as error:
            self.abandoned_because = str(error)
            raise
        return True

    def _on_unsupported(self, event: ClusterEvent, reason: str) -> bool:
        """Handle the adapter's answer that it does not support an event. Return whether a fallback has executed it.

        Only timeouts and heartbeats have a fallback: if the library runs its own timers, we advance the server's clock
        until the timer fires. Any other unsupported event is dropped from the run's history.
        """
        self.executed.pop()
        self.request_counts.pop()
        if event.do not in ("timeout", "heartbeat") or not self.has_ticks:
            self.unsupported[event.do] = printable(reason)
            return False
        self.made_of_ticks.add(event.do)
        self._note_unbounded_drift()
        return self.execute(event)

    def _note_unbounded_drift(self) -> None:
        """Stop sending reads unless the library serves them without a lease, because the clocks now drift freely."""
        if "lease_free_reads" not in self.can:
            self._undeclared.add("read")

    def _tick_until_timer(self, event: ClusterEvent) -> None:
        """Make a server's election or heartbeat timer fire, by advancing its clock while all others stand still."""
        executed = self.executed[-1]
        leads = executed.before.role == "leader"
        periods = MAX_AWAITED_TIMEOUTS if event.do == "timeout" and not leads else 1
        tick = replace(event, do="tick", crash_after=None)
        for left in reversed(range(periods * duration_of(event.do, self.clock))):
            steps = self._ask(tick.request()).steps
            if steps is None:
                raise AdapterError(f'{self.adapter.name} declares "own_timers": expected it to support "tick"')
            is_last = not left or any(has_timed_out(step, self.states[event.server]) for step in steps)
            if is_last and event.crash_after is not None:
                steps = self._repeat_with_crash(replace(event, do="tick"))
            self._record(executed._replace(event=tick), steps)  # the copy shares the lists of steps and deviations
            if is_last or self.is_stopped:
                return

    def _repeat_with_crash(self, tick: ClusterEvent) -> tuple[TraceStep, ...]:
        """Redo the last clock tick with a crash in the middle, by replaying the run from its start.

        A test may want a server to crash while it handles a timeout. We learn which tick fires the timeout only by
        executing that tick, and then it is too late to inject the crash.
        """
        self.requests.pop()
        for request in self.requests:
            self.adapter.ask(request)
        self.crashed.add(tick.server)
        self.clocks.stop(tick.server)
        return self._ask(tick.request()).steps or ()

    def _on_stop(self, event: ClusterEvent, error: StoppedError) -> None:
        """Report a server's panic or exit as a violation, unless we have injected a disk error on that server.

        A server may stop after a disk error, so that case is treated as an ordinary crash.
        """
        if event.do != "fail" and event.server not in self.failed:
            self.failure = self.failure or error.essence
            self._fail(properties.NO_PANIC.name, str(error))
        elif event.do == "crash":
            self.abandoned_because = f"the whole adapter has stopped after a failed write: {error}"
            raise InconclusiveError(self.abandoned_because)
        else:
            self.failed.add(event.server)
            self.execute(ClusterEvent(event.number, "crash", event.server))

    def _is_possible(self, event: ClusterEvent, message: Message | None) -> bool:
        if self.is_stopped or not self.supports(event.do) or (event.do == "deliver" and message is None):
            return False
        if (event.server in self.paused) != (event.do == "resume"):
            return False
        if event.to == "learner" and "learners" not in self.can:
            return False
        if event.do == "apply" and not self.has_unapplied_entries(event.server):
            return False
        if event.do == "tick" and not self.clocks.may_tick(event.server):
            return False
        if event.do in WRITE_EVENTS and event.server not in self.crashed:
            pending, synced = self.pending[event.server], self._synced[event.server]
            may_fail = synced == 0 if pending else self.has_pending_writes and "blocking_writes" in self.can
            return {"sync": synced < pending, "complete": pending > 0, "fail": may_fail}[event.do]
        return (event.server in self.crashed) == (event.do == "restart")

    def _ask(self, request: dict[str, Any]) -> AdapterResponse:
        """Send a request to the adapter, and return the response. Raises StoppedError if the library fails."""
        self.requests.append(request)
        self.traceback = ()
        response = ask_adapter(self.adapter, request)
        if response.error is not None:
            self.traceback = without_helpers(response.traceback)
            raise StoppedError(response.error)
        return response

    def _note_response(self, event: ClusterEvent, message: Message | None, steps: Sequence[TraceStep]) -> None:
        """Record and check the steps reported for an event. With threads, they may belong to earlier deliveries."""
        executed = self.executed[-1]
        parts: list[tuple[Executed, list[TraceStep]]] = [(executed, [])]
        if message is not None and "threads" in self.can:
            self._deliveries[event.server, message.id] = executed
        for position, step in enumerate(steps):
            delivery = self._deliveries.get((event.server, step.message.id)) if step.message else None
            if delivery is not None and (position or delivery is not executed):
                late_event = replace(delivery.event, number=event.number)
                parts.append((executed._replace(event=late_event, message=delivery.message), []))  # shares its lists
            parts[-1][1].append(step)
        is_waiting = message is not None and "threads" in self.can and not any(step.message for step in steps)
        for part, own_steps in parts:
            known = len(executed.steps)
            if part is executed:
                self._note_effects(event, message, own_steps)
            else:
                self._record(part, own_steps)
            self._check_duties(
                part._replace(steps=executed.steps[known:]) if known else part, len(parts) == 1 and not is_waiting
            )

    def _note_effects(self, event: ClusterEvent, message: Message | None, steps: Sequence[TraceStep]) -> None:
        if message is not None:
            self.messages.arrive(message)
        else:
            self._note_request(event)
        if self._confirmations and self.violation is None:
            if message is not None:
                self._confirmations.note_delivery(message)
            elif event.do == "read":
                self._confirmations.note_read(event.server, event.value)
        if event.crash_after is not None:
            self.crashed.add(event.server)
            self.clocks.stop(event.server)
        if event.do == "restart" and steps and self._may_have_crashed_before_commit(steps[0]):
            raise InconclusiveError(f"server {event.server} may have crashed before a commit that its step reports")
        self._record(self.executed[-1], steps)

    def _may_have_crashed_before_commit(self, start: TraceStep) -> bool:
        """Return whether a restarted leader lacks an entry because it crashed before the commit that it reported.

        A sole voter may send a new entry to a learner, write it, and commit it, all in one step. If it crashes after
        the message, the adapter still reports the whole step. Only an answer or a message shows that the commit came
        before the write.
        """
        last = next(
            (executed for executed in reversed(self.executed[:-1]) if executed.event.server == start.server), None
        )
        if last is None or last.event.crash_after is None or not last.steps:
            return False
        shown = [getattr(message, "commit", 0) for step in last.steps for message in step.sends]
        has_answered = any(step.acknowledged or step.answers for step in last.steps)
        after = last.steps[-1].state
        is_new_entry_lost = after.role == "leader" and last.before.last <= start.state.last < after.commit
        return is_new_entry_lost and not has_answered and max(shown, default=0) <= start.state.last

    def _check_duties(self, executed: Executed, is_whole_reaction: bool = True) -> None:
        if self._is_judged and self.violation is None:
            known = len(self.duties.neglects)
            view = self._view_after(executed)
            self.duties.observe(len(self.executed) - 1, executed.event, executed.message, executed.steps, view)
            neglects = self.duties.neglects[known:]
            if not is_whole_reaction:  # another part may meet this input's duties, but not those of earlier inputs
                neglects = [neglect for neglect in neglects if neglect.event != executed.event]
                self.duties.neglects[known:] = neglects
            executed.deviations.extend(self.deviation_of(neglect) for neglect in neglects if neglect.is_promised)

    def _view_after(self, executed: Executed) -> ReportedServer:
        """Return a server's state and log after an event, for checking whether it has done what Raft requires."""
        server = executed.event.server
        view = self.duties.history.views[server]
        is_same = self.states[server] == view.state and self.pending[server] == view.pending
        if is_same and not any(step.log or step.applied or step.event == "start" for step in executed.steps):
            return view
        return self._view_of(server)

    def _view_of(self, server: str) -> ReportedServer:
        state = self.states[server]
        applied = self.applied[server] if "applied" in self.can else state.last_committed
        return view_of(server, state, self.logs[server], applied, self.pending[server], self._first_configuration)

    def deviation_of(self, neglect: Neglect) -> Deviation:
        executed = self.executed[neglect.position]
        event = describe_event(executed.event, executed.message)
        steps = len(self.steps) - sum(len(later.steps) for later in self.executed[neglect.position + 1 :])
        first = Violation(f"step {steps:,}", event, neglect.duty.name, str(neglect), executed.before.described())
        return Deviation(first, neglect.duty.name, is_unsafe=False, is_neglect=True)

    def _note_request(self, event: ClusterEvent) -> None:
        """Update what the judge tracks by itself about a server, such as whether it is crashed or paused."""
        server = event.server
        match event.do:
            case "crash":
                self.crashed.add(server)
                self.clocks.stop(server)
                self.failed.discard(server)
                self.pending[server] = self._synced[server] = 0
            case "restart":
                self.crashed.discard(server)
                self.clocks.restart(server)
            case "pause":
                self.paused.add(server)
                self._note_unbounded_drift()
                self.clocks.stop(server)
            case "resume":
                self.paused.discard(server)
                self.clocks.restart(server)
            case "tick":
                self.clocks.tick(server)
            case "compact":
                is_behind = self.has_unapplied_entries(server)
                self.snapshots[server] = self.applied[server] if is_behind else self.states[server].last_committed
            case "sync":
                self._synced[server] += 1
            case "complete":
                self._synced[server] = max(0, self._synced[server] - 1)
            case "fail":
                self.failed.add(server)

    def _fail(self, requirement: str, reason: str) -> None:
        last = self.executed[-1]
        event = describe_event(last.event, last.message)
        self.violation = self.violation or Violation(
            f"step {len(self.steps) + 1:,}", event, requirement, reason, last.before.described()
        )

    def _record(self, executed: Executed, steps: Sequence[TraceStep]) -> None:
        """Check the state transitions that the adapter reports for an event, and update our copy of the cluster.

        Raises AdapterError if the adapter's report is invalid.
        """
        event = executed.event
        if event.do == "propose":
            self.validator.client_writes.note_request(event.value)
        try:
            if problem := mismatch(event, steps, executed.message):
                raise MalformedStepError(problem)
            for step in steps:
                if step.server not in self.logs:
                    raise MalformedStepError(f"unknown server {step.server!r}")
                self.messages.send(event.number, step.sends)
                timer = infer_timer(step, self.states[step.server]) if event.do == "tick" or step.timer else None
                self._judge(replace(step, event=timer) if timer else step, executed)
                self._update(step)
        except MalformedStepError as error:
            raise AdapterError(f"{self.adapter.name}: invalid response to {request_name(event)}: {error}") from error

    def _judge(self, step: TraceStep, executed: Executed) -> None:
        if self.is_stopped:
            return
        self.steps.append(step)
        executed.steps.append(step)
        if self._is_judged and self.violation is None:
            try:
                self.violation = self.validator.step(step)
            finally:  # a deviation may also leave the state unknown
                if self.validator.deviations and (deviations := self.validator.step_deviations):
                    executed.deviations.extend(deviations)
                    self.step_deviations[len(self.steps) - 1] = deviations
            if self.violation is None and step.timer and executed.deviations:
                events = (earlier for earlier in self.executed[:-1] if earlier.event.server == step.server)
                reactions = ((earlier.message, earlier.steps) for earlier in events)
                require_handled_on_receipt(step, self.validator.step_deviations, reactions)

    def _update(self, step: TraceStep) -> None:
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


def request_name(event: ClusterEvent) -> str:
    return "begin" if event.number == BEGIN else event.do


def mismatch(event: ClusterEvent, steps: Sequence[TraceStep], delivered: Message | None) -> str:
    """Check that the transitions (`steps`) that an adapter reports fit the event that it was asked to execute.

    Returns what is wrong, for example that they belong to another server, or "" if they fit.
    """
    do = request_name(event)
    received = 0
    for step in steps:
        if step.server != event.server and do != "begin":
            return f"a step of {step.server}, expected {event.server}"
        if step.event not in ALLOWED_STEPS.get(do, SPONTANEOUS):
            return f'unexpected step "{step.event}"'
        if step.read is not None and step.read != event.value:
            return "the step reports a different read from the one requested"
        if step.message is not None and delivered is not None:
            received += 1
            if received > 1:
                return 'expected at most one "receive" step'
            if step.message != delivered and (difference := describe_difference(step.message, delivered)):
                return f"the step reports a different message from the one delivered: {difference}"
    needed = "start" if do == "restart" else do
    if (do == "restart" or do in WRITE_EVENTS) and [step.event for step in steps].count(needed) != 1:  # type: ignore[arg-type]
        return f'expected exactly one "{needed}" step'
    return ""
