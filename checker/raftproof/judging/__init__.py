"""Find the bugs of another implementation: `raftproof judge`."""
