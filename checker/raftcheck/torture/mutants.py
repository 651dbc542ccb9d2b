"""Broken servers that `raftproof torture` must catch: a wrong rule in the core, or a wrong order around it."""

from collections.abc import Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from raftcheck.model import ModelError
from raftcheck.raft.mutants import MUTANTS as CORE_MUTANTS
from raftcheck.raft.rules import split_name, variant_named
from raftcheck.torture.virtual_cluster import Build
from raftcheck.torture.virtual_io import VirtualDisk
from raftimpl.core.raft import Raft
from raftimpl.core.types import Apply, Input, Output, ReadReady, Restore, Role, Send
from raftimpl.running.node import Node
from raftimpl.store.machine import decode_batch, encode_batch, from_snapshot
from raftimpl.store.requests import LeaseExpire


class Mutant(NamedTuple):
    """A broken server: the name, and the class that replaces a correct one. Its docstring is the description."""

    name: str
    broken: type[Raft] | type[Node] | type[VirtualDisk]

    @property
    def description(self) -> str:
        return (self.broken.__doc__ or "").splitlines()[0]

    @property
    def build(self) -> Build:
        """The classes of the server. With a wrong rule in the core, the server does not check itself."""
        if issubclass(self.broken, Raft):
            return Build(variant=self.broken, node=Unwatched)
        return Build(node=self.broken) if issubclass(self.broken, Node) else Build(disk=self.broken)


class ReordersOutputs(Node):
    """Some outputs are executed before earlier outputs are durable."""

    early: tuple[type[Output], ...] = ()

    def _step(self, input: Input, clock: int = 0) -> None:
        super()._step(input, clock)
        outputs, self._outputs = self._outputs, []
        later = [output for output in outputs if not isinstance(output, self.early)]
        self._outputs = [output for output in outputs if isinstance(output, self.early)]
        self._execute_outputs()
        self._outputs = later


class SendsBeforeSync(ReordersOutputs):
    """Messages are sent before the state that they promise is fsynced."""

    early = (Send,)


class AppliesBeforeSync(ReordersOutputs):
    """Entries are applied, and clients answered, before the log is fsynced."""

    early = (Restore, Apply)


class AnswersReadsBeforeApply(ReordersOutputs):
    """Reads are answered before the entries that they wait for are applied."""

    early = (ReadReady,)


class SkipsSyncs(VirtualDisk):
    """Every other sync returns without writing; the next one writes its data."""

    _skipped = False

    async def sync(self) -> None:
        self._skipped = not self._skipped
        if not self._skipped:
            await super().sync()


class ForgetsVote(Node):
    """A server forgets its vote when it restarts."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.state = replace(self.state, voted_for=None)


class ConfirmsReadsAtOnce(Node):
    """Linearizable reads are answered from the server's own state, without asking a quorum."""

    async def confirm_read(self) -> None:
        """Return without asking a quorum."""


class RepeatsUnderNewNumber(Node):
    """A batch that may have been lost is proposed again under a new number."""

    def _propose_again(self) -> None:
        writes = self._writes
        if writes.command is not None:
            writes._sequence += 1
            batch = decode_batch(writes.command)
            writes.command = encode_batch(
                type(batch)(batch.origin, batch.incarnation, writes._sequence, batch.requests)
            )
        super()._propose_again()


class AcknowledgesProposals(Node):
    """A leader acknowledges writes as soon as it has proposed them."""

    def _propose(self, command: bytes) -> None:
        super()._propose(command)
        if self.state.role is Role.LEADER:
            guess = from_snapshot(self.machine.to_snapshot())
            applied = guess.apply(guess.applied_index + 1, command)
            if applied is not None:
                self._writes.on_applied(applied)


class KeepsStoreAtSnapshot(Node):
    """A server that receives a snapshot keeps its old store."""

    def _restore(self, output: Restore) -> None:
        store = self.machine.store
        super()._restore(output)
        self.machine.store = store


class ForgetsSessionsAtSnapshot(Node):
    """A server that receives a snapshot forgets which batches are already applied."""

    def _restore(self, output: Restore) -> None:
        super()._restore(output)
        self.machine.sessions.clear()


class KeepsIncarnation(VirtualDisk):
    """Every start of a server has the incarnation number 1."""

    def open(self) -> VirtualDisk:
        self.incarnation = 1
        return self


class NeverEndsLeases(Node):
    """The leader never expires leases."""

    async def _expire(self, request: LeaseExpire) -> None:
        pass


class NotifiesNoWatches(Node):
    """Watches are not notified of applied entries."""

    def _notify(self) -> None:
        pass


class Unwatched(Node):
    """A server without its built-in checks, so that the checks of torture must find the bug."""

    require = staticmethod(lambda before, step: None)


DRIVER_MUTANTS: Mapping[str, type[Node] | type[VirtualDisk]] = {
    "sends-before-sync": SendsBeforeSync,
    "applies-before-sync": AppliesBeforeSync,
    "answers-reads-before-apply": AnswersReadsBeforeApply,
    "forgets-vote": ForgetsVote,
    "confirms-reads-at-once": ConfirmsReadsAtOnce,
    "repeats-under-new-number": RepeatsUnderNewNumber,
    "acknowledges-proposals": AcknowledgesProposals,
    "keeps-store-at-snapshot": KeepsStoreAtSnapshot,
    "forgets-sessions-at-snapshot": ForgetsSessionsAtSnapshot,
    "never-ends-leases": NeverEndsLeases,
    "tells-no-watches": NotifiesNoWatches,
    "skips-syncs": SkipsSyncs,
    "keeps-incarnation": KeepsIncarnation,
}
"""Mutants of the code around the core: node and disk."""

MUTANTS = {name: Mutant(name, broken) for name, broken in DRIVER_MUTANTS.items()} | {
    name: Mutant(name, mutant.variant) for name, mutant in CORE_MUTANTS.items()
}


def mutant_named(name: str) -> Mutant:
    """Return the mutant or the own rules with that name. Raises ModelError for an unknown name."""
    if split_name(name)[1]:
        return Mutant(name, variant_named(name))
    if name not in MUTANTS:
        raise ModelError(f"there is no mutant {name!r}; expected one of {', '.join(MUTANTS)}")
    return MUTANTS[name]
