"""The replicated state machine: etcd's data model.

Read `store` first. Its `requests` pass `validation` before they are proposed, and `operations` executes them on the
`mvcc`: the keys, their versions and the leases. `machine` and `snapshots` let a node replicate the store.
"""
