"""All steps of servers within the bounds, found by exploration."""

from collections.abc import Callable
from typing import Any, NamedTuple

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.core.types import DurableState, ServerState, Value, durable
from raftproof.budget import Progress
from raftproof.engine import check
from raftproof.errors import UsageError
from raftproof.model import Step, always_step
from raftproof.raft.bounds import Bounds
from raftproof.raft.process import Announcement, Crash, Node, core_input, disk_after
from raftproof.raft.system import raft_system


class Restart(Value, frozen=True, tag=True):
    """The server restarts after a crash with the state on its disk."""

    disk: DurableState


Input = core.Input | Restart


class Transition(NamedTuple):
    """A step of the core: the state before, the input, the state after, and the outputs in order."""

    before: ServerState
    input: Input
    after: ServerState
    outputs: tuple[core.Output, ...]

    @property
    def input_type(self) -> str:
        """The name of the input's class; for a received message, that of the message."""
        return type(self.input.message if isinstance(self.input, core.Receive) else self.input).__name__


def transitions(bounds: Bounds, progress: Callable[[Progress], None] | None = None) -> list[Transition]:
    """Return the steps of all servers within the bounds.

    Of steps that differ only in the names of servers, some may be missing. Raises UsageError if the exploration is
    limited.
    """
    if bounds.torn_steps:
        raise UsageError("vectors do not support crashes within steps: leave out this option")
    taken: dict[tuple[Node, Any], None] = {}

    # A property of steps is called for each step that the search takes. This one always holds, and collects them.
    def note(before: Node, input: Any, _: Step) -> bool:
        taken.setdefault((before, input))
        return True

    result = check(raft_system(bounds), [always_step("Noted", note, symmetric=True)], progress=progress)
    if result.verdict != "holds":
        raise UsageError(f"the exploration did not end ({result.limit}); choose smaller bounds")
    raft = bounds.raft()
    return [transition(raft, node, input) for node, input in taken if not isinstance(input, Announcement)]


def transition(raft: Raft, node: Node, input: Any) -> Transition:
    input = Restart(node.disk) if isinstance(input, Crash) else core_input(node, input)
    return Transition(node.server, input, *execute(raft, node.server, input))


def execute(raft: Raft, before: ServerState, input: Input) -> tuple[ServerState, tuple[core.Output, ...]]:
    """Return the state after a step and its outputs; check that the outputs write the durable state."""
    if isinstance(input, Restart):
        return raft.start(before.id, input.disk), ()
    after, outputs = raft.step(before, input)
    assert disk_after(durable(before), outputs) == durable(after)
    return after, outputs
