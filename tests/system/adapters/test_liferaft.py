"""liferaft: the verdict, and each finding of docs/findings/liferaft.md without the judge."""

from collections.abc import Sequence

import pytest

from raftproof.conformance import judge_lockstep
from tests.conftest import ROOT
from tests.support.toolchains import node_command
from tests.system.adapters.scripted import is_deterministic, is_one_write_accepted, unjudged


@pytest.fixture(scope="module")
def peer() -> Sequence[str]:
    return node_command(ROOT / "adapters" / "liferaft" / "adapter.js")


def test_the_adapter_is_deterministic(peer: Sequence[str]) -> None:
    assert is_deterministic(peer)


def test_an_injected_fault_is_noticed(peer: Sequence[str]) -> None:
    assert is_one_write_accepted(peer)
    assert not is_one_write_accepted(peer, "raise-commit")


def test_it_is_rejected(peer: Sequence[str]) -> None:
    judgement = judge_lockstep(peer, seed=1)
    assert judgement.verdict == "reject", str(judgement)
    assert judgement.rejection.rule == "Leader Completeness"


def test_a_candidate_without_a_committed_entry_is_elected(peer: Sequence[str]) -> None:
    with unjudged(peer) as cluster:
        cluster.elect("1", "2", "3")
        cluster.write("1", "a", "2")
        cluster.elect("3", "2")
        cluster.write("3", "b", "2")
        assert (cluster.committed("1"), cluster.committed("3")) == (["a"], ["b"])


def test_the_term_of_the_previous_entry_is_ignored(peer: Sequence[str]) -> None:
    with unjudged(peer) as cluster:
        cluster.elect("1", "2")
        cluster.write("1", "a")
        cluster.elect("2", "3")
        cluster.write("2", "b", "3")
        cluster.replicate("2", "1")
        assert (cluster.committed("1"), cluster.committed("2")) == (["a"], ["b"])


def test_a_conflict_in_the_first_entry_does_not_truncate(peer: Sequence[str]) -> None:
    with unjudged(peer) as cluster:
        cluster.elect("1", "2")
        cluster.write("1", "a")
        cluster.write("1", "b")
        cluster.elect("2", "3")
        cluster.ask("propose", "2", value="c")
        cluster.pass_on("2", "1")
        assert [(entry.term, entry.data) for entry in cluster.logs["1"]] == [(2, "c"), (1, "b")]


def test_an_entry_that_is_sent_twice_is_deleted(peer: Sequence[str]) -> None:
    with unjudged(peer) as cluster:
        cluster.elect("1", "2")
        cluster.write("1", "a", "2")
        cluster.write("1", "b")
        cluster.ask("heartbeat", "1")
        cluster.ask("heartbeat", "1")
        cluster.exchange("1", "2")
        cluster.exchange("1", "2")
        assert cluster.committed("1") == ["a", "b"]
        assert (cluster.values("2"), cluster.values("3")) == (["a"], [])
