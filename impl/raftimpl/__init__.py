"""The implementation of Raft that we check and prove. All of it is pure: it has no clock, randomness or I/O.

Read `core` first, and continue in this order:

- `core` implements the protocol, as the function `Raft.step`.
- `timers` decides when its timeouts occur, and `defaults` has the settings of a real server.
- `design` is the base class for variants with their own fields or messages, and `additions` recognises those.
- `timed_design` adds timers to it, such as leases, and `features` lists what it may leave out.
- `description` tells every tool what a variant changes, adds and leaves out.
- `message_filter` refuses messages that no correct server sends.
- `trace_encoding` records the core's steps for the trace judge, and `escapes` makes foreign text safe to display.

The package `raftserver` connects this code to a disk, a network and a clock.
"""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from raftimpl.core import Raft

__all__ = ["Raft"]

__version__ = "0.4.0"


def __getattr__(name: str) -> Any:
    """Import `Raft` on first use, because some tools need only a small module of this package, and not the core."""
    if name != "Raft":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from raftimpl.core import Raft

    return Raft
