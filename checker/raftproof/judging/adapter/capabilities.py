"""Find out which optional requests and options an adapter supports."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Literal, NamedTuple

from msgspec.structs import replace

from raftimpl.features import Feature
from raftproof.common.randomness import Rng
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import (
    Adapter,
    AdapterError,
    Capability,
    ClusterOptions,
    ClusterSetup,
    DeclaredOptions,
)
from raftproof.judging.adapter.record import RunRecord
from raftproof.judging.monitors.validator import DURABILITY
from raftproof.model import Network
from raftproof.oracle.trace_format import PreVote

Observation = Literal["pre_vote", "match"]

FEATURES: Mapping[Capability, str] = {
    "read": "reads",
    "lease_free_reads": "read quorums",
    "change": "membership changes",
    "change_voters": "joint changes",
    "compact": "snapshots",
    "crash_after": "crashes within a step",
    "batch": "limited batches",
    "transfer": "transfers",
    "pre_vote": "PreVote",
    "check_quorum": "lost quorums",
    "pending_writes": "pending and failing writes",
    "blocking_writes": "failures of blocking writes",
    "tick": "the library's own timers",
    "learners": "learners",
    "unreachable": "failed connections",
    "apply": "a lagging state machine",
    "hears_leader": "vote requests during a lease",
}
"""The feature that each adapter capability makes testable, in the order in which docs/guides/adapter.md adds them."""

CAPABILITIES_OF_FEATURE: Mapping[str, tuple[Capability, ...]] = {
    Feature.READS: ("read", "lease_free_reads"),
    Feature.SNAPSHOTS: ("compact",),
    Feature.CHANGES: ("change",),
    Feature.LEARNERS: ("learners",),
    Feature.JOINT_CONSENSUS: ("change_voters",),
    Feature.TRANSFERS: ("transfer",),
    Feature.PRE_VOTE: ("pre_vote",),
    Feature.CHECK_QUORUM: ("check_quorum",),
}
"""The capabilities that no adapter needs if its design omits a feature."""

PREREQUISITES: Mapping[Capability, Capability] = {
    "learners": "change",
    "lease_free_reads": "read",
    "blocking_writes": "pending_writes",
}
"""The capabilities that only qualify the request of another one, so that no search can use them alone."""

ANY_CHANGE = "any change"
"""What a run needs if it changes voters with `request_change`: either "change" or "change_voters"."""


def has_all(can: Collection[str], needs: Collection[str]) -> bool:
    """Return whether the capabilities `can` meet all `needs`, which are capabilities or ANY_CHANGE."""
    return all("change" in can or "change_voters" in can if need == ANY_CHANGE else need in can for need in needs)


class Capabilities(NamedTuple):
    """What the judge knows about an adapter before testing it, so that it can choose suitable tests.

    `can` names the optional features that the adapter supports, such as "read" or "pre_vote". The other fields give the
    library's name, its options, and its assumptions about the network and the disk. `cannot` says why a capability
    is not tested although the user may expect that.
    """

    library: str
    network: Network
    can: frozenset[str]
    assumptions: tuple[str, ...] = ()
    options: DeclaredOptions = {}  # noqa: RUF012
    cannot: Mapping[Capability, str] = {}

    def missing_features(self, observed: Collection[str], omits: Collection[str] = ()) -> list[str]:
        """Return the features that go untested because the adapter does not declare them, and no run has shown them."""
        by_timers = {"check_quorum", "hears_leader"} if "tick" in self.can else set()
        omitted = {name for feature in omits for name in CAPABILITIES_OF_FEATURE.get(feature, ())}
        needless = {*self.can, *by_timers, *observed, *omitted}
        features = {**FEATURES, "change": "single-server changes"} if "change_voters" in self.can else FEATURES
        return [feature for name, feature in features.items() if name not in needless]


def observed_in(record: RunRecord) -> set[Observation]:
    """Return what a run has shown although an adapter need not declare it.

    An adapter declares "pre_vote" only if it can turn PreVote on and off, and no capability announces "match".
    """
    shown: dict[Observation, bool] = {
        "pre_vote": any(isinstance(message, PreVote) for message in record.messages.sent),
        "match": any(step.state.match is not None for step in record.steps),
    }
    return {name for name, is_shown in shown.items() if is_shown}


def capabilities_of(adapter: Adapter, setup: ClusterSetup = ClusterSetup()) -> Capabilities:  # noqa: B008
    """Start a run to find out what an adapter supports.

    An adapter may support membership changes without declaring them, so one such request is tried as well.

    Raises AdapterError, and InconclusiveError if the adapter does not respond.
    """
    cluster = AdapterCluster(adapter, setup, "properties")
    support = cluster.support
    can = support.can
    if "change" not in can:
        with suppress(AdapterError):  # it may know nothing of spares
            with_spare = AdapterCluster(adapter, setup.resized(len(setup.members), 1), "nothing")
            # If the library fails here, it has the request, and the suite must report the failure.
            if with_spare.execute_at("change", with_spare.servers[0], member=with_spare.servers[-1], to="voter"):
                can |= {"change"}
    network, durability = cluster.checker.validator.assumptions
    durability = DURABILITY[True] if "pending_writes" in can else durability
    unusable = {
        name: f'no run can use it without "{needed}"'
        for name, needed in PREREQUISITES.items()
        if name in can and needed not in can
    }
    cannot = {**unusable, **support.cannot}
    return Capabilities(
        support.implementation, support.network, can, (network, durability), support.declared_options, cannot
    )


def draw_options(base: ClusterOptions, can: Collection[str], declared: DeclaredOptions, rng: Rng) -> ClusterOptions:
    """Choose random options for a run. Most keep their defaults, because one option can mask the effect of another."""
    density = rng.one_of((0.0, 0.2, 0.3, 0.6))
    return replace(
        base,
        batch=1 if "batch" in can and rng.chance(0.5) else None,
        pre_vote="pre_vote" in can and rng.chance(0.4),
        lagging_apply="apply" in can and rng.chance(0.3),
        library=tuple(
            (name, rng.one_of(values[1:]))
            for name, values in sorted(declared.items())
            if len(values) > 1 and rng.chance(density)
        ),
    )
