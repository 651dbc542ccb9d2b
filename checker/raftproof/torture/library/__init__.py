"""The second part of a simulated run: nodes of the library, with the features that etcd's API does not use.

The nodes of a `cluster` replicate a `ledger`, in memory or as a disk machine. Start reading at `rounds.py`: it
alternates random `faults` with checks that a majority makes progress. Afterwards, `recoveries` runs interrupted
administrative operations on copies of the disks, and `damage` checks that damaged copies are recognized.
"""
