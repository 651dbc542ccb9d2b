"""The implementation of Raft: a pure core (`Raft.step`), a library, and a key-value server.

`core` implements the protocol. `node` is the library, which connects the core to a disk, a network, timers and any
state machine. `server` uses the library to replicate the key-value `store`. Clients reach the server through the API in
`etcd`, which runs on top of `http2`.
"""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from raftimpl.core import Raft

__all__ = ["Raft"]

__version__ = "0.1.0"


def __getattr__(name: str) -> Any:
    """Import `Raft` on first use, because some tools need only a small module of this package, and not the core."""
    if name != "Raft":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from raftimpl.core import Raft

    return Raft
