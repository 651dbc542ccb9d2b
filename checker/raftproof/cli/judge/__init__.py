"""`raftproof judge history`, `judge trace` and `judge adapter`."""
