"""Broken servers that `raftserver torture` must catch: a wrong rule in the core, or misordered operations around it."""

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import nullcontext
from functools import partial
from typing import Any, NamedTuple
from unittest.mock import patch

from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import Apply, Entry, Input, Output, ReadReady, Restore, Role, Send, ServerState, Snapshot, Step
from raftimpl.description import Description
from raftproof.server_support.checker import core_mutants, design_of, mutant_name
from raftserver.common.time_slicing import Steps
from raftserver.etcd.server.node_backend import NodeBackend
from raftserver.etcd.server.process import Build
from raftserver.etcd.store.machine import StoreMachine
from raftserver.node import Node
from raftserver.node.driver.applier import Applier
from raftserver.node.driver.driver import Driver
from raftserver.node.driver.interfaces import Receiver
from raftserver.node.driver.proposer import Proposer
from raftserver.node.records import Member, ReplicaDispute
from raftserver.node.replica import Replica, from_snapshot
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.transport.dialer import AppliedClusterId
from raftserver.node.transport.incoming import IncomingConnections
from raftserver.node.transport.protocol import Handshake, PeerError
from raftserver.node.transport.responder import HandshakeResponder
from raftserver.node.transport.tcp import TcpTransport

HELPERS: Mapping[type, tuple[type, str]] = {
    Applier: (Driver, "applier_class"),
    Proposer: (Driver, "proposer_class"),
    HandshakeResponder: (TcpTransport, "responder_class"),
    IncomingConnections: (TcpTransport, "incoming_class"),
}
"""The classes that a `Build` does not list, each with the class that creates it and the attribute that names it."""


class ServerMutant(NamedTuple):
    """A broken server: the name, and the class that replaces a correct one. Its docstring is the description."""

    name: str
    broken: type[Any]

    @property
    def description(self) -> str:
        return (self.broken.__doc__ or "").splitlines()[0]

    @property
    def build(self) -> Build:
        """The classes of the server. With a wrong rule in the core, the server does not check itself."""
        if issubclass(self.broken, Raft):
            return Build(driver=UncheckedDriver)
        broken = self.broken
        for helper, (owner, attribute) in HELPERS.items():
            if issubclass(self.broken, helper):
                broken = type(f"Mutant{owner.__name__}", (owner,), {attribute: self.broken})
        return Build._make(broken if issubclass(broken, correct) else correct for correct in Build())

    def planted_in(self, design: Description) -> Description:
        """Return the rules that the server runs instead of a design that was loaded by its location, or Raft."""
        if not issubclass(self.broken, Raft):
            return design
        return design_of(f"{self.name}+{design.location}" if design.location else self.name)


class ReordersOutputs(Driver):
    """Some outputs are executed before earlier outputs are durable."""

    early: tuple[type[Output], ...] = ()

    def _step(self, input: Input, clock: int = 0) -> None:
        super()._step(input, clock)
        outputs = self._outputs
        later = [output for output in outputs if not isinstance(output, self.early)]
        self._outputs = [output for output in outputs if isinstance(output, self.early)]
        self._execute_outputs()
        self._outputs = later


class SendsBeforeSync(ReordersOutputs):
    """Messages are sent before the state that they report is fsynced."""

    early = (Send,)


class AppliesBeforeSync(ReordersOutputs):
    """Entries are applied, and clients answered, before the log is fsynced."""

    early = (Restore, Apply)


class AnswersReadsBeforeApply(ReordersOutputs):
    """Reads are answered before the entries that they wait for are applied."""

    early = (ReadReady,)


class CountsUnwrittenEntries(Driver):
    """A leader takes the next inputs while it still writes, so it commits entries that are not on its disk."""

    _has_sent = False
    _writing: asyncio.Task[None] | None = None

    def _step_inbox(self) -> None:
        self._has_sent = False
        super()._step_inbox()

    def _execute_outputs(self) -> None:
        self._has_sent = True
        super()._execute_outputs()

    async def _sync(self) -> None:
        if self._writing:
            await self._writing
        self._writing = asyncio.create_task(super()._sync())
        if not self._has_sent:
            await self._writing


class SkipsSyncs(DataDir):
    """Every other write to the log is not fsynced. Only a power failure shows that, so it needs --simulated."""

    _skips = False

    async def sync(self) -> None:
        self._skips = not self._skips
        with patch.object(self._log._segment, "sync_data", lambda: None) if self._skips else nullcontext():
            await super().sync()


class ForgetsVote(Driver):
    """A server forgets its vote when it restarts."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.state = replace(self.state, voted_for=None)


class ConfirmsReadsAtOnce(Driver):
    """Linearizable reads are answered from the server's own state, without asking a quorum."""

    async def confirm_read(self, is_health_check: bool = False) -> None:
        """Return without asking a quorum."""


class RepeatsUnderNewNumber(Proposer):
    """A batch that may have been lost is proposed again under a new number."""

    def _propose_again(self) -> None:
        writes = self._writes
        for batch in reversed(writes.proposed):
            writes._queued.extendleft(reversed(batch.writes))
        writes.proposed.clear()


class AcknowledgesProposals(Proposer):
    """A leader acknowledges writes as soon as it has proposed them."""

    def _propose(self, content: bytes) -> None:
        super()._propose(content)
        if self._state().role is Role.LEADER:
            guess = from_snapshot(self._applier.replica.to_snapshot(), self._applier._new_machine)
            applied = guess.apply(guess.applied_index + 1, content)
            if applied is not None:
                self._writes.on_applied(applied, content)


class KeepsStoreAtSnapshot(Applier):
    """A server that receives a snapshot keeps its old store."""

    def _restore(self, snapshot: Snapshot, source: Replica | Iterable[bytes]) -> Steps[None]:
        old = self.replica.machine.store
        for step in super()._restore(snapshot, source):
            self.replica.machine.store = old
            yield step


class ForgetsSessionsAtSnapshot(Applier):
    """A server that receives a snapshot forgets which batches are already applied."""

    def _restore(self, snapshot: Snapshot, source: Replica | Iterable[bytes]) -> Steps[None]:
        yield from super()._restore(snapshot, source)
        self.replica.sessions.clear()


class NeverEndsLeases(NodeBackend):
    """The leader never expires leases."""

    async def expire_leases(self) -> None:
        pass


class NotifiesNoWatches(Driver):
    """Watches are not notified of applied entries."""

    def _notify(self) -> None:
        pass


# Bugs in membership and repairs that this server once had


class ForgetsCommitIndex(DataDir):
    """A restarted server serves its last snapshot until there is a leader."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.commit_index = 0


class ListsRequestedRoles(Node[StoreMachine]):
    """A new member is listed as a voter at once, but only promoted if it is less than a heartbeat behind."""

    def members(self) -> tuple[Member, ...]:
        return tuple(self.driver.membership_view.members.values())

    async def promote_member(self, member: int | str) -> None:
        read_s = await self.driver.measure_read()
        if read_s is not None and read_s < self.driver.timing.heartbeat_interval:
            await super().promote_member(member)


class RefusesUnknownMembers(HandshakeResponder):
    """A server that has missed the addition of a member refuses its connections."""

    def _expected_sender(self, handshake: Handshake, has_met: bool) -> Member:
        if handshake.sender not in self.membership_view.contacts():
            raise PeerError(f"server {handshake.sender} is unknown")
        return super()._expected_sender(handshake, has_met)


class ObeysUncommittedRemoval(HandshakeResponder):
    """A server refuses a member as soon as its log has the removal, committed or not."""

    driver: Driver

    def _expected_sender(self, handshake: Handshake, has_met: bool) -> Member:
        removed = self.driver.raft.configuration(self.driver.state).removed
        if handshake.sender in removed:
            raise PeerError(f"server {handshake.sender} was removed")
        return super()._expected_sender(handshake, has_met)


class AdmitsEmptyDirectories(HandshakeResponder):
    """A server does not tell an initial member with an empty data directory that it has run before."""

    def _seen_servers(self) -> frozenset[int]:
        return frozenset()


class AppendsStaleChanges(Driver):
    """The leader appends a membership change even if another one came first."""

    def _is_stale_change(self, input: Input) -> bool:
        return False


# Bugs in catch-up, outcomes and identity that this server once had


class CompactsDuringTransfer(Driver):
    """The leader compacts the entries after a snapshot in transfer, so a slow follower needs one after the other."""

    def _is_needed_by_follower(self, index: int) -> bool:
        return False


class LimitsRestoreTime(IncomingConnections):
    """A follower gives up a snapshot that it has not loaded within 5 seconds."""

    async def _receive_snapshot(self, *arguments: Any) -> None:
        async with asyncio.timeout(5):
            await super()._receive_snapshot(*arguments)


class ResendsAbandonedWrites(Proposer):
    """A write is proposed again until it is applied, however long ago it has timed out."""

    def _propose_again(self) -> None:
        for batch in list(self._writes.proposed):
            self._propose(batch.content)


class ReadsBeforeOutcome(Applier):
    """A read does not wait for the outcome of a write that has timed out at the same server."""

    def _answer_reads(self, request_id: int) -> Steps[None]:
        self.queued_reads -= 1
        self._clients.reads.on_confirmed(request_id)
        yield


class AppliesLateRetries(Applier):
    """A retry is applied again if the nodes have forgotten its request id."""

    def _apply(self, index: int, entry: Entry, is_awaited: bool) -> Steps[None]:
        self.replica.requests.begin_cluster(self.replica.cluster_id, keeps_horizon=True)
        yield from super()._apply(index, entry, is_awaited)
        self.replica.requests.begin_cluster(self.replica.cluster_id, keeps_horizon=True)


class MixesClusters(TcpTransport):
    """Clusters with equal names have equal ids, and a server stops if any answer says that it was removed."""

    def start(self, driver: Receiver) -> None:
        super().start(driver)
        dialer: Any = self._dialer
        dialer.applied_cluster_id = lambda: AppliedClusterId(None, driver.replica.awaits_cluster_id)
        trusting = partial(dialer._require_accepted, is_verified=True)
        dialer._require_accepted = lambda handshake, answer, is_verified: trusting(handshake, answer)


# Bugs under lasting faults and in interrupted repairs that this server once had


class ResendsDamagedSnapshot(Driver):
    """A leader whose snapshot file is damaged keeps trying to send that file."""

    def on_damaged_snapshot(self, name: bytes) -> None:
        pass


class ForgetsInterruptedForce(DataDir):
    """An interrupted force_new_cluster leaves no mark, although a disk machine has applied uncommitted commands."""

    def begin_force(self, generation: int) -> None:
        pass


class TrustsCopies(DataDir):
    """A state from the leader's snapshot counts as a second opinion, so a damaged leader outvotes a healthy node."""

    def record_copy(self, is_copy: bool) -> None:
        pass


class KeepsQuietInDisputes(DataDir):
    """A node reports a mismatch only once a majority has decided it, and writes backups until then."""

    def record_disputes(self, disputes: tuple[ReplicaDispute, ...]) -> None:
        pass


class UncheckedDriver(Driver):
    """A server without its built-in checks, so that the checks of torture must find the bug."""

    def require(self, before: ServerState, step: Step) -> None:
        pass


DRIVER_MUTANTS: Mapping[str, type[Any]] = {
    "sends-before-sync": SendsBeforeSync,
    "applies-before-sync": AppliesBeforeSync,
    "counts-unwritten-entries": CountsUnwrittenEntries,
    "answers-reads-before-apply": AnswersReadsBeforeApply,
    "forgets-vote": ForgetsVote,
    "confirms-reads-at-once": ConfirmsReadsAtOnce,
    "repeats-under-new-number": RepeatsUnderNewNumber,
    "acknowledges-proposals": AcknowledgesProposals,
    "keeps-store-at-snapshot": KeepsStoreAtSnapshot,
    "forgets-sessions-at-snapshot": ForgetsSessionsAtSnapshot,
    "never-ends-leases": NeverEndsLeases,
    "notifies-no-watches": NotifiesNoWatches,
    "skips-syncs": SkipsSyncs,
    "forgets-commit-index": ForgetsCommitIndex,
    "lists-requested-roles": ListsRequestedRoles,
    "refuses-unknown-members": RefusesUnknownMembers,
    "obeys-uncommitted-removal": ObeysUncommittedRemoval,
    "admits-empty-directories": AdmitsEmptyDirectories,
    "appends-stale-changes": AppendsStaleChanges,
    "compacts-during-transfer": CompactsDuringTransfer,
    "limits-restore-time": LimitsRestoreTime,
    "resends-abandoned-writes": ResendsAbandonedWrites,
    "reads-before-outcome": ReadsBeforeOutcome,
    "applies-late-retries": AppliesLateRetries,
    "mixes-clusters": MixesClusters,
    "resends-damaged-snapshot": ResendsDamagedSnapshot,
    "forgets-interrupted-force": ForgetsInterruptedForce,
    "trusts-copies": TrustsCopies,
    "keeps-quiet-in-disputes": KeepsQuietInDisputes,
}
"""Mutants of the code around the core."""

MUTANTS = {name: ServerMutant(name, broken) for name, broken in {**DRIVER_MUTANTS, **core_mutants()}.items()}


def mutant_named(name: str) -> ServerMutant:
    """Return the mutant with that name. Raises UsageError for an unknown name."""
    return MUTANTS[mutant_name(name, MUTANTS, "raftserver torture --mutant list prints all names")]
