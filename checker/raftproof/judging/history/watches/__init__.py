"""Check watches against etcd's guarantees (see "Watch APIs" under "etcd API guarantees" in its documentation).

Read `guarantees` first.

- `guarantees` is the checker. It compares watches with the changes of a store, and is also used by the fault tests.
- `evidence` derives these changes from a client history, in which some writes have an unknown outcome.
- `search` looks for a linearization that agrees with all watches, and explains why there is none.
"""
