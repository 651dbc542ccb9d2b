"""The reports of proofs, which `raftproof prove` prints and which a result shows in Python.

`quorums` and `headline` report on rules, deployments and plans. `theorems`, `refutation` and `assumptions` report on
lists of theorems. `description` chooses the report for a result, and `document` has the fields that all of them share.
"""
