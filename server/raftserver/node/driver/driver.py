"""Run one server of a cluster: pass all events to the core as inputs, and execute the core's outputs.

Everything runs on one event loop. Each iteration of the driver passes all queued inputs to the core, makes all records
durable with one fsync, and only then sends messages, applies entries and answers clients. So no output is executed
before the Persist outputs that precede it are durable, and many clients share an fsync (group commit).

One exception saves a commit from waiting for two consecutive fsyncs (thesis 10.2.1). If a leader has only appended
uncommitted entries, it sends them first and then writes them in parallel with its followers. The next iteration begins
after that write, so the leader counts only durable entries toward a commit.

A large entry is applied in slices while later iterations run, so the state machine may be behind the commit index.

If an invariant is violated, or the disk or the state machine fails, `run` raises and no client is answered.
"""

import asyncio
import os
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from random import Random
from typing import Any

from msgspec.structs import replace

from raftimpl.additions import added_classes, describe_addition
from raftimpl.core import types as core
from raftimpl.core.checks import INVARIANTS, summary
from raftimpl.core.raft import Raft
from raftimpl.description import STANDARD, Description
from raftimpl.features import Feature
from raftserver.common.codec import ENCODER
from raftserver.common.json_logging import logger
from raftserver.node.driver.applier import Applier, ClientRequests, MachineOutput
from raftserver.node.driver.horizon_start import are_upgraded, first_horizon
from raftserver.node.driver.inbox import Inbox
from raftserver.node.driver.interfaces import Disk, Transport
from raftserver.node.driver.learner_throttle import CatchUpThrottle
from raftserver.node.driver.message_checks import MessageFilter, adds_writes, is_stale_transfer, require_no_lost_entries
from raftserver.node.driver.pending_changes import PendingChanges, change_in
from raftserver.node.driver.pending_requests import PendingReads, PendingWrites, Stage, first_read_id
from raftserver.node.driver.proposer import Proposer
from raftserver.node.driver.replica_comparison import ReplicaComparison
from raftserver.node.driver.request_window import RequestWindow
from raftserver.node.driver.shared_entries import with_plain_entries, with_shared_entries
from raftserver.node.driver.snapshotter import Snapshotter, replica_from_disk, state_from_disk
from raftserver.node.driver.timeout_causes import TimeoutCauses
from raftserver.node.driver.timers import LoopTimers
from raftserver.node.driver.trace_recorder import StepRecorder
from raftserver.node.driver.work_queue import WorkQueue
from raftserver.node.errors import (
    ConfigurationError,
    DiskError,
    OutcomeUnknownError,
    Reason,
    RemovedError,
    RequestFailedError,
    RequestRefusedError,
)
from raftserver.node.limits import Limits, Timing
from raftserver.node.membership import MembershipView, is_current, membership_view_of, needless_guests
from raftserver.node.records import ClusterId, Member, ReplicaReport
from raftserver.node.replica import NO_BATCH, NewMachine, Replica

RECONNECT_ELECTION_TIMEOUTS = 2
"""For how many election timeouts a leader keeps the log entries that a disconnected follower still needs."""

REMOVED = (
    "this server was removed from the cluster, by a membership change or by a forced new cluster at another server."
    " To let it join again, add it as a new member, with a new data directory"
)

WRONG_LOOP_ADVICE = "in other threads, use `BlockingNode` or asyncio.run_coroutine_threadsafe"

FORKED = "a forked process cannot use the node of its parent: start the node after the fork"


class Driver:
    """Runs the core of one server. `run` serves until `stop`; the other coroutines are for its clients.

    `members` lists the members that were known when the data directory was created. `design` describes the class of
    `raft`.
    """

    applier_class = Applier
    """The class that applies committed entries. Mutants replace it."""

    proposer_class = Proposer
    """The class that passes client requests to the core. Mutants replace it."""

    stops_at_contradictions = False
    """Whether to stop if a message contradicts this server's state. Only for tests: in production, one faulty server
    could stop all others."""

    def __init__(
        self,
        raft: Raft,
        server: int,
        new_machine: NewMachine,
        disk: Disk,
        transport: Transport,
        timing: Timing,
        limits: Limits,
        random: Random | None = None,
        recorder: StepRecorder | None = None,
        members: Iterable[Member] = (),
        design: Description = STANDARD,
    ) -> None:
        self._loop = loop = asyncio.get_running_loop()  # nothing here has a lock, so other loops are refused
        self._process = os.getpid()
        self.raft = raft
        self.design = design
        self._invariants = {name: holds for name, holds in INVARIANTS.items() if not design.waives(name)}
        self.disk = disk
        self.transport = transport
        self.new_machine = new_machine  # a snapshot is loaded into a new machine, while the old one serves reads
        self.timing = timing
        self.limits = limits
        self.random = random or Random()  # the source of timeouts and ids, so that a simulation can repeat them
        self.state = state_from_disk(raft, server, disk)  # within an iteration, it is ahead of the disk
        replica = replica_from_disk(disk, self.state.commit_index, new_machine)  # never ahead of the commit index
        self._recorded_members = tuple(members)  # the replica has only the members that a change has touched

        # An iteration
        self._inbox = Inbox(limits)
        self._wakeup = asyncio.Event()  # set whenever another iteration may have work
        self._outputs: list[core.Output] = []  # of this iteration; most wait for its fsync
        self._timers = LoopTimers(loop, timing, raft, self.state, self.random, self.enqueue, self.tick, self.fail)
        self.stopping = asyncio.Event()  # once set, it stays so: a restart makes a new driver
        self.failure: Exception | None = None  # the first one, because later ones may only be its effects

        # The requests of this server's clients
        last_batch = replica.sessions.get(server, NO_BATCH)
        writes = PendingWrites(loop, server, disk.incarnation, last_batch, limits, timing)
        reads = PendingReads(loop, first_read_id(server, disk.incarnation), timing, limits)
        self.pending_changes = PendingChanges()
        self._clients = ClientRequests(writes, reads, self.pending_changes)
        self._filter = MessageFilter(reads)
        self.throttle = CatchUpThrottle(loop, timing, raft, self.state)  # slows writes while a learner falls behind

        # The state machine
        self._snapshotter = Snapshotter(disk, timing, limits, replica, Feature.SNAPSHOTS not in design.omits)
        self.applier = self._new_applier(replica)
        self._window = RequestWindow(self.applier, timing, limits)
        self._horizon_term = 0  # the last term in which this server has appended a `FirstHorizon`
        self.comparison = ReplicaComparison(server, self.applier, disk, transport, timing, limits)
        self._proposer = self._new_proposer()
        self._timeout_causes = self._new_timeout_causes()
        writes.explain = self._timeout_causes.explain
        self.membership_view = self._view_of(self.state.log.configuration_at(self.state.commit_index))

        # Observers
        self._changed = asyncio.Event()  # never left set: it wakes only those who wait already
        self._announced_leader: int | None = None
        self.leader_changes = 0  # since the start; a leader that this server never heard of does not count
        self.answer: Callable[[int], float | None] = lambda _: None  # both hooks: see `Node.set_hooks`
        self.on_sync: Callable[[float], None] = lambda _: None
        self._recorder = recorder
        self._clock = 0  # Lamport's; it advances only with a recorder, which orders the trace by it

    def _new_applier(self, replica: Replica) -> Applier:
        new_queue = partial(WorkQueue, self._loop, self.timing, self.fail)
        applier = self.applier_class(
            replica, self.new_machine, self.disk, self._snapshotter, self._clients, new_queue, self.limits
        )
        applier.on_configuration = self._update_membership_view
        applier.on_progress = self._on_machine_progress
        return applier

    def _new_proposer(self) -> Proposer:
        return self.proposer_class(
            self._clients,
            self.applier,
            self.comparison,
            self.throttle,
            self.timing,
            self.limits,
            self.design,
            state=lambda: self.state,
            step=self._step,
            wake=self._wakeup.set,
        )

    def _new_timeout_causes(self) -> TimeoutCauses:
        return TimeoutCauses(
            self.raft,
            self.applier,
            self.comparison,
            self.transport,
            self.timing,
            state=lambda: self.state,
            live_leader=lambda: self.live_leader,
            is_transferring=lambda: self._proposer.is_transferring,
        )

    @property
    def replica(self) -> Replica:
        return self.applier.replica

    # For clients

    def propose(self, command: object, request_id: str | None = None) -> asyncio.Future[Any]:
        """Replicate a command; the future gets its result when this server has applied it: see `Node.propose`."""
        self.require_serving()
        return self._proposer.add_write(command, request_id)

    def issue_request_id(self) -> str:
        """Return a new request id, whose position is that of this server's replica. Any thread may call this."""
        replica = self.replica
        return replica.requests.issue(replica.applied_index, self.random)

    async def confirm_read(self, is_health_check: bool = False) -> None:
        """Wait until this server has applied all writes acknowledged before the call (ReadIndex, thesis 6.4).

        Afterwards, each write that a local client abandoned before the call either has been applied or never will be.
        If the design has no reads, this waits for an empty batch instead, because backups and changes still need it.
        """
        self.require_serving()
        await self._proposer.add_read(is_health_check)

    def timeout_cause(self) -> str:
        """Return what a request that needs a commit, such as a membership change, is waiting for."""
        return self._timeout_causes.explain(Stage.APPLY if self.applier.queued_reads else Stage.COMMIT)

    def read_timeout_cause(self) -> str:
        """Return what the oldest pending read is waiting for."""
        return self._proposer.explain_read()

    def require_features(self, *features: Feature) -> None:
        """Refuse a request that the rules would ignore until it times out."""
        design = self.design
        for feature in features:
            if design.lacks_reads if feature is Feature.READS else feature in design.omits:
                raise RequestRefusedError(Reason.OMITTED, f"{design.public_name} has no {feature}")

    def require_own_loop(self) -> None:
        if os.getpid() != self._process:
            raise RequestRefusedError(Reason.WRONG_LOOP, FORKED)
        if asyncio.get_running_loop() is not self._loop:
            raise RequestRefusedError(Reason.WRONG_LOOP, WRONG_LOOP_ADVICE)

    def require_running(self) -> None:
        self.require_own_loop()
        if self.is_stopping:
            raise RequestRefusedError(Reason.STOPPED, self.reason_to_stop)

    def require_serving(self) -> None:
        self.require_running()
        if self.disk.divergence:
            raise RequestRefusedError(Reason.DIVERGED, self.comparison.problem)

    @property
    def is_stopping(self) -> bool:
        return self.stopping.is_set()

    @property
    def is_running(self) -> bool:
        return not self.is_stopping and os.getpid() == self._process

    @property
    def reason_to_stop(self) -> str:
        """Why the driver has failed. Empty while the driver is running, and after a normal `stop`."""
        return str(self.failure or "") if os.getpid() == self._process else FORKED

    async def move_leader(self, target: int) -> None:
        """Transfer leadership; return when another server leads (thesis 3.10).

        Local and forwarded writes are held meanwhile, because the next leader must first receive the whole log. Reads
        continue.
        """
        self.require_running()
        if not self.is_leader:
            raise RequestRefusedError(Reason.NOT_LEADER)
        if target == self.state.id:
            return
        self._proposer.is_transferring = True
        try:
            async with asyncio.timeout(self.timing.election_timeout * 2):
                while self.state.role is core.Role.LEADER or self.state.leader_id is None:
                    self.enqueue(core.TransferLeadership(target))
                    await asyncio.sleep(self.timing.heartbeat_interval)
        except TimeoutError:
            raise OutcomeUnknownError(Reason.TRANSFER_TIMED_OUT) from None
        finally:
            self._proposer.is_transferring = False
            self._wakeup.set()  # held writes may continue

    async def measure_read(self) -> float | None:
        """Return how many seconds a linearizable read takes now, or None if the read fails."""
        began = self._loop.time()
        try:
            await self.confirm_read()
        except RequestFailedError:
            return None
        return self._loop.time() - began

    async def wait_for_change(self) -> None:
        """Wait until an entry is applied or the leader changes."""
        self.require_own_loop()
        await self._changed.wait()

    @property
    def is_leader(self) -> bool:
        return self.state.role is core.Role.LEADER

    @property
    def live_leader(self) -> int | None:
        return self._timers.live_leader if self.is_running else None

    @property
    def pending(self) -> int:
        return len(self._clients.writes)

    # For the transport and the timers

    def enqueue(self, input: core.Input, clock: int = 0) -> None:
        """Queue an input for the core. For a message, `clock` is the sender's logical clock."""
        self._inbox.add(input, clock)
        self._wakeup.set()

    @property
    def has_capacity(self) -> bool:
        """Whether to receive more messages now. Otherwise they wait in the connections."""
        # An overloaded leader holds new writes instead, because it must still hear its followers.
        return self._inbox.has_capacity and (self.is_leader or not self.applier.is_behind)

    @property
    def is_restoring(self) -> bool:
        """Whether a received snapshot waits for the state machine. Further ones would pile up on the disk."""
        return self.applier.queued_restores > 0

    @property
    def is_leaderless(self) -> bool:
        return self._timers.is_leaderless

    def has_answered(self, peer: int) -> bool:
        return self._timers.has_answered(peer)

    def heard_from(self, sender: int) -> None:
        self._timers.on_activity(sender)

    def disconnected(self, sender: int) -> None:
        self._timers.on_disconnect(sender)

    def receive(self, sender: int, message: core.Message, clock: int = 0, replica: Replica | None = None) -> None:
        """Receive a message; `clock` is its sender's logical clock when it was sent.

        The snapshot of an InstallSnapshot message is already on disk; `replica` is its content, if already loaded.
        """
        self.enqueue(self._timers.on_message(sender, message), clock)
        if replica is not None and isinstance(message, core.InstallSnapshot):
            self.applier.loaded_replicas[message.snapshot.content] = replica

    def connected(self, peer: int) -> None:
        self.comparison.on_connected(peer)

    def receive_report(self, sender: int, report: ReplicaReport) -> None:
        require_no_lost_entries(self.state, sender, report)
        self.comparison.on_report(sender, report)
        if sender == self.state.leader_id:
            self.throttle.on_leader_report(report.learner_rate, self.state.log)

    def distrusted(self, by: Mapping[int, str]) -> None:
        """Stop if the servers that still accept this one are not a quorum.

        `by` maps each refusing server to its reason for believing that this server's disk has lost state. If only a
        minority refuses, the minority's disks may be at fault instead, unless this server's log is empty.
        """
        reason = next(iter(by.values()))
        if not self.state.log.last_index:
            self.fail(DiskError(f"the data directory of this server is empty: {reason}"))
        elif not self.raft.is_quorum(self.state, self.raft.configuration(self.state).voters - by.keys()):
            self.fail(DiskError(f"no quorum accepts this server: {reason}"))

    def on_damaged_snapshot(self, name: bytes) -> None:
        self._snapshotter.on_damaged(name)

    def on_removed(self) -> None:
        """Stop, because a peer has applied this server's removal. Leaders send no entries to removed servers."""
        known = self.membership_view.configuration
        me = {self.state.id}
        self.applier.stop()
        self._update_membership_view(core.Configuration(known.voters - me, known.learners - me, known.removed | me))

    def fail(self, error: Exception) -> None:
        if self.failure is None:
            self.failure = error
            log = logger.warning if isinstance(error, RemovedError) else logger.error
            log("the node stops", error=str(error), kind=type(error).__name__)
        self.stop()

    def stop(self) -> None:
        """Let `run` return."""
        self.stopping.set()
        self._wakeup.set()

    async def run(self) -> None:
        """Serve until `stop`. Raises the RaftError for which the server must stop, if any.

        Any other exception also stops the server, even in a timer callback, because a partly working server is worse
        than a stopped one.
        """
        if self._recorder:
            self._clock = self._recorder.started(self.state, self.disk.records)
        self.transport.start(self)
        self._update_membership_view(self.membership_view.configuration)
        self._timers.start()
        try:
            while not self.is_stopping:
                await self._wakeup.wait()
                await asyncio.sleep(0)  # lets other ready tasks add their inputs to this iteration
                self._wakeup.clear()
                await self._process_inputs()
            if self.failure is not None:
                raise self.failure
        except Exception as error:
            self.fail(error)
            raise
        finally:
            self.stop()
            self._timers.stop()
            self.applier.stop()
            self.pending_changes.abandon()
            self.disk.stop_waiting()
            self.applier.refuse_clients(Reason.STOPPED, str(self.failure or ""))
            self._notify()
            self._snapshotter.stop()

    async def _process_inputs(self) -> None:
        """Process one iteration's inputs, make the records durable, and execute the other outputs."""
        before = self.state
        records = self.disk.records
        self._step_inbox()
        has_new_leader = (before.leader_id, before.current_term) != (self.state.leader_id, self.state.current_term)
        if has_new_leader:
            self._on_new_leader()
        self._start_horizon()
        self._proposer.propose_pending()
        self.throttle.on_iteration(self.state.log)
        must_write = self.disk.records != records
        writes_last = must_write and self.raft.may_write_last(core.durable(before), self.state)
        if self._recorder:  # before any output, so that the trace has every step that others can see
            self._recorder.flush(visible_after=records if writes_last else None)
        if must_write and not writes_last:
            await self._sync()
        if (before.log.changes, before.log.snapshot) != (self.state.log.changes, self.state.log.snapshot):
            self._update_membership_view(self.membership_view.configuration)
        if self.state.commit_index != before.commit_index:
            await self._record_commit()  # before any client sees these entries
        self._execute_outputs()
        if has_new_leader:
            self.leader_changes += self.state.leader_id not in (None, before.leader_id)
            self._notify()
        if writes_last:
            await self._sync()
        if compaction := self._snapshotter.next_compaction(self.state, self.replica, self._is_needed_by_follower):
            self.enqueue(compaction)
        if not self._inbox:  # the core has ignored the snapshots that are left
            self.applier.loaded_replicas.clear()

    async def _sync(self) -> None:
        began = self._loop.time()
        self._timeout_causes.on_sync_begin()
        await self.disk.sync()
        self._timeout_causes.on_sync_end()
        self.on_sync(self._loop.time() - began)

    async def _record_commit(self) -> None:
        self.disk.record_commit(self.state.commit_index)
        if self.replica.awaits_cluster_id:
            # A server that forgets the id looks like a late initial member to other clusters with the same names.
            await self.disk.sync_commit_now()

    def _on_new_leader(self) -> None:
        self._proposer.on_new_leader()
        self.throttle.on_leader_report(None, self.state.log)  # the rate was the previous leader's measurement
        if self.is_leader and self.replica.awaits_cluster_id:  # before any follower can forward a batch
            keeps_horizon = all(report.keeps_horizon for report in self.comparison.reports.values())
            self._step(core.ClientRequest(ENCODER.encode(ClusterId(self.random.randrange(1, 2**64), keeps_horizon))))

    def _start_horizon(self) -> None:
        """As the leader of an upgraded cluster, tell the replicas to skip commands whose request ids are too old."""
        requests = self.replica.requests
        if requests.keeps_horizon or not self.is_leader or self._horizon_term == self.state.current_term:
            return
        if self.replica.awaits_cluster_id or self._proposer.holds_writes:
            return
        members = self.raft.configuration(self.state).members | self.membership_view.configuration.members
        if are_upgraded(members - {self.state.id}, self.comparison.reports, self.disk.seen_peers):
            self._horizon_term = self.state.current_term
            self._step(core.ClientRequest(ENCODER.encode(first_horizon(self.state.log, len(requests.records)))))

    def _is_needed_by_follower(self, index: int) -> bool:
        """Return whether this server leads and a live follower, even a silent one, still lacks the entry at `index`."""
        return self.is_leader and any(
            self.transport.is_connected(peer) or self._timers.has_answered(peer, RECONNECT_ELECTION_TIMEOUTS)
            for peer in self.raft.peers(self.state)
            if self.state.match_index[peer] < index
        )

    def _step_inbox(self) -> None:
        for queued, clock in self._inbox.take_inputs():
            input = self._updated(queued)
            is_write = isinstance(input, core.Receive) and isinstance(input.message, core.ForwardedRequest)
            if is_write and self._proposer.holds_writes:
                self._inbox.postpone(input, clock)
            elif (
                isinstance(input, core.Receive) and adds_writes(self.state, input.message) and self.applier.is_log_full
            ):
                self.heard_from(input.sender)  # the leader sends the entries again; votes and reads continue
            elif isinstance(input, core.Compact) and input.last_included_index == self.state.log.first_index - 1:
                self._replace_snapshot_file(input.content)
            else:
                self._step(input, clock)
        if self._inbox:
            self._wakeup.set()

    def _replace_snapshot_file(self, name: bytes) -> None:
        """Use a new file in place of a damaged snapshot of the same index. The core never reads the file's name."""
        log = replace(self.state.log, snapshot=replace(self.state.log.snapshot, content=name))
        self.state = state = replace(self.state, log=log)
        self.disk.append(core.Persist(state.current_term, state.voted_for, log.last_index + 1, snapshot=log.snapshot))

    def _updated(self, input: core.Input) -> core.Input:
        """Refresh a queued input, because a snapshot transfer may have ended or a leader been heard in the meantime."""
        if isinstance(input, core.HeartbeatTimeout):
            return core.HeartbeatTimeout(self.transport.snapshots_in_flight())
        if isinstance(input, core.Receive) and isinstance(input.message, core.VoteRequest):
            return self._timers.after_queue(input)
        return input

    def _step(self, input: core.Input, clock: int = 0) -> None:
        """Pass an input to the core. Refusing a message equals losing it, which Raft allows."""
        before = self.state
        try:
            if isinstance(input, core.Receive) and not self._filter.admit(before, input, clock, self.replica):
                return
            if self._is_stale_change(input) or is_stale_transfer(input, before.log, self.raft.first_configuration):
                return
            input = self._window.adjusted(input, before)
            step = self.raft.step(before, input)
            self.require(before, step)
        except core.MalformedInputError as error:
            if isinstance(input, core.Receive):
                self.transport.refuse(input.sender, str(error))
            return
        except core.InvariantViolationError as error:
            if self.stops_at_contradictions or not isinstance(input, core.Receive):
                raise
            self.transport.refuse(input.sender, str(error))
            self._timers.on_contradiction()
            return
        self._refuse_additions(step.outputs)
        self.state = with_shared_entries(step.state)
        for output in step.outputs:
            self._queue_output(with_plain_entries(output))
        if self._recorder:
            self._clock = max(self._clock, clock) + 1
            self._recorder.stepped(self._clock, before, input, step, self.disk.records)
        self._timers.on_step(input, self.state)

    def require(self, before: core.ServerState, step: core.Step) -> None:
        """Check a step against the invariants that the design has not waived. Tests of other checkers replace this."""
        for name, holds in self._invariants.items():
            if not holds(before, step):
                change = f"{summary(before)} became {summary(step.state)}"
                raise core.InvariantViolationError(f"server {before.id} violates {name!r}: {change}")

    def _refuse_additions(self, outputs: tuple[core.Output, ...]) -> None:
        """Stop rather than drop a part of an output. The check at the start sees only what a short trial reaches."""
        for added in added_classes(outputs) if type(self.raft) is not Raft else ():
            raise ConfigurationError(f"the rules use {describe_addition(added)}, which a node would drop")

    def _queue_output(self, output: core.Output) -> None:
        if isinstance(output, core.Restore):
            self.comparison.on_snapshot_from(self.state.leader_id)  # now, so that it is durable before the snapshot is
        if isinstance(output, core.Persist):
            self.disk.append(output)
        else:
            self._outputs.append(output)

    def _is_stale_change(self, input: core.Input) -> bool:
        change = change_in(input) if self.is_leader else None  # only the leader's log tells whether it is current
        return change is not None and not is_current(change, self.replica, self.state.log)

    # Outputs

    def _execute_outputs(self) -> None:
        outputs = self._outputs
        self._outputs = []
        for_machine: list[MachineOutput] = []
        for output in outputs:
            match output:
                case core.Send(_, core.InstallSnapshot()) if self.disk.divergence:
                    pass  # a diverged state must not spread; the next leader sends its own snapshot
                case core.Send(to, message):
                    self.transport.send(to, message, self._clock)
                case core.ResetElectionTimer():
                    self._timers.reset_election()
                case core.RefuseNoLeader():
                    self._proposer.on_no_leader()
                case core.Apply() | core.Restore() | core.ReadReady():
                    for_machine.append(output)
        if for_machine:
            self.applier.execute(for_machine)

    def _on_machine_progress(self, has_changed: bool) -> None:
        self._wakeup.set()  # to propose the next batch, and send the next ReadIndex request
        if has_changed:
            self._notify()

    def _view_of(self, configuration: core.Configuration | None) -> MembershipView:
        configuration = configuration or self.raft.first_configuration
        return membership_view_of(self.state.id, self._recorded_members, configuration, self.replica, self.state.log)

    def _update_membership_view(self, configuration: core.Configuration | None) -> None:
        self.membership_view = self._view_of(configuration)
        self.transport.set_membership_view(self.membership_view)
        if self.state.id in self.membership_view.configuration.removed:
            self.disk.record_removal()  # otherwise, removed servers could restart and form a quorum among themselves
            self.fail(RemovedError(REMOVED))

    def _notify(self) -> None:
        self._announced_leader = self._timers.live_leader
        self._changed.set()
        self._changed.clear()

    # Time

    def tick(self) -> None:
        """Handle timeouts; called about once a heartbeat interval."""
        self._timeout_causes.on_tick()
        self._window.on_tick(self._loop.time(), self.comparison.reports.values())
        self._proposer.on_tick()
        self.disk.sync_commit()
        self.throttle.on_tick(self.membership_view, self.state)
        self.comparison.announce_learner_rate(self.throttle.learner_rate if self.is_leader else None)
        self.comparison.tick(self.state, self.membership_view)
        self.applier.tick()
        if self._timers.live_leader != self._announced_leader:
            self._notify()
        if self.transport.guests and self.state.leader_id is not None and self._timers.hears_leader:
            for guest in needless_guests(self.raft, self.state, self.transport.guests, self._timers.has_answered):
                self.transport.forget_guest(guest)
        self._wakeup.set()  # held writes may continue
