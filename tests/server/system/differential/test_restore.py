"""A restore compared with that of real etcd: after the same requests, both restored stores are equal."""

import os
import subprocess
from pathlib import Path

import pytest

from raftserver.etcd.server.config.options import ServerOptions
from raftserver.etcd.store.requests import Put
from raftserver.etcd.store.store import Store
from tests.server.etcd.server.test_backups import restored, saved
from tests.server.etcd.store.conftest import limit_of_etcd
from tests.server.etcd.store.helpers import answer, ask
from tests.server.etcd.store.random_requests import RandomRequests
from tests.server.etcd.store.real_etcd import running_etcd
from tests.server.etcd.store.test_real_etcd import assert_equal_events, leases_of
from tests.support import toolchains

pytestmark = pytest.mark.external

__all__ = ["limit_of_etcd"]

REQUESTS = 500


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_restored_store_equals_that_of_etcd(seed: int, tmp_path: Path) -> None:
    """The events since the last compaction, the revision and the leases, then the response to a write."""
    store = Store()
    requests = RandomRequests(seed, store)
    backup = tmp_path / "backup.db"
    old = tmp_path / "old"
    new = tmp_path / "new"
    old.mkdir()
    new.mkdir()
    with running_etcd(old) as etcd:
        for _ in range(REQUESTS):
            request = requests.request()
            assert ask(store, request) == answer(etcd.ask, request)
        etcdctl("save", backup, "--endpoints", etcd.url)
    etcdctl(
        "restore", backup, "--data-dir", new / "data", "--name", "s", "--initial-cluster", "s=http://localhost:2380"
    )
    backup.write_bytes(saved(store))
    ours = restored(backup, ServerOptions(data_dir=str(tmp_path / "ours"))).machine.store
    with running_etcd(new) as etcd:
        assert leases_of(ours) == {id: etcd.lease(id) for id in etcd.leases()}
        assert_equal_events(ours, etcd)
        assert ask(ours, Put(b"a", b"new")) == answer(etcd.ask, Put(b"a", b"new"))


def etcdctl(*arguments: str | Path) -> None:
    command = [toolchains.etcdctl(), "snapshot", *arguments]
    subprocess.run(command, env=os.environ | {"ETCDCTL_API": "3"}, capture_output=True, check=True)
