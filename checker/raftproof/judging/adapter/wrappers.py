"""The base class of the adapters that wrap another. It carries the contract to every run that an adapter makes."""

from collections.abc import Mapping
from typing import Any

from raftproof.judging.adapter.protocol import Adapter
from raftproof.judging.monitors.contract import RAFT_CONTRACT, Contract


class WrappedAdapter:
    """An adapter whose runs are judged against a contract. By default, it keeps the contract of `adapter`."""

    def __init__(self, adapter: Adapter, contract: Contract | None = None) -> None:
        self.name = adapter.name
        self.contract: Contract = contract or contract_of(adapter)
        self._ask = adapter.ask

    def ask(self, request: Mapping[str, Any]) -> Any:
        return self._ask(request)


def contract_of(adapter: Adapter) -> Contract:
    return adapter.contract if isinstance(adapter, WrappedAdapter) else RAFT_CONTRACT
