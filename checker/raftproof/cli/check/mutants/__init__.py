"""`raftproof mutants`."""
