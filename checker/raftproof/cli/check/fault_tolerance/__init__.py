"""`raftproof fault-tolerance`."""
