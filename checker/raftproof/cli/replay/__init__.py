"""`raftproof replay`."""
