"""noraft, judged: docs/findings/smaller-libraries.md."""

import pytest
from msgspec.structs import replace

from examples.libraries.faulty import with_fault
from raftproof.judging.adapter import AdapterJudgement, scripted
from raftproof.oracle.trace_format import RequestVoteResponse
from tests.support.toolchains import adapter
from tests.system.adapters.reproductions import Reproduction
from tests.system.adapters.support import (
    ask_among,
    assert_accepted_but_for_stalled_elections,
    assert_demotion_and_return,
    assert_random_runs_find,
    deliver_oldest,
    sampled,
    violated,
)

DEVIATIONS = ("change-before-an-own-commit", "change-before-the-last-is-committed", "longer-log-after-restart")


@pytest.mark.parametrize("servers", [3, 5])
def test_it_deviates_only_from_known_guards(servers: int) -> None:
    judgement = sampled(adapter("noraft"), servers, allow=DEVIATIONS)
    assert_accepted_but_for_stalled_elections(judgement)


def test_its_early_changes_are_not_allowed_by_their_action() -> None:
    def has_early_change(judgement: AdapterJudgement) -> bool:
        forbidden = [deviation.guard for deviation in judgement.unsafe if not deviation.is_allowed]
        return judgement.verdict == "deviates" and "change-before-an-own-commit" in forbidden

    assert_random_runs_find(has_early_change, adapter("noraft"), 5, allow=["ChangeConfiguration"])


def test_an_injected_fault_is_rejected() -> None:
    assert_random_runs_find(violated, with_fault("forget-term", adapter("noraft")), fail_fast=True)


def test_a_second_vote_in_a_term_goes_to_the_elected_leader(reproduction: Reproduction) -> None:
    """Server 3 votes for itself and for server 1 in term 1. No harm is known."""
    with reproduction("noraft", "--all-votes") as cluster:
        ask_among(cluster, "3", "timeout")
        cluster.ask("timeout", "1")
        delayed = next(message for message in cluster.waiting if message.to == "3")
        cluster.settle("12")
        cluster.ask("heartbeat", "1")
        deliver_oldest(cluster, "1", "3")
        cluster.deliver(delayed)
        assert replace(cluster.waiting[-1], id=None) == RequestVoteResponse(sender="3", to="1", term=1, granted=True)
        assert cluster.leaders() == {"1": 1}


def test_truncated_entries_return_after_a_restart(reproduction: Reproduction) -> None:
    """Server 1 drops an entry, and has it again after a restart. No harm is known."""
    with reproduction("noraft") as cluster:
        cluster.ask("timeout", "1")
        deliver_oldest(cluster, "1", "2")
        deliver_oldest(cluster, "2", "1")
        ask_among(cluster, "23", "timeout")
        cluster.ask("heartbeat", "2")
        deliver_oldest(cluster, "2", "1")
        assert cluster.values("1") == []
        cluster.ask("crash", "1")
        cluster.ask("restart", "1")
        assert cluster.values("1") == ["no-op"]


def test_a_leader_that_has_appended_its_own_removal_never_campaigns_again(reproduction: Reproduction) -> None:
    """Server 1 has the best log, but no longer campaigns. Server 2 needs its vote, in forty timeouts."""
    with reproduction("noraft", servers="12") as cluster:
        cluster.elect("1", "12")
        cluster.replicate("1", "12")
        cluster.ask("change", "1", member="1", to="removed")
        cluster.exchange("1", "2")
        cluster.reboot("1")
        cluster.waiting.clear()
        for server in "12" * 20:
            cluster.ask("timeout", server)
            cluster.settle("12")
        assert not cluster.leaders()


def test_it_refuses_a_demotion_and_takes_a_removed_server_back() -> None:
    with scripted(adapter("noraft")) as cluster:
        assert_demotion_and_return(cluster, can_demote=False)
