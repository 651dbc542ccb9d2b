"""Run our own servers, and test them under faults.

Read `launcher` first, which starts a cluster on this machine. `torture` injects faults into real and simulated
clusters, and `report` presents the results of the commands. The server itself is in `raftimpl.etcd`.
"""
