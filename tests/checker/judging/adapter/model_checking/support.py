"""Explore an adapter in this process."""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Any
from unittest.mock import patch

from raftimpl.core.raft import Raft
from raftproof.checking.raft import Bounds
from raftproof.judging.adapter import AdapterResult, check_adapter
from raftproof.judging.adapter.model_checking.search import ExplorationSummary, LibraryExploration
from raftproof.judging.adapter.protocol import Adapter
from raftproof.judging.adapter.reference import ReferenceServer
from raftproof.kit import Cluster
from tests.checker.judging.adapter.adapters import Ask, Changed

TINY = Bounds(servers=2, terms=1, writes=0)


def explored(adapter: Adapter, bounds: Bounds = TINY, **options: Any) -> ExplorationSummary:
    """Run only the search. `options` are those of `raftproof.check`."""
    return LibraryExploration(adapter, bounds).explore(**options)


def without_self_check() -> AbstractContextManager[Any]:
    """Skip the self-check, which takes longer than a tiny exploration."""
    return patch("raftproof.judging.adapter.model_checking.api.run_self_check", return_value=())


def checked(adapter: Adapter, bounds: Bounds | None = TINY, **options: Any) -> AdapterResult:
    """Run the search, and shrink its counterexamples."""
    with without_self_check():
        return check_adapter(adapter, bounds, **options)


def declaring(can: Sequence[str], network: str = "unordered") -> Adapter:
    """Return the reference adapter with other capabilities and another network."""

    def change(request: Any, ask: Ask) -> Any:
        response = ask(request)
        if request["do"] == "begin":
            return response | {"can": can, "header": response["header"] | {"network": network}}
        return response

    return Changed(change)


def adapter_of(server: type[ReferenceServer]) -> Cluster:
    """Return the reference implementation behind a changed server."""
    return Cluster(server.__name__, partial(server, Raft))
