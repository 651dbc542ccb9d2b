"""Check at run time that all servers hold the same state, as etcd's corruption check does.

Raft gives every server the same log, but their state machines can still differ because of a nondeterministic `apply`, a
different library version, or a flipped bit. To detect this, the leader regularly appends a `ComparisonPoint`. On
applying that entry, each server sends its peers a checksum of the results since the previous comparison point, and
optionally a checksum of its state.

A server that is outvoted by a majority has *diverged*. It refuses requests and sends no snapshots. Because its log is
intact, it still votes and stores entries, so an alarm never costs the cluster its quorum. If no majority agrees, all
servers report the mismatch and keep serving. docs/design/server.md explains the reasons for these rules.
"""

import asyncio
import math
from collections.abc import Collection

from msgspec.structs import replace

from raftimpl.codec import ENCODER
from raftimpl.core.types import Configuration, Role, ServerState
from raftimpl.logs import logger
from raftimpl.node.driver.applier import Applier
from raftimpl.node.driver.interfaces import Disk, Transport
from raftimpl.node.driver.tally import Servers, Tally
from raftimpl.node.errors import Reason
from raftimpl.node.limits import Timing
from raftimpl.node.membership import MembershipView
from raftimpl.node.records import (
    Checksum,
    ChecksumKind,
    ComparisonPoint,
    ReplicaDispute,
    ReplicaDivergence,
    ReplicaReport,
)
from raftspec.quorum import majority

IDLE_ELECTION_TIMEOUTS = 10
"""The time between comparison points without commands, which still reveal a damaged state. With commands, it is 1."""

HASH_SHARE = 0.01
"""The share of its time that a leader plans for hashing its state. So a large state is compared less often."""

GUIDE = 'see "Rebuild a node that has diverged" in the library guide'

OVERWRITTEN = (
    "the leader's snapshot has replaced this node's copy while the two differed and no majority had decided, so all"
    f" copies may be wrong; {GUIDE}"
)


class ReplicaComparison:
    """One server's part of the comparison. Any thread may read the attributes.

    Attributes:
        diverged: Set while a majority has outvoted this server.
        differing: The peers whose copies are known to differ from this server's.
        problem: Why this server's copy is wrong or in doubt; empty if it is neither.
    """

    def __init__(self, me: int, applier: Applier, disk: Disk, transport: Transport, timing: Timing) -> None:
        self.diverged = asyncio.Event()
        self.differing: Servers = frozenset()
        self.problem = ""
        self._now = asyncio.get_running_loop().time
        self._me = me
        self._applier = applier
        self._disk = disk
        self._transport = transport
        self._timing = timing
        self._tally = Tally()
        self._replica = applier.replica  # the one whose checksums are in the tally
        self._restores = 0
        self._configuration = Configuration(frozenset())
        self._reports: dict[int, ReplicaReport] = {}  # the latest one of each peer
        self._informed: set[int] = set()  # the peers that have received all earlier checksums of this server
        self._has_news = True  # since the last verdict
        self._has_new_replica = True  # anywhere in the cluster, since this server last proposed a comparison point
        self._proposed_at = -math.inf
        self._reported_at = -math.inf
        if disk.dispute and not disk.dispute.is_final:
            self._resume(disk.dispute)
        self._publish()

    def _resume(self, dispute: ReplicaDispute) -> None:
        """Continue a dispute after a restart. Without a state hash, the old checksum may be the only evidence."""
        replica = self._replica
        index = dispute.checksum.log_index
        is_recomputed = index > replica.applied_index or any(new.log_index == index for new in replica.checksums)
        if dispute.version != replica.comparison_version:
            self._disk.record_dispute(None)
        elif not (is_recomputed or replica.offers_hash):
            replica.checksums.append(dispute.checksum)

    def next_point(self) -> bytes | None:
        """Return the comparison point that the leader should append now, if any. A single-node cluster needs none."""
        waited = (self._now() - self._proposed_at) / self._timing.election_timeout
        if waited < 1 or not self._reports:
            return None
        replica = self._applier.replica
        hashes_state = replica.offers_hash and (self._has_new_replica or self._applier.can_afford_hash(HASH_SHARE))
        is_hash_due = hashes_state and waited >= IDLE_ELECTION_TIMEOUTS
        if not (replica.has_unchecked_commands or self._has_new_replica or is_hash_due):
            return None
        self._proposed_at = self._now()
        self._has_new_replica = False
        return ENCODER.encode(ComparisonPoint(hashes_state))

    def on_connected(self, peer: int) -> None:
        """Send a peer all checksums again: it may have restarted, and the old connection may have lost some."""
        self._informed.discard(peer)

    def on_report(self, peer: int, report: ReplicaReport) -> None:
        if peer not in self._reports or self._reports[peer].replica != report.replica:
            self._tally.forget(peer)
            self._has_new_replica = True
        self._reports[peer] = report
        if report.version == self._replica.comparison_version:
            for checksum in report.checksums:
                self._tally.add(peer, checksum)
        self._has_news = True

    def on_snapshot_from(self, leader: int | None) -> None:
        """Record that a leader's snapshot replaces this server's copy, which may have been the last correct one."""
        self._disk.record_copy(True)
        dispute = self._disk.dispute
        if dispute and leader not in self._witnesses - dispute.opponents - self.differing:
            logger.error("a snapshot replaces a disputed copy of the state", error=OVERWRITTEN)
            self._disk.record_dispute(replace(dispute, description=OVERWRITTEN, is_final=True))

    def tick(self, state: ServerState, view: MembershipView) -> None:
        """Collect this server's new checksums, renew the verdict, and report to the peers."""
        if self._applier.replica is not self._replica:
            self._replica = self._applier.replica
            self._restores += 1
            self._tally.forget(self._me)
            self._informed.clear()
            if self._disk.dispute and not self._disk.dispute.is_final:
                self._disk.record_dispute(None)
        checksums = self._replica.take_checksums()
        for checksum in checksums:
            self._tally.add(self._me, checksum)
        is_due = bool(checksums) or self._now() - self._reported_at >= self._timing.election_timeout
        is_being_replaced = state.log.snapshot.last_included_index > self._replica.applied_index
        # A server that is still joining does not know the current voters.
        if (is_due or self._has_news) and not (view.is_joining or is_being_replaced):
            self._judge(view)
        if is_due:
            self._reported_at = self._now()
        for peer in view.members:
            if peer != self._me and (is_due or peer not in self._informed):
                self._report_to(peer, state, checksums)

    def _report_to(self, peer: int, state: ServerState, new_checksums: list[Checksum]) -> None:
        if not self._transport.accepts_report(peer):
            self._informed.discard(peer)
            return
        is_follower = state.role is Role.LEADER and peer < len(state.match_index)
        report = ReplicaReport(
            replica=(self._disk.incarnation, self._restores),
            version=self._replica.comparison_version,
            checksums=new_checksums if peer in self._informed else self._tally.checksums_of(self._me),
            is_diverged=self.diverged.is_set(),
            is_disputed=self._disk.dispute is not None,
            is_overloaded=self._applier.is_overloaded,
            is_copy=self._disk.is_copy,
            term=state.current_term,
            acknowledged_index=state.match_index[peer] if is_follower else 0,
        )
        self._transport.send_report(peer, report)
        self._informed.add(peer)

    # The verdict

    def _judge(self, view: MembershipView) -> None:
        self._has_news = False
        self._configuration = view.configuration
        for peer in self._reports.keys() & view.configuration.removed:
            del self._reports[peer]
            self._tally.forget(peer)
        if self._disk.is_copy and self._is_copy_confirmed():
            self._disk.record_copy(False)
        differing = self._tally.differing_from(self._me)
        if new := differing - self.differing:
            logger.error("the copies of the state differ between servers", differs_from=names_of(new, view))
        self.differing = differing | self.diverged_peers
        outvoted = self._outvoted_at(self._me)
        if outvoted and not self._disk.divergence:
            index, kind = outvoted
            description = f"this node and the majority disagree on the {kind.value} at entry {index}; {GUIDE}"
            self._disk.record_divergence(ReplicaDivergence(index, kind, description))
        elif self._disk.divergence and not outvoted and self._may_serve_again(self._disk.divergence):
            self._disk.record_divergence(None)
            logger.warning("no majority disagrees with this node any more, so it serves again")
        self._renew_dispute(
            frozenset(peer for peer in differing - self.diverged_peers if not self._outvoted_at(peer)), view
        )
        self._publish()

    def _renew_dispute(self, undecided: Servers, view: MembershipView) -> None:
        """Record an undecided mismatch. It must outlast restarts, which forget checksums but mend nothing."""
        dispute = self._disk.dispute
        if self._disk.divergence or (dispute and not undecided and self._is_settled(dispute)):
            self._disk.record_dispute(None)
        elif undecided and not dispute and (checksum := self._tally.first_mismatch(self._me, undecided)):
            description = f"this node's copy differs from {names_of(undecided, view)}, and no majority decides; {GUIDE}"
            self._disk.record_dispute(
                ReplicaDispute(checksum, self._replica.comparison_version, undecided, description)
            )

    def _is_settled(self, dispute: ReplicaDispute) -> bool:
        if dispute.is_final:
            return False
        opponents = dispute.opponents - self._configuration.removed
        is_upheld = any(peer not in self._reports or self._reports[peer].is_disputed for peer in opponents)
        return not is_upheld or self._agrees_with_majority(dispute.checksum.log_index, dispute.checksum.kind)

    def _publish(self) -> None:
        finding = self._disk.divergence or self._disk.dispute
        self.problem = problem = finding.description if finding else ""
        self._applier.keep_log(bool(problem))
        if not self._disk.divergence:
            self.diverged.clear()
        elif not self.diverged.is_set():
            logger.error("this node has diverged, and refuses requests", error=problem)
            self.diverged.set()
            self._applier.refuse_clients(Reason.DIVERGED, problem)

    @property
    def diverged_peers(self) -> Servers:
        return frozenset(peer for peer, report in self._reports.items() if report.is_diverged)

    @property
    def unfit_peers(self) -> Servers:
        """The peers that should not lead."""
        return self.diverged_peers | {peer for peer, report in self._reports.items() if report.is_overloaded}

    @property
    def _witnesses(self) -> Servers:
        """The servers whose checksums count against others. A copy of a damaged snapshot must not make a majority."""
        peers = frozenset(peer for peer, report in self._reports.items() if not (report.is_diverged or report.is_copy))
        return peers if self._disk.divergence or self._disk.is_copy else peers | {self._me}

    def _is_majority(self, servers: Collection[int]) -> bool:
        voter_sets = self._configuration.voter_sets
        return all(len(voters.intersection(servers)) >= majority(len(voters)) for voters in voter_sets)

    def _outvoted_at(self, server: int) -> tuple[int, ChecksumKind] | None:
        return self._tally.outvoted_at(server, self._witnesses, self._is_majority)

    def _is_copy_confirmed(self) -> bool:
        """Return whether the state from a peer's snapshot agrees with a majority of witnesses, or with all voters."""
        has_hash = self._replica.offers_hash and not self._applier.hash_error
        disputed = {peer for peer, report in self._reports.items() if report.is_disputed}
        kind = ChecksumKind.STATE if has_hash else ChecksumKind.RESULTS
        return any(
            self._is_majority(group & self._witnesses) or group >= self._configuration.all_voters
            for group in self._tally.agreeing_since(self._me, 0, kind)
            if self._tally.are_united(group) and not group & disputed  # unrelated results can agree by chance
        )

    def _may_serve_again(self, divergence: ReplicaDivergence) -> bool:
        """Return whether this server was rebuilt and agrees with a majority, or whether no voter would serve at all."""
        is_rebuilt = self._agrees_with_majority(divergence.index, divergence.kind)
        return is_rebuilt or self._configuration.all_voters <= self.diverged_peers | {self._me}

    def _agrees_with_majority(self, index: int, kind: ChecksumKind) -> bool:
        """Return whether a majority shares this server's checksum that was in question, or a later state hash."""
        groups = [
            self._tally.agreeing_at(self._me, index, kind),
            *self._tally.agreeing_since(self._me, index, ChecksumKind.STATE),
        ]
        supporters = (self._witnesses - self.differing) | {self._me}
        return any(self._is_majority(group & supporters) for group in groups)


def names_of(servers: Collection[int], view: MembershipView) -> str:
    names = {number: member.name for number, member in view.members.items()}
    return ", ".join(names.get(server) or f"server {server}" for server in sorted(servers))
