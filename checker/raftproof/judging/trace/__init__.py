"""Judge the trace of a whole cluster against the specification.

Read `api` first. It reads a file and gives each line to a validator: `spec_validator` for our own format, or `etcd` for
the traces of etcd's raft library. The files of our own server are first merged by `server_files`. Both ask
three independent questions about a step:

1. Can the received message arrive? See `network`.
2. Do actions of the specification explain the step? See `raftproof.oracle`, `deviations` and `guards`. Special cases
   are in `pending_writes`, `late_messages`, `read_quorums`, `voters` and `missing_servers`, for which `recording`
   reads ahead.
3. Do the safety properties still hold? See `properties` and `linearizable_reads`.

`safety_only_validator` asks only the third question.
"""
