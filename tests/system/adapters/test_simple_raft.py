"""simple-raft, judged: docs/findings/smaller-libraries.md."""

import pytest

from examples.libraries.faulty import with_fault
from tests.support.toolchains import adapter
from tests.system.adapters.reproductions import Reproduction
from tests.system.adapters.support import (
    ask_among,
    assert_random_runs_find,
    sampled,
    violated,
)


@pytest.mark.parametrize("servers", [3, 5])
def test_it_is_accepted(servers: int) -> None:
    judgement = sampled(adapter("simple_raft"), servers)
    assert judgement.is_accepted, str(judgement)


def test_an_injected_fault_is_rejected() -> None:
    assert_random_runs_find(violated, with_fault("drop-vote", adapter("simple_raft")), fail_fast=True)


def test_a_cluster_with_bounded_logs_does_not_recover() -> None:
    bounded = adapter("simple_raft", "--bounded")
    judgement = assert_random_runs_find(lambda judgement: judgement.findings, bounded, fail_fast=True)
    assert [finding.kind for finding in judgement.findings] == ["stall"], str(judgement)


@pytest.mark.parametrize(("options", "writes"), [((), 10), (("--bounded",), 2)])
def test_a_bounded_log_stays_full_after_its_entries_are_applied(
    reproduction: Reproduction, options: tuple[str, ...], writes: int
) -> None:
    """All servers apply two writes. The other eight are never appended."""
    with reproduction("simple_raft", *options, is_kept=bool(options)) as cluster:
        ask_among(cluster, "123", "timeout")
        for _ in range(10):
            ask_among(cluster, "123", "propose", value="0123456789")
            ask_among(cluster, "123", "heartbeat")
        assert {(state.last, state.commit) for state in cluster.states.values()} == {(1 + writes, 1 + writes)}
