"""The features of Raft that a design may leave out, by naming them in its attribute `omits`.

    class Basic(Design):
        omits = ("snapshots", "membership changes")

A subclass of `Design` then gets the rules in `Refusals`, unless it has its own rule for that feature.
"""

from collections.abc import Collection
from enum import StrEnum

from raftimpl.core.raft import Raft
from raftimpl.core.types import (
    Change,
    ClientMessage,
    Compact,
    Configuration,
    DurableState,
    JointChange,
    Membership,
    ReadIndexRequest,
    ReadRequest,
    RefuseNoLeader,
    ServerState,
    Step,
    TransferLeadership,
)


class Feature(StrEnum):
    """A part of Raft beyond elections and log replication. Its value is its name in `omits`."""

    READS = "reads"
    SNAPSHOTS = "snapshots"
    CHANGES = "membership changes"
    LEARNERS = "learners"
    JOINT_CONSENSUS = "joint consensus"
    TRANSFERS = "leadership transfers"
    FORWARDING = "forwarding"
    PRE_VOTE = "PreVote"
    CHECK_QUORUM = "CheckQuorum"
    POSTPONED_WRITES = "postponed writes"


REFUSING_RULES = {
    Feature.READS: "handle_read_request",
    Feature.SNAPSHOTS: "handle_compact",
    Feature.CHANGES: "configuration_after",
    Feature.LEARNERS: "configuration_after",
    Feature.JOINT_CONSENSUS: "configuration_after",
    Feature.TRANSFERS: "handle_transfer_leadership",
    Feature.FORWARDING: "to_leader",
    Feature.PRE_VOTE: "campaign",
    Feature.CHECK_QUORUM: "handle_check_quorum",
    Feature.POSTPONED_WRITES: "may_write_last",
}
"""The rule with which a design refuses each feature."""


def omitted_by(rules: type[Raft]) -> frozenset[Feature]:
    """Return the features that a class names in `omits`. Raises TypeError if that attribute is invalid."""
    names = getattr(rules, "omits", ())
    if isinstance(names, str) or not isinstance(names, Collection) or any(name not in Feature for name in names):
        expected = ", ".join(repr(feature.value) for feature in Feature)
        raise TypeError(
            f'`omits` is {names!r} in {rules.__name__}: expected a tuple, such as ("reads",), with some of {expected}'
        )
    return frozenset(map(Feature, names))


class Refusals(Raft):
    """The rules that refuse the features. `Design` copies those that a subclass needs.

    Each rule reads `omits`, because a subclass that serves the feature again still inherits the rule.
    """

    omits: Collection[str] = ()

    def handle_read_request(self, state: ServerState, origin: int, request: ReadRequest | ReadIndexRequest) -> Step:
        if "reads" not in self.omits:
            return Raft.handle_read_request(self, state, origin, request)
        return Step(state, (RefuseNoLeader(),) if isinstance(request, ReadRequest) else ())

    def handle_compact(self, state: ServerState, request: Compact) -> Step:
        return Step(state) if "snapshots" in self.omits else Raft.handle_compact(self, state, request)

    def configuration_after(self, state: ServerState, change: Change | JointChange | None) -> Configuration | None:
        if "membership changes" in self.omits or (isinstance(change, JointChange) and "joint consensus" in self.omits):
            return None
        if isinstance(change, Change) and change.to is Membership.LEARNER and "learners" in self.omits:
            return None
        return Raft.configuration_after(self, state, change)

    def handle_transfer_leadership(self, state: ServerState, request: TransferLeadership) -> Step:
        is_omitted = "leadership transfers" in self.omits
        return Step(state) if is_omitted else Raft.handle_transfer_leadership(self, state, request)

    def to_leader(self, state: ServerState, request: ClientMessage) -> Step:
        return Step(state, (RefuseNoLeader(),)) if "forwarding" in self.omits else Raft.to_leader(self, state, request)

    def campaign(self, state: ServerState) -> Step:
        return self.start_election(state) if "PreVote" in self.omits else Raft.campaign(self, state)

    def handle_check_quorum(self, state: ServerState) -> Step:
        return Step(state) if "CheckQuorum" in self.omits else Raft.handle_check_quorum(self, state)

    def may_write_last(self, disk: DurableState, state: ServerState) -> bool:
        return "postponed writes" not in self.omits and Raft.may_write_last(self, disk, state)


def install_refusals(rules: type[Raft]) -> None:
    """Replace Raft's rules for the features that a class omits."""
    for name in {REFUSING_RULES[feature] for feature in omitted_by(rules)}:
        if getattr(rules, name) is getattr(Raft, name):
            setattr(rules, name, getattr(Refusals, name))
