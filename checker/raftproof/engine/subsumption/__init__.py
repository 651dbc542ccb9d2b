"""The subsumption search (mode "subsumption"), which skips a state if another differs only by having more messages.

- `search`: the idea, the loop over rounds and levels, and the paths to violations. Start here.
- `kernels`, `bit_kernels`: the inner loops, which compute successors and keep those that are not subsumed.
- `antichains`: the kept states.
- `relevance`, `relevance_kernels`: which messages can no longer matter to a process.
- `effects`: the result of each message in each node, from which relevance is computed.

`raftproof.engine.tables` defines node, step, vector and cache miss.
"""
