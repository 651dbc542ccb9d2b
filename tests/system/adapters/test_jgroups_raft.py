"""jgroups-raft, judged. docs/findings/jgroups-raft.md explains the findings.

The schedules without the judge lose messages only at partitions, and the library starts its elections after new views.
"""

from collections.abc import Iterator
from contextlib import closing

import pytest

from raftproof.conformance.lockstep.adapter import AdapterProcess
from raftproof.conformance.lockstep.api import LockstepPlan, drive
from tests.system.adapters.java import UnjudgedCluster, adapter, unjudged, with_fault


def broken_promise(command: list[str], seed: int) -> str | None:
    """Return the verdict without shortening its schedule, which takes long."""
    with closing(AdapterProcess(command, 60)) as peer:
        run = drive(peer, LockstepPlan(seed=seed)).last
    assert run is not None
    return run.rejection.rule if run.rejection else None


@pytest.mark.parametrize(
    ("seed", "promise"), [(1, "Terms Never Go Back"), (3, "Acknowledged Entries Stay"), (4, "Leader Completeness")]
)
def test_it_is_rejected(seed: int, promise: str) -> None:
    assert broken_promise(adapter("jgroups_raft"), seed) == promise


def test_a_fault_is_found() -> None:
    assert broken_promise(with_fault("drop-vote", adapter("jgroups_raft")), seed=1) == "One Vote a Term"


@pytest.fixture
def cluster() -> Iterator[UnjudgedCluster]:
    with unjudged(adapter("jgroups_raft", "--compact"), "123") as started:
        yield started


def install_view(cluster: UnjudgedCluster, group: str) -> None:
    for server in group:
        cluster.ask("view", server, servers=list(group))


def regroup(cluster: UnjudgedCluster, group: str) -> str:
    """Isolate all servers, then connect a group. Its first server is the coordinator. Return its leader."""
    cluster.waiting.clear()
    for view in (*cluster.states, group):
        install_view(cluster, view)
    cluster.flow(group)
    (leader,) = (server for server, state in cluster.states.items() if state["role"] == "leader")
    return leader


def test_an_entry_of_an_old_term_is_committed_and_lost(cluster: UnjudgedCluster) -> None:
    cluster.ask("propose", regroup(cluster, "12"), value="a")
    cluster.ask("propose", regroup(cluster, "23"), value="b")
    cluster.replicate(regroup(cluster, "31"), "13")
    cluster.replicate(regroup(cluster, "32"), "23")
    assert (cluster.applied("1"), cluster.applied("2")) == (["a"], ["b"])


def test_a_follower_acknowledges_an_entry_that_it_never_received(cluster: UnjudgedCluster) -> None:
    cluster.replicate(regroup(cluster, "123"), "123", "a")
    cluster.ask("propose", "1", value="b")
    assert regroup(cluster, "23") == "2"
    install_view(cluster, "231")
    cluster.ask("heartbeat", "2")
    sent_before = list(cluster.waiting)
    cluster.ask("propose", "2", value="c")
    cluster.waiting = sent_before  # the next partition comes before c arrives
    cluster.flow("123")
    cluster.replicate(regroup(cluster, "13"), "13", "d")
    assert (cluster.applied("1"), cluster.applied("2")) == (["a", "b", "d"], ["a", "c"])


def test_an_old_entry_lowers_the_term_on_disk(cluster: UnjudgedCluster) -> None:
    cluster.replicate(regroup(cluster, "12"), "12", "a")
    cluster.replicate(regroup(cluster, "23"), "23")
    assert (cluster.states["2"]["role"], cluster.states["2"]["term"], cluster.states["3"]["term"]) == ("leader", 2, 2)
    cluster.reboot("3")
    assert cluster.states["3"]["term"] == 1
    assert (regroup(cluster, "31"), cluster.states["3"]["term"]) == ("3", 2)


def test_a_restart_after_an_installed_snapshot_loses_the_log(cluster: UnjudgedCluster) -> None:
    cluster.replicate(regroup(cluster, "12"), "12", "a", "b", "c")
    cluster.replicate(regroup(cluster, "13"), "13", "d")
    assert cluster.applied("3") == ["a", "b", "c", "d"]
    cluster.reboot("3")
    assert (cluster.states["3"]["commit"], cluster.states["3"]["last"]) == (4, 0)
    assert cluster.applied("3") == ["a", "b", "c"]
    assert (regroup(cluster, "32"), cluster.states["2"]["last"]) == ("2", 3)


def test_a_vote_of_an_old_term_makes_a_second_leader(cluster: UnjudgedCluster) -> None:
    install_view(cluster, "123")
    cluster.ask("deliver", message=cluster.waiting[0]["id"])
    late_vote = cluster.waiting.pop()
    cluster.ask("timeout", "1")
    cluster.ask("deliver", message=late_vote["id"])
    install_view(cluster, "23")
    cluster.flow("23")
    assert [(cluster.states[one]["role"], cluster.states[one]["term"]) for one in "12"] == [("leader", 2)] * 2


def test_a_resend_after_compaction_deletes_a_committed_entry(cluster: UnjudgedCluster) -> None:
    assert regroup(cluster, "123") == "1"
    for value in "abcd":
        cluster.ask("propose", "1", value=value)
    for follower, count in (("2", 3), ("3", 2)):
        for message in [one for one in cluster.waiting if one["to"] == follower][:count]:
            cluster.waiting.remove(message)
            cluster.ask("deliver", message=message["id"])
            cluster.ask("deliver", message=cluster.waiting.pop()["id"])
    cluster.ask("heartbeat", "1")
    cluster.flow("13")
    assert cluster.states["3"]["last"] == 0
    cluster.replicate(regroup(cluster, "23"), "23", "e")
    assert (cluster.applied("1"), cluster.applied("2")) == (["a", "b", "c", "d"], ["a", "b", "c", "e"])
