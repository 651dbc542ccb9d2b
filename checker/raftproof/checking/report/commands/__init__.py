"""The complete reports of `raftproof check`, `simulate`, `mutants` and `replay`.

Read `raft_check` first: it reports one result for Raft. `levels` and `suite` describe checks that consist of several
searches. `mutants` and `replay` belong to the commands of the same names.
"""
