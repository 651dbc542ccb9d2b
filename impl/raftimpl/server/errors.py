"""The errors that stop a server."""

from raftimpl.core.types import RaftError


class DiskError(RaftError):
    """The disk is unusable, for example full, damaged, or in use. The text says where, and what to do.

    A running node must then stop, because it does not know which of its last writes are durable.
    """


class RemovedError(RaftError):
    """This server is no longer a member, so its data folder is of no use."""


class MissingSnapshotError(DiskError):
    """There is no snapshot with this name: it was never stored, or a newer one has replaced it. The disk is intact."""
