"""`raftproof explorer`."""
