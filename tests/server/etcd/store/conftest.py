import pytest

from raftserver.etcd.store import validation


@pytest.fixture(autouse=True)
def limit_of_etcd(monkeypatch: pytest.MonkeyPatch) -> None:
    """In a server, the API enforces --max-txn-ops. These tests have only a store."""
    monkeypatch.setattr(validation, "MAX_OPERATIONS", 128)
