"""simple-raft, judged: docs/findings/simple-raft.md."""

import pytest

from raftproof.conformance import judge_lockstep
from tests.system.adapters.native import crate, scripted, with_fault


@pytest.mark.parametrize("servers", [3, 5])
def test_it_is_accepted(servers: int) -> None:
    judgement = judge_lockstep(crate("simple-raft"), servers, 1200, seed=1)
    assert judgement.is_accepted, str(judgement)


def test_an_injected_fault_is_rejected() -> None:
    assert judge_lockstep(with_fault("drop-vote", crate("simple-raft")), seed=1).verdict == "reject"


def test_a_cluster_with_bounded_logs_does_not_recover() -> None:
    judgement = judge_lockstep(crate("simple-raft", "--bounded"), steps=400, seed=1)
    assert judgement.details["recoveries"] == "0 (the reference: 1)"


@pytest.mark.parametrize(("options", "writes"), [((), 10), (("--bounded",), 2)])
def test_a_bounded_log_stays_full_after_its_entries_are_applied(options: tuple[str, ...], writes: int) -> None:
    with scripted(crate("simple-raft", *options)) as cluster:
        cluster.ask_among("123", "timeout")
        for _ in range(10):
            cluster.ask_among("123", "propose", value="0123456789")
            cluster.ask_among("123", "heartbeat")
        assert {(state["last"], state["commit"]) for state in cluster.states.values()} == {(1 + writes, 1 + writes)}
