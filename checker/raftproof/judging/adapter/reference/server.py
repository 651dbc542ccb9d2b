"""An adapter for the reference implementation: `python -m raftproof.judging.adapter.reference`.

It is also the template for adapters in Python: docs/guides/adapter.md explains how to write one.
"""

import argparse
import shlex
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache, partial
from typing import Any, ClassVar

from raftimpl import trace_encoding
from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description, Tool, describe
from raftimpl.design import disk_after_write, term_of
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.checking.raft.rules_loader import design_from_options, design_options, design_suffix, require_supported
from raftproof.checking.raft.state_machine import applied_after, saved, whole
from raftproof.common.errors import RaftproofError
from raftproof.common.safe_imports import interpreter_command
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.reference.timers import CLOCK, ReferenceTimers
from raftproof.kit import Cluster, Host, Json, Server, serve

BATCH = 2
"""Maximum number of entries in one AppendEntries: few, so that followers need several messages to catch up."""

NOT_PROMISED = (
    "apply-changes-before-campaigning",
    "forward-transfers",
    "finish-a-transfer",
    "hold-writes-during-a-transfer",
)
"""The duties that the reference does not promise: it uses changes before applying them, and lacks transfer logic."""

PROMISES = tuple(name for name in DUTIES if name not in NOT_PROMISED)

# The kit looks at the whole log after each step.
entry_record = lru_cache(10_000)(trace_encoding.entry_record)
configuration_record = lru_cache(1_000)(trace_encoding.configuration_record)


class ReferenceServer(Server):
    """Wraps one server of our own Raft implementation, so that the judge can drive it like any other library.

    Its state machine is simply the list of applied entries, and a snapshot is a copy of that list.
    """

    header: ClassVar[Mapping[str, str]] = {"network": "duplicating", "configuration_from": "appended"}
    can = ("crash_after", "pre_vote", "batch", "hears_leader", "learners", "apply", "tick")
    declared_clock = CLOCK
    timers_class = ReferenceTimers

    def __init__(self, variant: type[Raft], host: Host) -> None:
        super().__init__(host)
        self.names = (*host.first_members, *host.spares)
        self.raft = variant(
            len(host.first_members), host.batch or BATCH, spares=len(host.spares), pre_vote=host.pre_vote
        )
        self.disk = core.DurableState()

    def promises(self) -> Sequence[str]:
        return PROMISES

    # Inputs

    def start(self) -> None:
        self.server = self.raft.start(self.names.index(self.host.name), self.disk)
        self.machine = whole(self.disk.log)[: self.server.commit_index]
        self.timers = self.timers_class(f"{self.host.seed} {self.host.name}") if self.host.ticks else None
        self.reads: frozenset[int] = frozenset()
        self.unapplied: list[core.Apply | core.Restore | core.ReadReady] = []
        """The core's outputs that wait for the state machine. A read is queued behind the entries before it."""

    def crash(self) -> None:
        del self.server, self.machine, self.timers, self.reads, self.unapplied

    def advance_clock(self) -> None:
        if self.timers and (expired := self.timers.advance(self.server, self.raft.configuration(self.server))):
            {"timeout": self.timeout, "heartbeat": self.heartbeat, "check_quorum": self.check_quorum}[expired]()

    def timeout(self) -> None:
        self._step(core.ElectionTimeout())

    def heartbeat(self) -> None:
        self._step(core.HeartbeatTimeout())

    def propose(self, value: str) -> None:
        has_leader = self.server.leader_id is not None
        self.server, outputs = self.raft.step(self.server, core.ClientRequest(value.encode()))
        if not has_leader or core.RefuseNoLeader() in outputs:
            self.host.refuse(value)
        self._execute(outputs)

    def receive(self, sender: str, message: core.Message) -> None:
        hears_leader = self.host.hears_leader
        if self.timers:
            self.timers.note_message(self.server, self.names.index(sender), message)
            hears_leader = self.timers.hears_leader(self.server)
        self._step(core.Receive(self.names.index(sender), message, hears_leader))

    def change(self, member: str, to: str) -> None:
        self._step(core.ClientRequest(None, core.Change(self.names.index(member), core.Membership(to))))

    def change_voters(self, add: Sequence[str], remove: Sequence[str]) -> None:
        change = core.JointChange(frozenset(map(self.names.index, add)), frozenset(map(self.names.index, remove)))
        self._step(core.ClientRequest(None, change))

    def compact(self) -> None:
        if self.machine and not any(isinstance(output, core.Restore) for output in self.unapplied):
            self._step(core.Compact(len(self.machine), saved(self.machine)))

    def read(self, name: str) -> None:
        request_id = int(name.removeprefix("r"))
        self.reads |= {request_id}
        self._step(core.ReadRequest(request_id))

    def transfer(self, member: str) -> None:
        target = self.names.index(member)
        if target in self.raft.configuration(self.server).voters:
            self._step(core.TransferLeadership(target))

    def check_quorum(self) -> None:
        self._step(core.CheckQuorum())

    def apply(self) -> None:
        if self.unapplied:
            self._run_state_machine(self.unapplied.pop(0))
        while self.unapplied and isinstance(self.unapplied[0], core.ReadReady):
            self._run_state_machine(self.unapplied.pop(0))

    def _step(self, input: core.Input) -> None:
        self.server, outputs = self.raft.step(self.server, input)
        self._execute(outputs)

    def _execute(self, outputs: Iterable[core.Output]) -> None:
        for output in outputs:
            match output:
                case core.Persist() if self.host.may_write():
                    self.disk = disk_after_write(self.disk, output)
                case core.ResetElectionTimer() if self.timers:
                    self.timers.reset_election()
                case core.Send():
                    self.host.send(self.names[output.to], output.message)
                case core.Apply() | core.Restore() | core.ReadReady():
                    if self.unapplied or (self.host.lagging_apply and isinstance(output, core.Apply)):
                        self.unapplied.append(output)
                    else:
                        self._run_state_machine(output)

    def _run_state_machine(self, output: core.Apply | core.Restore | core.ReadReady) -> None:
        if not isinstance(output, core.ReadReady):
            self.machine = applied_after(self.machine, [output])
            if isinstance(output, core.Apply) and output.entry.command and self.server.role is core.Role.LEADER:
                self.host.acknowledge(trace_encoding.text_of(output.entry.command))
        elif output.request_id in self.reads:  # as in a driver, a client must wait
            self.host.answer(f"r{output.request_id}", len(self.machine))

    # Observations

    def state(self) -> Json:
        members = configuration_record(self.names, self.raft.configuration(self.server))
        return trace_encoding.state_record(self.names, self.server) | {"configuration": members}

    def log(self) -> Sequence[Json]:
        return [entry_record(self.names, entry) for entry in whole(self.server.log)]

    def applied(self) -> Sequence[Json]:
        return [entry_record(self.names, entry) for entry in self.machine]

    def describe(self, message: Any) -> Json:
        kind, fields = trace_encoding.message_fields(self.names, message)
        return {"type": kind, "term": term_of(message)} | fields


class LeaseFreeServer(ReferenceServer):
    """A reference server that declares that it confirms every read with a quorum, instead of using a lease."""

    can = (*ReferenceServer.can, "lease_free_reads")  # type: ignore[assignment]


class ReferenceAdapter(Cluster):
    """An in-process adapter for our own Raft implementation, or for a `variant` of it, such as one with a bug."""

    _uses_random = False  # the core is pure

    def __init__(self, variant: type[Raft] = Raft, name: str = "raftimpl") -> None:
        require_supported(Tool.REFERENCE_ADAPTER, describe(variant))
        super().__init__(name, partial(LeaseFreeServer, variant))


def reference_command(design: Description) -> str:
    """Return the command that starts the reference adapter for a design that has a name."""
    return shlex.join(interpreter_command("-m", __package__, *design_options(design)))


def main() -> None:
    parser = argparse.ArgumentParser(
        prog=f"python -m {__package__}", description="Adapter for the reference implementation."
    )
    parser.add_argument("--mutant", choices=MUTANTS, help="use the rules of this broken variant")
    parser.add_argument("--rules", metavar="MODULE:CLASS", help="use this subclass of Raft")
    try:
        design = design_from_options(**vars(parser.parse_args()))
        adapter = ReferenceAdapter(design.rules, f"raftimpl{design_suffix(design)}")
    except RaftproofError as error:
        parser.error(str(error))
    serve(adapter)
