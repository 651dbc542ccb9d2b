"""The test suite of `raftproof judge adapter`, which runs all test methods within one budget.

Read `scheduler` first: it divides the budget into batches, each a few seconds of work for one worker.

- `batch_kinds` lists what a batch can do, `batches` executes one, and `results` defines its input and output.
- `tape_search` executes a batch of random runs.
- `run_collector` keeps the failures of one batch, and `triage` chooses among the failures of all batches.
- `stall_confirmation` tells a stalled cluster from a slow one.
- `escalation` tries to turn deviations into violations.
- `save_folder_replay` replays the findings of earlier runs.
- `run_statistics` and `capability_checks` make sure that the adapter does not simply ignore requests.
"""
