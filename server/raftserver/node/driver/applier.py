"""The state machine's side of the driver: apply committed entries, install snapshots and release reads, in order."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

from raftimpl.core import types as core
from raftserver.common.json_logging import logger
from raftserver.common.time_slicing import Steps
from raftserver.node.checksums import StateHash
from raftserver.node.driver.interfaces import Disk
from raftserver.node.driver.pending_changes import PendingChanges
from raftserver.node.driver.pending_requests import PendingReads, PendingWrites
from raftserver.node.driver.snapshotter import Snapshotter, load_in_steps
from raftserver.node.driver.work_queue import WorkQueue, running_clock
from raftserver.node.errors import Reason
from raftserver.node.limits import Limits
from raftserver.node.records import Checksum, ChecksumKind
from raftserver.node.replica import NO_BATCH, NewMachine, Replica

MachineOutput = core.Apply | core.Restore | core.ReadReady

MAX_HASH_SHARE = 0.2
"""The largest fraction of its time that a node spends hashing its state. It skips further hashes, as in a catch-up."""


class ClientRequests(NamedTuple):
    """The unanswered requests of one server's clients."""

    writes: PendingWrites
    reads: PendingReads
    changes: PendingChanges


class Applier:
    """Executes the core's outputs for the state machine, which may fall behind the commit index.

    Attributes:
        replica: The current replica. Installing a snapshot replaces it.
        loaded_replicas: The replicas of received snapshots that the core has not seen yet, by snapshot name.
        queued_reads: The number of ReadIndex answers that wait for the machine.
        queued_restores: The number of snapshots that wait for the machine, or that it is restoring.
        on_configuration: Called with each applied configuration, or with None for the initial configuration.
        on_progress: Called after each iteration's outputs are executed, with whether they have changed the replica.
    """

    def __init__(
        self,
        replica: Replica,
        new_machine: NewMachine,
        disk: Disk,
        snapshotter: Snapshotter,
        clients: ClientRequests,
        new_queue: Callable[[], WorkQueue],
        limits: Limits,
    ) -> None:
        self.replica = replica
        self.loaded_replicas: dict[bytes, Replica] = {}
        self.queued_reads = 0
        self.queued_restores = 0
        self.on_configuration: Callable[[core.Configuration | None], None] = lambda _: None
        self.on_progress: Callable[[bool], None] = lambda _: None
        self._new_machine = new_machine
        self._disk = disk
        self._snapshotter = snapshotter
        self._clients = clients
        self._limits = limits
        self._queued_bytes = 0  # of the committed commands that wait for the machine
        self._applying = new_queue()  # one queue, so that no read overtakes the entries that it must see
        self._collecting_garbage = new_queue()  # separate, so that no entry waits for it
        self._hashing = new_queue()
        self._now = running_clock(asyncio.get_running_loop())
        self._hashed_at = self._now()
        self._hash_seconds = deque([0.0], maxlen=2)  # the smaller one counts, because a pause can inflate the other
        self.hash_error = ""
        self._logged_warning = ""
        self._has_logged_result_error = False

    @property
    def is_overloaded(self) -> bool:
        """Whether the machine or its snapshots are so far behind that the log must stop growing."""
        return self.is_behind or self.is_log_full

    @property
    def is_behind(self) -> bool:
        limits = self._limits
        return len(self._applying) >= limits.unapplied_commits or self._queued_bytes >= limits.unapplied_bytes

    @property
    def warning(self) -> str:
        """A description of any non-fatal problem that needs an operator's attention, or an empty string."""
        if self._snapshotter.error:
            return f"snapshots fail, and the node will stop when its log is full: {self._snapshotter.error}"
        if self.is_overloaded:
            return f"new entries wait for {'a snapshot' if self.is_log_full else 'the state machine'}"
        if self.replica.requests.young >= self._limits.request_ids + self._limits.extra_request_ids:
            return "commands with new request ids wait until older ids expire; see `Limits.extra_request_ids`"
        return self.hash_error and f"state_hash fails, so this node's state is not compared: {self.hash_error}"

    @property
    def is_log_full(self) -> bool:
        return self._snapshotter.is_log_full(self.replica)

    def execute(self, outputs: Iterable[MachineOutput]) -> None:
        """Queue the outputs of one iteration. A machine that keeps up has executed them when this returns."""
        self._applying.run(self._advance([self._job_for(output) for output in outputs]))

    def run_between_entries(self, job: Steps[None]) -> None:
        self._applying.run(job)

    def tick(self) -> None:
        if (warning := self.warning) and warning != self._logged_warning:
            logger.warning(warning)
        self._logged_warning = warning
        if self.replica.results.first_error and not self._has_logged_result_error:
            self._has_logged_result_error = True
            logger.warning(
                "some results are not compared with the other nodes; `compared_result` can select plain data",
                reason=self.replica.results.first_error,
            )
        if not self._applying:  # otherwise the machine may be in the middle of an entry
            self._snapshotter.start_if_due(self.replica)

    def stop(self) -> None:
        self._applying.stop()
        self._collecting_garbage.stop()
        self._hashing.stop()

    def can_afford_hash(self, share: float) -> bool:
        """Return whether another state hash would keep hashing within a share of the machine's time."""
        return not self._hashing and (self._now() - self._hashed_at) * share >= min(self._hash_seconds)

    def keep_log(self, is_state_in_doubt: bool) -> None:
        self._snapshotter.is_state_in_doubt = is_state_in_doubt

    def refuse_clients(self, reason: Reason, detail: str) -> None:
        self._clients.writes.refuse_all(reason, detail)
        self._clients.reads.refuse_all(reason, detail)

    def _job_for(self, output: MachineOutput) -> Steps[None]:
        match output:
            case core.Apply(index, entry):
                self._queued_bytes += len(entry.command or b"")
                return self._apply(index, entry, is_awaited=self._clients.writes.on_committed(entry.command))
            case core.Restore(snapshot):
                self.queued_restores += 1
                name = snapshot.content  # opened now, because a later snapshot may replace its file
                loaded = self.loaded_replicas.pop(name, None)
                return self._restore(snapshot, loaded or self._disk.open_snapshot(name))
            case core.ReadReady(request_id):
                self.queued_reads += 1
                return self._answer_reads(request_id)

    def _advance(self, jobs: list[Steps[None]]) -> Steps[None]:
        applied = self.replica.applied_index
        for job in jobs:
            yield from job
        self.on_progress(self.replica.applied_index != applied)
        collection = self.replica.stepped.tidy_in_steps()
        if collection:
            self._collecting_garbage.run(collection)

    def _answer_reads(self, request_id: int) -> Steps[None]:
        self.queued_reads -= 1
        self._clients.writes.when_outcomes_are_final(partial(self._clients.reads.on_confirmed, request_id))
        yield

    def _restore(self, snapshot: core.Snapshot, source: Replica | Iterable[bytes]) -> Steps[None]:
        replica = yield from load_in_steps(snapshot.content, source, self.replica, self._new_machine)
        if replica.last_change != self.replica.last_change:
            self._clients.changes.abandon()  # the snapshot does not tell whose changes it contains
        self.replica = replica
        self.queued_restores -= 1
        self._snapshotter.on_restored(snapshot)
        writes = self._clients.writes
        writes.on_restored(replica.sessions.get(writes.origin, NO_BATCH))
        self.on_configuration(snapshot.configuration)
        yield

    def _apply(self, index: int, entry: core.Entry, is_awaited: bool) -> Steps[None]:
        """Apply a committed entry, and answer the clients of this server whose writes it contains."""
        yield
        applied = yield from self.replica.apply_in_steps(index, entry.command, is_awaited, entry.configuration)
        self._queued_bytes -= len(entry.command or b"")
        if entry.configuration is not None:
            self._clients.changes.on_applied(entry.command)
            self.on_configuration(entry.configuration)
        is_hash_wanted = self.replica.hash_index == index and self.replica.offers_hash
        if is_hash_wanted and self.replica.may_snapshot and self.can_afford_hash(MAX_HASH_SHARE):
            self._hashing.run(self._hash_state(self.replica, index))
        self._snapshotter.on_applied(entry, self.replica)
        if applied is not None:
            self._clients.writes.on_applied(applied, entry.command)

    def _hash_state(self, replica: Replica, index: int) -> Steps[None]:
        """Hash the state at a comparison point. The hash begins before the next entry is applied."""
        state_hash = StateHash(replica.machine.state_hash, self._now)
        thread = replica.on_disk.thread if replica.on_disk else None
        if thread:
            thread.begin_hash(state_hash.steps)
        while not (state_hash.is_done or self.queued_restores):
            if thread:
                yield thread.submit(state_hash.advance)
            else:
                state_hash.advance()
                yield
        if thread:
            yield thread.submit(thread.end_stream)
        self._hashed_at = self._now()
        self._hash_seconds.append(state_hash.seconds)
        if state_hash.checksum is not None:
            replica.checksums.append(Checksum(index, ChecksumKind.STATE, state_hash.checksum))
        self.hash_error = repr(state_hash.error) if state_hash.error else ""
