"""The kit for Python, whose names `raftproof.kit` exports. Read `server` first.

- `server`: the class for a library that does no I/O, and the `Host` through which it sends messages.
- `event_loop`: the class for a library that runs on asyncio. `stepped_loop` is its event loop.
- `cluster`: begins runs, and routes requests.
- `observed`: turns requests into calls, and their effects into steps. `timers` does so for an event loop.
- `failures`: the traceback of an exception.
- `dump`: the whole state of an object, as JSON values and as a hash.
"""
