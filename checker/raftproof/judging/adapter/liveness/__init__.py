"""Liveness: after the last fault, a connected majority must elect a leader, commit, and bring its members up to date.

A *liveness test* begins in any state. All messages in flight are lost, some servers stay down, and the others restart.
From then on the schedule is fair. A liveness test that does not reach its goals in far more rounds than a correct
library needs is a liveness violation, called a *stall* in the code.

`quorums` decides who must recover, `goals` defines what they must achieve, and `stability` which leader must stay in
office. `fairness` delivers the messages and lets time pass, `neglects` suggests a cause, and `run` combines them.
"""

from raftproof.judging.adapter.liveness.fair_schedule import NEEDED_REQUESTS
from raftproof.judging.adapter.liveness.goals import GOALS_OF_A_LEADER
from raftproof.judging.adapter.liveness.quorums import (
    find_blocked_set,
    last_position,
    live_sets,
    members_of,
    must_recover,
    removed_servers,
)
from raftproof.judging.adapter.liveness.stall_detection import (
    FULL_PATIENCE,
    LEADER_TEST_CHANCE,
    Stall,
    run_liveness_test,
)

__all__ = [
    "FULL_PATIENCE",
    "GOALS_OF_A_LEADER",
    "LEADER_TEST_CHANCE",
    "NEEDED_REQUESTS",
    "Stall",
    "find_blocked_set",
    "last_position",
    "live_sets",
    "members_of",
    "must_recover",
    "removed_servers",
    "run_liveness_test",
]
