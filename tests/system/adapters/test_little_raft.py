"""little_raft, judged: docs/findings/smaller-libraries.md."""

import pytest

from examples.libraries.faulty import with_fault
from raftproof.judging.adapter import scripted
from raftproof.judging.adapter.protocol import StoppedError
from tests.support.toolchains import adapter
from tests.system.adapters.reproductions import Reproduction
from tests.system.adapters.support import (
    ask_among,
    assert_random_runs_find,
    conforms,
    deliver_oldest,
    is_fault_found,
    sampled,
    violated,
)


def test_it_is_rejected() -> None:
    assert_random_runs_find(violated, adapter("little_raft"), 4, fail_fast=True)


def test_a_single_server_violates_nothing() -> None:
    assert not is_fault_found(sampled(adapter("little_raft"), 1, effort=0.001))


@pytest.mark.parametrize("fault", [None, "drop-vote"])
def test_an_election_is_rejected_only_with_an_injected_fault(fault: str | None) -> None:
    command = adapter("little_raft")
    with scripted(with_fault(fault, command) if fault else command) as cluster:
        ask_among(cluster, "123", "timeout")
        assert conforms(cluster) == (fault is None)


def test_a_vote_of_an_older_term_elects_a_second_leader(reproduction: Reproduction) -> None:
    """Servers 1 and 3 both lead term 2, and commit different entries."""
    with reproduction("little_raft") as cluster:
        cluster.ask("timeout", "1")
        cluster.ask("timeout", "1")
        deliver_oldest(cluster, "1", "3")
        deliver_oldest(cluster, "3", "1")
        ask_among(cluster, "32", "timeout")
        assert cluster.leaders() == {"1": 2, "3": 2}
        ask_among(cluster, "12", "propose", value="x")
        ask_among(cluster, "32", "propose", value="y")
        assert (cluster.committed("1"), cluster.committed("3")) == (["no-op", "x"], ["no-op", "y"])


def test_half_of_the_servers_elect_a_leader(reproduction: Reproduction) -> None:
    """Servers 1 and 3 both lead term 1."""
    with reproduction("little_raft", servers="1234") as cluster:
        ask_among(cluster, "12", "timeout")
        ask_among(cluster, "34", "timeout")
        assert cluster.leaders() == {"1": 1, "3": 1}


def test_an_old_leader_overwrites_committed_entries(reproduction: Reproduction) -> None:
    """Server 2 commits x, and then has y in its place."""
    with reproduction("little_raft", servers="12345") as cluster:
        ask_among(cluster, "12345", "timeout")
        ask_among(cluster, "345", "timeout")
        ask_among(cluster, "324", "propose", value="x")
        ask_among(cluster, "324", "heartbeat")
        assert (cluster.states["2"].term, cluster.committed("2")) == (1, ["no-op", "x"])
        ask_among(cluster, "12", "propose", value="y")
        assert cluster.committed("2") == ["no-op", "y"]


def test_an_acknowledgement_beyond_its_log_crashes_a_leader(reproduction: Reproduction) -> None:
    """Server 2 answers the old leader 1 with its own last index, and server 1 reads beyond the end of its log."""
    with reproduction("little_raft", servers="12345") as cluster:
        ask_among(cluster, "12345", "timeout")
        ask_among(cluster, "1345", "heartbeat")
        ask_among(cluster, "345", "timeout")
        ask_among(cluster, "32", "heartbeat")
        ask_among(cluster, "32", "heartbeat")
        ask_among(cluster, "12", "heartbeat")
        with pytest.raises(StoppedError, match="index out of bounds"):
            cluster.ask("heartbeat", "1")


def test_an_outdated_vote_request_is_refused_and_then_granted(reproduction: Reproduction) -> None:
    """Server 3 spends its vote of term 2 on a request of term 1."""
    with reproduction("little_raft") as cluster:
        cluster.ask("timeout", "1")
        [outdated] = cluster.take("1", "3")
        for _ in range(2):
            ask_among(cluster, "2", "timeout")
        ask_among(cluster, "32", "timeout")
        assert (cluster.states["3"].term, cluster.states["3"].vote) == (2, None)
        cluster.deliver(outdated)
        assert [response.granted for response in cluster.link("3", "1")] == [False, True]
