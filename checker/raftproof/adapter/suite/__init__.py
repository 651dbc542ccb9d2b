"""The default of `raftproof judge lockstep`: several clusters, and several ways to choose their events.

- `api`: `judge_lockstep_suite` runs the `parts`, and joins their results. `seeds` repeats a judgement.
- `scenes` are the moves of a test's author, such as "elect 2 with the vote of 3". Most bugs need only a few.
- `random_scenes` plays them at random, with late messages.
- `search` tries them systematically. It plays each only once in each situation, and uses `predictions` for the rest.
"""
