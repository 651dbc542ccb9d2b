"""Duties: what a server must do. The guards of the specification say only what it may do.

A duty *falls due* when every design of Raft that we know would have to act, and is then either met or *neglected*. What
depends on a library's design is an *optional* duty, which applies only if the adapter promises it. A neglect is a
deviation, and becomes a violation only if a recovery stalls. docs/reference/duties.md lists the duties.

- `elections`, `timers`, `replication`, `requests` and `transfers` contain the duties, one function for each.
- `definition` says what a duty is, and `catalogue` collects them and relates them to the laws of the liveness proof.
- A duty looks at one of a server's `turns`, with `views` of the server before and after it. It can also ask the
  server's `memory` and `leadership` what earlier turns have shown, and the `history` about messages and other servers.
- `monitor` checks the duties during a run. It only watches, and never sends a request.
"""
