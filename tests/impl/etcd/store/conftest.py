import pytest

from raftimpl.etcd.store import checks


@pytest.fixture(autouse=True)
def limit_of_etcd(monkeypatch: pytest.MonkeyPatch) -> None:
    """In a server, the API enforces --max-txn-ops. These tests have only a store."""
    monkeypatch.setattr(checks, "MAX_OPERATIONS", 128)
