"""Pass the requests of this server's clients to the core: writes in batches, and reads as ReadIndex requests."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

from raftimpl.core import types as core
from raftimpl.description import Description
from raftimpl.features import Feature
from raftserver.node.driver.applier import Applier, ClientRequests
from raftserver.node.driver.batch_timers import BatchRetry, BatchTimer
from raftserver.node.driver.learner_throttle import CatchUpThrottle
from raftserver.node.driver.pending_requests import Stage, answer
from raftserver.node.driver.replica_comparison import ReplicaComparison
from raftserver.node.errors import Reason, RequestRefusedError
from raftserver.node.limits import Limits, Timing
from raftserver.node.machine import CommandEncoder
from raftserver.node.request_ids import valid_request_id

MAX_UNAPPLIED_READS = 32
"""The most confirmed ReadIndex requests that may wait for entries to be applied. More would only fill the memory."""


class Proposer:
    """Decides when the pending requests of one server become inputs of its core.

    `state` returns the core's latest state, and `step` passes an input to the core. `wake` makes the driver begin
    another iteration, in which it calls `propose_pending`.

    Attributes:
        is_transferring: Whether a leadership transfer is under way. The log must not grow while the target catches up.
    """

    def __init__(
        self,
        clients: ClientRequests,
        applier: Applier,
        comparison: ReplicaComparison,
        throttle: CatchUpThrottle,
        timing: Timing,
        limits: Limits,
        design: Description,
        state: Callable[[], core.ServerState],
        step: Callable[[core.Input], None],
        wake: Callable[[], None],
    ) -> None:
        self.is_transferring = False
        self._loop = loop = asyncio.get_running_loop()
        self._writes = clients.writes
        self._reads = clients.reads
        self._applier = applier
        self._comparison = comparison
        self._throttle = throttle
        self._design = design
        self._forwards = Feature.FORWARDING not in design.omits
        self._reads_through_log = design.lacks_reads
        self._state = state
        self._step = step
        self._wake = wake
        self._commands = CommandEncoder(applier.replica.stepped.command_type)
        self._accepts_keys = limits.request_key_lifetime is not None
        self._batch_timer = BatchTimer(loop, wake)
        self._retry = BatchRetry(loop, timing)

    @property
    def holds_writes(self) -> bool:
        """Whether new entries are held back, during a leadership transfer or while the state machine is overloaded."""
        return self.is_transferring or self._applier.is_overloaded

    def add_write(self, command: object, request_id: str | None) -> asyncio.Future[Any]:
        """Queue a command for a batch, and return the future of its result. Raises RequestRefusedError."""
        encoded = self._commands.encode(command)  # an invalid command must not reach the log
        if request_id is not None:
            request_id = valid_request_id(request_id, self._accepts_keys)
            requests = self._applier.replica.requests
            if record := requests.records.get(request_id):  # a full queue must not refuse a command that is applied
                return self._answered(requests.answer(request_id, record, self._commands.decode(encoded)))
            if expired := requests.answer_too_old(request_id):
                return self._answered(expired)
        self._wake()
        return self._writes.add(encoded, request_id)

    def _answered(self, result: object) -> asyncio.Future[Any]:
        future: asyncio.Future[Any] = self._loop.create_future()
        answer(future, result)
        return future

    def add_read(self, is_health_check: bool) -> asyncio.Future[None]:
        """Queue a read for a ReadIndex request, and return the future of its confirmation."""
        self._wake()
        return self._reads.add(is_health_check)

    def on_new_leader(self) -> None:
        self._retry.on_new_leader()
        self._reads.request_again()

    def on_no_leader(self) -> None:
        """Repeat the ReadIndex request, which the core has refused."""
        self._reads.request_again()

    def on_tick(self) -> None:
        self._writes.expire()
        self._reads.expire(self.explain_read)
        self._retry.on_tick(self._state().role is core.Role.LEADER)

    def explain_read(self) -> str:
        """Return what the oldest pending read is waiting for."""
        if self._applier.queued_reads:
            return self._writes.explain(Stage.APPLY)
        return self._writes.explain(Stage.COMMIT if self._writes.has_open_outcomes else Stage.READ)

    def propose_pending(self) -> None:
        """Propose the next batch of writes and send the next ReadIndex request, if the leader is known."""
        if self._state().leader_id is None:
            return
        if not self._forwards and self._state().role is not core.Role.LEADER:
            self._refuse_as_follower()
            return
        if not self.is_transferring and self._retry.take():
            self._propose_again()
        if not self.holds_writes:
            self._propose_next_batch()
        if self._reads_through_log:
            self._propose_barrier()
        elif len(self._state().confirmed_reads) + self._applier.queued_reads < MAX_UNAPPLIED_READS:
            request_id = self._reads.next_read_index_request()
            if request_id is not None:
                self._step(core.ReadRequest(request_id))

    def _refuse_as_follower(self) -> None:
        detail = f"{self._design.public_name} has no forwarding, so send the request to the leader"
        self._writes.refuse_queued(Reason.NOT_LEADER, detail)
        self._reads.refuse_all(Reason.NOT_LEADER, detail, RequestRefusedError)

    def _propose_barrier(self) -> None:
        """Confirm the waiting reads with a log entry. One at a time suffices, because a lost batch is repeated."""
        if self.holds_writes or self._writes.has_open_outcomes:
            return
        request_id = self._reads.next_read_index_request()
        if request_id is not None:
            self._propose(self._writes.add_barrier(partial(self._reads.on_confirmed, request_id)))

    def _propose_next_batch(self) -> None:
        if content := self._writes.next_batch(self._throttle.admit, self._applier.replica.requests):
            self._propose(content)
        self._batch_timer.set(self._writes.next_batch_at)
        is_leader = self._state().role is core.Role.LEADER
        if is_leader and not self._throttle.holds_writes and (point := self._comparison.next_point()):
            self._step(core.ClientRequest(point))

    def _propose_again(self) -> None:
        """Propose the pending batches again, because they may have been lost. Each is applied only once."""
        for content in self._writes.batches_to_repeat():
            self._propose(content)

    def _propose(self, content: bytes) -> None:
        self._retry.on_proposed()
        self._step(core.ClientRequest(content))
