"""The only test of a third-party Raft that runs before every change."""

import pytest

from tests.support.toolchains import adapter
from tests.system.adapters.support import KNOWN_NEGLECTS, assert_random_runs_find, is_fault_found, sampled


@pytest.mark.slow
def test_etcds_raft_is_accepted_but_an_injected_fault_is_found() -> None:
    command = adapter(
        "etcd_raft", "-step-down-on-removal", "-drop-repeated-reads", "-refuse-demotions", "-check-quorum"
    )
    judgement = sampled(command, network="duplicating", allow=KNOWN_NEGLECTS["etcd_raft"])
    assert judgement.is_accepted, str(judgement)
    assert_random_runs_find(is_fault_found, [*command, "-fault", "drop-vote"], fail_fast=True)
