"""Traces that etcd's raft library records.

- `events`: the lines of a trace.
- `node`: a server, with all states that it may be in and all states that its disk may be in.
- `messages`: the actions behind each type of message.
- `membership`: the bootstrap, and the application of configuration changes.
- `snapshots`: the snapshots with which servers start, and those that applications send.
- `validator`: one handler for each kind of event.
"""
