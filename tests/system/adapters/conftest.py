"""The programs that record traces, and the reproductions of bugs."""

from pathlib import Path

import pytest

from tests.support.toolchains import adapter
from tests.system.adapters.reproductions import Reproduction


@pytest.fixture
def reproduction(request: pytest.FixtureRequest) -> Reproduction:
    return Reproduction(request)


@pytest.fixture(scope="session")
def etcd_raft() -> Path:
    return Path(adapter("etcd_raft")[0])
