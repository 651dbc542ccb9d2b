"""raftos: the verdict, and each finding of docs/findings/raftos.md without the judge."""

from collections.abc import Sequence

import pytest

from raftproof.conformance import judge_lockstep
from tests.conftest import ROOT
from tests.support.toolchains import python_command
from tests.system.adapters.scripted import is_deterministic, is_one_write_accepted, unjudged


@pytest.fixture(scope="module")
def peer() -> Sequence[str]:
    return python_command(ROOT / "adapters" / "raftos" / "adapter.py")


def test_the_adapter_is_deterministic(peer: Sequence[str]) -> None:
    assert is_deterministic(peer)


def test_an_injected_fault_is_noticed(peer: Sequence[str]) -> None:
    assert is_one_write_accepted(peer)
    assert not is_one_write_accepted(peer, "raise-commit")


def test_it_is_rejected(peer: Sequence[str]) -> None:
    judgement = judge_lockstep(peer, seed=1)
    assert judgement.verdict == "reject", str(judgement)
    assert judgement.rejection.rule == "One Vote a Term"


def test_a_restart_erases_the_vote(peer: Sequence[str]) -> None:
    with unjudged(peer) as cluster:
        cluster.elect("1", "2")
        cluster.ask("crash", "2")
        cluster.ask("restart", "2")
        cluster.elect("3", "2")
        assert cluster.leader_terms() == {"1": 1, "3": 1}


def test_a_late_heartbeat_erases_committed_entries(peer: Sequence[str]) -> None:
    with unjudged(peer) as cluster:
        cluster.elect("1", "2")
        (heartbeat,) = cluster.take("1", "2")
        cluster.write("1", "a", "2")
        assert cluster.committed("2") == ["a"]
        cluster.deliver(heartbeat)
        assert (cluster.states["2"].commit, cluster.values("2")) == (1, [])


def test_a_vote_of_an_older_term_is_counted(peer: Sequence[str]) -> None:
    with unjudged(peer) as cluster:
        cluster.ask("timeout", "1")
        cluster.pass_on("1", "2")
        cluster.ask("timeout", "1")
        cluster.elect("2", "3")
        cluster.deliver(cluster.take("2", "1")[0])
        assert cluster.leader_terms() == {"1": 2, "2": 2}


def test_a_duplicated_vote_is_counted_twice(peer: Sequence[str]) -> None:
    with unjudged(peer, "12345") as cluster:
        cluster.ask("timeout", "1")
        cluster.pass_on("1", "2")
        for vote in 2 * cluster.take("2", "1"):
            cluster.deliver(vote)
        cluster.elect("3", "4", "5")
        assert cluster.leader_terms() == {"1": 1, "3": 1}


def test_two_of_four_servers_are_a_quorum(peer: Sequence[str]) -> None:
    with unjudged(peer, "1234") as cluster:
        cluster.elect("1", "2")
        cluster.write("1", "a", "2")
        cluster.elect("3", "4")
        cluster.write("3", "b", "4")
        assert cluster.leader_terms() == {"1": 1, "3": 1}
        assert (cluster.committed("1"), cluster.committed("3")) == (["a"], ["b"])


def test_an_uncommitted_entry_of_an_older_term_blocks_commits(peer: Sequence[str]) -> None:
    with unjudged(peer) as cluster:
        cluster.elect("1", "2")
        cluster.ask("propose", "1", value="a")
        cluster.pass_on("1", "2")
        cluster.waiting.clear()
        cluster.elect("2", "3")
        cluster.write("2", "b", "1", "3")
        assert cluster.states["2"].match == {"1": 2, "3": 2}
        assert cluster.committed("2") == []
