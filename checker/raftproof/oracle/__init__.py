"""Explain a server's step as a sequence of actions from the specification.

The model checker uses this package for every step of our implementation, and the trace validators use it for other
implementations. Read `action_inference` first.

- `trace_format`: the record of a step, as it appears in a trace.
- `log`, `server_state`: the known state of a server, in the specification's terms.
- `action_compiler`, `actions`: the actions of `raftspec.raft` as functions on that state.
- `guard_reasons`: why a guard is false, in the paper's words.
- `guards`, `duty_names`: the names of what a server must not do and must do, for `--allow` and for waivers.
- `action_sequence`: the actions of one step, taken one after another.
- `action_inference`: guesses which actions a step consists of, and compares their result with the reported state.
- `safety`: the safety properties that the model checker and the judges share.
"""
