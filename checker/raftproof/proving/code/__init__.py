"""The proof that the Python code of the core refines the specification, for every size. See docs/design/proof.md.

Read `conditions` first.

- `lemmas`: facts about reachable states of the specification, proved from its invariant.
- `spec_state`: a state of the specification, and the meaning of its constants.
- `relation`: when a server's state and a message agree with such a state.
- `assumptions`: the arbitrary related state and input from which a step starts.
- `custom_options`, `custom_fields`: arbitrary values for the options and fields that custom rules (a `Raft` subclass)
  add.
- `custom_classes`, `quorums`: propose the subclasses and the quorums that custom rules use. They need not be trusted.
- `explanation`: proposes the actions that a step consists of. Only its assumptions must be trusted, not its choices.
- `conditions`: the theorem about one step.
- `argument`: extends the proof from single steps to all executions.
- `replay`: small examples, executed on CPython. `theorems` runs everything.

The driver is the server around the core, which supplies the inputs and executes the outputs.
"""
