"""The commands of the model checker: `check`, `simulate`, `explorer`, `replay`, `mutants` and `fault-tolerance`.

Read `command` first, which is `raftproof check`. Its options are declared in `options` and `cluster_options`.
"""
