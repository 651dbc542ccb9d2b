"""Schedules that are written by hand. The random ones are in `raftproof.judging.adapter.tapes`.

- `macro_steps`: high-level test steps, such as "elect 2 with the vote of 3".
- `scripted`: the cluster for scripts. `figure_8`, `membership` and `pending_writes` contain the scripts of the suite.
- `probes`: short scripts that hold each kind of request across each kind of change, so that rare duties fall due.
- `scenarios`: a few longer probes, for bugs in snapshots and quorums.
"""
