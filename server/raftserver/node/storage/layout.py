"""The names of the files in a data directory.

    lock           locked by the process that uses the directory
    identity       the cluster and server to which the directory belongs, and the name of their rules
    epochs         how many times the directory was opened, and its latest incarnation ids
    peers          the latest incarnation ids of the other servers
    wal/           the write-ahead log, in segments
    synced         the position up to which the log is durable
    committed      the index up to which the log is known to be committed
    snapshots/     snapshots of the state machine
    machine/       the files of a state machine on disk
    salvaged       only in a copy of a damaged directory, until it has begun a new cluster
    unfinished     only while a restore or a salvage creates the directory
    forcing        only while `force_new_cluster` changes the directory
    diverged       only while a majority has outvoted the replica
    disputed       only while the replica differs from another one, and no majority has decided
    copied         only while the replica is an unconfirmed copy of a peer's
    removed        only after the server has learned of its removal, until it begins a new cluster

`identity` is written last; a directory without it was never fully created.
"""

LOCK = "lock"
IDENTITY = "identity"
INCARNATIONS = "epochs"
PEERS = "peers"
WAL = "wal"
SYNCED = "synced"
COMMITTED = "committed"
SNAPSHOTS = "snapshots"
MACHINE = "machine"
SALVAGED = "salvaged"
UNFINISHED = "unfinished"
FORCING = "forcing"
DIVERGED = "diverged"
DISPUTED = "disputed"
COPIED = "copied"
REMOVED = "removed"
MARKERS = (SALVAGED, UNFINISHED, FORCING, DIVERGED, DISPUTED, COPIED, REMOVED)
NAMES = (LOCK, IDENTITY, INCARNATIONS, PEERS, WAL, SYNCED, COMMITTED, SNAPSHOTS, MACHINE, *MARKERS)

LOST_AND_FOUND = "lost+found"
"""A directory that is ignored inside a data directory, because the root of a new file system contains it."""
