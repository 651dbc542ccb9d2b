"""Judge other implementations in lockstep: raftproof chooses every event and judges the steps that follow."""
