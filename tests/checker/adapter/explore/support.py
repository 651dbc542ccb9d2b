"""Explore an adapter in this process."""

from functools import partial
from typing import Any

from raftimpl.core.raft import Raft
from raftproof.adapter import AdapterJudgement, judge_adapter
from raftproof.adapter.explore.search import ExplorationSummary, LibraryExploration
from raftproof.adapter.protocol import Adapter
from raftproof.adapter.reference import ReferenceServer
from raftproof.kit import Cluster
from raftproof.raft import Bounds

TINY = Bounds(servers=2, terms=1, writes=0)


def explored(adapter: Adapter, bounds: Bounds = TINY, **options: Any) -> ExplorationSummary:
    """Run only the search. `options` are those of `raftproof.check`."""
    return LibraryExploration(adapter, bounds).explore(**options)


def judged(adapter: Adapter, bounds: Bounds = TINY, **options: Any) -> AdapterJudgement:
    """Run the search, shrink its findings, and recover from some of its states."""
    return judge_adapter(adapter, explore=bounds, network=bounds.network, only=["explorations"], workers=1, **options)


def adapter_of(server: type[ReferenceServer]) -> Cluster:
    """Return the reference implementation behind a changed server."""
    return Cluster(server.__name__, partial(server, Raft))
