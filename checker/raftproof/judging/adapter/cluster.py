"""Control a library's cluster through its adapter: execute events, and pass the reported steps to the checks."""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from raftproof.common.wording import printable
from raftproof.judging.adapter.checks import Checks, RunChecker
from raftproof.judging.adapter.clocks import (
    MAX_AWAITED_TIMEOUTS,
    DriftingClocks,
    duration_of,
    has_timed_out,
    infer_timer,
)
from raftproof.judging.adapter.interrupted_steps import InterruptedStep, kept_by, split_at_lost_write
from raftproof.judging.adapter.lasting_faults import LastingFaults
from raftproof.judging.adapter.protocol import (
    BEGIN,
    Adapter,
    AdapterError,
    AdapterResponse,
    ClusterEvent,
    ClusterSetup,
    EventKind,
    StoppedError,
    ask_adapter,
    begin_run,
    without_helpers,
)
from raftproof.judging.adapter.record import Executed, RunRecord
from raftproof.judging.adapter.responses import WRITE_EVENTS, mismatch, request_name
from raftproof.judging.adapter.support import PAUSE_EVENTS, Support
from raftproof.judging.adapter.wrappers import contract_of
from raftproof.judging.findings.symptoms import TIMELY_RESPONSES, VALID_RESPONSES
from raftproof.oracle.errors import InconclusiveError, MalformedStepError, NoResponseError
from raftproof.oracle.trace_format import Message, TraceStep
from raftspec import properties

EventFilter = Callable[["AdapterCluster", ClusterEvent], bool]
"""Called before each event. If it returns True, it has acted in place of the event, which then counts as executed."""

EventHook = Callable[["AdapterCluster", ClusterEvent, bool], None]
"""Called after each event, with whether the event was possible. It can end a run by raising an exception."""


class AdapterCluster:
    """A cluster of the library under test. It starts with empty disks, and changes only when an event is executed.

    The constructor raises AdapterError if the adapter cannot begin the run, and InconclusiveError if it does not
    respond.

    Args:
        stops_at_violation: If False, events go on after a violation, without checks. A failure of the library cannot
            be passed over in this way, so it raises StoppedError.

    Attributes:
        support: What the adapter supports in this run.
        messages: The network.
        clocks: Decides which servers may tick, in a run with ticks.
        faults: The lasting faults that a schedule has injected.
        record: All that has happened so far, with the servers' current states.
        checker: Checks each step and the servers' duties.
    """

    def __init__(
        self,
        adapter: Adapter,
        setup: ClusterSetup,
        checks: Checks = "specification",
        *,
        before_event: EventFilter | None = None,
        after_event: EventHook | None = None,
        stops_at_violation: bool = True,
    ) -> None:
        response = begin_run(adapter, setup)
        self.adapter = adapter
        self.setup = setup
        self.servers = setup.servers
        self.support = Support(adapter.name, setup, response, contract_of(adapter))
        self.record = RunRecord(setup, self.support)
        self.messages = self.record.messages
        self.clocks = DriftingClocks(self.servers, response.clock.max_drift if response.clock else 0)
        self.faults = LastingFaults()
        self.checker = RunChecker(self.record, checks)
        self.before_event = before_event
        self.after_event = after_event
        self._stops_at_violation = stops_at_violation
        self._deliveries: dict[tuple[str, str | int | None], Executed] = {}
        self._interrupted: dict[str, InterruptedStep] = {}
        self._note_steps(self.record.start, response.steps or ())
        if sorted(self.record.states) != sorted(self.servers):
            raise AdapterError(f"{adapter.name}: invalid response to begin: expected one start of each server")
        self.checker.begin()

    @property
    def next_number(self) -> int:
        """The sequence number for the next event, which is greater than the numbers of all earlier events."""
        return 1 + (self.record.executed[-1].event.number if self.record.executed else BEGIN)

    @property
    def is_stopped(self) -> bool:
        """Whether a violation has ended the run, so that no more events can be executed."""
        return self.record.violation is not None and self._stops_at_violation

    @property
    def connected(self) -> list[str]:
        """The running servers that can both send and receive."""
        return [server for server in self.record.running if server not in self.faults.muted | self.faults.deaf]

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

    def restart_crashed(self, staying_down: Collection[str] = ()) -> None:
        for server in sorted(self.record.crashed.difference(staying_down)):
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
        if self.before_event is not None and self.before_event(self, event):
            return True
        is_executed = self._execute(event, extra)
        if self.after_event is not None:
            self.after_event(self, event, is_executed)
        return is_executed

    def _execute(self, event: ClusterEvent, extra: Mapping[str, Any] | None) -> bool:
        message = self.messages.find(event) if event.do == "deliver" else None
        if not self._is_possible(event, message):
            return False
        if event.hears_leader and "hears_leader" not in self.support.can:
            event = replace(event, hears_leader=False)
        if event.crash_after is not None and "crash_after" not in self.support.can:  # scheduled for another adapter
            is_executed = self.execute(replace(event, crash_after=None))
            return is_executed and self.execute(ClusterEvent(event.number, "crash", event.server))
        is_duplicate = message is not None and message.id in self.messages.delivered
        self.record.executed.append(Executed(event, self.record.states[event.server], message, is_duplicate, [], []))
        self.record.request_counts.append(len(self.record.requests))
        if event.do in PAUSE_EVENTS:
            self._note_request(event)
            return True
        request = event.request(message.id if message else None)
        try:
            if event.do in self.support.made_of_ticks:
                self._tick_until_timer(event)
                self.checker.check_duties(self.record.executed[-1])
            else:
                response = self._ask(request | dict(extra) if extra else request)
                if response.steps is None:
                    return self._on_unsupported(event, response.unsupported or "")
                self.checker.duties.note_tasks(event.server, response)
                self._note_response(event, message, response.steps)
                self.checker.duties.note_threads(event.server, response.waits)
        except StoppedError as error:
            self._on_stop(event, error)
        except (AdapterError, NoResponseError) as error:
            requirement = VALID_RESPONSES if isinstance(error, AdapterError) else TIMELY_RESPONSES
            self.record.note_failure(requirement, str(error))
            raise
        except InconclusiveError as error:
            self.record.abandoned_because = str(error)
            raise
        return True

    def _on_unsupported(self, event: ClusterEvent, reason: str) -> bool:
        """Handle the adapter's answer that it does not support an event. Return whether a fallback has executed it.

        Only timeouts and heartbeats have a fallback: if the library runs its own timers, we advance the server's clock
        until the timer fires. Any other unsupported event is dropped from the run's history.
        """
        self.record.executed.pop()
        self.record.request_counts.pop()
        if event.do not in ("timeout", "heartbeat") or not self.support.has_ticks:
            self.support.unsupported[event.do] = printable(reason)
            return False
        self.support.made_of_ticks.add(event.do)
        self.support.note_unbounded_drift()
        return self.execute(event)

    def _tick_until_timer(self, event: ClusterEvent) -> None:
        """Make a server's election or heartbeat timer fire, by advancing its clock while all others stand still."""
        executed = self.record.executed[-1]
        leads = executed.before.role == "leader"
        periods = MAX_AWAITED_TIMEOUTS if event.do == "timeout" and not leads else 1
        tick = replace(event, do="tick", crash_after=None)
        for left in reversed(range(periods * duration_of(event.do, self.support.clock))):
            steps = self._ask(tick.request()).steps
            if steps is None:
                raise AdapterError(f'{self.adapter.name} declares "own_timers": expected it to support "tick"')
            is_last = not left or any(has_timed_out(step, self.record.states[event.server]) for step in steps)
            if is_last and event.crash_after is not None:
                tick = replace(event, do="tick")
                steps = self._repeat_with_crash(tick)
            self._note_steps(executed._replace(event=tick), steps)  # the copy shares the lists of steps and deviations
            if is_last or self.is_stopped:
                return

    def _repeat_with_crash(self, tick: ClusterEvent) -> tuple[TraceStep, ...]:
        """Redo the last clock tick with a crash in the middle, by replaying the run from its start.

        A test may want a server to crash while it handles a timeout. We learn which tick fires the timeout only by
        executing that tick, and then it is too late to inject the crash.
        """
        self.record.requests.pop()
        for request in self.record.requests:
            self.adapter.ask(request)
        self._note_crash(tick.server)
        return self._ask(tick.request()).steps or ()

    def _on_stop(self, event: ClusterEvent, error: StoppedError) -> None:
        """Report a server's panic or exit as a violation, unless we have injected a disk error on that server.

        A server may stop after a disk error, so that case is treated as an ordinary crash.
        """
        if event.do != "fail" and event.server not in self.record.failed:
            self.record.failure = self.record.failure or error.essence
            self.record.note_failure(properties.NO_PANIC.name, str(error))
            if not self._stops_at_violation:
                raise error
        elif event.do == "crash":
            self.record.abandoned_because = f"the whole adapter has stopped after a failed write: {error}"
            raise InconclusiveError(self.record.abandoned_because)
        else:
            self.record.failed.add(event.server)
            self.execute(ClusterEvent(event.number, "crash", event.server))

    def _is_possible(self, event: ClusterEvent, message: Message | None) -> bool:
        record, server = self.record, event.server
        if self.is_stopped or not self.support.allows(event.do):
            return False
        if event.do == "deliver" and (message is None or self.faults.loses(message)):
            return False
        if (server in record.paused) != (event.do == "resume"):
            return False
        if event.to == "learner" and "learners" not in self.support.can:
            return False
        if event.do == "apply" and not record.has_unapplied_entries(server):
            return False
        if event.do == "tick" and not self.clocks.may_tick(server):
            return False
        if event.do in WRITE_EVENTS and server not in record.crashed:
            pending, synced = record.pending[server], record.synced[server]
            may_block = self.setup.options.pending_writes and "blocking_writes" in self.support.can
            may_fail = synced == 0 if pending else may_block
            return {"sync": synced < pending, "complete": pending > 0, "fail": may_fail}[event.do]
        return (server in record.crashed) == (event.do == "restart")

    def _ask(self, request: dict[str, Any]) -> AdapterResponse:
        """Send a request to the adapter, and return the response. Raises StoppedError if the library fails."""
        self.record.requests.append(request)
        self.record.traceback = ()
        response = ask_adapter(self.adapter, request)
        if response.error is not None:
            self.record.traceback = without_helpers(response.traceback)
            raise StoppedError(response.error)
        return response

    def _note_response(self, event: ClusterEvent, message: Message | None, steps: Sequence[TraceStep]) -> None:
        """Record and check the steps reported for an event. With threads, they may belong to earlier deliveries."""
        executed = self.record.executed[-1]
        parts: list[tuple[Executed, list[TraceStep]]] = [(executed, [])]
        if message is not None and "threads" in self.support.can:
            self._deliveries[event.server, message.id] = executed
        for position, step in enumerate(steps):
            delivery = self._deliveries.get((event.server, step.message.id)) if step.message else None
            if delivery is not None and (position or delivery is not executed):
                late_event = replace(delivery.event, number=event.number)
                parts.append((executed._replace(event=late_event, message=delivery.message), []))  # shares its lists
            parts[-1][1].append(step)
        is_waiting = message is not None and "threads" in self.support.can and not any(step.message for step in steps)
        for part, own_steps in parts:
            known = len(executed.steps)
            if part is executed:
                self._note_effects(event, message, own_steps)
            else:
                self._note_steps(part, own_steps)
            is_whole_reaction = len(parts) == 1 and not is_waiting
            self.checker.check_duties(part._replace(steps=executed.steps[known:]) if known else part, is_whole_reaction)

    def _note_effects(self, event: ClusterEvent, message: Message | None, steps: Sequence[TraceStep]) -> None:
        if message is not None:
            self.messages.arrive(message)
        else:
            self._note_request(event)
        self.checker.note_input(event, message)
        if event.crash_after is not None:
            self._note_crash(event.server)
        if event.do == "restart" and steps and event.server in self._interrupted:
            steps = [self._note_recovered(self._interrupted.pop(event.server), steps[0]), *steps[1:]]
        if event.do == "restart" and steps and may_have_crashed_before_commit(self.record, steps[0]):
            raise InconclusiveError(f"server {event.server} may have crashed before a commit that its step reports")
        self._note_steps(self.record.executed[-1], steps)

    def _note_recovered(self, interrupted: InterruptedStep, start: TraceStep) -> TraceStep:
        """Record the steps that a restart shows to have happened before the crash. Return the start that follows."""
        steps, start = interrupted.recover(start)
        if steps:
            executed = self.record.executed
            earlier = interrupted.executed._replace(steps=[], deviations=[])
            executed[-1] = executed[-1]._replace(before=steps[-1].state, interrupted=earlier)
            try:
                self._note_steps(earlier, steps)
            finally:
                executed[-1].steps.extend(earlier.steps)
                executed[-1].deviations.extend(earlier.deviations)
        return start

    def _note_request(self, event: ClusterEvent) -> None:
        self.record.note_request(event)
        match event.do:
            case "tick":
                self.clocks.tick(event.server)
            case "crash" | "pause":
                self.clocks.stop(event.server)
            case "restart" | "resume":
                self.clocks.restart(event.server)

    def _note_crash(self, server: str) -> None:
        """Note a crash within a step. It is no event of its own."""
        self.record.crashed.add(server)
        self.clocks.stop(server)

    def _note_steps(self, executed: Executed, steps: Sequence[TraceStep]) -> None:
        """Record the steps that the adapter reports for an event, and have them checked.

        Raises AdapterError if the adapter's report is invalid.
        """
        record, event = self.record, executed.event
        try:
            if problem := mismatch(event, steps, executed.message):
                raise MalformedStepError(problem)
            seen = split_at_lost_write(steps, executed)
            for step in steps[:seen]:
                if step.server not in record.logs:
                    raise MalformedStepError(f"unknown server {step.server!r}")
                self.messages.send(event.number, step.sends)
                if not self.is_stopped:
                    timer = infer_timer(step, record.states[step.server]) if event.do == "tick" or step.timer else None
                    named = replace(step, event=timer) if timer else step
                    record.steps.append(named)
                    executed.steps.append(named)
                    self.checker.check_step(named, executed)
                record.note_step(step)
            if seen < len(steps):
                before, log = record.states[event.server], tuple(record.logs[event.server])
                self._interrupted[event.server] = InterruptedStep(executed, steps[seen:], before, log)
        except MalformedStepError as error:
            raise AdapterError(f"{self.adapter.name}: invalid response to {request_name(event)}: {error}") from error


def may_have_crashed_before_commit(record: RunRecord, start: TraceStep) -> bool:
    """Return whether a restarted leader lacks an entry because it crashed before the commit that it reported.

    A sole voter may send a new entry to a learner, write it, and commit it, all in one step. If it crashes after
    the message, the adapter still reports the whole step. Only an answer or a message shows that the commit came
    before the write.
    """
    own = (executed for executed in reversed(record.executed[:-1]) if executed.event.server == start.server)
    last = next(own, None)
    if last is None or last.event.crash_after is None or not last.steps:
        return False
    shown = [getattr(message, "commit", 0) for step in last.steps for message in step.sends]
    has_answered = any(step.acknowledged or step.answers for step in last.steps)
    after = last.steps[-1].state
    kept = kept_by(start, record.logs[start.server])  # a sole voter may append another entry as it starts
    is_new_entry_lost = after.role == "leader" and last.before.last <= kept < after.commit
    return is_new_entry_lost and not has_answered and max(shown, default=0) <= kept
