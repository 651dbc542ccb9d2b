"""`raftproof data inspect` and `data salvage`."""
