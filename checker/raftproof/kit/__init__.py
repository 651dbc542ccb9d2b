"""The adapter kit for Python. Subclass `Server` or `EventLoopServer` to call into your library, and call `serve`.

The kit implements the protocol of docs/reference/adapter-protocol.md. `raftproof new adapter` writes an example.

- `server`: the class for a library that does no I/O, and the `Host` through which it sends messages.
- `event_loop`: the class for a library that runs on asyncio. `stepped_loop` is its event loop.
- `cluster`: begins runs, and routes requests.
- `observed`: turns requests into calls, and their effects into steps. `timers` does so for an event loop.
- `failures`: the traceback of an exception.
- `dump`: the whole state of an object, as JSON values and as a hash.
"""

from raftproof.kit.cluster import Cluster, serve
from raftproof.kit.event_loop import EventLoopServer, LibraryTiming
from raftproof.kit.server import Host, Json, ObservedVote, Server

__all__ = ["Cluster", "EventLoopServer", "Host", "Json", "LibraryTiming", "ObservedVote", "Server", "serve"]
