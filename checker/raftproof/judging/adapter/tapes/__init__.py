"""Generate and execute random test runs, guided by coverage as in a fuzzer.

A random run is stored as a *tape*: a list of operations such as "propose at the newest leader" or "deliver up to five
messages". Operations are relative to the cluster's state, so every list is valid, and a tape can be generated, cut and
extended without a cluster. See also docs/reference/tapes.md.

Read `operations` first: it defines the format.

- `generator` creates tapes, and `interpreter` executes them.
- `features` measures what a tape has covered, and `corpus` keeps the tapes that have covered something rare.
- `kit_player` lets an adapter execute tapes by itself, and `suspicions` simplifies and compares those that seem to
  fail.
"""
