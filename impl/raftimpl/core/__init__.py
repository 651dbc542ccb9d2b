"""The Raft protocol as a pure state machine, without clocks, randomness or I/O.

Start with `raft`, which contains the rules and an index from the paper's Figure 2 to the code. `types` defines the
state, messages, inputs and outputs. `flow` implements flow control, `members` computes membership changes, and `checks`
validates inputs and checks the invariants of each step.
"""
