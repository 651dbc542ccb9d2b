"""Every behaviour of etcd's raft library within small bounds. Its injected faults, and its stale read, are found."""

import subprocess
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from examples.libraries.catalogue import CASE_STUDIES
from examples.libraries.toolchains import go_program
from raftproof import check_adapter
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.suite import SUITE
from raftproof.judging.adapter.child_process import AdapterProcess
from tests.support.sizes import sized
from tests.system.adapters.support import (
    ETCD_FAULTS,
    REMOVED_LEADER,
    violated,
)

pytestmark = pytest.mark.external

ELECTIONS = Bounds(terms=1, writes=0, crashes=1)
FIGURE_8 = next(each.restricted().bounds for each in SUITE if each.name == "Figure 8")
WITH_A_FAULT = dict.fromkeys(ETCD_FAULTS, ELECTIONS) | {
    "old-term-commit": FIGURE_8,
}


def command(program: Path, *options: str) -> list[str]:
    return [str(program), "adapter", *options]


def test_two_terms_and_an_entry(etcd_raft: Path) -> None:
    result = check_adapter(command(etcd_raft), Bounds(terms=2, writes=1))
    assert result.is_positive, str(result)
    assert [(each.ending, each.states, each.deviations) for each in result.explorations] == [("complete", 2163, ())]


def test_the_old_voters_alone_may_commit_a_joint_configuration(etcd_raft: Path) -> None:
    bounds = next(exploration.bounds for exploration in SUITE if exploration.name == "joint consensus")
    assert not violated(check_adapter(command(etcd_raft), replace(bounds, crashes=0)))


def test_figure_8(etcd_raft: Path) -> None:
    result = check_adapter(command(etcd_raft), FIGURE_8)
    assert result.is_positive, str(result)


@pytest.mark.parametrize("fault", sized(["forget-vote"], ETCD_FAULTS))
def test_every_fault_is_found(etcd_raft: Path, fault: str) -> None:
    result = check_adapter(command(etcd_raft, "-fault", fault), WITH_A_FAULT[fault])
    assert result.findings, str(result)


def test_a_removed_leader_answers_a_stale_read(etcd_raft: Path) -> None:
    assert violated(check_adapter(command(etcd_raft), REMOVED_LEADER)) == {"Linearizable Reads"}
    stepping_down = command(etcd_raft, "-step-down-on-removal")
    assert check_adapter(stepping_down, REMOVED_LEADER).is_positive


def test_the_stale_read_without_raftproof(etcd_raft: Path) -> None:
    program = go_program(CASE_STUDIES / "etcd_raft", "etcd_stale_read", "./stale_read", ("build", "-tags", "with_tla"))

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
    with closing(AdapterProcess(command(program))) as adapter:
        adapter.ask({"do": "begin", "servers": ["1"], "seed": 0})
        results = adapter.ask({"do": "run", "server": "1", "history": [], "inputs": inputs, "dump": True})["results"]
    return sorted(set(fields_in(results[-1]["dump"])))


def test_no_field_that_is_omitted_hides_a_fault(etcd_raft: Path) -> None:
    fields = fields_of_a_leader(etcd_raft)
    assert {"raft.Vote", "HardState.Vote", "Progress.Match", "ProgressTracker.Votes"} <= set(fields)
    for field in sized(["HardState.Vote"], fields):
        for fault in ("forget-vote", "lose-entry-on-restart", "flip-reject"):
            buggy = command(etcd_raft, "-fault", fault, "-leave-out", field)
            assert not check_adapter(buggy, WITH_A_FAULT[fault]).is_positive, (field, fault)
