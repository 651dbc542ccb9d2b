"""Check that a server does what Raft requires of it. The safety specification only limits what it may do.

A *duty* is an action that the paper or the thesis demands in some situation, such as campaigning at an election
timeout. Correct libraries depart from those texts in many ways, so each adapter lists ("promises") the duties that its
library should meet. Neglecting a listed duty is reported as a deviation. For any other duty, the judge just notes the
neglect, and tests whether it can make the cluster stall. See docs/reference/duties.md.

Read `definition` first, and then `elections` for examples.

- `elections`, `timers`, `replication`, `requests` and `transfers` contain the duties, one function for each.
  `catalogue` collects them.
- `monitor` checks the duties during a run. It only watches, and never sends a request.
- `turns` defines what a duty examines: one input to a server, with its effects.
- `reported_state` is a server's state as the adapter reports it. `inferred_state` and `leader_state` add what follows
  from earlier inputs, and `run_history` tracks the messages and the other servers.
"""
