"""`raftproof snapshot status` and `snapshot restore`."""
