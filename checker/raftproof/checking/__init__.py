"""Explore every behaviour of small clusters: `raftproof check`."""
