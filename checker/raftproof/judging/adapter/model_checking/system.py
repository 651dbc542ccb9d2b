"""Assemble a library's servers into a cluster for the model checker, with the bounds and properties of our own Raft."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace as with_fields
from functools import cache
from operator import attrgetter
from typing import Any

from msgspec.structs import replace

from raftimpl.core import types as core
from raftproof.checking.engine.symmetry import AsymmetryError, Permutation
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.process import CrashWithin, ModelNode
from raftproof.checking.raft.properties import raft_properties
from raftproof.checking.raft.properties.invariants import acknowledged_writes_are_never_lost
from raftproof.checking.raft.properties.reachability import may_install_snapshots
from raftproof.checking.raft.property_views import entries_committed, nothing
from raftproof.checking.raft.symmetry import permute_node
from raftproof.checking.raft.system import (
    ActionLabel,
    BoundsConstraint,
    HistoryVariables,
    abstraction_key,
    permute_raft,
)
from raftproof.judging.adapter.model_checking.process import (
    LibraryMessage,
    LibraryNode,
    LibrarySteps,
    ModelInput,
    ParentPointer,
    StepContext,
    ViolationError,
    label_of,
)
from raftproof.judging.adapter.protocol import ClusterEvent
from raftproof.model import FORBID, Deferral, Deliver, Property, Step, System, sometimes
from raftproof.oracle import trace_format as msg
from raftspec import properties

MAX_SYMMETRIC_SERVERS = 4
"""The largest cluster for which symmetry reduction is used.

A library cannot be assumed to be symmetric, and only up to this size do the engines verify all permutations.
"""

node_of: Callable[[LibraryNode], ModelNode] = attrgetter("state.view.node")


class LibraryProcess:
    """Gives a library's server the interface that the model checker expects: initial state, inputs and transitions.

    The cluster's initial members share one instance, and the servers that join later share another.
    """

    def __init__(self, steps: LibrarySteps) -> None:
        self._steps = steps

    def initial(self, pid: int) -> Step:
        return self._steps.start(pid)

    def inputs(self, node: LibraryNode) -> Iterator[ModelInput]:
        return self._steps.inputs(node)

    def step(self, node: LibraryNode, input: ModelInput) -> Step | Deferral:
        return self._steps.step(node, input)


def library_system(steps: LibrarySteps) -> System:
    bounds = steps.bounds
    is_symmetric = bounds.is_symmetric and bounds.all_servers <= MAX_SYMMETRIC_SERVERS
    return System(
        processes=[LibraryProcess(steps)] * bounds.servers + [LibraryProcess(steps)] * bounds.spares,
        network=bounds.network,
        lossy=bounds.lossy,
        constraint=LibraryConstraint(steps),
        permute=Renaming(steps).permute if is_symmetric else None,
        abstraction_key=lambda before, node: abstraction_key(before, node_of(node)),
        audit=False,
        repeats_calls=False,  # they would only reach the remembered outcomes
    )


class LibraryConstraint(BoundsConstraint):
    """Keeps the search within its bounds, by counting the writes, crashes and so on in each behaviour."""

    def __init__(self, steps: LibrarySteps) -> None:
        super().__init__(steps.bounds)
        self._steps = steps

    def label(self, pid: int, before: Any, input: Any, step: Step) -> ActionLabel | None:
        return step.outputs[0] if step.outputs else None  # type: ignore[return-value]

    def forbids(self, history: HistoryVariables, pid: int, before: Any, input: Any) -> bool:
        """Return whether `input` would exceed the bounds, such as a third write when only two are allowed.

        The search runs an input before it checks the bounds. So if the library fails on an input, the search calls this
        method, and reports the failure only if the input was within the bounds. A message delivery always is.
        """
        if isinstance(input, Deliver):
            return False
        context = StepContext(leaves_a_trace=False, is_owed=before.owes_heartbeat)
        label = label_of(self._steps.library_input_of(before, input), (), [before.state.view], context)
        label = replace(label, writes=int(label.command is not None))
        log = before.state.view.node.server.log
        members = log.configuration_at(log.last_index)
        if members is not None and members.outgoing:  # a heartbeat may have ended it, and such a one needs no bound
            label = replace(label, heartbeats=0)
        return self.update(history, label) is FORBID


class Renaming:
    """Renames the servers in a library's states and messages, for symmetry reduction.

    These values are opaque, so they cannot be edited. Instead, the steps that produced a value are executed again with
    renamed servers. If the library treats its servers differently, this class or the engine raises AsymmetryError.
    """

    def __init__(self, steps: LibrarySteps) -> None:
        self._steps = steps
        self._names = steps.library.names
        self._node = cache(self._compute_node)
        self._message = cache(self._compute_message)

    def permute(self, value: Any, permutation: Permutation) -> Any:
        match value:
            case LibraryNode():
                return self._node(value, permutation)
            case LibraryMessage():
                return self._message(value, permutation)
            case Deliver(sender, message):
                return Deliver(permutation[sender], self.permute(message, permutation))
            case ClusterEvent(member=str(member)):
                return replace(value, member=self._renamed([member], permutation)[0])
            case ClusterEvent(do="change_voters", add=add, remove=remove):
                return replace(value, add=self._renamed(add, permutation), remove=self._renamed(remove, permutation))
            case ClusterEvent() | CrashWithin():
                return value
        return permute_raft(value, permutation)

    def _renamed(self, names: Iterable[str], permutation: Permutation) -> tuple[str, ...]:
        return tuple(self._names[pid] for pid in sorted(permutation[self._names.index(name)] for name in names))

    def _compute_node(self, node: LibraryNode, permutation: Permutation) -> LibraryNode:
        permuted: Any = self._again(node.parent, permutation).state
        if node_of(permuted) != permute_node(node_of(node), permutation):
            raise AsymmetryError(f"{node} reports a different state when the servers are renamed")
        return permuted  # type: ignore[no-any-return]

    def _compute_message(self, message: LibraryMessage, permutation: Permutation) -> Any:
        receiver = permutation[self._names.index(message.shown.to)]
        sent = [renamed for to, renamed in self._again(message.parent, permutation).sends if to == receiver]
        if message.position >= len(sent):
            raise AsymmetryError(f"{message} is not sent when the servers are renamed")
        return sent[message.position]

    def _again(self, parent: ParentPointer, permutation: Permutation) -> Step:
        if parent.before is None:
            return self._steps.start(permutation[parent.pid])
        try:
            step = self._steps.step(self._node(parent.before, permutation), self.permute(parent.input, permutation))
        except ViolationError as error:
            raise AsymmetryError(f"{parent.before} fails only when the servers are renamed") from error
        if not isinstance(step, Step):
            raise AsymmetryError(f"{parent.before} takes different steps when the servers are renamed")
        return step


# Properties

OF_THE_CLUSTER = (
    properties.ELECTION_SAFETY,
    properties.LOG_MATCHING,
    properties.LEADER_COMPLETENESS,
    properties.STATE_MACHINE_SAFETY,
    properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST,
    properties.LINEARIZABLE_READS,
)

SHARED_REACHABILITY = ("A leader is elected", "Leaders of two terms", "A linearizable read is answered")

NEEDED_EVERYWHERE = (
    "A leader is elected",
    "The last term has a leader",
    "An entry is committed",
    "A write is appended",
    "A linearizable read is answered",
    "A change is committed",
    "A log is compacted",
)
"""The situations that every built-in exploration must reach if its bounds allow them, so that it is not vacuous."""


def library_properties(bounds: Bounds) -> list[Property]:
    """Return the properties to check: Raft's safety properties, and sanity checks such as "A leader is elected"."""
    names = [*(checked.name for checked in OF_THE_CLUSTER), *SHARED_REACHABILITY]
    shared = {checked.name: checked for checked in raft_properties(bounds) if checked.name in names}
    durability = acknowledged_writes_are_never_lost(bounds)
    shared[durability.name] = durability
    return [*map(of_library, shared.values()), *reachability_properties(bounds)]


def of_library(checked: Property) -> Property:
    """Adapt a property of our own Raft model so that it can be evaluated on a library's states."""
    view = checked.view or (lambda node: node)
    return with_fields(checked, view=lambda node: view(node_of(node)))


def reachability_properties(bounds: Bounds) -> Iterator[Property]:
    def of_history(name: str, view: Callable[[HistoryVariables], Any]) -> Property:
        return sometimes(name, lambda _, seen: seen, "cluster", view=nothing, ghost_view=lambda past: bool(view(past)))

    def of_delivery(name: str, kind: type, effect: Callable[[core.ServerState], Any]) -> Property:
        def happens(before: LibraryNode, input: Any, step: Any) -> bool:
            is_delivered = isinstance(input, Deliver) and isinstance(input.message.shown, kind)  # type: ignore[attr-defined]
            return is_delivered and effect(node_of(before).server) != effect(node_of(step.state).server)

        return sometimes(name, happens, "step", symmetric=True)

    yield of_history("An entry is committed", entries_committed)
    if bounds.terms >= 3 and bounds.servers > 1:
        yield of_history("The last term has a leader", lambda past: bounds.terms in dict(past.elected))
    if bounds.writes:
        yield of_history("A write is appended", attrgetter("writes"))
    if bounds.changes and bounds.all_servers > 1:
        yield of_history("A change is committed", lambda past: any(e.configuration for e in entries_committed(past)))
    if bounds.compactions:
        yield of_history("A log is compacted", attrgetter("compactions"))
    if may_install_snapshots(bounds) and bounds.heartbeats:
        yield of_delivery("A snapshot is installed", msg.InstallSnapshot, attrgetter("log"))
    if bounds.transfers and bounds.servers >= 2 and bounds.terms >= 2:
        yield of_delivery("An election is started for the leader", msg.TimeoutNow, attrgetter("current_term"))
