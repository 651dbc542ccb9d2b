"""Run one server of a cluster: pass all events to the core as inputs, and execute the core's outputs.

Everything runs on one event loop. Each round passes all queued inputs to the core, makes all records durable with one
fsync, and only then sends messages, applies entries and answers clients. So no output is executed before the Persist
outputs that precede it are durable, and many clients share an fsync (group commit).

A large entry is applied in slices while later rounds run, so the state machine may be behind the core's commit index.

It stops if an invariant is broken, or the disk or the state machine fails: `run` raises, and no client is answered.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from random import Random
from typing import Any

from msgspec.structs import replace

from raftimpl.codec import ENCODER
from raftimpl.core import types as core
from raftimpl.core.checks import require_invariants
from raftimpl.core.raft import Raft
from raftimpl.node.driver.interfaces import Disk, Transport
from raftimpl.node.driver.message_checks import bytes_in, is_useful
from raftimpl.node.driver.pending_requests import PendingReads, PendingWrites, first_read_id
from raftimpl.node.driver.recorder import Recorder
from raftimpl.node.driver.snapshotter import Snapshotter, load_replica, replica_from_disk
from raftimpl.node.driver.timers import Timers
from raftimpl.node.driver.work_queue import WorkQueue
from raftimpl.node.errors import (
    DiskError,
    OutcomeUnknownError,
    Reason,
    RemovedError,
    RequestFailedError,
    RequestRefusedError,
)
from raftimpl.node.limits import Limits, Timing
from raftimpl.node.machine import CommandEncoder
from raftimpl.node.membership import MembershipView, Proposal, is_current, membership_view_of, outruns_joiner
from raftimpl.node.records import (
    ClusterId,
    Member,
    MemberChange,
    VotersChange,
    decode_member_change,
    decode_voters_change,
)
from raftimpl.node.replica import NO_BATCH, NewMachine, Replica
from raftimpl.node.request_ids import valid_request_id
from raftimpl.steps import Steps

RECONNECT_ELECTION_TIMEOUTS = 2
"""For this time, a leader still keeps the entries for a follower whose connection has ended."""

MIN_WAIT_S = 0.0001
"""A timer without any delay could fire again and again before it is due by the clock."""

REMOVED = (
    "this server was removed from the cluster, by a membership change or by a forced new cluster at another server."
    " To let it join again, add it as a new member, with a new data directory"
)

WRONG_LOOP_ADVICE = "in another thread, use asyncio.run_coroutine_threadsafe; a forked process cannot use the node"


class Driver:
    """Runs the core of one server. `run` serves until `stop`; the other coroutines are for its clients.

    `members` are the known ones when the data directory was created.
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
        new_machine: NewMachine,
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
        self.new_machine = new_machine
        self.replica = replica_from_disk(disk, self.state.commit_index, new_machine)
        self.random = random or Random()
        self.leader_changes = 0
        self.answer: Callable[[int], float | None] = lambda _: None  # see `Node.set_hooks`
        self.on_sync: Callable[[float], None] = lambda _: None
        self.timing = timing
        self.limits = limits
        self._loop = loop
        self._recorder = recorder
        self._clock = 0  # logical: see `raftimpl.node.driver.recorder`
        self._inbox: deque[tuple[core.Input, int]] = deque()  # each input with its sender's logical clock
        self._inbox_bytes = 0
        self._wakeup = asyncio.Event()
        self._changed = asyncio.Event()
        self.is_stopping = False
        self._failure: Exception | None = None
        self._outputs: list[core.Output] = []  # of this round; they wait for its fsync
        last_batch = self.replica.sessions.get(server, NO_BATCH)
        self._writes = PendingWrites(loop, server, disk.incarnation, last_batch, limits, timing)
        self._commands = CommandEncoder(self.replica.stepped.command_type)
        self._reads = PendingReads(loop, first_read_id(server, disk.incarnation), timing, limits)
        self._timers = Timers(loop, timing, raft, self.state, self.random, self.enqueue, self.tick, self.fail)
        self._snapshotter = Snapshotter(disk, limits, self.state.log.snapshot)
        self._transferring = False
        self._postponed: list[tuple[core.Input, int]] = []  # forwarded writes, while `_holds_writes`
        self._loaded_replicas: dict[bytes, Replica] = {}  # of received snapshots, by name
        self._proposed_at = 0.0
        self._repeats_batches = False
        self._batch_timer: asyncio.TimerHandle | None = None
        self._applying = WorkQueue(loop, timing, self.fail)
        self._collecting_garbage = WorkQueue(loop, timing, self.fail)
        self._recorded_members = tuple(members)
        configuration = self.state.log.configuration_at(self.state.commit_index) or raft.first_configuration
        self.membership_view: MembershipView = membership_view_of(
            server, self._recorded_members, configuration, self.replica, self.state.log
        )
        self._member_changes: dict[core.ClientRequest, asyncio.Future[bool]] = {}
        self._sampled_at = loop.time()
        self._sampled_state = self.state
        self._outruns_joiner = False
        self._waits_for_tick = False  # while it outruns a joiner, a leader appends new entries only once a tick

    # For clients

    def propose(self, command: object, request_id: str | None = None) -> asyncio.Future[Any]:
        """Replicate a command; the future gets its result when this server has applied it: see `Node.propose`."""
        self.require_running()
        if request_id is not None:
            request_id = valid_request_id(request_id)
        self._wakeup.set()
        return self._writes.add(self._commands.encode(command), request_id)

    async def confirm_read(self) -> None:
        """Wait until this server has applied all writes acknowledged before the call (ReadIndex, thesis 6.4).

        Each write that a client of this server has abandoned before the call is then applied, or never will be.
        """
        self.require_running()
        self._wakeup.set()
        await self._reads.add()

    def require_running(self) -> None:
        if asyncio.get_running_loop() is not self._loop:
            raise RequestRefusedError(Reason.WRONG_LOOP, WRONG_LOOP_ADVICE)
        if self.is_stopping:
            raise RequestRefusedError(Reason.STOPPED, str(self._failure or ""))

    async def move_leader(self, target: int) -> None:
        """Transfer leadership; return when another server leads (thesis 3.10).

        Writes of clients and forwarded writes wait meanwhile: the next leader must first receive the whole log.
        """
        if not self.is_leader:
            raise RequestRefusedError(Reason.NOT_LEADER)
        if target == self.state.id:
            return
        self._transferring = True
        try:
            async with asyncio.timeout(self.timing.election_timeout * 2):
                while self.state.role is core.Role.LEADER or self.state.leader_id is None:
                    self.enqueue(core.TransferLeadership(target))
                    await asyncio.sleep(self.timing.heartbeat_interval)
        except TimeoutError:
            raise OutcomeUnknownError(Reason.TRANSFER_TIMED_OUT) from None
        finally:
            self._transferring = False
            self._resume_writes()

    async def change_members(self, proposal: Proposal | core.JointChange) -> bool:
        """Propose a change that was decided on the current `membership_view`; return True when it is committed.

        Return False if another change is committed first: this one then never takes effect. Raises
        OutcomeUnknownError. The caller limits the time.
        """
        request = request_for(proposal, self.replica.last_change, self.random.getrandbits(63))
        outcome: asyncio.Future[bool] = self._loop.create_future()
        self._member_changes[request] = outcome
        try:
            while not (outcome.done() or self.is_stopping):
                self.enqueue(request)
                await asyncio.wait([outcome], timeout=self.timing.election_timeout)
        finally:
            del self._member_changes[request]
        if request.change in [
            core.Change(each, core.Membership.REMOVED) for each in self.membership_view.configuration.removed
        ]:
            return True  # a follower never gets the entry that removes it: see `on_removed`
        if outcome.cancelled() or not outcome.done():
            raise OutcomeUnknownError(Reason.STOPPED if self.is_stopping else Reason.TIMED_OUT)
        return outcome.result()

    async def measure_read(self) -> float | None:
        """Return the seconds that a linearizable read takes now; None if it fails."""
        began = self._loop.time()
        try:
            await self.confirm_read()
        except RequestFailedError:
            return None
        return self._loop.time() - began

    async def wait_for_change(self) -> None:
        """Wait until an entry is applied or the leader changes."""
        await self._changed.wait()

    @property
    def is_leader(self) -> bool:
        return self.state.role is core.Role.LEADER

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
        return self._timers.is_leaderless

    def heard_from(self, sender: int) -> None:
        self._timers.heard_from(sender)

    def disconnected(self, sender: int) -> None:
        self._timers.disconnected(sender)

    def receive(self, sender: int, message: core.Message, clock: int = 0, replica: Replica | None = None) -> None:
        """Receive a message; `clock` is its sender's logical clock when it was sent.

        The snapshot of an InstallSnapshot message is already on disk; `replica` is its content, if already loaded.
        """
        self._inbox_bytes += bytes_in(message)
        self._timers.on_received(sender, message)
        self.enqueue(core.Receive(sender, message, self._timers.hears_leader), clock)
        if replica is not None and isinstance(message, core.InstallSnapshot):
            self._loaded_replicas[message.snapshot.content] = replica

    def distrusted(self, by: Mapping[int, str]) -> None:
        """Stop if the servers that still accept this one are not a quorum.

        `by` maps the servers that do not to their reasons: its disk has lost state. If only a minority refuses it,
        their disks may be the ones that lost state, unless its own log is empty.
        """
        reason = next(iter(by.values()))
        if not self.state.log.last_index:
            self.fail(DiskError(f"the data directory of this server is empty: {reason}"))
        elif not self.raft.is_quorum(self.state, self.raft.configuration(self.state).voters - by.keys()):
            self.fail(DiskError(f"no quorum accepts this server: {reason}"))

    def on_removed(self) -> None:
        """Stop, because another server has applied the removal of this one. Leaders send no entries to such servers."""
        known = self.membership_view.configuration
        me = {self.state.id}
        self._applying.stop()
        self._update_membership_view(core.Configuration(known.voters - me, known.learners - me, known.removed | me))

    def fail(self, error: Exception) -> None:
        self._failure = self._failure or error
        self.stop()

    def stop(self) -> None:
        """Let `run` return."""
        self.is_stopping = True
        self._wakeup.set()

    async def run(self) -> None:
        """Serve until `stop`. Raises the RaftError for which the server must stop, if any.

        Any other exception, also in a timer callback, stops it too: a server that works only in part is worse than
        none.
        """
        if self._recorder:
            self._clock = self._recorder.started(self.state, self.disk.records)
        self.transport.start(self)
        self._update_membership_view(self.membership_view.configuration)
        self._timers.start()
        try:
            while not self.is_stopping:
                await self._wakeup.wait()
                await asyncio.sleep(0)  # lets other ready tasks add their inputs to this round
                self._wakeup.clear()
                await self._process_inputs()
            if self._failure is not None:
                raise self._failure
        except Exception as error:
            self.fail(error)
            raise
        finally:
            self.stop()
            self._timers.stop()
            self._applying.stop()
            self._collecting_garbage.stop()
            self._abandon_member_changes()
            self.disk.stop_waiting()
            await self._snapshotter.finish()
            for waiting in (self._writes, self._reads):
                waiting.refuse_all(str(self._failure or ""))
            self._notify()

    async def _process_inputs(self) -> None:
        """Process one round of inputs; make the records durable; then execute the other outputs."""
        before = self.state
        records = self.disk.records
        self._step_inbox()
        has_new_leader = (before.leader_id, before.current_term) != (self.state.leader_id, self.state.current_term)
        if has_new_leader:
            self._on_new_leader()
        self._propose_client_requests()
        self._waits_for_tick = self._outruns_joiner
        if self._recorder:
            self._recorder.flush()
        if self.disk.records != records:
            began = self._loop.time()
            await self.disk.sync()
            self.on_sync(self._loop.time() - began)
        if (before.log.changes, before.log.snapshot) != (self.state.log.changes, self.state.log.snapshot):
            self._update_membership_view(self.membership_view.configuration)
        if self.state.commit_index != before.commit_index:
            await self._record_commit()  # before any client sees these entries
        self._execute_outputs()
        if has_new_leader:
            if self.state.leader_id not in (None, before.leader_id):
                self.leader_changes += 1
            self._notify()
        if compaction := self._snapshotter.next_compaction(self.state, self.replica, self._is_needed_by_follower):
            self.enqueue(compaction)
        if not self._inbox:
            self._loaded_replicas.clear()

    async def _record_commit(self) -> None:
        self.disk.record_commit(self.state.commit_index)
        if self.replica.awaits_cluster_id:
            # A server that forgets the id looks like a late initial member to other clusters with the same names.
            await self.disk.sync_commit_now()

    def _on_new_leader(self) -> None:
        self._repeats_batches = True
        self._reads.request_again()
        if self.is_leader and self.replica.awaits_cluster_id:  # before any follower can forward a batch
            self._step(core.ClientRequest(ENCODER.encode(ClusterId(self.random.randrange(1, 2**64)))))

    def _is_needed_by_follower(self, index: int) -> bool:
        """Whether this server leads, and a live follower lacks an entry. One that loads a snapshot may be silent."""
        return self.is_leader and any(
            self.transport.is_connected(peer) or self._timers.has_answered(peer, RECONNECT_ELECTION_TIMEOUTS)
            for peer in self.raft.peers(self.state)
            if self.state.match_index[peer] < index
        )

    def _step_inbox(self) -> None:
        for _ in range(min(len(self._inbox), self.limits.inputs)):
            input, clock = self._inbox.popleft()
            if isinstance(input, core.HeartbeatTimeout):
                input = core.HeartbeatTimeout(self.transport.snapshots_in_flight())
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
            is_useless = isinstance(input, core.Receive) and not is_useful(
                before, input, clock, self._reads, self.replica
            )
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

    def _is_stale_transfer(self, input: core.Input) -> bool:
        """Whether the target is no voter any more. The proof of the code assumes that the core gets no such input."""
        log = self.state.log
        return isinstance(input, core.TransferLeadership) and (
            input.target not in (log.configuration_at(log.last_index) or self.raft.first_configuration).voters
        )

    def _is_stale_change(self, input: core.Input) -> bool:
        request = input.message if isinstance(input, core.Receive) else input
        if isinstance(request, core.ClientRequest | core.ForwardedRequest) and request.change:
            decode = decode_member_change if isinstance(request.change, core.Change) else decode_voters_change
            return self.is_leader and not is_current(decode(request.command or b""), self.replica, self.state.log)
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
        if self._repeats_batches:
            self._repeats_batches = False
            self._propose_again()
        if not self._holds_writes:
            self._propose_next_batch()
        request_id = self._reads.next_read_index_request()
        if request_id is not None:
            self._step(core.ReadRequest(request_id))

    def _propose_next_batch(self) -> None:
        content = self._writes.next_batch()
        if content is not None:
            self._propose(content)
        due = self._writes.next_batch_at
        if due is not None and self._batch_timer is None:
            self._batch_timer = self._loop.call_later(max(MIN_WAIT_S, due - self._loop.time()), self._on_batch_due)

    def _on_batch_due(self) -> None:
        self._batch_timer = None
        self._wakeup.set()

    def _propose_again(self) -> None:
        """Propose the pending batches again, because they may have been lost. Each is applied only once."""
        for content in self._writes.batches_to_repeat():
            self._propose(content)

    def _propose(self, content: bytes) -> None:
        self._proposed_at = self._loop.time()
        self._step(core.ClientRequest(content))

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
                    replica = self._loaded_replicas.pop(name, None)
                    replica = replica or load_replica(name, self.disk.read_snapshot(name), self.new_machine)
                    jobs.append(self._restore(snapshot, replica))
                case core.ReadReady(request_id):
                    jobs.append(self._answer_reads(request_id))
        if jobs:
            self._applying.run(self._advance_machine(jobs))

    def _advance_machine(self, jobs: list[Steps[None]]) -> Steps[None]:
        applied = self.replica.applied_index
        for job in jobs:
            yield from job
        self._wakeup.set()  # to propose the next batch, and send the next ReadIndex request
        if self.replica.applied_index != applied:
            self._notify()
        collection = self.replica.stepped.tidy_in_steps()
        if collection:
            self._collecting_garbage.run(collection)

    def _answer_reads(self, request_id: int) -> Steps[None]:
        self._writes.when_outcomes_are_final(partial(self._reads.on_confirmed, request_id))
        yield

    def _restore(self, snapshot: core.Snapshot, replica: Replica) -> Steps[None]:
        if replica.last_change != self.replica.last_change:
            self._abandon_member_changes()  # the snapshot does not tell whose changes it contains
        self.replica = replica
        self._snapshotter.on_restored(snapshot)
        self._writes.on_restored(replica.sessions.get(self.state.id, NO_BATCH))
        self._update_membership_view(snapshot.configuration or self.raft.first_configuration)
        yield

    def _apply(self, output: core.Apply) -> Steps[None]:
        """Apply a committed entry, and answer the clients of this server whose writes it contains."""
        command = output.entry.command
        configuration = output.entry.configuration
        is_own = self._writes.is_proposed(command)
        yield
        applied = yield from self.replica.apply_in_steps(output.index, command, is_own, configuration)
        if configuration is not None:
            self._on_members_changed(command, configuration)
        self._snapshotter.on_applied(output.entry, self.replica)
        if applied is not None:
            self._writes.on_applied(applied, command)

    def _on_members_changed(self, command: bytes | None, configuration: core.Configuration) -> None:
        for proposed, outcome in self._member_changes.items():
            if not outcome.done():
                outcome.set_result(proposed.command == command)
        self._update_membership_view(configuration)

    def _abandon_member_changes(self) -> None:
        for outcome in self._member_changes.values():
            outcome.cancel()

    def _update_membership_view(self, configuration: core.Configuration) -> None:
        self.membership_view = membership_view_of(
            self.state.id, self._recorded_members, configuration, self.replica, self.state.log
        )
        self.transport.set_membership_view(self.membership_view)
        if self.state.id in configuration.removed:
            self.fail(RemovedError(REMOVED))

    def _notify(self) -> None:
        self._changed.set()
        self._changed.clear()

    # Time

    def tick(self) -> None:
        """Handle timeouts; called about once a heartbeat interval."""
        self._writes.expire()
        self._reads.expire()
        self.disk.sync_commit()
        if self.transport.guests and self.state.leader_id is not None and self._timers.hears_leader:
            self._forget_guests()
        is_late = self._loop.time() - self._proposed_at > self.timing.election_timeout
        if is_late and not self.is_leader:
            self._repeats_batches = True
        if self._loop.time() - self._sampled_at >= self.timing.election_timeout:
            self._outruns_joiner = outruns_joiner(self.membership_view, self._sampled_state, self.state)
            self._sampled_state = self.state
            self._sampled_at = self._loop.time()
        self._resume_writes()

    def _forget_guests(self) -> None:
        """End an emergency, now that there is a leader. Keep only the guests without which there would be none."""
        guests = set(self.transport.guests) - {self.state.leader_id}
        if self.is_leader:
            others = (peer for peer in self.raft.peers(self.state) if peer not in guests)
            answering = [peer for peer in others if self.state.match_index[peer] and self._timers.has_answered(peer)]
            if not self.raft.is_quorum(self.state, {self.state.id, *answering}):
                guests -= self.raft.configuration(self.state).all_voters
        for guest in sorted(guests):
            self.transport.forget_guest(guest)


def request_for(proposal: Proposal | core.JointChange, last_change: int, token: int) -> core.ClientRequest:
    if isinstance(proposal, core.JointChange):
        return core.ClientRequest(ENCODER.encode(VotersChange(last_change, token)), proposal)
    change = core.Change(proposal.member.number, proposal.to)
    return core.ClientRequest(ENCODER.encode(MemberChange(proposal.member, last_change, token)), change)
