"""The stages of a check of Raft, from its bounds to its verdict. Read `pipeline` first.

- `pipeline`: the order of the stages. It divides a check into levels and cases, and shares the limits among them.
- `raft_check`: describes a check, and explores one case, with its searches and fallbacks.
- `default_bounds`: chooses the bounds that the user has not named.
- `levels`: the smaller bounds that are explored first.
- `cases`: the division of a large check by the terms of its events.
- `deviations`: the random continuations of a step that the specification forbids.
- `waived_steps`: the longer continuations of a step that a design has waived.
- `fewer_features`: simplifies a counterexample from a script or a sampled run.
- `headline`: chooses among the properties that one step breaks.
"""
