"""A check of Raft, from its bounds to its verdict.

- `route`: the order of levels, cases, searches and fallbacks. Start here.
- `levels`: the smaller bounds that are explored first.
- `cases`: the division of a large check by the terms of its events.
- `deviations`: the random continuations of a step that the specification forbids.
"""
