"""The implementation of Raft: a pure core (`raftimpl.core.raft.Raft.step`) and the key-value server around it.

`core` is the protocol. `store` is the replicated state machine, `etcd` the API for clients, and `http2` the protocol
below that API. `server` connects them to a disk, a network and timers.
"""
