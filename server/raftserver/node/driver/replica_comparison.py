"""Check at run time that all servers hold the same state, as etcd's corruption check does.

Raft gives every server the same log, but their state machines can still differ because of a nondeterministic `apply`, a
different library version, or a flipped bit. To detect this, the leader regularly appends a `ComparisonPoint`. On
applying that entry, each server sends its peers a checksum of the results since the previous comparison point, and
optionally a checksum of its state.

Only a majority of the voters can decide who is right, and only if it consists of at least two servers with
independent states. A state that came from a peer's snapshot is not independent until a state hash has confirmed it.

- A server that this majority outvotes has *diverged*. It refuses requests and sends no snapshots. Because its log is
  intact, it still votes and stores entries, so an alarm never costs the cluster its quorum.
- A mismatch that no such majority decides is a *dispute*. All servers keep serving, but they report the dispute and
  refuse backups. It ends when a majority decides it, when one side is rebuilt and agrees, or when one side is removed.

docs/server/design.md explains the reasons for this design.
"""

import asyncio
import math
from collections.abc import Collection, Iterator, Mapping

from msgspec.structs import replace

from raftimpl.core.types import Configuration, Role, ServerState
from raftserver.common.codec import ENCODER
from raftserver.common.json_logging import logger
from raftserver.node.checksums import CHECKSUM_FORMAT
from raftserver.node.driver.applier import Applier
from raftserver.node.driver.checksum_tally import Servers, Tally
from raftserver.node.driver.interfaces import Disk, Transport
from raftserver.node.driver.request_window import reported_timeout
from raftserver.node.errors import Reason
from raftserver.node.limits import Limits, Timing
from raftserver.node.membership import MembershipView
from raftserver.node.records import (
    Checksum,
    ChecksumKind,
    ComparisonPoint,
    ReplicaDispute,
    ReplicaDivergence,
    ReplicaReport,
)
from raftspec.quorum import majority

IDLE_ELECTION_TIMEOUTS = 10
"""The interval between comparison points in an idle cluster, in election timeouts. With commands, the interval is 1."""

HASH_SHARE = 0.01
"""The fraction of its time that a leader budgets for state hashes, so a large state is compared less often."""

MIN_TRUSTED_SERVERS = 2
"""The fewest servers that can outvote another. A sole voter is a majority, but no more reliable than a learner."""

GUIDE = 'see "Rebuild a node that has diverged" in the library guide'

DISPUTE_GUIDE = 'see "Decide a dispute" in the library guide'

OVERWRITTEN = (
    "the leader's snapshot has replaced this node's copy while the two differed and no majority had decided, so all"
    f" copies may be wrong; {DISPUTE_GUIDE}"
)


class ReplicaComparison:
    """One server's part of the comparison. Any thread may read the attributes.

    Attributes:
        diverged: Set while a majority has outvoted this server.
        is_disputed: Whether the cluster has a dispute, and no majority has confirmed this server's copy.
        suspects: The servers that are known to have diverged, and the parties to the disputes. May include this server.
        differing: The peers whose copies are known to differ from this server's.
        problem: Why this server's copy is wrong or in doubt; empty if it is neither.
        reports: The latest report of each peer. Only the event loop may read them.
    """

    def __init__(
        self, me: int, applier: Applier, disk: Disk, transport: Transport, timing: Timing, limits: Limits
    ) -> None:
        self.diverged = asyncio.Event()
        self.is_disputed = False
        self.suspects: Servers = frozenset()
        self.differing: Servers = frozenset()
        self.problem = ""
        self._now = asyncio.get_running_loop().time
        self._me = me
        self._applier = applier
        self._disk = disk
        self._transport = transport
        self._timing = timing
        self._limits = limits
        self._tally = Tally()
        self._replica = applier.replica  # the one whose checksums are in the tally
        self._restores = 0
        self._copied_from: int | None = None  # the sender of the last snapshot since this server started
        self._configuration = Configuration(frozenset())
        self.reports: dict[int, ReplicaReport] = {}
        self._informed: set[int] = set()  # the peers that have received all earlier checksums of this server
        self._has_news = True  # since the last verdict
        self._has_new_replica = True  # anywhere in the cluster, since this server last proposed a comparison point
        self._proposed_at = -math.inf
        self._reported_at = -math.inf
        self._learner_rate: tuple[float, float] | None = None
        self._resume_disputes()
        self._publish({})

    def _resume_disputes(self) -> None:
        """Restore the recorded disputes for a new replica. Without a state hash, they may be the only evidence."""
        replica = self._replica
        disputes = self._disk.disputes
        disputes = tuple(
            dispute for dispute in disputes if dispute.is_final or dispute.version == replica.comparison_version
        )
        self._disk.record_disputes(disputes)
        for dispute in disputes:
            if dispute.checksum_format != CHECKSUM_FORMAT:
                continue  # an upgrade repairs no state, so the dispute remains, but its checksum cannot be compared
            index = dispute.checksum.log_index
            is_recomputed = index > replica.applied_index or any(new.log_index == index for new in replica.checksums)
            if not (is_recomputed or replica.offers_hash or dispute.is_final or dispute.is_inherited):
                replica.checksums.append(dispute.checksum)

    @property
    def _report_version(self) -> str:
        return f"format {CHECKSUM_FORMAT}, machine {self._replica.comparison_version}"

    def next_point(self) -> bytes | None:
        """Return the comparison point that the leader should append now, if any. A single-node cluster needs none."""
        waited = (self._now() - self._proposed_at) / self._timing.election_timeout
        if waited < 1 or not self.reports:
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
        if peer not in self.reports or self.reports[peer].replica != report.replica:
            self._tally.forget(peer)
            self._has_new_replica = True
        self.reports[peer] = report
        if report.version == self._report_version:
            for checksum in report.checksums:
                self._tally.add(peer, checksum)
        self._has_news = True

    def on_snapshot_from(self, leader: int | None) -> None:
        """Record that a leader's snapshot replaces this server's copy, which may have been the last correct one."""
        self._disk.record_copy(True)
        self._copied_from = leader
        disputes = []
        for dispute in self._disk.disputes:
            if dispute.is_inherited:  # it was about the copy that is now replaced
                continue
            if dispute.is_final or leader in self._agreeing_since(dispute.checksum.log_index, dispute.checksum.kind):
                disputes.append(dispute)
            else:
                logger.error("a snapshot replaces a disputed copy of the state", error=OVERWRITTEN)
                disputes.append(replace(dispute, description=OVERWRITTEN, is_final=True))
        self._disk.record_disputes(tuple(disputes))

    def announce_learner_rate(self, rate: tuple[float, float] | None) -> None:
        """Include the throttle's measurement in the reports. A new value makes them due."""
        if rate != self._learner_rate:
            self._learner_rate = rate
            self._reported_at = -math.inf

    def tick(self, state: ServerState, view: MembershipView) -> None:
        """Collect this server's new checksums, renew the verdict, and report to the peers."""
        if self._applier.replica is not self._replica:
            self._replica = self._applier.replica
            self._restores += 1
            self._tally.forget(self._me)
            self._informed.clear()
            self._resume_disputes()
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
            version=self._report_version,
            checksums=new_checksums if peer in self._informed else self._tally.checksums_of(self._me),
            is_diverged=self.diverged.is_set(),
            is_overloaded=self._applier.is_overloaded,
            is_copy=self._disk.is_copy,
            term=state.current_term,
            acknowledged_index=state.match_index[peer] if is_follower else 0,
            disputes=self._disk.disputes,
            seen_peers=self._disk.seen_peers,
            learner_rate=self._learner_rate,
            request_timeout=reported_timeout(self._timing, self._limits),
            keeps_horizon=True,
        )
        self._transport.send_report(peer, report)
        self._informed.add(peer)

    # The verdict

    def _judge(self, view: MembershipView) -> None:
        self._has_news = False
        self._configuration = view.configuration
        for peer in self.reports.keys() & view.configuration.removed:
            del self.reports[peer]
            self._tally.forget(peer)
        if self._disk.is_copy and self._is_copy_confirmed(view):
            self._disk.record_copy(False)
        differing = self._tally.differing_from(self._me)
        if new := differing - self.differing:
            logger.error("the copies of the state differ between servers", differs_from=names_of(new, view))
        self.differing = differing | self.diverged_peers
        outvoted = self._tally.outvoted_at(self._me, self._trusted, self._is_decisive)
        if outvoted and not self._disk.divergence:
            index, kind = outvoted
            description = f"this node and the majority disagree on the {kind.value} at entry {index}; {GUIDE}"
            self._disk.record_divergence(ReplicaDivergence(index, kind, description))
        elif self._disk.divergence and not outvoted and self._may_serve_again(self._disk.divergence):
            self._disk.record_divergence(None)
            logger.warning("no majority disagrees with this node any more, so it serves again")
        self._disk.record_disputes(() if self._disk.divergence else self._own_disputes(differing, view))
        self._publish(self._disputes_of_peers(view))

    def _own_disputes(self, differing: Servers, view: MembershipView) -> tuple[ReplicaDispute, ...]:
        """Return this server's undecided mismatches. They must outlast restarts, which forget checksums."""
        disputes = list(self._disk.disputes)
        known = Servers().union(*(dispute.opponents for dispute in disputes if not dispute.is_inherited))
        for peer in sorted(differing - known - self.diverged_peers):
            if checksum := self._tally.first_mismatch(self._me, peer):
                difference = f"this node's copy differs from {names_of({peer}, view)}"
                description = f"{difference}, and no majority decides; {DISPUTE_GUIDE}"
                version = self._replica.comparison_version
                disputes.append(
                    ReplicaDispute(checksum, version, Servers({peer}), description, checksum_format=CHECKSUM_FORMAT)
                )
        for inherited in self._inherited_disputes(view) if self._disk.is_copy else ():
            if not any(
                (dispute.opponents, dispute.is_final) == (inherited.opponents, inherited.is_final)
                for dispute in disputes
            ):
                disputes.append(inherited)
        return tuple(dispute for dispute in disputes if self._is_open(dispute, self._reconciled_in(dispute)))

    def _inherited_disputes(self, view: MembershipView) -> Iterator[ReplicaDispute]:
        """Yield the disputes of each peer from which this server may have copied its state.

        Reporting them is not enough, because the dispute must outlast that peer's removal and this server's restarts.
        """
        for peer, report in self.reports.items():
            for dispute in report.disputes:
                index = dispute.checksum.log_index
                agreeing = self._tally.agreeing_at(self._me, index, dispute.checksum.kind)
                is_unknown = not agreeing and index <= self._replica.applied_index
                may_share_state = peer in agreeing or (is_unknown and peer == self._copied_from)
                is_comparable = dispute.is_final or dispute.version == self._replica.comparison_version
                if may_share_state and is_comparable and self._me not in dispute.opponents:
                    description = f"this node may have copied the disputed state of {names_of({peer}, view)}"
                    yield replace(dispute, description=f"{description}; {DISPUTE_GUIDE}", is_inherited=True)

    def _disputes_of_peers(self, view: MembershipView) -> dict[Servers, str]:
        """Return the parties and a description of each dispute that a peer reports.

        These concern this server too, even if its own checksums show nothing: its state may be a copy of a party's, or
        it may be a party that has restarted before it received the other side's checksum.
        """
        descriptions = {}
        for peer, report in self.reports.items():
            for dispute in report.disputes:
                if dispute.version == self._replica.comparison_version and self._is_open(dispute):
                    parties = (dispute.opponents - self._configuration.removed) | {peer}
                    descriptions[parties] = (
                        f"the copy of {names_of({peer}, view)} is disputed, and no majority has confirmed this node's;"
                        f" {DISPUTE_GUIDE}"
                    )
        return descriptions

    def _is_open(self, dispute: ReplicaDispute, reconciled: Servers = frozenset()) -> bool:
        """Return whether a dispute is still undecided. `reconciled` are the opponents that now agree with us."""
        opponents = dispute.opponents - self._configuration.removed - self.diverged_peers - reconciled
        agreeing = self._agreeing_since(dispute.checksum.log_index, dispute.checksum.kind)
        return bool(opponents or dispute.is_final) and not self._is_decisive(agreeing & self._trusted)

    def _reconciled_in(self, dispute: ReplicaDispute) -> Servers:
        """Return the servers that now agree with this one in a dispute, unless a copied snapshot may be the reason."""
        checksum = dispute.checksum
        if dispute.is_inherited:  # an opponent whose state was replaced reports that itself
            return self._agreeing_since(checksum.log_index, checksum.kind)
        recomputed = self._tally.agreeing_at(self._me, checksum.log_index, checksum.kind)
        independent = self._trusted if self._me in self._trusted else Servers()
        return self._agreeing_since(checksum.log_index, checksum.kind) & (recomputed | independent)

    def _publish(self, disputes_of_peers: Mapping[Servers, str]) -> None:
        divergence = self._disk.divergence
        disputes = {dispute.opponents | {self._me}: dispute.description for dispute in self._disk.disputes}
        descriptions = [*disputes.values(), *disputes_of_peers.values()]
        self.problem = problem = divergence.description if divergence else next(iter(descriptions), "")
        self._applier.keep_log(bool(problem))
        was_disputed = self.is_disputed
        self.is_disputed = bool(problem) and not divergence
        if divergence:
            self.suspects = self.diverged_peers | {self._me}
        else:
            parties = self._disputed_peers.union(*disputes, *disputes_of_peers)
            self.suspects = (self.diverged_peers | parties) - self._configuration.removed
            self.diverged.clear()
        if self.is_disputed and not was_disputed:
            logger.error("the state is disputed: this node keeps serving, but refuses backups", error=problem)
        elif was_disputed and not problem:
            logger.info("the dispute about the state has ended")
        elif divergence and not self.diverged.is_set():
            logger.error("this node has diverged, and refuses requests", error=problem)
            self.diverged.set()
            self._applier.refuse_clients(Reason.DIVERGED, problem)

    @property
    def diverged_peers(self) -> Servers:
        return frozenset(peer for peer, report in self.reports.items() if report.is_diverged)

    @property
    def _disputed_peers(self) -> Servers:
        return frozenset(peer for peer, report in self.reports.items() if report.disputes)

    @property
    def unfit_peers(self) -> Servers:
        """The peers that should not lead."""
        return self.diverged_peers | {peer for peer, report in self.reports.items() if report.is_overloaded}

    @property
    def _trusted(self) -> Servers:
        """The servers whose checksums can outvote others. Diverged servers and unconfirmed copies do not count."""
        peers = frozenset(peer for peer, report in self.reports.items() if not (report.is_diverged or report.is_copy))
        return peers if self._disk.divergence or self._disk.is_copy else peers | {self._me}

    def _is_majority(self, servers: Collection[int]) -> bool:
        voter_sets = self._configuration.voter_sets
        return all(len(voters.intersection(servers)) >= majority(len(voters)) for voters in voter_sets)

    def _is_decisive(self, trusted: Collection[int]) -> bool:
        return len(trusted) >= MIN_TRUSTED_SERVERS and self._is_majority(trusted)

    def _is_copy_confirmed(self, view: MembershipView) -> bool:
        """Return whether the state from a peer's snapshot is right, or else no member has a better one.

        Only a state hash can tell, because equal results may come from different states. A member that has never
        started has no state, whereas one that is merely unreachable may have the last healthy state.
        """
        unnamed = {number for number, member in view.members.items() if not member.name}
        # A new member has a state before it publishes its name, and this server may never have met it.
        seen = self._disk.seen_peers.union(self.reports, *(report.seen_peers for report in self.reports.values()))
        started = self._configuration.members - (unnamed - seen)
        is_undisputed = not (self._disputed_peers or self._disk.disputes)
        return any(
            self._is_decisive(group & self._trusted) or (is_undisputed and group >= started)
            for group in self._tally.agreeing_since(self._me, 0)
            if self._tally.are_united(group)
        )

    def _may_serve_again(self, divergence: ReplicaDivergence) -> bool:
        """Return whether this diverged server may serve again: a majority now agrees, or all voters have diverged."""
        agreeing = self._agreeing_since(divergence.index, divergence.kind)
        is_rebuilt = self._is_majority(agreeing & (self._trusted | {self._me}))
        return is_rebuilt or self._configuration.all_voters <= self.diverged_peers | {self._me}

    def _agreeing_since(self, index: int, kind: ChecksumKind) -> Servers:
        """Return the servers that agree with this one on a given checksum, or on a later state hash.

        This server is among them, unless it has no such checksum. A server that has ever differed is not.
        """
        at_the_point = self._tally.agreeing_at(self._me, index, kind)
        return at_the_point.union(*self._tally.agreeing_since(self._me, index)) - self.differing


def names_of(servers: Collection[int], view: MembershipView) -> str:
    names = {number: member.name for number, member in view.members.items()}
    return ", ".join(names.get(server) or f"server {server}" for server in sorted(servers))
