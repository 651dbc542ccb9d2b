"""noraft, judged: docs/findings/noraft.md."""

import pytest

from raftproof.conformance import judge_lockstep
from tests.system.adapters.native import crate, scripted, with_fault

DIFFERENCES = ("change-before-an-own-commit", "change-before-the-last-is-committed", "longer-log-after-restart")


@pytest.mark.parametrize("servers", [3, 5])
def test_it_differs_only_in_known_conditions(servers: int) -> None:
    judgement = judge_lockstep(crate("noraft", "--compact"), servers, 1200, seed=1, spares=2, allow=DIFFERENCES)
    assert judgement.is_accepted, str(judgement)


def test_its_early_changes_are_not_allowed_by_their_action() -> None:
    judgement = judge_lockstep(crate("noraft", "--compact"), 5, 1200, seed=1, spares=2, allow=["ChangeConfiguration"])
    assert judgement.verdict == "differs"
    assert "unsafe: change-before-an-own-commit" in str(judgement).splitlines()[0]


def test_an_injected_fault_is_rejected() -> None:
    assert judge_lockstep(with_fault("forget-term", crate("noraft")), seed=1).verdict == "reject"


def test_a_second_vote_in_a_term_goes_to_the_elected_leader() -> None:
    with scripted(crate("noraft", "--all-votes")) as cluster:
        cluster.ask_among("3", "timeout")
        cluster.ask("timeout", "1")
        delayed = next(message for message in cluster.waiting if message["to"] == "3")
        cluster.settle("12")
        cluster.ask("heartbeat", "1")
        cluster.deliver("1", "3")
        cluster.ask("deliver", message=delayed["id"])
        assert cluster.waiting[-1].items() >= {"from": "3", "to": "1", "term": 1, "granted": True}.items()
        assert cluster.leaders() == {"1": 1}


def test_truncated_entries_return_after_a_restart() -> None:
    with scripted(crate("noraft")) as cluster:
        cluster.ask("timeout", "1")
        cluster.deliver("1", "2")
        cluster.deliver("2", "1")
        cluster.ask_among("23", "timeout")
        cluster.ask("heartbeat", "2")
        cluster.deliver("2", "1")
        assert cluster.logs["1"] == []
        cluster.ask("crash", "1")
        cluster.ask("restart", "1")
        assert cluster.logs["1"] == ["no-op"]
