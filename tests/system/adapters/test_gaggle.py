"""gaggle: the verdict, and each finding of docs/findings/gaggle.md without the judge."""

from collections.abc import Sequence

import pytest

from raftproof.conformance import judge_lockstep
from tests.conftest import ROOT
from tests.support.toolchains import node_command
from tests.system.adapters.scripted import UnjudgedCluster, is_deterministic, is_one_write_accepted, unjudged


@pytest.fixture(scope="module")
def peer() -> Sequence[str]:
    return node_command(ROOT / "adapters" / "gaggle" / "adapter.js")


def test_the_adapter_is_deterministic(peer: Sequence[str]) -> None:
    assert is_deterministic(peer)


def test_an_injected_fault_is_noticed(peer: Sequence[str]) -> None:
    assert is_one_write_accepted(peer)
    assert not is_one_write_accepted(peer, "raise-commit")


def test_three_servers_differ(peer: Sequence[str]) -> None:
    judgement = judge_lockstep(peer, steps=400, seed=1)
    assert judgement.verdict == "differs", str(judgement)
    assert judgement.unsafe, str(judgement)


def test_five_servers_are_rejected(peer: Sequence[str]) -> None:
    judgement = judge_lockstep(peer, 5, seed=1)
    assert judgement.verdict == "reject", str(judgement)
    assert judgement.rejection.rule == "Acknowledged Entries Stay"


def diverge(cluster: UnjudgedCluster, stale: str) -> None:
    """Leave uncommitted values on server 1, commit "b" on the others, and elect 3 with the vote of 1."""
    cluster.elect("1", "2", "3", "4")
    for value in stale:
        cluster.write("1", value)
    cluster.elect("2", "3", "4", "5")
    cluster.write("2", "b", "3", "4", "5")
    cluster.elect("3", "1", "4", "5")


def test_a_heartbeat_commits_a_stale_entry(peer: Sequence[str]) -> None:
    with unjudged(peer, "12345") as cluster:
        diverge(cluster, "a")
        cluster.pass_on("3", "1")
        assert (cluster.committed("1"), cluster.committed("3")) == (["a"], ["b"])


@pytest.mark.parametrize("stale", ["a", "ax"], ids=["conflict in the first entry", "two conflicts"])
def test_a_conflicting_entry_is_kept(peer: Sequence[str], stale: str) -> None:
    with unjudged(peer, "12345") as cluster:
        diverge(cluster, stale)
        cluster.replicate("3")  # no empty heartbeat reaches 1
        cluster.ask("propose", "3", value="c")
        for _ in range(2):
            cluster.ask("heartbeat", "3")
            cluster.exchange("3", "1")
        assert (cluster.values("1"), cluster.values("3")) == (["a", "c"], ["b", "c"])
        assert (cluster.committed("1"), cluster.committed("3")) == (["a"], ["b"])


def test_two_of_three_servers_cannot_commit_or_elect(peer: Sequence[str]) -> None:
    with unjudged(peer) as cluster:
        cluster.elect("1", "2", "3")
        cluster.write("1", "a", "2")
        assert (cluster.values("2"), cluster.committed("1")) == (["a"], [])
        cluster.ask("timeout", "2")
        cluster.exchange("2", "1")
        assert (cluster.states["2"].role, cluster.states["2"].votes) == ("candidate", {"1", "2"})


def test_a_leader_ignores_servers_that_did_not_vote_for_it(peer: Sequence[str]) -> None:
    with unjudged(peer, "12345") as cluster:
        cluster.elect("1", "2", "3", "4")
        cluster.take("1", "5")
        cluster.write("1", "a", "2", "3", "4", "5")
        assert (cluster.committed("4"), cluster.values("5")) == (["a"], [])
