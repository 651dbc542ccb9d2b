"""Measure how much of Raft a check has covered. Read `situations` first.

- `core_branches`: the rules and branches of the core that ran.
- `result`: adds to the result of a check what it has left out.
- `situations`: the inputs that each role received, the pairs of `features` that occurred together, and the cluster
  sizes that committed a write.
- `tours`: long scripted runs that reach the rare situations.
"""
