"""Explore an adapter in this process."""

from collections.abc import Sequence
from functools import partial
from typing import Any

from raftimpl.core.raft import Raft
from raftproof.adapter.explore.api import LibraryCheck, LibraryResult, property_names
from raftproof.adapter.protocol import Adapter
from raftproof.adapter.reference import ReferenceServer
from raftproof.kit import Cluster
from raftproof.raft import Bounds

TINY = Bounds(servers=2, terms=1, writes=0)


def explored(adapter: Adapter, bounds: Bounds = TINY, only: Sequence[str] = (), **options: Any) -> LibraryResult:
    return LibraryCheck("", bounds, property_names(bounds, only), **options).check_running(adapter)


def adapter_of(server: type[ReferenceServer]) -> Cluster:
    """Return the reference implementation behind a changed server."""
    return Cluster(server.__name__, partial(server, Raft))
