"""The `raftproof check` command. `simulate`, `mutants` and `explorer` reuse its result and model reports."""
