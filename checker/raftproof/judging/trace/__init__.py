"""Judge the trace of a whole cluster against the specification.

`api` reads a file and gives each line to a validator: `validator` for our own format, `etcd` for the traces of etcd's
raft library. Both ask three independent questions about a step:

1. Can the received message arrive? See `network`.
2. Do actions of the specification explain the step? See `raftproof.oracle`, `observed` and `guards`; for
   pending writes, also `writes`; for late messages, `past`.
3. Do the safety properties still hold? See `properties`; `safety` checks this question alone.
"""
