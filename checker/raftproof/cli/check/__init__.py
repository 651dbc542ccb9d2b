"""`raftproof check`. `simulate`, `mutants` and `explorer` share its reports of a result and of a model."""
