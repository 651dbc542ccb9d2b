"""Find out which optional requests and options an adapter supports."""

from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import Adapter, AdapterError, Capability, ClusterSetup, DeclaredOptions
from raftproof.judging.trace.safety_only_validator import DURABILITY
from raftproof.model import Network

FEATURES: Mapping[Capability, str] = {
    "crash_after": "crashes within a step",
    "read": "reads",
    "change": "membership changes",
    "change_voters": "joint changes",
    "pending_writes": "pending and failing writes",
    "tick": "the library's own timers",
    "compact": "snapshots",
    "transfer": "transfers",
    "pre_vote": "PreVote",
    "learners": "learners",
    "unreachable": "failed connections",
    "blocking_writes": "failures of blocking writes",
    "apply": "a lagging state machine",
    "batch": "limited batches",
    "lease_free_reads": "read quorums",
    "check_quorum": "lost quorums",
    "hears_leader": "vote requests during a lease",
}
"""The feature that each adapter capability makes testable, in the order in which docs/guides/adapter.md adds them."""


class Capabilities(NamedTuple):
    """What the judge knows about an adapter before testing it, so that it can choose suitable tests.

    `can` names the optional features that the adapter supports, such as "read" or "pre_vote". The other fields give the
    library's name, its options, and its assumptions about the network and the disk.
    """

    library: str
    network: Network
    can: frozenset[str]
    assumptions: tuple[str, ...] = ()
    options: DeclaredOptions = {}  # noqa: RUF012
    cannot: Mapping[Capability, str] = {}

    @property
    def missing_features(self) -> list[str]:
        """The library features that go untested because this adapter does not declare the capability for them."""
        by_timers = {"check_quorum", "hears_leader"} if "tick" in self.can else set()
        return [feature for name, feature in FEATURES.items() if name not in self.can | by_timers]


def capabilities_of(adapter: Adapter, setup: ClusterSetup = ClusterSetup()) -> Capabilities:  # noqa: B008
    """Start a run to find out what an adapter supports.

    An adapter may support membership changes without declaring them, so one such request is tried as well.

    Raises AdapterError, and InconclusiveError if the adapter does not respond.
    """
    cluster = AdapterCluster(adapter, setup, "properties")
    can = cluster.can
    if "change" not in can:
        with suppress(AdapterError):  # it may know nothing of spares
            with_spare = AdapterCluster(adapter, setup.resized(len(setup.members), 1), "nothing")
            # If the library fails here, it has the request, and the suite must report the failure.
            if with_spare.execute_at("change", with_spare.servers[0], member=with_spare.servers[-1], to="voter"):
                can |= {"change"}
    network, durability = cluster.validator.assumptions
    durability = DURABILITY[True] if "pending_writes" in can else durability
    return Capabilities(
        cluster.implementation, cluster.network, can, (network, durability), cluster.declared_options, cluster.cannot
    )
