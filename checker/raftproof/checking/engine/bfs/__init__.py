"""The BFS (mode "bfs"): visits every state, breadth first, in compiled code. Read `search` first.

- `search`: the loop over levels, and the paths to violations.
- `batches`: how threads share a level.
- `kernels`: the inner loops, which compute successors and store the new ones.
- `shards`: the set of visited states.
- `inboxes`, `inbox_kernels`: the messages in flight to a process, and its possible steps.

`raftproof.checking.engine.tables` defines local state, step, vector and cache miss.
"""
