"""openraft, judged: docs/findings/openraft.md."""

import pytest

from raftproof.judging.adapter import scripted
from raftproof.judging.adapter.protocol import StoppedError
from tests.support.sizes import sized
from tests.support.toolchains import adapter
from tests.system.adapters.reproductions import Reproduction
from tests.system.adapters.support import (
    ask_among,
    assert_demotion_and_return,
    deliver_oldest,
    sampled,
)

pytestmark = pytest.mark.external

DEVIATIONS = ("change-before-an-own-commit", "change-two-servers", "commit-acknowledged-entries")


@pytest.mark.parametrize("servers", sized([3], plus=[5]))
def test_it_deviates_only_from_known_guards(servers: int) -> None:
    judgement = sampled(adapter("openraft"), servers, allow=DEVIATIONS)
    is_known_panic = len(judgement.findings) == 1 and "Only leader is allowed" in str(judgement)
    assert judgement.is_accepted or is_known_panic, str(judgement)


def test_a_leader_can_continue_its_term_after_a_restart(reproduction: Reproduction) -> None:
    """Server 1 leads again without an election. No harm is known."""
    with reproduction("openraft", "--restore-leader") as cluster:
        ask_among(cluster, "123", "timeout")
        cluster.ask("crash", "1")
        cluster.ask("restart", "1")
        assert cluster.leaders() == {"1": 1}


def test_a_heartbeat_commits_entries_after_its_previous_index(reproduction: Reproduction) -> None:
    """Server 3 commits an entry that the heartbeat does not cover. No harm is known."""
    with reproduction("openraft") as cluster:
        cluster.ask("timeout", "1")
        for sender, to in ["12", "21", "13", "13"]:
            deliver_oldest(cluster, sender, to)
        cluster.settle("12")
        cluster.ask("heartbeat", "1")
        heartbeat = next(one for one in cluster.link("1", "3") if not one.entries)
        assert (heartbeat.prev_index, cluster.committed("3")) == (0, [])
        cluster.deliver(heartbeat)
        assert cluster.committed("3") == ["no-op"]


def test_a_removed_leader_panics_at_the_next_change(reproduction: Reproduction) -> None:
    """Server 1 has committed its own removal, and still leads. In a debug build, the last request stops it."""
    with reproduction("openraft") as cluster:
        ask_among(cluster, "123", "timeout")
        ask_among(cluster, "123", "change", member="1", to="removed")
        assert cluster.leaders() == {"1": 1}
        with pytest.raises(StoppedError, match="Only leader is allowed"):
            cluster.ask("change", "1", member="2", to="removed")


def test_a_voter_is_demoted_and_returns_after_its_removal() -> None:
    with scripted(adapter("openraft")) as cluster:
        assert_demotion_and_return(cluster)


@pytest.mark.parametrize("learner_is_ahead", [True, False])
def test_an_abandoned_promotion_blocks_all_elections(reproduction: Reproduction, learner_is_ahead: bool) -> None:
    """Only server 3 is down. Server 1 needs the vote of learner 4, which has a newer log but never campaigns."""
    with reproduction("openraft", spares="4", is_kept=learner_is_ahead) as cluster:
        ask_among(cluster, "123", "timeout")
        ask_among(cluster, "1234", "change", member="4", to="learner")
        cluster.ask("change", "1", member="4", to="voter")
        cluster.reboot("1")
        cluster.take_over("3", "23")
        cluster.settle("34" if learner_is_ahead else "3")
        cluster.ask("crash", "3")
        for servers in ["124", "241", "412"] * 20:
            ask_among(cluster, servers, "timeout")
        assert bool(cluster.leaders().keys() - {"3"}) != learner_is_ahead
