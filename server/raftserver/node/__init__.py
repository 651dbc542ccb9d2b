"""Raft as a library: replicate your own `StateMachine` with a `Node`. See docs/server/library.md.

Read `api` first. The names in `__all__` are public.

The modules form layers, and each layer imports only from the layers below it:

    blocking, metrics        `BlockingNode`, for threaded programs; the Prometheus collector
    api                      `Node`: start, requests and shutdown
    backups, status          backup and restore; node status and readiness
    bootstrap, salvage       the first start of a member; saving the data of a damaged directory
    membership_changes       carries out a change, from request to commit
    transport/               TCP and TLS between nodes, and the admission of peers
    driver/                  runs the core; `driver.interfaces` defines its disk and its transport
    configuration            the options, and the members of a new cluster
    storage/, membership     the data directory, with the log and the snapshots; which changes are allowed
    replica                  applies each batch of commands once to the state machine
    request_ids              issues request ids, and recognizes a retried command
    disk_machine             a state machine in files, and its thread
    checksums, machine, limits, records, errors
"""

from raftserver.common.net.tls import TlsFiles
from raftserver.node.api import Leadership, Node
from raftserver.node.backups import restore_backup
from raftserver.node.blocking import BlockingNode
from raftserver.node.disk_machine import DiskMachine
from raftserver.node.errors import (
    AlreadyAppliedError,
    ConfigurationError,
    DiskError,
    OutcomeUnknownError,
    Reason,
    RemovedError,
    RequestFailedError,
    RequestRefusedError,
    StateMachineError,
    StopTimeoutError,
)
from raftserver.node.limits import Limits, Timing
from raftserver.node.machine import StateMachine, SteppedMachine
from raftserver.node.records import Member
from raftserver.node.status import NodeStatus, PeerStatus

__all__ = [
    "AlreadyAppliedError",
    "BlockingNode",
    "ConfigurationError",
    "DiskError",
    "DiskMachine",
    "Leadership",
    "Limits",
    "Member",
    "Node",
    "NodeStatus",
    "OutcomeUnknownError",
    "PeerStatus",
    "Reason",
    "RemovedError",
    "RequestFailedError",
    "RequestRefusedError",
    "StateMachine",
    "StateMachineError",
    "SteppedMachine",
    "StopTimeoutError",
    "Timing",
    "TlsFiles",
    "restore_backup",
]
