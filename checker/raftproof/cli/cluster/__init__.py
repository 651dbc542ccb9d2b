"""`raftproof cluster`."""
