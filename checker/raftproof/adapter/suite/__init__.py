"""The default test suite of `raftproof judge adapter`, which runs all test methods within one budget.

- `parts`: the scripts, the kinds of random runs, and the explorations.
- `rounds`: divides the budget among the parts, and adds up the results.
- `batches`: a few seconds of one part, for one worker. `situations` chooses the states from which to test recovery.
- `activity`: counts elections, writes and so on, to confirm that the runs did something.
"""
