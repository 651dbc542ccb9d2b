"""The Markov chain agrees with arithmetic and with random runs."""

import math
from random import Random
from statistics import fmean

import pytest

from raftimpl.core.raft import Raft
from raftproof.checking.raft.liveness import markov_chain
from raftproof.checking.raft.liveness.lasting_faults import LastingFault, all_topologies, draw_fault
from raftproof.checking.raft.liveness.markov_chain import RecoveryChains, solve_component
from raftproof.checking.raft.liveness.sampling import sample_run
from raftproof.checking.raft.liveness.timed_cluster import ModelDriver, Servers, TimedCluster

ONE_DOWN = LastingFault(down=frozenset({0}), in_step=True)
ONE_DEAF = LastingFault(cut=frozenset({(1, 0), (2, 0)}), in_step=True)


def new_servers(raft: Raft) -> Servers:
    return tuple(map(raft.start, range(raft.id_count)))


def test_a_single_server_commits_one_tick_after_its_mean_timeout() -> None:
    raft = Raft(1)
    expected = RecoveryChains(ModelDriver(raft)).expected_recovery(new_servers(raft), LastingFault())
    assert expected == pytest.approx((fmean(range(11, 21)) + 1) / 10)


def test_two_servers_repeat_their_election_after_each_tie() -> None:
    """Timeouts of 3 or 4 ticks tie in half of the elections, after 3.5 ticks on average. A winner needs 3 ticks."""
    raft = Raft(3)
    expected = RecoveryChains(ModelDriver(raft, 2)).expected_recovery(new_servers(raft), ONE_DOWN)
    assert expected == pytest.approx((3.5 + 3 + 1) / 2)


@pytest.mark.slow
@pytest.mark.parametrize("pre_vote", [False, True])
@pytest.mark.parametrize("fault", [ONE_DEAF, ONE_DOWN._replace(pausing=frozenset({1, 2}))], ids=["deaf", "pausing"])
def test_the_expected_time_is_the_mean_of_random_runs(fault: LastingFault, pre_vote: bool) -> None:
    driver = ModelDriver(Raft(3, pre_vote=pre_vote), 4)
    start = new_servers(driver.raft)
    cluster = TimedCluster(driver, 3, fault)
    mean = fmean(sample_run(cluster, start, Random(seed), 200).recovery or math.inf for seed in range(300))
    assert RecoveryChains(driver).expected_recovery(start, fault) == pytest.approx(mean, rel=0.1)


@pytest.mark.slow
def test_three_servers_recover_in_exactly_the_topologies_with_a_connected_majority() -> None:
    raft = Raft(3, pre_vote=True)
    chains = RecoveryChains(ModelDriver(raft, 2))
    times = {fault: chains.expected_recovery(new_servers(raft), fault) for fault in all_topologies(3)}
    connected = [fault for fault in times if any(len(group) > 1 for group in fault.connected_groups(3))]
    assert None not in times.values()
    assert [fault for fault in times if times[fault] != math.inf] == connected
    assert len(connected) == 37


def test_a_closed_set_with_an_outage_never_recovers_however_unlikely_it_is() -> None:
    assert solve_component({0: {1: 1}, 1: {0: 1}}, {}, is_available=False) == {0: math.inf, 1: math.inf}
    assert solve_component({0: {1: 0.999, 2: 0.001}}, {1: 0, 2: math.inf}, is_available=True) == {0: math.inf}


def test_a_chain_that_is_too_large_has_no_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(markov_chain, "MAX_NEW_STATES", 5)
    assert RecoveryChains(ModelDriver(Raft(3))).expected_recovery(new_servers(Raft(3)), ONE_DOWN) is None


def test_random_faults_use_every_condition_and_leave_their_quorum_connected() -> None:
    faults = [draw_fault(Random(seed), 5, (0, 2, 3)) for seed in range(100)]
    assert all((0, 2, 3) in fault.connected_groups(5) for fault in faults)
    assert all(len(set(values)) > 1 for values in zip(*faults, strict=True))
