"""Duties: what a server must do. The guards of the specification say only what it may do.

A duty *falls due* when the paper or the thesis tells a server to act, and is then either met or *neglected*. Correct
libraries depart from those texts in many ways, so a neglect is a deviation only if the adapter has *promised* the duty.
Any other neglect is a note, an aim for a recovery, and a possible cause of a stall. See docs/reference/duties.md.

- `elections`, `timers`, `replication`, `requests` and `transfers` contain the duties, one function for each.
- `definition` says what a duty is, and `catalogue` collects them and relates them to the step lemmas of the liveness
  proof.
- A duty looks at one of a server's `turns`, with `views` of the server before and after it. It can also ask the
  server's `memory` and `leadership` what earlier turns have shown, and the `history` about messages and other servers.
- `monitor` checks the duties during a run. It only watches, and never sends a request.
"""
