"""`raftproof prove quorum`."""
