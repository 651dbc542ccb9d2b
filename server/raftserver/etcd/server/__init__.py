"""The etcd server: a node (`raftserver.node`) whose state machine is the store. Read `process` first.

The modules form layers, and each layer imports only from the layers below it:

    process             start and shutdown; connects all parts
    backend, backups    the API's view of the node; restore
    config/             etcd's options; the membership recorded in a data directory takes precedence
    leases, compactor   the leader's tasks: revoking expired leases and compacting the history
    revision_base       the first revision after a restore or a forced start
"""
