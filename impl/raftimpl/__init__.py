"""The implementation of Raft: a pure core (`Raft.step`), a library, and a key-value server.

Read `core` first, and continue in this order:

- `core` implements the protocol, and `timers` decides when its timeouts occur. Both are pure.
- `node` is the library, which connects the core to a disk, a network, a clock and any state machine.
- `etcd` is the server, which uses the library to replicate a key-value store with etcd's API.

`common` contains the encodings, logging and network code that `node` and `etcd` share.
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
