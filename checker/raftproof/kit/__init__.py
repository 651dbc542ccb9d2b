"""The adapter kit for Python. Subclass `Server` to call into your library, and call `serve`.

The kit implements the protocol of docs/reference/adapter-protocol.md. `raftproof.adapter.reference` is an example.

- `server`: the class that you fill in, and the `Host` through which it sends messages.
- `cluster`: turns requests into calls, and their effects into steps.
- `dump`: the whole state of an object, as JSON values and as a hash.
"""

from raftproof.kit.cluster import Cluster, serve
from raftproof.kit.server import Host, Json, Server

__all__ = ["Cluster", "Host", "Json", "Server", "serve"]
