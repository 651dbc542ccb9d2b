"""The default test suite of `raftproof judge adapter`, which runs all test methods within one budget.

- `parts`: the scripts, the probes, and the random tapes.
- `rounds`: divides the budget among the parts, and adds up the `results`.
- `batches`: a few seconds of one part, for one worker. It passes each run to `collecting`, which keeps the faults.
  `tape_search` is the batch of random tapes, and `escalation` tries to turn deviations into violations.
- `triage`: keeps the new faults, and chooses those to confirm and to shrink. `replays` repeats those of earlier runs.
- `activity`: counts elections, writes and so on, to confirm that the runs did something.
- `trials`: confirms that a declared feature has an effect.
"""
