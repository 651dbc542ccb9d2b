"""The implementation of Raft: a pure core (`raftimpl.core.raft.Raft.step`), a library, and a key-value server.

`core` implements the protocol. `node` is the library, which connects the core to a disk, a network, timers and any
state machine. `server` uses the library to replicate the key-value `store`. Clients reach the server through the API in
`etcd`, which runs on top of `http2`.
"""

__version__ = "0.1.0"
