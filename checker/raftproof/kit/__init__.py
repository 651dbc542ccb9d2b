"""Everything for writing an adapter: a kit for each language, and templates that use the kits.

A *kit* implements the protocol of docs/reference/adapter-protocol.md, so that an adapter only has to call its library.
In Python, subclass `Server`, `EventLoopServer` or `ThreadedServer`, and call `serve`.
Read templates/python/adapter.py first.

- `python`, `c`, `go`, `java`, `javascript`, `rust`: the kits.
- `templates`: a tiny Raft with its adapter, in each language.
- `projects`: copies a template and its kit for `raftproof new adapter`.
"""

from raftproof.kit.python.cluster import Cluster, serve
from raftproof.kit.python.event_loop import EventLoopServer, LibraryTiming
from raftproof.kit.python.server import Host, Json, ObservedVote, Server
from raftproof.kit.python.threaded_server import ThreadedServer, blocking_call

__all__ = [
    "Cluster",
    "EventLoopServer",
    "Host",
    "Json",
    "LibraryTiming",
    "ObservedVote",
    "Server",
    "ThreadedServer",
    "blocking_call",
    "serve",
]
