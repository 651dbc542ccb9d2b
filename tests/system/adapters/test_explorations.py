"""Every behaviour of the libraries on the kits, within small bounds. docs/findings/README.md has larger ones."""

import os
import subprocess

import pytest

from examples.libraries.catalogue import CASE_STUDIES
from examples.libraries.toolchains import BUILD
from raftproof import check_adapter
from raftproof.checking.raft import Bounds
from tests.support.sizes import sized
from tests.support.toolchains import adapter
from tests.system.adapters.support import (
    REMOVED_LEADER,
    violated,
)

pytestmark = pytest.mark.external


@pytest.mark.parametrize("name", sized(["raft_rs"], plus=["dragonboat", "microraft"]))
def test_an_election_and_a_crash(name: str) -> None:
    result = check_adapter(adapter(name), Bounds(terms=1, writes=0, crashes=1))
    assert result.verdict in ("holds", "deviates"), str(result)
    assert [each.ending for each in result.explorations] == ["complete"]


def test_a_removed_leader_of_raft_rs_answers_a_stale_read() -> None:
    assert violated(check_adapter(adapter("raft_rs"), REMOVED_LEADER)) == {"Linearizable Reads"}
    assert check_adapter(adapter("raft_rs", "--step-down-on-removal"), REMOVED_LEADER).is_positive


def test_the_stale_read_without_raftproof() -> None:
    adapter("raft_rs")
    command = ["cargo", "run", "--quiet", "--locked", "--example", "stale_read"]
    environment = os.environ | {"CARGO_TARGET_DIR": str(BUILD / "cargo")}
    done = subprocess.run(
        command, cwd=CASE_STUDIES / "raft_rs", env=environment, capture_output=True, text=True, check=True
    )
    assert done.stdout == "server 2 has committed a write at index 4\nserver 1 answers a later read at index 2\n"
