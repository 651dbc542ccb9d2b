"""Judge whether the steps of another implementation of Raft follow the specification.

`trace` judges a recorded run, `lockstep` drives a running implementation, and `vectors` writes steps for its own tests.
"""

from raftproof.conformance.lockstep.api import judge_lockstep, replay_lockstep
from raftproof.conformance.lockstep.script import ScriptedCluster, scripted
from raftproof.conformance.lockstep.script_judge import judge_script
from raftproof.conformance.trace.api import judge_trace

__all__ = ["ScriptedCluster", "judge_lockstep", "judge_script", "judge_trace", "replay_lockstep", "scripted"]
