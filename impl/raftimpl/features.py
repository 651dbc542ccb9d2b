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
        raise TypeError(f"`omits` is {names!r}: expected a tuple with some of {expected}")
    return frozenset(map(Feature, names))


class Refusals(Raft):
    """The rules that refuse the features. `Design` copies those that a subclass needs."""

    omits: Collection[str] = ()

    def handle_read_request(self, state: ServerState, origin: int, request: ReadRequest | ReadIndexRequest) -> Step:
        return Step(state, (RefuseNoLeader(),) if isinstance(request, ReadRequest) else ())

    def handle_compact(self, state: ServerState, request: Compact) -> Step:
        return Step(state)

    def configuration_after(self, state: ServerState, change: Change | JointChange | None) -> Configuration | None:
        if "membership changes" in self.omits or (isinstance(change, JointChange) and "joint consensus" in self.omits):
            return None
        if isinstance(change, Change) and change.to is Membership.LEARNER and "learners" in self.omits:
            return None
        return Raft.configuration_after(self, state, change)

    def handle_transfer_leadership(self, state: ServerState, request: TransferLeadership) -> Step:
        return Step(state)

    def to_leader(self, state: ServerState, request: ClientMessage) -> Step:
        return Step(state, (RefuseNoLeader(),))

    def campaign(self, state: ServerState) -> Step:
        return self.start_election(state)

    def handle_check_quorum(self, state: ServerState) -> Step:
        return Step(state)

    def may_write_last(self, disk: DurableState, state: ServerState) -> bool:
        return False


def install_refusals(rules: type[Raft]) -> None:
    """Replace Raft's rules for the features that a class omits, and restore those that it serves unlike its base."""
    needed = {REFUSING_RULES[feature] for feature in omitted_by(rules)}
    for name in REFUSING_RULES.values():
        inherited, standard, refusing = (getattr(cls, name) for cls in (rules, Raft, Refusals))
        wanted = refusing if name in needed else standard
        if inherited in (standard, refusing) and inherited is not wanted:
            setattr(rules, name, wanted)
