"""A server that omits forwarded writes and leader stickiness, while it verifies that they would add nothing.

Rules that override a method such as `handle` could treat these inputs in their own way, so `RaftProcess` offers both to
them, whatever the bounds say. Most such rules treat them as Raft does, and their checks would only become several times
slower. So a check tries this process first, and starts again with `RaftProcess` after an `OmittedInputError`.
"""

from collections.abc import Iterable
from itertools import product

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import Raft
from raftproof.checking.engine.semantics import execute_step
from raftproof.checking.engine.symmetry import ReductionError
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.process import RAFT_TYPES, ModelInput, ModelNode, RaftProcess, at_rest
from raftproof.checking.raft.state_machine import command
from raftproof.model import Deferral, Deliver, Step


class OmittedInputError(ReductionError):
    """The rules react to an omitted input in a way that no other input can stand for."""


class NarrowProcess(RaftProcess):
    """Offers forwarded writes and `HearsLeader` only if the bounds ask for them. Raises OmittedInputError."""

    declared_types = RAFT_TYPES

    def __init__(self, raft: Raft, bounds: Bounds, cut: Iterable[tuple[int, int]] = ()) -> None:
        super().__init__(raft, bounds, cut)
        self._omits_forwarding = self._offers_forwarding and not bounds.forwarding
        self._omits_stickiness = self._offers_stickiness and not bounds.pre_vote
        self._offers_forwarding = bounds.forwarding
        self._offers_stickiness = bounds.pre_vote

    def inputs(self, node: ModelNode) -> Iterable[ModelInput]:
        if self._omits_forwarding and node is at_rest(node) and not self._takes_forwarded_writes_as_direct(node):
            raise OmittedInputError("the rules treat a forwarded write differently")
        return super().inputs(node)

    def _takes_forwarded_writes_as_direct(self, node: ModelNode) -> bool:
        """Return whether a leader treats a forwarded write as its own client's, or another server ignores it."""
        server = node.server
        senders = {*range(self.bounds.all_servers)} - {server.id}
        for write in map(command, range(1, self.bounds.writes + 1)):
            direct = self._outcome(node, core.ClientRequest(write)) if leads(server) else Step(node)
            # A follower forwards only to the leader of its own term, which cannot be in an earlier term.
            for sender, term in product(senders, range(1, server.current_term + 1)):
                if self._outcome(node, Deliver(sender, core.ForwardedRequest(term, write))) != direct:
                    return False
        return True

    def _outcome(self, node: ModelNode, input: ModelInput | Deliver) -> object:
        """Return a step of `RaftProcess`, or its exception. A deferred input counts as ignored."""
        return execute_step(super(), node, input) or Step(node)  # type: ignore[arg-type]

    def step(self, node: ModelNode, input: ModelInput | Deliver) -> Step | Deferral:
        step = super().step(node, input)
        if self._omits_stickiness and isinstance(input, Deliver) and node.crash_after is None:
            sticky = replace(node, hears_leader=True)
            # Ignoring a message is like losing it.
            if self._outcome(sticky, input) not in (step, Step(sticky), Step(node)):
                raise OmittedInputError("the rules do more than ignore a message when they hear a leader")
        return step
