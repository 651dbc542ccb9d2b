"""Check that a connected majority elects a leader, commits and catches up once the faults have ended.

A *liveness test* can begin in any state. All messages in flight are lost, some servers stay down, and the other crashed
servers restart. From then on, every message between live servers arrives. If the cluster makes too little progress in
far more time than a correct library needs, that is a liveness violation, which we call a *stall*.

Read `stall_detection` first: it runs the test.

- `quorums` decides which servers must make progress, and `goals` defines what they must achieve.
- `fair_schedule` delivers the messages and lets time pass.
- `leader_stability` decides whether a leader has lost its office without a reason.
- `stall_causes`, `stall_evidence` and `neglected_duties` explain a stall, and `loops` finds the steps that repeat.

The suite first runs short tests. `raftproof.judging.adapter.suite.stall_confirmation` repeats those that fail.
"""

from raftproof.judging.adapter.liveness.fair_schedule import NEEDED_REQUESTS
from raftproof.judging.adapter.liveness.goals import GOALS_OF_A_LEADER
from raftproof.judging.adapter.liveness.quorums import (
    find_blocked_set,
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
    "live_sets",
    "members_of",
    "must_recover",
    "removed_servers",
    "run_liveness_test",
]
