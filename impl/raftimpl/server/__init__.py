"""The etcd server: a node (`raftimpl.node`) whose state machine is the store. `process.run` starts one.

The layers, from the top. Each imports only from those below it:

    process             start and shutdown; connects all parts
    backend, backups    the API's view of the node; restore
    config/             etcd's options. The members in a data directory override them
    leases, compactor   the work of a leader: it ends expired leases, and compacts the history
"""
