"""Judge whether the steps of another implementation of Raft follow the specification.

`trace` judges a recorded run. `lockstep` drives a running implementation at random, `scripts` by hand, and the `suite`
in all ways that we know. `exploration` visits all its states.
"""

from raftproof.adapter.api import judge_lockstep, replay_lockstep
from raftproof.adapter.scripts.api import judge_script
from raftproof.adapter.scripts.cluster import ScriptedCluster, scripted
from raftproof.adapter.suite.api import judge_lockstep_suite
from raftproof.oracle.trace.api import judge_trace

__all__ = [
    "ScriptedCluster",
    "judge_lockstep",
    "judge_lockstep_suite",
    "judge_script",
    "judge_trace",
    "replay_lockstep",
    "scripted",
]
