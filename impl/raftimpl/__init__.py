"""The implementation of Raft: a pure core (`raftimpl.core.raft.Raft.step`), a library, and a key-value server.

`core` is the protocol. `node` is the library: it connects the core to a disk, a network, timers and any state machine.
`server` uses it to replicate the `store`, for clients of the API in `etcd`; `http2` is the protocol below that API.
"""

__version__ = "0.1.0"
