"""`raftproof prove`."""
