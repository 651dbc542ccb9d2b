"""The second part of a simulated run, which tests the library features that the etcd API does not use.

The nodes of a `cluster` replicate a `ledger`, in memory or as a disk machine. Read `fault_phases` first: it
alternates random `faults` with checks that a majority makes progress, and ends with `late_retries`. Afterwards,
`repairs` runs interrupted administrative operations on copies of the disks, and `disk_damage` checks that damaged
copies are recognized. Finally, `replica_divergence` damages the state of running nodes, and checks how they compare
their replicas.
"""
