"""The explorer of our own Raft model."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from raftimpl.core import types as core
from raftproof.checking.explorer.cluster_explorer import LEADER_GOALS, ClusterExplorer, ClusterSemantics, InputKind
from raftproof.checking.explorer.limits import ExplorerLimits
from raftproof.checking.raft import Bounds, raft_properties, raft_system
from raftproof.checking.raft.liveness.continuations import CONTINUING_PROPERTIES
from raftproof.checking.raft.process import Crash, CrashWithin, ModelNode, command
from raftproof.checking.raft.properties import property_named
from raftproof.checking.raft.rules_loader import variant_named
from raftproof.checking.raft.system import BoundsConstraint, HistoryVariables
from raftproof.checking.report.raft_model_narrator import RaftNarrator
from raftproof.model import Property, System, Value
from raftproof.model.properties import RAISED

INPUT_KINDS: dict[type, InputKind] = {
    core.ElectionTimeout: "timeout",
    core.HeartbeatTimeout: "heartbeat",
    Crash: "crash",
    CrashWithin: "crash",
}


class RaftSemantics(ClusterSemantics):
    """Numbers the requests to our own servers."""

    def actual_input(self, input: Value, ghost: Any) -> Value:
        if is_write(input):
            return core.ClientRequest(command(ghost.writes + 1))
        return core.ReadRequest(len(ghost.reads) + 1) if isinstance(input, core.ReadRequest) else input


class RaftExplorer(ClusterExplorer):
    """A cluster of our own servers.

    Args:
        bounds: The cluster, and the bounds from which a search starts.
        variant: The name of the rules, if they are not Raft's.
        focus: The property to report first.
        named: The bounds that also apply while stepping, because the user asked for them.
    """

    title = "Explore a cluster"

    def __init__(
        self, bounds: Bounds, variant: str | None = None, focus: str | None = None, named: Collection[str] = ()
    ) -> None:
        self._variant = variant_named(variant)
        limits = ExplorerLimits(bounds, named)
        properties = [checked for checked in raft_properties(bounds, self._variant) if checked.name != focus]
        narrator_footer = RaftNarrator(limits.for_display(), variant, ()).footer
        if focus and focus != RAISED:
            properties.insert(0, property_named(focus, bounds, self._variant))
        if focus in CONTINUING_PROPERTIES:
            properties[0] = only_within(bounds, properties[0])
            narrator_footer += f" {focus} is checked only within the bounds of the file: {bounds.in_brief()}."
        narrator = RaftNarrator(bounds, variant, properties)
        narrator.footer = narrator_footer
        system = raft_system(limits.for_inputs(), self._variant)
        system = replace(system, constraint=BoundsConstraint(limits.for_constraint()))
        super().__init__(system, properties, narrator, limits, bounds.raft(self._variant))

    def semantics_of(self, system: System) -> RaftSemantics:
        return RaftSemantics(system)

    def goals(self) -> dict[str, Property]:
        return {goal.name: goal for goal in LEADER_GOALS} | super().goals()

    def server_of(self, node: ModelNode) -> core.ServerState:
        return node.server

    def kind_of(self, input: Any) -> InputKind:
        return "write" if is_write(input) else INPUT_KINDS.get(type(input), "other")

    def system_within(self, bounds: Bounds) -> System:
        return raft_system(bounds, self._variant)

    def describe_bounds(self, bounds: Bounds) -> str:
        return bounds.in_words()


def is_write(input: Any) -> bool:
    return isinstance(input, core.ClientRequest) and input.change is None


def only_within(bounds: Bounds, liveness: Property) -> Property:
    """Return a liveness property that skips states beyond its bounds, where its runs would lack terms and writes."""

    def holds(nodes: tuple[ModelNode, ...], history: HistoryVariables) -> bool:
        is_beyond = history.writes > bounds.writes or any(node.server.current_term > bounds.terms for node in nodes)
        return is_beyond or liveness.predicate(nodes, history)

    return replace(liveness, function=holds, explain=liveness.explanation, view=None, ghost_view=None)
