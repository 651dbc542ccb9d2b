"""The commands `prove`, `prove quorum` and `spec`. Read `command` first, which is `raftproof prove`."""
