"""Every behaviour of the libraries on the kits, within small bounds. docs/findings/README.md has larger ones."""

import os
import shlex
import subprocess

import pytest

from adapters.catalogue import ADAPTERS
from adapters.toolchains import BUILD
from raftproof.adapter.explore.api import LibraryCheck, LibraryResult, property_names
from raftproof.model import Network
from raftproof.raft import Bounds
from tests.support.toolchains import adapter
from tests.system.adapters.test_etcd_check import REMOVED_LEADER


def explored(name: str, bounds: Bounds, *options: str) -> LibraryResult:
    return LibraryCheck(shlex.join(adapter(name, *options)), bounds, property_names(bounds)).check()


@pytest.mark.parametrize("name", ["dragonboat", "microraft", "noraft", "raft_rs"])
def test_an_election_and_a_crash(name: str) -> None:
    result = explored(name, Bounds(terms=1, writes=0, crashes=1))
    assert result.verdict == "holds", result.doubt


def test_little_raft_elects_two_leaders() -> None:
    bounds = Bounds(terms=2, writes=0, crashes=0, network=Network.FIFO)
    check = LibraryCheck(shlex.join(adapter("little_raft")), bounds, property_names(bounds, ["election-safety"]))
    assert check.check().counterexample.violated == "Election Safety"


def test_a_removed_leader_of_raft_rs_answers_a_stale_read() -> None:
    assert explored("raft_rs", REMOVED_LEADER).counterexample.violated == "Linearizable Reads"
    assert explored("raft_rs", REMOVED_LEADER, "--step-down-on-removal").verdict == "holds"


def test_the_stale_read_without_raftproof() -> None:
    adapter("raft_rs")
    command = ["cargo", "run", "--quiet", "--locked", "--example", "stale_read"]
    environment = os.environ | {"CARGO_TARGET_DIR": str(BUILD / "cargo")}
    done = subprocess.run(
        command, cwd=ADAPTERS / "raft_rs", env=environment, capture_output=True, text=True, check=True
    )
    assert done.stdout == "server 2 has committed a write at index 4\nserver 1 answers a later read at index 2\n"
