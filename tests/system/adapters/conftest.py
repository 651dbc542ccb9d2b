"""The programs that record traces."""

from pathlib import Path

import pytest

from tests.support.toolchains import adapter


@pytest.fixture(scope="session")
def etcd_raft() -> Path:
    return Path(adapter("etcd_raft")[0])


@pytest.fixture(scope="session")
def hashicorp_raft() -> Path:
    return Path(adapter("hashicorp_raft")[0])
