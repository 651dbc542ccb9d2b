"""`raftproof torture`."""
