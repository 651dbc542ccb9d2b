"""SOFAJRaft, judged. docs/findings/sofa-jraft.md explains the findings."""

from contextlib import closing

import pytest

from raftproof.judging.adapter import AdapterJudgement, scripted
from tests.support.sizes import sized
from tests.support.toolchains import adapter
from tests.system.adapters.reproductions import Reproduction
from tests.system.adapters.support import (
    KNOWN_NEGLECTS,
    FixedMembers,
    applied,
    assert_random_runs_find,
    sampled,
)

pytestmark = pytest.mark.external

OF_BUFFERED_RESPONSES = "AdvanceCommitIndex.commit-index"
"""The library buffers a response that has overtaken another. One step then commits, and steps down afterwards."""


@pytest.mark.parametrize("servers", sized([3], plus=[5]))
def test_it_is_accepted_without_snapshots_and_changes(servers: int) -> None:
    with closing(FixedMembers(adapter("sofa_jraft"))) as fixed:
        judgement = sampled(fixed, servers, allow=[OF_BUFFERED_RESPONSES, *KNOWN_NEGLECTS["sofa_jraft"]])
    assert judgement.is_accepted, str(judgement)


def test_snapshots_deviate_harmlessly() -> None:
    def keeps_entries(judgement: AdapterJudgement) -> bool:
        assert judgement.is_accepted, str(judgement)
        return "refuse-and-keep-entries" in [deviation.guard for deviation in judgement.deviations]

    allowed = ["refuse-and-keep-entries", OF_BUFFERED_RESPONSES, *KNOWN_NEGLECTS["sofa_jraft"]]
    with closing(FixedMembers(adapter("sofa_jraft", "--compact"))) as fixed:
        assert_random_runs_find(keeps_entries, fixed, effort=0.02, allow=allowed)


def test_the_proof_does_not_cover_its_commits_during_a_change() -> None:
    with scripted(adapter("sofa_jraft")) as cluster:
        cluster.elect("1", "123")
        cluster.replicate("1", "123")
        cluster.ask("propose", "1", value="a")
        cluster.ask("change", "1", member="3", to="removed")
        cluster.settle("13")
        assert cluster.violation is None
        unsafe = [deviation.guard for deviation in cluster.validator.deviations.values() if deviation.is_unsafe]
        assert unsafe == ["commit-by-the-members-of-the-entry"]


@pytest.mark.parametrize("restarts", [False, True])
def test_a_restart_during_a_change_to_one_voter_commits_the_whole_log(
    reproduction: Reproduction, restarts: bool
) -> None:
    """Server 1 takes uncommitted entries for committed, loses them, and then never applies c."""
    with reproduction("sofa_jraft", is_kept=restarts) as cluster:
        cluster.elect("1", "123")
        cluster.replicate("1", "123")
        cluster.replicate("1", "1", "a", "b")
        cluster.ask("change_voters", "1", remove=["2", "3"])
        if restarts:
            cluster.reboot("1")
        cluster.elect("2", "23")
        cluster.replicate("2", "123")
        assert (cluster.states["1"].commit, cluster.states["1"].last) == (4 if restarts else 2, 2)
        cluster.elect("1", "123")
        cluster.replicate("1", "123", "c")
        assert cluster.states["1"].role == "leader"
        assert applied(cluster, "1") == ([] if restarts else ["c"])


def test_a_late_refusal_during_a_snapshot_stops_replication(reproduction: Reproduction) -> None:
    """Server 3 gets nothing from the leader 1. It catches up only under the next leader."""
    with reproduction("sofa_jraft", "--compact") as cluster:
        cluster.elect("2", "123")
        cluster.replicate("2", "123")
        cluster.replicate("2", "12", "a")
        cluster.elect("1", "12")
        cluster.ask("heartbeat", "1")
        *_vote_requests, probe, heartbeat = cluster.link("1", "3")
        for value in "bcdefghi":
            cluster.ask("propose", "1", value=value)
            cluster.settle("12")
        cluster.deliver(heartbeat)
        cluster.deliver(probe)
        for value in "jklmnopq":
            cluster.replicate("1", "123", value)
        assert (applied(cluster, "1")[-1], applied(cluster, "3")) == ("q", [])
        cluster.elect("2", "123")
        cluster.replicate("2", "123")
        assert applied(cluster, "3") == applied(cluster, "1")


def test_a_follower_that_compacts_after_a_lost_response_never_catches_up(reproduction: Reproduction) -> None:
    """Server 3 refuses each probe, because its snapshot has replaced the entry before. The leader never goes on."""
    with reproduction("sofa_jraft", "--compact") as cluster:
        cluster.elect("1", "123")
        cluster.replicate("1", "123")
        cluster.replicate("1", "12", "a")
        for _ in range(5):
            if cluster.states["3"].commit < 2:
                cluster.ask("heartbeat", "1")
                cluster.exchange("1", "3")
                cluster.pass_on("1", "3")
        cluster.waiting.clear()
        cluster.ask("compact", "3")
        cluster.ask("propose", "1", value="b")
        cluster.settle("123")
        cluster.ask("propose", "1", value="c")
        for _ in range(20):
            cluster.ask("heartbeat", "1")
            cluster.settle("123")
        assert cluster.states["3"].commit < cluster.states["1"].commit


@pytest.mark.parametrize("gets_entries", [False, True])
def test_a_new_voter_with_an_empty_log_refuses_all_pre_votes(reproduction: Reproduction, gets_entries: bool) -> None:
    """Both servers run and reach each other, but 20 election timeouts give no leader."""
    with reproduction("sofa_jraft", servers="1", spares="2", is_kept=not gets_entries) as cluster:
        cluster.ask("change", "1", member="2", to="voter")
        cluster.exchange("1", "2")
        cluster.exchange("1", "2")
        if gets_entries:
            cluster.pass_on("1", "2")
        cluster.waiting.clear()
        cluster.ask("crash", "1")
        cluster.ask("restart", "1")
        for server in "21" * 10:
            cluster.ask("timeout", server)
            cluster.settle("12")
        assert cluster.states["1"].configuration.voters == set("12")
        assert bool(cluster.leaders()) == gets_entries
