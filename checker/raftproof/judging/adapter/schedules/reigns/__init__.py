"""Random successions of leaders, in which every quorum is reached one server at a time.

Unlike a tape, such a run looks at the servers' states. So it knows who can win an election, and whom a leader must
leave out to keep two quorums apart. Read `player` first.

- `theme` chooses the few kinds of moves that one run combines, and a cluster that suits them.
- `run` holds what a run remembers, and the steps that all its parts share.
- `elections`, `moves` and `endings` are those parts.
- `late_messages` lets old messages arrive between the steps of all parts.
- `threats` recognises the states from which harm can be done.
- `continuations` goes on from a deviation, with the same parts.

The chances in these modules are compromises: a rare event keeps the runs short, and a frequent one finds its own bugs
sooner. After you change one, measure the effect with `python -m benchmarks.textbook`.
"""
