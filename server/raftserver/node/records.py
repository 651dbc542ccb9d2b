"""The MessagePack records in a node's log entries and snapshots. They are stored on disk, so they must not change."""

import enum
from typing import Annotated, NamedTuple

import msgspec

from raftserver.common.codec import decoder


class NodeRecord(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Base class of the records that a node stores and sends, which are encoded as tagged arrays."""


class Member(NodeRecord, frozen=True):
    """A member of the cluster.

    Attributes:
        number: The small integer that identifies the member internally, in Raft's messages and state.
        id: The unsigned 64-bit integer that identifies the member to clients.
        name: The member's name, or an empty string if the member has never started.
        peer_urls: The URLs at which other members reach this member.
        is_learner: Whether the member is a learner, which receives the log but does not vote.
    """

    number: Annotated[int, msgspec.Meta(ge=0)]
    id: Annotated[int, msgspec.Meta(ge=0)]
    name: str
    peer_urls: tuple[str, ...]
    # In stored records, this is true only for a learner that must be promoted by hand, not automatically.
    # `MembershipView.listed` replaces it with the member's current role.
    is_learner: bool = False


class Batch[Command](NodeRecord, frozen=True):
    """The content of a log entry: commands from clients of one server.

    `origin` is the server, `incarnation` increases with each of its starts, `sequence` numbers the batches of an
    incarnation from 1.
    """

    origin: int
    incarnation: int
    sequence: int
    commands: tuple[Command, ...]


LEADER_SETS_WINDOW = -1
"""A key of `request_ids` that is no command's position. A leader of version 0.4.0 sets the `window` only in batches
that contain this key."""

KEEP_ALL = 2**62
"""A `window` with which no request id is forgotten."""


class BatchWithIds[Command](Batch[Command], frozen=True, tag="Batch"):
    """A batch that also carries request ids, keyed by command position. Any `Batch` can be decoded as this type.

    `window` is the number of request ids to remember. It is in the log, because all replicas must forget the same ones.
    """

    request_ids: dict[int, str] = {}
    window: Annotated[int, msgspec.Meta(ge=0)] = 0

    @property
    def id_count(self) -> int:
        return len(self.request_ids) - (LEADER_SETS_WINDOW in self.request_ids)

    def as_sent(self) -> Batch[Command]:
        return self if self.request_ids else Batch(self.origin, self.incarnation, self.sequence, self.commands)


class ClusterId(NodeRecord, frozen=True):
    """The content of a log entry that gives a new cluster its random id.

    `keeps_horizon` says that the replicas skip commands whose request ids are too old, from the cluster's beginning.
    """

    id: Annotated[int, msgspec.Meta(gt=0)]
    keeps_horizon: bool = False


class FirstHorizon(NodeRecord, frozen=True):
    """The content of a log entry from which the replicas of an upgraded cluster skip commands with too old ids.

    The entries between the index `position` and this entry contain `later_ids` request ids.
    """

    position: Annotated[int, msgspec.Meta(ge=0)]
    later_ids: Annotated[int, msgspec.Meta(ge=0)]


class MemberChange(NodeRecord, frozen=True):
    """The content of a log entry that changes one member. `member` is the member's record after the change.

    `last_change` is the index of the last change that the sender has applied; `token` makes the request unique.
    """

    member: Member
    last_change: int
    token: int


class VotersChange(NodeRecord, frozen=True):
    """The content of a log entry that begins joint consensus. The fields are those of a MemberChange."""

    last_change: int
    token: int


class Sessions(NodeRecord, frozen=True):
    """A snapshot header: the last applied index, and (origin, incarnation, sequence) of each server's last batch.

    `members` are those that have changed since the cluster began, `last_change` is the index of the last change.
    `requests` are the latest request ids with their results.
    """

    applied_index: int
    sessions: tuple[tuple[int, int, int], ...]
    members: tuple[Member, ...] = ()
    last_change: int = 0
    cluster_id: int | None = None
    requests: tuple[tuple[str, bytes | None], ...] = ()


class SessionsWithDigests(Sessions, frozen=True, tag="Sessions"):
    """A header with a digest of each command in `requests`. Any `Sessions` can be decoded as this type."""

    digests: bytes = b""

    def as_stored(self) -> Sessions:
        return self if any(self.digests) else Sessions(*msgspec.structs.astuple(self)[:-1])


class SessionsWithHorizon(SessionsWithDigests, frozen=True, tag="Sessions"):
    """A header with the `horizon` of the request ids, if the cluster keeps one. Any `Sessions` decodes as this type."""

    horizon: str | None = None

    def as_stored(self) -> Sessions:
        return self if self.horizon else SessionsWithDigests(*msgspec.structs.astuple(self)[:-1]).as_stored()


# The comparison of replicas: see `raftserver.node.driver.replica_comparison`


class ComparisonPoint(NodeRecord, frozen=True):
    """The content of a log entry at which all replicas take their checksums."""

    hashes_state: bool


class ChecksumKind(enum.Enum):
    """What a checksum covers: the results since the previous comparison point, or the whole state."""

    RESULTS = "results"
    STATE = "state"


class Checksum(NamedTuple):
    """A checksum of one replica at the `ComparisonPoint` with a given index."""

    log_index: int
    kind: ChecksumKind
    value: int


class ReplicaDivergence(msgspec.Struct, frozen=True):
    """The content of the file `diverged`: the checksum on which a majority has outvoted this server."""

    index: int
    kind: ChecksumKind
    description: str


class ReplicaDispute(msgspec.Struct, frozen=True):
    """A mismatch that no majority has decided. The file `disputed` contains a list of these.

    Attributes:
        checksum: The first checksum of this server that differs from the opponents'.
        version: The `comparison_version` of the machine that computed the checksum.
        opponents: The servers with another checksum.
        description: The message for the operator.
        is_final: Whether a snapshot that may be an opponent's has replaced this server's copy. Removing the opponents
            then no longer ends the dispute, because their state lives on here.
        is_inherited: Whether this is the dispute of a peer whose state this server has copied. `checksum` is then that
            peer's, and no evidence about this server.
        checksum_format: The `CHECKSUM_FORMAT` of the checksum; 0 if it was computed before formats had numbers.
    """

    checksum: Checksum
    version: str
    opponents: frozenset[int]
    description: str
    is_final: bool = False
    is_inherited: bool = False
    checksum_format: int = 0


class ReplicaReport(msgspec.Struct, frozen=True, tag=True):
    """A message, outside of Raft, in which a server tells a peer about its replica.

    Attributes:
        replica: The sender's incarnation, and the number of snapshots that it has installed since its start. When this
            changes, the sender's earlier checksums no longer describe its replica.
        version: The sender's `CHECKSUM_FORMAT`, and the `comparison_version` of its machine. Checksums are
            compared only if it equals the receiver's.
        checksums: The sender's checksums that the receiver does not have yet.
        is_diverged: Whether a majority has outvoted the sender.
        is_overloaded: Whether the sender accepts no new entries, so that it should not lead.
        is_copy: Whether the sender's state comes from a peer's snapshot that no majority has confirmed yet.
        term: The sender's current term.
        acknowledged_index: If the sender leads, the last entry that the receiver has acknowledged in this term.
        disputes: The sender's own mismatches that no majority has decided.
        seen_peers: The servers that have ever connected to the sender, and may therefore have a state.
        learner_rate: If the sender leads and a future voter lags, the bytes and the entries that this learner receives
            per second. The receiver throttles its writes accordingly.
        request_timeout: A fifth of the time for which the sender needs request ids to be kept. This is its
            `Timing.request_timeout`, unless it accepts keys of its callers.
        keeps_horizon: Whether the sender's version can skip commands whose request ids are too old.
        is_disputed: Unused. Version 0.4.0 refuses a report that lacks this field, so it can go in the next release.
    """

    replica: tuple[int, int]
    version: str
    checksums: list[Checksum]
    is_diverged: bool
    is_overloaded: bool
    is_copy: bool
    term: int
    acknowledged_index: int
    disputes: tuple[ReplicaDispute, ...] = ()
    seen_peers: frozenset[int] = frozenset()
    learner_rate: tuple[float, float] | None = None
    request_timeout: float = 0.0
    keeps_horizon: bool = False
    is_disputed: bool = False


decode_comparison_point = decoder(ComparisonPoint, "invalid comparison point")
decode_envelope = decoder(Batch[msgspec.Raw], "invalid batch")
decode_envelope_with_ids = decoder(BatchWithIds[msgspec.Raw], "invalid batch")
decode_cluster_id = decoder(ClusterId, "invalid cluster id")
decode_first_horizon = decoder(FirstHorizon, "invalid first horizon")
decode_member_change = decoder(MemberChange, "invalid membership change")
decode_voters_change = decoder(VotersChange, "invalid change of the voters")
decode_sessions = decoder(SessionsWithHorizon, "invalid snapshot: expected a Sessions record first")
