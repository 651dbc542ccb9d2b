"""Find the bugs of another implementation: `raftproof judge`.

Read `judgement` first: it defines the result that every judge returns. There is one judge for each kind of input:

- `history` checks the recorded requests and responses of a store's clients.
- `trace` checks the recorded steps of a cluster's servers.
- `adapter` runs a library through its adapter, and chooses every event.
- `threads` runs a Go implementation that has its own goroutines, such as a solution of the MIT lab.

The last two make many runs, so `findings` merges their failed runs into one finding per bug. `report` presents the
results of all judges.
"""
