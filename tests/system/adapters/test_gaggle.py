"""gaggle: the verdict, and each finding of docs/findings/smaller-libraries.md without the judge."""

from collections.abc import Sequence

import pytest

from raftproof.judging.adapter import ScriptedCluster
from tests.support.toolchains import adapter
from tests.system.adapters.reproductions import Reproduction
from tests.system.adapters.support import (
    ask_among,
    assert_random_runs_find,
    is_deterministic,
    is_one_write_accepted,
    violated,
)


@pytest.fixture(scope="module")
def command() -> Sequence[str]:
    return adapter("gaggle")


def test_the_adapter_is_deterministic(command: Sequence[str]) -> None:
    assert is_deterministic(command)


def test_an_injected_fault_is_noticed(command: Sequence[str]) -> None:
    assert is_one_write_accepted(command)
    assert not is_one_write_accepted(command, "raise-commit")


def test_three_servers_deviate(command: Sequence[str]) -> None:
    assert_random_runs_find(lambda judgement: judgement.unsafe, command, effort=0.002)


def test_five_servers_are_rejected(command: Sequence[str]) -> None:
    assert_random_runs_find(violated, command, 5, effort=0.02)


def diverge(cluster: ScriptedCluster, stale: str) -> None:
    """Leave uncommitted values on server 1, commit "b" on the others, and elect 3 with the vote of 1."""
    cluster.elect("1", "1234")
    for value in stale:
        cluster.replicate("1", "1", value)
    cluster.elect("2", "2345")
    cluster.replicate("2", "2345", "b")
    cluster.elect("3", "3145")


def test_a_heartbeat_commits_a_stale_entry(reproduction: Reproduction) -> None:
    """Servers 1 and 3 commit different entries at index 1."""
    with reproduction("gaggle", servers="12345") as cluster:
        diverge(cluster, "a")
        cluster.pass_on("3", "1")
        assert (cluster.committed("1"), cluster.committed("3")) == (["a"], ["b"])


@pytest.mark.parametrize("stale", ["a", "ax"], ids=["conflict in the first entry", "two conflicts"])
def test_a_conflicting_entry_is_kept(reproduction: Reproduction, stale: str) -> None:
    """Server 1 appends behind an entry that the leader lacks, and commits that entry."""
    with reproduction("gaggle", servers="12345", is_kept=stale == "a") as cluster:
        diverge(cluster, stale)
        ask_among(cluster, "3", "heartbeat")  # it sets the next index of 1, but does not arrive
        cluster.ask("propose", "3", value="c")
        for _ in range(2):
            cluster.ask("heartbeat", "3")
            cluster.exchange("3", "1")
        assert (cluster.values("1"), cluster.values("3")) == (["a", "c"], ["b", "c"])
        assert (cluster.committed("1"), cluster.committed("3")) == (["a"], ["b"])


def test_two_of_three_servers_cannot_commit_or_elect(reproduction: Reproduction) -> None:
    """An entry on two servers is not committed, and two votes elect nobody."""
    with reproduction("gaggle") as cluster:
        cluster.elect("1", "123")
        cluster.replicate("1", "12", "a")
        assert (cluster.values("2"), cluster.committed("1")) == (["a"], [])
        cluster.ask("timeout", "2")
        cluster.exchange("2", "1")
        assert (cluster.states["2"].role, cluster.states["2"].votes) == ("candidate", {"1", "2"})


def test_a_leader_ignores_servers_that_did_not_vote_for_it(reproduction: Reproduction) -> None:
    """Server 5 can reach the leader, but never gets an entry."""
    with reproduction("gaggle", servers="12345") as cluster:
        cluster.elect("1", "1234")
        cluster.take("1", "5")
        cluster.replicate("1", "12345", "a")
        assert (cluster.committed("4"), cluster.values("5")) == (["a"], [])
