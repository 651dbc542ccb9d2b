"""Every behaviour of etcd's raft library within small bounds. Its injected faults, and its stale read, are found."""

import shlex
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from adapters.catalogue import ADAPTERS
from adapters.toolchains import go_program
from raftproof.adapter.explore.api import LibraryCheck, LibraryResult, property_names
from raftproof.adapter.process import AdapterProcess
from raftproof.raft import Bounds
from raftproof.raft.suite import SUITE
from tests.system.adapters.support import ETCD_FAULTS

ELECTIONS = Bounds(terms=1, writes=0, crashes=1)
FIGURE_8 = next(each.bounds for each in SUITE if each.name == "Figure 8")
WITH_A_FAULT = dict.fromkeys(ETCD_FAULTS, ELECTIONS) | {
    "old-term-commit": FIGURE_8,
}
REMOVED_LEADER = Bounds(servers=2, writes=0, changes=1, reads=1, candidates={1: 0, 2: 1})


def explored(program: Path, bounds: Bounds, *options: str) -> LibraryResult:
    return LibraryCheck(shlex.join([str(program), "adapter", *options]), bounds, property_names(bounds)).check()


def test_two_terms_and_an_entry(etcd_raft: Path) -> None:
    result = explored(etcd_raft, Bounds(terms=2, writes=1))
    assert (result.verdict, result.states, result.symmetry, result.differences) == ("holds", 2163, True, ())


def test_figure_8(etcd_raft: Path) -> None:
    assert explored(etcd_raft, FIGURE_8).verdict == "holds"


@pytest.mark.parametrize("fault", ETCD_FAULTS)
def test_every_fault_is_found(etcd_raft: Path, fault: str) -> None:
    result = explored(etcd_raft, WITH_A_FAULT[fault], "-fault", fault)
    assert result.verdict == "violated", result.doubt


def test_a_removed_leader_answers_a_stale_read(etcd_raft: Path) -> None:
    found = explored(etcd_raft, REMOVED_LEADER).counterexample
    assert found is not None
    assert found.violated == "Linearizable Reads"
    assert explored(etcd_raft, REMOVED_LEADER, "-step-down-on-removal").verdict == "holds"


def test_the_stale_read_without_raftproof(etcd_raft: Path) -> None:
    program = go_program(ADAPTERS / "etcd_raft", "etcd_stale_read", "./stale_read", ("build", "-tags", "with_tla"))

    def output(*options: str) -> list[str]:
        return subprocess.run([program, *options], capture_output=True, text=True, check=True).stdout.splitlines()

    assert output() == ["server 2 has committed a write at index 5", "server 1 answers a later read at index 3"]
    assert output("-step-down-on-removal")[1] == "server 1 answers no read"


def fields_in(dump: Any) -> Iterator[str]:
    if isinstance(dump, dict):
        yield from dump
    for part in dump.values() if isinstance(dump, dict) else dump if isinstance(dump, list) else ():
        yield from fields_in(part)


def fields_of_a_leader(program: Path) -> list[str]:
    inputs = [{"do": "restart"}, {"do": "timeout"}, {"do": "propose", "value": "w1"}]
    with closing(AdapterProcess([str(program), "adapter"])) as adapter:
        adapter.ask({"do": "begin", "servers": ["1"], "seed": 0})
        results = adapter.ask({"do": "run", "server": "1", "history": [], "inputs": inputs, "dump": True})["results"]
    return sorted(set(fields_in(results[-1]["dump"])))


@pytest.mark.thorough
def test_no_field_that_is_left_out_hides_a_fault(etcd_raft: Path) -> None:
    fields = fields_of_a_leader(etcd_raft)
    assert {"raft.Vote", "HardState.Vote", "Progress.Match", "ProgressTracker.Votes"} <= set(fields)
    for field in fields:
        for fault in ("forget-vote", "lose-entry-on-restart", "flip-reject"):
            result = explored(etcd_raft, WITH_A_FAULT[fault], "-fault", fault, "-leave-out", field)
            assert result.verdict == "violated" or result.doubt, (field, fault)
