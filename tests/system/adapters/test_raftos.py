"""raftos: the verdict, and each finding of docs/findings/smaller-libraries.md without the judge."""

from collections.abc import Sequence

import pytest

from raftproof.judging.adapter.protocol import StoppedError
from tests.support.toolchains import adapter
from tests.system.adapters.reproductions import Reproduction
from tests.system.adapters.support import (
    assert_random_runs_find,
    is_deterministic,
    is_one_write_accepted,
    violated,
)

pytestmark = pytest.mark.external


@pytest.fixture(scope="module")
def command() -> Sequence[str]:
    return adapter("raftos")


def test_the_adapter_is_deterministic(command: Sequence[str]) -> None:
    assert is_deterministic(command)


def test_an_injected_fault_is_noticed(command: Sequence[str]) -> None:
    assert is_one_write_accepted(command)
    assert not is_one_write_accepted(command, "raise-commit")


def test_it_is_rejected(command: Sequence[str]) -> None:
    assert_random_runs_find(violated, command)


def test_a_restart_erases_the_vote(reproduction: Reproduction) -> None:
    """Server 2 votes twice, so that servers 1 and 3 both lead term 1."""
    with reproduction("raftos") as cluster:
        cluster.elect("1", "12")
        cluster.ask("crash", "2")
        cluster.ask("restart", "2")
        cluster.elect("3", "32")
        assert cluster.leaders() == {"1": 1, "3": 1}


def test_a_late_heartbeat_erases_committed_entries(reproduction: Reproduction) -> None:
    """Server 2 has the commit index 1, and an empty log."""
    with reproduction("raftos") as cluster:
        cluster.elect("1", "12")
        (heartbeat,) = cluster.take("1", "2")
        cluster.replicate("1", "12", "a")
        assert cluster.committed("2") == ["a"]
        cluster.deliver(heartbeat)
        assert (cluster.states["2"].commit, cluster.values("2")) == (1, [])


def test_a_vote_of_an_older_term_is_counted(reproduction: Reproduction) -> None:
    """Servers 1 and 2 both lead term 2."""
    with reproduction("raftos") as cluster:
        cluster.ask("timeout", "1")
        cluster.pass_on("1", "2")
        cluster.ask("timeout", "1")
        cluster.elect("2", "23")
        cluster.deliver(cluster.take("2", "1")[0])
        assert cluster.leaders() == {"1": 2, "2": 2}


def test_a_duplicated_vote_is_counted_twice(reproduction: Reproduction) -> None:
    """Servers 1 and 3 both lead term 1."""
    with reproduction("raftos", servers="12345") as cluster:
        cluster.ask("timeout", "1")
        cluster.pass_on("1", "2")
        for vote in 2 * cluster.take("2", "1"):
            cluster.deliver(vote)
        cluster.elect("3", "345")
        assert cluster.leaders() == {"1": 1, "3": 1}


def test_two_of_four_servers_are_a_quorum(reproduction: Reproduction) -> None:
    """Servers 1 and 3 both lead term 1, and commit different entries."""
    with reproduction("raftos", servers="1234") as cluster:
        cluster.elect("1", "12")
        cluster.replicate("1", "12", "a")
        cluster.elect("3", "34")
        cluster.replicate("3", "34", "b")
        assert cluster.leaders() == {"1": 1, "3": 1}
        assert (cluster.committed("1"), cluster.committed("3")) == (["a"], ["b"])


def test_an_uncommitted_entry_of_an_older_term_blocks_commits(reproduction: Reproduction) -> None:
    """All servers have both entries, but the leader commits none."""
    with reproduction("raftos") as cluster:
        cluster.elect("1", "12")
        cluster.ask("propose", "1", value="a")
        cluster.pass_on("1", "2")
        cluster.waiting.clear()
        cluster.elect("2", "23")
        cluster.replicate("2", "213", "b")
        assert cluster.states["2"].match == {"1": 2, "3": 2}
        assert cluster.committed("2") == []


def test_a_refusal_of_an_old_term_lacks_its_request_id(reproduction: Reproduction) -> None:
    """Server 1 leads term 2 when server 2 refuses its heartbeat of term 1. Reading that refusal raises a KeyError."""
    with reproduction("raftos") as cluster:
        cluster.elect("1", "12")
        cluster.ask("heartbeat", "1")
        late = cluster.take("1", "2")[-1]
        cluster.reboot("1")
        cluster.take_over("1", "123")
        cluster.deliver(late)
        with pytest.raises(StoppedError, match="request_id"):
            cluster.pass_on("2", "1")
