"""The scripts that `raftproof prove quorum` prints, run against a fake etcdctl and against real clusters."""
