"""Adapters for our own Raft core. They test the judge, and show how to write an adapter in Python.

Start the main one with `python -m raftproof.judging.adapter.reference`. Read `server` first.

- `server`: connects the core to the Python kit.
- `timers`: the election and heartbeat timers, for runs with ticks.
- `write_queue`: a second adapter, whose servers write to disk asynchronously.
"""

from raftproof.judging.adapter.reference.server import LeaseFreeServer, ReferenceAdapter, ReferenceServer

__all__ = ["LeaseFreeServer", "ReferenceAdapter", "ReferenceServer"]
