"""The default of `raftproof judge adapter`: all methods within one budget.

- `parts`: the scripts, the kinds of random runs, and the explorations.
- `rounds`: divides the budget among them, and adds up the results.
- `batches`: a few seconds of one part, for one worker. `situations` chooses the states for its recoveries.
- `activity`: counts elections, writes and so on, to see that the runs did something.
"""
