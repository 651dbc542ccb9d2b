"""Run one server of a cluster: pass all events to the core as inputs, and execute the core's outputs.

Everything runs on one event loop. Each round passes all queued inputs to the core, makes all records durable with one
fsync, and only then sends messages, applies entries and answers clients. So no output is executed before the Persist
outputs that precede it are durable, and many clients share an fsync (group commit).

A large entry is applied in slices while later rounds run, so the state machine may be behind the core's commit index.

A node stops if an invariant is broken or the disk fails: `run` raises, and clients get no more answers.
"""

import asyncio
from collections import deque
from collections.abc import Iterable, Mapping
from contextlib import suppress
from itertools import islice
from random import Random

from msgspec.structs import replace
from prometheus_client import Histogram

from raftimpl.codec import ENCODER
from raftimpl.core import types as core
from raftimpl.core.checks import require_invariants
from raftimpl.core.raft import Raft
from raftimpl.server.config.limits import Limits, Timing
from raftimpl.server.errors import DiskError, RemovedError
from raftimpl.server.membership import Proposal, is_current, outruns_joiner, roster_of
from raftimpl.server.node.interfaces import Disk, Transport
from raftimpl.server.node.lessor import Lessor
from raftimpl.server.node.message_checks import bytes_in, is_useful
from raftimpl.server.node.pending_requests import PendingReads, PendingWrites, first_read_id
from raftimpl.server.node.recorder import Recorder
from raftimpl.server.node.snapshotter import Snapshotter, load_machine, machine_from_disk
from raftimpl.server.node.timers import Timers
from raftimpl.server.node.work_queue import WorkQueue
from raftimpl.store import errors
from raftimpl.store.contents import Steps
from raftimpl.store.errors import RequestError
from raftimpl.store.machine import NO_BATCH, Machine, decode_member_change
from raftimpl.store.requests import LeaseExpire, Member, MemberChange, Response, Write

FSYNC_METRIC = "etcd_disk_wal_fsync_duration_seconds"

FSYNC_BUCKETS_S = [0.001 * 2**power for power in range(14)]
"""The same as in etcd."""

LEADERLESS_ELECTION_TIMEOUTS = 3
"""Time without a leader after which a server doubts its roster. An ordinary election is over sooner."""

REMOVED = (
    "this server was removed from the cluster, by `etcdctl member remove` or by --force-new-cluster at another server."
    " To let it join again, add it as a new member, with a new data folder"
)


class Node:
    """One server of a cluster. `run` serves until `stop`; the other coroutines are for its clients.

    `members` are the known ones when the data folder was created.
    """

    require = staticmethod(require_invariants)
    """Checks the invariants after every step. Tests of other checkers replace it."""

    stops_at_contradictions = False
    """Whether to stop if a message contradicts this server's state. Only for tests: in production, one faulty server
    could stop all others."""

    def __init__(
        self,
        raft: Raft,
        server: int,
        disk: Disk,
        transport: Transport,
        timing: Timing,
        limits: Limits,
        random: Random | None = None,
        recorder: Recorder | None = None,
        members: Iterable[Member] = (),
    ) -> None:
        loop = asyncio.get_running_loop()
        self.raft = raft
        self.disk = disk
        self.transport = transport
        # Raft may forget the commit index, but clients would then see old data until there is a leader.
        started = raft.start(server, disk.durable)
        self.state = replace(started, commit_index=max(started.commit_index, disk.commit_index or 0))
        self.machine = machine_from_disk(disk, self.state.commit_index)
        self.random = random or Random()
        self.lessor = Lessor(loop.time)
        self.leader_changes = 0
        self.failed_proposals = 0
        self.fsyncs = Histogram(FSYNC_METRIC, "Durations of fsyncs.", buckets=FSYNC_BUCKETS_S, registry=None)
        self.timing = timing
        self.limits = limits
        self._loop = loop
        self._recorder = recorder
        self._clock = 0  # logical: see `raftimpl.server.node.recorder`
        self._inbox: deque[tuple[core.Input, int]] = deque()  # each input with its sender's logical clock
        self._inbox_bytes = 0
        self._wakeup = asyncio.Event()
        self._changed = asyncio.Event()
        self._stopping = False
        self._failure: Exception | None = None
        self._outputs: list[core.Output] = []  # of this round; they wait for its fsync
        self._writes = PendingWrites(loop, server, disk.incarnation, limits, timing.request_timeout)
        self._writes.on_restored(self.machine.sessions.get(server, NO_BATCH))
        self._reads = PendingReads(loop, first_read_id(server, disk.incarnation), timing, limits)
        self._timers = Timers(loop, timing, raft, self.state, self.random, self.enqueue, self.tick, self.fail)
        self.heard_from = self._timers.heard_from
        self.disconnected = self._timers.disconnected
        self._snapshotter = Snapshotter(disk, limits, self.state.log.snapshot)
        self._transferring = False
        self._postponed: list[tuple[core.Input, int]] = []  # forwarded writes, while `_holds_writes`
        self._loaded_machines: dict[bytes, Machine] = {}  # of received snapshots, by name
        self._proposed_at = 0.0
        self._lease_tasks: set[asyncio.Task[None]] = set()
        self._applying = WorkQueue(loop, timing, self.fail)
        self._collecting = WorkQueue(loop, timing, self.fail)
        self._first_members = tuple(members)
        configuration = self.state.log.configuration_at(self.state.commit_index) or raft.first_configuration
        self.roster = roster_of(server, self._first_members, configuration, self.machine, self.state.log)
        self._member_changes: dict[bytes, asyncio.Future[bool]] = {}
        self._leader_heard_at = loop.time()
        self._sampled_at = self._leader_heard_at
        self._sampled_state = self.state
        self._outruns_joiner = False
        self._waits_for_tick = False  # while it outruns a joiner, a leader appends new entries only once a tick

    # For clients

    async def write(self, request: Write) -> Response:
        """Replicate a write; return its result when this server has applied it.

        Raises RequestError if the store refuses it, or on timeout: then the write may still take effect.
        """
        future = self._writes.add(request)
        self._wakeup.set()
        try:
            return await future
        except RequestError:
            self.failed_proposals += 1
            raise

    async def confirm_read(self) -> None:
        """Wait until this server has applied all writes acknowledged before the call (ReadIndex, thesis 6.4).

        Raises RequestError if there are too many pending reads, or on timeout.
        """
        future = self._reads.add()
        self._wakeup.set()
        await future

    async def move_leader(self, target: int) -> None:
        """Transfer leadership; return when another server leads (thesis 3.10).

        Writes of clients and forwarded writes wait meanwhile: the next leader must first receive the whole log.
        """
        if self.state.role is not core.Role.LEADER:
            raise errors.not_leader()
        if target == self.state.id:
            return
        self._transferring = True
        try:
            async with asyncio.timeout(self.timing.election_timeout * 2):
                while self.state.role is core.Role.LEADER or self.state.leader_id is None:
                    self.enqueue(core.TransferLeadership(target))
                    await asyncio.sleep(self.timing.heartbeat_interval)
        except TimeoutError:
            raise errors.transfer_timed_out() from None
        finally:
            self._transferring = False
            self._resume_writes()

    async def change_member(self, proposal: Proposal) -> bool:
        """Propose a change that was decided on the current `roster`; return True when it is committed.

        Return False if another change is committed first: this one then never takes effect. Raises RequestError if the
        outcome is unknown. The caller limits the time.
        """
        member = proposal.member
        command = ENCODER.encode(MemberChange(member, self.machine.last_change, self.random.getrandbits(63)))
        outcome: asyncio.Future[bool] = self._loop.create_future()
        self._member_changes[command] = outcome
        try:
            while not (outcome.done() or self._stopping):
                self.enqueue(core.ClientRequest(command, core.Change(member.number, proposal.to)))
                await asyncio.wait([outcome], timeout=self.timing.election_timeout)
        finally:
            del self._member_changes[command]
        if proposal.to is core.Membership.REMOVED and member.number in self.roster.configuration.removed:
            return True  # a follower never gets the entry that removes it: see `on_removed`
        if outcome.cancelled() or not outcome.done():
            raise errors.stopped() if self._stopping else errors.timed_out()
        return outcome.result()

    async def measure_read(self) -> float | None:
        """Return the seconds that a linearizable read takes now; None if it fails."""
        began = self._loop.time()
        try:
            await self.confirm_read()
        except RequestError:
            return None
        return self._loop.time() - began

    async def wait_for_change(self) -> None:
        """Wait until an entry is applied or the leader changes."""
        await self._changed.wait()

    @property
    def pending(self) -> int:
        return len(self._writes)

    # For the transport and the timers

    def enqueue(self, input: core.Input, clock: int = 0) -> None:
        """Queue an input for the core. For a message, `clock` is the sender's logical clock."""
        self._inbox.append((input, clock))
        self._wakeup.set()

    @property
    def has_capacity(self) -> bool:
        """Whether to receive more messages now. Otherwise they wait in the connections."""
        return (
            len(self._inbox) < self.limits.inputs
            and self._inbox_bytes < self.limits.input_bytes
            and len(self._applying) < self.limits.unapplied_rounds
        )

    @property
    def is_leaderless(self) -> bool:
        """Whether this server has heard no leader for longer than an election takes."""
        return self._loop.time() - self._leader_heard_at > LEADERLESS_ELECTION_TIMEOUTS * self.timing.election_timeout

    def receive(self, sender: int, message: core.Message, clock: int = 0, machine: Machine | None = None) -> None:
        """Receive a message; `clock` is its sender's logical clock when it was sent.

        The snapshot of an InstallSnapshot message is already on disk; `machine` is its state machine, if already
        loaded.
        """
        self._inbox_bytes += bytes_in(message)
        self._timers.on_received(sender, message)
        self.enqueue(core.Receive(sender, message, self._timers.hears_leader), clock)
        if machine is not None and isinstance(message, core.InstallSnapshot):
            self._loaded_machines[message.snapshot.content] = machine

    def remaining_ttl(self, lease: int) -> float | None:
        """Return the remaining seconds of a lease; None if this server is not the leader, whose clock decides."""
        return self.lessor.remaining(lease) if self.state.role is core.Role.LEADER else None

    def distrusted(self, by: Mapping[int, str]) -> None:
        """Stop if the servers that still accept this one are not a quorum.

        `by` maps the servers that do not to their reasons: its disk has lost state. If only a minority refuses it,
        their disks may be the ones that lost state, unless its own log is empty.
        """
        reason = next(iter(by.values()))
        if not self.state.log.last_index:
            self.fail(DiskError(f"the data folder of this server is empty: {reason}"))
        elif not self.raft.is_quorum(self.state, self.raft.configuration(self.state).voters - by.keys()):
            self.fail(DiskError(f"no quorum accepts this server: {reason}"))

    def on_removed(self) -> None:
        """Stop, because another server has applied the removal of this one. Leaders send no entries to such servers."""
        known = self.roster.configuration
        me = {self.state.id}
        self._applying.stop()
        self._update_roster(core.Configuration(known.voters - me, known.learners - me, known.removed | me))

    def fail(self, error: Exception) -> None:
        self._failure = self._failure or error
        self.stop()

    def stop(self) -> None:
        """Let `run` return."""
        self._stopping = True
        self._wakeup.set()

    async def run(self) -> None:
        """Serve until `stop`. Raises RemovedError, DiskError or InvariantViolationError if the server must stop.

        Any other exception, also in a timer callback, stops it too: a server that works only in part is worse than
        none.
        """
        if self._recorder:
            self._clock = self._recorder.started(self.state, self.disk.records)
        self.transport.start(self)
        self._update_roster(self.roster.configuration)
        self._timers.start()
        try:
            while not self._stopping:
                await self._wakeup.wait()
                await asyncio.sleep(0)  # lets other ready tasks add their inputs to this round
                self._wakeup.clear()
                await self._process_inputs()
            if self._failure is not None:
                raise self._failure
        finally:
            self._timers.stop()
            self._applying.stop()
            self._collecting.stop()
            self._abandon_member_changes()
            await self._snapshotter.finish()
            for waiting in (self._writes, self._reads):
                waiting.refuse_all(errors.stopped())
            self._notify()

    async def _process_inputs(self) -> None:
        """Process one round of inputs; make the records durable; then execute the other outputs."""
        before = self.state
        records = self.disk.records
        self._step_inbox()
        self._propose_client_requests()
        self._waits_for_tick = self._outruns_joiner
        if self._recorder:
            self._recorder.flush()
        if self.disk.records != records:
            began = self._loop.time()
            await self.disk.sync()
            self.fsyncs.observe(self._loop.time() - began)
        if (before.log.changes, before.log.snapshot) != (self.state.log.changes, self.state.log.snapshot):
            self._update_roster(self.roster.configuration)
        if self.state.commit_index != before.commit_index:
            self.disk.record_commit(self.state.commit_index)  # before any client sees these entries
        self._execute_outputs()
        if (before.leader_id, before.current_term) != (self.state.leader_id, self.state.current_term):
            if self.state.leader_id not in (None, before.leader_id):
                self.leader_changes += 1
            self._propose_again()
            self._reads.request_again()
            self._notify()
        self._snapshotter.compact(self.state, self.machine, self.enqueue)
        if not self._inbox:
            self._loaded_machines.clear()

    def _step_inbox(self) -> None:
        for _ in range(min(len(self._inbox), self.limits.inputs)):
            input, clock = self._inbox.popleft()
            is_write = isinstance(input, core.Receive) and isinstance(input.message, core.ForwardedRequest)
            if not (is_write and self._holds_writes):
                self._step(input, clock)
            elif len(self._postponed) < self.limits.inputs:  # beyond it, drop: senders retry
                self._postponed.append((input, clock))
        if self._inbox:
            self._wakeup.set()
        else:
            self._inbox_bytes = 0

    def _step(self, input: core.Input, clock: int = 0) -> None:
        """Pass an input to the core. Refusing a message equals losing it, which Raft allows."""
        before = self.state
        try:
            is_useless = isinstance(input, core.Receive) and not is_useful(before, input, clock, self._reads)
            if is_useless or self._is_stale_change(input) or self._is_stale_transfer(input):
                return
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
            self.enqueue(core.CheckQuorum())  # step down: if the sender leads, there must not be two leaders
            return
        self.state = step.state
        for output in step.outputs:
            if isinstance(output, core.Persist):
                self.disk.append(output)
            else:
                self._outputs.append(output)
        if self._recorder:
            self._clock = max(self._clock, clock) + 1
            self._recorder.stepped(self._clock, before, input, step, self.disk.records)
        self._timers.on_step(input, self.state)
        is_leader = self.state.role is core.Role.LEADER
        if is_leader != (before.role is core.Role.LEADER):
            self.lessor.on_role_change(self.machine.store, is_leader)

    def _is_stale_transfer(self, input: core.Input) -> bool:
        """Whether the target is no voter any more. The proof of the code assumes that the core gets no such input."""
        log = self.state.log
        return isinstance(input, core.TransferLeadership) and (
            input.target not in (log.configuration_at(log.last_index) or self.raft.first_configuration).voters
        )

    def _is_stale_change(self, input: core.Input) -> bool:
        request = input.message if isinstance(input, core.Receive) else input
        if isinstance(request, core.ClientRequest | core.ForwardedRequest) and request.change:
            change = decode_member_change(request.command or b"")
            return self.state.role is core.Role.LEADER and not is_current(change, self.machine, self.state.log)
        return False

    @property
    def _holds_writes(self) -> bool:
        """Whether new entries wait, so that another server can catch up. Batches grow meanwhile."""
        return self._transferring or self._waits_for_tick

    def _resume_writes(self) -> None:
        self._waits_for_tick = False
        self._inbox.extend(self._postponed)
        self._postponed.clear()
        self._wakeup.set()

    def _propose_client_requests(self) -> None:
        """Propose the next batch of writes and send the next ReadIndex request, if the leader is known."""
        if self.state.leader_id is None or self._transferring:
            return
        command = None if self._holds_writes else self._writes.next_batch()
        if command is not None:
            self._propose(command)
        request_id = self._reads.next_read_index_request()
        if request_id is not None:
            self._step(core.ReadRequest(request_id))

    def _propose(self, command: bytes) -> None:
        self._proposed_at = self._loop.time()
        self._step(core.ClientRequest(command))

    # Outputs

    def _execute_outputs(self) -> None:
        outputs = self._outputs
        self._outputs = []
        jobs: list[Steps[None]] = []
        for output in outputs:
            match output:
                case core.Send(to, message):
                    self.transport.send(to, message, self._clock)
                case core.ResetElectionTimer():
                    self._timers.reset_election()
                case core.RefuseNoLeader():
                    self._reads.request_again()
                case core.Apply():
                    jobs.append(self._apply(output))
                case core.Restore(snapshot):
                    name = snapshot.content  # loaded now, because a later snapshot may replace its file
                    machine = self._loaded_machines.pop(name, None) or load_machine(name, self.disk.read_snapshot(name))
                    jobs.append(self._restore(snapshot, machine))
                case core.ReadReady(request_id):
                    jobs.append(self._answer_reads(request_id))
        if jobs:
            self._applying.run(self._advance_machine(jobs))

    def _advance_machine(self, jobs: list[Steps[None]]) -> Steps[None]:
        applied = self.machine.applied_index
        for job in jobs:
            yield from job
        self._wakeup.set()  # to propose the next batch, and send the next ReadIndex request
        if self.machine.applied_index != applied:
            self._notify()
        if self.machine.store.has_garbage:
            self._collecting.run(self.machine.store.collect_garbage())

    def _answer_reads(self, request_id: int) -> Steps[None]:
        self._reads.on_confirmed(request_id)
        yield

    def _restore(self, snapshot: core.Snapshot, machine: Machine) -> Steps[None]:
        if machine.last_change != self.machine.last_change:
            self._abandon_member_changes()  # the snapshot does not tell whose changes it contains
        self.machine = machine
        self.lessor.on_role_change(machine.store, self.state.role is core.Role.LEADER)
        self._snapshotter.on_restored(snapshot)
        self._writes.on_restored(machine.sessions.get(self.state.id, NO_BATCH))
        self._update_roster(snapshot.configuration or self.raft.first_configuration)
        yield

    def _apply(self, output: core.Apply) -> Steps[None]:
        """Apply a committed entry, and answer the clients of this server whose writes it contains."""
        command = output.entry.command
        configuration = output.entry.configuration
        is_own = command == self._writes.command
        yield
        applied = yield from self.machine.apply_in_steps(output.index, command, is_own, configuration)
        if configuration is not None:
            self._on_members_changed(command, configuration)
        self._snapshotter.on_applied(output.entry, self.machine)
        if applied is None:
            return
        if self.state.role is core.Role.LEADER:
            for answer in applied.answers:
                self.lessor.on_applied(answer)
        proposed = self._writes.command
        self._writes.on_applied(applied)
        if self._writes.command not in (None, proposed):
            self._propose_again()  # under its new number, because another server has used this one's name

    def _on_members_changed(self, command: bytes | None, configuration: core.Configuration) -> None:
        for proposed, outcome in self._member_changes.items():
            if not outcome.done():
                outcome.set_result(proposed == command)
        self._update_roster(configuration)

    def _abandon_member_changes(self) -> None:
        for outcome in self._member_changes.values():
            outcome.cancel()

    def _update_roster(self, configuration: core.Configuration) -> None:
        self.roster = roster_of(self.state.id, self._first_members, configuration, self.machine, self.state.log)
        self.transport.set_roster(self.roster)
        if self.state.id in configuration.removed:
            self.fail(RemovedError(REMOVED))

    def _notify(self) -> None:
        self._changed.set()
        self._changed.clear()

    # Time

    def tick(self) -> None:
        """Handle timeouts and expired leases; called about once a heartbeat interval."""
        self._writes.expire()
        self._reads.expire()
        self.disk.sync_commit()
        if self._timers.hears_leader:
            self._leader_heard_at = self._loop.time()
        is_late = self._loop.time() - self._proposed_at > self.timing.election_timeout
        if is_late and self.state.role is not core.Role.LEADER:
            self._propose_again()
        if self.state.role is core.Role.LEADER and not self._transferring:
            for request in islice(self.lessor.expired(), self.limits.expired_leases):
                task = self._loop.create_task(self._expire(request))
                self._lease_tasks.add(task)
                task.add_done_callback(self._lease_tasks.discard)
        if self._loop.time() - self._sampled_at >= self.timing.election_timeout:
            self._outruns_joiner = outruns_joiner(self.roster, self._sampled_state, self.state)
            self._sampled_state = self.state
            self._sampled_at = self._loop.time()
        self._resume_writes()

    def _propose_again(self) -> None:
        """Propose the pending batch again, because it may have been lost. It is applied only once."""
        if self._writes.command is not None and self.state.leader_id is not None:
            self._proposed_at = self._loop.time()
            self.enqueue(core.ClientRequest(self._writes.command))

    async def _expire(self, request: LeaseExpire) -> None:
        """End an expired lease through the log. A renewal that is applied first prevents this."""
        with suppress(RequestError):
            await self.write(request)
        self.lessor.retry_if_alive(request)
