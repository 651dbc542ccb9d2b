"""The peers that are written in Go or Rust."""

from pathlib import Path

import pytest

from tests.conftest import ROOT
from tests.support.toolchains import go_program, rust_program

PEERS = ROOT / "adapters"


@pytest.fixture(scope="session")
def etcd_raft() -> Path:
    return go_program(PEERS / "etcd_raft", "etcd_raft", command=("build", "-tags", "with_tla"))


@pytest.fixture(scope="session")
def hashicorp_raft() -> Path:
    return go_program(PEERS / "hashicorp_raft", "hashicorp_raft")


@pytest.fixture(scope="session")
def raft_rs() -> Path:
    return rust_program(PEERS / "raft_rs", "raft-rs-adapter")
