"""The proof that the Python code of the core refines the specification, for every size. See docs/design/proof.md.

Read `step_theorem` first.

- `lemmas`: facts about reachable states of the specification, proved from its invariant.
- `spec_state`: a state of the specification, and the meaning of its constants.
- `refinement_relation`: when a server's state and a message agree with such a state.
- `assumptions`: the arbitrary related state and input from which a step starts.
- `custom_options`, `custom_fields`: arbitrary values for the options and fields that custom rules (a `Raft` subclass)
  add.
- `custom_classes`, `quorums`: propose the subclasses and the quorums that custom rules use. They need not be trusted.
- `matching_actions`: proposes the actions that a step consists of. Only its assumptions must be trusted, not its
  choices.
- `design_actions`: does the same for the actions that a design adds to the specification. `trial_write` shows that a
  design's class does something.
- `step_theorem`: the theorem about one step. `contract` and `refusals` add the conditions that no action states.
- `cluster_induction`: extends the proof from single steps to all executions.
- `counterexamples`: small examples, executed on CPython. `theorems` runs everything.

The driver is the server around the core, which supplies the inputs and executes the outputs.

For speed, the prover replaces two results after checking their contracts. `count_within` becomes any integer (for
liveness, any count from one to all entries), and `Raft.configuration` becomes the configuration from before the step if
the two are equal.

The prover is tested in three ways:

- Each supported construct, and transitions from explorations, must give the same results as on CPython.
- Each theorem about a step needs an example that runs on CPython, so its assumptions cannot be contradictory.
  `--compare` requires an example, or a proof of impossibility, for every path.
- It must prove no unsafe mutant, and none of the wrong rules in `tests/checker/proving/code/`.
"""
