"""Explain a step of a server by actions of the specification.

The model checker uses this for every step of our implementation, the trace validators for the steps of other ones.

- `steps`: the record of a step, as it appears in a trace.
- `log`, `server`: the known state of a server, in the specification's terms.
- `compiler`, `actions`: the actions of `raftspec.raft` as functions on that state.
- `sequence`: the actions of one step, taken one after another.
- `inference`: guesses which actions a step consists of, and compares their result with the reported state.
"""
