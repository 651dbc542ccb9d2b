"""How the catch-up throttle divides its budget between writes, and between servers."""

import math
from unittest.mock import Mock

import pytest

from raftimpl.core.raft import MAX_APPEND_BYTES, Raft
from raftimpl.core.types import Entry, Log
from raftserver.node.driver.learner_throttle import CatchUpThrottle
from raftserver.node.limits import Timing

LARGE = 10_000


def log_of(length: int) -> Log:
    return Log(entries=(Entry(1, bytes(LARGE)),) * length)


def throttle_for(bytes_per_s: float, entries_per_s: float) -> CatchUpThrottle:
    throttle = CatchUpThrottle(Mock(time=lambda: 0.0), Timing(), Raft(3), Mock())
    throttle.on_leader_report((bytes_per_s, entries_per_s), log_of(0))
    return throttle


def test_other_servers_cannot_take_the_turn_of_local_writes() -> None:
    throttle = throttle_for(LARGE, 1)
    throttle.on_iteration(log_of(1))  # no local batch was due in this iteration
    assert throttle.holds_writes

    assert throttle.admit(LARGE, waited_s=0)
    assert not throttle.admit(LARGE, waited_s=0)
    throttle.on_iteration(log_of(2))
    assert not throttle.admit(LARGE, waited_s=0)


def test_a_batch_counts_before_it_reaches_the_followers_log() -> None:
    throttle = throttle_for(10 * LARGE, 30)
    assert throttle.admit(LARGE, waited_s=0)
    throttle.on_iteration(log_of(0))
    assert not throttle.admit(LARGE, waited_s=0)
    assert throttle.admit(20, waited_s=0)


def test_writes_that_fill_messages_are_held_while_the_learner_replays_small_entries() -> None:
    throttle = throttle_for(LARGE, 500)
    assert throttle.admit(MAX_APPEND_BYTES, waited_s=0)
    throttle.on_iteration(log_of(0))
    assert not throttle.admit(MAX_APPEND_BYTES, waited_s=0)


def test_the_leaders_report_ends_the_throttle_at_once() -> None:
    throttle = throttle_for(LARGE, 1)
    assert throttle.admit(LARGE, waited_s=0)
    throttle.on_iteration(log_of(1))
    throttle.on_leader_report(None, log_of(1))
    assert not throttle.holds_writes
    assert throttle.admit(LARGE, waited_s=0)


@pytest.mark.parametrize("rate", [0, -1, math.nan, math.inf, -math.inf])
def test_an_absurd_rate_cannot_stop_all_writes(rate: float) -> None:
    throttle = throttle_for(rate, rate)
    throttle.on_iteration(log_of(1))
    assert throttle.admit(LARGE, waited_s=0)
