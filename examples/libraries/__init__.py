"""Adapters that connect other Raft libraries to the judges of raftproof: see README.md."""
